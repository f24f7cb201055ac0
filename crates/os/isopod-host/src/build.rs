//! `build`: a release of the host OS, and its installer and box.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use isopod_assemble::{Cache, Format, KernelImage, OutputOptions, Outputs, System, canonical_name};
use isopod_base::version::Version;
use isopod_boot_image::{Node, Uki, squashfs};
use isopod_command::{Operands, Parsed, boolean, list, text};
use isopod_linuxkit::Config;
use isopod_update::{Directory, Source};

use crate::apt::{self, Apt, Deb};
use crate::packages::{self, DEFAULT_PACKAGES, NEEDLESS, Role};
use crate::recipe::Recipe;
use crate::{Action, bios, disk_image, fsck, image, preload, say, vagrant_box, warn};

/// The component whose version is the kernel's release, as `uname -r` prints it.
pub(crate) const KERNEL_COMPONENT: &str = "kernel";
/// The directory of apt's lists, in the cache.
const APT_LISTS: &str = "apt-lists";
const SBOM: &str = "sbom.spdx.json";

/// All modules, except the drivers that a server has no use for. They are most of a generic kernel.
const MODULES: [&str; 7] = [
    "*",
    "!drivers/comedi/",
    "!drivers/gpu/",
    "!drivers/media/",
    "!drivers/net/wireless/",
    "!drivers/staging/",
    "!sound/",
];

pub(crate) static BUILD: Action = Action {
    names: &["build"],
    usage: "[OPTIONS] --version VERSION FILE DIRECTORY",
    summary: "Build a release of the host OS from a LinuxKit file",
    details: "A PACKAGE is a .deb file, or a name that this machine's apt downloads. The default packages are\napparmor, bash, cryptsetup-bin, curl, dosfstools, drbd-utils, git, mdadm, openssh-client,\ntzdata and xfsprogs.\n\n--image takes an image's name, an archive from isopod save, or a directory with a compose\nfile or a Dockerfile. Only a directory needs the engine.",
    examples: &[
        (
            "build --version 1.0 --kernel linux-image-cloud-amd64 --iso host.iso host.yml release",
            "Build a release and its installer",
        ),
        (
            "build --version 1.1 --image ./shop --box host.box host.yml release",
            "Add an application's images, and write a box for isopod devbox",
        ),
    ],
    flags: &[&[
        text("version", ' ', "Version: numbers separated by dots"),
        text("kernel", ' ', "Make the file's kernel image from a Debian kernel package")
            .named("PACKAGE"),
        list("module", 'm', "Required modules for --kernel, such as a GPU's driver").named("NAME"),
        list("firmware", ' ', "Debian package with firmware for the kernel's modules")
            .named("PACKAGE"),
        list("microcode", ' ', "Debian package with CPU microcode").named("PACKAGE"),
        list("package", 'p', "Debian package to add; a name brings its dependencies")
            .named("PACKAGE"),
        boolean("minimal", ' ', "Leave out the default packages"),
        boolean("bios", ' ', "Also boot without UEFI, by this machine's GRUB"),
        list("image", ' ', "Container image that hosts load at boot").named("SOURCE"),
        text("iso", ' ', "Also write an installer").named("FILE"),
        text("box", ' ', "Also write a box for isopod devbox").named("FILE"),
        list("disk", ' ', "Also write a disk: .raw, .qcow2, .vhd, .vmdk, or .tar.gz for GCP")
            .named("FILE"),
        text("program", ' ', "isopod binary to include (default: this one)").named("FILE"),
        text("cache", ' ', "Image cache (default: that of isopod assemble)").named("DIR"),
    ]],
    operands: Operands::Exactly(2),
    run: |(), flags| build(&flags),
    ..Action::DEFAULT
};

fn build(flags: &Parsed) -> Result<()> {
    let recipe = Recipe::from_flags(flags)?;
    Prepared::new(&recipe, WithoutApt::Warn)?.write(recipe, Path::new(&flags.operands[1])).map(drop)
}

/// The outcome of a build whose apt cannot supply the default packages.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum WithoutApt {
    /// A machine without a network, or without Debian, can still build a release.
    Warn,
    /// Nobody reads the warnings of a daily rebuild.
    Fail,
}

/// A system with its kernel and packages, before isopod and the host's units are added.
pub(crate) struct Prepared {
    system: System,
    cache: Cache,
    /// The version of each part that is updated from outside.
    pub(crate) components: BTreeMap<String, String>,
}

