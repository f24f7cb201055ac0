//! Leader election on a Lease, compatible with client-go's.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout_at};

use crate::{Client, Error, Key, Object, Resource};

const LEASE_SECONDS: i64 = 15;
/// A leader that could not renew for this long stops, before another can take over.
const RENEW_DEADLINE: Duration = Duration::from_secs(10);
const RENEW_INTERVAL: Duration = Duration::from_secs(4);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
const FOLLOWER_INTERVAL: Duration = Duration::from_secs(2);

/// A held Lease.
pub struct Leadership {
    client: Client,
    lease: Value,
    /// When the last successful write was sent.
    renewed: Instant,
}

impl Leadership {
    /// Waits until `identity` holds the Lease. It takes over its own Lease at once, so an identity
    /// that is stable across restarts must never run twice.
    pub async fn acquire(client: &Client, key: &Key, identity: &str) -> Self {
        // Expiry is measured on our clock, from when we saw the Lease change.
        let mut seen = (0, Instant::now());
        loop {
            let renewed = Instant::now();
            match try_acquire(client, key, identity, &mut seen).await {
                Ok(Some(lease)) => return Self { client: client.clone(), lease, renewed },
                Ok(None) => sleep(FOLLOWER_INTERVAL).await,
                Err(error) => {
                    tracing::debug!(lease = %key, "cannot acquire: {error}");
                    sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }

    /// Renews the Lease, and returns once it is lost. The caller must then stop its work.
    pub async fn hold(mut self) {
        let mut pause = RENEW_INTERVAL;
        loop {
            sleep(pause).await;
            let began = Instant::now();
            match timeout_at(self.renewed + RENEW_DEADLINE, self.renew()).await {
                Ok(Ok(true)) => (self.renewed, pause) = (began, RENEW_INTERVAL),
                Ok(Err(_)) if self.renewed.elapsed() < RENEW_DEADLINE => pause = RETRY_INTERVAL,
                _ => return,
            }
        }
    }

    /// Returns whether the Lease is still ours.
    async fn renew(&mut self) -> Result<bool, Error> {
        self.lease["spec"]["renewTime"] = crate::now_micro().into();
        match self.client.update(&Resource::LEASES, &self.lease).await {
            Ok(lease) => self.lease = lease,
            // An earlier renewal may have been written although its response was lost.
            Err(error) if error.is_conflict() => {
                let lease = self.client.get(&Resource::LEASES, &self.lease.key()).await?;
                if lease["spec"]["holderIdentity"] != self.lease["spec"]["holderIdentity"] {
                    return Ok(false);
                }
                self.lease = lease;
                return Err(error);
            }
            Err(error) => return Err(error),
        }
        Ok(true)
    }
}

async fn try_acquire(
    client: &Client,
    key: &Key,
    identity: &str,
    seen: &mut (u64, Instant),
) -> Result<Option<Value>, Error> {
    let now = crate::now_micro();
    let spec = |transitions: i64| {
        json!({"holderIdentity": identity, "leaseDurationSeconds": LEASE_SECONDS,
            "acquireTime": now, "renewTime": now, "leaseTransitions": transitions})
    };
    let Some(mut lease) = client.find(&Resource::LEASES, key).await? else {
        let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
            "metadata": {"name": key.name, "namespace": key.namespace}, "spec": spec(0)});
        return client.create(&Resource::LEASES, &lease).await.map(Some);
    };
    if seen.0 != lease.revision() {
        *seen = (lease.revision(), Instant::now());
    }
    let holder = lease["spec"]["holderIdentity"].text();
    let duration = Duration::from_secs(lease["spec"]["leaseDurationSeconds"].int().unsigned_abs());
    if !holder.is_empty() && holder != identity && seen.1.elapsed() < duration {
        return Ok(None);
    }
    lease["spec"] = spec(lease["spec"]["leaseTransitions"].int() + i64::from(holder != identity));
    client.update(&Resource::LEASES, &lease).await.map(Some)
}
