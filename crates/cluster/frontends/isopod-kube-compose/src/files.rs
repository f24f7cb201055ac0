//! Reads a file or directory of the project, to copy it into a Secret.

use std::fs;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use isopod_kube_workload::{File, STORE_LIMIT_BYTES};

/// More files would make the pod's spec too large.
const FILES_MAX: usize = 500;

/// A file with its content.
pub(crate) struct Entry {
    /// The path below the directory; empty for a single file.
    pub(crate) path: String,
    pub(crate) file: File,
    pub(crate) bytes: Vec<u8>,
}

/// Reads a regular file of at most [`STORE_LIMIT_BYTES`].
pub(crate) fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut bytes = Vec::new();
    fs::File::open(path)?.take(STORE_LIMIT_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > STORE_LIMIT_BYTES { Err(too_large()) } else { Ok(bytes) }
}

/// Reads a file, or all files below a directory.
pub(crate) fn read_tree(root: &Path) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    visit(root, "", &mut entries)?;
    Ok(entries)
}

fn visit(path: &Path, relative: &str, entries: &mut Vec<Entry>) -> io::Result<()> {
    // A link inside a directory could lead to any file of this machine.
    let metadata =
        if relative.is_empty() { fs::metadata(path) } else { fs::symlink_metadata(path) }?;
    if metadata.is_symlink() {
        return Err(io::Error::other(format!("{relative} is a symbolic link")));
    }
    if metadata.is_dir() {
        let names = fs::read_dir(path)?.map(|entry| Ok(entry?.file_name()));
        let mut names = names.collect::<io::Result<Vec<_>>>()?;
        names.retain(|name| !isopod_compose_files::is_private(&path.join(name)));
        names.sort();
        for name in names {
            let text = name.to_str().filter(|text| !text.starts_with(".."));
            let text =
                text.ok_or_else(|| io::Error::other(format!("the name {name:?} is not allowed")))?;
            visit(&path.join(text), format!("{relative}/{text}").trim_start_matches('/'), entries)?;
        }
        return Ok(());
    }
    let key =
        if relative.is_empty() { File::default().key } else { format!("file-{}", entries.len()) };
    let file =
        File { key, mode: metadata.mode() & 0o777, uid: metadata.uid(), gid: metadata.gid() };
    entries.push(Entry { path: relative.to_owned(), file, bytes: read_file(path)? });
    let size: usize = entries.iter().map(|entry| entry.bytes.len()).sum();
    if size > STORE_LIMIT_BYTES || entries.len() > FILES_MAX { Err(too_large()) } else { Ok(()) }
}

fn too_large() -> io::Error {
    io::Error::other(format!("it has more than 1 MiB or {FILES_MAX} files"))
}
