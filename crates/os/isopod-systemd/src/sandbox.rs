//! The sandboxing keys and process attributes of systemd.exec(5).

use std::collections::BTreeMap;

use isopod_init_config::extended::{Access, Limit, Process, Sandbox};
use rustix::thread::CapabilitySet;

use crate::error::{KeyError, UnitError, ValueError};
use crate::values::{boolean, size, words};

/// The keys with one value, of which the last counts.
const SWITCHES: [&str; 12] = [
    "NoNewPrivileges",
    "PrivateDevices",
    "PrivateNetwork",
    "PrivateTmp",
    "ProtectClock",
    "ProtectControlGroups",
    "ProtectHome",
    "ProtectHostname",
    "ProtectKernelLogs",
    "ProtectKernelModules",
    "ProtectKernelTunables",
    "ProtectSystem",
];
const LIMITS: [&str; 8] = ["AS", "CORE", "DATA", "FSIZE", "MEMLOCK", "NOFILE", "NPROC", "STACK"];

/// The sandboxing keys of one unit.
#[derive(Default)]
pub(crate) struct SandboxKeys {
    switches: BTreeMap<String, String>,
    paths: Vec<(String, Access)>,
    groups: Vec<String>,
    bounding_set: Option<u64>,
    ambient: Option<u64>,
}

impl SandboxKeys {
    /// Tests whether a key is one of these.
    pub(crate) fn has(key: &str) -> bool {
        Self::default().assign(key, "") == Ok(true)
    }

