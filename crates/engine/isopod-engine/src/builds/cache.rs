//! The build cache as users see it.

use super::BuildService;
use crate::EventType;
use crate::background::blocking;
use crate::error::{Error, Result};
use crate::reserve::DiskSpace;
use isopod_build::{CacheUsage, PruneCache, Pruned};
use isopod_images::Images;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The cache shrinks to keep a fifth of the disk free, but no more than this.
const WANTED_FREE_MAX_BYTES: u64 = 10 << 30;
/// The cache can always have a fiftieth of the disk, but no more than this.
const GUARANTEED_MAX_BYTES: u64 = 512 << 20;

/// Bounds on the build cache that a prune leaves.
#[derive(Clone, Copy, Debug, Default)]
pub struct CacheBounds {
    /// The size below which the cache is never pruned.
    pub reserved_bytes: u64,
    /// The size to which the cache is pruned.
    pub max_used_bytes: Option<u64>,
    /// The free disk space that the prune aims for.
    pub min_free_bytes: Option<u64>,
}

impl CacheBounds {
    /// Returns the bytes of cache to keep, given its size and the disk's free space.
    fn to_keep(self, cached: u64, free: u64) -> u64 {
        let for_free = self.min_free_bytes.map(|least| match least.checked_sub(free) {
            Some(missing) if missing > 0 => cached.saturating_sub(missing),
            _ => u64::MAX,
        });
        // Without an upper bound, a prune removes everything but the reserved size.
        let most = [self.max_used_bytes, for_free].into_iter().flatten().min().unwrap_or(0);
        most.max(self.reserved_bytes)
    }
}

fn wanted_free_bytes(disk_bytes: u64) -> u64 {
    (disk_bytes / 5).min(WANTED_FREE_MAX_BYTES)
}

/// Returns the bytes that a disk can spare for a cache that has `cached_bytes` now.
fn affordable_bytes(cached_bytes: u64, free_bytes: u64, disk_bytes: u64) -> u64 {
    let guaranteed = (disk_bytes / 50).min(GUARANTEED_MAX_BYTES);
    let available = cached_bytes.saturating_add(free_bytes);
    available.saturating_sub(wanted_free_bytes(disk_bytes)).max(guaranteed)
}

impl BuildService {
    /// Returns the bytes of build cache that a prune leaves.
    pub async fn cache_to_keep(&self, bounds: CacheBounds) -> Result<u64> {
        let cached = self.build_cache().await?.iter().map(|usage| usage.size).sum();
        Ok(bounds.to_keep(cached, DiskSpace::of(&self.config.data_root)?.free_bytes))
    }

    /// Returns the cache's budget, lowered to what the disk can spare.
    pub(crate) fn cache_limit(&self, budget: u64, cached_bytes: u64) -> Result<u64> {
        let disk = DiskSpace::of(&self.config.data_root)?;
        Ok(budget.min(affordable_bytes(cached_bytes, disk.free_bytes, disk.total_bytes)))
    }

    /// Removes the cached steps that only these removed images were built with.
    pub(crate) async fn release_cache_of(&self, image_ids: BTreeSet<String>) -> Result<()> {
        let cache = Arc::clone(&self.storage.cache);
        let images = Images::clone(self.images.store());
        blocking(move || {
            let failed = |source| Error::internal("prune the build cache").because(source);
            if cache.release_images(&images, &image_ids).map_err(failed)? > 0 {
                images.collect()?;
            }
            Ok(())
        })
        .await
    }

    /// Lists the build cache.
    pub async fn build_cache(&self) -> Result<Vec<CacheUsage>> {
        let cache = Arc::clone(&self.storage.cache);
        let mirrors = self.storage.mirrors.list();
        blocking(move || Ok([cache.list(), mirrors].concat())).await
    }

    /// Returns the size of the contexts that are kept for later builds.
    fn kept_context_bytes(&self) -> u64 {
        self.storage.mirrors.list().iter().map(|usage| usage.size).sum()
    }

