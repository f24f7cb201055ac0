# Sourced by scripts/demo: builds the web appliance, boots it under QEMU and fetches its page.

say "Setting up"
need curl qemu-system-x86
build
. scripts/os-fixture.sh

example=$PWD/examples/os/web.yml
work=$target/demo-os
mkdir -p "$work"
cd "$work" || exit 1
export LINUXKIT_CACHE="$work/cache"

port=8090
while curl -s -o /dev/null "http://127.0.0.1:$port/"; do port=$((port + 1)); done

isopod() { "$isopod" "$@"; }

say "1. A kernel image, from Debian's cloud kernel"
download_kernel
show isopod assemble kernel "$kernel_package"

say "2. The appliance"
show cat "$example"
show isopod assemble build "$example"

say "3. Booting it, with its port 80 at 127.0.0.1:$port"
"$isopod" assemble run --mem 512 --publish "$port:80" web </dev/null >console.log 2>&1 &
machine=$!
trap 'kill "$machine" 2>/dev/null || :' EXIT
trap 'exit 130' INT TERM
waited=0
until grep -q 'web started' console.log && grep -q 'network started' console.log; do
    waited=$((waited + 1))
    if [ "$waited" -gt 180 ] || ! kill -0 "$machine"; then fail "the machine did not come up: $(cat console.log)"; fi
    sleep 1
done
show grep 'init:' console.log
show curl --silent --show-error --fail --max-time 30 "http://127.0.0.1:$port/"
