#!/bin/sh
# Starts Kubernetes' own control plane, the runtime and the agent, in new namespaces that end with
# the test. The agent has a node's credentials, so the Node authorizer applies.
set -eu
cd /run
mkdir manifests cni-config
ip link set lo up
ip address add 192.0.2.1/32 dev lo
background() { "$@" >"/run/$1.log" 2>&1 </dev/null & }
patiently() { timeout 180 sh -c "until $* >/dev/null 2>&1; do sleep 0.2; done"; }

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /O=system:masters/CN=apiserver \
    -addext basicConstraints=CA:FALSE -keyout client.key -out client.crt
printf 'admin,admin,1,system:masters\nnode,system:node:node,2,system:nodes\n' >tokens
for user in admin node; do
    cat >$user.kubeconfig <<END
current-context: test
contexts: [{name: test, context: {cluster: test, user: test}}]
clusters: [{name: test, cluster: {server: "https://127.0.0.1:6443", insecure-skip-tls-verify: true}}]
users: [{name: test, user: {token: $user}}]
END
done
background etcd --data-dir etcd
# Debian's etcd is too old for streaming lists.
background kube-apiserver --etcd-servers http://127.0.0.1:2379 --feature-gates WatchList=false --cert-dir pki \
    --advertise-address 192.0.2.1 --token-auth-file tokens --authorization-mode Node,RBAC \
    --enable-admission-plugins NodeRestriction --service-account-issuer https://test \
    --service-account-key-file client.crt --service-account-signing-key-file client.key \
    --kubelet-client-certificate client.crt --kubelet-client-key client.key --kubelet-preferred-address-types InternalIP

tar -C rootfs -cf layer.tar .
cat >image.json <<END
{"architecture": "$(dpkg --print-architecture)", "os": "linux",
 "config": {"Env": ["PATH=/bin"], "Cmd": ["sh", "-c", "trap exit TERM; sleep 99999 & wait"]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum layer.tar | cut -c-64)"]}}
END
echo '[{"Config": "image.json", "RepoTags": ["bb:latest"], "Layers": ["layer.tar"]}]' >manifest.json
tar -cf image.tar manifest.json image.json layer.tar

cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "bb"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "/run/cni-config"}
END
echo '{"cniVersion": "0.4.0", "name": "pods", "type": "bridge", "isDefaultGateway": true,
    "ipam": {"type": "host-local", "subnet": "10.42.0.0/24"}}' >cni-config/pods.conf
if [ "$RUNTIME" = containerd ]; then
    background containerd --config containerd.toml
    patiently ctr version
    ctr --namespace k8s.io images import image.tar
else
    "$ISOPOD" load --input image.tar
fi

patiently kubectl get --raw /readyz
background kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
background kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
    --root-ca-file client.crt --flex-volume-plugin-dir flex --pvclaimbinder-sync-period 1s \
    --allocate-node-cidrs --cluster-cidr 10.42.0.0/16
start_agent
patiently kubectl wait node/node --for condition=Ready
patiently kubectl get serviceaccount default
