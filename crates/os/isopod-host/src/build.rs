//! `build`: a release of the host OS, and its installer and box.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_assemble::{
    Cache, DEFAULT_MODULES, Format, KernelImage, OutputOptions, Outputs, System, canonical_name,
};
use isopod_boot_image::{Uki, squashfs};
use isopod_command::{Operands, Parsed, boolean, list, text};
use isopod_linuxkit::Config;
use isopod_update::{Directory, Source};

use crate::{Action, bios, image, preload, say, vagrant_box};

/// The modules for the networks of the host, containers and pods, and for synced folders.
const NETWORK_MODULES: &str = "nf_tables nft_* nf_log_syslog nf_nat nf_conntrack_netlink br_netfilter vxlan \
    wireguard macvlan bonding 8021q virtiofs";
/// The drivers of common disks, keyboards and network cards. Cloud kernels lack most of them.
const HARDWARE_MODULES: &str = "ahci ata_piix megaraid_sas mpt3sas xhci_pci ehci_pci usb_storage \
    uas usbhid hid_generic e1000 e1000e igb igc ixgbe i40e r8169 tg3 vmxnet3 xen_blkfront xen_netfront";
/// The drivers of the power button, by ACPI or by a GPIO line, and the CPU frequency governors.
const POWER_MODULES: &str = "button evdev gpio_keys cpufreq_*";
/// The drivers of common watchdogs, and of the buses that Intel's is found through.
const WATCHDOG_MODULES: &str =
    "i6300esb iTCO_wdt i2c_i801 lpc_ich sbsa_gwdt softdog sp5100_tco wdat_wdt xen_wdt";

pub(crate) static BUILD: Action = Action {
    names: &["build"],
    usage: "[OPTIONS] --version VERSION FILE DIRECTORY",
    summary: "Build a release of the host OS from a LinuxKit file",
    details: "--image takes an image's name, an archive from isopod save, or a directory with a compose\nfile or a Dockerfile. Only a directory needs the engine.",
    examples: &[
        (
            "Build a release and its installer",
            "isopod host build --version 1.0 --kernel linux-image.deb --iso host.iso host.yml release",
        ),
        (
            "Add an application's images, and write a box for isopod devbox",
            "isopod host build --version 1.1 --image ./shop --box host.box host.yml release",
        ),
    ],
    flags: &[&[
        text("version", ' ', "Version: numbers separated by dots"),
        text("kernel", ' ', "Make the file's kernel image from a Debian kernel package")
            .named("PACKAGE"),
        list("module", 'm', "Additional modules for --kernel: names or patterns").named("NAME"),
        list("firmware", ' ', "Debian package with firmware for the kernel's modules")
            .named("PACKAGE"),
        boolean("bios", ' ', "Also boot without UEFI, by this machine's GRUB"),
        list("image", ' ', "Container image that hosts load at boot").named("SOURCE"),
        text("iso", ' ', "Also write an installer").named("FILE"),
        text("box", ' ', "Also write a box for isopod devbox").named("FILE"),
        text("program", ' ', "isopod binary to include (default: this one)").named("FILE"),
        text("cache", ' ', "Image cache (default: that of isopod assemble)").named("DIR"),
    ]],
    operands: Operands::Exactly(2),
    run: |(), flags| build(&flags),
    ..Action::DEFAULT
};

fn build(flags: &Parsed) -> Result<()> {
    let version = flags.get("version").context("--version is required")?;
    let file = &flags.operands[0];
    let directory = Path::new(&flags.operands[1]);
    let text = fs::read_to_string(file).with_context(|| format!("cannot read {file}"))?;
    let mut config = Config::default();
    config.append(file, &text)?;
    let cache = Cache::new(cache_directory(flags)?);
    prepare_kernel(flags, config.kernel.image(), &cache)?;
    let mut system = System::assemble(&config, &cache)?;
    for package in flags.list("firmware") {
        let deb = fs::read(package).with_context(|| format!("cannot read {package}"))?;
        let count = system.add_firmware(&deb).with_context(|| package.to_owned())?;
        ensure!(
            count > 0,
            "no module of this kernel uses a file of {package}: add its driver with --module"
        );
    }
    let bios_loader = flags.on("bios").then(|| bios::disk_loader(&system)).transpose()?;
    let program = flags.get("program").map_or_else(std::env::current_exe, |it| Ok(it.into()))?;
    image::add_programs(&mut system, &program, version)?;
    let mut root = system.root.clone();
    image::add_host(&mut root)?;
    preload::add_images(&mut root, flags.list("image"), &cache)?;
    let release = write_release(&system, &squashfs(&root)?, version, directory)?;
    release.set_bios_loader(bios_loader.as_deref())?;
    let mut outputs = Outputs::default();
    if let Some(path) = flags.get("box") {
        vagrant_box::write(&release, Path::new(path), &mut outputs)?;
    }
    if let Some(path) = flags.get("iso") {
        image::add_installer(&mut system.root, directory)?;
        if bios_loader.is_some() {
            let iso = bios::installer(&system)?;
            outputs.create(path.as_ref(), &|mut file| Ok(file.write_all(&iso)?))?;
        } else {
            Format::Iso.write_main(
                &system,
                &OutputOptions::default(),
                path.as_ref(),
                &mut outputs,
            )?;
        }
    }
    outputs.commit()?;
    let size = release.release().files_size();
    let size = isopod_base::units::human_size(size);
    say(format_args!("Built version {version} ({size}) in {}.", directory.display()))
}

/// Stores the kernel image that `--kernel` asks for, or checks that an earlier build has.
fn prepare_kernel(flags: &Parsed, name: &str, cache: &Cache) -> Result<()> {
    ensure!(!name.is_empty(), "the configuration needs kernel.image");
    let Some(package) = flags.get("kernel") else {
        ensure!(!flags.given("module"), "--module needs --kernel");
        let is_local = canonical_name(name)?.starts_with("docker.io/isopod/");
        ensure!(
            !is_local || cache.ensure(name).is_ok(),
            "the kernel image {name} is not in the cache: add --kernel PACKAGE.deb"
        );
        return Ok(());
    };
    let deb = fs::read(package).with_context(|| format!("cannot read {package}"))?;
    let required: Vec<_> = flags.list("module").iter().flat_map(|it| it.split(',')).collect();
    let lists =
        [DEFAULT_MODULES, NETWORK_MODULES, HARDWARE_MODULES, POWER_MODULES, WATCHDOG_MODULES];
    let optional: Vec<_> = lists.iter().flat_map(|names| names.split(' ')).collect();
    let kernel = KernelImage::from_deb(&deb, &required, &optional).context(package.to_owned())?;
    Ok(kernel.store(cache, name)?)
}

fn write_release(system: &System, root: &[u8], version: &str, path: &Path) -> Result<Directory> {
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
    let loader = installed(architecture.installed_boot_loader())?;
    Ok(Directory::create(path, version, &cmdline, [root, &kernel.build()?, &loader])?)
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