impl Prepared {
    pub(crate) fn new(recipe: &Recipe, without_apt: WithoutApt) -> Result<Self> {
        let file = &recipe.file;
        let text = isopod_base::text::read(file).with_context(|| format!("cannot read {file}"))?;
        let mut config = Config::default();
        config.append(file, &text)?;

        let cache_directory = cache_directory(recipe)?;
        let mut apt = Apt::new(cache_directory.join(APT_LISTS));
        let cache = Cache::new(cache_directory);
        let kernel = prepare_kernel(recipe, config.kernel.image(), &cache, &mut apt)?;
        let system = System::assemble(&config, &cache)?;

        let mut prepared = Self { system, cache, components: BTreeMap::new() };
        if let Some(release) = prepared.system.root.list("lib/modules").first() {
            let release = String::from_utf8_lossy(release).into_owned();
            prepared.components.insert(KERNEL_COMPONENT.into(), release);
        }
        if recipe.program.is_none() {
            prepared.components.insert("isopod".into(), env!("CARGO_PKG_VERSION").into());
        }
        if let Some(deb) = kernel {
            prepared.record_version(&deb);
        }
        prepared.add_firmware(recipe, &mut apt)?;
        prepared.add_packages(recipe, &mut apt)?;
        if !recipe.minimal {
            prepared.add_default_packages(&mut apt, without_apt)?;
        }
        Ok(prepared)
    }

    fn record_version(&mut self, deb: &Deb) {
        self.components.insert(deb.package.name.clone(), deb.package.version.clone());
    }

    fn add_firmware(&mut self, recipe: &Recipe, apt: &mut Apt) -> Result<()> {
        for source in &recipe.firmware {
            let deb = apt.get(source)?;
            let count = self.system.add_firmware(&deb.bytes).with_context(|| source.clone())?;
            ensure!(
                count > 0,
                "no module of this kernel uses a file of {source}: add its driver with --module"
            );
            self.record_version(&deb);
        }
        for source in &recipe.microcode {
            let deb = apt.get(source)?;
            let has_any = self.system.add_microcode(&deb.bytes).with_context(|| source.clone())?;
            ensure!(has_any, "{source} holds no CPU microcode");
            self.record_version(&deb);
        }
        Ok(())
    }

    fn add_packages(&mut self, recipe: &Recipe, apt: &mut Apt) -> Result<()> {
        let sources = recipe.packages.iter().map(String::as_str);
        let (files, names): (Vec<_>, Vec<_>) = sources.partition(|source| apt::is_file(source));
        for file in files {
            self.install(&apt.get(file)?, Role::Requested)?;
        }
        for deb in apt.get_with_dependencies(&names, &NEEDLESS)? {
            let is_named = names.contains(&deb.package.name.as_str());
            self.install(&deb, if is_named { Role::Requested } else { Role::Dependency })?;
        }
        Ok(())
    }

    fn add_default_packages(&mut self, apt: &mut Apt, without_apt: WithoutApt) -> Result<()> {
        // Only xfs_scrub needs Python and ICU, which are larger than all the rest.
        // A push needs none of Git's Perl scripts, and only a maintainer script of SSH needs passwd.
        let needless = [&NEEDLESS[..], &["python3", "perl", "liberror-perl", "passwd"]].concat();
        let debs = match apt.get_with_dependencies(&DEFAULT_PACKAGES, &needless) {
            Err(error) if without_apt == WithoutApt::Warn => {
                let names = DEFAULT_PACKAGES.join(", ");
                warn(format_args!("the release lacks {names}, as with --minimal: {error:#}"));
                return Ok(());
            }
            outcome => outcome?,
        };

        for deb in debs {
            let name = &deb.package.name;
            // ICU has its version in its package's name, so `needless` cannot list it.
            let is_icu = name.starts_with("libicu");
            let is_installed = self.components.contains_key(name);
            if !is_icu && !is_installed {
                self.install(&deb, Role::Dependency)?;
            }
        }
        Ok(())
    }

    fn install(&mut self, deb: &Deb, role: Role) -> Result<()> {
        if packages::install(&mut self.system.root, deb, role)? {
            self.record_version(deb);
        }
        Ok(())
    }

    /// Writes the release, its installer, its box and its disks. Returns the recipe as it is recorded.
    pub(crate) fn write(self, mut recipe: Recipe, directory: &Path) -> Result<Recipe> {
        let Self { mut system, cache, components } = self;
        let version = &recipe.version;
        let mut apt = Apt::new(cache_directory(&recipe)?.join(APT_LISTS));
        for (name, component_version) in &components {
            system.add_to_sbom(name, component_version)?;
        }

        let bios_loader = recipe.bios.then(|| bios::disk_loader(&system)).transpose()?;
        let program =
            recipe.program.as_ref().map_or_else(std::env::current_exe, |path| Ok(path.into()))?;
        fsck::install(&mut system.root, &mut apt)?;
        image::add_programs(&mut system, &program, version)?;

        let mut root = system.root.clone();
        image::add_host(&mut root)?;
        preload::add_images(&mut root, &recipe.images, &cache)?;
        // The SBOM goes into the root too, so that the release's signature covers it.
        root.insert(format!("usr/share/isopod/{SBOM}"), Node::file(system.sbom.as_str(), 0o644))?;
        let mut release = write_release(&system, &squashfs(&root)?, version, directory, &mut apt)?;
        record_isopod_version(&recipe, &mut release)?;
        release.set_bios_loader(bios_loader.as_deref())?;

        let mut outputs = Outputs::default();
        outputs.add(&directory.join(SBOM), system.sbom.as_bytes())?;
        write_disks(&recipe, &release, &mut outputs)?;
        if let Some(path) = &recipe.iso {
            image::add_installer(&mut system.root, directory)?;
            // The kernel unpacks the installer into a tmpfs by default, which may take only half
            // of the free memory. On a machine with 1 GiB that is too little.
            system.cmdline.push_str(" rootfstype=ramfs");
            write_installer(&recipe, &system, Path::new(path), &mut outputs)?;
        }
        outputs.commit()?;

        let size = isopod_base::units::human_size(release.release().files_size());
        say(format_args!("Built version {version} ({size}) in {}.", directory.display()))?;
        recipe.components = components;
        recipe.write(directory)?;
        Ok(recipe)
    }
}

