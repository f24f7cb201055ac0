//! `build --bios`: GRUB from the build machine, for disks and for the installer.

use anyhow::{Context, Result, ensure};
use isopod_assemble::{Format, OutputOptions, System, bios_iso, grub_loader};
use isopod_boot_image::{Architecture, Node, Tree, uki_section};
use isopod_update::{BIOS_DIRECTORY, BIOS_MODULES};

/// Returns the loader of an installed host.
pub(crate) fn disk_loader(system: &System) -> Result<Vec<u8>> {
    ensure!(system.architecture == Some(Architecture::Amd64), "only amd64 machines have a BIOS");
    let prefix = format!("--prefix=(,gpt1)/{BIOS_DIRECTORY}");
    Ok(grub_loader("boot.img", &["--format=i386-pc", &prefix], BIOS_MODULES)?)
}

/// Returns an installer that boots with UEFI and with a BIOS, from a CD or a USB stick.
pub(crate) fn installer(system: &System) -> Result<Vec<u8>> {
    let mut uki = Vec::new();
    Format::Uki.stream(system, &OutputOptions::default(), &mut uki)?;
    let initrd = uki_section(&uki, ".initrd").context("the installer has no initramfs")?;
    let mut esp = Tree::default();
    esp.insert(Architecture::Amd64.default_boot_path(), Node::file(uki.as_slice(), 0o644))?;
    Ok(bios_iso(system, initrd, &esp)?)
}
