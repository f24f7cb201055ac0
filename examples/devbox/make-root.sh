#!/bin/sh
# Usage: make-root.sh MODULES ARCHIVE [PUBLIC-KEY]
#
# Writes a tiny root file system for `isopod devbox box build`: the host's static BusyBox, dropbear
# and rsync, and drivers from MODULES, the /lib/modules/RELEASE of Debian's cloud kernel.
set -eu
PATH=$PATH:/usr/sbin:/sbin
modules=$1 archive=$(realpath "$2")
key=${3:-}
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
cd "$root"
mkdir -p bin sbin dev proc sys tmp etc/dropbear etc/init.d root home/vagrant/.ssh lib/modules
chmod 755 .
chmod 1777 tmp

cp "$(command -v busybox)" bin/busybox
for applet in $(bin/busybox --list); do [ -e "bin/$applet" ] || ln -s busybox "bin/$applet"; done
ln -s ../bin/busybox sbin/init
for program in $(command -v dropbear) $(command -v rsync); do
    cp "$program" bin/
    ldd "$program" | grep -o '/[^ ]*' | xargs cp -L --parents -t .
done
drivers="virtio_ring virtio virtio_pci_legacy_dev virtio_pci_modern_dev virtio_pci virtio-rng failover net_failover virtio_net fuse virtiofs"
for driver in $drivers; do find "$modules" -name "$driver.ko*" -exec cp {} lib/modules/ \;; done

printf 'root::0:0::/root:/bin/sh\nvagrant:%s:1000:1000::/home/vagrant:/bin/sh\n' "$(openssl passwd -5 vagrant)" >etc/passwd
printf 'root:x:0:\nvagrant:x:1000:\n' >etc/group
echo '127.0.0.1 localhost' >etc/hosts
echo "$key" >home/vagrant/.ssh/authorized_keys

# BusyBox has no sudo. Root has no password here, so its su serves.
rm bin/su
install -m 4755 bin/busybox bin/su
cat >bin/sudo <<'END'
#!/bin/sh
while [ "${1#-}" != "$1" ]; do shift; done
exec /bin/su root -c 'exec "$@"' -- sh "$@"
END
printf '::sysinit:/etc/init.d/rcS\n::respawn:/bin/dropbear -F -R -w\n::shutdown:/bin/umount -a -r\n' >etc/inittab
cat >etc/init.d/rcS <<END
#!/bin/sh
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
mkdir -p /dev/pts
mount -t devpts devpts /dev/pts
for driver in $drivers; do insmod /lib/modules/\$driver.ko*; done
ip link set lo up
ip link set eth0 up
ip addr add 10.0.2.15/24 dev eth0
ip route add default via 10.0.2.2
END
chmod 755 bin/sudo etc/init.d/rcS
tar -cf "$archive" --owner=0 --group=0 --exclude=./home/vagrant .
tar -rf "$archive" --owner=1000 --group=1000 ./home/vagrant
