# shellcheck shell=sh
# Emulated machines on the simulated hosts' bridge. DRBD needs a kernel for each node, and only a
# killed emulator loses its page cache. The machine vN is at 192.0.2.10N, and its port is tapN.
#
# $HOSTS is this folder, and $VM_SYSTEMS the cache of `vm_system`. All else is in the working directory.
# After `use_user_mode_linux`, the machines are not emulated: see replicas-uml.sh.

repository=$HOSTS/../../../..

# vm_system NAME: builds a Debian suite with drbd-utils, `host-os`, or the image `shop-base`.
# This needs the network.
vm_system() (
    set -e
    system=$VM_SYSTEMS/$1
    # The host OS contains the program under test, so it is built again when that has changed.
    [ "$1" != host-os ] || cksum <"$ISOPOD_BIN" | cmp -s - "$system/program.sum" || rm -rf "$system"
    [ ! -d "$system" ] || exit 0
    rm -rf --one-file-system "$system.new"
    mkdir -p "$system.new"
    cd "$system.new"
    case $1 in
    host-os) build_host_os ;;
    shop-base)
        mmdebstrap --quiet --variant=minbase --include="$(xargs <"$repository/examples/shop/packages.txt")" \
            bookworm root.tar
        ;;
    *)
        unshare --mount sh "$repository/crates/testkit/isopod-testkit/src/vm/debian.sh" \
            "$PWD" amd64 "$1" drbd-utils e2fsprogs dmsetup
        ;;
    esac
    mv "$system.new" "$system"
)

# Builds the host OS in the working directory. Its root file system cannot be changed afterwards, so
# the machine's settings are built in: it is always v2, an agent of v1.
build_host_os() {
    vm_settings tree 2 agent 'server: https://192.0.2.101:6443'
    install -D /bin/busybox tree/usr/bin/busybox
    sed 's/no_timer_check/& isopod.dhcp=off mitigations=off norandmaps/' "$repository/examples/os/host.yml" >host.yml
    find tree -type f -printf '  - {path: %P, source: %p, mode: "0%m"}\n' \
        -o -type l -printf '  - {path: %P, symlink: %l}\n' >>host.yml
    strip -o isopod "$ISOPOD_BIN"
    "$ISOPOD_BIN" host build --version 1.0 --kernel linux-image-cloud-amd64 --program isopod \
        --cache cache --box host.box host.yml release
    tar -xf host.box box.img
    cksum <"$ISOPOD_BIN" >program.sum
    rm -r tree isopod cache release host.box
}

# vm_settings ROOT N ROLE [LINE...]: writes a machine's name, address, shell and isopod's settings.
vm_settings() (
    mkdir -p "$1/etc/isopod" "$1/etc/systemd/network" "$1/etc/systemd/system/multi-user.target.wants"
    cd "$1/etc" || exit
    echo "v$2" >hostname
    printf '%s\n' '[Match]' 'Name=eth0 vec0' '[Network]' "Address=192.0.2.10$2/24" Gateway=192.0.2.254 \
        IPv6AcceptRA=no >systemd/network/wired.network
    # SSH would cost seconds for each command.
    printf '%s\n' '[Service]' Environment=HOME=/root 'ExecStart=/usr/bin/busybox nc -ll -p 23 -e /bin/sh' \
        >systemd/system/shell.service
    ln -s ../shell.service systemd/system/multi-user.target.wants/
    file=isopod/$3.yaml
    shift 3
    printf '%s\n' 'token: secret' "$@" >"$file"
)

# vm_create N SYSTEM ROLE [LINE...]: makes the disks of a `server` or an `agent` with these settings.
# A Debian machine's root also gets the contents of the directory `files`.
# The work runs in a new shell, because `set -e` has no effect within a condition.
vm_create() { sh -ec '. "$HOSTS/replicas-vm.sh"; make_disks "$@"' sh "$@"; }

