//! A directory read as the files of a package that is being made.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use isopod_apk_format::{Checksum, Control, Hasher, PackageFile};
use isopod_archive::path::split;
use isopod_archive::{Entry, Kind, PackOptions, Packer};

use crate::{Directory, Error};

/// The files below a directory, with their checksums.
#[derive(Debug, Clone, Default)]
pub struct FileTree {
    directory: PathBuf,
    /// The root itself with an empty path, then each directory followed by its files. The first
    /// name of a file in this order holds the data, and the others are hard links to it.
    pub files: Vec<PackageFile>,
}

impl FileTree {
    /// Reads a directory. Checksums are SHA-256 for a v3 package, and SHA-1 otherwise.
    pub fn read(directory: &Path, sha256: bool) -> Result<Self, Error> {
        let mut files = Vec::new();
        let mut visit = |mut entry: Entry, file: Option<File>| {
            let mut hasher = Hasher::new(sha256);
            hasher.update(&entry.link);
            file.map(|mut file| io::copy(&mut file, &mut hasher)).transpose()?;
            if entry.path.iter().any(|&byte| byte < b' ') {
                return Err(io::Error::other(
                    "a package cannot hold a name with a control character",
                ));
            }
            entry.path = isopod_archive::path::clean(&entry.path).unwrap_or_default();
            entry.mtime.1 = 0;
            let has_checksum = matches!(entry.kind, Kind::File | Kind::Symlink);
            files.push(PackageFile {
                entry,
                checksum: if has_checksum { hasher.finish() } else { Checksum::default() },
            });
            Ok(())
        };
        let root = Directory::open(directory).map_err(Error::io(directory.display()))?;
        Packer::new(PackOptions::default(), &mut visit).tree(root.as_fd(), c".", b".").map_err(
            |error| {
                Error::io(directory.join(OsStr::from_bytes(&error.path)).display())(error.source)
            },
        )?;
        Ok(Self { directory: directory.to_owned(), files: relink(files) })
    }

    /// Opens the data of a file.
    pub fn open(&self, file: &PackageFile) -> io::Result<Box<dyn Read>> {
        Ok(Box::new(File::open(self.directory.join(OsStr::from_bytes(&file.entry.path)))?))
    }

    /// Returns the size to state for a package of these files. It is 0 only if the package has
    /// nothing that an index lacks, because apk does not download a package of size 0.
    #[must_use]
    pub fn installed_size(&self, control: &Control) -> u64 {
        let files = self.files.iter().filter(|file| file.entry.kind == Kind::File);
        let has_content = self.files.len() > 1 || !control.scripts.is_empty();
        files.map(|file| file.entry.size).sum::<u64>().max(has_content.into())
    }
}

/// Sorts files by directory and name, and makes the first name of each inode hold its data.
fn relink(mut files: Vec<PackageFile>) -> Vec<PackageFile> {
    let originals: HashMap<_, _> =
        files.iter().map(|file| (file.entry.path.clone(), file.clone())).collect();
    files.sort_by_cached_key(|PackageFile { entry, .. }| {
        let (parent, name) = if entry.kind == Kind::Directory {
            (&entry.path[..], &[][..])
        } else {
            split(&entry.path)
        };
        (parent.to_vec(), name.to_vec())
    });
    let mut holders: HashMap<Vec<u8>, Vec<u8>> = HashMap::new();
    for file in &mut files {
        let path = file.entry.path.clone();
        let inode = match file.entry.kind {
            Kind::HardLink => isopod_archive::path::clean(&file.entry.link).unwrap_or_default(),
            _ => path.clone(),
        };
        *file = originals[&inode].clone();
        let holder = holders.entry(inode).or_insert_with(|| path.clone());
        if *holder != path && file.entry.kind == Kind::File {
            (file.entry.kind, file.entry.link) = (Kind::HardLink, holder.clone());
        }
        file.entry.path = path;
    }
    files
}
