//! The locks of the applications whose data is being read, which keep releases waiting.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use isopod_base::units::go_duration;
use isopod_client::api::apps;

use super::store::Job;
use super::units::Unit;
use crate::manifest::Manifest;
use crate::output::{note, warn};

/// Even a free lock takes a moment, in which the engine starts its holder.
const MIN_WAIT: Duration = Duration::from_secs(30);

/// The locks by the applications' names. Dropping them lets releases go on.
#[derive(Default)]
pub(super) struct Locks(BTreeMap<String, apps::Lock>);

impl Locks {
    pub(super) fn has_any_of(&self, unit: &Unit) -> bool {
        unit.projects().any(|name| self.0.contains_key(name))
    }

    pub(super) fn release(&mut self) {
        self.0.clear();
    }

    /// Takes the locks that a unit still lacks. Returns why one is not to be had in time.
    pub(super) fn acquire(
        &mut self,
        job: &Job<'_>,
        unit: &Unit,
        manifest: &Manifest,
    ) -> Result<Option<String>> {
        // The release worker that asks for the backup of one project has its lock.
        if manifest.scope.is_some() {
            return Ok(None);
        }

        let limit = job.settings.retry_lock.max(MIN_WAIT);
        for name in unit.projects().filter(|name| manifest.projects.contains_key(*name)) {
            if self.0.contains_key(name) {
                continue;
            }

            let on_wait = |holder: &apps::Author| {
                note(format!("Waiting for `{}` of {} on {name}", holder.command, holder.name));
            };
            let lock = job.engine.client.apps().lock(name, "backup", on_wait);
            let wait = || job.engine.run(async { tokio::time::timeout(limit, lock).await });

            // The holder may be `up --backup` or `rollback --data`, which waits for this backup.
            match job.state.yield_to_releases(wait)? {
                Ok(Ok(lock)) => self.0.extend(lock.map(|lock| (name.clone(), lock))),
                // The comparison of the releases still finds one that comes between.
                Ok(Err(error)) => warn(format!("cannot lock {name}: {error}")),
                Err(_) => {
                    let time = go_duration(limit);
                    return Ok(Some(format!(
                        "another command has been changing {name} for {time}"
                    )));
                }
            }
        }
        Ok(None)
    }
}
