# Three equal PostgreSQL pods on one node, which differ only in their volumes. pgbench runs outside
# the machines. Each round measures all three, so that a busy moment favours none.
# shellcheck shell=sh disable=SC2016
# shellcheck source=/dev/null
. "$HOSTS/replicas.sh"

export PGUSER=postgres PGDATABASE=postgres
volumes='local manual replicated'

port_of() {
    case $1 in
    local) echo 5001 ;;
    manual) echo 5002 ;;
    replicated) echo 5003 ;;
    esac
}

# The image holds pgbench's tables, because filling them is slow under emulation.
build_image() {
    mkdir image
    cat >image/Dockerfile <<'END'
FROM shop-base
RUN ln -s /usr/lib/postgresql/*/bin/* /usr/local/bin/ && install -d -o postgres /seed
USER postgres
RUN initdb /seed && echo 'host all all all trust' >>/seed/pg_hba.conf && \
    echo "unix_socket_directories = '/tmp'" >>/seed/postgresql.conf && \
    pg_ctl -D /seed start && pgbench --host /tmp --initialize --scale 4 && pg_ctl -D /seed stop
END
    vm_images 'isopod import "$VM_SYSTEMS/shop-base/root.tar" shop-base
        isopod build --quiet --network none --tag database:1 image' >/dev/null
}

# claim NAME [CLASS]
claim() {
    isopod kubectl create -f - >/dev/null <<END
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: $1}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 512Mi}}${2:+, storageClassName: $2}}
END
}

# database NAME VOLUME [NODE]
database() {
    isopod kubectl create -f - >/dev/null <<END
apiVersion: v1
kind: Pod
metadata: {name: $1}
spec:
  hostNetwork: true
  nodeSelector: {${3:+kubernetes.io/hostname: $3}}
  volumes: [{name: data, $2}]
  containers:
    - name: postgres
      image: database:1
      command: [sh, -ec, "cp -a /seed /data; sync; exec postgres -D /data/seed -h 0.0.0.0 -p $(port_of "$1")"]
      volumeMounts: [{name: data, mountPath: /data}]
END
}

# configure_drbd PRIMARY: mounts a DRBD device at /mnt of the machine with that number.
# It follows DRBD's manual: a whole disk, internal metadata, protocol C, and defaults otherwise.
# The minor is in isopod's range, or the nodes would refuse to share the module.
configure_drbd() {
    for each in 1 2; do
        vm $each 'echo "global { usage-count no; } resource manual {
                net { protocol C; } device minor 7799; disk /dev/vdb; meta-disk internal;
                on v1 { address 192.0.2.101:7799; } on v2 { address 192.0.2.102:7799; }
            }" >/etc/drbd.conf
            drbdadm create-md manual; drbdadm up manual'
    done
    eventually "vm $1 'drbdadm cstate manual' | grep -x Connected"
    vm "$1" 'drbdadm new-current-uuid --clear-bitmap manual/0; drbdadm primary manual
        mke2fs -q -t ext4 -b 4096 -E nodiscard,lazy_itable_init=0 /dev/drbd7799; mount /dev/drbd7799 /mnt; chmod 777 /mnt'
}

set_up() {
    mkdir "$HOSTS_DIR/bench"
    cd "$HOSTS_DIR/bench" || exit
    build_image
    truncate -s 512M v1.spare v2.spare
    hosts create a
    hosts service a isopod server --disable-agent --token secret
    hosts kubeconfig a
    start_agents bookworm bookworm

    claim replicated replicated
    database replicated 'persistentVolumeClaim: {claimName: replicated}'
    eventually is copies 2
    primary=$(group primary)
    configure_drbd "$primary" >drbd.log
    database manual 'hostPath: {path: /mnt}' "v$primary"
    claim local
    database local 'persistentVolumeClaim: {claimName: local}' "v$primary"

    export PGHOST="192.0.2.10$primary"
    for volume in $volumes; do eventually pg_isready --port "$(port_of "$volume")"; done
    # These runs fill the caches.
    for volume in $volumes; do measure "$volume" 4 >/dev/null; done
}

# measure VOLUME CLIENTS: prints the transactions a second, and fails if pgbench reports none.
measure() {
    pgbench --no-vacuum --protocol prepared --port "$(port_of "$1")" --client "$2" --time "$DURATION" >pgbench.log
    sed -n 's/^tps = \([0-9.]*\).*/\1/p' pgbench.log | grep .
}

median() { sort -n "$1.tps" | sed -n "$(((RUNS + 1) / 2))p"; }

# compare CLIENTS
compare() {
    rm -f ./*.tps
    for _ in $(seq "$RUNS"); do
        for volume in $volumes; do measure "$volume" "$1" >>"$volume.tps"; done
    done
    # A volume that has lost its standby would be faster.
    [ "$(vm "$(group primary)" 'grep -c "cs:Connected.*UpToDate/UpToDate" /proc/drbd')" = 2 ]

    awk -v clients="$1" -v alone="$(median local)" -v manual="$(median manual)" -v ours="$(median replicated)" 'BEGIN {
        ratio = ours / manual
        printf "  clients %d: local %.0f, DRBD by hand %.0f, replicated %.0f   ratio %.2f  (at least 0.95: %s)\n",
            clients, alone, manual, ours, ratio, (ratio >= 0.95 ? "held" : "NOT held")
    }'
}
