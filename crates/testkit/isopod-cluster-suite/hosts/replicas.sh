# shellcheck shell=sh disable=SC2016
# A replicated application on emulated nodes. A server is slow under emulation,
# so most cases run theirs on simulated hosts, without a node.
# shellcheck source=/dev/null
. "$HOSTS/replicas-vm.sh"

# eventually COMMAND: repeats a command, which may call these functions, until it succeeds.
eventually() {
    deadline=$(($(date +%s) + 600))
    until output=$(eval "$*" 2>&1); do
        if [ "$(date +%s)" -ge "$deadline" ]; then
            echo "not within 600 s: $*: $output" >&2
            describe_nodes >&2 || :
            return 1
        fi
        sleep 2
    done
}

# Prints the logs and states that help to explain a failure.
describe_nodes() {
    tail -n 5 v?.log v?.console
    isopod cluster volumes list
    isopod kubectl get pods,events -A -o wide | tail -n 20
    for each in 1 2 3; do vm $each 'hostname; journalctl -n 20 -u isopod-agent -u isopod-server; cat /proc/drbd' || :; done
}

# Gives the machines that are created from now on the BusyBox image, as bb.
add_busybox() {
    mkdir -p bb/bin && cp /bin/busybox bb/bin && chroot bb /bin/busybox --install -s /bin &&
        vm_images 'tar -C bb -c . | isopod import --change "ENV PATH=/bin" - bb >/dev/null'
}

await_nodes() {
    for each; do
        eventually "isopod kubectl get node v$each -o yaml | grep 'replication: ready' &&
            isopod kubectl wait node/v$each --for condition=Ready" || return
    done
}

# start_agents SYSTEM...: starts v1, v2 and so on as agents of the host a.
start_agents() {
    count=0
    for system; do
        count=$((count + 1))
        vm_create $count "$system" agent 'server: https://192.0.2.1:6443' || return
    done
    # shellcheck disable=SC2046
    vm_boot $(seq $count) && await_nodes $(seq $count)
}

# start_cluster 'SYSTEM...' [FLAG...]: starts one server with these flags, and its agents.
start_cluster() {
    systems=$1
    shift
    hosts create a && hosts service a isopod server --disable-agent --token secret "$@" || return
    # shellcheck disable=SC2086
    add_busybox && hosts kubeconfig a && start_agents $systems
}

start_with_host_os() {
    add_busybox || return
    vm_create 1 trixie server 'disable: [traefik, servicelb, metrics-server]' || return
    vm_create 2 host-os agent || return
    vm_on 1 && vm_on 2 && fetch_kubeconfig && await_nodes 1 2 && add_voters 192.0.2.101 b c &&
        vm 2 'mkdir -p /tmp/bb/bin; cp /usr/bin/busybox /tmp/bb/bin; chroot /tmp/bb /bin/busybox --install -s /bin
            tar -C /tmp/bb -c . | isopod import --change "ENV PATH=/bin" - bb'
}

# up_on_v1 COPIES [VARIABLE=VALUE]: deploys the writer from a checkout on the server v1.
up_on_v1() {
    vm 1 "mkdir -p /srv/shop; cd /srv/shop; echo $(base64 -w 0 shop/compose.yaml) | base64 -d >compose.yaml
        COPIES=$1 ${2:-} isopod up --cluster --volume-size 48Mi"
}

# start_machines SYSTEM SYSTEM SYSTEM: starts three machines. Each consists of a VM and a simulated
# host with a member of the store, which fail together: v1 and the server a, v2 and the server b, v3 and the witness c.
start_machines() {
    hosts create a && hosts service a isopod server --disable-agent --token secret && hosts kubeconfig a &&
        add_voters 192.0.2.1 b c && start_agents "$@"
}

# start_servers SYSTEM SYSTEM SYSTEM: starts three machines that each run their own server.
start_servers() {
    vm_create 1 "$1" server && vm_boot 1 && fetch_kubeconfig || return
    for number in 2 3; do
        shift
        vm_create $number "$1" server 'server: https://192.0.2.101:6443' && vm_boot $number &&
            eventually has_members $number || return
    done
    # From now on it names all servers, so commands outlive the first.
    await_nodes 1 2 3 && eventually "vm 1 'cat /var/lib/isopod/cluster/kubeconfig' | grep 192.0.2.103" && fetch_kubeconfig
}

fetch_kubeconfig() {
    eventually "vm 1 'cat /var/lib/isopod/cluster/kubeconfig' >$KUBECONFIG" && sed -i s/127.0.0.1/192.0.2.101/ "$KUBECONFIG"
}

