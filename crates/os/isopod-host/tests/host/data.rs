//! `boot` and `repair` on a loop device. No init listens, so the tests read the units it would get.

use anyhow::Result;
use isopod_testkit::{is_root, skip};

use crate::updates::installed;

const CONFIG: &str = r#"{"ignition": {"version": "3.4.0"},
  "passwd": {"users": [{"name": "ada", "sshAuthorizedKeys": ["ssh-ed25519 KEY"]}]},
  "storage": {"files": [{"path": "/var/rows", "contents": {"source": "data:,precious%20rows"}}]}}"#;

/// `boot SCRIPT` boots the disk in a mount namespace, and runs the script on the booted host.
/// `zero BLOCK` overwrites a block of the data partition with zeros.
const MACHINE: &str = r#"
mkdir -p root/var root/run root/sbin root/usr/lib/systemd/system; ln -s var/home root/home; cp /sbin/e2fsck root/sbin
for unit in sshd app; do printf '[Service]\nExecStart=/a\n' >root/usr/lib/systemd/system/$unit.service; done
ln -s "$ISOBOX_BIN" bin/mkfs.ext4; PATH=$PWD/bin:$PATH; export E2FSCK_CONFIG=$PWD/e2fsck.conf
loop=$(losetup --find --partscan --show disk); trap 'losetup -d $loop' EXIT; export data=${loop}p6 host="--root $PWD/root --disk $loop"
# Not every kernel reads a GPT by itself.
partx --update $loop
boot() {
    unshare -m sh -c 'mount -t tmpfs -o size=64m t root/var; mount -t tmpfs t root/run; "$ISOPOD" host boot $host >log 2>&1; eval "$1"' sh "$1"
}
zero() { dd if=/dev/zero of=$data bs=4096 seek=$1 count=1 conv=fsync,nocreat status=none; }
"#;

fn check(test: &str, script: &str, expected: &str) -> Result<()> {
    if !is_root() {
        skip(test, "needs root");
        return Ok(());
    }
    let scratch = installed()?;
    scratch.write("root/boot/isopod/config.ign", CONFIG)?;
    scratch.write("e2fsck.conf", include_str!("../../src/units/e2fsck.conf"))?;
    let output = scratch.script(&format!("{MACHINE}{script}"))?;
    assert!(output == expected, "{output}\nThe last boot:\n{}", scratch.read("log")?);
    Ok(())
}

