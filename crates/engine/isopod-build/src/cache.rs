//! The cache of steps' results, and the directories of cache mounts.
//!
//! The layers are in the image store, each held by a lease; this is the index over them, in a
//! journal of its own. An entry whose layer is gone is a cache miss.

mod images;

pub use images::ReleaseError;

use isopod_base::times::Timestamp;
use isopod_base::{Digest, lock};
use isopod_images::{ContentError, Images};
use isopod_journal::{Batch, Journal};
use isopod_oci::image::Descriptor;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use walkdir::WalkDir;

/// The cache's errors.
#[derive(Debug, thiserror::Error)]
pub enum CacheError {
    /// The journal cannot be opened or written.
    #[error("cannot access the cache index at {}", path.display())]
    Journal {
        /// The path concerned.
        path: PathBuf,
        /// The cause.
        #[source]
        source: isopod_journal::Error,
    },
    /// A lease in the image store cannot be changed.
    #[error("cannot update a lease in the image store")]
    Store(#[from] ContentError),
    /// A directory of cache mounts cannot be created or removed.
    #[error("{}", path.display())]
    Io {
        /// The path concerned.
        path: PathBuf,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
}

/// The cached result of a step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheEntry {
    /// Its layer: blob, and diff id. Absent if it changed no file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub layer: Option<(Descriptor, Digest)>,
    /// The creation time.
    pub created: Timestamp,
    /// The time of last use.
    pub used: Timestamp,
    /// The number of uses since its creation.
    pub uses: u64,
    /// The step's description, for display.
    pub description: String,
    /// Bytes of its layer.
    pub size: u64,
}

/// A step or a cache mount, as `system df` lists it.
#[derive(Debug, Clone)]
pub struct CacheUsage {
    /// Key of a step, or name of a cache mount.
    pub id: String,
    /// `regular` or `exec.cachemount`.
    pub kind: &'static str,
    /// The entry's description.
    pub description: String,
    /// Whether a build uses it now.
    pub in_use: bool,
    /// The size in bytes.
    pub size: u64,
    /// The creation time.
    pub created: Timestamp,
    /// The time of last use.
    pub used: Timestamp,
    /// The number of uses.
    pub uses: u64,
}

/// The selection of entries to prune.
#[derive(Debug, Clone, Default)]
pub struct PruneCache {
    /// The size of the most recently used entries that stay. Zero keeps none.
    pub keep_bytes: u64,
    /// Selects only entries whose last use was before this time.
    pub unused_since: Option<Timestamp>,
    /// Selects only entries whose IDs have one of these prefixes, unless it is empty.
    pub ids: Vec<String>,
    /// Selects only entries of this kind.
    pub kind: Option<String>,
}

impl PruneCache {
    /// Reports whether an entry passes the filters. The size to keep is not among them.
    fn matches(&self, usage: &CacheUsage) -> bool {
        self.unused_since.is_none_or(|since| usage.used < since)
            && (self.ids.is_empty() || self.ids.iter().any(|id| usage.id.starts_with(id)))
            && self.kind.as_ref().is_none_or(|kind| kind == usage.kind)
    }
}

/// The result of a prune.
#[derive(Debug, Clone, Default)]
pub struct Pruned {
    /// The IDs of the removed steps and cache mounts.
    pub ids: Vec<String>,
    /// Their total size.
    pub bytes: u64,
}

/// The cache of an engine.
#[derive(Debug)]
pub struct Cache {
    root: PathBuf,
    journal: Journal,
    /// The last-use times and use counts of steps that are not yet in the journal.
    uses: Mutex<BTreeMap<String, (Timestamp, u64)>>,
    /// The number of holders of each cache mount that is in use.
    mounts: Mutex<BTreeMap<String, usize>>,
    /// Notified when a cache mount loses its last holder.
    released: Condvar,
}

/// The values of [`CacheUsage::kind`], which are BuildKit's.
const STEP_KIND: &str = "regular";
const MOUNT_KIND: &str = "exec.cachemount";

/// The prefixes of the journal's keys.
const STEP: &str = "step/";
const SUM: &str = "sum/";
/// Format version of the records above.
const FORMATS: &[(&str, u32)] = &[("build-cache", 1)];

impl Cache {
    /// Opens the cache in a directory, making it if there is none.
    pub fn open(root: &Path) -> Result<Self, CacheError> {
        let mounts = root.join("mounts");
        std::fs::create_dir_all(&mounts)
            .map_err(|source| CacheError::Io { path: mounts, source })?;
        let path = root.join("journal");
        let journal = Journal::open(&path)
            .and_then(|journal| journal.declare_formats(FORMATS).map(|()| journal))
            .map_err(|source| CacheError::Journal { path, source })?;
        Ok(Self {
            root: root.to_path_buf(),
            journal,
            uses: Mutex::default(),
            mounts: Mutex::default(),
            released: Condvar::new(),
        })
    }

