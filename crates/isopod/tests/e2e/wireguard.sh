#!/bin/sh
# Runs under `hosts.sh isolate`. The server a is public at 192.0.2.1. The agent b is behind this
# namespace, which masquerades it and lets no connection in. Neither reaches the other's node IP.
set -eu
cd /tmp
trap '[ $? = 0 ] || for host in a b; do hosts log $host | tail -n 40; done' EXIT

step() { echo "$(cut -d ' ' -f 1 /proc/uptime) $*"; }
k() { isopod kubectl "$@"; }
patiently() {
    deadline=$(($(date +%s) + 300))
    until output=$("$@" 2>&1); do
        [ "$(date +%s)" -lt "$deadline" ] || { echo "not in time: $*: $output"; exit 1; }
        sleep 2
    done
}
equal() { [ "$1" = "$2" ] || { echo "expected '$2', got '$1'"; return 1; }; }
# fetches POD ADDRESS: the pod gets all of the other's page, which fills many packets.
fetches() {
    equal "$(k exec "$1" -- sh -c "timeout 20 wget -qO- $2:8080 | grep -c MARKER")" 20000
}
packets() { tcpdump -Z root -nr link.pcap "$1" 2>/dev/null | wc -l; }

hosts create a b
on a ip address add 10.9.0.1/32 dev eth0
ip link set port2 nomaster
ip address add 198.51.100.1/24 dev port2
on b sh -ec 'ip address flush dev eth0 scope global
    ip address add 198.51.100.2/24 dev eth0; ip route add default via 198.51.100.1'
echo 1 >/proc/sys/net/ipv4/ip_forward
nft -f - <<END
table ip router {
    chain out { type nat hook postrouting priority 100; iifname port2 masquerade random; }
    chain in { type filter hook forward priority 0; oifname port2 ct state new drop; }
}
END
# The agent's link, where packets that the router cannot deliver show too, and the server's.
tcpdump -Z root -Uni any -w link.pcap ip 2>tcpdump.log &
capture=$!
patiently grep listening tcpdump.log

step join
hosts service a isopod server --token secret --flannel-backend wireguard-native --flannel-external-ip \
    --node-ip 10.9.0.1 --node-external-ip 192.0.2.1 --advertise-address 192.0.2.1 --disable traefik,servicelb
hosts kubeconfig a
hosts service b isopod agent --server https://192.0.2.1:6443 --token secret
patiently k wait node/a node/b --for condition=Ready

step pods
mkdir -p rootfs/bin rootfs/tmp
cp /bin/busybox rootfs/bin
chroot rootfs /bin/busybox --install -s /bin
# Only b has the image, so a copies it through the tunnel.
tar -C rootfs -c . | on b isopod import --change 'ENV PATH=/bin' - bb
patiently k get serviceaccount default
for node in a b; do
    k create -f - <<END
{apiVersion: v1, kind: Pod, metadata: {name: web-$node}, spec: {nodeName: $node, containers: [
  {name: web, image: bb, command: [sh, -c, "hostname; cd /tmp; yes MARKER | head -n 20000 >index.html; httpd -f -p 8080"]}]}}
END
done
patiently k wait pod/web-a pod/web-b --for condition=Ready
a=$(k get pod web-a -o 'jsonpath={.status.podIP}')
b=$(k get pod web-b -o 'jsonpath={.status.podIP}')

step traffic
patiently fetches web-a "$b"
fetches web-b "$a"
equal "$(k logs web-b)" web-b
equal "$(k exec web-b -- cat /sys/class/net/eth0/mtu)" 1420
patiently k top node b

step new key
on b ip link delete isopod-wg
patiently fetches web-a "$b"

step no plaintext for a node without a route
k exec web-b -- sh -c 'echo MARKER | timeout 3 nc 10.42.200.2 80 || true'
kill $capture
wait $capture || :
equal "$(grep -c MARKER link.pcap)" 0
equal "$(packets 'not tcp port 6443 and not udp port 51820 and not port 53 and not icmp')" 0
equal "$(packets 'net 10.42.0.0/16')" 0
[ "$(packets 'udp port 51820 and greater 1400')" -gt 200 ]
step done
