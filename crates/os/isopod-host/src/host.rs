//! The host's files: the applied configuration, the ESP, the boot disk and init's units.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use isopod_block::devices::Device;
use isopod_command::{Flag, Parsed, text};
use isopod_ignition::{Root, read_units};
use isopod_ignition_config::{Config, Document, parse_ignition};
use isopod_init_config::extended::UnitFile;
use isopod_init_config::{CONTROL_SOCKET, Client, ROOT_DEVICES, RUNTIME_UNITS};
use isopod_systemd::UnitDirectory;
use isopod_update::{KernelArguments, Slots};

use crate::getty;

pub(crate) const ROOT_FLAGS: &[Flag] =
    &[text("root", ' ', "Root directory of the host").named("DIR").default("/")];
pub(crate) const DISK_FLAGS: &[Flag] =
    &[text("disk", ' ', "Boot disk (default: the one that holds the root)").named("DISK")];

/// The applied configuration, with its references merged in. It marks the first boot as done.
pub(crate) const APPLIED_CONFIG: &str = "/var/lib/isopod-host/config.ign";
pub(crate) const PREVIOUS_CONFIG: &str = "/var/lib/isopod-host/previous.ign";
pub(crate) const ESP: &str = "/boot";
/// On a mirror, holds the disk whose ESP is mounted.
pub(crate) const CHOSEN_DISK: &str = "/run/isopod/host/disk";
/// The names of the units that were generated from systemd's, one a line.
const GENERATED_UNITS: &str = "/run/isopod/host/units";

pub(crate) struct Host {
    pub(crate) root: Root,
    disk: Option<PathBuf>,
}

impl Host {
    pub(crate) fn new(flags: &Parsed) -> Self {
        Self { root: Root::new(root_directory(flags)), disk: None }
    }

    pub(crate) fn with_disk(flags: &Parsed) -> Self {
        Self {
            disk: flags.get("disk").filter(|disk| !disk.is_empty()).map(Into::into),
            ..Self::new(flags)
        }
    }

    pub(crate) fn path(&self, path: &str) -> Result<PathBuf> {
        Ok(self.root.follow(path)?)
    }

    /// Tests whether this is the running system, and not a root below a directory.
    pub(crate) fn is_running(&self) -> Result<bool> {
        Ok(self.path("/")? == Path::new("/"))
    }

    /// Has init apply `modules-load.d` and `sysctl.d`. It first read them before `/etc` was mounted.
    pub(crate) fn configure_kernel(&self) -> Result<()> {
        if self.is_running()? {
            let status = std::process::Command::new("/sbin/isopod-init").arg("configure").status();
            if !status.context("cannot run isopod-init")?.success() {
                tracing::warn!("init cannot apply modules-load.d and sysctl.d");
            }
        }
        Ok(())
    }

    pub(crate) fn cmdline(&self) -> Result<String> {
        Ok(self.root.read("/proc/cmdline")?)
    }

    pub(crate) fn disk(&self) -> Result<PathBuf> {
        let chosen = self.root.read(CHOSEN_DISK)?;
        if !chosen.is_empty() {
            return Ok(chosen.into());
        }
        let devices = self.root.read(ROOT_DEVICES)?;
        let from_root = || Some(Device::at(Path::new(devices.lines().next()?))?.disk()?.path());
        self.disk.clone().or_else(from_root).context("this system did not boot from a host disk")
    }

    /// Returns the slots, locked against other changes.
    pub(crate) fn slots(&self) -> Result<Slots> {
        Slots::lock(&self.path(ESP)?, &self.cmdline()?)
            .context("cannot read the host's boot entries")
    }

    /// Changes the slots, on both disks of a mirror.
    pub(crate) fn change_slots<T>(
        &self,
        change: impl FnOnce(&mut Slots) -> Result<T, isopod_update::Error>,
    ) -> Result<T> {
        let outcome = change(&mut self.slots()?)?;
        crate::mirror::synchronize(self);
        Ok(outcome)
    }

