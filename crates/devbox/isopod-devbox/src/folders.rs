//! Synced folders, and how those that are shared over virtiofs are mounted.

use std::path::PathBuf;

use anyhow::Result;
use isopod_ssh::quote;
use isopod_vagrantfile::{text, texts};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::guest::Guest;
use crate::project::Machine;
use crate::{host, ui};

/// An enabled synced folder.
pub(crate) struct Folder<'a> {
    pub(crate) host_path: PathBuf,
    pub(crate) guest_path: String,
    pub(crate) options: &'a Value,
}

/// The owner and modes that a guest sees. Its virtiofs server reads them at each mount.
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Attributes {
    pub(crate) uid: Option<u32>,
    pub(crate) gid: Option<u32>,
    pub(crate) file_mode: Option<u32>,
    pub(crate) directory_mode: Option<u32>,
}

pub(crate) fn enabled<'a>(machine: &'a Machine<'_>) -> impl Iterator<Item = Folder<'a>> {
    let folders = machine.config.synced_folders.iter().filter(|folder| folder["disabled"] != true);
    folders.filter_map(|options| {
        let host_path = machine.path(&text(&options["hostpath"]).unwrap_or_default());
        Some(Folder { host_path, guest_path: text(&options["guestpath"])?, options })
    })
}

/// Returns the folders that both sides write to.
pub(crate) fn shared<'a>(machine: &'a Machine<'_>) -> impl Iterator<Item = Folder<'a>> {
    enabled(machine).filter(|folder| !folder.is_copied())
}

impl Folder<'_> {
    pub(crate) fn is_copied(&self) -> bool {
        self.options["type"] == "rsync"
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.mount_options().iter().any(|option| option == "ro")
    }

    /// Returns the virtiofs tag. It changes with the options, so a guest's boot script from before
    /// a change mounts nothing, and never another directory.
    pub(crate) fn tag(&self) -> String {
        host::short_hash(&self.options.to_string())
    }

    pub(crate) fn attributes_file(&self, machine: &Machine<'_>) -> PathBuf {
        machine.directory.join(format!("folder-{}.json", self.tag()))
    }

    fn mount_options(&self) -> Vec<String> {
        texts(&self.options["mount_options"])
            .join(",")
            .split(',')
            .map(|option| option.trim().to_owned())
            .collect()
    }

    fn mount_option(&self, name: &str) -> Option<String> {
        let options = self.mount_options();
        options
            .iter()
            .rev()
            .find_map(|option| Some(option.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
    }

    /// Returns the permissions that VirtualBox's `fmode` and `fmask`, or `dmode` and `dmask`, give.
    fn mode(&self, mode: &str, mask: &str) -> Option<u32> {
        let octal = |name| u32::from_str_radix(&self.mount_option(name)?, 8).ok();
        let mask = octal(mask).or(octal("umask"));
        octal(mode).or(mask.map(|_| 0o777)).map(|mode| mode & !mask.unwrap_or(0))
    }
}

/// Looks up each folder's `owner` and `group` in the guest, and records them for its server.
///
/// Returns commands that unmount the folders whose attributes have changed. The guest's boot script
/// has mounted those too early, as on the first boot of a packaged box.
pub(crate) fn resolve_owners(guest: &Guest<'_>) -> Result<String> {
    let machine = guest.machine;
    let mut unmounts = String::new();
    for folder in shared(machine) {
        let resolve = |option: &str, setting: &str, database: &str| -> Result<Option<u32>> {
            let Some(name) = folder.mount_option(option).or(text(&folder.options[setting])) else {
                return Ok(None);
            };
            if let Ok(id) = name.parse() {
                return Ok(Some(id));
            }

            let quoted = quote(&name);
            let entry = guest
                .query(&format!("getent {database} {quoted} || grep ^{quoted}: /etc/{database}"))?;
            let id = entry.and_then(|entry| entry.split(':').nth(2)?.parse().ok());
            if id.is_none() {
                ui::warn(&format!(
                    "==> {}: The {setting} {name} of {} does not exist in the guest yet: `reload` when it does.",
                    machine.name, folder.guest_path
                ));
            }
            Ok(id)
        };

        let attributes = Attributes {
            uid: resolve("uid", "owner", "passwd")?,
            gid: resolve("gid", "group", "group")?,
            file_mode: folder.mode("fmode", "fmask"),
            directory_mode: folder.mode("dmode", "dmask"),
        };
        let file = folder.attributes_file(machine);
        let earlier =
            std::fs::read(&file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        if attributes != earlier.unwrap_or_default() {
            let (tag, path) = (folder.tag(), quote(&folder.guest_path));
            unmounts += &format!("! grep -q '^{tag} ' /proc/mounts || umount -l {path}\n");
        }
        host::write(&file, &serde_json::to_string(&attributes)?)?;
    }
    Ok(unmounts)
}

/// Returns commands that mount the shared folders, outer ones first.
pub(crate) fn mount_script(machine: &Machine<'_>) -> String {
    const ADVICE: &str =
        "cannot mount a synced folder: virtiofs needs Linux 5.4; otherwise add type: \"rsync\"";
    let mut folders: Vec<_> = shared(machine).collect();
    folders.sort_by(|a, b| a.guest_path.cmp(&b.guest_path));

    let mount = |folder: &Folder<'_>| {
        let path = quote(&folder.guest_path);
        let tag = folder.tag();
        let access = if folder.is_read_only() { "ro" } else { "rw" };
        format!(
            "mkdir -p {path}; grep -q '^{tag} ' /proc/mounts || mount -t virtiofs -o {access} {tag} {path} || {{ echo '{ADVICE}'; false; }}\n"
        )
    };
    folders.iter().map(mount).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn modes_come_from_mount_options() {
        let cases = [
            (json!(null), None, None),
            (json!(["dmode=775", "fmode=664"]), Some(0o664), Some(0o775)),
            (json!(["dmode=700,fmode=600"]), Some(0o600), Some(0o700)),
            (json!(["umask=022", "fmask=133"]), Some(0o644), Some(0o755)),
        ];
        for (mount_options, file, directory) in cases {
            let options = json!({ "mount_options": mount_options });
            let folder =
                Folder { host_path: PathBuf::new(), guest_path: String::new(), options: &options };
            assert_eq!(folder.mode("fmode", "fmask"), file, "{options}");
            assert_eq!(folder.mode("dmode", "dmask"), directory, "{options}");
        }
    }
}
