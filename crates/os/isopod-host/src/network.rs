//! Static network settings from networkd's and NetworkManager's files, handed to init.

use anyhow::Result;
use isopod_ignition::Root;
use isopod_init_config::network::{DeviceKind, NETWORK_SETTINGS, Settings};
use isopod_init_config::pattern::matches;
use isopod_init_config::{NETWORK_UNIT, Request};
use isopod_systemd::read_network;

use crate::host::{Host, drop_ins};
use crate::lint::Finding;

/// The starts of the kernel's names for Ethernet devices, and of those of udev's that init knows.
const NAME_PREFIXES: [&str; 6] = ["eth", "eno", "ens", "enp", "enP", "enx"];

/// The directory of NetworkManager's keyfiles.
pub(crate) const KEYFILES: &str = "/etc/NetworkManager/system-connections";

/// Returns the paths and texts of the network files, in their order of precedence.
pub(crate) fn files(root: &Root) -> Result<Vec<(String, String)>> {
    let mut files = Vec::new();
    for (directory, suffix) in [
        ("/etc/systemd/network", ".netdev"),
        ("/etc/systemd/network", ".network"),
        (KEYFILES, ".nmconnection"),
    ] {
        for file in drop_ins(root, &[directory], suffix)? {
            let text = root.read(&file)?;
            files.extend((!text.trim().is_empty()).then_some((file, text)));
        }
    }
    Ok(files)
}

/// Returns the settings, and the parts of the files that are not honoured.
pub(crate) fn read(root: &Root) -> Result<(Settings, Vec<Finding>)> {
    let (settings, mut notes) = read_network(&files(root)?);

    let can_match = |pattern: &String| {
        let mut created = settings.devices.iter().map(|device| device.name.as_str());
        NAME_PREFIXES.iter().any(|prefix| pattern.starts_with(prefix))
            || ["eth0", "ens3"].iter().any(|name| matches(pattern, name))
            || created.any(|name| matches(pattern, name))
    };
    let mut unmatched = Vec::new();
    for interface in settings.profiles.iter().map(|profile| &profile.interface) {
        if !interface.names.is_empty() && !interface.names.iter().any(can_match) {
            unmatched.push((&interface.source, "it"));
        }
    }
    for device in &settings.devices {
        if matches!(&device.kind, DeviceKind::Vlan { parent: Some(name), .. } if !can_match(name)) {
            unmatched.push((&device.source, "its parent"));
        }
    }
    notes.extend(unmatched.into_iter().map(|(file, subject)| {
        (file.clone(), format!("{subject} matches no device: use a name like eth0 or enp1s0"))
    }));

    let findings = notes.into_iter().map(|(file, message)| Finding { file, message }).collect();
    Ok((settings, findings))
}

/// Restarts init's `network` unit with the settings, if there are any.
pub(crate) fn apply(host: &Host) -> Result<()> {
    let (settings, findings) = read(&host.root)?;
    findings.iter().for_each(|finding| tracing::warn!("{finding}"));
    if settings == Settings::default() {
        return Ok(());
    }
    restart_with(host, &settings)
}

/// Restarts init's `network` unit with the files as they are now.
pub(crate) fn restart(host: &Host) -> Result<()> {
    restart_with(host, &read(&host.root)?.0)
}

fn restart_with(host: &Host, settings: &Settings) -> Result<()> {
    host.root.write(NETWORK_SETTINGS, &serde_json::to_vec(settings)?, 0o644)?;
    // The restart then waits for the new addresses. The file is missing if the unit never was ready.
    std::fs::remove_file(host.path(isopod_init_config::network::READY_FILE)?).ok();
    // With `isopod.dhcp=off`, the unit has a process only once init has seen the file.
    host.init()?.send(&Request::Reload)?;
    Ok(host.init()?.send(&Request::Restart(NETWORK_UNIT.into())).map(drop)?)
}
