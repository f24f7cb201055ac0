#!/bin/sh
# servers.sh ISOPOD WORK COMMAND..., in namespaces of its own: runs a command beside isopod on port 6443
# and kube-apiserver on 7443. Both use the certificates that isopod creates.
set -eu
isopod=$1
work=$2
shift 2
pki=$work/server/pki

ip link set lo up
# kube-apiserver refuses to advertise a loopback address.
ip address add 192.0.2.1/32 dev lo

await_port() {
    timeout 300 sh -c 'until kubectl "$@" get --raw /readyz >/dev/null 2>&1; do sleep 1; done' sh \
        --kubeconfig "$work/kubeconfig" --server "https://127.0.0.1:$1" || { tail "$work/log" >&2; exit 1; }
}

"$isopod" server --config /dev/null --data-dir "$work" --write-kubeconfig "$work/kubeconfig" --node-ip 192.0.2.1 \
    --disable-agent --disable-scheduler --disable-controller-manager >>"$work/log" 2>&1 &
await_port 6443

etcd --data-dir "$work/etcd" --listen-client-urls http://127.0.0.1:7379 --advertise-client-urls http://127.0.0.1:7379 \
    --listen-peer-urls http://127.0.0.1:7380 >>"$work/log" 2>&1 &
# Streaming lists need a newer etcd than Debian's.
kube-apiserver --secure-port 7443 --etcd-servers http://127.0.0.1:7379 --advertise-address 192.0.2.1 \
    --tls-cert-file "$pki/apiserver.crt" --tls-private-key-file "$pki/apiserver.key" --client-ca-file "$pki/ca.crt" \
    --authorization-mode Node,RBAC --allow-privileged --feature-gates WatchList=false \
    --service-cluster-ip-range 10.43.0.0/16 --service-account-issuer https://kubernetes.default.svc \
    --service-account-key-file "$pki/apiserver.crt" --service-account-signing-key-file "$pki/apiserver.key" \
    >>"$work/log" 2>&1 &
await_port 7443

"$@"
