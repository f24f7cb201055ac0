# Sourced by the demo and the benchmark of replicated volumes, which use the cluster suite's machines.
# shellcheck shell=sh disable=SC2016,SC2154 # scripts/setup.sh sets $target and $isopod.

# with_machines 'SYSTEM...' COMMAND...: builds these systems once, and runs a command in private namespaces.
with_machines() {
    need busybox-static e2fsprogs iproute2 jq mmdebstrap nftables openssh-client qemu-system-x86 socat util-linux
    mkdir -p "$target/tmp"
    # The inner shell gets the list of systems as $0, and the command as "$@".
    as_root env ISOPOD_BIN="$isopod" CARGO_TARGET_DIR="$target" TMPDIR="$target/tmp" \
        HOSTS="$PWD/crates/testkit/isopod-cluster-suite/hosts" VM_SYSTEMS="${VM_SYSTEMS:-$target/vm-systems}" \
        sh -ec '. "$HOSTS/replicas-vm.sh"; for each in $0; do vm_system "$each"; done
            exec scripts/hosts.sh isolate "$@"' "$@"
}
