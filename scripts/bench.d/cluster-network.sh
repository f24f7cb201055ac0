# Sourced by scripts/bench: pod traffic between two nodes beside a plain VXLAN link, and the cost of
# changing one Service among few and among many.
# shellcheck disable=SC2154 # scripts/bench sets $isopod and $work.

need busybox-static curl iperf3 iproute2 jq nftables sysvinit-utils util-linux
say "Cluster network"
ISOPOD_BIN=$isopod HOSTS_TMPFS=1 scripts/hosts.sh isolate sh scripts/bench.d/cluster/network.sh ||
    fail "the cluster network benchmark failed"
