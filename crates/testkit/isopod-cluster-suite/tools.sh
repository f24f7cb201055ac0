#!/bin/sh
# The commands of the cases. Each is a link to this file.
set -eu
case ${0##*/} in
    k) exec kubectl --namespace "$NAMESPACE" "$@" ;;
    # own ARGUMENT...: `k`, but always with isopod kubectl.
    own) exec "$ISOPOD" kubectl --namespace "$NAMESPACE" "$@" ;;
    object) printf -- '---\n{apiVersion: %s, kind: %s, metadata: {name: %s}, spec: {%s}}\n' "$@" | k create -f - >/dev/null ;;
    pod) object v1 Pod "$1" "$2" ;;
    claim)
        both='storageClassName: "", accessModes: [ReadWriteOnce]'
        object v1 PersistentVolume "$1" "$both, capacity: {storage: 1Gi}, $2"
        object v1 PersistentVolumeClaim "$1" "$both, volumeName: $1, resources: {requests: {storage: 1Gi}}"
        ;;
    field) k get pod "$1" -o "jsonpath={.status.$2}" && echo ;;
    reach) k wait "pod/$1" --for "jsonpath={.status.$2}=$3" --timeout 240s >/dev/null || { k describe pod "$1" >&2; exit 1; } ;;
    all_succeed)
        k wait pods --all --for 'jsonpath={.status.phase}=Succeeded' --timeout 240s >/dev/null && exit
        for pod in $(k get pods --field-selector status.phase!=Succeeded -o name); do
            k describe "$pod"
            k logs "$pod" --all-containers || true
        done >&2
        exit 1
        ;;
    # patiently COMMAND: `await` for the slower steps of a cluster of several hosts.
    patiently)
        deadline=$(($(date +%s) + 240))
        until output=$(sh -c "$*" 2>&1); do
            [ "$(date +%s)" -lt "$deadline" ] || { echo "not within 240 s: $*: $output" >&2; exit 1; }
            sleep 0.2
        done
        ;;
    # form_cluster 'SERVER AGENT...' [FLAG...]: starts hosts that exist, with flags for the server.
    form_cluster)
        server=${1%% *} agents=${1#* }
        shift
        hosts service "$server" isopod server --token secret "$@"
        hosts kubeconfig "$server"
        for agent in $agents; do
            hosts service "$agent" isopod agent --server "https://$(hosts address "$server"):6443" --token secret
        done
        ;;
    # inside POD COMMAND: runs a shell command in a pod.
    inside) k exec "$1" -- sh -c "$2" ;;
    # import_image HOST [NAME]: gives a host the BusyBox image, as bb by default.
    import_image)
        tar -C "$HOSTS_DIR/rootfs" -c . | on "$1" isopod import --change 'ENV PATH=/bin' \
            --change 'CMD ["sh", "-c", "trap exit TERM; sleep 99999 & wait"]' - "${2:-bb}" >/dev/null
        ;;
    start_agent)
        set -- --kubelet-arg "${1:-max-pods=110}"
        [ "$RUNTIME" = engine ] || set -- "$@" --container-runtime-endpoint /run/containerd/containerd.sock
        "$ISOPOD" agent --kubeconfig /run/node.kubeconfig --node-name node --node-ip 192.0.2.1 \
            --client-ca-file /run/client.crt --kubelet-arg "cgroup-root=$CGROUP" \
            --kubelet-arg pod-manifest-path=/run/manifests "$@" >>/run/agent.log 2>&1 </dev/null &
        echo $! >/run/agent.pid
        ;;
    kill_agent) kill -KILL "$(cat /run/agent.pid)" ;;
    start_server)
        "$ISOPOD" server --config /dev/null --write-kubeconfig "$KUBECONFIG" --node-name node --node-ip 192.0.2.1 \
            --kubelet-arg "cgroup-root=$CGROUP" --kubelet-arg pod-manifest-path=/run/manifests "$@" >>/run/server.log 2>&1 </dev/null &
        echo $! >/run/server.pid
        ;;
    # kill_part server|agent|kube-control|kube-network [SIGNAL]
    kill_part)
        file=/var/lib/isopod/cluster/server/$1.pid
        [ "$1" != server ] || file=/run/server.pid
        pid=$(cat "$file")
        kill -"${2:-KILL}" "$pid"
        # It holds its ports and locks until its last thread has ended.
        await "! grep -qs '^State:.[^Z]' /proc/$pid/task/*/status"
        ;;
esac
