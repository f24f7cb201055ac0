#!/bin/bash
# guides-on-host-os.sh RELEASES: the story of guides.sh on the three machines of `isopod devbox rehearse`,
# with reboots and OS updates. RELEASES is a directory of host-os-releases.sh.
# shellcheck disable=SC1091,SC2016,SC2034,SC2154 # It shares its variables with guides.sh.
. "${0%/*}/guides.sh"
. "$here/emulated.sh"
releases=$1
# Each step lists all orders. Fetching each one's file too would take minutes, so only the last step does.
check_flags=(--files 15)
health_pace='interval: 2m, start_interval: 3s, start_period: 20m, timeout: 2m'

# The guides name six servers, but there are only three machines. `new`, `other` and `d` each use a machine
# at a point of the story where its own role does not need it.
declare -A machine_of=([a]=a [b]=b [c]=c [new]=b [other]=c [d]=a)

devbox() { command on laptop env -C "$work/rehearsal" VAGRANT_HOME="$work/boxes" isopod devbox "$@"; }

# login HOST: prints the host's SSH URL, from the output of `rehearse`.
login() { awk -v name="${machine_of[$1]}" '$1 == name { print $2 }' "$work/printed"; }

address() {
    case ${machine_of[$1]:-} in
    '') hosts address "$1" ;;
    *) echo "192.168.57.1$(echo "${machine_of[$1]}" | tr abc 123)" ;;
    esac
}

on() {
    case ${machine_of[$1]:-} in
    '') command on "$@" ;;
    *) command on laptop ssh "$(login "$1")" "$(quote "${@:2}")" ;;
    esac
}

# quote WORD...: quotes for a POSIX shell. `printf %q` would write a newline in Bash's own syntax.
quote() { for word; do printf "'%s' " "${word//\'/\'\\\'\'}"; done; }

# provide HOST: lets root log in to the backups' machine, and shortens a release's trial.
provide() {
    local nas
    nas=$(address nas)
    on "$1" install -m 600 /dev/stdin /root/.ssh/nas <key
    on "$1" sh -ec 'printf "Host nas\nHostName %s\nIdentityFile /root/.ssh/nas\n" "$0" >/root/.ssh/config
        echo "$0 $1" >>/root/.ssh/known_hosts; echo "healthy_for: 5s" >>/etc/isopod/host.yaml' "$nas" "$(cat key.pub)"
}

# renew HOST...: replaces machines by fresh ones.
renew() {
    devbox destroy --force "$@"
    devbox rehearse >printed
    for host; do provide "$host" && trust_registry "$host" || return; done
}

retire_copies() { renew b c; }
cut_power() { devbox fault power-off "$1"; }

make_hosts() {
    servers=(a b c)
    hosts create nas laptop internet
    internet=$(address internet)
    make_server nas
    ISOPOD_SSHD_ROOT='' allow_ssh laptop nas
    echo "$(address nas) $(cat key.pub)" >known_hosts
    printf 'Host *\nStrictHostKeyChecking accept-new\nKexAlgorithms curve25519-sha256\n' | on laptop tee -a /etc/ssh/ssh_config >/dev/null

    # The CA and the shop's client reach the machines' private network through the laptop.
    on laptop sysctl -q net.ipv4.ip_forward=1
    on laptop nft 'table ip rehearsal { chain out { type nat hook postrouting priority srcnat; ip daddr 192.168.57.0/24 masquerade; }; }'
    ip route add 192.168.57.0/24 via "$(address laptop)"
    on internet ip route add 192.168.57.0/24 via "$(address laptop)"

    mkdir rehearsal
    devbox rehearse --box "$releases/host.box" --ssh-key "$work/key.pub" >printed
    for host in a b c; do provide $host; done
    for host in a new; do echo "$(address $host) $host"; done | on laptop tee -a /etc/hosts >/dev/null
}

# Prints further --replace arguments for follow.py, one word on each line.
placeholders() {
    for host in "${!machine_of[@]}"; do printf '%s\n' --replace "ssh://me@$host" "$(login "$host")"; done
    printf '%s\n' --replace me@a root@a
}

# The laptop's NAT would hide the CDN's address, so this follows the guide without checking the proxy's log.
cdn() { without_downtime follow --replace 'interval: 2s' "$health_pace" cdn; }

is_healthy() { on "$1" isopod cluster status --check; }

reboot_machine() {
    before=$(boot_id "$1")
    on "$1" reboot || :
    patiently has_rebooted "$1" "$before"
    patiently is_healthy "$1"
}

reboot_each() {
    for host in c b a; do with_downtime reboot_machine $host; done
}

# upgrade_os VERSION [FLAG...]: publishes an OS release on the laptop, and upgrades the cluster to it.
# QEMU's user network shows the laptop's loopback interface at 10.0.2.2.
upgrade_os() {
    patiently laptop isopod host publish --key "$releases/signing.key" "$releases/$1" "127.0.0.1:5097/os:$1"
    laptop isopod cluster upgrade --host "$(login a)" --os-image "10.0.2.2:5097/os:$1" "${@:2}" 2>&1 | tee upgrade.log
}

start_registry() { hosts service laptop isopod registry --data-root /var/lib/releases --listen 127.0.0.1:5097; }

# all_run VERSION: fails unless each machine runs that release, and would boot it again.
all_run() {
    for host in a b c; do on $host isopod host status | grep -E "^[AB] +$1 +good +yes +yes"; done
}

fails() { ! "$@"; }
boot_ids() { for host in a b c; do boot_id $host; done; }

# Release 2 cannot start pods. The first machine must roll back, and the other two must not reboot.
release_without_veth() {
    boot_ids >boots
    with_downtime fails upgrade_os 2 --timeout 300s
    grep "rolled back.*cannot set up a pod's sandbox" upgrade.log
    all_run 1
    [ "$(boot_ids | grep -cFf boots)" = 2 ]
}

# With three machines, the successor of `a` can only join after `a` has left.
replace_running_machine() {
    point c
    with_downtime follow 'replace-a-machine/A running machine/1'
    without_downtime colleague_deploys b
    without_downtime follow 'replace-a-machine/A running machine/2'
    renew a
    without_downtime follow --replace me@a me@b 'add-a-machine/Add one more'
}

restore_third_server() {
    renew b
    laptop isopod cluster add --host "$(login a)" "$(login b)"
}

replicate() {
    echo 'x-isopod: {copies: 2}' | laptop tee -a compose.yaml
    with_downtime laptop isopod up --host "$(login a)" --cluster --volume-size 64Mi
}

update_os() {
    with_downtime upgrade_os 3
    all_run 3
    patiently is_healthy a
    (client check)
}

[ "${BASH_SOURCE[0]}" != "$0" ] || play set_up use_stand_ins deploy back_up restore recover move_single_server monitor cdn ci \
    add_machines ci_on_cluster reboot_each restore_on_cluster start_registry release_without_veth \
    replace_running_machine replace_lost_machine restore_third_server replicate update_os
