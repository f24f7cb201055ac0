# Sourced by scripts/bench: the cost of a release to visitors, for a service that has a volume, and so
# stops before its successor starts, and whose health check has Docker's default interval of 30 s.

say "The longest wait of a visitor during a release of a service with a volume"
need busybox-static iproute2 nftables python3 util-linux
for runtime in engine cluster; do
    TMPDIR=$work ISOPOD_BIN=$isopod scripts/hosts.sh isolate scripts/bench.d/deploy/outage.py "$runtime" "${RUNS:-5}"
done
