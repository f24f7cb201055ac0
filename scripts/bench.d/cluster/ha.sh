#!/bin/sh
# The body of cluster-ha.sh, under `scripts/hosts.sh isolate`.
set -eu
cd "$HOSTS_DIR"
ROUNDS=5
SERVERS='a b c'
PKI=a/lib/isopod/cluster/server/pki

now_ms() { echo $(($(date +%s%N) / 1000000)); }

# api HOST PATH [CURL-OPTION...]
api() {
    url=https://$(hosts address "$1"):6443$2
    shift 2
    curl -fs --max-time 15 --cacert $PKI/ca.crt --cert admin.crt --key admin.key "$@" "$url"
}

wait_for() {
    for _ in $(seq 600); do
        "$@" >/dev/null 2>&1 && return
        sleep 0.1
    done
    echo "timed out: $*" >&2
    hosts log a >&2
    exit 1
}

# summarize TITLE FILE BAR_MS
summarize() {
    sort -n "$2" | awk -v title="$1" -v bar="$3" '{ ms[NR] = $1 } END {
        printf "  %-46s median %5d ms, worst %5d ms of %d  (at most %d: %s)\n",
            title, ms[int((NR + 1) / 2)], ms[NR], NR, bar, ms[NR] <= bar ? "held" : "NOT held"
    }'
}

is_ready='.status.conditions[]? | select(.type == "Ready" and .status == "True")'
node_is_ready() { api a "/api/v1/nodes/$1" | jq "$is_ready" | grep -q .; }

# shellcheck disable=SC2086
hosts create $SERVERS
hosts service a isopod server --token secret
hosts kubeconfig a
cp $PKI/admin.crt $PKI/admin.key .
for host in b c; do hosts service $host isopod server --server https://192.0.2.1:6443 --token secret; done
for host in $SERVERS; do wait_for node_is_ready "$host"; done

# Each agent is a new host, so the time includes the first start of its engine.
for round in $(seq $ROUNDS); do
    hosts create "agent$round"
    api a "/api/v1/nodes?watch=true&timeoutSeconds=60&fieldSelector=metadata.name=agent$round" --no-buffer --max-time 65 |
        jq --unbuffered ".object | $is_ready | now * 1000 | floor" >"ready$round" &
    sleep 0.5
    began=$(now_ms)
    hosts service "agent$round" isopod agent --server https://192.0.2.1:6443 --token secret
    wait_for test -s "ready$round"
    echo $(($(head -n 1 "ready$round") - began)) >>joins
    [ "$round" -le 2 ] || hosts power-off "agent$round"
done
summarize "join command to Ready node" joins 2000

# Writes through one server, one at a time and with no retry, and notes when each succeeds.
write_until_stopped() {
    while [ ! -e stop ]; do
        if api "$1" /api/v1/namespaces/default/configmaps --output /dev/null \
            --header content-type:application/json --data '{"metadata": {"generateName": "w"}}'; then
            now_ms >>written
        else
            echo >>failed
        fi
    done
}

has_written_since() { [ "$(tail -n 1 written)" -gt "$1" ]; }

: >failed
for _ in $(seq $ROUNDS); do
    leader=$(isopod cluster status -o json | jq -er '.servers[] | select(.role == "leader").name')
    for host in $SERVERS; do [ "$host" = "$leader" ] || survivor=$host; done
    rm -f stop written
    write_until_stopped "$survivor" &
    writer=$!
    wait_for test -s written
    hosts power-off "$leader"
    wait_for has_written_since $(($(now_ms) + 500))
    touch stop
    wait $writer
    awk 'NR > 1 && $1 - last > gap { gap = $1 - last } { last = $1 } END { print gap }' written >>pauses
    hosts power-on "$leader"
    wait_for api "$leader" /readyz
    sleep 2
done
summarize "longest pause in writes at the leader's death" pauses 3000
printf '  %-46s %d\n' "writes that failed, in all $ROUNDS rounds" "$(wc -l <failed)"
