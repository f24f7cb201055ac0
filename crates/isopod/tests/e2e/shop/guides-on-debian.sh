#!/bin/bash
# guides-on-debian.sh IMAGE: the story of guides.sh up to the restore of a lost server, where the
# servers are virtual machines with systemd and ufw. IMAGE is a directory of the test kit's debian.sh.
# shellcheck disable=SC1091,SC2016,SC2034,SC2154 # It shares its variables with guides.sh.
. "${0%/*}/guides.sh"
. "$here/emulated.sh"
image=$1

# on HOST COMMAND...: a server's simulated host only holds its virtual machine.
on() {
    case $1 in
    a | new) command on laptop ssh "root@$1" "$(printf '%q ' "${@:2}")" ;;
    *) command on "$@" ;;
    esac
}

# host_arguments HOST: prints the kernel's arguments that set up its network.
host_arguments() { echo "ip=$(address "$1")::192.0.2.254:24::eth0:off"; }

# boot HOST: starts a virtual machine that takes over the host's name and address.
boot() {
    local address arguments
    address=$(hosts address "$1")
    arguments="root=/dev/nvme0n1 rw console=ttyS0 quiet reboot=t mitigations=off"
    # Other clocks are slow to emulate, and a busy host spoils calibration. BogoMIPS is twice the TSC's MHz.
    arguments+=" no_timer_check tsc=reliable tsc_early_khz=$(awk '/^bogomips/ { printf "%d", $3 * 500; exit }' /proc/cpuinfo)"
    # With random addresses, QEMU would translate each program anew at every start.
    arguments+=" norandmaps cryptomgr.notests systemd.default_timeout_start_sec=900 systemd.service_watchdogs=0"
    # AppArmor stays on. Its unit would take minutes to compile the profiles of desktop programs.
    arguments+=" systemd.mask=apparmor.service systemd.getty_auto=0 systemd.ssh_auto=0"
    arguments+=" systemd.hostname=$1 net.ifnames=0 $(host_arguments "$1")"

    command on "$1" sh -ec 'ip address flush dev eth0; ip link add cable up type bridge; ip tuntap add guest mode tap
        for port in eth0 guest; do ip link set $port up master cable; done'
    hosts service "$1" env TMPDIR=/var/lib qemu-system-x86_64 -nodefaults -display none -serial stdio \
        -M q35 -accel tcg -cpu Westmere -m 3072 -kernel "$image/vmlinuz" -append "$arguments" \
        -drive "file=$image/root.img,format=raw,snapshot=on,if=none,id=root" -device nvme,drive=root,serial=root \
        -nic "tap,ifname=guest,script=no,downscript=no,model=virtio-net-pci,mac=02:00:00:00:01:0${address##*.}"

    printf 'Host %s\nKexAlgorithms curve25519-sha256\nCiphers aes128-ctr\n' "$1" | on laptop tee -a /etc/ssh/ssh_config >/dev/null
    echo "$(address "$1") $1" | on laptop tee -a /etc/hosts >/dev/null
    patiently on laptop sh -c 'ssh-keyscan -T 60 -t ed25519 "$0" >>known_hosts' "$1"
}

# configure_server HOST: makes `nas` known, and opens the site's ports.
configure_server() {
    on "$1" sh -ec 'echo "$0 nas" >>/etc/hosts
        ufw allow 22/tcp; ufw allow 80,443/tcp; ufw --force enable' "$(hosts address nas)"
}

# provide HOST: does what the guides ask of a server beforehand.
provide() {
    tar -c key known_hosts | on "$1" sh -ec 'cd /root/.ssh; tar -x; mv key id_ed25519
        echo "127.0.1.1 $(uname -n)" >>/etc/hosts
        useradd --create-home me; install -d -o me /home/me/.ssh; install -o me -m 600 authorized_keys /home/me/.ssh
        echo "me ALL=(ALL) NOPASSWD:ALL" >/etc/sudoers.d/me'
    configure_server "$1"
    # Without lingering, every login would start a user manager.
    on "$1" loginctl enable-linger root me
}

make_hosts() {
    servers=(a)
    hosts create a new nas laptop internet
    internet=$(hosts address internet)
    cp "$image"/key{,.pub} .
    make_server nas
    ISOPOD_SSHD_ROOT='' allow_ssh laptop nas
    boot a
    provide a
}

# received PATTERN: waits for a request to the webhook.
received() { patiently sh -c 'hosts log internet | grep -e "$0"' "$1"; }
has_pings() { [ "$(hosts log internet | grep -c 'GET /saved')" -ge "$1" ]; }

# Nothing starts isopod after the reboot but its units.
alert_after_reboot() {
    follow monitor/{Look,'Get alerts'}
    received 'Test from a'

    before=$(boot_id a)
    on a systemd-run --on-active=2 --timer-property=AccuracySec=1 systemctl reboot
    patiently has_rebooted a "$before"
    patiently serves
    nothing_is_lost

    on a ufw delete allow 80,443/tcp
    received 'Problem on a.*ufw'
    on a ufw allow 80,443/tcp
    received 'Resolved on a.*ufw'
}

# The orders of this step are in no other backup.
scheduled_backup() {
    without_downtime laptop isopod site alerts add --host ssh://me@a --ping backup saved "http://$internet:8000/saved"
    # The channel's test, and the ping for the backup that exists.
    patiently has_pings 2
    laptop isopod site backups set --host ssh://me@a --schedule '@every 3m'
    patiently has_pings 3
    on a journalctl -u isopod | grep 'starting the scheduled backup'
}

recover() {
    laptop isopod site show --host ssh://me@a >settings
    hosts power-off a
    boot new
    provide new
    follow 'restore/A lost server'
    site=$(hosts address new) nothing_is_lost
    laptop isopod site show --host ssh://me@new | diff settings -
    laptop isopod site alerts test --host ssh://me@new chat
    received 'Test from new'
}

[ "${BASH_SOURCE[0]}" != "$0" ] || play set_up use_stand_ins deploy back_up restore alert_after_reboot scheduled_backup recover