/// Adds the box and the disks that the recipe asks for. They share one installation.
fn write_disks(recipe: &Recipe, release: &Directory, outputs: &mut Outputs) -> Result<()> {
    if recipe.vagrant_box.is_none() && recipe.disks.is_empty() {
        return Ok(());
    }

    let disk = disk_image::install(release)?;
    if let Some(path) = &recipe.vagrant_box {
        vagrant_box::write(release, &disk, Path::new(path), outputs)?;
    }
    for path in &recipe.disks {
        disk_image::format_of(path)?.write_disk(&disk, Path::new(path), outputs)?;
    }
    Ok(())
}

/// Adds the ISO of a system that holds the installer.
fn write_installer(
    recipe: &Recipe,
    system: &System,
    path: &Path,
    outputs: &mut Outputs,
) -> Result<()> {
    if recipe.bios {
        let iso = bios::installer(system)?;
        outputs.create(path, &|mut file| Ok(file.write_all(&iso)?))?;
    } else {
        Format::Iso.write_main(system, &OutputOptions::default(), path, outputs)?;
    }
    Ok(())
}

/// Records isopod's version in the release. A `--program` that cannot tell it only gets a warning.
fn record_isopod_version(recipe: &Recipe, release: &mut Directory) -> Result<()> {
    match isopod_version(recipe) {
        Ok(version) => release.set_isopod_version(&version)?,
        Err(error) => warn(format_args!("hosts cannot check that a fallback is safe: {error:#}")),
    }
    Ok(())
}

/// Returns the version of the isopod that goes into the release.
fn isopod_version(recipe: &Recipe) -> Result<String> {
    let Some(program) = &recipe.program else { return Ok(isopod_base::version::current().into()) };

    // A bare file name would be looked up in PATH.
    let output = Command::new(std::path::absolute(program)?).arg("--version").output();
    let output = output.with_context(|| format!("cannot run {program}"))?;
    let line = String::from_utf8_lossy(&output.stdout);
    let version = line.split([' ', ',', '\n']).find(|word| Version::parse(word).is_some());
    version.map(String::from).with_context(|| format!("{program} prints no version"))
}

/// Stores the kernel image that `--kernel` asks for, or else checks that an earlier build has stored it.
fn prepare_kernel(
    recipe: &Recipe,
    name: &str,
    cache: &Cache,
    apt: &mut Apt,
) -> Result<Option<Deb>> {
    ensure!(!name.is_empty(), "the configuration needs kernel.image");
    let Some(source) = &recipe.kernel else {
        ensure!(recipe.modules.is_empty(), "--module needs --kernel");
        // Images of these names are never pulled, so `ensure` only looks in the cache.
        let is_local = canonical_name(name)?.starts_with("docker.io/isopod/");
        ensure!(
            !is_local || cache.ensure(name).is_ok(),
            "the kernel image {name} is not in the cache: add --kernel PACKAGE"
        );
        return Ok(None);
    };

    let deb = apt.get_kernel(source)?;
    let required: Vec<_> = recipe.modules.iter().map(String::as_str).collect();
    let kernel = KernelImage::from_deb(&deb.bytes, &required, &MODULES).context(source.clone())?;
    kernel.store(cache, name)?;
    Ok(Some(deb))
}

fn write_release(
    system: &System,
    root: &[u8],
    version: &str,
    path: &Path,
    apt: &mut Apt,
) -> Result<Directory> {
    let architecture = system.architecture.context("a host needs amd64 or arm64")?;
    let mut installed = |path: PathBuf| apt.get_file("systemd-boot-efi", &[path]);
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

fn cache_directory(recipe: &Recipe) -> Result<PathBuf> {
    let variable =
        |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let caches = variable("XDG_CACHE_HOME").or(variable("HOME").map(|home| home.join(".cache")));
    let named = recipe.cache.as_ref().map(PathBuf::from).or(variable("LINUXKIT_CACHE"));
    named
        .or(caches.map(|caches| caches.join("isopod/assemble")))
        .context("HOME is not set: use --cache")
}
