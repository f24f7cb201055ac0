# Sourced by scripts/bench: the sizes of the minimal system and the host OS, a warm build, and the
# boot to a serving container beside the same kernel's boot to an empty init.

say "Operating system"
need qemu-system-x86 gcc libc6-dev cpio systemd-boot-efi
. scripts/os-fixture.sh
examples=$PWD/examples/os
cd "$work" || exit 1
export LINUXKIT_CACHE="$work/assemble-cache"

download_kernel
"$isopod" assemble kernel "$kernel_package"
"$isopod" assemble build "$examples/minimal.yml" 2>/dev/null
note "minimal system: $(($(cat minimal-kernel minimal-initrd.img | wc -c) / 1000)) kB (at most 25000)"

"$isopod" host build --version 1 --kernel "$kernel_package" "$examples/host.yml" host >/dev/null
note "host OS: $(($(cat host/* | wc -c) / 1000)) kB (at most 110000)"

started=$(now_ms)
"$isopod" assemble build "$examples/web.yml" 2>/dev/null
note "warm build of the web appliance: $(($(now_ms) - started)) ms (at most 3000)"

# The web service has started once its health check has fetched the page.
empty_system web-kernel
for _ in 1 2 3; do
    boot_ms web >>web.times
    boot_ms empty >>empty.times
done
report "boot to a serving container, against an empty init" 1.5 \
    "$(sort -n web.times | sed -n 2p)" "$(sort -n empty.times | sed -n 2p)"
