//! Reads and writes the project's files. All code that depends on the operating system is here.

use std::collections::BTreeMap;
use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// The mode of a new file before the umask. Windows has none, and its files inherit their rights.
pub(crate) const DEFAULT_MODE: u32 = 0o666;
pub(crate) const PRIVATE_MODE: u32 = 0o600;

/// The files on the disk, with some that are not written yet, as a source of compose projects.
pub(crate) struct Overlay {
    pub(crate) files: BTreeMap<PathBuf, String>,
    pub(crate) variables: BTreeMap<String, String>,
}

impl isopod_compose::Source for Overlay {
    fn read(&self, path: &Path) -> io::Result<String> {
        self.files.get(path).cloned().map_or_else(|| isopod_base::text::read(path), Ok)
    }

    fn exists(&self, path: &Path) -> bool {
        self.files.contains_key(path) || path.is_file()
    }

    fn variable(&self, name: &str) -> Option<String> {
        self.variables.get(name).cloned()
    }

    fn variables(&self) -> BTreeMap<String, String> {
        self.variables.clone()
    }
}

/// Returns the mode for a copy of some files, which must not disclose a private file's passwords.
pub(crate) fn mode_of_copy(originals: &[PathBuf]) -> Result<u32> {
    let mut mode = DEFAULT_MODE;
    for file in originals {
        let metadata =
            file.metadata().with_context(|| format!("cannot examine {}", file.display()))?;
        mode &= system::mode(&metadata) | PRIVATE_MODE;
    }
    Ok(mode)
}

/// Replaces a file in one step, so that a full disk leaves the old one. A link to it stays a link.
pub(crate) fn write(path: &Path, text: &str, new_mode: u32) -> io::Result<()> {
    // If the path only seems to be missing, `create_new` fails and overwrites nothing.
    if !path.exists() {
        path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        let mut options = OpenOptions::new();
        system::set_mode(&mut options, new_mode);
        return options.write(true).create_new(true).open(path)?.write_all(text.as_bytes());
    }
    let path = path.canonicalize()?;
    let old = path.metadata()?;
    let mut new = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(&path))?;
    new.write_all(text.as_bytes())?;
    system::copy_owner(new.as_file(), &old)?;
    new.as_file().set_permissions(old.permissions())?;
    new.as_file().sync_all()?;
    new.persist(path)?;
    Ok(())
}

#[cfg(unix)]
mod system {
    use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};

    use super::{File, Metadata, OpenOptions, io};

    pub(super) fn mode(metadata: &Metadata) -> u32 {
        metadata.mode()
    }

    pub(super) fn set_mode(options: &mut OpenOptions, mode: u32) {
        options.mode(mode);
    }

    pub(super) fn copy_owner(file: &File, old: &Metadata) -> io::Result<()> {
        fchown(file, Some(old.uid()), Some(old.gid()))
    }
}

#[cfg(not(unix))]
mod system {
    use super::{DEFAULT_MODE, File, Metadata, OpenOptions, io};

    pub(super) fn mode(_: &Metadata) -> u32 {
        DEFAULT_MODE
    }

    pub(super) fn set_mode(_: &mut OpenOptions, _: u32) {}

    pub(super) fn copy_owner(_: &File, _: &Metadata) -> io::Result<()> {
        Ok(())
    }
}
