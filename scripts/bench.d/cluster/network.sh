#!/bin/sh
# The body of cluster-network.sh, under `scripts/hosts.sh isolate`.
set -eu
cd "$HOSTS_DIR"
ROUNDS=5
CHANGES=300

kubectl() { isopod kubectl "$@"; }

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

hosts create a b plain-a plain-b
hosts service a isopod server --token secret
hosts service b isopod agent --server https://192.0.2.1:6443 --token secret
hosts kubeconfig a
mkdir -p rootfs/bin
cp "$(command -v busybox)" rootfs/bin/sleep
tar -C rootfs -c . | on a isopod import - sleep >/dev/null
wait_for kubectl wait node/a node/b --for condition=Ready
wait_for kubectl get serviceaccount default
for node in a b; do
    kubectl apply -f - >/dev/null <<END
apiVersion: v1
kind: Pod
metadata: {name: $node}
spec: {nodeName: $node, containers: [{name: main, image: sleep, command: [/bin/sleep, "9999"]}]}
END
done
wait_for kubectl wait pod/a pod/b --for condition=Ready

# The baseline is a tunnel between two hosts that run nothing else: no bridge, veth or netfilter.
plain() {
    on "$1" sh -ec "
        ip link add plain type vxlan id 1 dstport 8472 remote $(hosts address "$2") dev eth0
        ip address add $3/24 dev plain
        ip link set plain up"
}
plain plain-a plain-b 198.51.100.1
plain plain-b plain-a 198.51.100.2

# shellcheck disable=SC2016 # The host's shell expands it.
in_pod='exec nsenter --net="$(echo /run/isopod/pods/*/net)" "$@"'
hosts service b sh -c "$in_pod" sh iperf3 --server
hosts service plain-b iperf3 --server
pod_b=$(kubectl get pod b -o 'jsonpath={.status.podIP}')
wait_for on a sh -c "$in_pod" sh iperf3 --client "$pod_b" --bytes 1M --connect-timeout 1000
gigabits() { jq -e '.end.sum_received.bits_per_second / 1e9'; }
for _ in $(seq $ROUNDS); do
    on a sh -c "$in_pod" sh iperf3 --client "$pod_b" --time "${DURATION:-3}" --json | gigabits >>pods.rates
    on plain-a iperf3 --client 198.51.100.2 --time "${DURATION:-3}" --json | gigabits >>plain.rates
done
awk -v pods="$(median pods.rates)" -v plain="$(median plain.rates)" 'BEGIN {
    printf "  %-46s %6.2f Gbit/s %6.2f Gbit/s   ratio %.3f  (at least 0.9: %s)\n",
        "one TCP stream: pods, plain VXLAN", pods, plain, pods / plain, (pods / plain >= 0.9 ? "held" : "NOT held")
}'
hosts power-off b plain-a plain-b

credential() { sed -n "s/.*$1-data: *//p" "$KUBECONFIG" | tr -d '"' | base64 -d >"$1"; }
credential certificate-authority
credential client-certificate
credential client-key

# Reads lines of "METHOD PATH JSON", and sends them on one connection.
send() {
    awk '{
        if (NR > 1) print "next"
        print "cacert certificate-authority\ncert client-certificate\nkey client-key\nfail\noutput /dev/null"
        print "header \"Content-Type: application/" ($1 == "PATCH" ? "merge-patch+json" : "json") "\""
        print "request " $1 "\nurl https://192.0.2.1:6443" $2 "\ndata " $3
    }' | curl --no-progress-meter --fail-early "$@" --config -
}

slices=/apis/discovery.k8s.io/v1/namespaces/default/endpointslices
endpoints() { printf '"endpoints":[{"addresses":["10.50.0.1"]},{"addresses":["10.50.0.2"]},{"addresses":["%s"]}]' "$1"; }

# create FIRST LAST: Services with three endpoints each.
create() {
    three=$(endpoints 10.50.0.3)
    for number in $(seq "$1" "$2"); do
        echo "POST /api/v1/namespaces/default/services {\"metadata\":{\"name\":\"s$number\"},\"spec\":{\"ports\":[{\"port\":80}]}}"
        echo "POST $slices {\"metadata\":{\"name\":\"s$number\",\"labels\":{\"kubernetes.io/service-name\":\"s$number\"}},\"addressType\":\"IPv4\",\"ports\":[{\"port\":8080}],$three}"
    done | send
}

is_in_kernel() { on a nft list map inet isopod-kube endpoints4 | grep -qF "$1 "; }

# set_endpoint ADDRESS: changes one Service, and waits until the kernel has the change.
set_endpoint() {
    echo "PATCH $slices/s7 {$(endpoints "$1")}" | send
    wait_for is_in_kernel "$1"
}

# Prints the nanoseconds that the node's Service proxy has run, in the kernel too.
proxy_time() {
    # shellcheck disable=SC2016 # The host's shell expands it.
    on a sh -c 'cat /proc/$(cat /var/lib/isopod/cluster/server/kube-network.pid)/task/*/schedstat' |
        awk '{ sum += $1 } END { printf "%.0f\n", sum }'
}

# Prints the proxy's CPU time for one change, in milliseconds. The pace keeps changes from merging.
measure() {
    set_endpoint "10.51.$1.1"
    # Threads that only the creation needed end after 10 s, and would take their time along.
    sleep 11
    before=$(proxy_time)
    for number in $(seq $CHANGES); do
        echo "PATCH $slices/s7 {$(endpoints "10.52.$1.$((number % 200 + 1))")}"
    done | send --rate 50/s
    after=$(proxy_time)
    set_endpoint "10.51.$1.2"
    awk -v time=$((after - before)) -v changes=$CHANGES 'BEGIN { print time / changes / 1e6 }'
}

create 1 100
few=$(measure 1)
create 101 10000
many=$(measure 2)
awk -v many="$many" -v few="$few" 'BEGIN {
    printf "  %-46s %9.2f ms %9.2f ms   ratio %.3f  (at most 2: %s)\n",
        "CPU to change a Service: of 10,000, of 100", many, few, many / few, (many / few <= 2 ? "held" : "NOT held")
}'
