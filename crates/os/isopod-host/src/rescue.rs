//! The ways into a host whose provisioning has failed, or whose data partition is unusable.

use anyhow::Result;
use isopod_ignition::{Existing, Fetcher, write_files};
use isopod_ignition_config::Config;
use isopod_init_config::{
    Command, ENGINE_UNIT, Kind, Output, RUNTIME_UNITS, Request, Restart, Unit,
};

use crate::host::Host;
use crate::{access, data, firewall, getty, network, timesync};

/// Holds the reason why the host runs without its data partition.
pub(crate) const RESCUE_REASON: &str = "/run/isopod/host/rescue";

/// The units that run without the data partition, besides the gettys.
const RESCUE_UNITS: [&str; 5] = [
    "isopod-disks.service",
    "isopod-power-button.service",
    "sshd.service",
    firewall::UNIT,
    timesync::UNIT,
];

const GREETING: &str =
    "echo 'Provisioning failed: see /var/log/host-boot.log. reboot tries again.'; exec sh -l";

/// Starts the console's login and the SSH server from the copy on the ESP, with `/var` in memory.
pub(crate) fn start_without_data(host: &Host, cause: &anyhow::Error) -> Result<()> {
    let reason = format!(
        "the host runs without its data partition, and nothing was erased: {cause:#}. \
         If it is damaged, run isopod host repair; else mount it and correct the cause. Then reboot.\n"
    );
    host.root.write(RESCUE_REASON, reason.as_bytes(), 0o644)?;

    data::unmount_data(host)?;
    data::mount_etc(host)?;
    for outcome in [access::restore(host), host.set_hostname(), network::apply(host)] {
        if let Err(error) = outcome {
            tracing::warn!("{error:#}");
        }
    }

    let mut units = host.translate_units()?;
    units.retain(|unit| {
        RESCUE_UNITS.contains(&unit.name.as_str()) || getty::is_login_unit(&unit.name)
    });
    // The `docker` command starts an engine by itself unless init has the unit. This one fails.
    let engine =
        Unit { requires: vec!["var.mount".into()], ..Unit::new(ENGINE_UNIT, Kind::Oneshot) };
    units.push(engine.into());
    host.install_units(&units)?;
    Ok(host.init()?.send(&Request::Reload).map(drop)?)
}

/// Tests whether the host runs without its data partition.
pub(crate) fn is_active(host: &Host) -> Result<bool> {
    Ok(host.path(RESCUE_REASON)?.exists())
}

/// Starts a root shell on the console, and the SSH server unless the configuration turns it off.
pub(crate) fn start(host: &Host, config: &Config) -> Result<()> {
    let unit = |name: &str, command: [&str; 3]| Unit {
        start: vec![Command::new(command)],
        restart: Restart::Always,
        ..Unit::new(name, Kind::Simple)
    };
    let shell = unit("rescue", ["/bin/sh", "-c", GREETING]);
    let mut units = vec![Unit { output: Output::Terminal, ..shell }];

    // A changed sshd.service may listen elsewhere, so the default one is no substitute for it.
    let is_customized = config.systemd.units.iter().any(|unit| {
        let is_changed = !unit.contents.is_empty() || !unit.dropins.is_empty();
        let is_off = unit.mask == Some(true) || unit.enabled == Some(false);
        unit.name.starts_with("sshd.") && (is_changed || is_off)
    });
    if !is_customized {
        match write_logins(host, config) {
            Ok(()) => units.push(unit("sshd.service", ["/usr/bin/isopod", "host", "sshd"])),
            Err(error) => tracing::warn!("there is no rescue by SSH: {error:#}"),
        }
    }

    for unit in units {
        let path = format!("{RUNTIME_UNITS}/{}.json", unit.name);
        host.root.write(&path, unit.to_json().as_bytes(), 0o600)?;
    }
    Ok(host.init()?.send(&Request::Reload).map(drop)?)
}

/// Writes the accounts, their keys, and the files that restrict their use.
fn write_logins(host: &Host, config: &Config) -> Result<()> {
    let mut logins = Config { passwd: config.passwd.clone(), ..Config::default() };
    let is_policy = |path: &str| path.starts_with("/etc/ssh/") || path.starts_with("/etc/sudoers");
    let files = config.storage.files.iter().filter(|file| is_policy(&file.path));
    logins.storage.files = files.cloned().collect();
    Ok(write_files(&logins, &host.root, &Fetcher::new(&config.ignition)?, Existing::Converge)?)
}
