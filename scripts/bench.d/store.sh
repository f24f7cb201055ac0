# Sourced by scripts/bench: the store beside etcd, driven by the same client on the same two cores.

need etcd-client iproute2 jq
use_current_etcd
build_store_load --package isopod-store --example durable_puts
say "Store: isopod beside $(etcd --version | head -n 1)"

area=$work/store
seconds=${DURATION:-3}
runs=${RUNS:-3}
keys=${KEYS:-1000000}
mkdir "$area"

store_cleanup() {
    status=$?
    trap - EXIT INT TERM
    for file in "$area"/*.pid; do
        read -r pid _ <"$file" && kill -KILL "$pid" 2>/dev/null || :
    done
    wait
    rm -rf "$work"
    exit "$status"
}
trap store_cleanup EXIT
trap 'exit 130' INT TERM

# A network of its own, where all ports are free, and the first two processors that are allowed.
unshare --net sleep 86400 &
echo "$!" >"$area/network.pid"
network=/proc/$!/ns/net
sleep 0.2
nsenter --net="$network" ip link set lo up
cores=$(awk -F '[:\t ]+' '/^Cpus_allowed_list/ {
    for (count = split($2, ranges, ","); part++ < count;) {
        last = split(ranges[part], ends, "-")
        for (cpu = ends[1]; cpu <= ends[last] && found < 2; cpu++) list = list (found++ ? "," : "") cpu
    }
    print list }' /proc/self/status)
inside="nsenter --net=$network taskset --cpu-list $cores"

# address SYSTEM NUMBER 79|80: where clients reach a member, and where the other members do. The
# ports lie below those that the kernel gives to whoever connects.
address() {
    [ "$1" = etcd ] && host=127.0.0.1 || host=127.0.0.2
    echo "$host:${2}23$3"
}

# member SYSTEM NUMBER: starts a member of a cluster, or starts it again.
member() {
    name=$1-$2
    clients=$(address "$1" "$2" 79)
    peers=http://$(address "$1" "$2" 80)
    [ "$1" = etcd ] && program=etcd || program="$isopod store"
    $inside $program --name "$name" --data-dir "$area/$name" --quota-backend-bytes 8589934592 \
        --listen-client-urls "http://$clients" --advertise-client-urls "http://$clients" \
        --listen-peer-urls "$peers" --initial-advertise-peer-urls "$peers" \
        --initial-cluster "$(cat "$area/$1.cluster")" >>"$area/$name.log" 2>&1 &
    echo "$! $clients" >"$area/$name.pid"
}

# await SYSTEM NUMBER: until a member serves.
await() {
    $inside "$load" ready --endpoint "$(address "$1" "$2" 79)" ||
        fail "$1-$2 does not serve; it said: $(tail -n 3 "$area/$1-$2.log")"
}

# begin SYSTEM COUNT: a new cluster of so many members.
begin() {
    for number in $(seq "$2"); do echo "$1-$number=http://$(address "$1" "$number" 80)"; done |
        paste -sd, >"$area/$1.cluster"
    for number in $(seq "$2"); do member "$1" "$number"; done
    for number in $(seq "$2"); do await "$1" "$number"; done
}

# crash MEMBER...: ends members without a warning.
crash() {
    for name in "$@"; do
        read -r pid _ <"$area/$name.pid"
        rm "$area/$name.pid"
        kill -KILL "$pid"
        wait "$pid" 2>/dev/null || :
    done
}

# remove SYSTEM: ends a cluster and forgets it.
remove() {
    for file in "$area/$1"-*.pid; do crash "$(basename "$file" .pid)"; done
    rm -rf "$area/$1"-*
}

# client SYSTEM LOAD...: puts load on all members that run, and prints the figures.
client() {
    system=$1 kind=$2
    shift 2
    for file in "$area/$system"-*.pid; do
        read -r pid endpoint <"$file"
        set -- "$@" --endpoint "$endpoint" --pid "$pid"
    done
    $inside timeout 600 "$load" "$kind" --seconds "$seconds" "$@"
}

# fill SYSTEM KEYS [OPTION...]: writes so many keys.
fill() {
    system=$1 count=$2
    shift 2
    client "$system" fill --keys "$count" --clients 16 --connections 16 "$@" >/dev/null
}

# judge NAME most|least BAR VALUE [OTHER]: says whether a value, or its ratio to the other, holds.
judge() {
    awk -v name="$1" -v side="$2" -v bar="$3" -v value="$4" -v other="${5:-1}" 'BEGIN {
        value /= other
        printf "    %-52s %8.2f  (at %s %s: %s)\n", name, value, side, bar,
            (side == "most" ? value <= bar : value >= bar) ? "held" : "NOT held"
    }'
}

# The fields of the client's figures, and one of them.
rate=1 median=2 p99=3 p999=4 cpu=5
field() { shift "$1" && echo "$1"; }

# ratio NAME most|least BAR FIELD: compares the figures that `both` left.
ratio() { judge "$1, ratio" "$2" "$3" "$(field "$4" $ours)" "$(field "$4" $theirs)"; }

# checkpoints: waits until each member has one checkpoint: it neither writes the next nor removes the
# last.
checkpoints() {
    for file in "$area"/isopod-*.pid; do
        while [ "$(ls "${file%.pid}" 2>/dev/null | grep -c '^checkpoint')" -gt 1 ]; do sleep 0.1; done
    done
}

# settle: what was written before may still be on its way to the disk, and would be measured too.
settle() {
    checkpoints
    sync
}

# middle: the median of each column.
middle() {
    awk '{ for (column = 1; column <= NF; column++) {
            for (place = NR; place > 1 && value[column, place - 1] > $column; place--)
                value[column, place] = value[column, place - 1]
            value[column, place] = $column
        } }
        END { for (column = 1; column <= NF; column++) printf "%s ", value[column, int((NR + 1) / 2)] }'
}

# both TITLE LOAD...: the same load on etcd and on isopod, in turn.
both() {
    note "$1"
    shift
    rm -f "$area/theirs" "$area/ours"
    for run in $(seq "$runs"); do
        settle
        client etcd "$@" >>"$area/theirs"
        client isopod "$@" >>"$area/ours"
    done
    theirs=$(middle <"$area/theirs")
    ours=$(middle <"$area/ours")
    format='    %-7s %7d /s   p50 %7.2f   p99 %7.2f   p99.9 %7.2f ms   server %6.1f us each\n'
    printf "$format" isopod $ours etcd $theirs
}

compare_members() {
    for system in etcd isopod; do
        begin "$system" "$1"
        fill "$system" 100000
        # A member of etcd that took large transactions stays slow until it is started again.
        for number in $(seq "$1"); do crash "$system-$number" && member "$system" "$number"; done
        for number in $(seq "$1"); do await "$system" "$number"; done
    done
    both "a call that does nothing, 1,000 clients" empty
    both "linearizable range of a key, 1,000 clients" range
    ratio "throughput" least 1.6 $rate
    both "put, 1,000 clients" put
    ratio "server CPU" most 0.28 $cpu
    ratio "throughput" least 2 $rate
    both "transactions that create a key, 1,000 clients" create
    ratio "server CPU" most 0.35 $cpu
    ratio "throughput" least 2.5 $rate
    both "put, one client" put --clients 1 --connections 1
    ratio "median latency" most 0.85 $median
    both "events of 4 writers for 100 watchers" put --clients 4 --connections 4 --watchers 100
    ratio "server CPU" most 0.4 $cpu
    for system in etcd isopod; do remove "$system"; done
}

# An empty data folder, and nothing else that is said.
for run in $(seq "$runs"); do
    began=$(now_ms)
    $inside "$isopod" store --data-dir "$area/alone" 2>"$area/alone.log" &
    echo "$!" >"$area/alone.pid"
    $inside "$load" ready --endpoint 127.0.0.1:2379
    $inside env ETCDCTL_API=3 etcdctl put greeting hello >/dev/null
    echo $(($(now_ms) - began)) >>"$area/figures"
    crash alone
    rm -r "$area/alone"
done
judge "from the start of a new store to etcdctl's answer, ms" most 200 $(middle <"$area/figures")

say "Store: one member"
compare_members 1
say "Store: three members"
compare_members 3

say "Store: $keys keys with 256 bytes each"
# pss_mib MEMBER: memory with the files that are mapped.
pss_mib() {
    read -r pid _ <"$area/$1.pid"
    awk '/^Pss:/ { printf "%d", $2 / 1024 }' "/proc/$pid/smaps_rollup"
}
for system in etcd isopod; do
    begin "$system" 1
    fill "$system" "$keys"
done
sleep 1
note "isopod $(pss_mib isopod-1) MiB, etcd $(pss_mib etcd-1) MiB"
judge "memory, ratio" most 0.5 "$(pss_mib isopod-1)" "$(pss_mib etcd-1)"
remove etcd
crash isopod-1
began=$(now_ms)
member isopod 1
await isopod 1
judge "from a start after a crash to serving, ms" most 3000 $(($(now_ms) - began))

say "Store: what 5,000 puts a second notice of other work"
mark=$area/mark
etcdctl() {
    $inside env ETCDCTL_API=3 etcdctl --endpoints "$(address isopod 1 79)" --command-timeout 60s "$@"
}
revision() { etcdctl endpoint status -w json | jq '.[].Status.header.revision'; }
compact() { etcdctl compact --physical "$1" >/dev/null; }
# meanwhile COMMAND...: does something while puts are measured, and marks that time.
meanwhile() {
    sleep $((1 + seconds))
    touch "$mark"
    "$@"
    rm "$mark"
}
# notice FILE [OPTION...]: adds a line for the latency of puts without a file, and one for that while
# it is there.
notice() {
    file=$1
    shift
    client isopod put --rate 5000 --clients 500 --connections 50 --keys 10000 \
        --seconds $((4 * seconds)) --beside "$file" "$@" >"$area/figures"
    head -n 1 "$area/figures" >>"$area/without"
    tail -n +2 "$area/figures" >>"$area/with"
}
# noticed TITLE [BAR]: compares the medians of what was added: a disk that others use hesitates at times.
noticed() {
    title=$1
    without=$(middle <"$area/without")
    with=$(middle <"$area/with")
    rm "$area/without" "$area/with"
    note "$title: p99 $(field $p99 $with) instead of $(field $p99 $without) ms, p99.9 $(field $p999 $with) instead of $(field $p999 $without) ms"
    judge "p99.9, ratio" most "${2:-3}" "$(field $p999 $with)" "$(field $p999 $without)"
}

for run in $(seq "$runs"); do
    # Half of the keys have an older version each.
    fill isopod $((keys / 2))
    settle
    # The revision is read first, since etcdctl and jq would take processors from the store.
    meanwhile compact "$(revision)" &
    notice "$mark"
    wait $!
done
noticed "compaction of $((keys / 2)) versions" 2
judge "p99, ratio" most 2 "$(field $p99 $with)" "$(field $p99 $without)"
for run in $(seq "$runs"); do
    notice "$area/isopod-1/checkpoint.new" --value-bytes 2048
done
noticed "checkpoints of the whole state"

# checkpoint_mib: what the state takes on the disk.
checkpoint_mib() {
    checkpoints
    du -cm "$area/isopod-1"/checkpoint-* | tail -n 1 | cut -f1
}
before=$(checkpoint_mib)
etcdctl del /registry/load/ "/registry/load/$(printf %08d $((keys / 2)))" >/dev/null
# The space of what is deleted comes back with the next checkpoint, which enough writing brings.
for round in 1 2 3 4 5; do
    compact "$(revision)"
    fill isopod 4000 --value-bytes 8192
done
judge "disk for the state once half of the keys are gone, ratio" most 0.75 "$(checkpoint_mib)" "$before"
remove isopod

begin isopod 3
fill isopod 100000
rejoin() { member isopod 3 && await isopod 3; }
for run in $(seq "$runs"); do
    crash isopod-3
    # It may have been the leader.
    await isopod 1
    fill isopod 400000
    settle
    meanwhile rejoin &
    notice "$mark"
    wait $!
done
noticed "a member that lacks 400,000 puts catches up"
remove isopod

say "Store: embedded, without gRPC"
for run in $(seq "$runs"); do
    settle
    $inside "$programs/examples/durable_puts" "$area/embedded" 4000 "$seconds" |
        sed -n 's/.* puts, \([0-9]*\).*/\1/p'
    rm -rf "$area/embedded"
done >"$area/figures"
judge "durable puts a second of 4,000 writers" least 150000 $(middle <"$area/figures")
