//! Facts about a commit that is deployed, from a push or from a Git URL.

use std::path::Path;

use anyhow::Result;
use isopod_app_checkout::{COMMIT_QUERY, parse_commit};
use isopod_app_source::git;
use isopod_client::api::apps::Commit;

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
