# Sourced by scripts/bench: a server's memory and idle writes after use, beside Kubernetes.
# SOAK_ROUNDS is the number of rollouts, one a minute. $TMPDIR must be on a disk.
# shellcheck disable=SC2154 # scripts/bench sets $isopod.

need busybox-static iproute2 nftables openssl python3 util-linux
use_kubernetes
use_current_etcd
say "A soak: isopod beside $(kube-apiserver --version)"
for cluster in 'isopod 1' 'isopod 3' 'kubernetes 3'; do
    # shellcheck disable=SC2086
    ISOPOD_BIN=$isopod scripts/hosts.sh isolate python3 scripts/bench.d/cluster/soak.py $cluster ||
        fail "the soak of $cluster failed"
done
