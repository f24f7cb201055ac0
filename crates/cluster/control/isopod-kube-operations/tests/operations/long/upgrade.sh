#!/bin/sh
# Upgrades three servers and an agent while each has a pod with an open connection and a stream of
# new ones. The upgrade is interrupted and resumed; later ones fail and are rolled back.
# shellcheck disable=SC1091
. "$(dirname "$0")/tools.sh"
machines="a b c m"

# expect_binary FILE: every machine has it installed, and its supervisor and engine run it.
expect_binary() {
    for host in $machines; do
        engine=$(on "$host" isopod system info --format '{{.EnginePid}}')
        for file in "bin.$host/isopod" "/proc/$(on "$host" cat /run/pid)/exe" "/proc/$engine/exe"; do
            on "$host" cmp -s "$1" "$file" || fail "$file on $host is not $1"
        done
    done
}

# shellcheck disable=SC2086
hosts create $machines
cp "$ISOPOD_BIN" old
strip old 2>/dev/null || :
for name in new newer; do { cat old && echo $name; } >$name && chmod +x $name; done
for host in $machines; do
    mkdir "bin.$host"
    cp old "bin.$host/isopod"
    case $host in
    a) set -- server ;;
    m) set -- agent --server https://192.0.2.1:6443 ;;
    *) set -- server --server https://192.0.2.1:6443 ;;
    esac
    # shellcheck disable=SC2016
    hosts service "$host" sh -c 'echo $$ >/run/pid; exec "$@"' sh "$PWD/bin.$host/isopod" "$@" --token secret
done
hosts kubeconfig a
patiently has_lines 7 'Up +(leader|follower)| Ready  ' isopod cluster status
hosts kubeconfig a
# shellcheck disable=SC2086
import_image $machines
mkdir shared
k apply -f - >/dev/null <<END
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: echo}
spec:
  selector: {matchLabels: {app: echo}}
  template:
    metadata: {labels: {app: echo}}
    spec:
      containers:
      - name: main
        image: bb
        imagePullPolicy: Never
        command: [sh, -c, 'mkdir /www; echo ok >/www/index.html; httpd -p 80 -h /www; exec nc -ll -p 7 -e cat']
        readinessProbe: {httpGet: {port: 80}, periodSeconds: 1, timeoutSeconds: 10}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: echo}, ports: [{port: 80, nodePort: 30080}]}
---
apiVersion: v1
kind: Service
metadata: {name: echo}
spec: {type: NodePort, externalTrafficPolicy: Local, selector: {app: echo}, ports: [{port: 7, nodePort: 30007}]}
END
patiently has_lines 4 '1/1 +Running' k get pods
containers() { k get pods -o 'jsonpath={..containerID}'; }
before=$(containers)
for number in 1 2 3 4; do
    patiently curl -fsS -m 2 "192.0.2.$number:30080/?[1-20]"
    patiently busybox nc -w 1 "192.0.2.$number" 30007 </dev/null
    while [ ! -e stop ]; do
        curl -fsS -m 20 --rate 3/s -H 'Connection: close' "192.0.2.$number:30080/?[1-15]" >>answers 2>&1 || :
    done &
    {
        line=0
        while [ ! -e stop ]; do
            echo $((line += 1))
            echo $line >>"sent.$number"
            sleep 0.5
        done
        sleep 3
    } | busybox nc "192.0.2.$number" 30007 >"received.$number" &
done

echo "an interrupted upgrade resumes"
patiently has_lines 4 ' -> ' isopod cluster upgrade --binary new --dry-run
isopod cluster upgrade --binary new --settle 1s >log 2>&1 &
patiently grep '^\[2/4\]' log
sleep 1
kill $!
isopod cluster status | grep -q '1 of 4 machines are done' || fail "status does not show the upgrade"
isopod cluster upgrade --binary new --settle 1s >>log 2>&1 || fail "$(cat log)"
cat log
expect_binary new

echo "a binary that hangs is given up by the machine itself"
# shellcheck disable=SC2016
printf '#!/bin/sh\n[ "$1" = --version ] && echo isopod version 99.0.0 || exec sleep 999\n' >hangs
chmod +x hangs
isopod cluster upgrade --binary hangs --timeout 15s >log 2>&1 &
patiently grep '^\[1/4\]' log
sleep 3
kill $!
patiently isopod cluster status --check
isopod cluster upgrade --rollback >>log 2>&1 || fail "$(cat log)"
expect_binary new

echo "a failed health check rolls back the machines before it too"
k run canary --image bb --image-pull-policy Never --overrides "$(cat <<END
{"spec": {"nodeName": "m", "volumes": [{"name": "shared", "hostPath": {"path": "$PWD/shared"}}],
  "containers": [{"name": "canary", "image": "bb", "imagePullPolicy": "Never", "command": ["sleep", "99999"],
    "volumeMounts": [{"name": "shared", "mountPath": "/shared"}],
    "readinessProbe": {"exec": {"command": ["sh", "-c", "! test -e /shared/sick"]}, "periodSeconds": 1, "timeoutSeconds": 10}}]}}
END
)" >/dev/null
patiently has_lines 5 '1/1 +Running' k get pods
isopod cluster upgrade --binary newer --settle 5s --timeout 75s >log 2>&1 &
upgrade=$!
for step in 2 3 4; do patiently grep "^\[$step/4\]" log; done
sleep 2
touch shared/sick
! wait $upgrade || fail "the upgrade ignored a pod that broke"
cat log
grep -q 'rolled back: m: pod default/canary is no longer ready' log || fail "the upgrade failed otherwise"
expect_binary new
k delete pod canary --now >/dev/null

touch stop
wait
[ "$(containers)" = "$before" ] || fail "containers were restarted"
! grep -v '^ok$' answers || fail "requests failed"
for number in 1 2 3 4; do cmp "sent.$number" "received.$number" || fail "connection $number broke"; done
echo "$(wc -l <answers) requests and 4 open connections, none dropped"
