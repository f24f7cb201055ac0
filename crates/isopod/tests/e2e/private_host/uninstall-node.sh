# shellcheck shell=bash
# The default installation, with an engine and a cluster, on a host whose firewall drops by default.
iptables -P FORWARD DROP
iptables -P INPUT DROP
iptables -A INPUT -i lo -j ACCEPT
iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
iptables -A FORWARD -i docker0 -j ACCEPT
host_state >state.before

isopod import rootfs.tar demo
isopod volume create -o size=8m sized
isopod network create shop
isopod run -d --name db --restart unless-stopped --stop-signal USR1 --stop-timeout 120 \
    --network shop -p 8080:80 -v sized:/d demo \
    sh -c 'trap "echo stopped >/d/log; exit" USR1; httpd -h /d; echo up >/d/up; sleep 9999 & wait'

start_server() {
    isopod server --node-name node --node-ip 192.0.2.1 --disable metrics-server \
        --kubelet-arg 'eviction-hard=nodefs.available<1Mi' --kubelet-arg image-gc-high-threshold=100 2>>/run/server.log &
    server=$!
}
start_server
cat >pod.yaml <<'YAML'
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], storageClassName: local-sized, resources: {requests: {storage: 8Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  shareProcessNamespace: true
  terminationGracePeriodSeconds: 120
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
  containers:
  - name: web
    image: demo
    command: [sh, -c, 'trap "echo term >>/d/log; exit" TERM; httpd -h /d; echo start >>/d/log; sleep 9999 & wait']
    lifecycle: {preStop: {exec: {command: [sh, -c, 'echo hook >>/d/log']}}}
    ports: [{containerPort: 80, hostPort: 8081}]
    volumeMounts: [{name: data, mountPath: /d, subPath: sub}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web, annotations: {proxy.isopod.io/redirect-to: shop.test}}
spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}
YAML
await isopod kubectl apply -f pod.yaml
await is start get 8081/log
await is up get 8080/up
await nft list table inet isopod-kube
await get 80

isopod uninstall --purge --dry-run >plan
for text in 'stop isopod server' 'table isopod-kube' 'interface cni0' 'unmount /var/lib/kubelet' 'volumes (1)'; do
    grep -qF "$text" plan
done
fails 'nothing was changed' isopod uninstall --purge
is start get 8081/log

isopod uninstall --yes >said
grep -qF '/var/lib/isopod/cluster' said
grep -qF 'stop containers (2) and pods (1)' said
has_state state.before

# Everything comes back as after a reboot, and had been stopped as for one.
start_server
await is $'start\nhook\nterm\nstart' get 8081/log
await is stopped get 8080/log

kill "$server"
wait "$server"
isopod status >said || :
grep -qF 'default/web' said

# The server's state of pushes and the node's archived logs, which this story has not made.
mkdir -p /var/lib/isopod/cluster/pushes /var/lib/kubelet/log-archive-v1
echo y | isopod uninstall --purge
has_state state.before
is '' find /var/lib /var/log -mindepth 1
is 'Nothing of isopod is left to stop or to undo.' isopod uninstall --purge
