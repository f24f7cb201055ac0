//! Leader election on a Lease, compatible with client-go's.

mod sole;

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::{Client, Error, Informer, Key, Object, Query, Resource, until_beat};

const LEASE_SECONDS: u64 = 15;
const LEASE_SECONDS_MAX: u64 = 120;
/// A lengthened Lease is halved after this many quick renewals in a row.
const QUICK_RENEWALS: u32 = 5;
/// A renewal is quick if it takes less than this.
const QUICK_RENEWAL_TIME: Duration = Duration::from_secs(1);
const RENEW_INTERVAL: Duration = Duration::from_secs(4);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
const FOLLOWER_INTERVAL: Duration = Duration::from_secs(2);

/// The duration that a leader writes into its Lease.
///
/// A leader that misses its deadline lists everything again, which on an overloaded machine makes it
/// miss the next one too. So the duration doubles until that work fits, and shrinks afterwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaseTerm {
    seconds: u64,
    quick_renewals: u32,
}

impl Default for LeaseTerm {
    fn default() -> Self {
        Self::of(LEASE_SECONDS)
    }
}

impl LeaseTerm {
    fn of(seconds: u64) -> Self {
        Self { seconds: seconds.clamp(LEASE_SECONDS, LEASE_SECONDS_MAX), quick_renewals: 0 }
    }

    /// Returns how long a leader may work without a renewal. It is shorter than the Lease, so the
    /// leader stops before a rival can take over.
    fn deadline(self) -> Duration {
        Duration::from_secs(self.seconds * 2 / 3)
    }

    fn after_missed_deadline(self) -> Self {
        Self::of(self.seconds * 2)
    }

    fn after_renewal(self, took: Duration) -> Self {
        if took >= QUICK_RENEWAL_TIME {
            // A slow renewal restarts the count.
            return Self::of(self.seconds);
        }
        match self.quick_renewals + 1 {
            QUICK_RENEWALS => Self::of(self.seconds / 2),
            quick_renewals => Self { quick_renewals, ..self },
        }
    }
}

/// A held Lease.
pub struct Leadership {
    client: Client,
    lease: Value,
    /// The term that sets this leader's deadline. It is never longer than the stored Lease's duration.
    term: LeaseTerm,
    /// When the last successful renewal began. On a sole server, a read can count as a renewal.
    renewed: Instant,
    /// When the last successful write was sent.
    written: Instant,
    /// The time before which this leader does not ask again whether its server is alone.
    next_alone_check: Instant,
}

/// A rival's view of a Lease. Expiry is measured on our clock, from when we saw the Lease change.
struct Observation {
    revision: u64,
    duration: Duration,
    since: Instant,
}

impl Leadership {
    /// Waits until `identity` holds the Lease. It takes over its own Lease at once, so an identity
    /// that is stable across restarts must never run twice.
    /// `term` is the one that [`Self::hold`] returned, or at first the default.
    pub async fn acquire(client: &Client, key: &Key, identity: &str, term: LeaseTerm) -> Self {
        Self::compete(client, key, identity, term, &Notify::new()).await
    }

    /// Like [`Self::acquire`], but also watches the Lease, and so begins as soon as
    /// [`Self::pass_on`] has freed it or given it to `identity`. All writes under such a Lease
    /// must go through [`Self::fence`].
    pub async fn acquire_watching(
        client: &Client,
        key: &Key,
        identity: &str,
        term: LeaseTerm,
    ) -> Self {
        let offered = Arc::new(Notify::new());
        let notifier = Arc::clone(&offered);
        let own = identity.to_owned();
        let leases = Informer::start(client, &Resource::LEASES, Query::named(key));
        leases.on_change(move |change| {
            if is_open_to(change.object(), &own) {
                notifier.notify_one();
            }
        });
        Self::compete(client, key, identity, term, &offered).await
    }

