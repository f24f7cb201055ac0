//! The attempts to get a name's certificate by ACME: the CA and the challenge of each, and the
//! back-off between them.

use isopod_base::chain;

use super::acme::{self, Failed, Job, Method, Proof};
use super::shared::Resource;
use super::state::{Failure, Penalty, fallback_key};
use super::turn::{PATIENCE, Turn};
use super::{Issued, Store};
use crate::{Cause, lock};

impl<S: Store> Turn<'_, '_, S> {
    /// Orders at the name's CA, and at its fallback if the first CA fails or is in back-off.
    pub(super) async fn order_anywhere(&mut self, job: &Job<'_>) -> Result<Option<Issued>, Cause> {
        let issued = self.order(job).await?;
        if issued.is_some() {
            return Ok(issued);
        }
        let Some(options) = job.options.fallback.as_deref() else { return Ok(None) };

        let host = job.host;
        let first_reason = self.outcome.failure.take().unwrap_or_default();
        tracing::warn!("asking the fallback CA for {host}: {first_reason}");
        let failure_key = fallback_key(host);
        let second = Job { host, options, dns: job.dns.clone(), current: None, failure_key };
        let issued = self.order(&second).await?;

        if let Some(reason) = &mut self.outcome.failure {
            *reason = format!("{first_reason}. At the fallback CA: {reason}");
        }
        Ok(issued)
    }

    /// Orders at one CA, by the challenge whose turn it is.
    async fn order(&mut self, job: &Job<'_>) -> Result<Option<Issued>, Cause> {
        if let Some(failure) = self.active_back_off(job) {
            self.report_back_off(&failure);
            return Ok(None);
        }
        let failures = self.last_failure(job).map_or(0, |failure| failure.count);
        let method = job.method(failures);

        // DNS-01 comes first, but if the zone is slow, a challenge on a port may be much quicker.
        if failures == 0
            && let (Method::Dns(_), Some(port)) = (&method, job.port_method(0))
            && self.is_zone_slow(job).await
        {
            if let Some(issued) = self.attempt(job, port).await? {
                return Ok(Some(issued));
            }
            // The port may be closed. The back-off from that failure must not delay DNS-01.
            lock(&self.shared.state).retry(job.host, false, self.shared.now_s());
        }
        self.attempt(job, method).await
    }

    /// Returns whether the name has waited in vain for its wildcard, or for the TXT record that
    /// another order is using.
    async fn is_zone_slow(&self, job: &Job<'_>) -> bool {
        let record = self.shared.acquire(record_of(job.host));
        self.is_wildcard_late || tokio::time::timeout(PATIENCE, record).await.is_err()
    }

    /// Makes one order. Returns `None` if it fails or a back-off forbids it. An error is the store's.
    async fn attempt(
        &mut self,
        job: &Job<'_>,
        method: Method<'_>,
    ) -> Result<Option<Issued>, Cause> {
        let shared = self.shared;
        let Job { host, options, .. } = *job;
        let directory = &options.directory;

        // With a provider, a port is tried only after DNS-01 has failed or has been slow.
        let follows_dns = job.dns.is_some() && matches!(method, Method::Port(_));

        // These guards are held until the attempt ends.
        let mut dns_permits = Vec::new();
        let mut slot = None;
        let proof = match method {
            Method::Port(kind) => {
                let acquired = slot.insert(shared.acquire_slot().await);
                Proof::Port(kind, acquired.number)
            }
            Method::Dns(provider) => {
                dns_permits.push(shared.acquire(record_of(host)).await);
                dns_permits.push(shared.acquire(Resource::Zone(provider.zone().into())).await);
                Proof::Dns(provider.clone(), None)
            }
        };

        // The CA may have failed for another name meanwhile.
        let account = shared.acquire(Resource::Account(directory.clone())).await;
        if let Some(failure) = self.active_back_off(job) {
            self.report_back_off(&failure);
            return Ok(None);
        }
        let earlier = self.count_attempt(job).await?;

        tracing::debug!(host, ca = directory, "ordering a certificate");
        let result = match acme::sign_in(shared, options).await {
            Ok(session) => {
                lock(&shared.state).outages.remove(directory);
                drop(account);
                session.order(shared, job, proof, self.replaced_id(job)).await
            }
            Err(failed) => Err(failed),
        };

        let issued = match result {
            Ok((chain, key)) => {
                let issued = Issued::new(host, directory, chain, key);
                self.keep_ordered(job, &issued).await?;
                Some(issued)
            }
            Err(failed) => {
                self.record_failure(job, failed, earlier, follows_dns);
                None
            }
        };
        shared.save_state().await?;
        Ok(issued)
    }

