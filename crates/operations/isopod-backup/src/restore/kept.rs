//! Data that a restore leaves in place because it equalled the backup. Its containers keep running
//! while the user reads the plan and the other data is staged, so it may change meanwhile.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use isopod_base::times::Timestamp;
use isopod_restic::Difference;

use super::{Outline, Session};
use crate::directories;
use crate::output::warn;

/// The coarsest step of a file's times.
const CLOCK_RESOLUTION_SECONDS: i64 = 2;

/// Warns of kept data that no longer equals the backup. The user has not agreed to lose it.
pub(super) fn report_changes(session: &Session<'_>, outline: &Outline, compared_at: Timestamp) {
    for data in &session.manifest.data {
        let name = data.name();
        let Some(path) = outline.kept.get(&name) else { continue };
        if !has_changed_since(path, compared_at) {
            continue;
        }

        match session.reader.compare(&data.saved_path(), path) {
            Ok(Difference::Identical) => {}
            Ok(_) => warn(format!(
                "{name} was kept, but has changed since the plan; to replace it too, stop its \
                 containers and restore again"
            )),
            Err(error) => {
                warn(format!("cannot tell whether {name} has changed since the plan: {error}"))
            }
        }
    }
}

/// Returns whether anything in a tree may have changed, without reading any file.
pub(super) fn has_changed_since(root: &Path, time: Timestamp) -> bool {
    let mut pending = vec![root.to_owned()];
    while let Some(path) = pending.pop() {
        let Ok(metadata) = path.symlink_metadata() else { return true };
        if metadata.ctime() + CLOCK_RESOLUTION_SECONDS >= time.seconds() {
            return true;
        }
        if metadata.is_dir() {
            let Ok(entries) = directories::list(&path) else { return true };
            pending.extend(entries);
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_found_by_its_time() -> std::io::Result<()> {
        let directory = tempfile::tempdir()?;
        let before = Timestamp::now();
        std::fs::write(directory.path().join("file"), "")?;
        let later =
            Timestamp::from_nanos(i128::from(Timestamp::now().seconds() + 60) * 1_000_000_000);

        assert!(has_changed_since(directory.path(), before));
        assert!(!has_changed_since(directory.path(), later));
        assert!(has_changed_since(&directory.path().join("gone"), later));
        Ok(())
    }
}
