#!/bin/sh
# Seeded kills and partitions of three servers and two agents, under a load of writes. After each,
# every server must accept a write and hold all acknowledged ones, and a StatefulSet must be ready.
# At the end, all servers are lost and the cluster is restored from a snapshot on a new machine.
# shellcheck disable=SC1091,SC2016
. "$(dirname "$0")/tools.sh"
rounds=${ISOPOD_CHAOS_ROUNDS:-200}
state=${ISOPOD_CHAOS_SEED:-1}

# pick WORD...: sets $picked to the next seeded choice.
pick() {
    state=$(((state * 1103515245 + 12345) % 2147483648))
    shift $((state / 65536 % $#))
    picked=$1
}

# api NUMBER PATH CURL-ARGUMENT...: calls the server at 192.0.2.NUMBER.
api() {
    url=https://192.0.2.$1:6443/api/v1/namespaces/default/$2
    shift 2
    curl -fsS --connect-timeout 1 --max-time 5 --cacert ca --cert cert --key key "$url" "$@"
}

# write NUMBER [COUNT]: creates ConfigMaps, and records the names in the responses. Fails if there is none.
write() {
    read -r current <round
    api "$1" "configmaps?n=[1-${2:-1}]" --fail-early --rate 20/s -H 'Content-Type: application/json' \
        -d "{\"metadata\": {\"generateName\": \"w$1-$current-\", \"labels\": {\"round\": \"$current\"}}}" |
        awk -F '"' '{ for (i = 1; i + 2 < NF; i++) if ($i == "name") { print $(i + 2); fflush(); found = 1 } }
            END { exit !found }' >>"acknowledged.$current"
}

# check_writes NUMBER SELECTOR FILE...: fails unless the server holds the writes in the files.
check_writes() {
    number=$1 selector=$2
    shift 2
    sort "$@" >expected
    patiently api "$number" "configmaps?labelSelector=$selector" --max-time 60 -o list
    grep -o '"name":"w[^"]*' list | cut -d '"' -f 4 | sort | comm -13 - expected >missing
    [ ! -s missing ] || fail "round $round: server $number lacks acknowledged writes: $(head missing)"
}

# serve HOST ARGUMENT...: runs isopod as a service that is restarted, as by systemd.
serve() {
    host=$1
    shift
    hosts service "$host" sh -c 'while :; do isopod "$@" & echo $! >/run/pid; wait; sleep 0.2; done' sh "$@" --token secret
}

kill_isopod() { for host; do on "$host" sh -c 'kill -KILL $(cat /run/pid)'; done; }

set_round() {
    round=$1
    touch "acknowledged.$round"
    echo "$round" >round.new
    mv round.new round
}

converge() {
    for number; do patiently write "$number"; done
    patiently has_lines 2 '1/1 +Running' k get pods -l app=single
    patiently isopod cluster status --check
    [ ! -e shared/twice ] || fail "round $round: a pod ran twice: $(cat shared/twice)"
}

hosts create a b c m n new
serve a server --disable-agent
for host in b c; do serve $host server --disable-agent --server https://192.0.2.1:6443; done
for host in m n; do serve $host agent --server https://192.0.2.1:6443; done
hosts kubeconfig a
patiently has_lines 5 'Up +(leader|follower)| Ready  ' isopod cluster status
hosts kubeconfig a
for pair in ca=certificate-authority cert=client-certificate key=client-key; do
    k config view --raw -o "jsonpath={..${pair#*=}-data}" | base64 -d >"${pair%=*}"
done
import_image m n
create_stateful_set 2
set_round 0
converge 1 2 3
for number in 1 2 3; do
    while [ ! -e stop ]; do
        write $number 40 2>/dev/null || sleep 0.2
    done &
done

for next in $(seq "$rounds"); do
    set_round "$next"
    patiently has_lines 1 ' leader ' isopod cluster status
    leader=$(awk '$3 == "leader" { print $1 }' lines)
    pick a b c "$leader" "$leader" && server=$picked
    pick m n && agent=$picked
    pick 0.2 1 2 3 && pause=$picked
    pick single-0 single-1 && pod=$picked
    pick kill kill kill-two kill-all power power partition partition split kill-agent power-agent partition-agent
    fault=$picked
    echo "$(date +%T) round $round: $fault (server $server, leader $leader, agent $agent) for $pause s"
    case $fault in
    kill) kill_isopod "$server" ;;
    kill-two) for host in a b c; do [ $host = "$server" ] || kill_isopod $host; done ;;
    kill-all) kill_isopod a b c ;;
    power) hosts power-off "$server" ;;
    partition) hosts partition "$server" ;;
    split) hosts partition "$server" "$agent" ;;
    kill-agent) on "$agent" sh -c 'kill -KILL $(cat /run/pid /var/lib/isopod/cluster/agent/agent.pid)' ;;
    power-agent) hosts power-off "$agent" ;;
    partition-agent) hosts partition "$agent" ;;
    esac
    # The pod is replaced during the fault, whether or not its node hears of that.
    pick a-pod-moves no
    [ "$picked" = no ] || timeout 2 isopod kubectl delete pod "$pod" --wait=false >/dev/null 2>&1 || :
    sleep "$pause"
    case $fault in
    power) hosts power-on "$server" ;;
    power-agent) hosts power-on "$agent" ;;
    partition* | split) hosts heal ;;
    esac
    converge 1 2 3
    for number in 1 2 3; do
        check_writes $number "round%20in%20($((round - 1)),$round)" "acknowledged.$((round - 1))" "acknowledged.$round"
    done
done
touch stop
wait
for number in 1 2 3; do check_writes $number round acknowledged.*; done
echo "$rounds rounds: $(wc -l <expected) acknowledged writes, $(wc -l <shared/starts) starts of pods, none lost or twice"

# Events and Leases come and go by themselves.
list_objects() {
    kinds=$(k api-resources --verbs list -o name | grep -v '^events\|^leases\|metrics\|^componentstatuses' | paste -s -d ,)
    k get "$kinds" -A -o 'jsonpath={range .items[*]}{.kind} {.metadata.name} {.metadata.uid}{"\n"}{end}' 2>/dev/null | sort
}
converge 1 2 3
list_objects >before
starts=$(wc -l <shared/starts)
isopod cluster snapshot save --file snapshot >/dev/null
hosts power-off a b c
hosts readdress new 1
on new isopod cluster restore --token secret snapshot >/dev/null
serve new server --disable-agent
converge 1
check_writes 1 round acknowledged.*
list_objects | comm -13 - before >missing
[ ! -s missing ] || fail "the restore lost objects: $(head missing)"
[ "$(wc -l <shared/starts)" = "$starts" ] || fail "the restore restarted pods"
# The agents follow the restored cluster.
k delete pods -l app=single --timeout 120s >/dev/null
converge 1
echo "the restore brought back all $(wc -l <before) objects"
