# Sourced by scripts/bench: the CPU time of cluster DNS for a query, beside dnsmasq.
# shellcheck disable=SC2154 # scripts/bench sets $isopod.

need dnsmasq-base dnsperf iproute2 nftables util-linux
say "Cluster DNS: isopod beside $(dnsmasq --version | head -n 1 | cut -d' ' -f1,3)"
ISOPOD_BIN=$isopod HOSTS_TMPFS=1 scripts/hosts.sh isolate sh scripts/bench.d/cluster/dns.sh ||
    fail "the cluster DNS benchmark failed"