    /// The lease that holds a step's layer.
    pub(crate) fn lease(key: &str) -> String {
        format!("build/{key}")
    }

    /// Returns a step's cache entry.
    pub(crate) fn step(&self, key: &str) -> Option<CacheEntry> {
        let bytes = self.journal.get(&format!("{STEP}{key}"))?;
        self.read(key, &bytes)
    }

    /// Decodes an entry, and applies its unflushed uses. A damaged entry is a cache miss, so the
    /// step runs again and overwrites it.
    fn read(&self, key: &str, bytes: &[u8]) -> Option<CacheEntry> {
        let mut entry: CacheEntry = serde_json::from_slice(bytes).ok()?;
        if let Some(&(used, uses)) = self.uses().get(key) {
            (entry.used, entry.uses) = (used, uses);
        }
        Some(entry)
    }

    /// Records steps. An entry with `uses` above zero is a cache hit. Hits stay in memory until
    /// [`Cache::flush`], so a build that finds everything in the cache writes nothing.
    pub(crate) fn put(&self, entries: &[(String, CacheEntry)]) -> Result<(), CacheError> {
        let mut batch = Batch::new();
        let mut noted = self.uses();
        for (key, entry) in entries {
            if entry.uses > 0 {
                noted.insert(key.clone(), (entry.used, entry.uses));
            } else {
                noted.remove(key);
                batch = put(batch, key, entry);
            }
        }
        drop(noted);
        self.commit(batch)
    }

    /// Persists the cache hits. A crash before it loses only use counts and last-use times.
    pub fn flush(&self) -> Result<(), CacheError> {
        let noted = self.uses().clone();
        let entries = noted.keys().filter_map(|key| Some((key, self.step(key)?)));
        self.commit(entries.fold(Batch::new(), |batch, (key, entry)| put(batch, key, &entry)))?;
        // Hits that were noted during the commit stay for the next flush.
        self.uses().retain(|key, latest| noted.get(key) != Some(latest));
        Ok(())
    }

    fn uses(&self) -> MutexGuard<'_, BTreeMap<String, (Timestamp, u64)>> {
        lock(&self.uses)
    }

    /// Returns the recorded digest of files in an immutable tree. A damaged record counts as
    /// absent, so the digest is computed again.
    pub(crate) fn sum(&self, key: &str) -> Option<String> {
        String::from_utf8(self.journal.get(&format!("{SUM}{key}"))?.to_vec()).ok()
    }

    /// Records a digest for [`Cache::sum`].
    pub(crate) fn put_sum(&self, key: &str, sum: &str) -> Result<(), CacheError> {
        self.commit(Batch::new().put(format!("{SUM}{key}"), sum.as_bytes().to_vec()))
    }

    fn commit(&self, batch: Batch) -> Result<(), CacheError> {
        self.journal
            .commit(batch)
            .map_err(|source| CacheError::Journal { path: self.root.join("journal"), source })
    }

