//! `plan` and `apply`: the difference between a configuration and a host, and removing it.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use isopod_command::output::wants_json;
use isopod_command::{Operands, Parsed, boolean, text};
use isopod_ignition::{Existing, Fetcher, Root, desired_contents, render, unit_files, write_files};
use isopod_ignition_config::{Config, Document, Node, Resource, encode_data_url};
use isopod_init_config::extended::UnitFile;
use isopod_init_config::{CONTROL_SOCKET, Request, State, UnitStatus};
use serde::Serialize;

use crate::diff::changed_lines;
use crate::host::{APPLIED_CONFIG, Host, PREVIOUS_CONFIG, ROOT_FLAGS, kernel_arguments};
use crate::input::{FILE_FLAGS, load};
use crate::{Action, engine_storage, firewall, mirror, say, timesync, volumes, warn, zram};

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

/// One entry of a plan, which is printed as `ACTION KIND NAME` with the details below.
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

    fn deletes_file(&self) -> bool {
        self.action == "delete" && matches!(self.kind, "file" | "link")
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
    check_storage(&host, &previous, &document)?;
    let changes = changes(&old, &new, &host.root)?;
    print(&changes)?;

    // The state before the change decides later which units restart.
    let old_units = isopod_systemd::translate(&host.unit_directory()?).0;
    let old_network = crate::network::read(&host.root)?.0;
    let old_firewall = firewall::read(&host.root);

    write_changes(&host, &old, &new, &changes)?;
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
    let mut units = host.generate_units()?;

    // The remaining steps need a running init, which a directory given by `--root` lacks.
    let socket = host.path(CONTROL_SOCKET)?;
    if present(&socket, fs::metadata(&socket)).is_none() {
        return Ok(());
    }
    let before = host.init()?.status()?;
    reload(&host, &changes)?;
    if flags.on("no-restart") {
        return Ok(());
    }

    let has_new_settings = |name: &str| match name {
        firewall::UNIT => firewall::read(&host.root) != old_firewall,
        timesync::UNIT => touches(&changes, timesync::SETTINGS),
        _ => false,
    };
    units.retain(|unit| {
        has_new_settings(&unit.name) || !old_units.iter().any(|old| runs_alike(old, unit))
    });
    restart(&host, &units, &old_units, &before)
}

/// Refuses storage that the host does not support, or that differs from the first boot's.
fn check_storage(host: &Host, previous: &Document, document: &Document) -> Result<()> {
    if let Some(entry) = volumes::check_support(document).entries.first() {
        bail!("{}", entry.message);
    }

    let old = previous.config();
    let new = document.config();
    let same_disks = old.storage.disks == new.storage.disks
        && old.storage.filesystems == new.storage.filesystems
        && previous.volumes() == document.volumes();
    ensure!(
        same_disks,
        "disks and file systems are set up only on the first boot: leave them as they were"
    );
    mirror::check_requirement(host, &new)
}

/// Writes and deletes files, and changes the kernel arguments.
fn write_changes(host: &Host, old: &Config, new: &Config, changes: &[Change]) -> Result<()> {
    write_files(new, &host.root, &Fetcher::new(&new.ignition)?, Existing::Converge)?;
    for change in changes.iter().filter(|change| change.deletes_file()) {
        fs::remove_file(host.root.join(&change.name)?)?;
    }

    if old.kernel_arguments != new.kernel_arguments {
        // Removals come first, so an argument that both configurations have stays.
        let mut arguments = kernel_arguments(new);
        arguments.absent.extend(old.kernel_arguments.should_exist.iter().cloned());
        host.change_slots(|slots| slots.change_arguments(&arguments))?;
        say("The kernel arguments take effect at the next boot.")?;
    }
    Ok(())
}

/// Tests whether a change is to a path that starts with `prefix`.
fn touches(changes: &[Change], prefix: &str) -> bool {
    changes.iter().any(|change| change.name.starts_with(prefix))
}

