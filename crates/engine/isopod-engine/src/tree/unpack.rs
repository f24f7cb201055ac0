//! Reading a tar archive into a directory of a container.

use crate::PutArchive;
use isopod_archive::path::{join, normalize};
use isopod_archive::{Action, Extractor, Owner, Policy, Resolve, Root, TypeConflict};
use isopod_images::layer::decompress;
use isopod_images::tar::{Entry, Kind, Reader};
use isopod_images::{LayerError, Limits};
use std::io::Read;
use std::os::fd::BorrowedFd;

/// Unpacks `archive` (compressed or not) into the directory `target` below `root`. Links on the
/// way lead where they would lead in the container.
pub(crate) fn unpack(
    root: BorrowedFd<'_>,
    target: &str,
    archive: impl Read + Send,
    options: PutArchive,
) -> Result<(), LayerError> {
    unpack_owned(root, target, archive, options, None)
}

/// As [`unpack`], and everything gets an owner: user and group id.
pub(crate) fn unpack_owned(
    root: BorrowedFd<'_>,
    target: &str,
    archive: impl Read + Send,
    options: PutArchive,
    owner: Option<(u32, u32)>,
) -> Result<(), LayerError> {
    let limits = Limits::default();
    let (_, input) = decompress(archive)?;
    let mut reader = Reader::new(input, &limits.archive());
    let root = root
        .try_clone_to_owned()
        .map_err(|source| LayerError::Io { action: "open the root", source })?;
    let mut extractor = Extractor::new(Root::new(root, Resolve::InRoot), policy(options, owner));
    let extracted = extract(&mut extractor, target.trim_start_matches('/').as_bytes(), &mut reader);
    // Directories get their modes even if the archive broke off. Extended attributes that the file
    // system or the engine's privileges do not allow are left out.
    let failure = extractor.finish().into_iter().find(|e| !matches!(e.action, Action::SetXattr(_)));
    extracted.and(failure.map_or(Ok(()), |error| Err(error.into())))
}

fn policy(options: PutArchive, owner: Option<(u32, u32)>) -> Policy {
    Policy {
        type_conflict: match options.no_overwrite_dir_non_dir {
            true => TypeConflict::Refuse,
            false => TypeConflict::ReplaceEmpty,
        },
        owner: match owner {
            Some((uid, gid)) => Owner::Fixed(uid, gid),
            None if options.copy_owners => Owner::Archive,
            None => Owner::Fixed(0, 0),
        },
        permissions: true,
        umask: 0o022,
        times: true,
        xattrs: true,
        ..Policy::default()
    }
}

fn extract(
    extractor: &mut Extractor,
    target: &[u8],
    reader: &mut Reader<impl Read>,
) -> Result<(), LayerError> {
    while let Some(mut entry) = reader.next_entry()? {
        let path = relative(&entry, &entry.path, "path")?;
        // The attributes of the target directory itself are not the archive's to change.
        if path.is_empty() || matches!(entry.kind, Kind::Other(_)) {
            continue;
        }
        if entry.kind == Kind::HardLink {
            entry.link = join(target, &relative(&entry, &entry.link, "link")?);
        }
        entry.path = join(target, &path);
        extractor.entry(&entry, reader)?;
        extractor.take_warnings();
    }
    Ok(reader.drain()?)
}

fn relative(entry: &Entry, path: &[u8], what: &str) -> Result<Vec<u8>, LayerError> {
    normalize(path).ok_or_else(|| LayerError::Entry {
        entry: String::from_utf8_lossy(&entry.path).into_owned(),
        reason: format!("the {what} leads out of the directory"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use isopod_images::tar::Writer;
    use std::os::fd::AsFd;

    fn archive(entries: &[(Entry, &[u8])]) -> Vec<u8> {
        let mut writer = Writer::new(Vec::new());
        for (entry, data) in entries {
            let mut entry = entry.clone();
            entry.size = data.len() as u64;
            entry.stored = entry.size;
            if entry.kind == Kind::File {
                writer.copy(&entry, &mut &data[..]).expect("writes");
            } else {
                writer.header(&entry).expect("writes");
            }
        }
        writer.finish().expect("ends")
    }

    fn put(root: &std::path::Path, target: &str, bytes: &[u8]) -> Result<(), LayerError> {
        let fd = std::fs::File::open(root).expect("opens");
        unpack(fd.as_fd(), target, bytes, PutArchive { copy_owners: true, ..PutArchive::default() })
    }

    #[test]
    fn nothing_leaves_the_root() {
        let dir = tempfile::tempdir().expect("directory");
        let outside = dir.path().join("outside");
        let root = dir.path().join("root");
        std::fs::create_dir_all(root.join("in")).expect("makes");
        std::fs::create_dir(&outside).expect("makes");
        std::os::unix::fs::symlink(&outside, root.join("in/link")).expect("links");
        let file = Entry::plain(b"../../outside/a", Kind::File, 0o644);
        assert!(put(&root, "in", &archive(&[(file, b"x")])).is_err());
        // The link leads to the same path within the root, which does not exist there.
        let through = Entry::plain(b"link/a", Kind::File, 0o644);
        let _ = put(&root, "in", &archive(&[(through, b"x")]));
        assert_eq!(std::fs::read_dir(&outside).expect("lists").count(), 0);
    }

    #[test]
    fn files_replace_files_and_come_back_packed() {
        let dir = tempfile::tempdir().expect("directory");
        std::fs::write(dir.path().join("a"), "old").expect("writes");
        let entries = [
            (Entry::plain(b"./a", Kind::File, 0o640), &b"new"[..]),
            (Entry::plain(b"d/e/f", Kind::File, 0o600), &b"deep"[..]),
            (Entry::plain(b"d", Kind::Directory, 0o700), &b""[..]),
        ];
        put(dir.path(), "", &archive(&entries)).expect("unpacks");
        assert_eq!(std::fs::read(dir.path().join("a")).expect("reads"), b"new");
        assert_eq!(std::fs::read(dir.path().join("d/e/f")).expect("reads"), b"deep");
        let root = std::fs::File::open(dir.path()).expect("opens");
        let mut packed = Vec::new();
        let what = super::super::Pack {
            parent: root.as_fd(),
            name: c"d",
            called: "renamed",
            one_mount: false,
        };
        super::super::pack(&what, &mut packed).expect("packs");
        let mut reader = Reader::new(&packed[..], &Limits::default().archive());
        let mut names = Vec::new();
        while let Some(entry) = reader.next_entry().expect("valid") {
            names.push(String::from_utf8(entry.path).expect("text"));
        }
        assert_eq!(names, ["renamed/", "renamed/e/", "renamed/e/f"]);
    }
}
