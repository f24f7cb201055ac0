#!/bin/sh
# Builds a stock Debian system for a virtual machine.
#
#   debian.sh DIRECTORY ARCHITECTURE SUITE [PACKAGE...]
#
# Leaves in DIRECTORY: root.img (ext4), vmlinuz, and the SSH key that logs in as root and as the
# ordinary user `ann`.
set -eu
out=$1 architecture=$2 suite=$3
shift 3
tree=$out/tree

# The packages' scripts of another architecture run under emulation. A host with systemd has
# registered the emulator. On others the caller has made a user namespace, which gets its own table.
if [ -n "${REGISTER_EMULATOR:-}" ]; then
    mount -t binfmt_misc binfmt_misc /proc/sys/fs/binfmt_misc
    grep '^:' "$REGISTER_EMULATOR" >/proc/sys/fs/binfmt_misc/register
fi

# The kernel boots without an initramfs: it has drivers for ext4 and NVMe.
INITRD=No mmdebstrap --quiet --mode=root --variant=apt --architectures="$architecture" --skip=check/qemu \
    --dpkgopt=force-unsafe-io \
    --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
    --include="linux-image-cloud-$architecture systemd-sysv udev dbus dbus-user-session libpam-systemd" \
    --include="apparmor kmod procps iproute2 openssh-server busybox-static uidmap slirp4netns $*" \
    "$suite" "$tree"

echo debian >"$tree/etc/hostname"
printf '127.0.0.1 localhost debian\n::1 localhost\n' >"$tree/etc/hosts"
[ -L "$tree/etc/resolv.conf" ] || echo 'nameserver 10.0.2.3' >"$tree/etc/resolv.conf"
cat >"$tree/etc/systemd/network/wired.network" <<END
[Match]
Name=en*
[Network]
Address=10.0.2.15/24
Gateway=10.0.2.2
IPv6AcceptRA=no
END
chroot "$tree" systemctl --quiet enable systemd-networkd
# Periodic jobs would take the emulated processor from the test.
chroot "$tree" systemctl --quiet mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer \
    e2scrub_all.timer e2scrub_reap.service fstrim.timer
chroot "$tree" useradd --create-home --shell /bin/bash ann
ssh-keygen -q -t ed25519 -N '' -C test -f "$out/key"
for user in root:/root ann:/home/ann; do
    home=${user#*:}
    install -D -m 600 "$out/key.pub" "$tree$home/.ssh/authorized_keys"
    chroot "$tree" chown -R "${user%:*}:" "$home/.ssh"
done
# Marks the caches as current, or each boot would rebuild them.
touch "$tree/etc/.updated" "$tree/var/.updated"

cp "$tree"/boot/vmlinuz-* "$out/vmlinuz"
mke2fs -q -t ext4 -d "$tree" "$out/root.img" 6G
rm -rf --one-file-system "$tree"
