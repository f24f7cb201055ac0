# Sourced by scripts/demo: builds the host OS, boots three machines that form a cluster, deploys an
# application, and fetches it before and after one machine loses power.

say "Setting up"
need curl cpio gcc libc6-dev ovmf qemu-system-x86 qemu-utils systemd-boot-efi
build
. scripts/os-fixture.sh

work=$target/demo-os-cluster
mkdir -p "$work"
cp -r examples/iso-to-pod/Vagrantfile examples/iso-to-pod/app examples/os/host.yml "$work/"
cd "$work" || exit 1
export LINUXKIT_CACHE="$work/cache" VAGRANT_HOME="$work/home" KUBECONFIG="$work/kubeconfig"
isopod() { "$isopod" "$@"; }
destroy() { VAGRANT_CWD=$work "$isopod" devbox destroy --force >/dev/null 2>&1 || :; }
destroy
trap destroy EXIT
trap 'exit 130' INT TERM
download_kernel

# url MACHINE: prints the application's address on a machine.
url() { echo "http://127.0.0.1:$(isopod devbox port "$1" --guest 30080)/"; }

# fetch MACHINE: tries again while requests go to a pod that is not there yet, or no longer.
fetch() {
    show curl --silent --fail --noproxy '*' --max-time 3 --retry 100 --retry-delay 1 \
        --retry-all-errors "$(url "$1")" || fail "the application does not answer on $1"
}

# patiently COMMAND...: shows a command, and repeats it while the servers elect a leader.
patiently() {
    for _ in 1 2 3 4 5 6 7 8 9 10; do
        show "$@" && return
        sleep 3
    done
    fail "$* keeps failing"
}

say "1. Build the host OS, with isopod and the application's image"
began=$(clock_ms)
show isopod host build --version 1.0 --kernel "$kernel_package" --image isopod/toolbox \
    --box host.box host.yml release
built=$(clock_ms)

say "2. Boot three machines, which form a cluster"
show isopod devbox up
booted=$(clock_ms)

say "3. Deploy the application"
show isopod up app
fetch node1
served=$(clock_ms)
patiently isopod cluster status

say "4. Cut the power of the machine that founded the cluster"
show isopod devbox fault power-off node1
fetch node2
patiently isopod kubectl --context node2 get pods -o wide

say "5. The time, beside three boots of the same kernel to an empty init"
isopod devbox suspend >/dev/null
dpkg-deb --fsys-tarfile "$kernel_package" | tar -xO --wildcards './boot/vmlinuz-*' >vmlinuz
empty_system vmlinuz
bare=$(($(boot_ms empty) + $(boot_ms empty) + $(boot_ms empty)))
isopod devbox resume >/dev/null
note "build $((built - began)) ms, boot $((booted - built)) ms, deploy $((served - booted)) ms"
note "three commands: $((served - began)) ms; three bare boots: $bare ms"
note "ratio: $(awk "BEGIN { printf \"%.1f\", ($served - $began) / $bare }") (the target is at most 4)"
