//! Puts the engine's data on the disk that a configuration gives to Docker or podman.
//!
//! Only the first boot does this. Later, the new mount would hide the containers and volumes that
//! the engine already has.

use std::path::Path;

use anyhow::Result;
use isopod_ignition::{Root, unit_files};
use isopod_ignition_config::Config;
use isopod_systemd::escape_path;

/// The places of the other engines' data, in the order of preference.
pub(crate) const FOREIGN_DIRECTORIES: [&str; 3] =
    ["/var/lib/docker", "/var/lib/containers", "/var/lib/containers/storage"];
const ENGINE_DIRECTORY: &str = "/var/lib/isopod";
const UNITS: &str = "/etc/systemd/system";

/// Returns the mount point that gets the engine's data, unless the configuration places that itself.
pub(crate) fn mount_point(config: &Config) -> Option<&'static str> {
    let own = escape_path(ENGINE_DIRECTORY);
    let is_own_mount = |path: &str| {
        let rest = path.strip_prefix(&format!("{UNITS}/{own}")).unwrap_or_default();
        rest == ".mount"
            || (rest.starts_with('-') && rest.ends_with(".mount") && rest != "-host.mount")
    };
    let mut nodes = config.storage.nodes().map(|(_, node)| node.path.as_str());
    if unit_files(&config.systemd.units).keys().any(|path| is_own_mount(path))
        || nodes.any(|path| is_own_mount(path) || Path::new(path).starts_with(ENGINE_DIRECTORY))
    {
        return None;
    }

    FOREIGN_DIRECTORIES.into_iter().find(|directory| {
        let name = format!("{}.mount", escape_path(directory));
        let mut units = config.systemd.units.iter().filter(|unit| unit.name == name);
        units.any(|unit| unit.enabled == Some(true) && unit.mask != Some(true))
    })
}

/// Writes a unit that binds a directory of that mount over the engine's. The engine requires it.
pub(crate) fn provision(config: &Config, root: &Root) -> Result<()> {
    let Some(directory) = mount_point(config) else { return Ok(()) };
    tracing::info!("the engine keeps its data in {directory}/isopod");

    let name = format!("{}.mount", escape_path(ENGINE_DIRECTORY));
    let unit = format!(
        "[Unit]\nDescription=The engine's data\n\n\
         [Mount]\nWhat={directory}/isopod\nWhere={ENGINE_DIRECTORY}\nType=none\nOptions=bind\n\n\
         [Install]\nWantedBy=local-fs.target\n"
    );
    root.write(&format!("{UNITS}/{name}"), unit.as_bytes(), 0o644)?;

    // Ignition's own preset file is rewritten by each `apply`.
    let preset = format!("{UNITS}-preset/30-isopod-storage.preset");
    Ok(root.write(&preset, format!("enable {name}\n").as_bytes(), 0o644)?)
}

#[cfg(test)]
mod tests {
    use isopod_ignition::read_units;
    use isopod_ignition_config::{NoLocalFiles, parse};

    use super::*;

    fn config(directories: &[&str]) -> Config {
        let entry =
            |path| format!("{{device: {path}, path: {path}, format: xfs, with_mount_unit: true}}");
        let entries = Vec::from_iter(directories.iter().map(entry)).join(", ");
        let text = format!("variant: fcos\nversion: 1.5.0\nstorage: {{filesystems: [{entries}]}}");
        parse(text.as_bytes(), &NoLocalFiles).0.unwrap().config()
    }

    #[test]
    fn a_disk_for_another_engine_gets_the_data_unless_it_has_its_own() {
        for (directories, expected) in [
            (&["/var/lib/containers"][..], Some("/var/lib/containers")),
            (&["/var/lib/containers", "/var/lib/docker"], Some("/var/lib/docker")),
            (&["/var/lib/docker", "/var/lib/isopod/volumes"], None),
            (&["/var/lib/data"], None),
        ] {
            assert_eq!(mount_point(&config(directories)), expected, "{directories:?}");
        }
    }

    #[test]
    fn the_engine_does_not_start_without_that_disk() {
        let scratch = tempfile::tempdir().unwrap();
        let root = Root::new(scratch.path());
        let config = config(&["/var/lib/docker"]);
        for (path, text) in unit_files(&config.systemd.units) {
            root.write(&path, text.as_bytes(), 0o644).unwrap();
        }
        root.write(&format!("{UNITS}/docker.service"), b"[Service]\nExecStart=/a", 0o644).unwrap();

        provision(&config, &root).unwrap();

        let units = isopod_systemd::translate(&read_units(&root).unwrap()).0;
        let [engine, disk, bind] = &units[..] else { panic!("{units:?}") };
        assert!(engine.requires.contains(&bind.name) && bind.requires.contains(&disk.name));
    }
}
