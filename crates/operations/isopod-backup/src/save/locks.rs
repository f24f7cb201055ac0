//! The locks of the applications whose data is being read, which keep releases waiting.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use isopod_base::units::go_duration;
use isopod_client::api::apps;
use isopod_kube_client::Key;

use super::store::Job;
use super::units::Unit;
use crate::cluster::Cluster;
use crate::lease::Lease;
use crate::manifest::Manifest;
use crate::output::{note, warn};

/// Even a free lock takes a moment, in which the engine starts its holder.
const MIN_WAIT: Duration = Duration::from_secs(30);

/// The locks by the applications' names. Dropping them lets releases go on.
#[derive(Default)]
pub(super) struct Locks {
    on_engine: BTreeMap<String, apps::Lock>,
    on_cluster: BTreeMap<Key, Lease>,
}

impl Locks {
    pub(super) fn has_any_of(&self, unit: &Unit) -> bool {
        unit.projects().any(|name| self.on_engine.contains_key(name))
            || unit.namespaces().any(|name| self.on_cluster.keys().any(|it| it.namespace == *name))
    }

    /// Releases all locks on the engine, and those in the unit's namespaces.
    ///
    /// Another namespace may still be locked from an abandoned attempt. It stays locked until it is
    /// saved, because a joint backup has a fixed order and cannot save it first.
    pub(super) fn release(&mut self, unit: &Unit) {
        self.on_engine.clear();
        self.on_cluster.retain(|key, _| unit.namespaces().all(|name| *name != key.namespace));
    }

    /// Locks the applications in the unit's namespaces. Returns the reason if another command keeps
    /// one of the locks for too long.
    pub(super) fn acquire_on_cluster(
        &mut self,
        cluster: &Cluster,
        job: &Job<'_>,
        unit: &Unit,
    ) -> Result<Option<String>> {
        for namespace in unit.namespaces() {
            for application in cluster.applications(namespace)? {
                let key = Key::new(namespace, &application.name);
                if self.on_cluster.contains_key(&key) {
                    continue;
                }
                let take = || Lease::take(cluster, &key, "backup", job.settings.retry_lock);
                match job.state.yield_to_releases(take)? {
                    Ok(Some(lease)) => {
                        self.on_cluster.insert(key, lease);
                    }
                    Ok(None) => {
                        return Ok(Some(format!("another command keeps the lock of {key}")));
                    }
                    // Without the lock, comparing `Releases` still detects a concurrent release.
                    Err(error) => warn(format!("{error:#}")),
                }
            }
        }
        Ok(None)
    }

    /// Locks the unit's projects on the engine. Returns the reason if another command keeps one of
    /// the locks for too long.
    pub(super) fn acquire(
        &mut self,
        job: &Job<'_>,
        unit: &Unit,
        manifest: &Manifest,
    ) -> Result<Option<String>> {
        // Only a release asks for the backup of one project, and it holds that project's lock.
        let is_for_release = manifest.scope.is_some();
        if is_for_release {
            return Ok(None);
        }

        let limit = job.settings.retry_lock.max(MIN_WAIT);
        for name in unit.projects().filter(|name| manifest.projects.contains_key(*name)) {
            if self.on_engine.contains_key(name) {
                continue;
            }

            let on_wait = |holder: &apps::Author| {
                note(format!("Waiting for `{}` of {} on {name}", holder.command, holder.name));
            };
            let lock = job.engine.client.apps().lock(name, "backup", on_wait);
            let wait = || job.engine.run(async { tokio::time::timeout(limit, lock).await });

            // The holder may be `up --backup` or `rollback --data`, which waits for this backup.
            match job.state.yield_to_releases(wait)? {
                Ok(Ok(lock)) => self.on_engine.extend(lock.map(|lock| (name.clone(), lock))),
                // Without the lock, comparing `Releases` still detects a concurrent release.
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
