//! A host with a damaged or full disk, and one with a release that has no network.

use anyhow::{Result, ensure};

use super::{Firmware, Guest};

const ROWS: &str = "    - {path: /var/db/rows, contents: {inline: precious}}\n";

/// Saves a block of the data partition and zeroes it, after restoring the previous one.
const ZERO_BLOCK: &str = r#"
start=$(($(sgdisk -i 6 disk | awk '/^First sector/ {print $3}') / 8))
[ $block = 0 ] || dd if=saved of=disk bs=4096 seek=$((start + block - 1)) conv=notrunc
dd if=disk of=saved bs=4096 skip=$((start + block)) count=1
dd if=/dev/zero of=disk bs=4096 seek=$((start + block)) count=1 conv=notrunc"#;

/// Repairs the partition if the host runs without it, and prints the rows, wherever they are then.
const RECOVER: &str = "
if [ -e /run/isopod/host/rescue ]; then
    isopod host repair >/dev/null 2>&1 && mount /dev/vda6 /var/mnt
fi
find /var/ -type f -size 1 -exec grep -hx precious {} +";

/// Makes a second copy of the rows. Its inode is in another block, so no zeroed block holds both.
const COPY_ROWS: &str =
    "mkdir /var/late; cd /var/late; touch $(seq 40); cp /var/db/rows . && echo copied";

#[test]
fn no_zeroed_block_leads_to_formatting() -> Result<()> {
    let guest = Guest::new(Firmware::Uefi)?;
    guest.install("disk", ROWS)?;
    let machine = guest.power_on([guest.disk("disk")])?;
    guest.expect("cat /var/db/rows", "precious")?;
    guest.check(COPY_ROWS, "copied")?;
    let signature = guest.ssh("root", "blkid /dev/vda6")?;
    assert!(signature.contains("UUID="), "{signature}");
    guest.power_off(machine)?;

    for block in 0..16 {
        guest.prepare(&format!("block={block}{ZERO_BLOCK}"))?;
        let _machine = guest.power_on([guest.disk("disk").discarding_writes()])?;
        // SSH also checks that the host's key is the same.
        guest.expect("id", "uid=0")?;
        if block == 0 {
            guest.check("isopod host status", "runs without its data partition")?;
            guest.check("docker ps", "requires var.mount")?;
            guest.expect("systemctl is-active console-getty | grep -c '^active'", "1")?;
        }

        guest.check(RECOVER, "precious")?;
        guest.check("blkid /dev/vda6", &signature)?;
        ensure!(!guest.console().contains("formatting"), "block {block}: {}", guest.console());
    }
    Ok(())
}

/// A container that fills a volume, as root does, to the last block.
const FILL: &str = "tar c -C / bin/isobox | docker import - box
docker run --rm --network none -v hog:/hog box /bin/isobox sh -c 'for size in 256M 16M 1M 64K 4K; do
    while /bin/isobox fallocate -l $size /hog/$((n += 1)); do :; done; done' 2>/dev/null
isopod host status";

#[test]
fn a_host_survives_a_full_disk_and_a_release_without_its_network_driver() -> Result<()> {
    let guest = Guest::new(Firmware::Uefi)?;
    guest.install("disk", ROWS)?;
    let _machine = guest.power_on([guest.disk("disk")])?;
    let (_registry, address) = guest.scratch.registry()?;
    let update = guest.publish(&address, 2, "module_blacklist=virtio_net")?;

    guest.expect("docker info --format 'up {{.Containers}}'", "up 0")?;
    guest.ssh("root", "sed -i s/10m/20s/ /etc/isopod/host.yaml")?;
    guest.check(FILL, "the data partition is full")?;
    guest.ssh("root", "touch /run/before; reboot")?;
    guest
        .expect("test ! -e /run/before && docker volume ls --format 'has {{.Name}}'", "has hog")?;
    guest.check("docker container prune -f; docker volume rm hog && echo freed", "freed")?;

    guest.check(&update, "The next boot uses version 2")?;
    guest.ssh("root", "reboot")?;
    guest.expect("isopod host status", "A 1 good yes yes B 2 rejected no no")?;
    assert!(guest.console().contains("eth0 lacks its address"), "{}", guest.console());
    guest.check("cat /var/db/rows", "precious")
}

/// Changes the logins, and returns as soon as the host has saved them on the ESP.
const ADD_LOGIN: &str = "echo '# newcomer' >>/etc/hosts
until grep -q newcomer /boot/isopod/access-1.tar; do sleep 0.2; done; sleep 1; echo saved";

/// Reads the saved logins from the disk of a machine that is off.
const READ_LOGINS: &str = "mtype -i disk@@1M ::isopod/access-1.tar | grep -q newcomer";

/// Leaves a kernel whose directory entry is on the disk, and whose clusters are free.
const TEAR_KERNEL: &str = "
field() { od -An -tu$2 -j $((1048576 + $1)) -N $2 disk; }
table=$(field 22 2); [ $table -gt 0 ] || table=$(field 36 4)
dd if=disk of=tables skip=2048 count=$(($(field 14 2) + 2 * table))
head -c 1M /dev/zero | mcopy -i disk@@1M - ::isopod/b.efi
dd if=tables of=disk seek=2048 conv=notrunc";

#[test]
fn power_cuts_leave_an_esp_that_takes_updates() -> Result<()> {
    let guest = Guest::new(Firmware::Uefi)?;
    guest.install("disk", ROWS)?;
    let machine = guest.power_on([guest.disk("disk")])?;
    guest.expect("ls /boot/isopod", "access-1.tar")?;
    guest.check(ADD_LOGIN, "saved")?;
    drop(machine);
    guest.prepare(READ_LOGINS)?;

    guest.prepare(TEAR_KERNEL)?;
    let _machine = guest.power_on([guest.disk("disk")])?;
    let (_registry, address) = guest.scratch.registry()?;
    let update = guest.publish(&address, 2, "")?;
    guest.expect("isopod host status", "A 1 good yes yes")?;
    guest.check(&update, "The next boot uses version 2")
}