/// Puts the changed settings into effect, and names those that need a restart or a reboot.
fn reload(host: &Host, changes: &[Change]) -> Result<()> {
    if touches(changes, "/etc/sysctl") || touches(changes, "/etc/modules-load.d") {
        host.configure_kernel()?;
    }
    if touches(changes, "/etc/tmpfiles.d") {
        crate::tmpfiles::create(&host.root)?;
    }
    host.init()?.send(&Request::Reload)?;

    if touches(changes, zram::SETTINGS) {
        say("The zram settings take effect at the next boot.")?;
    }
    if touches(changes, "/etc/ssh") {
        // Restarting it here would end the session that this command may run in.
        say("The SSH settings take effect after: isopod-init restart sshd.service")?;
    }
    Ok(())
}

/// Restarts the changed units, and stops those that are no longer enabled. It skips those that had
/// not been started `before` the reload: init itself starts the newly enabled ones.
fn restart(
    host: &Host,
    changed: &[UnitFile],
    old_units: &[UnitFile],
    before: &[UnitStatus],
) -> Result<()> {
    let init = host.init()?;
    for unit in changed {
        let was_started =
            before.iter().any(|status| status.name == unit.name && status.state != State::Inactive);
        if !was_started {
            continue;
        }
        let was_enabled = old_units.iter().any(|old| old.name == unit.name && old.enabled);
        let request = if was_enabled && !unit.enabled { Request::Stop } else { Request::Restart };
        init.send(&request(unit.name.clone())).with_context(|| unit.name.clone())?;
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
    let mut changes = storage_changes(old, new);
    changes.extend(account_changes(old, new));
    changes.extend(kernel_change(old, new));

    let fetcher = Fetcher::new(&new.ignition)?;
    let old_nodes = nodes(old);
    let new_nodes = nodes(new);
    for (path, (kind, node)) in &new_nodes {
        let place = root.join(path)?;
        let found = present(&place, fs::symlink_metadata(&place));
        let mut details =
            if *kind == "file" { content_details(node, &place, &fetcher)? } else { Vec::new() };
        let old_node = old_nodes.get(path).map(|(_, old)| old);
        details.extend(attribute_details(node, old_node, &place, found.as_ref()));

        if found.is_none() {
            changes.push(Change::new("create", kind, path, details));
        } else if !details.is_empty() {
            changes.push(Change::new("change", kind, path, details));
        }
    }

    for (path, (kind, node)) in &old_nodes {
        if new_nodes.contains_key(path) {
            continue;
        }
        let place = root.join(path)?;
        if present(&place, place.symlink_metadata()).is_some() {
            // Only what is exactly as the old configuration wrote it can be deleted without loss.
            let action = if is_untouched(node, &place, &fetcher) { "delete" } else { "keep" };
            changes.push(Change::new(action, kind, path, Vec::new()));
        }
    }
    Ok(changes)
}

/// Returns what was read from `place`, or `None` if nothing is there. Any other failure gives `None`
/// with a warning, so that a user who cannot read every file still gets a plan.
fn present<T>(place: &Path, outcome: io::Result<T>) -> Option<T> {
    if let Err(error) = &outcome
        && error.kind() != ErrorKind::NotFound
    {
        warn(format_args!("cannot read {}, so it counts as missing: {error}", place.display()));
    }
    outcome.ok()
}

/// Describes how the file at `place` differs from the contents that `node` asks for.
fn content_details(node: &Node, place: &Path, fetcher: &Fetcher) -> Result<Vec<String>> {
    let before = present(place, fs::read(place)).unwrap_or_default();
    let after = desired_contents(node, place, fetcher)?;
    if before == after {
        return Ok(Vec::new());
    }

    // Others may not read such a file, so it may hold a secret. The present mode counts too: the
    // removed lines come from that file, and appending to it keeps its mode.
    let becomes_private = node.mode.is_some_and(|mode| mode & 0o004 == 0);
    let is_private = fs::metadata(place).is_ok_and(|found| found.permissions().mode() & 0o004 == 0);
    if is_private || becomes_private {
        return Ok(vec!["the contents are not shown, because the file is private".into()]);
    }
    let lines = changed_lines(&before, &after);
    Ok(if lines.is_empty() { vec!["the line endings change".into()] } else { lines })
}

/// Describes the changes to a node's link target, mode and owner. `found` is what is at `place`.
fn attribute_details(
    node: &Node,
    old: Option<&Node>,
    place: &Path,
    found: Option<&fs::Metadata>,
) -> Vec<String> {
    let mut details = Vec::new();

    // A hard link that exists has no target to read.
    let is_present_hard_link = node.hard && found.is_some();
    if let Some(target) = &node.target
        && !is_present_hard_link
        && !fs::read_link(place).is_ok_and(|present| present.as_path() == Path::new(target))
    {
        details.push(format!("target {target}"));
    }

    let present_mode = found.map(|found| i64::from(found.permissions().mode() & 0o7777));
    if let Some(mode) = node.mode
        && present_mode != Some(mode)
    {
        details.push(format!("mode {mode:04o}"));
    }
    if old.is_some_and(|old| old.user != node.user || old.group != node.group) {
        details.push("the owner changes".into());
    }
    details
}

/// Tests whether `place` has exactly the link or the inline contents of `node`. If either side
/// cannot be read, the answer is no, so that the file is kept.
fn is_untouched(node: &Node, place: &Path, fetcher: &Fetcher) -> bool {
    match (&node.target, &node.contents.source) {
        (Some(target), _) => {
            fs::read_link(place).is_ok_and(|found| found.as_os_str() == target.as_str())
        }
        (_, Some(source)) if source.starts_with("data:") => {
            let Ok(desired) = desired_contents(node, place, fetcher) else { return false };
            fs::read(place).is_ok_and(|found| found == desired)
        }
        _ => false,
    }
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

fn storage_changes(old: &Config, new: &Config) -> Vec<Change> {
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
    changes
}

fn account_changes(old: &Config, new: &Config) -> Vec<Change> {
    let mut changes = Vec::new();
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
    changes
}

fn kernel_change(old: &Config, new: &Config) -> Option<Change> {
    let arguments = &new.kernel_arguments;
    if old.kernel_arguments == *arguments {
        return None;
    }
    let added = arguments.should_exist.iter().map(|argument| format!("+{argument}"));

    // An argument that only the old configuration asks for is removed too.
    let dropped = old.kernel_arguments.should_exist.iter().filter(|argument| {
        !arguments.should_exist.contains(argument) && !arguments.should_not_exist.contains(argument)
    });
    let removed = dropped.chain(&arguments.should_not_exist).map(|argument| format!("-{argument}"));
    Some(Change::new("change", "kernel", "arguments", added.chain(removed).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plan_names_a_kernel_argument_that_is_dropped() {
        let config = |present: &str, absent: &str| {
            let mut config = Config::default();
            let arguments = &mut config.kernel_arguments;
            arguments.should_exist.extend(present.split_whitespace().map(String::from));
            arguments.should_not_exist.extend(absent.split_whitespace().map(String::from));
            config
        };

        for (present, absent, expected) in
            [("a", "", "+a -b"), ("", "", "-a -b"), ("a", "b", "+a -b"), ("a b", "c", "+a +b -c")]
        {
            let change = kernel_change(&config("a b", ""), &config(present, absent));
            assert_eq!(change.expect("a change").details.join(" "), expected);
        }
    }

    #[test]
    fn the_plan_hides_a_file_that_is_private_on_the_disk() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let place = directory.path().join("token");
        fs::write(&place, "secret")?;
        let node = Node { contents: Resource::at(encode_data_url(b"new")), ..Node::default() };
        let fetcher = Fetcher::new(&Config::default().ignition)?;

        for (mode, is_shown) in [(0o644, true), (0o600, false)] {
            fs::set_permissions(&place, fs::Permissions::from_mode(mode))?;
            let details = content_details(&node, &place, &fetcher)?;
            assert_eq!(details.concat().contains("secret"), is_shown, "{mode:o}");
        }
        Ok(())
    }
}
