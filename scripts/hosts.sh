#!/bin/sh
# Simulated hosts on one bridge, for demos, benchmarks and suites. It needs root, iproute2,
# nftables and util-linux.
#
#   scripts/hosts.sh isolate COMMAND...
#
# runs COMMAND in private network, mount and PID namespaces, and removes everything when it ends.
# COMMAND is at 192.0.2.254 on the bridge, has no other route, and finds these on its PATH:
#
#   isopod                          $ISOPOD_BIN
#   hosts create NAME...            powers on new hosts, at 192.0.2.N and 2001:db8::N from N = 1
#   on NAME COMMAND...              runs a command on a host, in the current directory
#   hosts service NAME COMMAND...   starts a command in the background, now and at each power-on
#   hosts log NAME                  prints the output of a host's services
#   hosts power-off NAME...         kills every process, and loses /run and the network's state
#   hosts power-on NAME...
#   hosts partition NAME...         cuts these hosts off from the others; COMMAND reaches all
#   hosts heal                      ends all partitions
#   hosts address NAME              prints the IPv4 address
#   hosts readdress NAME N          moves a host to 192.0.2.N, whether it is on or off
#   hosts kubeconfig NAME           copies a server's kubeconfig to $KUBECONFIG, once it exists
#
# Each host has its own network, mount, UTS, IPC, PID and cgroup namespaces, so isopod runs with
# its defaults. Its /etc, /var/lib and /var/log are kept in $HOSTS_DIR/NAME, which is below $TMPDIR,
# or in memory with HOSTS_TMPFS=1. All other files, such as /tmp, are shared.
set -eu

die() {
    printf 'hosts: %s\n' "$*" >&2
    exit 1
}

# Prints "TYPE MOUNTPOINT OPTIONS GROUP" for each cgroup hierarchy. GROUP is where ours are made:
# below the caller's on v1, and at the top on v2, where a group with processes cannot delegate.
hierarchies() {
    awk 'NR == FNR { split($0, field, ":"); own[field[2]] = field[3]; next }
        $3 == "cgroup2" { print $3, $2, "rw", $2 }
        $3 == "cgroup" {
            for (names in own)
                if (names != "" && index("," $4 ",", "," names ",")) print $3, $2, names, $2 own[names]
        }' /proc/self/cgroup /proc/self/mounts
}

make_cgroup() {
    if [ -f "${1%/*}/cgroup.controllers" ]; then
        read -r controllers <"${1%/*}/cgroup.controllers" || :
        for controller in $controllers; do
            echo "+$controller" 2>/dev/null >"${1%/*}/cgroup.subtree_control" || :
        done
    fi
    mkdir -p "$1"
    for file in cpuset.cpus cpuset.mems; do
        [ -f "$1/cgroup.controllers" ] || [ ! -f "$1/$file" ] || cat "${1%/*}/$file" >"$1/$file"
    done
}

# remove_cgroups PATH: removes PATH below each of our groups, once its processes have ended.
remove_cgroups() {
    while read -r _ _ _ group; do
        for _ in $(seq 100); do
            [ -d "$group/$1" ] || break
            find "$group/$1" -depth -type d -exec rmdir {} + 2>/dev/null || sleep 0.1
        done
    done <"$HOSTS_DIR/hierarchies"
}

# join_cgroups PATH: moves this shell there.
join_cgroups() {
    while read -r _ _ _ group; do echo 0 >"$group/$1/cgroup.procs"; done <"$HOSTS_DIR/hierarchies"
}

