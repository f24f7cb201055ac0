//! Data that a restore leaves in place because it equalled the backup. Its containers keep running
//! while the user reads the plan and the other data is staged, so it may change meanwhile.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use isopod_base::times::Timestamp;

use super::{Outline, Session};
use crate::directories;
use crate::output::warn;

const SECOND_NANOS: i128 = 1_000_000_000;
/// The coarsest step of a file's times.
const CLOCK_RESOLUTION_NANOS: i128 = 2 * SECOND_NANOS;

/// Warns of kept data that was written to after the comparison. The user has not agreed to lose it.
/// The containers are down meanwhile, so this goes by the files' times and reads none of them.
pub(super) fn report_changes(session: &Session<'_>, outline: &Outline, compared_at: Timestamp) {
    let manifest = session.manifest;
    for data in manifest.data.iter().filter(|data| !manifest.is_application_record(data)) {
        let name = data.name();
        if outline.kept.get(&name).is_some_and(|path| has_newer_entry(path, compared_at)) {
            warn(format!(
                "{name} was kept, but has changed since the plan; to replace it too, stop its \
                 containers and restore again"
            ));
        }
    }
}

/// Returns whether anything in a tree may have changed, even on a file system with coarse times.
pub(super) fn has_changed_since(root: &Path, time: Timestamp) -> bool {
    let whole_seconds = i128::from(time.seconds()) * SECOND_NANOS;
    has_newer_entry(root, Timestamp::from_nanos(whole_seconds - CLOCK_RESOLUTION_NANOS))
}

/// Returns whether any change time in a tree is `time` or later. One that cannot be read counts so.
fn has_newer_entry(root: &Path, time: Timestamp) -> bool {
    let mut pending = vec![root.to_owned()];
    while let Some(path) = pending.pop() {
        let Ok(metadata) = path.symlink_metadata() else { return true };
        let changed_at =
            i128::from(metadata.ctime()) * SECOND_NANOS + i128::from(metadata.ctime_nsec());
        if changed_at >= time.nanos() {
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
