#!/bin/sh
# Three servers with TLS, and an agent: standbys redirect, and a run outlives the leader's machine.
LISTEN=0.0.0.0:5050
here=$(dirname "$0")
# shellcheck source=cluster.sh
. "$here/cluster.sh"
join="--server https://192.0.2.1:6443 --token secret"
hosts create b c d
# shellcheck disable=SC2086
{
    hosts service b isopod server $join --offers-listen $LISTEN
    hosts service c isopod server $join --offers-listen $LISTEN
    hosts service d isopod agent $join
}
patiently has_agents 4
on b cat /var/lib/isopod/cluster/server/pki/ca.crt >/run/ca.crt
hosts kubeconfig b

# answers EXPECTED CURL_ARGUMENT...: compares a response's status and redirect.
answers() {
    expected=$1
    shift
    actual=$(curl -s --cacert /run/ca.crt -o /dev/null -w '%{http_code} %{redirect_url}' "$@") || true
    echo "$* answers '$actual', expected '$expected'" >&2
    [ "$actual" = "$expected" ]
}

# A machine's node can be ready before its master or its executor API listens.
scheduler=5050/api/v1/scheduler
patiently answers "401 " --json '{}' "https://192.0.2.1:$scheduler"
patiently answers "307 https://192.0.2.1:$scheduler" --json '{}' "https://192.0.2.2:$scheduler"
patiently answers "403 " http://192.0.2.4:5051/api/v1/executor
patiently isopod offers agents --master https://192.0.2.3:5050

# The tasks of a machine that is off end only when it returns, so they keep to the others.
isopod kubectl cordon a
# shellcheck disable=SC2016
isopod offers run -n 30 --cpus 1 'echo $MESOS_AGENT_ID; sleep 3' >/run/output &
run=$!
patiently grep -q '^\[7\]' /run/output
hosts power-off a
wait $run
[ "$(cut -d ' ' -f 1 /run/output | sort -u | wc -l) $(wc -l </run/output)" = "30 30" ]
[ "$(cut -d ' ' -f 2 /run/output | sort -u | xargs)" = "b c d" ]
