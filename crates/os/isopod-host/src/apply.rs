//! `plan` and `apply`: the difference between a configuration and a host, and removing it.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Operands, Parsed, boolean, text};
use isopod_ignition::{Existing, Fetcher, Root, desired_contents, render, unit_files, write_files};
use isopod_ignition_config::{Config, Node, Resource, encode_data_url};
use isopod_init_config::extended::UnitFile;
use isopod_init_config::{CONTROL_SOCKET, Request, State};
use serde::Serialize;

use crate::check::wants_json;
use crate::diff::changed_lines;
use crate::host::{APPLIED_CONFIG, Host, PREVIOUS_CONFIG, ROOT_FLAGS, kernel_arguments};
use crate::input::{FILE_FLAGS, load};
use crate::{Action, engine_storage, firewall, mirror, say, timesync, volumes, zram};

pub(crate) static PLAN: Action = Action {
    names: &["plan"],
    usage: "[OPTIONS] FILE",
    summary: "Show the effects of a configuration",
    details: "On a provisioned host it shows what apply would change, and elsewhere what a first boot\nwould do. It fetches the URLs in the configuration.",
    flags: &[FILE_FLAGS, ROOT_FLAGS, &[text("output", 'o', "Output format: json").named("FORMAT")]],
    operands: Operands::Exactly(1),
    run: |(), flags| plan(&flags),
    ..Action::DEFAULT
};

pub(crate) static APPLY: Action = Action {
    names: &["apply"],
    usage: "[OPTIONS] FILE",
    summary: "Apply a changed configuration to this host",
    examples: &[("apply /var/lib/isopod-host/previous.ign", "Go back")],
    flags: &[FILE_FLAGS, ROOT_FLAGS, &[boolean("no-restart", ' ', "Leave changed units running")]],
    operands: Operands::Exactly(1),
    run: |(), flags| apply(&flags),
    ..Action::DEFAULT
};

#[derive(Serialize)]
struct Change {
    action: &'static str,
    kind: &'static str,
    name: String,
    details: Vec<String>,
}

impl Change {
    fn new(action: &'static str, kind: &'static str, name: &str, details: Vec<String>) -> Self {
        Self { action, kind, name: name.into(), details }
    }
}

fn plan(flags: &Parsed) -> Result<()> {
    let new = render(&load(&flags.operands[0], flags, true)?)?.config();
    let host = Host::new(flags);
    let empty = tempfile::tempdir()?;
    let changes = match host.applied()? {
        Some(old) => changes(&old.config(), &new, &host.root)?,
        None => changes(&Config::default(), &new, &Root::new(empty.path()))?,
    };
    if wants_json(flags)? { say(serde_json::to_string_pretty(&changes)?) } else { print(&changes) }
}

fn print(changes: &[Change]) -> Result<()> {
    for Change { action, kind, name, details } in changes {
        say(format_args!("{action} {kind} {name}"))?;
        details.iter().try_for_each(|line| say(format_args!("    {line}")))?;
    }
    if changes.is_empty() { say("No changes.") } else { Ok(()) }
}