    /// Lists the steps and the cache mounts.
    #[must_use]
    pub fn list(&self) -> Vec<CacheUsage> {
        let mut all: Vec<CacheUsage> = self
            .journal
            .scan(STEP)
            .into_iter()
            .filter_map(|(key, bytes)| {
                let id = key.trim_start_matches(STEP).to_owned();
                let entry = self.read(&id, &bytes)?;
                Some(CacheUsage {
                    id,
                    kind: STEP_KIND,
                    description: entry.description,
                    in_use: false,
                    size: entry.size,
                    created: entry.created,
                    used: entry.used,
                    uses: entry.uses,
                })
            })
            .collect();
        all.extend(self.mount_usage());
        all
    }

    /// Returns the size of all steps' layers. Damaged entries are skipped, as in [`Cache::list`].
    #[must_use]
    pub fn step_bytes(&self) -> u64 {
        let all = self.journal.scan(STEP);
        all.iter()
            .filter_map(|(_, bytes)| Some(serde_json::from_slice::<CacheEntry>(bytes).ok()?.size))
            .sum()
    }

    /// Lists the cache mounts. Those that cannot be listed are logged, and are not pruned.
    fn mount_usage(&self) -> Vec<CacheUsage> {
        let held = self.lock();
        let directory = self.root.join("mounts");
        let warn = |error: &std::io::Error| {
            tracing::warn!(path = %directory.display(), %error, "cannot list the cache mounts");
        };
        let Ok(entries) = std::fs::read_dir(&directory).inspect_err(warn) else {
            return Vec::new();
        };
        entries
            .filter_map(|entry| entry.inspect_err(warn).ok())
            .map(|entry| {
                let id = entry.file_name().to_string_lossy().into_owned();
                // A mount of unknown age counts as new, so it is pruned last.
                let time = modified(&entry).unwrap_or_else(Timestamp::now);
                CacheUsage {
                    kind: MOUNT_KIND,
                    description: format!("mount / from exec cache {id}"),
                    in_use: held.contains_key(&id),
                    size: tree_size(&entry.path()),
                    created: time,
                    used: time,
                    uses: 0,
                    id,
                }
            })
            .collect()
    }

    /// Removes the selected entries, the least recently used first. Their layers are deleted by the
    /// store's next garbage collection.
    pub fn prune(&self, images: &Images, what: &PruneCache) -> Result<Pruned, CacheError> {
        let mut all = self.list();
        all.sort_by_key(|usage| usage.used);
        let mut left: u64 = all.iter().map(|usage| usage.size).sum();
        let mut pruned = Pruned::default();
        for usage in all {
            let is_within_budget = what.keep_bytes != 0 && left <= what.keep_bytes;
            if usage.in_use || is_within_budget || !what.matches(&usage) {
                continue;
            }
            if usage.kind == STEP_KIND {
                // The lease goes first: without its entry, no later prune would find it.
                images.leases().release(&Self::lease(&usage.id))?;
                self.commit(Batch::new().delete(format!("{STEP}{}", usage.id)))?;
            } else if !self.remove_mount(&usage.id)? {
                continue;
            }
            left -= usage.size;
            pruned.bytes += usage.size;
            pruned.ids.push(usage.id);
        }
        if !pruned.ids.is_empty() {
            self.forget_sums()?;
        }
        Ok(pruned)
    }

    /// Drops the digests of files, since the trees that they are from may be gone.
    fn forget_sums(&self) -> Result<(), CacheError> {
        let sums = self.journal.scan(SUM);
        self.commit(sums.into_iter().fold(Batch::new(), |batch, (key, _)| batch.delete(key)))
    }

    /// The path of a cache mount's directory, which need not exist.
    pub(crate) fn mount_path(&self, id: &str) -> PathBuf {
        self.root.join("mounts").join(id)
    }

