//! Puts local files into the tar archives that the Engine API takes.

use std::fs::{File, Metadata};
use std::io::{self, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use isopod_tar::{Entry, Kind, Writer};

/// Appends a file, a symbolic link or a directory without its entries, under another name.
///
/// `metadata` decides which of them `path` is, and so whether a link is followed.
pub(crate) fn append(
    archive: &mut Writer<impl Write>,
    name: &Path,
    path: &Path,
    metadata: &Metadata,
) -> io::Result<()> {
    let mut entry = Entry {
        uid: metadata.uid(),
        gid: metadata.gid(),
        mtime: (metadata.mtime(), 0),
        ..Entry::plain(name.as_os_str().as_bytes(), Kind::File, metadata.mode() & 0o7777)
    };

    if metadata.is_dir() {
        entry.kind = Kind::Directory;
        archive.header(&entry)
    } else if metadata.is_symlink() {
        entry.kind = Kind::Symlink;
        entry.link = path.read_link()?.into_os_string().into_vec();
        archive.header(&entry)
    } else {
        entry.size = metadata.len();
        archive.copy(&entry, &mut File::open(path)?)
    }
}
