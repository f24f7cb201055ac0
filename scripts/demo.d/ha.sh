# Sourced by scripts/demo: three servers and two agents on simulated hosts serve the guest book,
# while first the leader and then a node lose power.
# shellcheck disable=SC1091,SC2016,SC2154 # scripts/demo sets $target and $isopod.

work=$target/demo-ha
. scripts/guestbook-base.sh

if [ -z "${HOSTS_DIR:-}" ]; then
    say "Setting up"
    need curl debootstrap e2fsprogs iproute2 nftables util-linux
    build
    need_base
    mkdir -p "$work"
    status=0
    as_root env ISOPOD_BIN="$isopod" CARGO_TARGET_DIR="$target" TMPDIR="$work" \
        scripts/hosts.sh isolate scripts/demo ha || status=$?
    exit "$status"
fi

state=$HOSTS_DIR/demo
mkdir "$state"
cp -r examples/guestbook-cluster "$state/guestbook"
servers="server-1 server-2 server-3"
export no_proxy='*'

kubectl() { isopod kubectl "$@"; }
now_ms() { date +%s%3N; }
seconds() { awk -v ms="$1" 'BEGIN { printf "%.1f s", ms / 1000 }'; }

# wait_for WHAT COMMAND...: repeats the command until it succeeds, for five minutes at most.
wait_for() {
    what=$1 deadline=$(($(date +%s) + 300))
    shift
    until "$@" >/dev/null 2>&1; do
        if [ "$(date +%s)" -gt "$deadline" ]; then
            for host in $servers agent-1 agent-2; do hosts log "$host" >"$work/$host.log"; done
            kubectl describe pods >"$work/pods.log" 2>&1 || :
            fail "timed out waiting for $what (the logs are in $work)"
        fi
        sleep 0.3
    done
}

start() {
    host=$1
    shift
    printf '\033[36m%s$ isopod %s &\033[0m\n' "$host" "$*"
    hosts service "$host" isopod "$@"
}

count_status() { [ "$(isopod cluster status | grep -cE "$2")" = "$1" ]; }
web_pods_on() { [ "$(kubectl get pods -l app=web -o wide | grep -c "1/1 *Running .* $2 ")" = "$1" ]; }

# record FILE COMMAND...: appends "END-TIME ok|failed" for one run after the other.
record() {
    file=$1
    shift
    while [ -e "$state/traffic" ]; do
        if "$@" >/dev/null 2>&1; then result=ok; else result=failed; fi
        echo "$(now_ms) $result" >>"$file"
        sleep 0.05
    done &
}

api_write() { kubectl annotate --overwrite service web "written=$(now_ms)"; }

start_traffic() {
    touch "$state/traffic"
    rm -f "$state/requests" "$state/writes"
    record "$state/requests" curl -fsS --max-time 2 "$url"
    record "$state/writes" api_write
    sleep 2
}

# summarize FILE NOUN: prints the failures, and the longest time without a success.
summarize() {
    awk -v noun="$2" '$2 == "failed" { failed++; next }
        last && $1 - last > gap { gap = $1 - last }
        { last = $1 }
        END { printf "  %s: %d of %d failed; the longest pause between successes was %.1f s\n", noun, failed, NR, gap / 1000 }' "$1"
}

has_recovered() { [ "$(tail -q -n 5 "$state/requests" "$state/writes" | grep -c ok)" = 10 ]; }

stop_traffic() {
    sleep 3
    wait_for "five requests and five writes in a row to succeed" has_recovered
    rm "$state/traffic"
    wait
    summarize "$state/requests" "guest book requests"
    summarize "$state/writes" "API writes"
}

say "1. Three servers and two agents, with one command each"
# shellcheck disable=SC2086
hosts create $servers agent-1 agent-2
token=$(od -An -N12 -tx1 /dev/urandom | tr -d ' \n')
join="--server https://192.0.2.1:6443"
# A node counts as lost after 20 seconds of silence here, in place of 50.
settings="--disable-agent --kube-controller-manager-arg node-monitor-grace-period=20s"
# shellcheck disable=SC2086
{
    start server-1 server --token "$token" $settings
    for host in server-2 server-3; do start "$host" server $join --token "$token" $settings; done
    for host in agent-1 agent-2; do start "$host" agent $join --token "$token"; done
}
hosts kubeconfig server-1
wait_for "all machines" count_status 5 'Up +(leader|follower)| Ready  '
# By now it lists all three servers.
hosts kubeconfig server-1
show isopod cluster status

say "2. The guest book, built on one agent and run on both"
# The database has a local volume, so it goes to the agent that stays up.
kubectl cordon agent-2 >/dev/null
# The web servers leave a lost node at once, in place of after five minutes, and prefer different ones.
sed -i '/^      containers:/i\
      tolerations: [{key: node.kubernetes.io/unreachable, effect: NoExecute, operator: Exists, tolerationSeconds: 0}]\
      topologySpreadConstraints: [{maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: web}}}]' \
    "$state/guestbook/web.yaml"
show on agent-1 isopod import "$rootfs" guestbook-base
show on agent-1 isopod up "$state/guestbook"
kubectl uncordon agent-2 >/dev/null
kubectl scale deployment/web --replicas 3 >/dev/null
wait_for "a web server on agent-2" web_pods_on 1 agent-2
url=http://$(hosts address agent-1)/
wait_for "the guest book" curl -fs "$url"
show kubectl get pods -o wide
show curl -fsS --data Ada "$url"

say "3. The leader loses power"
leader=$(isopod cluster status | awk '$3 == "leader" { print $1 }')
start_traffic
show hosts power-off "$leader"
wait_for "a new leader" api_write
stop_traffic
show isopod cluster status

say "4. A node loses power, while that server is still off"
start_traffic
began=$(now_ms)
show hosts power-off agent-2
wait_for "the pod's replacement" web_pods_on 3 agent-1
recovered=$(now_ms)
stop_traffic
failed=$(awk '$2 == "failed" { last = $1 } END { print last }' "$state/requests")
[ -z "$failed" ] || note "requests stopped going to the lost pod after $(seconds $((failed - began)))"
note "its replacement was ready after $(seconds $((recovered - began)))"
show kubectl get pods -o wide

say "5. Both come back, and nothing is lost"
show hosts power-on "$leader" agent-2
wait_for "all machines" isopod cluster status --check
show isopod cluster status
show curl -fsS "$url"
curl -fsS "$url" | grep -q 'guests: Ada' || fail "the entry is gone"

say "Done. To build one yourself, see docs/reference/cluster/machines.md"