/// Whatever the block, the host keeps its file system and its logins, and is not provisioned again.
#[test]
fn no_zeroed_block_leads_to_formatting() -> Result<()> {
    let script = r#"
boot 'cat root/var/rows root/etc/ssh/ssh_host_ed25519_key >first'; cp first key; sed -i 's/precious rows//' key
echo '{"ignition": {"version": "3.4.0"}, "storage": {"files": [{"path": "/var/again"}]}}' >root/boot/isopod/config.ign
dd if=$data of=good bs=1M conv=sparse status=none; cp -a root/boot good-boot; uuid=$(blkid -p -s UUID -o value $data)
for block in $(seq 0 15); do
    blkdiscard -q -f $data 2>/dev/null; dd if=good of=$data bs=1M conv=sparse,fsync,nocreat status=none; cp -a good-boot/. root/boot
    zero $block
    boot 'test ! -e root/var/again && test -e root/run/isopod/units/sshd.service.json && cmp key root/etc/ssh/ssh_host_ed25519_key &&
        grep -q KEY root/home/ada/.ssh/authorized_keys.d/*' || { echo "block $block locks out"; cat log; }
    ! grep formatting log
    isopod host repair $host >/dev/null 2>&1
    [ "$(blkid -p -s UUID -o value $data)" = "$uuid" ] || echo "block $block loses the file system"
    debugfs -R 'cat /rows' $data 2>/dev/null | grep -q precious || echo "block $block loses the rows"
done
echo checked
"#;
    check("no_zeroed_block_leads_to_formatting", script, "checked\n")
}

#[test]
fn a_damaged_partition_leaves_only_the_logins_until_it_is_repaired() -> Result<()> {
    let script = r#"
show='ls root/run/isopod/units | xargs; stat -c "%u %a" root/home/ada/.ssh; cat root/var/rows 2>/dev/null; echo'
boot "$show"; zero 0
boot "$show"'; "$ISOPOD" host status --root root 2>&1 | grep -o "without its data partition\|superblock"; "$ISOPOD" host repair $host 2>&1 | tail -n 1'
boot "$show; rm root/var/lib/isopod-host/config.ign"
boot 'grep -o "config.ign is gone" root/run/isopod/host/rescue'
"#;
    let healthy = "app.service.json sshd.service.json\n1000 700\nprecious rows\n";
    let damaged = "docker.service.json sshd.service.json\n1000 700\n\n\
        without its data partition\nsuperblock\nThe data partition is consistent. Reboot to use it.\n";
    let expected = format!("{healthy}{damaged}{healthy}config.ign is gone\n");
    check("a_damaged_partition_leaves_only_the_logins_until_it_is_repaired", script, &expected)
}

#[test]
fn only_the_mark_or_an_interrupted_formatting_leads_to_formatting() -> Result<()> {
    let script = r#"
zero 0; boot 'grep -c formatting log'
: >root/boot/isopod/formatting; boot 'grep -c formatting log; ls root/boot/isopod | grep -c formatting'
: >root/boot/isopod/formatting; boot 'grep -c formatting log; cat root/var/rows'
"#;
    let expected = "0\n1\n0\n0\nprecious rows";
    check("only_the_mark_or_an_interrupted_formatting_leads_to_formatting", script, expected)
}

#[test]
fn a_full_partition_gets_its_reserve() -> Result<()> {
    let script = r#"
export fill='for size in 64M 4M 64K; do while fallocate -l $size root/var/hog$((n += 1)); do :; done; done 2>/dev/null'
write='head -c 8M /dev/zero >root/var/new 2>/dev/null && echo room || echo full; rm root/var/new'
boot "$fill; $write"; boot "$write; rm root/var/hog*"
boot "$fill"'; "$ISOPOD" host status --root root 2>&1 | grep -o "is full"; "$ISOPOD" host repair $host >/dev/null 2>&1; '"$write"
"#;
    check("a_full_partition_gets_its_reserve", script, "full\nroom\nis full\nroom\n")
}

/// `table ARGUMENT...` edits the partition table, and `end` prints the data partition's end in MiB.
const TABLE: &str = r#"
table() { sgdisk "$@" disk >/dev/null; partx --update $loop; }
end() { sgdisk -i 6 disk | awk '/^Last sector/ {print ($3 + 1) / 2048}'; }
start=$(sgdisk -i 6 disk | awk '/^First sector/ {print $3}'); id=$(sgdisk -i 6 disk | awk '/unique GUID/ {print $4}')
"#;

#[test]
fn the_partition_grows_up_to_the_next_one_and_never_shrinks() -> Result<()> {
    let script = r#"
table -a 1 -d 6 -n 6:$start:$((900 * 2048 + 1023)) -u 6:$id -c 6:isopod-data -n 8:$((900 * 2048 + 1024)):+1M
boot true; end
table -d 8 -n 8:1000M:+1M -n 9:1010M:+1M
boot true; end
table -d 8 -d 9
boot 'cat root/var/rows; echo; stat -c %a root/var/tmp root/var/roothome'; end
"#;
    let expected = "900.5\n1000\nprecious rows\n1777\n700\n1023\n";
    let test = "the_partition_grows_up_to_the_next_one_and_never_shrinks";
    check(test, &format!("{TABLE}{script}"), expected)
}

#[test]
fn neither_a_foreign_partition_nor_a_marked_file_system_is_formatted() -> Result<()> {
    let script = r#"
dd if=$data of=mark bs=512 count=1 status=none
table -c 6:theirs; boot 'grep -o "no data partition" root/run/isopod/host/rescue; mountpoint root/var'; cmp -n 512 mark $data
table -c 6:isopod-data; boot 'echo later >root/var/rows'
dd if=mark of=$data conv=fsync,nocreat status=none; boot 'cat root/var/rows'
"#;
    let test = "neither_a_foreign_partition_nor_a_marked_file_system_is_formatted";
    check(test, &format!("{TABLE}{script}"), "no data partition\nroot/var is a mountpoint\nlater\n")
}

#[test]
fn a_boot_checks_the_file_system_and_after_a_failure_leaves_it_to_repair() -> Result<()> {
    let script = r#"
boot true; debugfs -w -R 'ssv state 2' $data >/dev/null 2>&1
boot 'rm root/var/lib/isopod-host/config.ign'; dumpe2fs -h $data 2>/dev/null | sed -n 's/^Filesystem state: *//p'
boot 'ls root/var/rows 2>/dev/null; "$ISOPOD" host repair $host 2>&1 | tail -n 1'
"#;
    let expected = "clean\nThe data partition is consistent. Reboot to use it.\n";
    check("a_boot_checks_the_file_system_and_after_a_failure_leaves_it_to_repair", script, expected)
}
