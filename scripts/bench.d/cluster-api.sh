# Sourced by scripts/bench: `isopod server` beside kube-apiserver with etcd, driven by curl.
# PODS, WATCHERS and EVENTS change the load.
# shellcheck disable=SC2086,SC2154 # Commands are kept in variables, some of them by scripts/bench.

need iproute2 curl
use_kubernetes
use_current_etcd
say "Cluster: isopod beside $(kube-apiserver --version) with $(etcd --version | head -n 1)"

pods=${PODS:-10000} watchers=${WATCHERS:-1000} events=${EVENTS:-200} lists=20
pki=$work/first/server/pki
api=https://127.0.0.1:6443/api/v1/namespaces/default
servers='' clients=''

# Both systems run in a network namespace that has only loopback.
unshare --net sleep 86400 &
holder=$!
# shellcheck disable=SC2086
trap 'kill -KILL $holder $servers $clients 2>/dev/null || :; wait; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM
until [ "$(readlink /proc/$holder/ns/net)" != "$(readlink /proc/self/ns/net)" ]; do sleep 0.05; done
inside="nsenter --net=/proc/$holder/ns/net"
$inside ip link set lo up
# kube-apiserver refuses to advertise a loopback address.
$inside ip address add 192.0.2.1/32 dev lo
curl="$inside curl --silent --no-progress-meter --fail --noproxy 127.0.0.1 --cacert $pki/ca.crt"
curl="$curl --cert $pki/admin.crt --key $pki/admin.key"

start() {
    $inside "$@" >>"$work/log" 2>&1 &
    servers="$servers $!"
}

stop() {
    # shellcheck disable=SC2086
    { kill -KILL $servers $clients && wait $servers $clients; } 2>/dev/null || :
    servers='' clients=''
}

# await COMMAND...: repeats a command until it succeeds, for up to five minutes.
await() {
    deadline=$(($(now_ms) + 300000))
    until "$@" >/dev/null 2>&1; do
        [ "$(now_ms)" -lt "$deadline" ] || fail "timed out: $*; the log ends: $(tail -n 3 "$work/log")"
        for pid in $servers; do
            kill -0 "$pid" 2>/dev/null || fail "a server ended; the log ends: $(tail -n 3 "$work/log")"
        done
        sleep 0.05
    done
}

# cpu_ms: prints the CPU time of the servers. Fields 14 and 15 of stat are utime and stime.
cpu_ms() {
    for pid in $servers; do cat "/proc/$pid/stat"; done |
        awk -v ticks="$(getconf CLK_TCK)" '{ sum += $14 + $15 } END { printf "%d\n", sum * 1000 / ticks }'
}

# post RESOURCE COUNT BODY: creates objects, 16 at a time. curl makes a request for each n in the range.
post() {
    $curl --fail-early --parallel --parallel-max 16 --header 'Content-Type: application/json' \
        --data "$3" "$api/$1?n=[1-$2]" >/dev/null || fail "cannot create $1"
}

# seen NAME: whether every watcher has received an event for that ConfigMap.
seen() { [ "$(grep -l "\"name\":\"$1\"" "$work"/watch-* | wc -l)" -ge "$watchers" ]; }

# measure SYSTEM STARTED_MS: writes the five results of the running servers to a file.
measure() {
    await $curl https://127.0.0.1:6443/readyz
    await $curl "$api"
    ready=$(($(now_ms) - $2))
    sleep 10
    memory=$(for pid in $servers; do cat "/proc/$pid/status"; done |
        awk '/^VmRSS/ { sum += $2 } END { print sum / 1024 }')

    post serviceaccounts 1 '{"metadata":{"name":"default"}}'
    before=$(cpu_ms)
    post pods "$pods" '{"metadata":{"generateName":"web-","labels":{"app":"web"}},"spec":{"containers":
        [{"name":"web","image":"web:1","ports":[{"containerPort":80}],"resources":{"requests":{"cpu":"100m"}}}]}}'
    create=$(($(cpu_ms) - before))

    before=$(cpu_ms)
    $curl "$api/pods?n=[1-$lists]" >/dev/null
    list=$(($(cpu_ms) - before))

    post configmaps 1 '{"metadata":{"name":"first"}}'
    for first in $(seq 1 100 "$watchers"); do
        $curl --no-buffer --parallel --parallel-max 100 --output "$work/watch-#1" \
            "$api/configmaps?watch=true&resourceVersion=0&n=[$first-$((first + 99))]" &
        clients="$clients $!"
    done
    await seen first
    before=$(cpu_ms)
    for _ in $(seq $((events - 1))); do post configmaps 1 '{"metadata":{"generateName":"c-"}}'; done
    post configmaps 1 '{"metadata":{"name":"last"}}'
    await seen last
    echo "$ready $memory $create $list $(($(cpu_ms) - before))" >"$work/$1.results"
    stop
    rm "$work"/watch-*
}

# The first start of isopod creates the certificates that both systems use.
started=$(now_ms)
start "$isopod" server --config /dev/null --data-dir "$work/first" --node-ip 192.0.2.1 \
    --disable-agent --disable-scheduler --disable-controller-manager
measure isopod "$started"

started=$(now_ms)
start etcd --data-dir "$work/etcd"
await $inside curl --fail --noproxy 127.0.0.1 http://127.0.0.1:2379/health
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address 192.0.2.1 \
    --tls-cert-file "$pki/apiserver.crt" --tls-private-key-file "$pki/apiserver.key" \
    --client-ca-file "$pki/ca.crt" --authorization-mode Node,RBAC \
    --service-cluster-ip-range 10.43.0.0/16 --service-account-issuer https://kubernetes.default.svc \
    --service-account-key-file "$pki/apiserver.crt" \
    --service-account-signing-key-file "$pki/apiserver.key"
measure kubernetes "$started"

# Columns 1 to 5 are isopod's results, in the order in which `measure` writes them, and 6 to 10 Kubernetes'.
paste -d ' ' "$work/isopod.results" "$work/kubernetes.results" |
    awk -v pods="$pods" -v lists="$lists" -v events="$events" -v watchers="$watchers" '
    function row(title, column, divisor, unit, bar,    ours, theirs) {
        ours = $column / divisor
        theirs = $(column + 5) / divisor
        printf "  %-36s %9.2f %-3s %9.2f %-3s  ratio %.3f  (at most %s: %s)\n", title, ours, unit,
            theirs, unit, ours / theirs, bar, ours / theirs <= bar ? "held" : "NOT held"
    }
    {
        printf "  %-36s %9.2f ms  %9.2f ms   (at most 1000 ms: %s)\n", "ready", $1, $6,
            $1 <= 1000 ? "held" : "NOT held"
        row("idle memory", 2, 1, "MiB", 0.15)
        row("CPU per pod created", 3, pods, "ms", 0.1)
        row("CPU per list of " pods " pods", 4, lists, "ms", 0.2)
        row("CPU per event to " watchers " watchers", 5, events, "ms", 0.15)
    }'