make_disks() (
    number=$1 system=$VM_SYSTEMS/$2 role=$3
    shift 2
    ip tuntap add "tap$number" mode tap
    ip link set "tap$number" up master switch
    vm_new_disk "$number"
    if [ -f "$system/box.img" ]; then
        # The image of the host OS is complete: see `build_host_os`.
        qemu-img convert -O raw "$system/box.img" "v$number.root"
        exit
    fi

    cp --sparse=always "$system/root.img" "v$number.root"
    vm_install "$number"
    mount -o loop "v$number.root" root
    vm_settings root "$number" "$@"
    printf '%032d\n' "$number" >root/etc/machine-id
    echo nameserver 192.0.2.254 >root/etc/resolv.conf
    add_kernel "$number" "$system"
    cp "$repository"/packaging/systemd/system/* root/etc/systemd/system/
    [ ! -d files ] || cp -a files/. root/
    chroot root systemctl --quiet enable isopod.service "isopod-$role.service"
    shorten_boot root/etc/systemd
    umount root
)

# add_kernel N SYSTEM: gives the mounted root a kernel, its drivers and the disk of the volumes.
add_kernel() {
    ln -s "$2/vmlinuz" "v$1.kernel"
    echo /dev/vda /var/lib/isopod/cluster/storage ext4 noinit_itable >>root/etc/fstab
    # Announcing all devices would take much of an emulated boot.
    mkdir root/etc/systemd/system/systemd-udev-trigger.service.d
    printf '%s\n' '[Service]' ExecStart= 'ExecStart=modprobe -a virtio_pci virtio_blk virtio_net virtio_rng' \
        >root/etc/systemd/system/systemd-udev-trigger.service.d/few-devices.conf
}

# shorten_boot DIRECTORY: leaves out what takes most of an emulated boot, and lets the rest be slow.
shorten_boot() (
    cd "$1" || exit
    for unit in apparmor.service ssh.service getty.target modprobe@.service ldconfig.service \
        systemd-binfmt.service systemd-networkd-wait-online.service systemd-tmpfiles-clean.timer \
        dev-hugepages.mount sys-kernel-debug.mount sys-kernel-tracing.mount; do
        ln -sf /dev/null "system/$unit"
    done
    printf '%s\n' '[Manager]' DefaultTimeoutStartSec=900 DefaultDeviceTimeoutSec=900 >system.conf
)

# vm_install N: puts $ISOPOD_BIN on a machine that is off.
vm_install() {
    mkdir -p root && mount -o loop "v$1.root" root && cp "$ISOPOD_BIN" root/usr/bin/isopod && umount root
}

# vm_new_disk N: gives a machine that is off an empty disk for its volumes.
vm_new_disk() {
    rm -f "v$1.storage"
    truncate -s 4G "v$1.storage" && mke2fs -q -t ext4 -E lazy_journal_init "v$1.storage"
}

# vm_images SCRIPT: runs a script with an engine that is not emulated, and adds its images to `files`.
# The engine syncs its layers after 40 s, hence the sleep. Each machine would unpack unsynced layers again.
vm_images() {
    mkdir -p files/var/lib/isopod /var/lib/isopod && mount --bind files/var/lib/isopod /var/lib/isopod &&
        sh -ec "$1" && sleep 50 && engine=$(isopod system info --format '{{.EnginePid}}') && kill "$engine" &&
        await_exit "$engine" && umount -l /var/lib/isopod
}

# vm_on N: powers a machine on. A file vN.spare becomes its disk /dev/vdb.
vm_on() (
    number=$1
    # A busy host spoils the TSC's calibration, and other clocks are slow. BogoMIPS is twice the TSC's MHz.
    tsc_khz=$(awk '/^bogomips/ { printf "%d", $3 * 500; exit }' /proc/cpuinfo)
    # Without random addresses, the emulator translates each program only once.
    set -- -kernel "v$number.kernel" -append "console=ttyS0 quiet root=/dev/nvme0n1 rw rootwait
        rootflags=noinit_itable net.ifnames=0 mitigations=off norandmaps no_timer_check tsc=reliable
        tsc_early_khz=$tsc_khz systemd.ssh_auto=0
        cryptomgr.notests init_on_alloc=0 systemd.service_watchdogs=0"
    [ -f "v$number.kernel" ] || set -- -bios /usr/share/ovmf/OVMF.fd
    [ ! -f "v$number.spare" ] || set -- "$@" -drive "file=v$number.spare,format=raw,if=virtio"
    # The emulator stands for many daemons, so its scheduler autogroup gets nice -10, as the test kit's other VMs do.
    setsid sh -c 'echo -10 2>/dev/null >/proc/self/autogroup; exec "$@"' sh \
        qemu-system-x86_64 -M q35,hpet=off -accel tcg -cpu Westmere -m 1536 -nodefaults -display none "$@" \
        -serial "file:v$number.console" -pidfile "v$number.pid" \
        -monitor "unix:v$number.monitor,server,nowait" -device virtio-rng-pci \
        -drive "file=v$number.root,format=raw,cache=unsafe,if=none,id=root" -device nvme,drive=root,serial=root \
        -drive "file=v$number.storage,format=raw,if=none,id=storage" -device virtio-blk-pci,drive=storage \
        -netdev "tap,id=net,ifname=tap$number,script=no,downscript=no" \
        -device "virtio-net-pci,netdev=net,romfile=,mac=02:00:00:00:01:0$number" \
        </dev/null >"v$number.log" 2>&1 &
)

# vm_signal SIGNAL N: STOP pauses a machine, and CONT resumes it.
vm_signal() { kill "-$1" "$(cat "v$2.pid")"; }

# vm_off N...: cuts the power of machines at one moment.
vm_off() {
    for each; do vm_signal KILL "$each" || return; done
    for each; do await_exit "$(cat "v$each.pid")"; done
}

# vm_boot N...: powers machines on, and waits for their shells. An emulated kernel sometimes hangs
# before isopod starts, so one that takes over two minutes is reset, once.
vm_boot() {
    for each; do vm_on "$each"; done
    for each; do
        await_shell "$each" && continue
        echo "v$each has not booted, and is reset: $(tail -n 5 "v$each.console")" >&2
        vm_off "$each" && vm_on "$each" && await_shell "$each" || return
    done
}

await_shell() {
    boot_deadline=$(($(date +%s) + 120))
    until VM_TIMEOUT_S=10 vm "$1" true >/dev/null 2>&1; do
        [ "$(date +%s)" -lt $boot_deadline ] || return
        sleep 1
    done
}

# await_exit PID: waits until every thread of a process is gone or a zombie.
await_exit() { while grep -qs '^State:.[^Z]' "/proc/$1"/task/*/status; do sleep 0.1; done; }

