//! Finds the accounts that a configuration needs and the host lacks, and passwords that it cannot check.

use std::collections::BTreeMap;

use isopod_ignition_config::{Config, Report};
use isopod_init_config::extended::UnitFile;
use isopod_systemd::Note;

use crate::image::{GROUPS, USERS};

/// The starts of the password hashes that the toolbox knows.
const HASHES: [&str; 4] = ["$y$j", "$6$", "$5$", "$1$"];

/// The names of the users and groups of the image and the configuration.
pub(super) struct Accounts<'a> {
    users: Vec<&'a str>,
    groups: Vec<&'a str>,
}

impl<'a> Accounts<'a> {
    /// Returns `None` if the configuration can define further accounts that are not visible here.
    pub(super) fn of(config: &'a Config) -> Option<Self> {
        let is_table = |path: &str| matches!(path, "/etc/passwd" | "/etc/group");
        if !config.ignition.config.merge.is_empty()
            || config.storage.nodes().any(|(_, node)| is_table(&node.path))
        {
            return None;
        }
        let names = |table: &'static str| table.lines().filter_map(|line| line.split(':').next());
        let configured = || config.passwd.users.iter().map(|user| user.name.as_str());
        let groups = config.passwd.groups.iter().map(|group| group.name.as_str());
        Some(Self {
            users: names(USERS).chain(configured()).collect(),
            groups: names(GROUPS).chain(configured()).chain(groups).collect(),
        })
    }

    /// Warns of each missing account that would make provisioning fail.
    pub(super) fn check(&self, config: &Config, report: &mut Report) {
        let mut require = |place: &str, known: &[&str], kind: &str, name: &String| {
            if !is_known(known, name) {
                let message = format!("this host has no {kind} {name}: add it to passwd.{kind}s");
                report.warning(place, message);
            }
        };
        for (index, user) in config.passwd.users.iter().enumerate() {
            for group in user.groups.iter().chain(&user.primary_group) {
                require(&format!("$.passwd.users.{index}"), &self.groups, "group", group);
            }
        }
        for (place, node) in config.storage.nodes() {
            node.user.name.iter().for_each(|name| require(&place, &self.users, "user", name));
            node.group.name.iter().for_each(|name| require(&place, &self.groups, "group", name));
        }

        let users = config.passwd.users.iter().map(|user| Account {
            name: &user.name,
            id: user.uid,
            is_removed: user.should_exist == Some(false),
        });
        check_ids("users", USERS, users, report);
        let groups = config.passwd.groups.iter().map(|group| Account {
            name: &group.name,
            id: group.gid,
            is_removed: group.should_exist == Some(false),
        });
        check_ids("groups", GROUPS, groups, report);
    }

    /// Returns a note if a unit's user or group is missing.
    pub(super) fn check_unit(&self, unit: &UnitFile) -> Option<Note> {
        let user = unit.user.as_ref().filter(|name| !is_known(&self.users, name));
        let group = unit.group.as_ref().filter(|name| !is_known(&self.groups, name));
        let message = format!("it runs as {}, which this host does not have", user.or(group)?);
        Some(Note { unit: unit.name.clone(), message })
    }
}

/// A configured user or group.
struct Account<'a> {
    name: &'a str,
    id: Option<i64>,
    is_removed: bool,
}

/// Warns of each new account whose ID the image or an earlier account has. Provisioning would fail
/// before any user can log in.
fn check_ids<'a>(
    section: &str,
    table: &'a str,
    accounts: impl Iterator<Item = Account<'a>>,
    report: &mut Report,
) {
    let parse = |line: &'a str| {
        let mut columns = line.split(':');
        let name = columns.next()?;
        Some((columns.nth(1)?.parse().ok()?, name))
    };
    let mut owners: BTreeMap<i64, &str> = table.lines().filter_map(parse).collect();
    // The first boot gives `core` another ID, unless the configuration sets one.
    owners.retain(|_, owner| *owner != "core");

    for (index, Account { name, id, is_removed }) in accounts.enumerate() {
        if is_removed || id.is_some() {
            owners.retain(|_, owner| *owner != name);
        }
        let Some(id) = id.filter(|_| !is_removed) else { continue };
        if let Some(owner) = owners.insert(id, name) {
            let message = format!("{owner} has the ID {id}, so provisioning fails: choose another");
            report.warning(format!("$.passwd.{section}.{index}"), message);
        }
    }
}

/// Warns of password hashes that the console's login cannot check, and of login shells that `has_program` does not know.
pub(super) fn check_logins(
    config: &Config,
    has_program: impl Fn(&str) -> bool,
    report: &mut Report,
) {
    for (index, user) in config.passwd.users.iter().enumerate() {
        // A hash that does not start with `$` locks the account.
        let is_unknown = |hash: &String| {
            hash.starts_with('$') && !HASHES.iter().any(|start| hash.starts_with(start))
        };
        if user.password_hash.as_ref().is_some_and(is_unknown) {
            let message = "the console's login cannot check this hash: use yescrypt or SHA-512";
            report.warning(format!("$.passwd.users.{index}.passwordHash"), message);
        }
        let denies_login = |shell: &str| shell.ends_with("/nologin") || shell.ends_with("/false");
        if let Some(shell) =
            user.shell.as_deref().filter(|shell| !shell.is_empty() && !denies_login(shell))
            && !has_program(shell)
        {
            let message = format!(
                "this host has no {shell}, so the user cannot log in: use /bin/sh, or add it with host build --package"
            );
            report.warning(format!("$.passwd.users.{index}.shell"), message);
        }
    }
}

fn is_known(names: &[&str], name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_digit()) || names.contains(&name)
}
