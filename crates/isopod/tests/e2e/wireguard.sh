#!/bin/sh
# Runs under `hosts.sh isolate`. The server a is public at 192.0.2.1, but its node IP is private.
# The agents b and c share a home, and d has another. This namespace is the router of both homes:
# it masquerades them, and lets no connection in.
set -eu
cd "$HOSTS_DIR"
report() { for host in a b c d; do hosts log $host | tail -n 20 && on $host wg; done; }
trap '[ $? = 0 ] || report' EXIT

step() { echo "$(date +%T) $*"; }
k() { isopod kubectl "$@"; }
patiently() {
    deadline=$(($(date +%s) + 400))
    until output=$("$@" 2>&1); do
        [ "$(date +%s)" -lt "$deadline" ] || { echo "not in time: $*: $output"; exit 1; }
        sleep 1
    done
}
equal() { [ "$1" = "$2" ] || { echo "expected '$2', got '$1'"; return 1; }; }
# prints TEXT COMMAND...
prints() {
    text=$1
    shift
    printed=$("$@" 2>&1 || :)
    case $printed in *"$text"*) ;; *) echo "no '$text' in '$printed'" && return 1 ;; esac
}
address() { k get pod "web-$1" -o 'jsonpath={.status.podIP}'; }
range() { k get node "$1" -o 'jsonpath={.spec.podCIDR}'; }
key() { k get node "$1" -o 'jsonpath={.metadata.annotations.isopod\.io/wireguard-public-key}'; }
has_new_key() { new=$(key "$1") && [ -n "$new" ] && [ "$new" != "$2" ]; }
# fetches FROM TO: one node's pod gets all of the other's page, which fills many packets.
fetches() {
    equal "$(k exec "web-$1" -- sh -c "timeout 20 wget -qO- $(address "$2"):8080 | grep -c MARKER")" 20000
}
# Besides serving its page, a pod keeps sending to the first pods of all ranges, whatever their state.
run_pod() {
    k create -f - <<END
{apiVersion: v1, kind: Pod, metadata: {name: web-$1}, spec: {nodeName: $1, containers: [
  {name: web, image: bb, command: [sh, -c, "hostname; cd /tmp; yes MARKER | head -n 20000 >index.html;
    for n in 0 1 2 3 200; do while :; do ping -qp 4d -s 200 10.42.\$n.2; sleep 1; done >/dev/null 2>&1 & done;
    httpd -vv -f -p 8080"]}]}}
END
}
packets() { tcpdump -Z root -nr link.pcap "$1" 2>/dev/null | wc -l; }
# A kernel without WireGuard gets the device from wireguard-go.
cat >device.sh <<'END'
if ip link add probe type wireguard 2>/dev/null; then ip link delete probe; else wireguard-go isopod-wg 2>/dev/null; fi
END
# agent.sh NETWORK NUMBER: the start of a machine at home.
cat >agent.sh <<'END'
ip address flush dev eth0 scope global
ip -6 route flush default
ip address add "$1.$2/24" dev eth0
ip route add default via "$1.1"
sh device.sh
exec isopod agent --server https://192.0.2.1:6443 --token secret $(cat "$(hostname).flags" 2>/dev/null)
END

step routers
hosts create a b c d
on a ip address add 10.9.0.1/32 dev eth0
ip link add home1 up type bridge
ip link add home2 up type bridge
ip address add 198.51.100.1/24 dev home1
ip address add 203.0.113.1/24 dev home2
ip link set port2 master home1
ip link set port3 master home1
ip link set port4 master home2
echo 1 >/proc/sys/net/ipv4/ip_forward
# Once a node has loaded br_netfilter, these chains also see the traffic between neighbours.
nft -f - <<END
table ip router {
    chain out {
        type nat hook postrouting priority 100
        ip saddr { 198.51.100.0/24, 203.0.113.0/24 } ip daddr 192.0.2.0/24 masquerade random
    }
    chain in {
        type filter hook forward priority 0
        iifname home1 oifname home1 accept
        oifname { home1, home2 } ct state new drop
    }
}
END
# All links, where packets that the router cannot deliver show too. Loopback has the port forwarding.
tcpdump -Z root -Uni any -w link.pcap ip and not host 127.0.0.1 2>tcpdump.log &
capture=$!
patiently grep listening tcpdump.log

step join
on a sh device.sh
hosts service a isopod server --token secret --flannel-backend wireguard-native --flannel-external-ip \
    --node-ip 10.9.0.1 --node-external-ip 192.0.2.1 --disable traefik,servicelb
hosts kubeconfig a
hosts service b sh agent.sh 198.51.100 2
hosts service c sh agent.sh 198.51.100 3
hosts service d sh agent.sh 203.0.113 4
patiently k wait node/a node/b node/c node/d --for condition=Ready

step "images: only b has one, c copies it directly and d through the relay"
mkdir -p rootfs/bin rootfs/tmp
cp /bin/busybox rootfs/bin
chroot rootfs /bin/busybox --install -s /bin
tar -C rootfs -c . | on b isopod import --change 'ENV PATH=/bin' - bb
patiently k get serviceaccount default
patiently prints '12 paths between 4 nodes work' isopod cluster doctor
for node in b c d; do run_pod $node; done
patiently k wait pod/web-b pod/web-c pod/web-d --for condition=Ready

step "the relay, which has no pod itself, keeps the client's address"
fetches b d
fetches d b
prints "$(address b)]:" k logs web-d
on b wg show isopod-wg allowed-ips >allowed
equal "$(grep -cF "$(range c)" allowed) $(grep -cF "$(range d)" allowed)" '1 0'

step "the server reaches an agent, and its pods reach the server"
run_pod a
patiently k wait pod/web-a --for condition=Ready
fetches a d
fetches d a
equal "$(k logs web-d | head -n 1)" web-d
equal "$(k exec web-d -- cat /sys/class/net/eth0/mtu)" 1420
k exec web-d -- sh -c 'timeout 20 nc 10.43.0.1 443 </dev/null'
patiently k top node d
isopod kubectl port-forward web-d 18080:8080 >/dev/null &
patiently prints MARKER busybox wget -qO- 127.0.0.1:18080
kill $!

step "neighbours need no relay"
on a nft 'add table ip test; add chain ip test cut { type filter hook forward priority 0; policy drop; }'
fetches b c
on a nft delete table ip test

step "a new CA, under traffic"
# repeat NAME COMMAND...: runs a command until the file `stop` exists, and notes each outcome.
repeat() {
    name=$1
    shift
    until [ -e stop ]; do
        if "$@" >/dev/null 2>>failures; then echo "ok $name"; else echo "failed $name"; fi >>requests
        sleep 0.2
    done
}
write() { k annotate configmap counter --overwrite "at=$(date +%s%N)"; }
# A pod that reads the CA only once, as client-go does, and calls the API with its service account.
cat >caller.yaml <<'END'
{current-context: a, contexts: [{name: a, context: {cluster: a, user: a}}],
  clusters: [{name: a, cluster: {server: "https://10.43.0.1", certificate-authority: /tmp/ca.crt}}],
  users: [{name: a, user: {tokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token}}]}
END
run_caller() {
    k create -f - <<END
{apiVersion: v1, kind: Pod, metadata: {name: $1}, spec: {nodeName: d, terminationGracePeriodSeconds: 0,
  volumes: [{name: isopod, hostPath: {path: $(realpath bin/isopod)}}, {name: config, configMap: {name: caller}}],
  containers: [{name: a, image: bb,
    volumeMounts: [{name: isopod, mountPath: /isopod}, {name: config, mountPath: /config}],
    command: [sh, -c, "cp /var/run/secrets/*/*/ca.crt /tmp; while sleep 0.2; do
      /isopod kubectl --kubeconfig /config/caller.yaml get --raw /api >/dev/null && echo ok || echo failed; done"]}]}}
END
    patiently has_called "$1" 1
}
has_more() { [ "$(grep -c "^$1" "$2")" -ge "$3" ]; }
# Waits until every client has begun and ended another request.
another_round() {
    for name in read write logs exec; do
        patiently has_more "ok $name" requests $(($(grep -c "ok $name" requests) + 2))
    done
    patiently has_more counter watched $(($(grep -c counter watched) + 1))
}
has_called() { k logs "$1" >"$1.log" && has_more ok "$1.log" "$2"; }
another_call() { patiently has_called "$1" $(($(k logs "$1" | grep -c ok) + 2)); }

k create configmap counter
k create configmap caller --from-file caller.yaml
run_caller before
cp kubeconfig old.kubeconfig
touch requests watched
isopod kubectl get configmap counter --watch >>watched 2>>failures &
watch=$!
repeat read k get nodes &
clients=$!
repeat write write &
clients="$clients $!"
repeat logs k logs web-d --tail 1 &
clients="$clients $!"
repeat exec k exec web-d -- true &
clients="$clients $!"
another_round
on a isopod cluster certificate rotate-ca --timeout 400s --kubeconfig /var/lib/isopod/cluster/kubeconfig
another_round
another_call before

KUBECONFIG=new.kubeconfig hosts kubeconfig a
mv new.kubeconfig kubeconfig
kill $watch
isopod kubectl get configmap counter --watch >>watched 2>>failures &
watch=$!
sleep 1
run_caller after
prints default/before isopod cluster certificate rotate-ca --finish
k delete pod before
another_round
# The web pods have not restarted, and do not call the API.
isopod cluster certificate rotate-ca --finish --force --timeout 400s
another_round
another_call after
touch stop
# shellcheck disable=SC2086 # One word for each process.
wait $clients
kill $watch
cat requests before.log after.log >outcomes
echo "$(grep -c ok outcomes) requests succeeded, and $(grep -c failed outcomes) failed"
equal "$(grep -hv '^ok' failures outcomes)" ''
prints 'nauthorized' k --kubeconfig old.kubeconfig --insecure-skip-tls-verify get --raw /api
k delete pod after
patiently k top node d

step "a new key"
old=$(key d)
on d ip link delete isopod-wg
sleep 3
on d sh device.sh
patiently has_new_key d "$old"
patiently fetches b d

step "a reboot"
old=$(key d)
hosts power-off d
hosts power-on d
ip link set port4 master home2
patiently has_new_key d "$old"
patiently fetches d b

step "a node with another backend sends nothing"
echo --flannel-backend=vxlan --flannel-external-ip=false >c.flags
hosts power-off c
hosts power-on c
ip link set port3 master home1
patiently prints 'c has no WireGuard key' isopod cluster doctor
patiently prints 'No route to host' on c ip route get "$(address b)"

step "no plaintext"
kill $capture
wait $capture || :
equal "$(grep -ac -e MARKER -e MMMMMMMM link.pcap)" 0
equal "$(packets 'net 10.42.0.0/16')" 0
equal "$(packets 'not tcp port (6443 or 10250) and not udp port 51820 and not port 53 and not icmp and not igmp')" 0
[ "$(packets 'udp port 51820 and greater 1400')" -gt 1000 ]

step "a neighbour cannot pose as a pod"
# Returns how many datagrams for a closed port the pod has received.
received() { k exec web-b -- cat /proc/net/snmp | awk '$1 == "Udp:" { count = $3 } END { print count }'; }
ip address add 10.42.200.1/32 dev home1
ip route add "$(address b)" via 198.51.100.2
on b sh -c 'echo 0 | tee /proc/sys/net/ipv4/conf/*/rp_filter >/dev/null'
before=$(received)
for source in 10.42.200.1 198.51.100.1; do echo | socat -u - "UDP:$(address b):9,bind=$source"; done
equal "$(received)" $((before + 1))
step finished
