//! `build --package`: the files of Debian's packages in the host's root. No script of theirs runs.

use anyhow::{Context, Result};
use isopod_assemble::DebianPackage;
use isopod_boot_image::{Content, Node, Tree};

use crate::apt::Deb;
use crate::image::WRITABLE;

/// The packages of every release that is not built with `--minimal`.
pub(crate) const DEFAULT_PACKAGES: [&str; 11] = [
    "apparmor",
    "bash",
    "cryptsetup-bin",
    "curl",
    "dosfstools",
    "drbd-utils",
    "git",
    "mdadm",
    "openssh-client",
    "tzdata",
    "xfsprogs",
];
/// Dependencies that serve only maintainer scripts and services, and would bring Perl and PAM.
pub(crate) const NEEDLESS: [&str; 9] = [
    "adduser",
    "base-files",
    "debconf",
    "dpkg",
    "init-system-helpers",
    "lsb-base",
    "udev",
    "usr-is-merged",
    "usrmerge",
];
/// Packages that only lay out a Debian system.
const SKIPPED_PACKAGES: [&str; 2] = ["base-files", "usrmerge"];
/// Manuals, translations, and the files of services that the host lacks, without `usr/`.
const SKIPPED_DIRECTORIES: [&str; 9] = [
    "etc/init.d/",
    "lib/systemd/",
    "lib/udev/",
    "share/bash-completion/",
    "share/doc/",
    "share/info/",
    "share/lintian/",
    "share/locale/",
    "share/man/",
];

/// The reason why a package is in the image.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Role {
    /// Its programs replace the toolbox's applets.
    Requested,
    Dependency,
}

/// Adds a package's files. Returns `false`, and adds nothing, for one of [`SKIPPED_PACKAGES`].
pub(crate) fn install(root: &mut Tree, deb: &Deb, role: Role) -> Result<bool> {
    let name = &deb.package.name;
    if SKIPPED_PACKAGES.contains(&name.as_str()) {
        return Ok(false);
    }

    let files = DebianPackage::files(&deb.bytes).with_context(|| name.clone())?;
    for (path, node) in files.iter().filter(|(_, node)| !node.is_directory()) {
        let path = String::from_utf8_lossy(path);
        let short = path.strip_prefix("usr/").unwrap_or(&path);
        if SKIPPED_DIRECTORIES.iter().any(|directory| short.starts_with(directory)) {
            continue;
        }
        if is_hidden_at_boot(&path) {
            tracing::warn!(
                "{name}: /{path} is left out, because the host keeps its own files there"
            );
            continue;
        }

        // A program may be in /bin and its applet in /usr/bin, or the reverse.
        let applets: Vec<_> = [short.to_owned(), format!("usr/{short}")]
            .into_iter()
            .filter(|place| root.get(place).is_some_and(is_applet))
            .collect();
        if role == Role::Requested {
            applets.iter().for_each(|place| drop(root.remove(place)));
        } else if !applets.is_empty() {
            continue;
        }
        if root.get(&*path).is_none() {
            // Nothing here has the PAM and the groups that set-id programs rely on.
            let node = Node { mode: node.mode & 0o777, mtime: 0, ..node.clone() };
            root.insert(&*path, node).with_context(|| name.clone())?;
        }
    }

    // Programs look for their loader in /lib64, which Debian 13 has only as a link.
    if root.get("usr/lib64").is_some() && root.get("lib64").is_none() {
        root.insert("lib64", Node::symlink("usr/lib64"))?;
    }
    Ok(true)
}

/// Tests whether a path, given without its leading slash, is in a directory that the host replaces
/// by a writable one. `/etc` is an overlay, so the image's files stay visible there.
fn is_hidden_at_boot(path: &str) -> bool {
    let mut replaced = WRITABLE.into_iter().filter(|directory| *directory != "/etc");
    replaced.any(|directory| path.starts_with(&format!("{}/", &directory[1..])))
}

fn is_applet(node: &Node) -> bool {
    matches!(&node.content, Content::Symlink(target) if target == b"/bin/isobox")
}
