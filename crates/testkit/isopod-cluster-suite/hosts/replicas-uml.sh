# shellcheck shell=sh
# Replaces the emulator of replicas-vm.sh with User-Mode Linux. Each machine still has its own kernel, DRBD and
# page cache, but its programs run on the real processor, which a server needs for the default timers.
#
# $USER_MODE_LINUX is a directory with the program `linux` of version 6.12, and its lib/modules. Built in, it needs
# what a node needs, with BLK_DEV_DRBD, BLK_DEV_DM and UML_NET_VECTOR. Debian's package lacks NF_TABLES_INET.

storage_table='0 8388608'

add_kernel() {
    cp -a "$USER_MODE_LINUX/lib/modules/." root/lib/modules
    # One thread serves all disks of such a machine, so the faults of one are made by the device mapper.
    cat >root/etc/systemd/system/storage.service <<END
[Unit]
Before=isopod.service isopod-server.service
[Service]
Type=oneshot
ExecStart=dmsetup create --noudevsync storage --table "$storage_table linear /dev/ubdb 0"
ExecStart=mount --mkdir -o noinit_itable /dev/dm-0 /var/lib/isopod/cluster/storage
END
    ln -s ../storage.service root/etc/systemd/system/multi-user.target.wants/
}

vm_on() {
    setsid sh -c 'echo -10 2>/dev/null >/proc/self/autogroup; echo $$ >"$0"; exec "$@"' "v$1.pid" \
        "$USER_MODE_LINUX/linux" mem=2G uml_dir=. "ubd0=v$1.root" "ubd1=v$1.storage" \
        "vec0:transport=tap,ifname=tap$1,mac=02:00:00:00:01:0$1" con=null con0=null,fd:1 ssl=null \
        quiet root=/dev/ubda rw rootflags=noinit_itable systemd.ssh_auto=0 systemd.service_watchdogs=0 \
        </dev/null >"v$1.console" 2>"v$1.log" &
}

# The kernel traces the other processes of its group, and panics if one of them gets CONT.
vm_signal() {
    if [ "$1" = KILL ]; then kill -KILL "-$(cat "v$2.pid")"; else kill "-$1" "$(cat "v$2.pid")"; fi
}

vm_break_disk() {
    vm "$1" "dmsetup load storage --table '$storage_table error'; dmsetup resume --noudevsync --nolockfs storage"
}

vm_limit_disk() {
    if [ "$2" = 0 ]; then action=resume; else action=suspend; fi
    vm "$1" "dmsetup $action --noudevsync --nolockfs storage"
}
