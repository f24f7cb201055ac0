#!/bin/sh
# The body of cluster-dns.sh, under `scripts/hosts.sh isolate`. Both servers run on one host and
# know the same 100 Services. isopod is asked through its Service, and so also pays for the translation of its replies.
set -eu
cd "$HOSTS_DIR"
ROUNDS=5
DNS_ADDRESS=10.43.0.10

wait_for() {
    for _ in $(seq 600); do
        "$@" >/dev/null 2>&1 && return
        sleep 0.2
    done
    echo "timed out: $*" >&2
    hosts log a >&2
    exit 1
}

median() { sort -g "$1" | awk '{ values[NR] = $1 } END { print values[int((NR + 1) / 2)] }'; }

hosts create a
hosts service a isopod server
hosts kubeconfig a
wait_for isopod kubectl wait node/a --for condition=Ready
for number in $(seq 100); do
    name=s$number.default.svc.cluster.local
    printf -- '---\n{apiVersion: v1, kind: Service, metadata: {name: s%s}, spec: {clusterIP: 10.43.1.%s, ports: [{port: 80}]}}\n' \
        "$number" "$number" >>services.yaml
    echo "10.43.1.$number $name" >>names.hosts
    # A pod's resolver asks for both families, and its search list makes it ask for unknown names.
    printf '%s A\n%s AAAA\n%s A\n' "$name" "$name" "s$number.default.default.svc.cluster.local" >>queries
done
isopod kubectl apply -f services.yaml >/dev/null
hosts service a dnsmasq --keep-in-foreground --conf-file=/dev/null --user=root --pid-file= --no-resolv \
    --no-hosts --addn-hosts="$PWD/names.hosts" --local=/cluster.local/ --listen-address=127.0.0.1 --bind-interfaces

# server ADDRESS: prints the process that reads the UDP socket there.
server() {
    on a ss --no-header --udp --listening --numeric --processes "src $1" |
        sed -n 's/.*pid=\([0-9]*\),.*/\1/p' | grep -m 1 .
}

cpu_ticks() { on a awk '{ print $14 + $15 }' "/proc/$1/stat"; }

# measure ADDRESS: prints the server's microseconds for each answered query.
measure() {
    pid=$(server "$1")
    before=$(cpu_ticks "$pid")
    on a dnsperf -s "$1" -d queries -l "${DURATION:-3}" >dnsperf.log
    after=$(cpu_ticks "$pid")
    grep -q 'Response codes: *NOERROR [0-9]* (66\.[0-9]*%), NXDOMAIN' dnsperf.log || {
        cat dnsperf.log >&2
        exit 1
    }
    awk -v ticks=$((after - before)) '/Queries completed/ { print ticks * 10000 / $3 }' dnsperf.log
}

wait_for server $DNS_ADDRESS
wait_for server 127.0.0.1
sleep 1
for _ in $(seq $ROUNDS); do
    measure $DNS_ADDRESS >>ours
    measure 127.0.0.1 >>theirs
done
awk -v ours="$(median ours)" -v theirs="$(median theirs)" 'BEGIN {
    printf "  %-46s %9.2f us %9.2f us   ratio %.3f  (at most 1: %s)\n",
        "CPU per query", ours, theirs, ours / theirs, (ours <= theirs ? "held" : "NOT held")
}'
