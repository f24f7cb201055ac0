//! The records of which package owns which file.

use std::collections::HashMap;

use isopod_apk_format::installed::{self, Acl, Installed};
use isopod_apk_format::{Checksum, Control, Dependency, PackageFile, xattr_checksum};
use isopod_archive::Kind;
use isopod_archive::path::split;

use crate::Accounts;

/// The database's record of a file that is taken over or replaced.
#[derive(Clone, Copy)]
pub(super) struct Previous {
    pub(super) checksum: Checksum,
    /// Whether the checksum is derived from SHA-256, and not from SHA-1.
    pub(super) is_sha256: bool,
}

/// The outcome when a new package has a file that an installed one owns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Replacement {
    /// The new package takes the file.
    Allowed,
    /// The owner keeps the file, and the new package is installed without it.
    KeepOwner,
    /// Neither package declares that it replaces the other.
    Conflict,
}

impl Replacement {
    /// Decides which of two packages gets a file that both have.
    pub(super) fn decide(new: &Control, owner: &Control) -> Self {
        // Files may move freely between the subpackages of one origin.
        if !new.info.origin.is_empty() && new.info.origin == owner.info.origin {
            return Self::Allowed;
        }

        // A package that lists the other in `replaces` beats one that does not. If both do, the
        // higher `replaces_priority` wins, and the new package wins a tie.
        match (replaces_priority(new, owner), replaces_priority(owner, new)) {
            (None, None) => Self::Conflict,
            (new, owner) if new >= owner => Self::Allowed,
            _ => Self::KeepOwner,
        }
    }
}

/// Returns the priority with which `package` replaces `other`, if it declares that it does.
fn replaces_priority(package: &Control, other: &Control) -> Option<u64> {
    Dependency::list(&package.info.replaces)
        .any(|entry| other.info.satisfies(&entry))
        .then_some(package.replaces_priority)
}

/// Returns whether `new` gets a file that `owner` has too, or `None` if they conflict.
#[must_use]
pub fn may_replace(new: &Control, owner: &Control) -> Option<bool> {
    match Replacement::decide(new, owner) {
        Replacement::Allowed => Some(true),
        Replacement::KeepOwner => Some(false),
        Replacement::Conflict => None,
    }
}

/// Removes a file from its owner's record, and returns what was recorded of it.
pub(super) fn take_file(owner: &mut Installed, path: &[u8]) -> Option<Previous> {
    let (parent, name) = split(path);
    let directory = owner.directories.iter_mut().find(|directory| directory.path == parent)?;
    let position = directory.files.iter().position(|file| file.name == name)?;

    let file = directory.files.remove(position);
    Some(Previous { checksum: file.checksum, is_sha256: owner.control.sha256 })
}

/// Returns a file's owner, mode and extended attributes, as the database records them.
pub(super) fn acl_of(file: &PackageFile, accounts: &Accounts) -> Acl {
    let (uid, gid) = accounts.owner(&file.entry);
    Acl { uid, gid, mode: file.entry.mode, xattrs: xattr_checksum(&file.entry.xattrs) }
}

/// Returns the database's record of a package that owns `files`.
pub fn record_of<'f>(
    control: &Control,
    files: impl Iterator<Item = &'f PackageFile>,
    accounts: &Accounts,
) -> Installed {
    let mut directories: Vec<installed::Directory> = Vec::new();
    let mut positions = HashMap::new();
    for file in files {
        let is_directory = file.entry.kind == Kind::Directory;
        let (parent, name) =
            if is_directory { (&file.entry.path[..], &[][..]) } else { split(&file.entry.path) };

        // The database lists files below their directory, in the order of first appearance.
        let position = *positions.entry(parent).or_insert_with(|| {
            directories.push(installed::Directory::new(parent));
            directories.len() - 1
        });

        let acl = acl_of(file, accounts);
        if is_directory {
            directories[position].acl = acl;
        } else {
            directories[position].files.push(installed::File {
                name: name.to_vec(),
                acl,
                checksum: file.checksum.short(),
            });
        }
    }

    Installed { control: control.clone(), directories, ..Installed::default() }
}
