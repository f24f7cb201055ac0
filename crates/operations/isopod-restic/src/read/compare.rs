//! Compares a local file or tree with a snapshot's, to tell whether a restore would lose anything.
//!
//! Local bytes are compared with the hashes in the trees, so no data is downloaded.

use std::ffi::CStr;
use std::fs;
use std::io::{self, ErrorKind, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;

use isopod_archive::{is_mount_point, list};
use rustic_core::repofile::Node;
use rustix::fs::OFlags;

use super::replace::is_stage;
use crate::format::hash;
use crate::{Error, Reader, Result, local};

/// The relation of local files to a snapshot's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Difference {
    /// There is nothing, or an empty directory.
    Vacant,
    /// Names, types, owners, modes, extended attributes and contents are equal.
    Identical,
    /// A restore would lose something.
    Differs,
}

/// A pass over both trees.
struct Comparison<'a> {
    reader: &'a Reader<'a>,
    reads_content: bool,
}

impl Reader<'_> {
    /// Compares `target` with the snapshot's `path`.
    pub fn compare(&self, path: &Path, target: &Path) -> Result<Difference> {
        let node = self.node(path)?;
        if is_vacant(target).map_err(Error::file("read", target))? {
            return Ok(Difference::Vacant);
        }
        let (parent, name) = local::open_parent(target).map_err(Error::file("read", target))?;

        // The cheap pass comes first, and most trees that differ fail it.
        for reads_content in [false, true] {
            let comparison = Comparison { reader: self, reads_content };
            match comparison.is_equal(parent.as_fd(), &name, target, &node) {
                Ok(true) => {}
                // A file that is unreadable, or that vanishes meanwhile, is not the saved one.
                Ok(false) | Err(Error::File { .. }) => return Ok(Difference::Differs),
                Err(error) => return Err(error),
            }
        }

        // A tree from which a repair has taken files is not the one that was saved.
        let has_losses = self.losses()?.iter().any(|lost| lost.starts_with(path));
        Ok(if has_losses { Difference::Differs } else { Difference::Identical })
    }
}

impl Comparison<'_> {
    fn is_equal(
        &self,
        parent: BorrowedFd<'_>,
        name: &CStr,
        path: &Path,
        saved: &Node,
    ) -> Result<bool> {
        let failed = || Error::file::<io::Error>("read", path);
        let Some(mut local) = local::inspect(parent, name).map_err(failed())? else {
            return Ok(false);
        };
        local::read_xattrs(parent, name, &mut local).map_err(failed())?;

        let facts = |node: &Node| (node.meta.mode, node.meta.uid, node.meta.gid, node.meta.size);
        if local.node_type != saved.node_type
            || facts(&local) != facts(saved)
            || local.meta.extended_attributes != saved.meta.extended_attributes
        {
            return Ok(false);
        }

        if saved.is_dir() {
            let directory = local::open_directory(parent, name).map_err(failed())?;
            let mut names = list(&directory).map_err(failed())?;
            // Sockets are not saved.
            names.retain(|name| !matches!(local::inspect(directory.as_fd(), name), Ok(None)));
            return self.are_children_equal(directory.as_fd(), &names, path, saved);
        }
        if saved.is_file() && self.reads_content {
            let file = local::open_file(parent, name, OFlags::RDONLY).map_err(failed())?;
            return self.is_content_equal(file, path, saved);
        }
        Ok(true)
    }

    fn are_children_equal(
        &self,
        directory: BorrowedFd<'_>,
        names: &[std::ffi::CString],
        path: &Path,
        saved: &Node,
    ) -> Result<bool> {
        let children = self.reader.trees.descend(saved)?;
        let Some(children) = children.filter(|it| it.len() == names.len()) else {
            return Ok(false);
        };

        for (name, child) in names.iter().zip(&children) {
            if child.name() != local::os_str(name) {
                return Ok(false);
            }
            // A mount point is saved as an empty directory.
            if child.is_dir() && is_mount_point(directory, name.as_c_str()) {
                if self.reader.trees.children(child)?.is_none_or(|below| !below.is_empty()) {
                    return Ok(false);
                }
            } else if !self.is_equal(directory, name, &path.join(child.name()), child)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn is_content_equal(&self, mut file: fs::File, path: &Path, saved: &Node) -> Result<bool> {
        let Some(blobs) = self.reader.blob_sizes(saved)? else { return Ok(false) };
        let mut buffer = Vec::new();
        for (handle, size) in blobs {
            buffer.resize(size as usize, 0);
            file.read_exact(&mut buffer).map_err(Error::file("read", path))?;
            if hash(&buffer) != handle.id {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn is_vacant(path: &Path) -> io::Result<bool> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(true),
        metadata if !metadata.as_ref().is_ok_and(fs::Metadata::is_dir) => {
            return metadata.map(|_| false);
        }
        _ => {}
    }

    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let is_formatting = entry.file_name() == "lost+found" && is_vacant(&entry.path())?;
        if !is_formatting && !is_stage(&entry.file_name()) {
            return Ok(false);
        }
    }
    Ok(true)
}