    /// Counts an attempt as failed before it is made, so that neither a crash nor a store that cannot
    /// be written makes us order in a loop. Returns the failure before it.
    async fn count_attempt(&self, job: &Job<'_>) -> Result<Option<Failure>, Cause> {
        let earlier = self.last_failure(job);
        self.penalize(job, Penalty::Order, "the last order was interrupted".to_owned());

        let saved = self.shared.save_state().await;
        saved.inspect_err(|_| self.restore_failure(job, earlier.clone()))?;
        Ok(earlier)
    }

    /// Keeps a certificate from a CA. If it cannot be stored, that counts as a failed order.
    async fn keep_ordered(&mut self, job: &Job<'_>, issued: &Issued) -> Result<(), Cause> {
        let kept = self.keep(issued).await;
        self.restore_failure(job, None);
        if kept.is_ok() {
            let orders = &mut lock(&self.shared.state).orders;
            orders.remove(job.host);
            orders.remove(&fallback_key(job.host));
        }
        kept.inspect_err(|error| {
            self.penalize(job, Penalty::Order, format!("cannot store it: {}", chain(&**error)));
        })
    }

    /// Replaces the failure that [`Self::count_attempt`] has assumed with the real one.
    fn record_failure(
        &mut self,
        job: &Job<'_>,
        failed: Failed,
        earlier: Option<Failure>,
        follows_dns: bool,
    ) {
        let Failed { penalty, mut message } = failed;
        tracing::debug!(
            host = job.host,
            ca = job.options.directory,
            "the order has failed: {message}"
        );

        // The site may keep its ports closed, and then the user needs the error of DNS-01.
        if follows_dns
            && penalty == Penalty::Order
            && let Some(earlier) = &earlier
        {
            message = format!("{message}. Before that: {}", earlier.message);
        }
        self.restore_failure(job, earlier);
        self.penalize(job, penalty, message);
        if let Some(failure) = self.active_back_off(job) {
            self.report_back_off(&failure);
        }
    }

    /// Returns the identifier of the certificate that an order replaces, if its CA supports renewal
    /// information (RFC 9773).
    fn replaced_id(&self, job: &Job<'_>) -> Option<String> {
        let is_replaced = |it: &&Issued| it.issuer == job.options.directory && !it.is_copy();
        let current = job.current.as_ref().filter(is_replaced)?;

        let state = lock(&self.shared.state);
        let renewal = state.renewal_of(current)?;
        let has_renewal_information = renewal.renew_s.is_some();
        has_renewal_information.then(|| renewal.id.clone())
    }

    /// Returns the failure because of which the name must not be ordered yet.
    fn active_back_off(&self, job: &Job<'_>) -> Option<Failure> {
        let now_s = self.shared.now_s();
        let directory = &job.options.directory;
        let failure = lock(&self.shared.state).failure_of(&job.failure_key, directory).cloned();
        failure.filter(|it| it.retry_s > now_s)
    }

    /// Makes a failure the turn's outcome, and plans the next turn for the end of its back-off.
    fn report_back_off(&mut self, failure: &Failure) {
        let wait_s = failure.retry_s - self.shared.now_s();
        tracing::debug!(host = self.host, wait_s, "the next order waits for the back-off");
        self.wake_at(failure.retry_s);
        self.fail(failure.to_string());
    }

    fn last_failure(&self, job: &Job<'_>) -> Option<Failure> {
        lock(&self.shared.state).failures.get(&job.failure_key).cloned()
    }

    fn restore_failure(&self, job: &Job<'_>, failure: Option<Failure>) {
        let failures = &mut lock(&self.shared.state).failures;
        if let Some(failure) = failure {
            failures.insert(job.failure_key.clone(), failure);
        } else {
            failures.remove(&job.failure_key);
        }
    }

    fn penalize(&self, job: &Job<'_>, penalty: Penalty, message: String) {
        let now_s = self.shared.now_s();
        let mut state = lock(&self.shared.state);
        state.penalize(&job.failure_key, &job.options.directory, penalty, message, now_s);
    }
}

/// Returns the lock on a host's TXT record, which a wildcard shares with its parent.
fn record_of(host: &str) -> Resource {
    Resource::Record(host.trim_start_matches("*.").to_owned())
}
