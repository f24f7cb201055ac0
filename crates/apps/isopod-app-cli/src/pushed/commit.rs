//! Facts about a commit that is deployed, from a push or from a Git URL.

use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::Result;
use isopod_app_checkout::{COMMIT_QUERY, parse_commit};
use isopod_app_source::git;
use isopod_client::api::apps::Commit;
use walkdir::WalkDir;

use crate::console::warn;

/// The first line of a pointer file. The specification of Git LFS limits those to 1024 bytes.
const LFS_POINTER: &[u8] = b"version https://git-lfs.github.com/spec/v1";
const LFS_POINTER_BYTES_MAX: u64 = 1024;

/// Reads a commit's author and subject.
pub(crate) fn read_commit(repository: &Path, id: &str) -> Result<Commit> {
    let text = git(repository, &[&COMMIT_QUERY[..], &[id, "--"]].concat())?;
    Ok(parse_commit(&text))
}

/// Returns the commit of an uncompressed archive from `git archive`, given its first bytes. Only the
/// ID is known: Git stores it as the `comment` of a global pax header.
pub(super) fn archive_commit(start: &[u8]) -> Option<Commit> {
    const TYPEFLAG_OFFSET: usize = 156;
    const BLOCK_BYTES: usize = 512;

    if start.get(TYPEFLAG_OFFSET) != Some(&b'g') {
        return None;
    }
    let records = String::from_utf8_lossy(start.get(BLOCK_BYTES..2 * BLOCK_BYTES)?);
    let (_, id) = records.lines().next()?.split_once(" comment=")?;
    let is_id = matches!(id.len(), 40 | 64) && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id.then(|| Commit { id: id.to_owned(), ..Commit::default() })
}

/// Warns of the files that a commit only points to. An IO error costs only the warning.
pub(crate) fn warn_about_missing_objects(files: &Path) {
    if files.join(".gitmodules").exists() {
        warn("the repository's submodules are not fetched");
    }
    if let Some(pointer) = find_pointer(files) {
        let name = pointer.strip_prefix(files).unwrap_or(&pointer).display().to_string();
        warn(format!(
            "Git LFS objects are not fetched, so files such as {name} are only pointers: deploy a \
             checkout with `up --host`, or with `tar -cz . | ssh SERVER isopod up -`"
        ));
    }
}

/// Returns a pointer file of Git LFS below a directory. Those that cannot be read are passed over,
/// since this only decides about a warning.
fn find_pointer(top: &Path) -> Option<PathBuf> {
    let is_pointer = |path: &Path| {
        let mut start = [0; LFS_POINTER.len()];
        let read = std::fs::File::open(path).and_then(|mut file| file.read_exact(&mut start));
        read.is_ok() && start == LFS_POINTER
    };

    let mut files = WalkDir::new(top).into_iter().flatten().filter(|entry| {
        entry.metadata().is_ok_and(|it| it.is_file() && it.len() <= LFS_POINTER_BYTES_MAX)
    });
    files.find(|file| is_pointer(file.path())).map(walkdir::DirEntry::into_path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_global_header_names_the_commit() {
        let read = |typeflag: u8, comment: &str| {
            let mut start = vec![0; 512];
            start[156] = typeflag;
            start.extend(format!("52 comment={comment}\n").bytes());
            start.resize(1024, 0);
            archive_commit(&start).map(|commit| commit.id)
        };
        let id = "a1".repeat(20);

        assert_eq!(read(b'0', &id), None);
        assert_eq!(read(b'g', "a remark"), None);
        assert_eq!(read(b'g', &id), Some(id));
    }
}
