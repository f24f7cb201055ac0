//! A mirror's boot files, on image files with directories for their ESPs.

use anyhow::Result;
use isopod_update::{KernelArguments, Slots, copy_esp, copy_slots, read_entries};

use crate::Scratch;
use crate::updates::release;

const MIRRORED: &str =
    "{variant: fcos, version: 1.5.0, boot_device: {mirror: {devices: [/dev/sda, /dev/sdb]}}}";

#[test]
fn a_mirror_needs_two_disks_that_may_both_be_erased() -> Result<()> {
    let scratch = Scratch::new()?;
    release(&scratch, 1)?;
    scratch.write("host.bu", MIRRORED)?;
    scratch.script("truncate -s 1G one other; echo precious >used; ln one alias")?;

    for (disks, expected) in [
        ("one", "name both disks"),
        ("one alias", "two different disks"),
        ("one used", "used holds data"),
        ("--wipe one used", "too small"),
    ] {
        scratch.refuses(&format!("host install --from v1 -i host.bu {disks}"), expected)?;
    }
    // No refusal has touched the first disk.
    scratch.run("host install --from v1 -i host.bu one other").map(drop)
}

#[test]
fn a_disk_that_has_missed_two_updates_catches_up() -> Result<()> {
    let scratch = Scratch::new()?;
    release(&scratch, 1)?;
    scratch.script(
        "truncate -s 1G one other; isopod host install --from v1 one other
        for disk in one other; do mkdir $disk.esp; mcopy -s -i $disk@@1M '::*' $disk.esp; done
        echo secret >other.esp/isopod/config.ign",
    )?;
    let [esp, other_esp] = ["one.esp", "other.esp"].map(|name| scratch.path(name));
    let disks = ["one", "other"].map(|name| scratch.path(name));

    let booted = || Slots::read(&esp, &read_entries(&esp)?[0].options);
    for version in [2, 3] {
        booted()?.stage(&disks[0], &release(&scratch, version)?, &KernelArguments::default())?;
        booted()?.confirm()?;
    }
    assert!(copy_esp(&esp, &other_esp)?);
    copy_slots(&esp, &disks)?;
    assert!(!copy_esp(&esp, &other_esp)?);

    let compare = "diff -r one.esp other.esp
        for number in 2 3 4 5; do
            [ \"$(sgdisk -i $number one)\" = \"$(sgdisk -i $number other)\" ] || echo $number differs
            cmp -n 8192 -i $(sgdisk -i $number one | awk '/^First sector/ {print $3 * 512}') one other
        done; echo compared";
    assert_eq!(scratch.script(compare)?, "compared\n");
    Ok(())
}
