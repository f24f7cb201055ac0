//! Remembers checksums over files, so that a rebuild does not read a tree that has not changed.

use super::key::Key;
use isopod_base::lock;
use rustix::fs::Stat;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

/// The memory starts over when it has this many entries.
const ENTRIES_MAX: usize = 4096;
/// A file's times advance in ticks, so one that has just changed can change again unnoticed.
const SETTLING_TIME: Duration = Duration::from_secs(2);

/// For all builds of this process: each key with the content of its files, by the digest of the
/// same key with their versions.
static KNOWN: Mutex<BTreeMap<String, Key>> = Mutex::new(BTreeMap::new());

pub(super) fn get(versions: &str) -> Option<Key> {
    lock(&KNOWN).get(versions).cloned()
}

pub(super) fn insert(versions: String, key: &Key) {
    let mut known = lock(&KNOWN);
    if known.len() >= ENTRIES_MAX {
        known.clear();
    }
    known.insert(versions, key.clone());
}

/// Adds what tells one state of a file from all others. No program can set the change time, and
/// every write moves it.
pub(super) fn add_version(key: &mut Key, stat: &Stat, now: SystemTime) {
    let changed = Duration::new(stat.st_ctime as u64, stat.st_ctime_nsec as u32);
    let now = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    key.number(stat.st_dev).number(stat.st_ino).number(stat.st_size as u64);
    key.number(changed.as_nanos() as u64);

    // The version of a file that has not settled is never seen again.
    if now.saturating_sub(changed) < SETTLING_TIME {
        key.text(&isopod_base::id::full());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_recurs_only_for_a_file_that_has_settled_and_not_changed() {
        let stat = rustix::fs::fstat(tempfile::tempfile().unwrap()).unwrap();
        let version = |stat: &Stat, age_s: u64| {
            let mut key = Key::new("test");
            let now = SystemTime::UNIX_EPOCH + Duration::from_secs(stat.st_ctime as u64 + age_s);
            add_version(&mut key, stat, now);
            key.finish()
        };
        let mut rewritten = stat;
        rewritten.st_ctime += 1;

        assert_eq!(version(&stat, 5), version(&stat, 9));
        assert_ne!(version(&stat, 1), version(&stat, 1));
        assert_ne!(version(&stat, 5), version(&rewritten, 5));
    }
}