fn apply(flags: &Parsed) -> Result<()> {
    let host = Host::new(flags);
    let previous = host.applied()?.context("this is not a provisioned isopod host")?;
    let document = render(&load(&flags.operands[0], flags, true)?)?;
    let old = previous.config();
    let new = document.config();

    // Everything that can be refused is refused before anything is written.
    if let Some(entry) = volumes::check_support(&document).entries.first() {
        bail!("{}", entry.message);
    }
    let same_disks = old.storage.disks == new.storage.disks
        && old.storage.filesystems == new.storage.filesystems
        && previous.volumes() == document.volumes();
    ensure!(
        same_disks,
        "disks and file systems are set up only on the first boot: leave them as they were"
    );
    mirror::check_requirement(&host, &new)?;

    let changes = changes(&old, &new, &host.root)?;
    print(&changes)?;

    // The state before the change decides later which units restart.
    let old_units = isopod_systemd::translate_extended(&host.unit_directory()?).0;
    let old_network = crate::network::read(&host.root)?.0;
    let old_firewall = firewall::read(&host.root);

    write_files(&new, &host.root, &Fetcher::new(&new.ignition)?, Existing::Converge)?;
    for change in changes.iter().filter(|change| change.action == "delete") {
        if matches!(change.kind, "file" | "link") {
            fs::remove_file(host.root.join(&change.name)?)?;
        }
    }
    if old.kernel_arguments != new.kernel_arguments {
        let mut arguments = kernel_arguments(&new);
        arguments.absent.extend(old.kernel_arguments.should_exist.iter().cloned());
        host.change_slots(|slots| slots.change_arguments(&arguments))?;
        say("The kernel arguments take effect at the next boot.")?;
    }

    // Applying the same file twice must not lose the way back.
    if previous != document {
        host.record(PREVIOUS_CONFIG, &previous)?;
        host.record(APPLIED_CONFIG, &document)?;
    }

    if crate::network::read(&host.root)?.0 != old_network {
        say("The network settings take effect at the next boot.")?;
    }
    if engine_storage::mount_point(&new) != engine_storage::mount_point(&old) {
        say("The engine's data stays where it is: only the first boot chooses its disk.")?;
    }
    crate::watchdog::configure(&host)?;
    crate::trust::refresh(&host.root)?;
    crate::access::refresh(&host)?;
    let units = host.generate_units()?;

    // The rest concerns a running init, which a root below a directory lacks.
    if !host.path(CONTROL_SOCKET)?.exists() {
        return Ok(());
    }
    let init = host.init()?;
    let before = init.status()?;
    let changed = |prefix: &str| changes.iter().any(|change| change.name.starts_with(prefix));
    if changed("/etc/sysctl") || changed("/etc/modules-load.d") {
        host.configure_kernel()?;
    }
    if changed("/etc/tmpfiles.d") {
        crate::tmpfiles::create(&host.root)?;
    }
    init.send(&Request::Reload)?;
    if changed(zram::SETTINGS) {
        say("The zram settings take effect at the next boot.")?;
    }
    if changed("/etc/ssh") {
        // Restarting it here would end the session that this command may run in.
        say("The SSH settings take effect after: isopod-init restart sshd.service")?;
    }

    // Only units that have been started restart. Init itself starts the newly enabled ones.
    let has_new_settings = |name: &str| match name {
        firewall::UNIT => firewall::read(&host.root) != old_firewall,
        timesync::UNIT => changed(timesync::SETTINGS),
        _ => false,
    };
    let is_changed = |unit: &&UnitFile| {
        has_new_settings(&unit.name) || !old_units.iter().any(|old| runs_alike(old, unit))
    };
    let changed_units = units.iter().filter(is_changed);
    for unit in changed_units.filter(|_| !flags.on("no-restart")) {
        let was_enabled = old_units.iter().any(|old| old.name == unit.name && old.enabled);
        if before.iter().any(|status| status.name == unit.name && status.state != State::Inactive) {
            let request =
                if was_enabled && !unit.enabled { Request::Stop } else { Request::Restart };
            init.send(&request(unit.name.clone())).with_context(|| unit.name.clone())?;
        }
    }
    Ok(())
}

/// Tests whether two units differ at most in their order of starting and in the mounts that they
/// require. A firewall or a new disk changes those for all services, and must not restart them.
fn runs_alike(one: &UnitFile, other: &UnitFile) -> bool {
    let mut one = one.clone();
    one.after.clone_from(&other.after);
    one.before.clone_from(&other.before);
    let mut other = other.clone();
    for unit in [&mut one, &mut other] {
        unit.requires.retain(|name| !name.ends_with(".mount"));
    }
    one == other
}

/// Lists what applying `new` does to a root that `old` has provisioned.
fn changes(old: &Config, new: &Config, root: &Root) -> Result<Vec<Change>> {
    let mut changes = settings_changes(old, new);
    let fetcher = Fetcher::new(&new.ignition)?;
    let old_nodes = nodes(old);
    let new_nodes = nodes(new);
    for (path, (kind, node)) in &new_nodes {
        let place = root.join(path)?;
        let found = fs::symlink_metadata(&place).ok();
        let mut details = Vec::new();
        if *kind == "file" {
            let before = fs::read(&place).unwrap_or_default();
            let after = desired_contents(node, &place, &fetcher)?;
            if node.mode.is_some_and(|mode| mode & 0o004 == 0) && before != after {
                details.push("the contents are not shown, because the file is private".into());
            } else if before != after {
                details = changed_lines(&before, &after);
                details.extend(details.is_empty().then(|| "the line endings change".into()));
            }
        }
        let target = node.target.as_deref().filter(|_| !node.hard || found.is_none());
        if let Some(target) =
            target.filter(|target| fs::read_link(&place).ok() != Some(target.into()))
        {
            details.push(format!("target {target}"));
        }
        let mode = found.as_ref().map(|found| i64::from(found.permissions().mode() & 0o7777));
        details.extend(
            node.mode.filter(|new| mode != Some(*new)).map(|mode| format!("mode {mode:04o}")),
        );
        if old_nodes
            .get(path)
            .is_some_and(|(_, old)| (&old.user, &old.group) != (&node.user, &node.group))
        {
            details.push("the owner changes".into());
        }
        if found.is_none() || !details.is_empty() {
            changes.push(Change::new(
                if found.is_some() { "change" } else { "create" },
                kind,
                path,
                details,
            ));
        }
    }
    for (path, (kind, node)) in old_nodes.iter().filter(|(path, _)| !new_nodes.contains_key(*path))
    {
        let place = root.join(path)?;
        if place.symlink_metadata().is_err() {
            continue;
        }
        // Only what is exactly as the old configuration wrote it can be deleted without loss.
        let is_untouched = match (&node.target, &node.contents.source) {
            (Some(target), _) => {
                fs::read_link(&place).is_ok_and(|found| found.as_os_str() == target.as_str())
            }
            (_, Some(source)) if source.starts_with("data:") => {
                desired_contents(node, &place, &fetcher).ok() == fs::read(&place).ok()
            }
            _ => false,
        };
        changes.push(Change::new(
            if is_untouched { "delete" } else { "keep" },
            kind,
            path,
            Vec::new(),
        ));
    }
    Ok(changes)
}

