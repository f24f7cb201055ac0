//! The Container Device Interface: devices such as `nvidia.com/gpu=0`, which a vendor's specification
//! turns into device nodes, mounts, hooks and variables.
//!
//! A container's record has such a device as a mapping whose host path is the qualified name.

mod edits;
#[cfg(test)]
mod tests;

use crate::error::{Error, Result};
use crate::{DeviceMapping, Resources};
use edits::Edits;
use isopod_oci::runtime::Spec;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The directories of static and of generated specifications.
pub(crate) const DEFAULT_DIRECTORIES: [&str; 2] = ["/etc/cdi", "/var/run/cdi"];

impl DeviceMapping {
    /// Returns the mapping for a CDI device.
    #[must_use]
    pub fn cdi(name: String) -> Self {
        Self { path_on_host: name, ..Self::default() }
    }

    /// Returns the qualified name, if this is a CDI device and not a path.
    #[must_use]
    pub fn cdi_name(&self) -> Option<&str> {
        Some(self.path_on_host.as_str()).filter(|name| is_cdi_name(name))
    }
}

fn is_cdi_name(text: &str) -> bool {
    let kind = text.split_once('=').and_then(|(kind, _)| kind.split_once('/'));
    kind.is_some_and(|(vendor, _)| vendor.starts_with(|c: char| c.is_ascii_alphabetic()))
}

/// One specification file. Unknown fields are errors, since they may be needed for the device to work.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Specification {
    #[serde(rename = "cdiVersion")]
    _version: String,
    kind: String,
    #[serde(default, rename = "annotations")]
    _annotations: BTreeMap<String, String>,
    devices: Vec<Device>,
    /// Applied once if any of the devices is used.
    #[serde(default)]
    container_edits: Edits,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Device {
    name: String,
    #[serde(default, rename = "annotations")]
    _annotations: BTreeMap<String, String>,
    container_edits: Edits,
}

/// The specifications of a host.
#[derive(Default)]
struct Registry {
    /// Each with the number of its directory. Later directories take precedence.
    files: Vec<(usize, PathBuf, Specification)>,
    /// The reasons that files were skipped.
    problems: Vec<String>,
}

/// Applies the container's CDI devices to its runtime configuration.
pub(super) fn inject(
    directories: &[PathBuf],
    resources: &Resources,
    spec: &mut Spec,
) -> Result<()> {
    let names: Vec<&str> = resources.devices.iter().filter_map(DeviceMapping::cdi_name).collect();
    if names.is_empty() {
        return Ok(());
    }

    if directories.is_empty() {
        return Err(Error::invalid("CDI devices are turned off in the engine's settings"));
    }

    // Read at each start: vendors' tools rewrite the files when a driver changes.
    let registry = Registry::read(directories);
    let mut applied = BTreeSet::new();
    for name in names {
        let failed = |reason: String| {
            Error::invalid(format_args!("CDI device injection failed: {name}: {reason}"))
        };
        let (path, file, device) = registry.find(name, directories).map_err(failed)?;
        if applied.insert(path) {
            file.container_edits.apply(spec).map_err(|error| failed(error.full_message()))?;
        }
        device.container_edits.apply(spec).map_err(|error| failed(error.full_message()))?;
    }
    Ok(())
}

/// Returns the qualified names of all devices, in order.
pub(crate) fn device_names(directories: &[PathBuf]) -> Vec<String> {
    let mut names = BTreeSet::new();
    for (_, _, file) in Registry::read(directories).files {
        names.extend(file.devices.iter().map(|device| format!("{}={}", file.kind, device.name)));
    }
    names.into_iter().collect()
}

impl Registry {
    fn read(directories: &[PathBuf]) -> Self {
        let mut registry = Self::default();
        for (priority, directory) in directories.iter().enumerate() {
            let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
            for path in entries.map(|entry| entry.path()).collect::<BTreeSet<_>>() {
                if path
                    .extension()
                    .is_none_or(|extension| extension != "json" && extension != "yaml")
                {
                    continue;
                }
                match read_file(&path) {
                    Ok(file) => registry.files.push((priority, path, file)),
                    Err(reason) => registry.problems.push(format!("{}: {reason}", path.display())),
                }
            }
        }
        registry
    }

    fn find(
        &self,
        name: &str,
        directories: &[PathBuf],
    ) -> Result<(&Path, &Specification, &Device), String> {
        let (kind, device_name) = name.split_once('=').unwrap_or_default();
        let mut matches = self.files.iter().rev().filter_map(|(priority, path, file)| {
            let device = file.devices.iter().find(|device| device.name == device_name)?;
            (file.kind == kind).then_some((priority, path, file, device))
        });

        let Some((priority, path, file, device)) = matches.next() else {
            let searched: Vec<_> =
                directories.iter().map(|path| path.display().to_string()).collect();
            let mut reason = format!("no specification in {} has it", searched.join(" or "));
            if kind == "nvidia.com/gpu" {
                reason += "; `nvidia-ctk cdi generate` writes one";
            }
            reason.extend(self.problems.iter().map(|problem| format!("; skipped {problem}")));
            return Err(reason);
        };
        match matches.next() {
            Some((same, other, ..)) if same == priority => {
                Err(format!("both {} and {} define it", other.display(), path.display()))
            }
            _ => Ok((path, file, device)),
        }
    }
}

/// JSON is YAML, so one parser reads both.
fn read_file(path: &Path) -> Result<Specification, String> {
    let text = isopod_base::text::read(path).map_err(|error| error.to_string())?;
    isopod_yaml::from_str(&text).map_err(|error| error.to_string())
}
