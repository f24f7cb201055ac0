#!/bin/sh
# Builds a stock Debian 12 box in libvirt and in VirtualBox format, and a cloud image.
#
#   stock_box.sh DIRECTORY PUBLIC_KEY_FILE
#
# Leaves libvirt.box, virtualbox.box and cloud.img in DIRECTORY. The guest has ifupdown, netplan and
# NetworkManager. Its file /etc/network-manager-choice names the one that the next boot uses.
set -eu
cd "$1"
key=$2

INITRD=No mmdebstrap --quiet --mode=root --variant=apt --skip=cleanup/reproducible \
    --dpkgopt=force-unsafe-io \
    --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
    --include='systemd-sysv udev dbus kmod iproute2 openssh-server sudo busybox-static' \
    --include='ifupdown isc-dhcp-client netplan.io network-manager cloud-init' \
    --customize-hook='chroot "$1" sh -c "cd /root && apt-get download \
        \$(apt-cache depends linux-image-amd64 | sed -n \"s/.*Depends: //p\")"' \
    bookworm tree

# The cloud kernel lacks e1000. Of the generic one's 400 MB of modules, the box needs these.
dpkg-deb -x tree/root/linux-image-*.deb kernel
rm tree/root/*.deb
release=$(ls kernel/lib/modules)
copy_modules() {
    root=$1
    shift
    for name in "$@"; do
        modprobe -d kernel -S "$release" --show-depends "$name"
    done | sed -n 's|^insmod .*/kernel/\(lib/modules/[^ ]*\).*|\1|p' | awk '!seen[$0]++' |
        while read -r file; do
            install -D -m 644 "kernel/$file" "$root/$file"
            echo "/$file"
        done
}
depmod -b kernel "$release"
copy_modules tree e1000 virtio_net virtio_pci virtiofs button evdev autofs4 \
    vfat nls_cp437 nls_ascii nls_utf8 >/dev/null
cp "kernel/lib/modules/$release"/modules.builtin* "kernel/lib/modules/$release/modules.order" \
    "tree/lib/modules/$release/"
depmod -b tree "$release"

# Debian's own initramfs would triple the time of an emulated boot.
mkdir -p initramfs/dev initramfs/root
cp tree/bin/busybox initramfs/
modules=$(copy_modules initramfs virtio_pci virtio_blk ahci sd_mod crc32c_generic ext4 | xargs)
cat >initramfs/init <<END
#!/busybox sh
/busybox mount -t devtmpfs none /dev
for module in $modules; do /busybox insmod \$module; done
until [ -e /dev/[sv]da2 ]; do /busybox sleep 0.1; done
/busybox mount -t ext4 /dev/[sv]da2 /root
exec /busybox switch_root /root /sbin/init
END
chmod +x initramfs/init
(cd initramfs && find . | cpio --quiet -o -H newc) >initrd

echo bookworm >tree/etc/hostname
echo '127.0.0.1 localhost bookworm' >tree/etc/hosts
echo 'nameserver 10.0.2.3' >tree/etc/resolv.conf
chroot tree useradd --create-home --shell /bin/bash vagrant
echo 'vagrant ALL=(ALL) NOPASSWD:ALL' >tree/etc/sudoers.d/vagrant
echo 'PasswordAuthentication no' >tree/etc/ssh/sshd_config.d/box.conf
install -D -m 600 "$key" tree/home/vagrant/.ssh/authorized_keys
chroot tree chown -R vagrant: /home/vagrant/.ssh

# As in public boxes, ifupdown and netplan configure the first card, and NetworkManager all cards.
echo ifupdown >tree/etc/network-manager-choice
cat >tree/etc/network/interfaces <<END
allow-hotplug enp0s1 enp0s3
iface enp0s1 inet dhcp
iface enp0s3 inet dhcp
END
cat >tree/etc/netplan/box.yaml <<END
network:
  version: 2
  ethernets:
    nat: {match: {macaddress: "52:54:00:12:34:56"}, dhcp4: true}
