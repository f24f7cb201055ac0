# Sourced by scripts/bench: time and memory at ten times the usual number of containers, images,
# CRDs, Secrets, Ingresses and backed-up files. KINDS selects some of them. It needs 8 GiB of memory.
# shellcheck disable=SC2154 # scripts/bench sets $isopod.

need busybox-static curl iproute2 nftables time util-linux
say "Growth: ten times the usual size, beside the usual size"
ISOPOD_BIN=$isopod HOSTS_TMPFS=1 scripts/hosts.sh isolate sh scripts/bench.d/growth/loads.sh ||
    fail "the growth benchmark failed"
