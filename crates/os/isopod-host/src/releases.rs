//! `release`, `keygen`, `publish` and `install`.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use isopod_base::files::replace;
use isopod_boot_image::{Architecture, Uki};
use isopod_command::{Operands, Parsed, boolean, text};
use isopod_update::{Directory, Source};

use crate::input::{FILE_FLAGS, load};
use crate::{Action, say};

pub(crate) static RELEASE: Action = Action {
    names: &["release"],
    usage: "[OPTIONS] DIRECTORY",
    summary: "Pack a root image, a kernel and an initramfs as a release",
    flags: &[&[
        text("version", ' ', "Version: numbers separated by dots"),
        text("root-image", ' ', "Read-only root file system, squashfs or erofs").named("FILE"),
        text("kernel", ' ', "Kernel").named("FILE"),
        text("initrd", ' ', "Initramfs that mounts the root named by roothash=").named("FILE"),
        text("cmdline", ' ', "Kernel command line").default("console=ttyS0"),
    ]],
    operands: Operands::Exactly(1),
    run: |(), flags| release(&flags),
    ..Action::DEFAULT
};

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
    usage: "[OPTIONS] --from DIRECTORY DISK",
    summary: "Install a release on a disk or an image file",
    examples: &[(
        "Install and provision",
        "isopod host install --from release -i host.bu /dev/vda",
    )],
    flags: &[
        FILE_FLAGS,
        &[
            text("from", ' ', "Directory of the release").named("DIRECTORY"),
            text("ignition", 'i', "Configuration for the first boot").named("FILE"),
            boolean("wipe", ' ', "Erase a disk that holds data"),
        ],
    ],
    operands: Operands::Exactly(1),
    run: |(), flags| install(&flags),
    ..Action::DEFAULT
};

fn read_flag(flags: &Parsed, name: &str) -> Result<Vec<u8>> {
    ensure!(flags.given(name), "--{name} is required");
    fs::read(flags.text(name)).with_context(|| format!("cannot read {}", flags.text(name)))
}

fn release(flags: &Parsed) -> Result<()> {
    let architecture =
        if cfg!(target_arch = "aarch64") { Architecture::Arm64 } else { Architecture::Amd64 };
    let installed = |path: std::path::PathBuf| {
        fs::read(&path)
            .with_context(|| format!("cannot read {}: install systemd-boot-efi", path.display()))
    };
    let mut root = read_flag(flags, "root-image")?;
    root.resize(root.len().next_multiple_of(4096), 0);
    // A kernel that panics must reboot, or the loader could never fall back.
    let (version, cmdline) = (flags.text("version"), format!("panic=5 {}", flags.text("cmdline")));
    let kernel = Uki {
        stub: &installed(architecture.installed_stub())?,
        os_release: &format!("ID=isopod\nVERSION_ID={version}\n"),
        cmdline: &cmdline,
        initrd: &read_flag(flags, "initrd")?,
        kernel: &read_flag(flags, "kernel")?,
    };
    let files: [&[u8]; 3] =
        [&root, &kernel.build()?, &installed(architecture.installed_boot_loader())?];
    say(&Directory::create(Path::new(&flags.operands[0]), &version, &cmdline, files)?
        .release()
        .root_hash)
}

fn keygen(name: &str) -> Result<()> {
    let (private, public) = isopod_update::generate_key()?;
    let file = format!("{name}.key");
    ensure!(!Path::new(&file).exists(), "{file} exists already");
    replace(Path::new(&file), private.as_bytes(), 0o600)?;
    Ok(replace(Path::new(&format!("{name}.pub")), public.as_bytes(), 0o644)?)
}

fn install(flags: &Parsed) -> Result<()> {
    ensure!(flags.given("from"), "--from is required");
    let (release, disk) = (Directory::open(Path::new(&flags.text("from")))?, &flags.operands[0]);
    let config =
        flags.given("ignition").then(|| load(&flags.text("ignition"), flags, true)).transpose()?;
    let config = config.map(|document| document.json().to_string());
    isopod_update::install(
        Path::new(disk),
        &release,
        config.as_deref().map(str::as_bytes),
        flags.on("wipe"),
    )?;
    say(format_args!("Installed version {} on {disk}.", release.release().version))
}
