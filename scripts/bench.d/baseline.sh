# Sourced by scripts/bench: a container's start, `docker run` and the store's throughput, beside another
# build of isopod. $BASELINE is that program. Both take turns, for ROUNDS (15) rounds of four runs.
# shellcheck disable=SC2154 # scripts/bench sets $isopod.

if [ -z "${BASELINE:-}" ]; then
    note "skipped: the comparison with another build, which needs BASELINE=PATH"
    exit
fi
need busybox-static hyperfine iproute2 jq nftables util-linux
need_docker
build_store_load
say "This build beside $("$BASELINE" --version)"
ISOPOD_BIN=$isopod LOAD=$load scripts/hosts.sh isolate sh scripts/bench.d/baseline/rounds.sh ||
    fail "the comparison with $BASELINE failed"
