//! `keygen`, `publish` and `install`.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use isopod_base::files::replace;
use isopod_command::{Operands, Parsed, boolean, text};
use isopod_update::{Directory, Source};

use crate::input::{FILE_FLAGS, load};
use crate::recipe::Recipe;
use crate::{Action, image, mirror, say};

pub(crate) static KEYGEN: Action = Action {
    names: &["keygen"],
    usage: "NAME",
    summary: "Create NAME.key and NAME.pub for signing releases",
    operands: Operands::Exactly(1),
    run: |(), flags| keygen(&flags.operands[0]),
    ..Action::DEFAULT
};

pub(crate) static PUBLISH: Action = Action {
    names: &["publish"],
    usage: "--key FILE DIRECTORY IMAGE",
    summary: "Sign a release and push it to a registry",
    flags: &[&[text("key", 'k', "Private key").named("FILE")]],
    operands: Operands::Exactly(2),
    run: |(), flags| {
        let key = String::from_utf8(read_flag(&flags, "key")?)?;
        let release = Directory::open(Path::new(&flags.operands[0]))?;
        say(isopod_update::publish(&release, &flags.operands[1], Some(&key))?)
    },
    ..Action::DEFAULT
};

pub(crate) static INSTALL: Action = Action {
    names: &["install"],
    usage: "[OPTIONS] DISK [DISK]",
    summary: "Install a release on a disk or an image file",
    details: "Two disks become a mirror.",
    examples: &[
        ("install --from release -i host.bu /dev/vda", "Install and provision"),
        ("install /dev/sda /dev/sdb", "Install a mirror from the installer"),
    ],
    flags: &[
        FILE_FLAGS,
        &[
            text("from", ' ', "Directory of the release")
                .named("DIRECTORY")
                .default(image::INSTALLER_RELEASE),
            text("ignition", 'i', "Configuration for the first boot").named("FILE"),
            boolean("wipe", ' ', "Erase a disk that holds data"),
        ],
    ],
    operands: Operands::Between(1, 2),
    run: |(), flags| install(&flags),
    ..Action::DEFAULT
};

fn read_flag(flags: &Parsed, name: &str) -> Result<Vec<u8>> {
    ensure!(flags.given(name), "--{name} is required");
    fs::read(flags.text(name)).with_context(|| format!("cannot read {}", flags.text(name)))
}

fn keygen(name: &str) -> Result<()> {
    let (private, public) = isopod_update::generate_key()?;
    let file = format!("{name}.key");
    let exists = Path::new(&file).try_exists().with_context(|| format!("cannot check {file}"))?;
    ensure!(!exists, "{file} exists already");
    replace(Path::new(&file), private.as_bytes(), 0o600)?;
    Ok(replace(Path::new(&format!("{name}.pub")), public.as_bytes(), 0o644)?)
}

fn install(flags: &Parsed) -> Result<()> {
    let directory = Path::new(flags.get("from").unwrap_or(image::INSTALLER_RELEASE));
    let release = Directory::open(directory)?;
    let config =
        flags.given("ignition").then(|| load(&flags.text("ignition"), flags, true)).transpose()?;
    // In the installer, the machine that runs this command is the one that will boot the disk.
    let boots_with_bios = !flags.given("from") && !Path::new("/sys/firmware/efi").exists();
    ensure!(
        !boots_with_bios || release.bios_loader()?.is_some(),
        "this machine has started without UEFI, which the release needs: build it with --bios"
    );

    let needs_mirror =
        config.as_ref().is_some_and(|document| mirror::is_required_by(&document.config()));
    let config = config.map(|document| document.json().to_string());
    let config = config.as_deref().map(str::as_bytes);
    let wipe = flags.on("wipe");
    if let [one, other] = &flags.operands[..] {
        ensure!(has_mdadm(directory), "a mirror needs mdadm: build with the default packages");
        isopod_update::install_mirror([one, other].map(Path::new), &release, config, wipe)?;
    } else {
        ensure!(!needs_mirror, "the configuration has boot_device.mirror: name both disks");
        isopod_update::install(Path::new(&flags.operands[0]), &release, config, wipe)?;
    }
    let disks = flags.operands.join(" and ");
    say(format_args!("Installed version {} on {disks}.", release.release().version))
}

/// Tests whether a release has mdadm. Only `build.json` tells, and an installation does not need
/// that file. So a release whose `build.json` is missing or unreadable is assumed to have mdadm.
fn has_mdadm(release: &Path) -> bool {
    // An installer has the packages of its release.
    if release == Path::new(image::INSTALLER_RELEASE) {
        return Path::new("/sbin/mdadm").exists();
    }
    Recipe::read(release).map_or(true, |recipe| recipe.components.contains_key("mdadm"))
}
