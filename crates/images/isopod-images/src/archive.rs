//! Plain tar archives in and out of a directory: `cp`, `export`, and filling volumes.
//!
//! Every path is looked up under a root that the caller holds open, following links as if that
//! root were `/`: what a container put there cannot lead out of it.

use std::ffi::CString;
use std::io::{Read, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use isopod_archive::{Packer, tar_visitor};
use isopod_sys::rooted::openat2;
use rustix::fs::{Mode, OFlags, ResolveFlags};

use crate::error::LayerError;
use crate::layer::{Flat, decompress, unpack_flat};
use crate::limits::Limits;
use crate::tar::{Reader, TreeOptions, Writer};

/// Options for unpacking.
#[derive(Debug, Clone, Default)]
pub struct UnpackOptions {
    /// Refuse to put a directory in the place of something else, or something else in the place
    /// of a directory.
    pub no_overwrite_dir_non_dir: bool,
    /// Give everything to this user and group, instead of those in the archive.
    pub chown: Option<(u32, u32)>,
    /// Bounds on the archive.
    pub limits: Limits,
}

/// Writes the file or tree at `path` under `root` as an archive, in which it is called `name`.
///
/// The last part of `path` is not followed. With `one_file_system`, directories on which
/// something else is mounted are written empty. If `name` is `.`, the entries below the top
/// directory get no prefix.
pub fn pack(
    root: BorrowedFd<'_>,
    path: &Path,
    name: &str,
    one_file_system: bool,
    out: &mut dyn Write,
) -> Result<(), LayerError> {
    let (dir, last) = open_parent(root, path)?;
    let mut writer = Writer::new(out);
    let options = TreeOptions { one_file_system, ..TreeOptions::default() };
    let last = CString::new(last).map_err(|error| LayerError::io("archive")(error.into()))?;
    {
        let mut visit = tar_visitor(&mut writer);
        let mut packer = Packer::new(options, &mut visit);
        if name != "." {
            packer.tree(dir.as_fd(), &last, name.as_bytes())?;
        } else if let Some(directory) = packer.entry(dir.as_fd(), &last, b".")? {
            packer.contents(directory, b"")?;
        }
    }
    writer.finish().map_err(LayerError::io("write the archive"))?;
    Ok(())
}

/// Unpacks an archive, compressed or not, into the directory at `path` under `root`. Files that
/// are there are replaced; whiteouts mean nothing.
pub fn unpack(
    root: BorrowedFd<'_>,
    path: &Path,
    input: &mut (dyn Read + Send),
    options: &UnpackOptions,
) -> Result<(), LayerError> {
    let dir = open_dir(root, path)?;
    let (_, decoded) = decompress(input)?;
    let mut reader =
        Reader::new(decoded.take(options.limits.layer_bytes), &options.limits.archive());
    let flat =
        Flat { no_overwrite_dir_non_dir: options.no_overwrite_dir_non_dir, chown: options.chown };
    unpack_flat(dir, path, &mut reader, flat, &options.limits)
}

const RESOLVE: ResolveFlags = ResolveFlags::IN_ROOT.union(ResolveFlags::NO_MAGICLINKS);

fn open_dir(root: BorrowedFd<'_>, path: &Path) -> Result<OwnedFd, LayerError> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    openat2(root, path, flags, Mode::empty(), RESOLVE).map_err(|error| LayerError::EntryIo {
        entry: path.display().to_string(),
        action: "open the directory",
        source: error.into(),
    })
}

/// Opens the parent directory of a path, and returns it with the last component. A path without a
/// file name, such as `/` or `a/..`, is opened itself and returned with `.`.
fn open_parent(root: BorrowedFd<'_>, path: &Path) -> Result<(OwnedFd, Vec<u8>), LayerError> {
    match (path.parent(), path.file_name()) {
        (Some(parent), Some(name)) => Ok((open_dir(root, parent)?, name.as_bytes().to_vec())),
        _ => Ok((open_dir(root, path)?, b".".to_vec())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, File};

    fn open(path: &Path) -> OwnedFd {
        OwnedFd::from(File::open(path).expect("opens"))
    }

    #[test]
    fn links_in_the_root_do_not_lead_out_of_it() {
        let dir = tempfile::tempdir().expect("directory");
        let root = dir.path().join("root");
        fs::create_dir(&root).expect("makes");
        fs::write(dir.path().join("secret"), "s").expect("writes");
        std::os::unix::fs::symlink("..", root.join("up")).expect("links");
        let fd = open(&root);
        let mut out = Vec::new();
        pack(fd.as_fd(), Path::new("up/secret"), "x", false, &mut out).expect_err("no such file");
        let mut writer = Writer::new(Vec::new());
        writer.file("secret", 0, b"forged").expect("writes");
        let archive = writer.finish().expect("ends");
        unpack(fd.as_fd(), Path::new("up"), &mut &archive[..], &UnpackOptions::default())
            .expect("`..` of the root is the root");
        assert_eq!(fs::read(dir.path().join("secret")).expect("reads"), b"s");
        assert_eq!(fs::read(root.join("secret")).expect("reads"), b"forged");
    }

    #[test]
    fn kinds_are_kept_when_asked_for() {
        let dir = tempfile::tempdir().expect("directory");
        fs::create_dir(dir.path().join("d")).expect("makes");
        let mut writer = Writer::new(Vec::new());
        writer.file("d", 0, b"x").expect("writes");
        let archive = writer.finish().expect("ends");
        let options = UnpackOptions { no_overwrite_dir_non_dir: true, ..UnpackOptions::default() };
        let root = open(dir.path());
        unpack(root.as_fd(), Path::new(""), &mut &archive[..], &options).expect_err("refused");
        assert!(dir.path().join("d").is_dir());
        unpack(root.as_fd(), Path::new(""), &mut &archive[..], &UnpackOptions::default())
            .expect("replaces");
        assert!(dir.path().join("d").is_file());
    }
}
