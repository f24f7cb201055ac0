//! Version 2 of the unit format: a [`Unit`] with further conditions and a sandbox.
//!
//! A unit that uses none of this is written as version 1. An init that reads only version 1 refuses
//! the others, so it never runs a unit without its guards.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Command, Condition, UNIT_VERSION, Unit, UnitError};

const EXTENDED_VERSION: u32 = 2;

/// The contents of a unit file of either version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnitFile {
    /// The fields of version 1.
    pub unit: Unit,
    /// The field `extensions`.
    pub extensions: Extensions,
}

/// The additions of version 2.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Extensions {
    /// Checks that must all hold, or the unit is skipped.
    pub conditions: Vec<Check>,
    /// Checks that must all hold, or the unit fails.
    pub assertions: Vec<Check>,
    /// Commands that run first. An exit status from 1 to 254 skips the unit.
    pub exec_conditions: Vec<Command>,
    /// Settings of every command's process.
    pub process: Process,
    /// Restrictions of the commands that are not `privileged`.
    pub sandbox: Sandbox,
    /// If set, the unit has started only once one of these processes has sent `READY=1`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notify: Option<NotifyAccess>,
    /// Whether a command runs in `/` while the unit's working directory does not exist.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub working_directory_may_be_missing: bool,
}

/// The processes whose messages to `$NOTIFY_SOCKET` count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NotifyAccess {
    /// The main process.
    Main,
    /// Any process of the unit's user, or of root.
    All,
}

/// A test of the machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Check {
    /// A condition of version 1.
    Basic(Condition),
    /// An outcome that is the same on every host.
    Constant(bool),
    /// A path matches the pattern.
    PathExistsGlob(String),
    /// The path is a symbolic link.
    PathIsSymbolicLink(PathBuf),
    /// The path is on a writable file system.
    PathIsReadWrite(PathBuf),
    /// The machine is a `vm`, a `container`, or of the kind that systemd-detect-virt names so.
    Virtualization(String),
    /// The host name matches the pattern, or the machine ID equals it.
    Host(String),
    /// The kernel's machine name, such as `x86_64`, is this one.
    Architecture(String),
    /// `/etc/os-release` has this `KEY=VALUE`.
    OsRelease(String),
    /// The kernel's release matches the pattern.
    KernelRelease(String),
    /// The kernel's release sorts before this version.
    KernelBefore(String),
    /// The machine has at least so many bytes of memory.
    MemoryAtLeast(u64),
    /// The machine has at least so many CPUs.
    CpusAtLeast(u64),
    /// The inner check does not hold.
    Not(Box<Check>),
    /// At least one of the inner checks holds.
    Any(Vec<Check>),
}

/// Attributes of a process.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Process {
    /// The file mode creation mask.
    pub umask: Option<u32>,
    /// The scheduling priority, from -20 to 19.
    pub nice: Option<i32>,
    /// The value of `oom_score_adj`.
    pub oom_score_adjust: Option<i32>,
    /// Resource limits.
    pub limits: Vec<Limit>,
}

/// A resource limit. `None` is unlimited.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Limit {
    /// The name after `RLIMIT_`.
    pub resource: String,
    /// The soft limit.
    pub soft: Option<u64>,
    /// The hard limit.
    pub hard: Option<u64>,
}

/// Restrictions of a process. Capabilities are masks with a bit for each.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Sandbox {
    /// Sets `no_new_privs`.
    pub no_new_privileges: bool,
    /// Gives the unit its own `/tmp` and `/var/tmp`, which are removed when it stops.
    pub private_tmp: bool,
    /// Gives it a `/dev` with pseudo devices only.
    pub private_devices: bool,
    /// Gives it a network namespace with only a loopback interface.
    pub private_network: bool,
    /// Gives it a UTS namespace.
    pub private_hostname: bool,
    /// Capabilities to remove from the bounding set.
    pub dropped_capabilities: u64,
    /// Capabilities that the unit's user gets.
    pub ambient_capabilities: u64,
    /// Groups, by name or id, in addition to the user's.
    pub supplementary_groups: Vec<String>,
    /// Access to paths. A deeper path takes precedence, and one that starts with `-` may be missing.
    pub paths: Vec<(String, Access)>,
}

/// Access to a path and everything below it, from the most to the least.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Access {
    /// As outside the sandbox.
    ReadWrite,
    /// Read-only.
    ReadOnly,
    /// Replaced by something empty that only root can read.
    Inaccessible,
}

impl From<Unit> for UnitFile {
    fn from(unit: Unit) -> Self {
        Self { unit, extensions: Extensions::default() }
    }
}

impl std::ops::Deref for UnitFile {
    type Target = Unit;

    fn deref(&self) -> &Unit {
        &self.unit
    }
}

impl std::ops::DerefMut for UnitFile {
    fn deref_mut(&mut self) -> &mut Unit {
        &mut self.unit
    }
}

impl Extensions {
    /// Tests whether something here can keep the unit from starting.
    #[must_use]
    pub fn has_guards(&self) -> bool {
        !(self.conditions.is_empty()
            && self.assertions.is_empty()
            && self.exec_conditions.is_empty())
    }
}

impl UnitFile {
    /// Parses and validates a unit file.
    pub fn from_json(text: &[u8]) -> Result<Self, UnitError> {
        let mut value: Value = serde_json::from_slice(text).map_err(UnitError::Syntax)?;
        if value["version"] != EXTENDED_VERSION {
            return Unit::from_json(text).map(Self::from);
        }

        value["version"] = UNIT_VERSION.into();
        let extensions = value.as_object_mut().and_then(|fields| fields.remove("extensions"));
        let extensions: Option<Extensions> =
            extensions.map(serde_json::from_value).transpose().map_err(UnitError::Syntax)?;
        let unit = Unit::from_json(value.to_string().as_bytes())?;
        Ok(Self { unit, extensions: extensions.unwrap_or_default() })
    }

    /// Returns the text of the unit's file, in the lowest version that can express it.
    #[must_use]
    pub fn to_json(&self) -> String {
        if self.extensions == Extensions::default() {
            return self.unit.to_json();
        }
        let mut value = serde_json::json!(self.unit);
        value["version"] = EXTENDED_VERSION.into();
        value["extensions"] = serde_json::json!(self.extensions);
        format!("{value:#}\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Kind;

    #[test]
    fn only_a_unit_with_extensions_needs_version_2() {
        let mut file = UnitFile::from(Unit::new("a", Kind::Oneshot));
        assert_eq!(Unit::from_json(file.to_json().as_bytes()).unwrap(), file.unit);

        file.extensions.conditions.push(Check::Constant(false));
        let text = file.to_json();
        assert_eq!(UnitFile::from_json(text.as_bytes()).unwrap(), file);
        assert!(matches!(Unit::from_json(text.as_bytes()), Err(UnitError::Version(2))));
        assert!(matches!(UnitFile::from_json(br#"{"version":3}"#), Err(UnitError::Version(3))));
    }
}