    pub(crate) fn init(&self) -> Result<Client> {
        Ok(Client::new(self.path(CONTROL_SOCKET)?))
    }

    pub(crate) fn applied(&self) -> Result<Option<Document>> {
        let text = self.root.read(APPLIED_CONFIG)?;
        if text.is_empty() {
            return Ok(None);
        }
        let document = parse_ignition(text.as_bytes()).0;
        Ok(Some(
            document
                .with_context(|| format!("{APPLIED_CONFIG} is damaged, or from a newer isopod"))?,
        ))
    }

    pub(crate) fn record(&self, path: &str, document: &Document) -> Result<()> {
        Ok(self.root.write(path, format!("{:#}\n", document.json()).as_bytes(), 0o600)?)
    }

    /// Gives the kernel the name in `/etc/hostname`.
    pub(crate) fn set_hostname(&self) -> Result<()> {
        let hostname = self.root.read("/etc/hostname")?;
        if hostname.trim().is_empty() || !self.is_running()? {
            return Ok(());
        }
        rustix::system::sethostname(hostname.trim().as_bytes()).context("cannot set the hostname")
    }

    /// Translates the host's systemd units into init's runtime directory, and returns them.
    pub(crate) fn generate_units(&self) -> Result<Vec<UnitFile>> {
        let units = self.translate_units()?;
        self.install_units(&units)?;
        Ok(units)
    }

    /// Reads the systemd units, with the gettys that this boot's consoles get.
    pub(crate) fn unit_directory(&self) -> Result<UnitDirectory> {
        let mut directory = read_units(&self.root)?;
        getty::add_console_logins(&mut directory, &self.root.read(getty::ACTIVE_CONSOLES)?);
        Ok(directory)
    }

    /// Translates the systemd units, and logs all that is not honoured.
    pub(crate) fn translate_units(&self) -> Result<Vec<UnitFile>> {
        let (units, notes) = isopod_systemd::translate(&self.unit_directory()?);
        notes.iter().for_each(|note| tracing::warn!("{note}"));
        Ok(units)
    }

    /// Replaces the generated units in init's runtime directory.
    pub(crate) fn install_units(&self, units: &[UnitFile]) -> Result<()> {
        let file = |name: &str| format!("{RUNTIME_UNITS}/{name}.json");
        for name in self.root.read(GENERATED_UNITS)?.lines() {
            if !units.iter().any(|unit| unit.name == name)
                && let Err(error) = fs::remove_file(self.path(&file(name))?)
            {
                tracing::warn!(unit = name, "cannot remove the unit, so it may still run: {error}");
            }
        }
        for unit in units {
            self.root.write(&file(&unit.name), unit.to_json().as_bytes(), 0o600)?;
        }
        let names: String = units.iter().map(|unit| format!("{}\n", unit.name)).collect();
        Ok(self.root.write(GENERATED_UNITS, names.as_bytes(), 0o644)?)
    }
}

/// Returns the value of `--root`.
pub(crate) fn root_directory(flags: &Parsed) -> &str {
    flags.get("root").unwrap_or("/")
}

pub(crate) fn kernel_arguments(config: &Config) -> KernelArguments {
    let arguments = config.kernel_arguments.clone();
    KernelArguments { present: arguments.should_exist, absent: arguments.should_not_exist }
}

/// Returns the paths of the files with a suffix, sorted by name. A file in a later directory hides
/// those of its name in earlier ones.
pub(crate) fn drop_ins(root: &Root, directories: &[&str], suffix: &str) -> Result<Vec<String>> {
    let mut paths = std::collections::BTreeMap::new();
    for directory in directories {
        for entry in fs::read_dir(root.follow(directory)?).into_iter().flatten() {
            let name = entry?.file_name().display().to_string();
            if name.ends_with(suffix) {
                paths.insert(name.clone(), format!("{directory}/{name}"));
            }
        }
    }
    Ok(paths.into_values().collect())
}
