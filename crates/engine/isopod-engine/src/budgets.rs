//! Keeps images, the build cache and logs within their budgets, by evicting the least recently used.
//!
//! Only what is not in use is evicted: images without a container, even if they have names, rotated
//! log files, and cache entries that no running build needs. The images of expired releases are
//! removed whatever the budgets are.

use crate::background::blocking;
use crate::builds::BuildService;
use crate::container_store::ContainerStore;
use crate::error::{Error, Result};
use crate::images::ImageService;
use crate::live::LiveSettings;
use crate::logs::log_path;
use crate::{BudgetUsage, Config};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

/// The interval between budget checks when idle.
const PERIOD: Duration = Duration::from_secs(300);

/// The debounce delay, so that a burst causes one check.
const BURST: Duration = Duration::from_secs(1);

/// The pause before the first follow-up of a requested check. Each further pause is twice as long.
///
/// A release requests a check when it changes a container, but gives up its old images only when it
/// ends. The follow-ups find those images sooner than the regular check would.
const FOLLOW_UP: Duration = Duration::from_secs(2);

/// A rotated log file.
#[derive(Debug)]
struct OldLog {
    written: SystemTime,
    bytes: u64,
    path: PathBuf,
}

/// Keeps images, the build cache and logs within their disk budgets.
#[derive(Debug)]
pub struct BudgetService {
    config: Arc<Config>,
    settings: Arc<LiveSettings>,
    containers: Arc<ContainerStore>,
    images: Arc<ImageService>,
    builds: Arc<BuildService>,
}

impl BudgetService {
    pub(crate) fn new(
        config: &Arc<Config>,
        settings: &Arc<LiveSettings>,
        containers: &Arc<ContainerStore>,
        images: &Arc<ImageService>,
        builds: &Arc<BuildService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(config),
            settings: Arc::clone(settings),
            containers: Arc::clone(containers),
            images: Arc::clone(images),
            builds: Arc::clone(builds),
        })
    }

    /// Starts the task that enforces the budgets as long as the engine lives.
    pub(crate) fn watch_budgets(self: &Arc<Self>) {
        let service = Arc::downgrade(self);
        let requests = self.settings.budget_check_requests();
        tokio::spawn(async move {
            // `wait` is the time until the next check. `follow_up` caps it while releases have images.
            let mut wait = FOLLOW_UP;
            let mut follow_up = PERIOD;
            loop {
                if tokio::time::timeout(wait, requests.notified()).await.is_ok() {
                    tokio::time::sleep(BURST).await;
                    follow_up = FOLLOW_UP;
                }
                let Some(service) = Weak::upgrade(&service) else { return };
                wait = if service.enforce().await { PERIOD } else { crate::images::EVICTION_GRACE };

                if service.images.has_released_images() {
                    wait = wait.min(follow_up);
                }
                follow_up = (follow_up * 2).min(PERIOD);
            }
        });
    }

    /// Evicts what exceeds the budgets. Returns `false` if more can be evicted soon.
    async fn enforce(&self) -> bool {
        if let Err(error) = self.expire_releases().await {
            tracing::warn!(error = %error.full_message(), "failed to remove the images of expired releases");
        }

        let budgets = self.settings.live_config().budgets;
        let images = self.images.limit_images(budgets.images).await;
        // After an error, the next attempt waits for the regular check.
        let is_done = !matches!(images, Ok(false));
        let outcomes = [
            ("images", images.map(drop)),
            ("build cache", self.builds.limit_build_cache(budgets.build_cache).await),
            ("logs", self.limit_logs(budgets.logs).await),
        ];
        for (what, outcome) in outcomes {
            if let Err(error) = outcome {
                tracing::warn!(error = %error.full_message(), "{what}: failed to enforce the disk budget");
            }
        }
        is_done
    }

    /// Removes the images of expired releases, with their build cache.
    async fn expire_releases(&self) -> Result<()> {
        let removed = self.images.expire_images().await?;
        if removed.is_empty() {
            return Ok(());
        }
        self.builds.release_cache_of(removed).await
    }

    /// Returns each budget's usage, and the part that is reclaimable.
    pub async fn budget_usage(&self) -> Result<Vec<BudgetUsage>> {
        let budgets = self.settings.live_config().budgets;
        let images = self.images.image_budget(u64::MAX, Duration::ZERO).await?;
        let cache = self.builds.build_cache().await?;
        let (log_bytes, old_logs) = self.logs().await?;
        let cached = cache.iter().map(|usage| usage.size).sum();
        let cache_limit = budgets.build_cache.map(|budget| self.builds.cache_limit(budget, cached));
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
                limit_bytes: cache_limit.transpose()?,
                used_bytes: cached,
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

    async fn limit_logs(&self, limit: Option<u64>) -> Result<()> {
        let Some(limit) = limit else { return Ok(()) };
        let (mut bytes, old) = self.logs().await?;
        blocking(move || {
            for log in old {
                if bytes <= limit {
                    break;
                }
                match std::fs::remove_file(&log.path) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => {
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

    /// Returns the size of all logs, and the rotated files, the oldest first.
    async fn logs(&self) -> Result<(u64, Vec<OldLog>)> {
        let logs: Vec<PathBuf> = self
            .containers
            .all()
            .iter()
            .map(|container| log_path(&self.config, &container.record()))
            .filter(|path| !path.as_os_str().is_empty())
            .collect();
        blocking(move || {
            let mut bytes = 0;
            let mut old = Vec::new();
            for log in logs {
                // One unreadable directory must not stop the eviction of the other logs.
                if let Err(error) = measure_log(&log, &mut bytes, &mut old) {
                    tracing::warn!(path = %log.display(), %error, "cannot measure a log for the disk budget");
                }
            }
            old.sort_by_key(|log| log.written);
            Ok((bytes, old))
        })
        .await
    }
}

/// Adds the size of a log and its rotated files, `NAME.*`, to `bytes`, and the rotated files to `old`.
fn measure_log(log: &Path, bytes: &mut u64, old: &mut Vec<OldLog>) -> io::Result<()> {
    let (Some(directory), Some(name)) = (log.parent(), log.file_name()) else { return Ok(()) };
    let name = name.to_string_lossy();
    let entries = match std::fs::read_dir(directory) {
        // The container has not run yet, or has just been removed.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };

    for entry in entries {
        let entry = entry?;
        let file = entry.file_name().to_string_lossy().into_owned();
        let Some(suffix) = file.strip_prefix(&*name) else { continue };
        let metadata = match entry.metadata() {
            // The file has just been rotated.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            metadata => metadata?,
        };
        *bytes += metadata.len();
        if suffix.starts_with('.') {
            let written = metadata.modified()?;
            old.push(OldLog { written, bytes: metadata.len(), path: entry.path() });
        }
    }
    Ok(())
}
