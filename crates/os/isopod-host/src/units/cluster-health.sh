#!/bin/sh
# On a server of a cluster, a new release is healthy only if its API answers from the store.
[ -e /etc/isopod/server.yaml ] || [ -n "$(ls -A /etc/isopod/server.yaml.d 2>/dev/null)" ] || exit 0
exec isopod kubectl --kubeconfig /var/lib/isopod/cluster/kubeconfig get nodes >/dev/null 2>&1