/// Returns the files, directories and links of a configuration, including those of its units.
fn nodes(config: &Config) -> BTreeMap<String, (&'static str, Node)> {
    let mut nodes = Vec::new();
    for (path, text) in unit_files(&config.systemd.units) {
        let contents = Resource::at(encode_data_url(text.as_bytes()));
        nodes.push(("file", Node { path, contents, ..Node::default() }));
    }
    for unit in config.systemd.units.iter().filter(|unit| unit.mask == Some(true)) {
        let path = format!("/etc/systemd/system/{}", unit.name);
        nodes.push(("link", Node { path, target: Some("/dev/null".into()), ..Node::default() }));
    }
    let storage = &config.storage;
    for (kind, list) in
        [("directory", &storage.directories), ("file", &storage.files), ("link", &storage.links)]
    {
        nodes.extend(list.iter().map(|node| (kind, node.clone())));
    }
    nodes.into_iter().map(|(kind, node)| (node.path.clone(), (kind, node))).collect()
}

fn settings_changes(old: &Config, new: &Config) -> Vec<Change> {
    let mut changes = Vec::new();
    for disk in new.storage.disks.iter().filter(|disk| !old.storage.disks.contains(disk)) {
        let describe = |partition: &isopod_ignition_config::Partition| {
            let size = partition
                .size_mib
                .filter(|&size| size > 0)
                .map_or("largest size".into(), |size| format!("{size} MiB"));
            format!(
                "partition {} {:?}, {size}",
                partition.number,
                partition.label.as_deref().unwrap_or_default()
            )
        };
        let action = if disk.wipe_table { "erase and partition" } else { "partition" };
        changes.push(Change::new(
            action,
            "disk",
            &disk.device,
            disk.partitions.iter().map(describe).collect(),
        ));
    }
    for array in new.storage.raid.iter().filter(|array| !old.storage.raid.contains(array)) {
        let level = array.level.iter().cloned().collect();
        changes.push(Change::new("create", "array", &array.devices.join(" "), level));
    }
    for volume in new.storage.luks.iter().filter(|volume| !old.storage.luks.contains(volume)) {
        let device = volume.device.as_deref().unwrap_or_default();
        changes.push(Change::new("encrypt", "device", device, vec![volume.name.clone()]));
    }
    for filesystem in new
        .storage
        .filesystems
        .iter()
        .filter(|filesystem| !old.storage.filesystems.contains(filesystem))
    {
        let action = if filesystem.wipe_filesystem { "erase and format" } else { "format" };
        changes.push(Change::new(
            action,
            "device",
            &filesystem.device,
            vec![filesystem.format.clone()],
        ));
    }
    let verb = |should_exist| if should_exist == Some(false) { "delete" } else { "set up" };
    for group in new.passwd.groups.iter().filter(|group| !old.passwd.groups.contains(group)) {
        changes.push(Change::new(verb(group.should_exist), "group", &group.name, Vec::new()));
    }
    let keys = |config: &Config, name: &str| {
        let user = config.passwd.users.iter().find(|user| user.name == name);
        user.map(|user| user.ssh_authorized_keys.join("\n")).unwrap_or_default()
    };
    for user in new.passwd.users.iter().filter(|user| !old.passwd.users.contains(user)) {
        let details =
            changed_lines(keys(old, &user.name).as_bytes(), keys(new, &user.name).as_bytes());
        changes.push(Change::new(verb(user.should_exist), "user", &user.name, details));
    }
    for user in old
        .passwd
        .users
        .iter()
        .filter(|user| !new.passwd.users.iter().any(|other| other.name == user.name))
    {
        let hint = "the account and its keys stay: set should_exist to false to delete it";
        changes.push(Change::new("keep", "user", &user.name, vec![hint.into()]));
    }
    if old.kernel_arguments != new.kernel_arguments {
        let arguments = &new.kernel_arguments;
        let added = arguments.should_exist.iter().map(|argument| format!("+{argument}"));
        let details =
            added.chain(arguments.should_not_exist.iter().map(|argument| format!("-{argument}")));
        changes.push(Change::new("change", "kernel", "arguments", details.collect()));
    }
    changes
}
