# shellcheck shell=sh disable=SC2016
# A replicated application on emulated nodes. The server is the simulated host a, without a node.
# shellcheck source=/dev/null
. "$HOSTS/replicas-vm.sh"

# eventually COMMAND: repeats a command, which may call these functions, until it succeeds.
eventually() {
    deadline=$(($(date +%s) + 240))
    until output=$(eval "$*" 2>&1); do
        if [ "$(date +%s)" -ge "$deadline" ]; then
            echo "not within 240 s: $*: $output" >&2
            describe_nodes >&2
            return 1
        fi
        sleep 1
    done
}

describe_nodes() {
    isopod cluster volumes list
    kubectl get pods,events -n shop -o wide | tail -n 20
    for each in 1 2 3; do vm $each 'hostname; tail -n 20 /var/log/service; cat /proc/drbd' || :; done
}

# start_cluster 'N...' [FLAG...]: starts the server with these flags, and the machines as its agents.
start_cluster() {
    machines=$1
    shift
    hosts create a && hosts service a isopod server --disable-agent --token secret "$@" && vm_image || return
    for each in $machines; do vm_on "$each"; done
    hosts kubeconfig a
    for each in $machines; do
        eventually vm "$each" true && vm "$each" '
            tar -C / -c bin | isopod import --change "ENV PATH=/bin" - bb
            echo exec isopod agent --server https://192.0.2.1:6443 --token secret >/etc/service; sync
            setsid sh /etc/service >>/var/log/service 2>&1 &' || return
    done
    for each in $machines; do
        eventually "kubectl get node v$each -o yaml | grep 'replication: ready' && kubectl wait node/v$each --for condition=Ready" || return
    done
}

# Deploys a writer. It syncs each entry to two volumes, and then acknowledges it to this side of the
# bridge, which no partition cuts off.
deploy_shop() {
    mkdir -p shop && touch acknowledged
    setsid socat -u TCP-LISTEN:9000,fork,reuseaddr OPEN:acknowledged,append </dev/null >/dev/null 2>&1 &
    cat >shop/compose.yaml <<'END'
x-isopod: {copies: 2}
services:
  writer:
    image: bb
    restart: always
    stop_grace_period: 1s
    volumes: [orders:/orders, ./uploads:/uploads]
    command:
      - sh
      - -c
      - |
        store() { echo $$entry | dd conv=fsync status=none >>$$1/log; }
        while sleep 0.5; read entry </proc/sys/kernel/random/uuid; do
          store /orders && store /uploads && echo $$entry | nc -w 2 192.0.2.254 9000
        done
volumes: {orders: {}}
END
    on a isopod up --cluster --volume-size 48Mi shop
}

# group FIELD: prints a field of the group, and a node as its number.
group() { isopod cluster volumes list -o json | jq -r ".[0].$1" | sed 's/^v//'; }
is() { [ "$(group "$1")" = "$2" ]; }

# Waits for new writes, and fails if the primary lacks an acknowledged one.
writes_go_on() {
    eventually "[ \$(wc -l <acknowledged) -gt $(($(wc -l <acknowledged) + 2)) ]" || return
    sort acknowledged acknowledged >expected
    vm "$(group primary)" 'cat /run/isopod-replicas/*/volumes/*/log' | sort | comm -23 expected - >lost
    [ ! -s lost ] || { echo "lost: $(cat lost)" >&2 && false; }
}

# fails_over COMMAND...: runs a command with the primary's number, which the file `old` keeps.
fails_over() {
    group primary >old
    successor=$(group standby)
    "$@" "$(cat old)" && eventually is primary "$successor" && writes_go_on
}

recovers() { eventually is copies 2 && eventually isopod cluster status --check && writes_go_on; }

# Compares every block of the two copies, while the file system is frozen.
copies_are_equal() {
    sum='dd if=$(echo /var/lib/isopod/cluster/storage/replicas/*/copy-*.img) bs=1M skip=36 iflag=direct status=none | md5sum'
    vm "$(group primary)" "fsfreeze --freeze /run/isopod-replicas/*/; $sum" >first
    vm "$(group standby)" "$sum" >second
    vm "$(group primary)" 'fsfreeze --unfreeze /run/isopod-replicas/*/' && grep -q '^[0-9a-f]\{32\} ' first && cmp first second
}

# Shrinks the device below DRBD to nothing, so that all IO fails. Then a new disk takes its place.
break_disk() {
    vm "$1" 'file=$(echo /var/lib/isopod/cluster/storage/replicas/*/copy-*.img); truncate -s 36M $file
        for loop in $(ls /sys/block/drbd7700/slaves); do losetup -c /dev/$loop; done
        while grep -q cs: /proc/drbd; do sleep 1; done; rm $file'
}

# Gives a machine an empty repository whose key is cheap to derive, and the administrator's kubeconfig.
allow_backups() {
    archive=$(tar -C "$HOSTS/../../../operations/isopod-backup/testdata" -cz repository | base64 -w 0)
    vm "$1" "echo $archive | base64 -d | tar -xz -C /root
        echo $(base64 -w 0 "$KUBECONFIG") | base64 -d >/root/admin
        mkdir -p /etc/isopod; echo test >/root/password
        echo '{repo: /root/repository, password-file: /root/password}' >/etc/isopod/backup.yaml"
}
