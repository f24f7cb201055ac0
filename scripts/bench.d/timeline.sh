# Sourced by scripts/bench: the timeline and the logs of 50 applications, with a month of data.
# LOG_GB is the size of the searched logs, 10 by default. They need a fifth more than that on the disk.
# shellcheck disable=SC2154 # scripts/bench sets $isopod.

need busybox-static iproute2 nftables python3 ripgrep util-linux wrk
say "Timeline: 50 applications with a month of data"
ISOPOD_BIN=$isopod scripts/hosts.sh isolate sh -c 'hosts create a && cd "$HOSTS_DIR" && on a python3 -B "$0"' \
    "$PWD/scripts/bench.d/timeline/measure.py" || fail "the timeline's benchmark failed"
