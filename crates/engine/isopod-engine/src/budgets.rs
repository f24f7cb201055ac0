//! Keeps images, the build cache and logs within their budgets: the least recently used goes
//! first, and nothing that is in use.
//!
//! Of images those can go that no container was made of, names and all; of logs the files that
//! were rotated out; of the build cache what no build uses at the moment.

use crate::engine::blocking;
use crate::error::{Error, Result};
use crate::{BudgetUsage, Engine};
use isopod_base::times::Timestamp;
use isopod_build::PruneCache;
use isopod_images::{Image, ImageBudget, Images};
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

/// The interval between budget checks when idle.
const PERIOD: Duration = Duration::from_secs(300);

/// The debounce delay, so that a burst causes one check.
const BURST: Duration = Duration::from_secs(1);

/// The grace period after an image's last use: one that was just pulled is about to be used.
const GRACE: Duration = Duration::from_secs(20);

/// A file of a log that nothing is written to any more.
#[derive(Debug)]
struct OldLog {
    written: SystemTime,
    bytes: u64,
    path: PathBuf,
}

impl Engine {
    /// Looks after the budgets from now on, as long as the engine lives.
    pub(crate) fn watch_budgets(self: &Arc<Self>) {
        let engine = Arc::downgrade(self);
        let turn = Arc::clone(&self.budget_turn);
        tokio::spawn(async move {
            let mut wait = PERIOD;
            loop {
                if tokio::time::timeout(wait, turn.notified()).await.is_ok() {
                    tokio::time::sleep(BURST).await;
                }
                let Some(engine) = Weak::upgrade(&engine) else { return };
                wait = if engine.keep_budgets().await { PERIOD } else { GRACE };
            }
        });
    }

    /// Gives up what is beyond the budgets; `false` if there will be more to do soon.
    async fn keep_budgets(&self) -> bool {
        let budgets = self.live_config().budgets;
        let images = self.limit_images(budgets.images).await;
        let is_done = *images.as_ref().unwrap_or(&true);
        let kept = [
            ("images", images.map(drop)),
            ("build cache", self.limit_build_cache(budgets.build_cache).await),
            ("logs", self.limit_logs(budgets.logs).await),
        ];
        for (what, outcome) in kept {
            if let Err(error) = outcome {
                tracing::warn!(error = %error.full_message(), "{what}: over the budget");
            }
        }
        is_done
    }

    /// Returns each budget's usage, and the part that is reclaimable.
    pub async fn budget_usage(&self) -> Result<Vec<BudgetUsage>> {
        let budgets = self.live_config().budgets;
        let images = self.image_budget(u64::MAX, Duration::ZERO).await?;
        let cache = self.build_cache().await?;
        let (log_bytes, old_logs) = self.logs().await?;
        let free = cache.iter().filter(|usage| !usage.in_use);
        Ok(vec![
            BudgetUsage {
                name: "images",
                limit_bytes: budgets.images,
                used_bytes: images.bytes,
                freeable_bytes: images.freeable,
            },
            BudgetUsage {
                name: "build-cache",
                limit_bytes: budgets.build_cache,
                used_bytes: cache.iter().map(|usage| usage.size).sum(),
                freeable_bytes: free.map(|usage| usage.size).sum(),
            },
            BudgetUsage {
                name: "logs",
                limit_bytes: budgets.logs,
                used_bytes: log_bytes,
                freeable_bytes: old_logs.iter().map(|log| log.bytes).sum(),
            },
        ])
    }

    /// Returns the space that images use. Those used within `grace` count as in use.
    async fn image_budget(&self, limit: u64, grace: Duration) -> Result<ImageBudget> {
        let store = Images::clone(self.images_store());
        let uses = self.image_uses();
        let now = Timestamp::now();
        let data_root = self.config.data_root.clone();
        let journal = std::sync::Arc::clone(&self.journal);
        blocking(move || {
            let holds = crate::images::holds::Holds::read(&data_root, &store, journal);
            let is_used = |image: &Image| {
                uses.contains_key(&image.id.to_string())
                    || holds.contains(image)
                    || image.used.elapsed_at(now) < grace
            };
            Ok(store.budget(limit, &is_used)?)
        })
        .await
    }

    /// `false` if images are over their budget that will be free to go soon.
    async fn limit_images(&self, limit: Option<u64>) -> Result<bool> {
        let Some(limit) = limit else { return Ok(true) };
        for image in self.image_budget(limit, GRACE).await?.excess {
            let id = image.id.to_string();
            let names = if image.names.is_empty() { vec![id.clone()] } else { image.names };
            tracing::info!(id, names = names.join(" "), "evicted an image to meet the disk budget");
            for name in names {
                // Without force: whatever has come to use it meanwhile keeps it.
                if let Err(error) = self.remove_image(&name, false, true).await {
                    tracing::info!(name, error = %error.full_message(), "it stays");
                }
            }
        }
        Ok(self.image_budget(limit, Duration::ZERO).await?.excess.is_empty())
    }

    /// Keeps the build cache within its budget.
    pub(crate) async fn limit_build_cache(&self, limit: Option<u64>) -> Result<()> {
        let Some(limit) = limit else { return Ok(()) };
        let cache = Arc::clone(&self.builds.cache);
        if blocking(move || Ok(cache.step_bytes())).await? + self.kept_context_bytes() > limit {
            // Nothing kept at all is another request to the cache than one without a limit.
            let what = PruneCache { keep_bytes: limit.max(1), ..PruneCache::default() };
            self.prune_cache(what).await?;
        }
        Ok(())
    }

    async fn limit_logs(&self, limit: Option<u64>) -> Result<()> {
        let Some(limit) = limit else { return Ok(()) };
        let (mut bytes, old) = self.logs().await?;
        blocking(move || {
            for log in old {
                if bytes <= limit {
                    break;
                }
                match std::fs::remove_file(&log.path) {
                    Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                        return Err(Error::io(format_args!("remove {}", log.path.display()))(
                            error,
                        ));
                    }
                    _ => bytes = bytes.saturating_sub(log.bytes),
                }
            }
            Ok(())
        })
        .await
    }

    /// Bytes of all logs, and those files that are rotated out, the oldest first.
    async fn logs(&self) -> Result<(u64, Vec<OldLog>)> {
        let logs: Vec<PathBuf> = self
            .containers
            .all()
            .iter()
            .map(|container| self.log_path(&container.record()))
            .filter(|path| !path.as_os_str().is_empty())
            .collect();
        blocking(move || {
            let mut bytes = 0;
            let mut old = Vec::new();
            for log in logs {
                let Some((directory, name)) = log.parent().zip(log.file_name()) else { continue };
                let name = name.to_string_lossy();
                for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
                    let file = entry.file_name().to_string_lossy().into_owned();
                    let Some(rest) = file.strip_prefix(&*name) else { continue };
                    let Ok(metadata) = entry.metadata() else { continue };
                    bytes += metadata.len();
                    if rest.starts_with('.') {
                        let written = metadata.modified().unwrap_or(SystemTime::UNIX_EPOCH);
                        old.push(OldLog { written, bytes: metadata.len(), path: entry.path() });
                    }
                }
            }
            old.sort_by_key(|log| log.written);
            Ok((bytes, old))
        })
        .await
    }
}
