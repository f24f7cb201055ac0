//! The records of which package owns which file.

use std::collections::HashMap;

use isopod_apk_format::installed::{self, Acl, Installed};
use isopod_apk_format::{Checksum, Control, Dependency, PackageFile, xattr_checksum};
use isopod_archive::Kind;
use isopod_archive::path::split;

use crate::Accounts;

/// A file that was taken over or replaced: its checksum, and whether that is SHA-256.
pub(super) type Previous = (Checksum, bool);

/// Returns whether `new` gets a file that `owner` has too, or `None` if they conflict.
#[must_use]
pub fn may_replace(new: &Control, owner: &Control) -> Option<bool> {
    if !new.info.origin.is_empty() && new.info.origin == owner.info.origin {
        return Some(true);
    }
    let priority = |of: &Control, over: &Control| {
        Dependency::list(&of.info.replaces)
            .any(|entry| over.info.satisfies(&entry))
            .then_some(of.replaces_priority)
    };
    match (priority(new, owner), priority(owner, new)) {
        (None, None) => None,
        (new, owner) => Some(new >= owner),
    }
}

pub(super) fn take_file(owner: &mut Installed, path: &[u8]) -> Option<Previous> {
    let (parent, name) = split(path);
    let files = &mut owner.directories.iter_mut().find(|directory| directory.path == parent)?.files;
    let file = files.remove(files.iter().position(|file| file.name == name)?);
    Some((file.checksum, owner.control.sha256))
}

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
