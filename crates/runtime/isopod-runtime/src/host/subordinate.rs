//! Subordinate user and group ids (`subuid(5)`), and the settings that restrict user namespaces.

use std::fs::read_to_string;
use std::path::Path;

use isopod_oci::runtime::IdMapping;
use rustix::process::{getegid, geteuid};

/// The kernel settings that forbid unprivileged user namespaces: the path below `/proc/sys`, the
/// value that forbids them, and the command that lifts the restriction.
const RESTRICTIONS: [(&str, &str, &str); 3] = [
    ("kernel/unprivileged_userns_clone", "0", "sysctl -w kernel.unprivileged_userns_clone=1"),
    ("user/max_user_namespaces", "0", "sysctl -w user.max_user_namespaces=15000"),
    (
        "kernel/apparmor_restrict_unprivileged_userns",
        "1",
        "sysctl -w kernel.apparmor_restrict_unprivileged_userns=0",
    ),
];

/// The calling user has no subordinate ids.
#[derive(Debug, thiserror::Error)]
#[error("{file} has no subordinate ids for {user}")]
pub struct Missing {
    file: &'static str,
    user: String,
    /// The first ID above all allocated ranges.
    free: u32,
}

impl Missing {
    /// Returns the command, for root, that gives the user a range that nobody else has.
    #[must_use]
    pub fn remedy(&self) -> String {
        let range = format!("{}-{}", self.free, self.free.saturating_add(65_535));
        format!("usermod --add-subuids {range} --add-subgids {range} {}", self.user)
    }
}

/// Returns the caller's uid and gid maps: its own id as 0, then its subordinate ids.
pub fn mappings() -> Result<(Vec<IdMapping>, Vec<IdMapping>), Missing> {
    let uid = geteuid().as_raw();
    let user = user_name();
    let [uids, gids] =
        ["/etc/subuid", "/etc/subgid"].map(|file| read_to_string(file).unwrap_or_default());

    let map = |file, text: &str, own| {
        mapping(text, &user, uid, own).ok_or_else(|| Missing {
            file,
            user: user.clone(),
            free: first_free(&uids).max(first_free(&gids)),
        })
    };
    Ok((map("/etc/subuid", &uids, uid)?, map("/etc/subgid", &gids, getegid().as_raw())?))
}

/// Returns the caller's login name, or its uid if it has none.
#[must_use]
pub fn user_name() -> String {
    let uid = geteuid().as_raw();
    name_of(&read_to_string("/etc/passwd").unwrap_or_default(), uid)
        .or_else(|| std::env::var("USER").ok())
        .unwrap_or_else(|| uid.to_string())
}

/// Returns the command that allows user namespaces, if a kernel setting forbids them.
#[must_use]
pub fn restriction_remedy() -> Option<&'static str> {
    remedy_for(|name| read_to_string(Path::new("/proc/sys").join(name)).ok())
}

fn remedy_for(read: impl Fn(&str) -> Option<String>) -> Option<&'static str> {
    RESTRICTIONS
        .iter()
        .find(|(name, value, _)| read(name).is_some_and(|text| text.trim() == *value))
        .map(|(_, _, remedy)| *remedy)
}

/// Maps `own` to 0, followed by the ranges listed under the user's name or number.
fn mapping(text: &str, user: &str, uid: u32, own: u32) -> Option<Vec<IdMapping>> {
    let mut mappings = vec![IdMapping { container_id: 0, host_id: own, size: 1 }];
    let mut next: u32 = 1;
    for (owner, host_id, size) in entries(text) {
        if owner == user || owner.parse() == Ok(uid) {
            mappings.push(IdMapping { container_id: next, host_id, size });
            next = next.saturating_add(size);
        }
    }
    (mappings.len() > 1).then_some(mappings)
}

/// Returns the first ID above all ranges. 100000 is the default `SUB_UID_MIN` (`login.defs(5)`).
fn first_free(text: &str) -> u32 {
    entries(text).map(|(_, first, size)| first.saturating_add(size)).fold(100_000, u32::max)
}

/// Parses lines of the form `USER:FIRST:SIZE`.
fn entries(text: &str) -> impl Iterator<Item = (&str, u32, u32)> {
    text.lines().filter_map(|line| {
        let mut fields = line.trim().split(':');
        let owner = fields.next()?;
        let first = fields.next()?.parse().ok()?;
        let size = fields.next()?.parse().ok()?;
        (size > 0).then_some((owner, first, size))
    })
}

fn name_of(passwd: &str, uid: u32) -> Option<String> {
    passwd.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)?.parse() == Ok(uid)).then(|| name.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUBUID: &str =
        "ann:100000:65536\nbob:165536:65536\n# bob:1:1\n1001:300000:10\nbob:x:1\nbob:7:0\n";

    #[test]
    fn ranges_are_found_by_name_and_number() {
        let map = |user, uid| {
            let found = mapping(SUBUID, user, uid, uid).unwrap_or_default();
            found.iter().map(|one| [one.container_id, one.host_id, one.size]).collect::<Vec<_>>()
        };
        assert_eq!(map("ann", 1000), [[0, 1000, 1], [1, 100_000, 65_536]]);
        assert_eq!(map("bob", 1001), [[0, 1001, 1], [1, 165_536, 65_536], [65_537, 300_000, 10]]);
        assert!(map("eve", 1002).is_empty());
    }

    #[test]
    fn the_suggested_range_is_unused() {
        assert_eq!(first_free(SUBUID), 300_010);
        assert_eq!(first_free(""), 100_000);
    }

    #[test]
    fn names_are_found() {
        let passwd = "root:x:0:0::/root:/bin/sh\nann:x:1000:1000::/home/ann:/bin/sh\n";
        assert_eq!(name_of(passwd, 1000).as_deref(), Some("ann"));
        assert_eq!(name_of(passwd, 1), None);
    }

    #[test]
    fn the_restricting_setting_is_named() {
        let with = |name: &'static str, value: &'static str| {
            remedy_for(move |asked| (asked == name).then(|| format!("{value}\n")))
        };
        assert_eq!(
            with("kernel/unprivileged_userns_clone", "0"),
            Some("sysctl -w kernel.unprivileged_userns_clone=1")
        );
        assert_eq!(with("kernel/unprivileged_userns_clone", "1"), None);
        assert!(with("kernel/apparmor_restrict_unprivileged_userns", "1").is_some());
        assert!(with("user/max_user_namespaces", "0").is_some());
    }
}
