//! Writing a directory tree, or the changes to one, as a layer.

use std::ffi::CString;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use isopod_archive::{Action, Error, PackOptions, Packer, tar_visitor};

use super::Writer;
use crate::snapshot::{Change, ChangeKind};

/// Appends everything under `root`, by name within each directory.
pub(crate) fn write_tree<W: Write>(
    writer: &mut Writer<W>,
    root: &Path,
    options: PackOptions,
) -> Result<(), Error> {
    let directory = File::open(root).map_err(failed(b""))?;
    Packer::new(options, &mut tar_visitor(writer)).contents(directory.into(), b"")
}

/// Appends the changed entries of the tree at `root`, each without what is in it, and whiteouts
/// for those that are gone.
pub(crate) fn write_changes<W: Write>(
    writer: &mut Writer<W>,
    root: &Path,
    changes: &[Change],
) -> Result<(), Error> {
    let mut visit = tar_visitor(writer);
    let mut packer = Packer::new(PackOptions::default(), &mut visit);
    for change in changes {
        let path = change.path.strip_prefix("/").unwrap_or(&change.path);
        let bytes = path.as_os_str().as_bytes();
        if change.kind == ChangeKind::Deleted {
            packer.whiteout(bytes).map_err(failed(bytes))?;
            continue;
        }
        let name = CString::new(path.file_name().unwrap_or_default().as_bytes())
            .map_err(|error| failed(bytes)(error.into()))?;
        let parent = File::open(root.join(path.parent().unwrap_or(path))).map_err(failed(bytes))?;
        packer.entry(parent.as_fd(), &name, bytes)?;
    }
    Ok(())
}

fn failed(path: &[u8]) -> impl FnOnce(io::Error) -> Error {
    move |source| Error { path: path.to_vec(), action: Action::Pack, source }
}
