# Sourced by scripts/bench: puts with etcd's Go client, on one member of the store and of etcd.

need iproute2
use_current_etcd
say "Store: isopod beside $(etcd --version | head -n 1), with etcd's Go client"

# etcd's own build has the client's module already.
mkdir -p "$etcd_prefix/puts"
cp crates/testkit/isopod-store-suite/go-client/puts.go "$etcd_prefix/puts/"
(cd "$etcd_prefix" && PATH="$target/go/bin:$PATH" CGO_ENABLED=0 go build -mod=mod -o bin/puts ./puts) ||
    fail "the Go client did not build"

unshare --net sleep 86400 &
processes=$!
# shellcheck disable=SC2086
trap 'kill -KILL $processes 2>/dev/null || :; wait; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM
until [ "$(readlink "/proc/$processes/ns/net")" != "$(readlink /proc/self/ns/net)" ]; do sleep 0.05; done
inside="nsenter --net=/proc/$processes/ns/net"
$inside ip link set lo up

# start ADDRESS PROGRAM...
start() {
    address=$1
    shift
    $inside "$@" --data-dir "$work/$address" --quota-backend-bytes 8589934592 \
        --listen-client-urls "http://$address:2379" --advertise-client-urls "http://$address:2379" \
        --listen-peer-urls "http://$address:2380" >"$work/$address.log" 2>&1 &
    processes="$processes $!"
}
etcd_address=127.0.0.1 our_address=127.0.0.2
start $etcd_address etcd
start $our_address "$isopod" store

median() { sort -n "$1" | awk '{ rate[NR] = $1 } END { print rate[int((NR + 1) / 2)] }'; }

# measure CLIENTS CONNECTIONS: both stores in turn. The client waits for a store that is starting.
measure() {
    rm -f "$work"/*.rates
    for _ in $(seq "${RUNS:-5}"); do
        for address in $etcd_address $our_address; do
            sync
            $inside puts -endpoint "$address:2379" -clients "$1" -connections "$2" \
                -seconds "${DURATION:-3}" >>"$work/$address.rates"
        done
    done
    awk -v title="clients $1, connections $2" -v ours="$(median "$work/$our_address.rates")" \
        -v theirs="$(median "$work/$etcd_address.rates")" \
        'BEGIN { printf "  %-46s %9d /s %9d /s   ratio %.2f\n", title, ours, theirs, ours / theirs }'
}
measure 1000 100
measure 100 1
measure 1 1
