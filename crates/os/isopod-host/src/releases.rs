//! `build`, `keygen`, `publish` and `install`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_assemble::{Cache, Format, OutputOptions, Outputs, System};
use isopod_base::files::replace;
use isopod_boot_image::{Uki, squashfs};
use isopod_command::{Operands, Parsed, boolean, text};
use isopod_linuxkit::Config;
use isopod_update::{Directory, Source};

use crate::input::{FILE_FLAGS, load};
use crate::{Action, image, say};

pub(crate) static BUILD: Action = Action {
    names: &["build"],
    usage: "[OPTIONS] --version VERSION FILE DIRECTORY",
    summary: "Build a release of the host OS from a LinuxKit file",
    examples: &[(
        "Build a release and its installer",
        "isopod host build --version 1.0 --iso host.iso host.yml release",
    )],
    flags: &[&[
        text("version", ' ', "Version: numbers separated by dots"),
        text("iso", ' ', "Also write an installer").named("FILE"),
        text("cache", ' ', "Image cache (default: that of isopod assemble)").named("DIR"),
    ]],
    operands: Operands::Exactly(2),
    run: |(), flags| build(&flags),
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
    usage: "[OPTIONS] DISK",
    summary: "Install a release on a disk or an image file",
    examples: &[(
        "Install and provision",
        "isopod host install --from release -i host.bu /dev/vda",
    )],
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
    operands: Operands::Exactly(1),
    run: |(), flags| install(&flags),
    ..Action::DEFAULT
};

fn read_flag(flags: &Parsed, name: &str) -> Result<Vec<u8>> {
    ensure!(flags.given(name), "--{name} is required");
    fs::read(flags.text(name)).with_context(|| format!("cannot read {}", flags.text(name)))
}

fn build(flags: &Parsed) -> Result<()> {
    ensure!(flags.given("version"), "--version is required");
    let (file, directory) = (&flags.operands[0], Path::new(&flags.operands[1]));
    let text = fs::read_to_string(file).with_context(|| format!("cannot read {file}"))?;
    let mut config = Config::default();
    config.append(file, &text)?;
    let mut system = System::assemble(&config, &Cache::new(cache_directory(flags)?))?;
    let version = flags.text("version");
    image::add_programs(&mut system, &version)?;
    let architecture = system.architecture.context("a host needs amd64 or arm64")?;
    let installed = |path: PathBuf| {
        fs::read(&path)
            .with_context(|| format!("cannot read {}: install systemd-boot-efi", path.display()))
    };
    // A kernel that panics must reboot, or the loader could never fall back.
    let cmdline = format!("panic=5 {}", system.cmdline);
    let kernel = Uki {
        stub: &installed(architecture.installed_stub())?,
        os_release: &format!("ID=isopod\nVERSION_ID={version}\n"),
        cmdline: &cmdline,
        initrd: &system.early_initrd()?,
        kernel: &system.kernel,
    };
    let mut root = system.root.clone();
    image::add_host(&mut root)?;
    let files: [&[u8]; 3] =
        [&squashfs(&root)?, &kernel.build()?, &installed(architecture.installed_boot_loader())?];
    let release = Directory::create(directory, &version, &cmdline, files)?;
    if flags.given("iso") {
        image::add_installer(&mut system.root, directory)?;
        let mut outputs = Outputs::default();
        Format::Iso.write_main(
            &system,
            &OutputOptions::default(),
            Path::new(&flags.text("iso")),
            &mut outputs,
        )?;
        outputs.commit()?;
    }
    let size =
        isopod_base::units::human_size(release.release().root.size + release.release().kernel.size);
    say(format_args!("Built version {version} ({size}) in {}.", directory.display()))
}

fn cache_directory(flags: &Parsed) -> Result<PathBuf> {
    let variable =
        |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let caches = variable("XDG_CACHE_HOME").or(variable("HOME").map(|home| home.join(".cache")));
    let named = flags.get("cache").map(PathBuf::from).or(variable("LINUXKIT_CACHE"));
    named
        .or(caches.map(|caches| caches.join("isopod/assemble")))
        .context("HOME is not set: use --cache")
}

fn keygen(name: &str) -> Result<()> {
    let (private, public) = isopod_update::generate_key()?;
    let file = format!("{name}.key");
    ensure!(!Path::new(&file).exists(), "{file} exists already");
    replace(Path::new(&file), private.as_bytes(), 0o600)?;
    Ok(replace(Path::new(&format!("{name}.pub")), public.as_bytes(), 0o644)?)
}

fn install(flags: &Parsed) -> Result<()> {
    let (release, disk) = (
        Directory::open(Path::new(flags.get("from").unwrap_or(image::INSTALLER_RELEASE)))?,
        &flags.operands[0],
    );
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
