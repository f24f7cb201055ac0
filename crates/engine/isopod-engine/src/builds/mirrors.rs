//! Copies of clients' contexts, kept so that the next build transfers only the changes.
//!
//! They are in the scratch directory and known only in memory, so a crash cannot leave a wrong one.

use super::mirror::Listing;
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_build::{CacheUsage, PruneCache, Pruned};
use isopod_dockerfile::transfer::{Entry, EntryKind};
use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// BuildKit's name for this kind of cache.
const KIND: &str = "source.local";

/// A smaller context is sent whole each time.
const MIN_BYTES: u64 = 256 << 10;

/// The bounds on the mirrors that no build uses. The latest one stays even if it is larger.
const MAX_MIRRORS: usize = 16;
const MAX_BYTES: u64 = 4 << 30;

/// The files that a mirror stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Origin {
    pub(super) key: String,
    pub(super) name: Option<String>,
    pub(super) paths: Vec<String>,
}

/// The mirrors that no build uses, the least recently used first.
#[derive(Debug)]
pub(super) struct Mirrors {
    scratch: PathBuf,
    idle: Mutex<Vec<Mirror>>,
    hasher: RandomState,
}

/// A directory, which is removed with this value.
#[derive(Debug)]
struct Mirror {
    path: PathBuf,
    origin: Origin,
    /// A hash of the path, attributes and version of each file that has a version.
    fingerprints: HashSet<u64>,
    usage: CacheUsage,
}

/// A mirror that one build has to itself.
#[derive(Debug)]
pub(super) struct Lease {
    mirrors: Arc<Mirrors>,
    path: PathBuf,
    mirror: Option<Mirror>,
}

impl Mirrors {
    pub(super) fn new(scratch: PathBuf) -> Self {
        Self { scratch, idle: Mutex::default(), hasher: RandomState::new() }
    }

    /// Returns a directory with exactly these entries. `fetch` gets the positions of the files that
    /// are needed, and returns their content. Blocks.
    pub(super) fn update<R: Read>(
        self: &Arc<Self>,
        origin: Origin,
        entries: &[Entry],
        fetch: impl FnOnce(Vec<usize>) -> R,
    ) -> io::Result<Lease> {
        let listing = Listing::check(entries)?;
        let fingerprints = Vec::from_iter(entries.iter().map(|entry| self.fingerprint(entry)));
        let new = HashSet::from_iter(fingerprints.iter().flatten().copied());

        // After a failure the mirror is in no known state, and is dropped.
        let mut mirror = match self.take(&origin, &new) {
            Some(mirror) => mirror,
            None => Mirror::create(&self.scratch, origin.clone())?,
        };
        let is_current = |fingerprint: &Option<u64>| {
            fingerprint.is_some_and(|hash| mirror.fingerprints.contains(&hash))
        };
        let is_current = Vec::from_iter(fingerprints.iter().map(is_current));
        let is_needed = |&at: &usize| size_of(&entries[at]).is_some() && !is_current[at];
        let content = fetch((0..entries.len()).filter(is_needed).collect());
        listing.apply(&mirror.path, &is_current, content)?;

        mirror.origin = origin;
        mirror.fingerprints = new;
        mirror.usage.size = entries.iter().filter_map(size_of).sum();
        mirror.usage.used = Timestamp::now();
        mirror.usage.uses += 1;
        Ok(Lease { mirrors: Arc::clone(self), path: mirror.path.clone(), mirror: Some(mirror) })
    }

    fn fingerprint(&self, entry: &Entry) -> Option<u64> {
        let EntryKind::File { size, version: Some(version) } = entry.kind else { return None };
        Some(self.hasher.hash_one((&entry.path, entry.mode, entry.modified_ns, size, version)))
    }

    /// Takes the mirror that has most of the files. One of other paths, as for another target of the
    /// same Dockerfile, is left alone unless most of it is of use.
    fn take(&self, origin: &Origin, fingerprints: &HashSet<u64>) -> Option<Mirror> {
        let mut idle = lock(&self.idle);
        let candidates = idle.iter().enumerate().filter_map(|(position, mirror)| {
            if (&mirror.origin.key, &mirror.origin.name) != (&origin.key, &origin.name) {
                return None;
            }
            let shared = mirror.fingerprints.intersection(fingerprints).count();
            let fits = mirror.origin == *origin || 2 * shared >= mirror.fingerprints.len();
            fits.then_some((shared, position))
        });
        let (_, position) = candidates.max()?;
        Some(idle.remove(position))
    }

    pub(super) fn list(&self) -> Vec<CacheUsage> {
        lock(&self.idle).iter().map(|mirror| mirror.usage.clone()).collect()
    }

    /// Removes the selected mirrors, the oldest first, until at most `keep_bytes` remain. Blocks.
    pub(super) fn prune(&self, what: &PruneCache, keep_bytes: u64) -> Pruned {
        let mut idle = lock(&self.idle);
        let mut bytes: u64 = idle.iter().map(|mirror| mirror.usage.size).sum();
        let removed = Vec::from_iter(idle.extract_if(.., |Mirror { usage, .. }| {
            let goes = bytes > keep_bytes
                && what.kind.as_ref().is_none_or(|kind| kind == KIND)
                && (what.ids.is_empty() || what.ids.contains(&usage.id))
                && what.unused_since.is_none_or(|since| usage.used < since);
            bytes -= if goes { usage.size } else { 0 };
            goes
        }));
        drop(idle);

        Pruned {
            ids: removed.iter().map(|mirror| mirror.usage.id.clone()).collect(),
            bytes: removed.iter().map(|mirror| mirror.usage.size).sum(),
        }
    }
}

fn size_of(entry: &Entry) -> Option<u64> {
    match entry.kind {
        EntryKind::File { size, .. } => Some(size),
        _ => None,
    }
}

impl Mirror {
    fn create(scratch: &Path, origin: Origin) -> io::Result<Self> {
        let id = isopod_base::id::full();
        let path = scratch.join(format!("mirror-{id}"));
        std::fs::create_dir(&path)?;
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755))?;

        let now = Timestamp::now();
        let usage = CacheUsage {
            id,
            kind: KIND,
            description: format!(
                "local source for {}",
                origin.name.as_deref().unwrap_or("context")
            ),
            in_use: false,
            size: 0,
            created: now,
            used: now,
            uses: 0,
        };
        Ok(Self { path, origin, fingerprints: HashSet::new(), usage })
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "cannot remove a build context until the engine restarts");
        }
    }
}

impl Lease {
    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let is_of_use =
            |mirror: &Mirror| mirror.usage.size >= MIN_BYTES && !mirror.fingerprints.is_empty();
        let Some(mirror) = self.mirror.take().filter(is_of_use) else { return };

        let mut evicted = Vec::new();
        let mut idle = lock(&self.mirrors.idle);
        idle.push(mirror);
        let bytes = |idle: &[Mirror]| idle.iter().map(|mirror| mirror.usage.size).sum::<u64>();
        while idle.len() > MAX_MIRRORS || (idle.len() > 1 && bytes(&idle) > MAX_BYTES) {
            evicted.push(idle.remove(0));
        }
        // Their files are removed without the lock.
        drop(idle);
    }
}
