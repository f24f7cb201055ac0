//! `build --bios`: GRUB from the build machine, for disks and for the installer.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use isopod_assemble::{Format, OutputOptions, System};
use isopod_boot_image::{Architecture, Node, Tree, fat, fat_size, grub, hybrid_iso, uki_section};
use isopod_update::{BIOS_DIRECTORY, BIOS_MODULES};

const GRUB_DIRECTORY: &str = "/usr/lib/grub/i386-pc";
const HINT: &str = "--bios needs Debian's grub-common and grub-pc-bin";

/// Returns the loader of an installed host.
pub(crate) fn disk_loader(system: &System) -> Result<Vec<u8>> {
    ensure!(system.architecture == Some(Architecture::Amd64), "only amd64 machines have a BIOS");
    let prefix = format!("--prefix=(,gpt1)/{BIOS_DIRECTORY}");
    loader("boot.img", &["--format=i386-pc", &prefix], BIOS_MODULES)
}

/// Returns an installer that boots with UEFI and with a BIOS, from a CD or a USB stick.
pub(crate) fn installer(system: &System) -> Result<Vec<u8>> {
    let mut uki = Vec::new();
    Format::Uki.stream(system, &OutputOptions::default(), &mut uki)?;
    let initrd = uki_section(&uki, ".initrd").context("the installer has no initramfs")?;
    let mut esp = Tree::default();
    esp.insert(Architecture::Amd64.default_boot_path(), Node::file(uki.as_slice(), 0o644))?;
    let esp = fat(&esp, "ESP", fat_size(&esp))?.to_vec();

    let script = tempfile::NamedTempFile::new()?;
    let arguments = grub::arguments(&system.cmdline);
    std::fs::write(&script, format!("linux /kernel.img {arguments}\ninitrd /initrd.img\nboot\n"))?;
    let config = format!("--config={}", script.path().display());
    let options = ["--format=i386-pc-eltorito", "--prefix=/", &config];
    let loader = loader("boot_hybrid.img", &options, "biosdisk iso9660 linux")?;

    let files = [("kernel.img", system.kernel.as_slice()), ("initrd.img", initrd)];
    Ok(hybrid_iso("ISOPOD", &esp, &loader, &files)?)
}

/// Returns a boot sector, followed by a core image that has these modules.
fn loader(boot_sector: &str, options: &[&str], modules: &str) -> Result<Vec<u8>> {
    let path = Path::new(GRUB_DIRECTORY).join(boot_sector);
    let boot_sector =
        std::fs::read(&path).with_context(|| format!("cannot read {}: {HINT}", path.display()))?;

    // grub-mkimage syncs its output, which fails on a pipe.
    let core = tempfile::NamedTempFile::new()?;
    let mut command = Command::new("grub-mkimage");
    command.arg("--output").arg(core.path());
    command.args(["--directory", GRUB_DIRECTORY]).args(options).args(modules.split(' '));
    let output = command.output().with_context(|| format!("cannot run grub-mkimage: {HINT}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "grub-mkimage failed: {}", errors.trim());
    Ok([boot_sector, std::fs::read(&core)?].concat())
}
