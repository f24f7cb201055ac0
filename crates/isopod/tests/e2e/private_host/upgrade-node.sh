# shellcheck shell=bash
# A server of another binary takes over the very sockets of Ingress and DNS, so nothing is refused.
isopod import rootfs.tar demo
cp "$PROGRAM" other

# start_server PROGRAM
start_server() {
    "$1" server --node-name node --node-ip 192.0.2.1 --disable metrics-server \
        --kubelet-arg 'eviction-hard=nodefs.available<1Mi' --kubelet-arg image-gc-high-threshold=100 2>>/run/server.log &
    server=$!
}
start_server isopod
cat >site.yaml <<'YAML'
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  containers:
  - name: web
    image: demo
    command: [sh, -c, 'echo hello >/tmp/index.html; exec httpd -f -h /tmp']
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}
YAML
await isopod kubectl apply -f site.yaml
await is hello get 80
by_name() { isopod kubectl exec web -- wget -qO- http://web.default.svc.cluster.local/; }
await is hello by_name

sockets() { ss -Hlntue 'sport = :80 or sport = :443 or src 10.43.0.10' | grep -o 'ino:[0-9]*' | sort; }
before=$(sockets)
is 4 wc -l <<<"$before"

addons=$(pgrep -f '^isopod kube-network')
kill "$server"
wait "$server"
start_server ./other
await test ! -e "/proc/$addons"
await is hello get 80
await is hello by_name
is "$before" sockets

# The server's file has another name. Left running, it would start its parts again.
isopod uninstall --purge --yes | tee uninstall.log
grep -Fx "stop isopod server (process $server)" uninstall.log