isolate() {
    [ "$(id -u)" = 0 ] || die "needs root"
    HOSTS_DIR=$(mktemp -d "${TMPDIR:-/tmp}/isopod-hosts.XXXXXX")
    chmod 755 "$HOSTS_DIR"
    HOSTS_CGROUP=isopod-hosts-${HOSTS_DIR##*.}
    hierarchies >"$HOSTS_DIR/hierarchies"
    trap 'remove_cgroups "$HOSTS_CGROUP"; rm -rf "$HOSTS_DIR"' EXIT
    trap 'kill -KILL $! 2>/dev/null; exit 130' HUP INT TERM
    while read -r _ _ _ group; do make_cgroup "$group/$HOSTS_CGROUP"; done <"$HOSTS_DIR/hierarchies"
    export HOSTS_DIR HOSTS_CGROUP
    # In the background, so that a signal is handled at once.
    exec 3<&0
    unshare --net --mount --uts --ipc --pid --kill-child --mount-proc sh "$0" inside "$@" <&3 3<&- &
    wait $!
}

inside() {
    if [ -n "${HOSTS_TMPFS:-}" ]; then
        known=$(cat "$HOSTS_DIR/hierarchies")
        mount -t tmpfs -o mode=755 tmpfs "$HOSTS_DIR"
        echo "$known" >"$HOSTS_DIR/hierarchies"
    fi
    mkdir "$HOSTS_DIR/bin"
    install -m 755 "$0" "$HOSTS_DIR/bin/hosts"
    ln -s hosts "$HOSTS_DIR/bin/on"
    [ -z "${ISOPOD_BIN:-}" ] || ln -s "$(realpath "$ISOPOD_BIN")" "$HOSTS_DIR/bin/isopod"
    for directory in /run /var/lib /var/log; do mount -t tmpfs -o mode=755 tmpfs "$directory"; done
    ip link set lo up
    ip link add switch address 02:00:00:00:00:fe up type bridge
    ip address add 192.0.2.254/24 dev switch
    ip address add 2001:db8::254/64 dev switch nodad 2>/dev/null || :
    echo 0 >/proc/sys/net/ipv4/ip_forward
    : >"$HOSTS_DIR/names"
    unset ISOPOD_HOST ISOPOD_DATA_ROOT ISOPOD_EXEC_ROOT DOCKER_HOST
    unset http_proxy https_proxy HTTP_PROXY HTTPS_PROXY
    export PATH="$HOSTS_DIR/bin:$PATH" KUBECONFIG="$HOSTS_DIR/kubeconfig" HOME=/run
    # This shell stays as the namespace's init, which reaps orphans.
    "$@" || exit
}

create() {
    host=$HOSTS_DIR/$1
    [ ! -e "$host" ] || die "the name $1 is taken"
    mkdir -p "$host/etc/isopod" "$host/etc.work" "$host/lib" "$host/log" "$host/services"
    echo "$1" >>"$HOSTS_DIR/names"
    wc -l <"$HOSTS_DIR/names" | tee "$host/index" >"$host/number"
    tr -d - </proc/sys/kernel/random/uuid >"$host/etc/machine-id"
    echo "$1" >"$host/etc/hostname"
    # The real machine's firewall has no rules in a host's namespace, but doctor would read its files.
    if [ -d /etc/ufw ]; then
        mkdir "$host/etc/ufw"
        echo ENABLED=no >"$host/etc/ufw/ufw.conf"
    fi
    # Nothing listens there, so a query for an outside name fails at once.
    echo "nameserver 192.0.2.254" >"$host/etc/resolv.conf"
    power_on "$1"
}

select_host() {
    host=$HOSTS_DIR/$1
    [ -f "$host/index" ] || die "there is no host $1"
    read -r index <"$host/index"
    read -r number <"$host/number"
}

power_on() {
    select_host "$1"
    [ ! -f "$host/pid" ] || die "$1 is on already"
    while read -r _ _ _ group; do make_cgroup "$group/$HOSTS_CGROUP/$1"; done <"$HOSTS_DIR/hierarchies"
    rm -f "$host/booted"
    (
        join_cgroups "$HOSTS_CGROUP/$1"
        exec setsid unshare --net --mount --uts --ipc --cgroup --pid --fork sh "$0" boot "$1"
    ) </dev/null >>"$host/console" 2>&1 &
    for _ in $(seq 3000); do
        if [ -f "$host/booted" ] || ! kill -0 $! 2>/dev/null; then break; fi
        sleep 0.02
    done
    [ -f "$host/booted" ] || die "$1 did not boot: $(cat "$host/console")"
    mv "$host/booted" "$host/pid"
    # On cgroup v2, a group can delegate controllers only if it has no process itself.
    while read -r type _ _ group; do
        group=$group/$HOSTS_CGROUP/$1
        if [ "$type" = cgroup2 ]; then mkdir "$group/init"; else make_cgroup "$group/init"; fi
        members=$(cat "$group/cgroup.procs")
        for member in $members; do echo "$member" 2>/dev/null >"$group/init/cgroup.procs" || :; done
    done <"$HOSTS_DIR/hierarchies"
    ip link add "port$index" up master switch type veth \
        peer name eth0 address "$(printf '02:00:00:00:00:%02x' "$index")" netns "$(cat "$host/pid")"
    configure_network
    for service in "$host"/services/*; do
        [ ! -f "$service" ] || start_service "$1" "$service"
    done
}

# The init of a host.
boot() {
    host=$HOSTS_DIR/$1
    # /proc is still the outer one, so this is the PID that nsenter needs.
    read -r pid _ </proc/self/stat
    mount -t proc proc /proc
    umount -l /sys
    mount -t sysfs sysfs /sys
    grep -q '^cgroup2 /sys/fs/cgroup ' "$HOSTS_DIR/hierarchies" || mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
    while read -r type mountpoint options _; do
        mkdir -p "$mountpoint"
        mount -t "$type" -o "$options" "$type" "$mountpoint"
    done <"$HOSTS_DIR/hierarchies"
    mount -t tmpfs -o mode=755 tmpfs /run
    mount --bind "$host/lib" /var/lib
    mount --bind "$host/log" /var/log
    mount -t overlay -o "lowerdir=/etc,upperdir=$host/etc,workdir=$host/etc.work" overlay /etc
    cat /proc/sys/kernel/random/uuid >/run/boot_id
    mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
    echo "$1" >/proc/sys/kernel/hostname
    ip link set lo up
    sleep infinity &
    echo "$pid" >"$host/booting"
    mv "$host/booting" "$host/booted"
    wait
}

configure_network() {
    nsenter --target "$(cat "$host/pid")" --net sh -ec "
        ip link set eth0 up
        ip address flush dev eth0 scope global
        ip address add 192.0.2.$number/24 dev eth0
        ip route replace default via 192.0.2.254
        ip address add 2001:db8::$number/64 dev eth0 nodad 2>/dev/null || exit 0
        ip -6 route replace default via 2001:db8::254"
}

power_off() {
    select_host "$1"
    [ -f "$host/pid" ] || die "$1 is off already"
    # The link goes first, so that peers get no reset, as after a real loss of power.
    ip link delete "port$index"
    kill -KILL "$(cat "$host/pid")"
    rm "$host/pid"
    remove_cgroups "$HOSTS_CGROUP/$1"
}

on() {
    select_host "$1"
    [ -f "$host/pid" ] || die "$1 is off"
    join_cgroups "$HOSTS_CGROUP/$1/init"
    shift
    exec nsenter --target "$(cat "$host/pid")" --net --mount --uts --ipc --pid --cgroup \
        env --chdir "$PWD" "$@"
}

service() {
    select_host "$1"
    name=$1
    shift
    file=$host/services/$(date +%s%N)
    {
        printf exec
        for word in env --chdir "$PWD" "$@"; do
            printf " '%s'" "$(printf %s "$word" | sed "s/'/'\\\\''/g")"
        done
    } >"$file"
    start_service "$name" "$file"
}

start_service() {
    setsid sh "$0" on "$1" sh "$2" </dev/null >>"$host/console" 2>&1 &
}

# On a bridge, the priority `filter` is -200. With br_netfilter loaded, Linux 6.1 passes IP packets
# around a chain whose priority is 0.
partition() {
    ports=
    for name; do
        select_host "$name"
        ports="$ports${ports:+,} port$index"
    done
    nft -f - <<END
table bridge partitions {
    chain forward {
        type filter hook forward priority filter
        iifname {$ports} oifname != {$ports} drop
        iifname != {$ports} oifname {$ports} drop
    }
}
END
}

readdress() {
    select_host "$1"
    number=$2
    echo "$number" >"$host/number"
    [ ! -f "$host/pid" ] || configure_network
}

kubeconfig() {
    select_host "$1"
    for _ in $(seq 1200); do
        [ ! -s "$host/lib/isopod/cluster/kubeconfig" ] || break
        sleep 0.1
    done
    sed "s|https://127.0.0.1:|https://192.0.2.$number:|" "$host/lib/isopod/cluster/kubeconfig" >"$KUBECONFIG"
}

[ "${0##*/}" != on ] || set -- on "$@"
verb=${1:-}
[ $# = 0 ] || shift
[ "$verb" = isolate ] || [ -n "${HOSTS_DIR:-}" ] || verb=
case $verb in
isolate | inside | boot | on | service | partition | readdress | kubeconfig) "$verb" "$@" ;;
create) for each; do create "$each"; done ;;
power-on) for each; do power_on "$each"; done ;;
power-off) for each; do power_off "$each"; done ;;
heal) nft 'add table bridge partitions; delete table bridge partitions' ;;
address) select_host "$1" && echo "192.0.2.$number" ;;
log) select_host "$1" && cat "$host/console" ;;
*)
    sed -n '2,/^set /s/^# \{0,1\}//p' "$0" >&2
    exit 2
    ;;
esac
