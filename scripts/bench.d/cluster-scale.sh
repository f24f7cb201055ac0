# Sourced by scripts/bench: the planner and the control plane with simulated nodes.
# NODES and PODS change the size. It needs about 8 GiB of memory, and ten minutes on two cores.

nodes=${NODES:-5000} pods=${PODS:-150000} replicas=30
say "Scale: $nodes simulated nodes and $pods pods"
need iproute2 curl procps

planner=${isopod%/*}/isopod-planner-bench
[ -n "${ISOPOD_BIN:-}" ] || release --package isopod --package isopod-planner-bench
rate=$("$planner" "$nodes" "$pods")
note "the planner places $rate pods/s (at least 15000: $([ "$rate" -ge 15000 ] && echo held || echo NOT held))"

unshare --net sleep 86400 &
holder=$!
server='' simulation=''
# shellcheck disable=SC2086
trap 'kill -KILL $holder $server $simulation $(cat "$work"/server/*.pid) 2>/dev/null || :; wait; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM
until [ "$(readlink /proc/$holder/ns/net)" != "$(readlink /proc/self/ns/net)" ]; do sleep 0.05; done
inside="nsenter --net=/proc/$holder/ns/net"
$inside ip link set lo up
$inside ip address add 192.0.2.1/32 dev lo
pki=$work/server/pki

call() {
    path=$1
    shift
    $inside curl --silent --no-progress-meter --fail --noproxy '*' --cacert "$pki/ca.crt" \
        --cert "$pki/admin.crt" --key "$pki/admin.key" "$@" "https://127.0.0.1:6443/$path"
}

# await SECONDS COMMAND...: repeats a command at that interval, for up to an hour.
await() {
    interval=$1 deadline=$(($(now_ms) + 3600000))
    shift
    until "$@" >/dev/null 2>&1; do
        kill -0 "$server" && [ "$(now_ms)" -lt "$deadline" ] || fail "gave up: $*; $(tail -n 3 "$work/log")"
        sleep "$interval"
    done
}

all_are_ready() {
    ready=$(call apis/apps/v1/replicasets | grep -o "\"readyReplicas\":$replicas" | wc -l)
    [ "$ready" -ge $((pods / replicas)) ]
}

$inside "$isopod" server --config /dev/null --data-dir "$work" --node-ip 192.0.2.1 --disable-agent \
    --cluster-cidr 10.64.0.0/10 2>"$work/log" &
server=$!
await 0.2 call api/v1/namespaces/default/serviceaccounts/default
$inside "$isopod" cluster simulate --kubeconfig "$work/kubeconfig" --nodes "$nodes" --zones 3 >"$work/simulation" 2>&1 &
simulation=$!
await 1 grep -q Ready "$work/simulation"

# replica_set INDEX
replica_set() {
    printf -- '---\n{apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: app-%s}, spec: {replicas: %s,
    selector: {matchLabels: {app: app-%s}}, template: {metadata: {labels: {app: app-%s}}, spec: {
    tolerations: [{key: isopod.io/simulated, operator: Exists}],
    containers: [{name: main, image: "app:1", resources: {requests: {cpu: 100m, memory: 500Mi}}}]}}}}\n' \
        "$1" $replicas "$1" "$1"
}

apply() { $inside "$isopod" kubectl --kubeconfig "$work/kubeconfig" apply -f "$1" >/dev/null; }

print_memory() {
    # The server has a PID file too.
    for pid in $(echo "$server" | awk '!seen[$1]++' - "$work"/server/*.pid); do
        echo "$(tr '\0' '\n' <"/proc/$pid/cmdline" | sed -n 2p) $(awk '/^Vm(HWM|RSS)/ { printf "%d ", $2 / 1024 }' "/proc/$pid/status")"
    done | awk '
        { printf "  %-14s %6d MiB, at its peak %6d MiB\n", $1, $3, $2; peak += $2 }
        END { printf "  the sum of the peaks is %d MiB (under 2048: %s)\n", peak, peak < 2048 ? "held" : "NOT held" }'
}

began=$(now_ms)
for index in $(seq $((pods / replicas))); do replica_set "$index" >>"$work/sets-$((index / 500)).yaml"; done
for file in "$work"/sets-*.yaml; do apply "$file"; done
await 10 all_are_ready
note "all pods are ready after $((($(now_ms) - began) / 1000)) s"
print_memory

# New controllers list every object and examine it once, as they do when another server takes over.
began=$(now_ms) pods=$((pods + replicas))
kill -KILL "$(cat "$work/server/kube-control.pid")"
replica_set 0 | apply -
await 2 all_are_ready
note "after a restart of the controllers, one more ReplicaSet is ready in $((($(now_ms) - began) / 1000)) s"
print_memory
