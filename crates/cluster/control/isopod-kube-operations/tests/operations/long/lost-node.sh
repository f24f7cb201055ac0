#!/bin/sh
# Drains, a partitioned node and the out-of-service taint, with a Deployment and a StatefulSet.
# shellcheck disable=SC1091
. "$(dirname "$0")/tools.sh"

# has_running COUNT APP NODE
has_running() { has_lines "$1" "1/1 +Running .* $3 " k get pods -l "app=$2" -o wide; }

hosts create a m n
hosts service a isopod server --token secret --disable-agent --kube-controller-manager-arg node-monitor-grace-period=20s
for host in m n; do hosts service $host isopod agent --server https://192.0.2.1:6443 --token secret; done
hosts kubeconfig a
patiently has_lines 2 ' Ready' k get nodes
import_image m n
k cordon n >/dev/null
create_stateful_set 1
k apply -f - >/dev/null <<'END'
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      tolerations: [{key: node.kubernetes.io/unreachable, effect: NoExecute, operator: Exists, tolerationSeconds: 1}]
      containers: [{name: main, image: bb, imagePullPolicy: Never, command: [sleep, "99999"]}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web}
spec: {minAvailable: 1, selector: {matchLabels: {app: web}}}
END
patiently has_running 2 web m
patiently has_running 1 single m

echo "a drain stops at the budget while the pods have nowhere to go"
! k drain m --timeout 10s >output 2>&1 || fail "the drain ignored the budget"
grep -q 'disruption budget' output || fail "the drain failed otherwise: $(cat output)"
patiently has_running 1 web m
k uncordon n >/dev/null
k drain m --timeout 120s >output 2>&1 || fail "the drain did not finish: $(cat output)"
k uncordon m >/dev/null
patiently has_running 2 web n
patiently has_running 1 single n

echo "a partitioned node loses its Deployment's pods, but its StatefulSet's is not replaced"
hosts partition n
patiently has_running 2 web m
patiently has_lines 1 Terminating k get pod single-0
sleep 10
[ "$(node_of single-0)" = n ] || fail "the pod was replaced while it still runs"
hosts heal
patiently has_lines 1 '1/1 +Running' k get pod single-0
patiently has_lines 2 . k get pods -l app=web -o name

echo "the out-of-service taint frees the pod of a node that is off"
lost=$(node_of single-0)
other=$(echo "$lost" | tr mn nm)
hosts power-off "$lost"
k taint node "$lost" node.kubernetes.io/out-of-service=nodeshutdown:NoExecute >/dev/null
patiently has_running 1 single "$other"
hosts power-on "$lost"
patiently has_lines 2 ' Ready' k get nodes
k taint node "$lost" node.kubernetes.io/out-of-service- >/dev/null
sleep 5
[ ! -e shared/twice ] || fail "a pod ran twice"

echo "the test can see a pod run twice: a forced deletion on a partitioned node causes that"
hosts partition "$other"
k cordon "$other" >/dev/null
k delete pod single-0 --force --grace-period 0 >/dev/null 2>&1
patiently test -e shared/twice
