# Sourced by the scripts beside it, which run under `scripts/hosts.sh isolate`.
# shellcheck shell=sh
set -eu
mkdir "$HOSTS_DIR/work"
cd "$HOSTS_DIR/work"

k() { kubectl --request-timeout 60s "$@"; }

fail() {
    echo "FAILED: $*"
    [ ! -e log ] || cat log
    while read -r name; do
        echo "--- $name"
        hosts log "$name" | tail -n 25
    done <"$HOSTS_DIR/names"
    k get nodes,pods -o wide || :
    exit 1
}

# patiently COMMAND...: repeats a command until it succeeds.
patiently() {
    deadline=$(($(date +%s) + 600))
    until "$@" >output 2>&1; do
        [ "$(date +%s)" -lt "$deadline" ] || fail "$*: $(cat output)"
        sleep 0.2
    done
}

# has_lines COUNT PATTERN COMMAND...
has_lines() {
    count=$1 pattern=$2
    shift 2
    "$@" >lines || return
    [ "$(grep -cE "$pattern" lines)" = "$count" ] || { cat lines && false; }
}

# import_image HOST...: gives hosts the image bb, with BusyBox and util-linux's flock.
import_image() {
    mkdir -p root/bin
    cp "$(command -v busybox)" root/bin/
    for applet in mkdir sh sleep cat nc httpd echo; do ln -sf busybox "root/bin/$applet"; done
    cp "$(command -v flock)" root/bin/
    ldd root/bin/flock root/bin/busybox 2>&1 | grep -o '/[^ ]*\.so[^ ]*' | xargs cp --parents -t root
    for host; do tar -C root -c . | on "$host" isopod import --change 'ENV PATH=/bin' - bb >/dev/null; done
}

# create_stateful_set REPLICAS: each pod locks a file that all hosts share. One that finds it
# locked is running twice, and says so in shared/twice. Pods take a second to stop.
create_stateful_set() {
    mkdir shared
    k apply -f - >/dev/null <<END
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: single}
spec:
  replicas: $1
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: single}}
  template:
    metadata: {labels: {app: single}}
    spec:
      terminationGracePeriodSeconds: 1
      tolerations: [{key: node.kubernetes.io/unreachable, effect: NoExecute, operator: Exists, tolerationSeconds: 1}]
      volumes: [{name: shared, hostPath: {path: $PWD/shared}}]
      containers:
      - name: main
        image: bb
        imagePullPolicy: Never
        volumeMounts: [{name: shared, mountPath: /shared}]
        command: [sh, -c, 'exec 9>/shared/\$HOSTNAME; flock -n 9 || echo \$HOSTNAME >>/shared/twice; echo >>/shared/starts; exec sleep 99999']
END
}

node_of() { k get pod "$1" -o 'jsonpath={.spec.nodeName}'; }
