//! Device rules as systemd's `DevicePolicy` and `DeviceAllow`.

use isopod_oci::runtime::LinuxDeviceCgroup;

use super::dbus::Value;
use crate::devices::{Access, Kind, Rules};
use crate::error::Result;

/// Translates device rules to properties.
///
/// systemd has no deny list. For one it is set to allow everything, and the rules that are written
/// to the cgroup afterwards confine the container.
pub(super) fn generate(rules: &[LinuxDeviceCgroup]) -> Result<Vec<(String, Value)>> {
    let rules = Rules::from_spec(rules)?;
    let policy = |text: &str| ("DevicePolicy".to_owned(), Value::Str(text.to_owned()));
    let allow = |list| ("DeviceAllow".to_owned(), Value::Pairs(list));

    if rules.allows_by_default() {
        return Ok(vec![policy("auto"), allow(Vec::new())]);
    }

    let groups = std::fs::read_to_string("/proc/devices").unwrap_or_default();
    let list = rules
        .exceptions()
        .filter_map(|(devices, access)| {
            let word = match devices.kind {
                Kind::Block => "block",
                Kind::Char => "char",
            };
            let name = match (devices.major, devices.minor) {
                (None, None) => format!("{word}-*"),
                (Some(major), None) => {
                    format!("{word}-{}", driver(&groups, devices.kind, major)?)
                }
                (Some(major), Some(minor)) => format!("/dev/{word}/{major}:{minor}"),
                // systemd cannot name one minor number of every major.
                (None, Some(_)) => return None,
            };
            Some((name, letters(access)))
        })
        .collect();

    // An empty list first clears the entries of an earlier call.
    Ok(vec![policy("strict"), allow(Vec::new()), allow(list)])
}

fn letters(access: Access) -> String {
    [(Access::READ, 'r'), (Access::WRITE, 'w'), (Access::MAKE, 'm')]
        .into_iter()
        .filter(|(bit, _)| access.bits() & bit != 0)
        .map(|(_, letter)| letter)
        .collect()
}

/// Returns the name of a major number in `/proc/devices`.
pub(super) fn driver(text: &str, kind: Kind, major: u32) -> Option<String> {
    let heading = match kind {
        Kind::Block => "Block devices:",
        Kind::Char => "Character devices:",
    };
    text.lines()
        .skip_while(|line| *line != heading)
        .skip(1)
        .take_while(|line| !line.is_empty())
        .filter_map(|line| line.trim().split_once(' '))
        .find(|(number, _)| number.parse() == Ok(major))
        .map(|(_, name)| name.to_owned())
}