# add_voters ADDRESS SERVER WITNESS: gives a sole server a quorum that outlives it, on two new hosts without nodes.
add_voters() {
    hosts create "$2" "$3" && hosts service "$2" isopod server --disable-agent --token secret --server "https://$1:6443" &&
        eventually has_members 2 &&
        hosts service "$3" isopod server --witness --token secret --server "https://$1:6443" && eventually has_members 3
}

has_members() { [ "$(isopod cluster status -o json | jq '[.servers[] | select(.healthy)] | length')" = "$1" ]; }

# hosts_of N...: prints the simulated hosts that belong to these machines, if they have any.
hosts_of() { [ -e user-mode ] || echo "$@" | tr 123 abc; }

# machine_signal SIGNAL N: signals the VM and the simulated host of a machine.
machine_signal() {
    read -r _ _ _ cgroup <"$HOSTS_DIR/hierarchies"
    vm_signal "$1" "$2" || return
    for host in $(hosts_of "$2"); do
        # nsenter stops itself when it sees that its child has stopped, so it may need a second CONT.
        for _ in 1 2; do
            # A process may have ended since it was listed.
            xargs kill "-$1" <"$cgroup/$HOSTS_CGROUP/$host/init/cgroup.procs" || :
            sleep 0.5
        done
    done
}

# machine_off N...: cuts the power of these machines at one moment.
machine_off() {
    for each; do vm_signal STOP "$each" || return; done
    for each; do [ -z "$(hosts_of "$each")" ] || ip link set "port$each" down || return; done
    vm_off "$@" || return
    for host in $(hosts_of "$@"); do hosts power-off "$host" || return; done
}

machine_on() {
    for host in $(hosts_of "$@"); do hosts power-on "$host" || return; done
    vm_boot "$@"
}