    /// Applies a key, and returns whether it is one of these.
    pub(crate) fn assign(&mut self, key: &str, value: &str) -> Result<bool, KeyError> {
        match key {
            _ if SWITCHES.contains(&key) => _ = self.switches.insert(key.into(), value.into()),
            "ReadWritePaths" | "ReadWriteDirectories" => {
                self.add_paths(value, Access::ReadWrite)?
            }
            "ReadOnlyPaths" | "ReadOnlyDirectories" => self.add_paths(value, Access::ReadOnly)?,
            "InaccessiblePaths" | "InaccessibleDirectories" => {
                self.add_paths(value, Access::Inaccessible)?;
            }
            "SupplementaryGroups" if value.is_empty() => self.groups.clear(),
            "SupplementaryGroups" => self.groups.extend(words(value)?),
            "CapabilityBoundingSet" => merge_capabilities(&mut self.bounding_set, value)?,
            "AmbientCapabilities" => merge_capabilities(&mut self.ambient, value)?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn add_paths(&mut self, value: &str, access: Access) -> Result<(), KeyError> {
        if value.is_empty() {
            self.paths.retain(|(_, other)| *other != access);
        }
        for word in words(value)? {
            // `+` makes a path relative to RootDirectory=, which is always / here.
            let path = word.trim_start_matches(['-', '+']);
            if !path.starts_with('/') {
                return Err(KeyError::RelativePath(path.into()));
            }
            let prefix = if word.starts_with('-') { "-" } else { "" };
            self.paths.push((format!("{prefix}{path}"), access));
        }
        Ok(())
    }

    /// Returns the sandbox. The unit's own `directories` stay writable.
    pub(crate) fn finish(self, directories: &[String]) -> Result<Sandbox, UnitError> {
        let mut sandbox = Sandbox {
            dropped_capabilities: self.bounding_set.map_or(0, |kept| !kept),
            ambient_capabilities: self.ambient.unwrap_or(0),
            supplementary_groups: self.groups,
            paths: self.paths,
            ..Sandbox::default()
        };
        for (key, value) in &self.switches {
            switch(&mut sandbox, key, value)
                .ok_or_else(|| UnitError::Essential { key: key.clone(), value: value.clone() })?;
        }
        if !sandbox.paths.is_empty() {
            sandbox
                .paths
                .extend(directories.iter().map(|path| (format!("-{path}"), Access::ReadWrite)));
        }
        Ok(sandbox)
    }
}

/// Applies one of [`SWITCHES`]. Returns nothing if the value is unknown.
fn switch(sandbox: &mut Sandbox, key: &str, value: &str) -> Option<()> {
    const HOMES: &str = "/home /root /run/user";

    let mut protect = |paths: &str, access| {
        sandbox.paths.extend(paths.split(' ').map(|path| (format!("-{path}"), access)));
    };
    let mut dropped = CapabilitySet::empty();
    let value = match boolean(value) {
        Ok(true) => "yes",
        Ok(false) => return Some(()),
        Err(_) => value,
    };
    match (key, value) {
        (_, "") => {}
        ("NoNewPrivileges", "yes") => sandbox.no_new_privileges = true,
        ("PrivateNetwork", "yes") => sandbox.private_network = true,
        ("PrivateTmp", "yes" | "disconnected") => sandbox.private_tmp = true,
        ("ProtectHostname", "yes" | "private") => sandbox.private_hostname = true,
        ("PrivateDevices", "yes") => {
            sandbox.private_devices = true;
            dropped = CapabilitySet::MKNOD | CapabilitySet::SYS_RAWIO;
        }
        ("ProtectSystem", "yes") => protect("/usr /usr/local /boot", Access::ReadOnly),
        ("ProtectSystem", "full") => protect("/usr /usr/local /boot /etc", Access::ReadOnly),
        ("ProtectSystem", "strict") => {
            protect("/", Access::ReadOnly);
            protect("/dev /proc /sys", Access::ReadWrite);
        }
        ("ProtectHome", "yes" | "tmpfs") => protect(HOMES, Access::Inaccessible),
        ("ProtectHome", "read-only") => protect(HOMES, Access::ReadOnly),
        ("ProtectControlGroups", "yes") => protect("/sys/fs/cgroup", Access::ReadOnly),
        ("ProtectKernelTunables", "yes") => {
            protect(
                "/proc/acpi /proc/fs /proc/irq /proc/sys /proc/sysrq-trigger /sys",
                Access::ReadOnly,
            );
            protect("/sys/fs/cgroup", Access::ReadWrite);
        }
        ("ProtectKernelModules", "yes") => {
            protect("/lib/modules", Access::Inaccessible);
            dropped = CapabilitySet::SYS_MODULE;
        }
        ("ProtectKernelLogs", "yes") => {
            protect("/dev/kmsg /proc/kmsg", Access::Inaccessible);
            dropped = CapabilitySet::SYSLOG;
        }
        ("ProtectClock", "yes") => dropped = CapabilitySet::SYS_TIME | CapabilitySet::WAKE_ALARM,
        _ => return None,
    }
    sandbox.dropped_capabilities |= dropped.bits();
    Some(())
}

/// Adds a list of capabilities to a mask, or with `~` removes it. An empty list resets the mask.
fn merge_capabilities(mask: &mut Option<u64>, value: &str) -> Result<(), KeyError> {
    let mut listed = 0;
    for name in value.trim_start_matches('~').split_whitespace() {
        let upper = name.to_ascii_uppercase();
        let capability = upper.strip_prefix("CAP_").and_then(CapabilitySet::from_name);
        listed |= capability.ok_or_else(|| KeyError::Capability(name.into()))?.bits();
    }

    let earlier = mask.filter(|_| listed != 0);
    *mask = Some(match value.starts_with('~') {
        true => earlier.unwrap_or(u64::MAX) & !listed,
        false => earlier.unwrap_or(0) | listed,
    });
    Ok(())
}

/// Applies a key that sets an attribute of the process, and returns whether it is one.
pub(crate) fn process_key(process: &mut Process, key: &str, value: &str) -> Result<bool, KeyError> {
    let invalid = || ValueError::OutOfRange(value.into());
    let within = |least, most| {
        value.parse().ok().filter(|number| (least..=most).contains(number)).ok_or_else(invalid)
    };
    let bound = |text: &str| if text == "infinity" { Ok(None) } else { size(text).map(Some) };

    match (key, key.strip_prefix("Limit")) {
        ("UMask", _) => process.umask = Some(u32::from_str_radix(value, 8).map_err(|_| invalid())?),
        ("Nice", _) => process.nice = Some(within(-20, 19)?),
        ("OOMScoreAdjust", _) => process.oom_score_adjust = Some(within(-1000, 1000)?),
        (_, Some(resource)) if LIMITS.contains(&resource) => {
            let (soft, hard) = value.split_once(':').unwrap_or((value, value));
            let limit = Limit { resource: resource.into(), soft: bound(soft)?, hard: bound(hard)? };
            process.limits.retain(|other| other.resource != resource);
            process.limits.push(limit);
        }
        _ => return Ok(false),
    }
    Ok(true)
}
