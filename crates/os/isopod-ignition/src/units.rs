//! Unit files, masks and presets in a root: written as Ignition does, and read back.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use isopod_base::files::FileError;
use isopod_ignition_config::Unit;
use isopod_systemd::{Entry, UnitDirectory, quadlet_service, split_instance};

use crate::Result;
use crate::root::{Root, create_parents};

const UNITS: &str = "/etc/systemd/system";
const QUADLETS: &str = "/etc/containers/systemd";
const PRESET: &str = "/etc/systemd/system-preset/20-ignition.preset";

/// Returns the unit files, drop-ins and the preset file of these units, by absolute path.
pub fn unit_files(units: &[Unit]) -> BTreeMap<String, String> {
    let mut files = BTreeMap::new();
    let mut presets = BTreeMap::new();
    for unit in units {
        if !unit.contents.is_empty() && unit.mask != Some(true) {
            files.insert(format!("{UNITS}/{}", unit.name), unit.contents.clone());
        }
        for dropin in &unit.dropins {
            let path = format!("{UNITS}/{}.d/{}", unit.name, dropin.name);
            files.extend(dropin.contents.clone().map(|contents| (path, contents)));
        }
        if let Some(enabled) = unit.enabled {
            let (name, instance) = split_instance(&unit.name).unwrap_or((unit.name.clone(), ""));
            let verb = if enabled { "enable" } else { "disable" };
            let line = presets.entry((name.clone(), verb)).or_insert(format!("{verb} {name}"));
            *line = format!("{line} {instance}").trim_end().to_owned();
        }
    }
    if !presets.is_empty() {
        files.insert(PRESET.into(), presets.into_values().map(|line| line + "\n").collect());
    }
    files
}

pub(crate) fn write(units: &[Unit], root: &Root) -> Result<()> {
    for (path, contents) in unit_files(units) {
        root.write(&path, contents.as_bytes(), 0o644)?;
    }
    for unit in units {
        let place = root.join(&format!("{UNITS}/{}", unit.name))?;
        let Some(mask) = unit.mask.filter(|&mask| mask != is_masked(&place)) else { continue };
        if place.symlink_metadata().is_ok() {
            fs::remove_file(&place).map_err(FileError::at("remove", &place))?;
        }
        if mask {
            create_parents(&place)?;
            std::os::unix::fs::symlink("/dev/null", &place)
                .map_err(FileError::at("mask", &place))?;
        }
    }
    Ok(())
}

fn is_masked(place: &Path) -> bool {
    fs::read_link(place).is_ok_and(|target| target == Path::new("/dev/null"))
}

/// Reads a root's units, Quadlet files and presets. Those in `/etc` replace those in `/usr/lib`.
pub fn read_units(root: &Root) -> Result<UnitDirectory> {
    let names = |path: &str| -> Result<Vec<String>> {
        let entries = fs::read_dir(root.follow(path)?).into_iter().flatten().flatten();
        Ok(entries.filter_map(|entry| entry.file_name().into_string().ok()).collect())
    };
    let mut directory = UnitDirectory::default();
    let mut presets = BTreeMap::new();
    for base in ["/usr/lib/systemd/system", QUADLETS, UNITS] {
        for name in names(base)? {
            if base == QUADLETS && quadlet_service(name.trim_end_matches(".d")).is_none() {
                continue;
            }
            let mut files = vec![name.clone()];
            if root.follow(&format!("{base}/{name}"))?.is_dir() {
                let children = names(&format!("{base}/{name}"))?;
                files = children.iter().map(|child| format!("{name}/{child}")).collect();
            }
            for file in files {
                let path = format!("{base}/{file}");
                let is_masked = is_masked(&root.join(&path)?);
                let entry = if is_masked { Entry::Masked } else { Entry::File(root.read(&path)?) };
                directory.entries.insert(file, entry);
            }
        }
        for name in names(&format!("{base}-preset"))? {
            presets.insert(name.clone(), root.read(&format!("{base}-preset/{name}"))? + "\n");
        }
    }
    directory.presets = presets.into_values().collect();
    directory.hostname = root.read("/etc/hostname")?.trim().into();
    directory.machine_id = root.read("/etc/machine-id")?.trim().into();
    Ok(directory)
}