END
chmod 600 tree/etc/netplan/box.yaml
for pair in ifupdown:ifup@ netplan:systemd-networkd NetworkManager:NetworkManager; do
    mkdir -p "tree/etc/systemd/system/${pair#*:}.service.d"
    printf '[Service]\nExecCondition=+/bin/grep -qx %s /etc/network-manager-choice\nRestart=no\n' \
        "${pair%:*}" >"tree/etc/systemd/system/${pair#*:}.service.d/choice.conf"
done

# Each process costs an emulated guest a noticeable time, so it starts none that it can do without.
chroot tree systemctl --quiet mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer \
    e2scrub_all.timer e2scrub_reap.service fstrim.timer getty.target systemd-networkd.socket \
    systemd-networkd-wait-online.service NetworkManager-wait-online.service modprobe@.service \
    proc-sys-fs-binfmt_misc.automount systemd-binfmt.service systemd-modules-load.service \
    dev-hugepages.mount dev-mqueue.mount sys-kernel-debug.mount sys-kernel-tracing.mount \
    systemd-random-seed.service systemd-update-utmp.service user@.service
find tree/lib/systemd/system-generators -name 'systemd-*' ! -name '*fstab*' -delete
rm tree/lib/udev/rules.d/60-*
mkdir -p tree/etc/systemd/journald.conf.d
printf '[Journal]\nReadKMsg=no\n' >tree/etc/systemd/journald.conf.d/box.conf
touch tree/etc/.updated tree/var/.updated tree/etc/cloud/cloud-init.disabled

# An MBR, SYSLINUX on a FAT partition, and the root file system.
printf 'default a\nlabel a\nkernel kernel\nappend initrd=initrd %s\n' \
    'console=ttyS0 mitigations=off cryptomgr.notests no_timer_check quiet systemd.show_status=1' >syslinux.cfg
mkfs.vfat -C boot.img 32768 >/dev/null
mcopy -i boot.img kernel/boot/vmlinuz-* ::kernel
mcopy -i boot.img initrd syslinux.cfg ::
syslinux boot.img
truncate -s 2G disk
printf '2048,65536,e,*\n67584,,83\n' | sfdisk --quiet disk
dd if=/usr/lib/SYSLINUX/mbr.bin of=disk conv=notrunc status=none
dd if=boot.img of=disk bs=1M seek=1 conv=notrunc status=none
write_root() {
    mke2fs -F -q -t ext4 -d tree -E offset=$((33 << 20)) disk 2000M
}
write_root

qemu-img convert -f raw -O qcow2 disk box.img
echo '{"provider": "libvirt", "format": "qcow2", "virtual_size": 2}' >metadata.json
tar -cf libvirt.box box.img metadata.json

qemu-img convert -f raw -O vmdk disk box-disk001.vmdk
echo '{"provider": "virtualbox"}' >metadata.json
cat >box.ovf <<END
<?xml version="1.0"?>
<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1">
  <References><File ovf:id="file1" ovf:href="box-disk001.vmdk"/></References>
  <DiskSection><Disk ovf:capacity="2147483648" ovf:diskId="vmdisk1" ovf:fileRef="file1"/></DiskSection>
</Envelope>
END
tar -cf virtualbox.box box.ovf box-disk001.vmdk metadata.json

# The cloud image has no user. As in Debian's, cloud-init configures netplan and owns /etc/hosts.
chroot tree userdel vagrant
rm -r tree/home/vagrant tree/etc/sudoers.d/vagrant tree/etc/network/interfaces \
    tree/etc/netplan/box.yaml tree/etc/cloud/cloud-init.disabled
echo netplan >tree/etc/network-manager-choice
cat >tree/etc/cloud/cloud.cfg.d/image.cfg <<END
datasource_list: [NoCloud]
manage_etc_hosts: true
locale: false
resize_rootfs: false
ssh_genkeytypes: [ed25519]
system_info: {network: {renderers: [netplan]}}
END
write_root
qemu-img convert -f raw -O qcow2 disk cloud.img

rm -rf --one-file-system tree kernel initramfs disk boot.img box.img box-disk001.vmdk
