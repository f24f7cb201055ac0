#!/bin/sh
# kubernetes.sh HOST...: starts etcd and Kubernetes' control plane on each simulated host, with
# isopod's agent as its node. It writes ca.crt, admin.crt and admin.key to the current directory.
set -eu

# certificate NAME SUBJECT [OPTION...]
certificate() {
    name=$1 subject=$2
    shift 2
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "$subject" \
        -keyout "$name.key" -out "$name.crt" "$@" 2>>openssl.log
}
issue() { certificate "$@" -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE; }

certificate ca /CN=bench
issue admin /O=system:masters/CN=admin
issue server /CN=server -addext subjectAltName=IP:127.0.0.1,IP:192.0.2.1
cat >local.kubeconfig <<END
current-context: local
contexts: [{name: local, context: {cluster: local, user: admin}}]
clusters: [{name: local, cluster: {server: "https://127.0.0.1:6443", certificate-authority: $PWD/ca.crt}}]
users: [{name: admin, user: {client-certificate: $PWD/admin.crt, client-key: $PWD/admin.key}}]
END

# The loop stands for systemd: these programs exit when they miss the store or their Lease.
unit() { hosts service "$host" sh -c 'while :; do "$@"; sleep 2; done' sh "$@"; }

members=$(for host; do echo "$host=http://$(hosts address "$host"):2380"; done | paste -sd,)
for host; do
    address=$(hosts address "$host")
    unit etcd --name "$host" --data-dir /var/lib/etcd --initial-cluster "$members" \
        --listen-peer-urls "http://$address:2380" --initial-advertise-peer-urls "http://$address:2380"
    unit kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "$address" \
        --tls-cert-file server.crt --tls-private-key-file server.key \
        --client-ca-file ca.crt --authorization-mode Node,RBAC --feature-gates WatchList=false \
        --service-cluster-ip-range 10.43.0.0/16 --service-account-issuer https://kubernetes.default.svc \
        --service-account-key-file server.crt --service-account-signing-key-file server.key
    unit kube-scheduler --kubeconfig local.kubeconfig --secure-port 0
    unit kube-controller-manager --kubeconfig local.kubeconfig --secure-port 0 --root-ca-file ca.crt \
        --flex-volume-plugin-dir /run/flex --allocate-node-cidrs --cluster-cidr 10.42.0.0/16
    unit isopod agent --kubeconfig local.kubeconfig --client-ca-file ca.crt
done
