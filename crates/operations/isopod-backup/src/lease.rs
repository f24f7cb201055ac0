//! The lock of an application on a cluster. `crates/apps/DESIGN.md` has the protocol.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use isopod_kube_client::{Key, Object as _, Patch, Query, Resource, now_micro};
use serde::Deserialize;
use serde_json::json;

use crate::catalog::host_name;
use crate::cluster::{self, Cluster};
use crate::output::note;

/// Selects the Secrets with the records of a cluster's applications.
pub(crate) const RECORDS: &str = "type=isopod.io/application";
const RENEW_INTERVAL: Duration = Duration::from_secs(2);
const EXPIRY: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A Lease that is renewed until this is dropped.
pub(crate) struct Lease {
    stop: mpsc::Sender<()>,
    renewer: Option<JoinHandle<()>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct LeaseSpec {
    holder_identity: String,
}

/// Returns the keys of the locks of the applications that a query selects.
pub(crate) fn keys(cluster: &Cluster, query: Query) -> Result<Vec<Key>> {
    let query = Query { fields: RECORDS.to_owned(), ..query };
    let records: Vec<cluster::Secret> = cluster.list(&Resource::SECRETS, &query)?;
    let names = records.iter().filter_map(|record| record.metadata.name.strip_suffix("--record"));
    Ok(names.map(|name| Key::new(&query.namespace, &format!("{name}--lock"))).collect())
}

impl Lease {
    /// Returns `None` if another command has kept the lock for all of `limit`.
    pub(crate) fn take(
        cluster: &Cluster,
        key: &Key,
        command: &str,
        limit: Duration,
    ) -> Result<Option<Self>> {
        let holder = format!("`{command}` of {}", host_name());
        let lease = json!({
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": {"namespace": key.namespace, "name": key.name},
            "spec": {"holderIdentity": holder, "leaseDurationSeconds": EXPIRY.as_secs()},
        });

        let began = Instant::now();
        let mut version = String::new();
        let mut renewed_at = began;
        while began.elapsed() < limit.max(2 * EXPIRY) {
            match cluster.run(cluster.client.create(&Resource::LEASES, &lease)) {
                Ok(created) => return Ok(Some(Self::keep(cluster, key, created.uid()))),
                Err(error) if error.is_conflict() => {}
                Err(error) => {
                    return Err(error).with_context(|| format!("cannot take lease/{key}"));
                }
            }

            let held: Option<cluster::Object<LeaseSpec>> = cluster.find(&Resource::LEASES, key)?;
            let Some(held) = held else { continue };
            if version.is_empty() {
                note(format!("Waiting for {}", held.spec.holder_identity));
            }
            if held.metadata.resource_version != version {
                version = held.metadata.resource_version;
                renewed_at = Instant::now();
            } else if renewed_at.elapsed() > EXPIRY {
                // This fails if the holder is back, or another has broken the lock first.
                let unchanged = json!({"preconditions": {"resourceVersion": version}});
                cluster.run(cluster.client.delete(&Resource::LEASES, key, &unchanged)).ok();
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(None)
    }

    /// Returns whether no other command is known to have broken the lock.
    pub(crate) fn is_held(&self) -> bool {
        self.renewer.as_ref().is_some_and(|renewer| !renewer.is_finished())
    }

    fn keep(cluster: &Cluster, key: &Key, uid: &str) -> Self {
        let (cluster, key, uid) = (cluster.clone(), key.clone(), uid.to_owned());
        let (stop, stopped) = mpsc::channel();

        let renewer = std::thread::spawn(move || {
            let path = Resource::LEASES.path(&key);
            while stopped.recv_timeout(RENEW_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let patch = json!({"metadata": {"uid": uid}, "spec": {"renewTime": now_micro()}});
                let renewed = cluster.run(cluster.client.patch(&path, Patch::Merge, &patch));
                if renewed.is_err_and(|error| matches!(error.code(), 404 | 409 | 422)) {
                    return;
                }
            }
            // One that stays expires.
            let own = json!({"preconditions": {"uid": uid}});
            cluster.run(cluster.client.delete(&Resource::LEASES, &key, &own)).ok();
        });
        Self { stop, renewer: Some(renewer) }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        // The thread has ended already if the lock was lost.
        self.stop.send(()).ok();
        self.renewer.take().map(JoinHandle::join);
    }
}
