# Sourced by scripts/bench: the time from the join command to a Ready node, and the pause in API
# writes when the leader loses power.
# shellcheck disable=SC2154 # scripts/bench sets $isopod.

need curl iproute2 jq nftables util-linux
say "Joining and failover"
ISOPOD_BIN=$isopod scripts/hosts.sh isolate sh scripts/bench.d/cluster/ha.sh ||
    fail "the joining and failover benchmark failed"
