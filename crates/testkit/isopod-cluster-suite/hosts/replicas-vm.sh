# shellcheck shell=sh
# Emulated machines on the simulated hosts' bridge. DRBD needs a kernel for each node, and only a
# killed emulator loses its page cache. The machine vN is at 192.0.2.10N, and its port is tapN.

# vm_packages DIRECTORY: unpacks Debian's kernel and drbd-utils there. This needs the network.
vm_packages() (
    [ ! -d "$1" ] || exit 0
    rm -rf "$1.new"
    mkdir -p "$1.new"
    cd "$1.new" || exit
    kernel=$(apt-cache depends linux-image-cloud-amd64 | awk '$1 == "Depends:" { print $2; exit }')
    apt-get download -qq "$kernel" drbd-utils
    dpkg-deb -x linux-image-*.deb kernel
    dpkg-deb -x drbd-utils_*.deb utils
    [ -d kernel/lib ] || ln -s usr/lib kernel/lib
    depmod -b kernel "$(ls kernel/lib/modules)"
    mv "$1.new" "$1"
)

# Builds the disk that all machines start from.
vm_image() {
    for folder in bin sbin lib/drbd dev proc sys run tmp etc root var/lib var/log; do mkdir -p "tree/$folder"; done
    cp -a "$VM_PACKAGES/kernel/lib/modules" tree/lib/
    cp /bin/busybox tree/bin/
    for applet in $(busybox --list); do [ -e "tree/bin/$applet" ] || ln -s busybox "tree/bin/$applet"; done
    cp /sbin/mke2fs /sbin/e2fsck /sbin/modprobe tree/sbin/
    find "$VM_PACKAGES/utils" -type f \( -name drbdsetup -o -name drbdmeta \) -exec cp {} tree/sbin/ \;
    find "$VM_PACKAGES/utils" -type f -name drbdsetup-84 -exec cp {} tree/lib/drbd/ \;
    ldd tree/sbin/* | awk '/^\t/ { for (i = 1; i <= NF; i++) if ($i ~ /^\//) print $i }' | sort -u |
        xargs cp -L --parents -t tree
    [ -z "${ISOPOD_BIN:-}" ] || strip -o tree/sbin/isopod "$ISOPOD_BIN"
    ln -s ../run tree/var/run
    ln -s ../run tree/var/lock
    ln -s . tree/usr
    ln -s /proc/mounts tree/etc/mtab
    cp /etc/mke2fs.conf tree/etc/
    echo root:x:0:0::/root:/bin/sh >tree/etc/passwd
    echo nameserver 192.0.2.254 >tree/etc/resolv.conf
    echo '::sysinit:/bin/sh /etc/rc' >tree/etc/inittab
    cat >tree/etc/rc <<END
export PATH=/sbin:/bin HOME=/root
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t devtmpfs dev /dev
mkdir /dev/pts /dev/shm; mount -t devpts devpts /dev/pts
mount -t tmpfs run /run; mount -t cgroup2 cgroup /sys/fs/cgroup; mount --make-rshared /
/sbin/modprobe -a virtio_pci virtio_net overlay br_netfilter
hostname v\$number; printf '%032d\n' \$number >/etc/machine-id
ip link set lo up; ip link set eth0 up
ip address add 192.0.2.10\$number/24 dev eth0; ip route add default via 192.0.2.254
setsid nc -ll -p 23 -e /bin/sh &
[ ! -f /etc/service ] || setsid sh /etc/service >>/var/log/service 2>&1 &
END
    mke2fs -q -t ext4 -d tree base.img 4G
    rm -r tree
}

# vm_on N: powers a machine on.
vm_on() {
    if [ ! -f "v$1.img" ]; then
        qemu-img create -q -f qcow2 -F raw -b base.img "v$1.img"
        ip tuntap add "tap$1" mode tap
        ip link set "tap$1" up master switch
    fi
    # The session gets the weight of the test kit's other machines, since it stands for many daemons.
    setsid sh -c 'echo -10 2>/dev/null >/proc/self/autogroup; exec "$@"' sh \
        qemu-system-x86_64 -M q35 -accel tcg -m 1024 -nodefaults -display none -serial "file:v$1.console" \
        -kernel "$VM_PACKAGES"/kernel/boot/vmlinuz-* -pidfile "v$1.pid" \
        -append "console=ttyS0 quiet root=/dev/nvme0n1 rw rootwait rootflags=noinit_itable init=/bin/init mitigations=off no_timer_check tsc=reliable number=$1" \
        -drive "file=v$1.img,if=none,id=root" -device nvme,drive=root,serial=root \
        -netdev "tap,id=net,ifname=tap$1,script=no,downscript=no" \
        -device "virtio-net-pci,netdev=net,romfile=,mac=02:00:00:00:01:0$1" </dev/null >"v$1.log" 2>&1 &
}

# vm_signal SIGNAL N: KILL cuts the power, STOP pauses the machine and CONT resumes it.
vm_signal() { kill "-$1" "$(cat "v$2.pid")"; }

# vm N SCRIPT: runs a script on a machine.
vm() {
    answer=$(printf '(set -e; %s\n) </dev/null 2>&1; echo "status $?"; exit\n' "$2" |
        socat -t 120 - "TCP:192.0.2.10$1:23,connect-timeout=3") || return
    printf '%s\n' "$answer" | sed '$d'
    [ "${answer##*status }" = 0 ]
}

# vm_cut N [M]: drops a machine's packets to the machine M, or to all machines and hosts.
vm_cut() {
    nft -f - <<END
table bridge partitions {
    chain forward {
        type filter hook forward priority 0
        iifname tap$1 ${2:+oifname tap$2} drop
        oifname tap$1 ${2:+iifname tap$2} drop
    }
}
END
}
