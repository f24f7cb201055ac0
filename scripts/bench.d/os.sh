# Sourced by scripts/bench: the size of the minimal system, a warm build, and the boot to a serving
# container beside the same kernel's boot to an empty init.

say "Operating system"
need qemu-system-x86 gcc libc6-dev cpio
examples=$PWD/examples/os
cd "$work" || exit 1
export LINUXKIT_CACHE="$work/assemble-cache"

apt-get -qq download "$(apt-cache depends linux-image-cloud-amd64 | sed -n 's/.*Depends: \(linux-image-.*\)/\1/p')" 2>/dev/null
"$isopod" assemble kernel linux-image-*.deb
"$isopod" assemble build "$examples/minimal.yml" 2>/dev/null
note "minimal system: $(($(cat minimal-kernel minimal-initrd.img | wc -c) / 1000)) kB (at most 25000)"

started=$(now_ms)
"$isopod" assemble build "$examples/web.yml" 2>/dev/null
note "warm build of the web appliance: $(($(now_ms) - started)) ms (at most 3000)"

printf '#include <unistd.h>\nint main(void) { write(1, "empty started\\n", 14); pause(); }\n' | gcc -static -s -x c -o init -
echo init | cpio --quiet -o -H newc >empty-initrd.img
cp web-kernel empty-kernel
cp web-cmdline empty-cmdline

# boot_ms PREFIX: the time until the console says that PREFIX started. The web service reports that
# once its health check has fetched the page.
boot_ms() {
    : >console.log
    started=$(now_ms)
    timeout 120 "$isopod" assemble run --mem 512 "$1" </dev/null >console.log 2>&1 &
    until grep -q "$1 started" console.log; do
        kill -0 $! 2>/dev/null || fail "$1 did not boot: $(cat console.log)"
        sleep 0.05
    done
    echo $(($(now_ms) - started))
    kill $!
    wait $! || :
}

for _ in 1 2 3; do
    boot_ms web >>web.times
    boot_ms empty >>empty.times
done
report "boot to a serving container, against an empty init" 1.5 \
    "$(sort -n web.times | sed -n 2p)" "$(sort -n empty.times | sed -n 2p)"