    /// Prunes the build cache, and reports it as an event.
    pub(crate) async fn prune_build_cache(&self, what: PruneCache) -> Result<Pruned> {
        let pruned = self.prune_cache(what).await?;
        let attributes = BTreeMap::from([("reclaimed".to_owned(), pruned.bytes.to_string())]);
        self.events.emit(EventType::Builder, "prune", "", attributes);
        Ok(pruned)
    }

    async fn prune_cache(&self, what: PruneCache) -> Result<Pruned> {
        let cache = Arc::clone(&self.storage.cache);
        let mirrors = Arc::clone(&self.storage.mirrors);
        let images = Images::clone(self.images.store());
        let pruned = blocking(move || {
            let failed = |source| Error::internal("prune the build cache").because(source);
            let mut pruned = cache.prune(&images, &what).map_err(failed)?;
            if !pruned.ids.is_empty() {
                images.collect()?;
            }

            // Steps cost more to rebuild than contexts do to send, so contexts get only the room that is left.
            let contexts = mirrors.prune(&what, what.keep_bytes.saturating_sub(cache.step_bytes()));
            pruned.ids.extend(contexts.ids);
            pruned.bytes += contexts.bytes;
            Ok(pruned)
        })
        .await?;

        // This drops the cache's records of images that are gone.
        if !pruned.ids.is_empty() {
            self.release_cache_of(BTreeSet::new()).await?;
        }
        Ok(pruned)
    }

    /// Keeps the build cache within its budget, and within what the disk can spare.
    pub(crate) async fn limit_build_cache(&self, budget: Option<u64>) -> Result<()> {
        let Some(budget) = budget else { return Ok(()) };

        // Measuring the cache mounts walks their files, so they count only when space is short.
        let disk = DiskSpace::of(&self.config.data_root)?;
        let cached = if disk.free_bytes < wanted_free_bytes(disk.total_bytes) {
            self.build_cache().await?.iter().map(|usage| usage.size).sum()
        } else {
            let cache = Arc::clone(&self.storage.cache);
            blocking(move || Ok(cache.step_bytes())).await? + self.kept_context_bytes()
        };

        let limit = self.cache_limit(budget, cached)?;
        if cached > limit {
            // To the cache, zero means that no limit was given.
            let what = PruneCache { keep_bytes: limit.max(1), ..PruneCache::default() };
            self.prune_cache(what).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{CacheBounds, affordable_bytes};

    #[test]
    fn the_limit_follows_the_free_space() {
        for (cached_mib, free_mib, disk_mib, expected_mib) in [
            (0, 15_000, 20_000, 11_000),
            (6_000, 4_000, 20_000, 6_000),
            (6_000, 1_000, 20_000, 3_000),
            (1_000, 0, 20_000, 400),
            (1_000, 20_240, 1_000_000, 11_000),
            (1_000, 0, 1_000_000, 512),
        ] {
            let bytes = affordable_bytes(cached_mib << 20, free_mib << 20, disk_mib << 20);
            assert_eq!(bytes >> 20, expected_mib, "{cached_mib} {free_mib} {disk_mib}");
        }
    }

    #[test]
    fn bounds_say_what_stays() {
        let keep = |reserved_bytes, max_used_bytes, min_free_bytes| {
            CacheBounds { reserved_bytes, max_used_bytes, min_free_bytes }.to_keep(100, 50)
        };
        assert_eq!(keep(0, None, None), 0, "everything goes");
        assert_eq!(keep(7, None, None), 7);
        assert_eq!(keep(7, Some(60), None), 60);
        assert_eq!(keep(7, None, Some(70)), 80, "20 are missing");
        assert_eq!(keep(7, None, Some(40)), u64::MAX, "enough is free");
        assert_eq!(keep(90, Some(60), Some(70)), 90);
    }
}