    /// Removes a cache mount's directory. Returns `false` if a build holds it.
    fn remove_mount(&self, id: &str) -> Result<bool, CacheError> {
        let held = self.lock();
        if held.contains_key(id) {
            return Ok(false);
        }
        let path = self.mount_path(id);
        match std::fs::remove_dir_all(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(CacheError::Io { path, source: error })
            }
            _ => Ok(true),
        }
    }

    /// Holds a cache mount's directory, so that it is not pruned. An `exclusive` caller first waits
    /// for all other holders, and gets `None` once `wait` returns `false`.
    pub(crate) fn take_mount(
        &self,
        id: &str,
        exclusive: bool,
        wait: &dyn Fn() -> bool,
    ) -> Option<HeldMount<'_>> {
        let mut held = self.lock();
        if exclusive {
            while held.contains_key(id) {
                if !wait() {
                    return None;
                }
                let timeout = std::time::Duration::from_millis(200);
                held = self
                    .released
                    .wait_timeout(held, timeout)
                    .unwrap_or_else(PoisonError::into_inner)
                    .0;
            }
        }
        *held.entry(id.to_owned()).or_default() += 1;
        Some(HeldMount { cache: self, id: id.to_owned(), path: self.mount_path(id) })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, usize>> {
        lock(&self.mounts)
    }
}

fn put(batch: Batch, key: &str, entry: &CacheEntry) -> Batch {
    batch.put(format!("{STEP}{key}"), serde_json::to_vec(entry).expect("plain data"))
}

/// A cache mount that a build uses.
#[derive(Debug)]
pub(crate) struct HeldMount<'a> {
    cache: &'a Cache,
    id: String,
    pub(crate) path: PathBuf,
}

impl Drop for HeldMount<'_> {
    fn drop(&mut self) {
        let mut held = self.cache.lock();
        let Some(holders) = held.get_mut(&self.id) else { return };
        *holders -= 1;
        if *holders == 0 {
            held.remove(&self.id);
            self.cache.released.notify_all();
        }
    }
}

fn modified(entry: &std::fs::DirEntry) -> Option<Timestamp> {
    let time = entry.metadata().ok()?.modified().ok()?;
    let since_epoch = time.duration_since(std::time::UNIX_EPOCH).ok()?;
    Some(Timestamp::from_nanos(since_epoch.as_nanos() as i128))
}

/// Estimates a tree's disk usage. A running build may delete files during the walk, so entries that
/// cannot be read are skipped. That can only make a prune remove less.
fn tree_size(path: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt;
    let entries =
        WalkDir::new(path).min_depth(1).into_iter().flatten().flat_map(|it| it.metadata());
    entries.filter(|it| !it.is_dir()).map(|it| it.blocks() * 512).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_mount_is_in_use_until_its_last_holder_ends() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let cache = Cache::open(directory.path()).expect("opens");
        let first = cache.take_mount("a", false, &|| false);
        let second = cache.take_mount("a", false, &|| false);

        drop(first);
        assert!(!cache.remove_mount("a").expect("no failure"));
        assert!(cache.take_mount("a", true, &|| false).is_none());

        drop(second);
        assert!(cache.remove_mount("a").expect("no failure"));
    }

    #[test]
    fn uses_are_known_at_once_and_written_later() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let open = || Cache::open(directory.path()).expect("opens");
        let entry = CacheEntry {
            layer: None,
            created: Timestamp::now(),
            used: Timestamp::now(),
            uses: 0,
            description: "RUN true".into(),
            size: 7,
        };
        let again = |uses| CacheEntry { uses, ..entry.clone() };
        let cache = open();
        cache.put(&[("a".into(), entry.clone())]).expect("records");
        cache.put(&[("a".into(), again(1))]).expect("notes");
        assert_eq!((cache.step("a").expect("there").uses, cache.list()[0].uses), (1, 1));
        drop(cache);
        let cache = open();
        assert_eq!(cache.step("a").expect("it was durable").uses, 0);
        cache.put(&[("a".into(), again(2)), ("gone".into(), again(1))]).expect("notes");
        cache.flush().expect("writes");
        assert!(cache.uses().is_empty());
        drop(cache);
        assert_eq!(open().list().len(), 1, "what is not there any more does not come back");
        assert_eq!(open().step("a").expect("there").uses, 2);
    }
}
