//! The host's `sudo`: its place in the image, the rights of `core`, and the check of sudoers files.

use anyhow::Result;
use isopod_boot_image::{Node, Tree};
use isopod_ignition::Root;
use isopod_ignition_config::{Config, Owner};
use isopod_init_config::sudoers::{SUDO_USAGE, SUDOERS, SUDOERS_DIRECTORY, Sudoers};

use crate::host::drop_ins;
use crate::lint::Finding;

/// The image's `/etc/sudoers`.
pub(crate) const DEFAULT_RULES: &str =
    "%sudo ALL=(ALL) NOPASSWD: ALL\n@includedir /etc/sudoers.d\n";

const CORE_FILE: &str = "/etc/sudoers.d/00-core";
const CORE_RULE: &str = "core ALL=(ALL) NOPASSWD: ALL\n";

/// Adds a set-user-ID copy of init, which then acts only as `sudo`. The system's own sudo wins.
pub(crate) fn install(root: &mut Tree) -> Result<()> {
    if root.get("usr/bin/sudo").is_some() {
        return Ok(());
    }
    // An older init would obey any user with root's rights.
    let init = root.read("sbin/isopod-init").unwrap_or_default();
    if !init.windows(SUDO_USAGE.len()).any(|bytes| bytes == SUDO_USAGE.as_bytes()) {
        tracing::warn!("the release has no sudo, because isopod-init is of another version");
        return Ok(());
    }

    root.insert("usr/bin/sudo", Node::file(init.to_vec(), 0o4755))?;
    if root.get("bin/sudo").is_none() {
        root.insert("bin/sudo", Node::symlink("/usr/bin/sudo"))?;
    }
    if root.get("etc/sudoers").is_none() {
        root.insert("etc/sudoers", Node::file(DEFAULT_RULES, 0o440))?;
    }
    Ok(())
}

/// Makes `core` an administrator, as on Fedora CoreOS and Flatcar, unless the file exists.
///
/// This is done on the first boot and not in the image, so that no update widens a user's rights.
pub(crate) fn grant_to_core(root: &Root) -> Result<()> {
    if !root.follow(CORE_FILE)?.try_exists()? {
        root.write(CORE_FILE, CORE_RULE.as_bytes(), 0o440)?;
    }
    Ok(())
}

/// Returns the paths of the files that sudo reads, and their lines that it does not honour.
pub(crate) fn check(config: &Config, root: &Root) -> Result<(Vec<String>, Vec<Finding>)> {
    let mut directory = Vec::new();
    let mut findings = Vec::new();
    for (_, node) in config.storage.nodes().filter(|(_, node)| node.path.starts_with(SUDOERS)) {
        let is_other = |owner: &Owner| {
            owner.id.is_some_and(|id| id != 0)
                || owner.name.as_ref().is_some_and(|name| name != "root")
        };
        let others = if is_other(&node.group) { 0o022 } else { 0o002 };
        if is_other(&node.user) || node.mode.is_some_and(|mode| mode & others != 0) {
            let message = "others than root can write it, so sudo refuses all users".into();
            findings.push(Finding { file: node.path.clone(), message });
        }
    }
    for file in drop_ins(root, &[SUDOERS_DIRECTORY], "")? {
        match root.read(&file) {
            Ok(text) => directory.push((file[SUDOERS_DIRECTORY.len() + 1..].to_owned(), text)),
            Err(_) => findings.push(Finding { file, message: "sudo cannot read it".into() }),
        }
    }

    let sudoers = Sudoers::parse(&root.read(SUDOERS)?, &directory);
    findings.extend(sudoers.warnings.into_iter().map(|(place, message)| Finding {
        file: place.file,
        message: format!("line {}: {message}", place.line),
    }));
    Ok((sudoers.files, findings))
}
