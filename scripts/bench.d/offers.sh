# Sourced by scripts/bench: the time of an allocation round, and a task's start beside a pod's.
# shellcheck disable=SC2154 # scripts/bench sets $isopod.

need python3 iproute2 nftables util-linux
say "Offers: one round of the master for 1,000 frameworks, with the offers' messages"

# round NODES: prints the median of three rounds in milliseconds.
round() {
    for _ in 1 2 3; do
        "$isopod" offers simulate --nodes "$1" --frameworks 1000 | awk '/^One round/ { print $(NF - 1) }'
    done | sort -n | sed -n 2p
}

for nodes in 12500 25000 50000; do echo "$nodes $(round $nodes)"; done | awk '
    function verdict(is_held) { return is_held ? "held" : "NOT held" }
    { printf "  %6d nodes %9.1f ms %7.2f us for each node\n", $1, $2, $2 * 1000 / $1; each[NR] = $2 / $1; last = $2 }
    END {
        printf "  50,000 nodes in at most 1000 ms: %s\n", verdict(last > 0 && last <= 1000)
        printf "  time for each node, 50,000 to 12,500: ratio %.2f  (at most 1.5: %s)\n", each[3] / each[1], verdict(each[3] / each[1] <= 1.5)
    }'

say "Offers: a task from ACCEPT to TASK_RUNNING, beside a pod from its creation to Running"
cases=$root/crates/offers/isopod-offers-cli/tests/offers
# shellcheck disable=SC2016
times=$(ISOPOD_BIN=$isopod PYTHONPATH=$cases scripts/hosts.sh isolate \
    sh -c '. "$PYTHONPATH/cluster.sh" && on a /usr/bin/python3 "$PYTHONPATH/start_times.py" "$0"' "${RUNS:-30}")
# shellcheck disable=SC2086
report "start" 1.2 $times