# vm_break_disk N: makes all IO on the disk of the volumes fail, until the next power-on.
vm_break_disk() { monitor "$1" drive_del storage; }

# vm_limit_disk N BYTES: limits the bytes a second of that disk. With 1 it hangs, and 0 lifts the limit.
vm_limit_disk() { monitor "$1" block_set_io_throttle storage "$2" 0 0 0 0 0; }

monitor() (
    socket=v$1.monitor
    shift
    echo "$*" | socat -t 1 - "UNIX:$socket" >/dev/null
)

# vm N SCRIPT: runs a script on a machine, and fails if the script does. The shell on port 23 cannot
# pass on an exit status, so it prints "status N" as the last line.
vm() {
    answer=$(printf '(set -e; %s\n) </dev/null 2>&1; echo "status $?"; exit\n' "$2" |
        socat -t "${VM_TIMEOUT_S:-900}" - "TCP:192.0.2.10$1:23,connect-timeout=3") || return
    printf '%s\n' "$answer" | sed '$d'
    [ "${answer##*status }" = 0 ]
}

# drop MATCH...: drops the packets between machines that match an nftables expression, until `hosts heal`.
drop() {
    {
        echo 'table bridge partitions { chain forward { type filter hook forward priority filter'
        printf '%s drop\n' "$@"
        echo '}; }'
    } | nft -f -
}

# vm_cut N [M]: drops a machine's packets to the machine M, or to all machines and hosts.
vm_cut() { drop "iifname tap$1 ${2:+oifname tap$2}" "oifname tap$1 ${2:+iifname tap$2}"; }

use_user_mode_linux() { touch user-mode && . "$HOSTS/replicas-uml.sh"; }
# shellcheck source=/dev/null
[ ! -e user-mode ] || . "$HOSTS/replicas-uml.sh"