# break_file_system N FILE: reports an error to the ext4 whose volume has this file, which turns it read-only.
break_file_system() {
    vm "$1" "device=\$(df --output=source /run/isopod-replicas/*/volumes/*/$2 | tail -n 1)
        echo test >/sys/fs/ext4/\${device#/dev/}/trigger_fs_error"
}

# Writes the project of a writer. It syncs each entry to two volumes, and then acknowledges it to this side of the
# bridge, which no partition cuts off.
write_shop() {
    mkdir -p shop && touch acknowledged
    setsid socat -u TCP-LISTEN:9000,fork,reuseaddr OPEN:acknowledged,append </dev/null >/dev/null 2>&1 &
    cat >shop/compose.yaml <<'END'
x-isopod: {copies: "${COPIES:-2}"}
services:
  writer:
    image: bb
    restart: always
    environment: [VERSION, PAUSE_S]
    stop_grace_period: 1s
    volumes: [orders:/orders, ./uploads:/uploads]
    command:
      - sh
      - -c
      - |
        store() { echo $$entry | dd conv=fsync status=none >>$$1/log; }
        while sleep $${PAUSE_S:-1}; read entry </proc/sys/kernel/random/uuid; do
          store /orders && store /uploads && echo $$entry | nc -w 2 192.0.2.254 9000
        done
volumes: {orders: {}}
END
}

deploy_shop() { write_shop && on a isopod up --cluster --volume-size 48Mi shop; }

# Deploys a site that starts 45 s late while its volume has the file `slow`.
deploy_slow_site() {
    mkdir -p site && cat >site/compose.yaml <<'END' && isopod up --cluster --volume-size 48Mi site
x-isopod: {copies: 2}
services:
  web:
    image: bb
    restart: always
    stop_grace_period: 1s
    volumes: [pages:/pages]
    command: [sh, -c, "cd /pages; [ ! -e slow ] || sleep 45; echo ok >index.html; exec httpd -f"]
    healthcheck: {test: wget -q -O /dev/null localhost, interval: 5s, start_period: 90s, start_interval: 1s}
    x-isopod: {domain: site.localhost, port: 80}
volumes: {pages: {}}
END
}

visit_site() { curl -skL -m 2 --connect-to "::192.0.2.10$(group primary):" http://site.localhost/; }

# group FIELD: prints a field of the first group of replicated volumes. The node vN is printed as N.
group() { isopod cluster volumes list -o json | jq -r ".[0].$1" | sed 's/^v//'; }

# is FIELD VALUE: succeeds if a field of the group has this value.
is() { [ "$(group "$1")" = "$2" ]; }

await_writes() { eventually "[ \$(wc -l <acknowledged) -gt $(($(wc -l <acknowledged) + 2)) ]"; }

# has_writes N PATTERN: fails unless two volumes of a machine have every acknowledged write.
has_writes() {
    # `sed p` doubles each line, since each entry must be in both volumes.
    sort acknowledged | sed p >expected
    vm "$1" "cat $2/log" | sort | comm -23 expected - >lost
    [ ! -s lost ] || { echo "lost: $(cat lost)" >&2 && false; }
}

writes_go_on() { await_writes && has_writes "$(group primary)" '/run/isopod-replicas/*/volumes/*'; }
drain() { isopod cluster drain --yes "v$1"; }

# fails_over COMMAND...: runs a command with the primary's number, and waits for the standby to take
# over. The file `old` keeps that number.
fails_over() {
    group primary >old
    successor=$(group standby)
    "$@" "$(cat old)" && eventually is primary "$successor" && writes_go_on
}

recovers() { eventually is copies 2 && eventually isopod cluster status --check && writes_go_on; }

# Compares every block of the two copies, while the file system is frozen.
# The first 36 MiB of a copy are DRBD's metadata, and are skipped.
copies_are_equal() {
    sum='dd if=$(echo /var/lib/isopod/cluster/storage/replicas/*/copy-*.img) bs=1M skip=36 iflag=direct status=none | md5sum'
    vm "$(group primary)" "fsfreeze --freeze /run/isopod-replicas/*/; $sum" >first
    vm "$(group standby)" "$sum" >second
    vm "$(group primary)" 'fsfreeze --unfreeze /run/isopod-replicas/*/' && grep -q '^[0-9a-f]\{32\} ' first && cmp first second
}

# Fails unless a synced write reaches the disk, whose flushes the 16th field of `stat` counts.
# DRBD itself must get no flush, since a freeze can hang one.
writes_are_flushed() {
    vm "$(group primary)" 'cd /run/isopod-replicas/*/; flushes() { awk "{ print \$16 }" /sys/block/vda/stat; }
        dd if=/dev/zero of=blocks bs=4k count=100 conv=fsync status=none; before=$(flushes)
        dd if=/dev/zero of=blocks bs=4k count=100 conv=notrunc oflag=dsync status=none
        [ $(($(flushes) - before)) -ge 100 ]; grep through /sys/block/drbd*/queue/write_cache'
}

# Gives a machine an empty repository whose key is cheap to derive, and the administrator's kubeconfig.
allow_backups() {
    archive=$(tar -C "$HOSTS/../../../operations/isopod-backup/testdata" -cz repository | base64 -w 0)
    vm "$1" "echo $archive | base64 -d | tar -xz -C /root
        echo $(base64 -w 0 "$KUBECONFIG") | base64 -d >/root/admin
        mkdir -p /etc/isopod; echo test >/root/password
        echo '{repo: /root/repository, password-file: /root/password}' >/etc/isopod/backup.yaml"
}

# Makes the site send its alerts to the file `alerts`.
add_webhook() {
    printf 'HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n' >no-content
    setsid socat TCP-LISTEN:9001,fork,reuseaddr SYSTEM:'timeout 1 cat >>alerts; cat no-content' </dev/null >/dev/null 2>&1 &
    eventually on a isopod site alerts add chat http://192.0.2.254:9001/
}

await_local_up() { eventually on a env COPIES=1 isopod up --cluster shop && await_writes; }

migration_phase() {
    kubectl get secret -n kube-system isopod-volume-migration -o 'jsonpath={.data.document}' |
        base64 -d | jq -r .content.progress.phase
}

# cut_power_in PHASE: reboots the host a as soon as its log says that a migration has reached a phase.
cut_power_in() {
    timeout 240 sh -c 'until grep -qiE "phase=($0|done|failed)" "$HOSTS_DIR/a/console"; do sleep 0.05; done' "$1" &&
        hosts power-off a && hosts power-on a
}

# pretend_to_replicate HOST...: plays the part of both nodes where there is no DRBD. Each volume is a
# plain directory of these hosts.
pretend_to_replicate() {
    while sleep 1; do
        kubectl get secrets -n isopod-replicas -o json | jq -e '.items[0]' >secret || continue
        jq -r '.metadata.name as $id | .data.record | @base64d | fromjson | .volumes | keys[] |
            "/run/isopod-replicas/\($id)/volumes/\(.)"' secret >directories || continue
        for host; do xargs -r on "$host" mkdir -p <directories || continue 2; done
        jq '.data.record |= (@base64d | fromjson | .roles.state = "Current" | .sizeBytes = .desiredBytes |
            .volumes[] |= sub("Requested"; "Created") | tojson | @base64)' secret | kubectl replace -f - || continue
    done
}

# pretend_to_promote NODE [STATE]: makes the standby NODE the primary of pretended copies, and gives the other a state.
pretend_to_promote() {
    kubectl get secrets -n isopod-replicas -o json | jq -e --arg node "$1" --arg state "${2:-Current}" '.items[0] | .data.record |= (@base64d | fromjson |
        .roles |= (if .standby.node == $node then . + {primary: .standby, standby: .primary, state: $state} else . end) |
        tojson | @base64)' | kubectl replace -f -
}
