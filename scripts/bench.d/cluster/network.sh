#!/bin/sh
# The body of cluster-network.sh, under `scripts/hosts.sh isolate`.
set -eu
cd "$HOSTS_DIR"
ROUNDS=5
CHANGES=600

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

# The baselines are on hosts without isopod or netfilter: a bare tunnel between them, and network
# namespaces behind a bridge at each end of it, which is the least that any pod network adds.
plain() {
    on "plain-$1" sh -ec "
        echo 1 >/proc/sys/net/ipv4/ip_forward
        ip link add plain up type vxlan id 1 dstport 8472 remote $(hosts address "plain-$2") dev eth0
        ip address add 198.51.100.$3/24 dev plain
        ip route add 10.60.$4.0/24 via 198.51.100.$4
        ip link add pods up mtu 1450 type bridge
        ip address add 10.60.$3.1/24 dev pods
        ip netns add pod
        ip link add port up mtu 1450 master pods type veth peer name eth0 mtu 1450 netns pod
        ip -n pod link set eth0 up
        ip -n pod address add 10.60.$3.2/24 dev eth0
        ip -n pod route add default via 10.60.$3.1"
}
plain a b 1 2
plain b a 2 1

# shellcheck disable=SC2016 # The host's shell expands it.
in_pod='exec nsenter --net="$(ls /run/isopod/pods/*/net /run/netns/pod 2>/dev/null)" "$@"'
hosts service b sh -c "$in_pod" sh iperf3 --server
hosts service plain-b sh -c "$in_pod" sh iperf3 --server
hosts service plain-b iperf3 --server
pod_b=$(kubectl get pod b -o 'jsonpath={.status.podIP}')
wait_for on a sh -c "$in_pod" sh iperf3 --client "$pod_b" --bytes 1M --connect-timeout 1000
rate() { "$@" --time "${DURATION:-2}" --json | jq -e '.end.sum_received.bits_per_second / 1e9'; }
for _ in $(seq $ROUNDS); do
    rate on a sh -c "$in_pod" sh iperf3 --client "$pod_b" >>pods.rates
    rate on plain-a iperf3 --client 198.51.100.2 >>bare.rates
    rate on plain-a sh -c "$in_pod" sh iperf3 --client 10.60.2.2 >>bridged.rates
done
for baseline in bare bridged; do
    awk -v title="one TCP stream: pods, $baseline VXLAN link" -v pods="$(median pods.rates)" \
        -v plain="$(median $baseline.rates)" 'BEGIN {
        printf "  %-46s %5.1f Gbit/s %5.1f Gbit/s   ratio %.3f  (at least 0.95: %s)\n",
            title, pods, plain, pods / plain, (pods / plain >= 0.95 ? "held" : "NOT held")
    }'
done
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

services=/api/v1/namespaces/default/services
slices=/apis/discovery.k8s.io/v1/namespaces/default/endpointslices
endpoints() { printf '"endpoints":[{"addresses":["10.50.0.1"]},{"addresses":["10.50.0.2"]},{"addresses":["%s"]}]' "$1"; }

# create FIRST LAST: Services with three endpoints each.
create() {
    three=$(endpoints 10.50.0.3)
    for number in $(seq "$1" "$2"); do
        echo "POST $services {\"metadata\":{\"name\":\"s$number\"},\"spec\":{\"ports\":[{\"port\":80}]}}"
        echo "POST $slices {\"metadata\":{\"name\":\"s$number\",\"labels\":{\"kubernetes.io/service-name\":\"s$number\"}},\"addressType\":\"IPv4\",\"ports\":[{\"port\":8080}],$three}"
    done | send
}

is_in_kernel() { on a nft list map inet isopod-kube endpoints4 | grep -qF "$1"; }

# Changes one endpoint, and waits until the kernel has that and so all earlier changes.
settle() {
    echo "PATCH $slices/s7 {$(endpoints "$1")}" | send
    wait_for is_in_kernel "$1 "
}

# Prints the CPU time of the server, the controllers, the agent and the Service proxy, in 10 ms.
cpu_time() {
    # shellcheck disable=SC2016 # The host's shell expands it.
    on a sh -c 'for pid in $(pidof isopod); do cat /proc/$pid/stat; done' | awk '{ sum += $14 + $15 } END { print sum }'
}

# Prints the CPU time for one change, in milliseconds. Changes of a Service's port alternate with
# changes of its endpoints, at a pace that keeps them from merging.
measure() {
    settle "10.51.$1.1"
    sleep 3
    before=$(cpu_time)
    for number in $(seq $((CHANGES / 2))); do
        echo "PATCH $services/s7 {\"spec\":{\"ports\":[{\"port\":$((1000 + number))}]}}"
        echo "PATCH $slices/s7 {$(endpoints "10.52.$1.$((number % 200 + 1))")}"
    done | send --rate 100/s
    after=$(cpu_time)
    settle "10.51.$1.2"
    awk -v time=$((after - before)) -v changes=$CHANGES 'BEGIN { print time * 10 / changes }'
}

create 1 100
few=$(measure 1)
create 101 10000
many=$(measure 2)
awk -v many="$many" -v few="$few" 'BEGIN {
    printf "  %-46s %9.2f ms %9.2f ms   ratio %.3f  (at most 2: %s)\n",
        "CPU to change a Service: of 10,000, of 100", many, few, many / few, (many / few <= 2 ? "held" : "NOT held")
}'
