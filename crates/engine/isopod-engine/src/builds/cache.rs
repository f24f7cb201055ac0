//! The build cache as users see it.

use super::BuildService;
use crate::EventType;
use crate::background::blocking;
use crate::error::{Error, Result};
use isopod_build::{CacheUsage, PruneCache, Pruned};
use isopod_images::{CollectPolicy, Images};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Bounds on the build cache that a prune leaves.
#[derive(Clone, Copy, Debug, Default)]
pub struct CacheBounds {
    /// So much stays in any case.
    pub reserved_bytes: u64,
    /// More than this goes.
    pub max_used_bytes: Option<u64>,
    /// As much goes as is missing of this on the disk.
    pub min_free_bytes: Option<u64>,
}

impl CacheBounds {
    /// Returns the bytes of cache to keep, given its size and the disk's free space.
    fn to_keep(self, cached: u64, free: u64) -> u64 {
        let for_free = self.min_free_bytes.map(|least| match least.checked_sub(free) {
            Some(missing) if missing > 0 => cached.saturating_sub(missing),
            _ => u64::MAX,
        });
        let most = [self.max_used_bytes, for_free].into_iter().flatten().min().unwrap_or(0);
        most.max(self.reserved_bytes)
    }
}

impl BuildService {
    /// Returns the bytes of build cache that a prune leaves.
    pub(crate) async fn cache_to_keep(&self, bounds: CacheBounds) -> Result<u64> {
        let cached = self.build_cache().await?.iter().map(|usage| usage.size).sum();
        let root = &self.config.data_root;
        let disk = rustix::fs::statvfs(root)
            .map_err(|errno| Error::io(format_args!("look at {}", root.display()))(errno.into()))?;
        Ok(bounds.to_keep(cached, disk.f_bavail.saturating_mul(disk.f_frsize)))
    }

    /// Lists the build cache.
    pub(crate) async fn build_cache(&self) -> Result<Vec<CacheUsage>> {
        let cache = Arc::clone(&self.storage.cache);
        let mirrors = self.storage.mirrors.list();
        blocking(move || Ok([cache.list(), mirrors].concat())).await
    }

    /// Returns the size of the contexts that are kept for later builds.
    fn kept_context_bytes(&self) -> u64 {
        self.storage.mirrors.list().iter().map(|usage| usage.size).sum()
    }

    /// Gives parts of the build cache up.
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
        blocking(move || {
            let failed = |source| Error::internal("prune the build cache").because(source);
            let mut pruned = cache.prune(&images, &what).map_err(failed)?;
            if !pruned.ids.is_empty() {
                images.collect(&CollectPolicy::default())?;
            }

            // Steps are dearer than contexts, which get the room that is left.
            let contexts = mirrors.prune(&what, what.keep_bytes.saturating_sub(cache.step_bytes()));
            pruned.ids.extend(contexts.ids);
            pruned.bytes += contexts.bytes;
            Ok(pruned)
        })
        .await
    }

    /// Keeps the build cache within its budget.
    pub(crate) async fn limit_build_cache(&self, limit: Option<u64>) -> Result<()> {
        let Some(limit) = limit else { return Ok(()) };
        let cache = Arc::clone(&self.storage.cache);
        if blocking(move || Ok(cache.step_bytes())).await? + self.kept_context_bytes() > limit {
            // Nothing kept at all is another request to the cache than one without a limit.
            let what = PruneCache { keep_bytes: limit.max(1), ..PruneCache::default() };
            self.prune_cache(what).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::CacheBounds;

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
