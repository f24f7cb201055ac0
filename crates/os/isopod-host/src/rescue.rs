//! The ways into a host whose provisioning has failed: the console, and SSH with the configured keys.

use anyhow::Result;
use isopod_ignition::{Existing, Fetcher, write_files};
use isopod_ignition_config::Config;
use isopod_init_config::{Command, Kind, Output, RUNTIME_UNITS, Request, Restart, Unit};

use crate::host::Host;

const GREETING: &str =
    "echo 'Provisioning failed: see /var/log/host-boot.log. reboot tries again.'; exec sh -l";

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