    /// Takes a Lease from a candidate on `machine` before it expires, and gives it to the identity
    /// `successor`, or to any if that is empty. Returns whether that machine had it.
    ///
    /// The holder may still be working, so it must use [`Self::fence`].
    pub async fn pass_on(
        client: &Client,
        key: &Key,
        machine: &str,
        successor: &str,
    ) -> Result<bool, Error> {
        let Some(mut lease) = client.find(&Resource::LEASES, key).await? else { return Ok(false) };
        if sole::server_of(holder(&lease)) != Some(machine) {
            return Ok(false);
        }
        lease["spec"] = new_spec(successor, LeaseTerm::default(), transitions(&lease) + 1);
        client.update(&Resource::LEASES, &lease).await?;
        Ok(true)
    }

    /// Returns a client whose writes isopod's API server refuses once the Lease has changed hands.
    pub fn fence(&self, client: &Client) -> Client {
        client.fenced(&self.lease.key(), transitions(&self.lease))
    }

    /// Tries to take the Lease at intervals, and whenever it is `offered`.
    async fn compete(
        client: &Client,
        key: &Key,
        identity: &str,
        term: LeaseTerm,
        offered: &Notify,
    ) -> Self {
        let mut seen = Observation { revision: 0, duration: Duration::ZERO, since: Instant::now() };
        loop {
            let renewed = Instant::now();
            match try_acquire(client, key, identity, term, &mut seen).await {
                Ok(Some(lease)) => {
                    return Self {
                        client: client.clone(),
                        lease,
                        term,
                        renewed,
                        written: renewed,
                        next_alone_check: renewed,
                    };
                }
                Ok(None) => drop(timeout(FOLLOWER_INTERVAL, offered.notified()).await),
                Err(error) => {
                    tracing::debug!(lease = %key, "cannot acquire: {error}");
                    sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }

    /// Renews the Lease, and returns the next term once it is lost. The caller must then stop its work.
    pub async fn hold(mut self) -> LeaseTerm {
        let mut pause = until_beat(RENEW_INTERVAL);
        loop {
            sleep(pause).await;
            let began = Instant::now();
            let deadline = self.renewed + self.term.deadline();
            match timeout_at(deadline, self.renew()).await {
                Ok(Ok(true)) => {
                    self.renewed = began;
                    pause = until_beat(RENEW_INTERVAL);
                    self.term = self.term.after_renewal(began.elapsed());
                }
                Ok(Ok(false)) => {
                    tracing::debug!(lease = self.lease.name(), "a rival has taken the Lease");
                    return LeaseTerm::default();
                }
                Ok(Err(error)) => {
                    tracing::debug!(lease = self.lease.name(), "cannot renew: {error}");
                    if Instant::now() >= deadline {
                        return self.term.after_missed_deadline();
                    }
                    pause = RETRY_INTERVAL;
                }
                Err(_) => {
                    tracing::debug!(lease = self.lease.name(), "a renewal missed its deadline");
                    return self.term.after_missed_deadline();
                }
            }
        }
    }

    /// Returns the stored Leases if they show that this leader runs on the only server.
    async fn leases_if_alone(&mut self) -> Option<sole::Leases> {
        // A rival on another server waits only `LEASE_SECONDS` for a marked Lease. A leader with a
        // lengthened term could still be working by then, so it must not mark its Lease.
        let is_lengthened = self.term.seconds != LEASE_SECONDS;
        if is_lengthened || Instant::now() < self.next_alone_check {
            return None;
        }

        match sole::Leases::read(&self.client).await {
            Ok(leases) if leases.is_alone(holder(&self.lease)) => {
                return Some(leases);
            }
            Ok(_) => {}
            // An ordinary renewal is always safe, and needs fewer rights.
            Err(error) => tracing::debug!("cannot list the servers: {error}"),
        }
        self.next_alone_check = Instant::now() + sole::WRITE_INTERVAL;
        None
    }

    /// Renews the Lease, and returns whether it is still ours. On a sole server, most renewals only
    /// read: see [`sole`].
    async fn renew(&mut self) -> Result<bool, Error> {
        let began = Instant::now();
        let alone = self.leases_if_alone().await;
        let is_marked = alone.as_ref().is_some_and(|leases| leases.has_marked(&self.lease));
        if is_marked && self.written.elapsed() < sole::WRITE_INTERVAL {
            return Ok(true);
        }

        self.lease["spec"]["renewTime"] = crate::now_micro().into();
        self.lease["spec"]["leaseDurationSeconds"] = self.term.seconds.into();
        match alone {
            Some(_) => sole::mark(&mut self.lease),
            None => sole::unmark(&mut self.lease),
        }

        match self.client.update(&Resource::LEASES, &self.lease).await {
            Ok(lease) => {
                self.lease = lease;
                self.written = began;
            }
            // An earlier renewal may have been written although its response was lost.
            Err(error) if error.is_conflict() => {
                let lease = self.client.get(&Resource::LEASES, &self.lease.key()).await?;
                // A Lease that has been away and come back needs a new fence.
                if holder(&lease) != holder(&self.lease)
                    || transitions(&lease) != transitions(&self.lease)
                {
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

/// Takes the Lease and returns it, or returns `None` while another holder's Lease has not expired.
async fn try_acquire(
    client: &Client,
    key: &Key,
    identity: &str,
    term: LeaseTerm,
    seen: &mut Observation,
) -> Result<Option<Value>, Error> {
    let Some(mut lease) = client.find(&Resource::LEASES, key).await? else {
        let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
            "metadata": {"name": key.name, "namespace": key.namespace},
            "spec": new_spec(identity, term, 0)});
        return client.create(&Resource::LEASES, &lease).await.map(Some);
    };

    if !is_open_to(&lease, identity) {
        let revision = lease.revision();
        let duration = duration_for(client, &lease, identity).await;
        if (seen.revision, seen.duration) != (revision, duration) {
            *seen = Observation { revision, duration, since: Instant::now() };
        }
        if seen.since.elapsed() < duration {
            return Ok(None);
        }
    }

    let changes_holder = holder(&lease) != identity;
    lease["spec"] = new_spec(identity, term, transitions(&lease) + i64::from(changes_holder));
    client.update(&Resource::LEASES, &lease).await.map(Some)
}

fn new_spec(identity: &str, term: LeaseTerm, transitions: i64) -> Value {
    let now = crate::now_micro();
    json!({"holderIdentity": identity, "leaseDurationSeconds": term.seconds,
        "acquireTime": now, "renewTime": now, "leaseTransitions": transitions})
}

fn holder(lease: &Value) -> &str {
    lease["spec"]["holderIdentity"].text()
}

fn transitions(lease: &Value) -> i64 {
    lease["spec"]["leaseTransitions"].int()
}

/// Returns whether `identity` may take a Lease without waiting.
fn is_open_to(lease: &Value, identity: &str) -> bool {
    holder(lease).is_empty() || holder(lease) == identity
}

/// Returns the time for which another holder's Lease must stay unchanged before `identity` takes it.
async fn duration_for(client: &Client, lease: &Value, identity: &str) -> Duration {
    if sole::is_marked(lease) {
        match sole::Leases::read(client).await {
            Ok(leases) if leases.is_on_other_server(identity, holder(lease)) => {
                return Duration::from_secs(LEASE_SECONDS);
            }
            Ok(_) => {}
            // The written duration is always safe.
            Err(error) => tracing::debug!("cannot list the servers: {error}"),
        }
    }
    Duration::from_secs(lease["spec"]["leaseDurationSeconds"].int().unsigned_abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_term_grows_with_missed_deadlines_and_shrinks_with_quick_renewals() {
        // Each letter is a missed deadline, a quick renewal or a slow one.
        for (events, seconds) in [
            ("qqqqq", 15),
            ("m", 30),
            ("mmmmm", 120),
            ("mmqqqq", 60),
            ("mmqqqqq", 30),
            ("mmqqqqsqqqq", 60),
            ("mmqqqqqqqqqq", 15),
        ] {
            let term = events.chars().fold(LeaseTerm::default(), |term, event| match event {
                'm' => term.after_missed_deadline(),
                'q' => term.after_renewal(Duration::ZERO),
                _ => term.after_renewal(Duration::from_secs(3)),
            });
            assert_eq!(term.seconds, seconds, "{events}");
            assert!(term.deadline() < Duration::from_secs(seconds));
        }
    }
}
