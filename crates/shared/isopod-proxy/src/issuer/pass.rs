//! One pass over all hosts. Several are ordered at once, so that a slow name delays no other.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Mutex;
use std::time::Duration;

use isopod_base::chain;
use tokio::sync::Mutex as AsyncMutex;

use super::acme::{self, Failed, Proof};
use super::dns::DnsProvider;
use super::renewal::{self, Renewal};
use super::state::{Penalty, fallback_key};
use super::{AcmeOptions, Hosts, Issued, Report, State, Store, is_local_name, private};
use crate::{Cause, Challenge, lock};

/// The issuer of the private CA's certificates.
const PRIVATE: &str = "private";
/// The longest pause between passes, which bounds the effect of a clock that jumps.
const PAUSE_MAX_S: i64 = 3600;
/// The pause after a stored certificate could not be read.
const REREAD_S: i64 = 60;

pub(super) struct Pass<'a, S> {
    store: AsyncMutex<&'a mut S>,
    pub(super) state: Mutex<State>,
    clock: &'a (dyn Fn() -> i64 + Sync),
    report: Mutex<Report>,
    next_s: Mutex<i64>,
    /// Held while an account is loaded or created, so that a CA gets one account, and one request
    /// if it is down.
    registration: AsyncMutex<()>,
    /// A wildcard and its parent have one DNS record, which they use in turn.
    records: BTreeMap<&'a str, AsyncMutex<()>>,
    /// The CAs that have failed to give renewal information in this pass.
    silent: Mutex<BTreeSet<String>>,
}

/// A host that an ACME CA looks after.
pub(super) struct Job<'a> {
    pub(super) host: &'a str,
    pub(super) options: &'a AcmeOptions,
    pub(super) dns: Option<DnsProvider>,
    /// Its certificate from that CA, or from the fallback.
    current: Option<Issued>,
    /// The name of its failures in the state.
    failure_key: String,
}

pub(super) async fn run<S: Store>(
    store: &mut S,
    hosts: &Hosts,
    clock: &(dyn Fn() -> i64 + Sync),
) -> Result<Report, Cause> {
    let mut state = store.state().await?;
    if state.forget_others(hosts, clock()) {
        store.save_state(&state).await?;
    }
    let slots = store.parallel_orders().max(1);
    let pass = Pass {
        store: AsyncMutex::new(store),
        state: Mutex::new(state),
        clock,
        report: Mutex::default(),
        next_s: Mutex::new(clock() + PAUSE_MAX_S),
        registration: AsyncMutex::default(),
        records: hosts.keys().map(|host| (record_owner(host), AsyncMutex::default())).collect(),
        silent: Mutex::default(),
    };

    // Local names go first, since a CA may keep the others waiting.
    for host in hosts.keys() {
        if is_local_name(host) {
            pass.keep_private(host).await?;
        }
    }
    let queue = Mutex::new(pass.jobs(hosts).await);
    let mut workers = Vec::new();
    for slot in 0..slots {
        workers.push(pass.work(slot, &queue));
    }
    futures_util::future::join_all(workers).await.into_iter().collect::<Result<(), _>>()?;

    let mut report = std::mem::take(&mut *lock(&pass.report));
    report.pause = Duration::from_secs((*lock(&pass.next_s) - clock()).max(1).unsigned_abs());
    Ok(report)
}

fn record_owner(host: &str) -> &str {
    host.trim_start_matches("*.")
}

impl<'a, S: Store> Pass<'a, S> {
    async fn keep_private(&self, host: &str) -> Result<(), Cause> {
        let Some(stored) = self.stored(host, &[PRIVATE]).await else { return Ok(()) };
        let now_s = (self.clock)();
        let authority = lock(&self.state).private_ca.clone();
        let is_ours =
            |it: &Issued| authority.as_ref().is_some_and(|ca| ca.has_issued(&it.certificate));
        if !self.is_due(host, stored.filter(is_ours).as_ref()) {
            return Ok(());
        }

        let authority = match authority.filter(|it| it.is_usable(now_s)) {
            Some(authority) => authority,
            None => {
                let authority = private::Authority::create(now_s)?;
                lock(&self.state).private_ca = Some(authority.clone());
                self.save_state().await?;
                authority
            }
        };
        tracing::debug!(host, "issuing a certificate from the private CA");
        match authority.issue(host, now_s) {
            Ok((chain, key)) => self.keep(&Issued::new(host, PRIVATE, chain, key)).await?,
            Err(error) => self.fail(host, chain(&*error).to_string()),
        }
        Ok(())
    }

    /// Returns the hosts of ACME CAs: first those that are due and have failed the least.
    async fn jobs(&self, hosts: &'a Hosts) -> VecDeque<Job<'a>> {
        let providers = self.store.lock().await.dns_providers().await;
        let mut jobs = Vec::new();
        for (host, options) in hosts {
            if is_local_name(host) {
                continue;
            }
            let (options, dns) = match acme::prepare(host, options.as_ref(), &providers) {
                Ok(prepared) => prepared,
                Err(reason) => {
                    self.fail(host, reason);
                    continue;
                }
            };
            if let Some(current) = self.stored(host, &Vec::from_iter(options.directories())).await {
                jobs.push(Job { host, options, dns, current, failure_key: host.clone() });
            }
        }
        jobs.sort_by_cached_key(|job| {
            let failures = lock(&self.state).failures.get(job.host).map_or(0, |it| it.count);
            (!self.is_due(job.host, job.current.as_ref()), failures)
        });
        jobs.into()
    }

    async fn work(&self, slot: usize, queue: &Mutex<VecDeque<Job<'a>>>) -> Result<(), Cause> {
        loop {
            let Some(mut job) = lock(queue).pop_front() else { return Ok(()) };
            if !self.is_due(job.host, job.current.as_ref()) {
                self.ask_about_renewal(&job).await?;
            }
            if self.is_due(job.host, job.current.as_ref())
                && let Some(issued) = self.order_anywhere(slot, &job).await?
            {
                job.current = Some(issued);
                self.ask_about_renewal(&job).await?;
            }
        }
    }

    /// Returns a host's certificate if it is from one of `issuers`, or `None` if the host must be
    /// left alone.
    async fn stored(&self, host: &str, issuers: &[&str]) -> Option<Option<Issued>> {
        let result = self.store.lock().await.certificate(host).await;
        match result {
            Ok(stored) => Some(stored.filter(|stored| issuers.contains(&stored.issuer.as_str()))),
            // It is not replaced, since it may be sound or a newer version's.
            Err(error) => {
                self.fail(host, chain(&*error).to_string());
                self.wake_at((self.clock)() + REREAD_S);
                None
            }
        }
    }

    /// Returns whether a host needs a new certificate, and otherwise plans a pass for when it will.
    fn is_due(&self, host: &str, current: Option<&Issued>) -> bool {
        let Some(current) = current else { return true };
        let state = lock(&self.state);
        let suggested_s = state.renewal_of(current).and_then(|renewal| renewal.renew_s);
        let renewal_s = current.renewal_s().map(|own_s| own_s.min(suggested_s.unwrap_or(i64::MAX)));

        let later_s = renewal_s.filter(|&it| it > (self.clock)() && !state.forced.contains(host));
        self.wake_at(later_s.unwrap_or(i64::MAX));
        later_s.is_none()
    }

    /// Asks the CA when to renew a certificate (RFC 9773), if it is time to ask.
    async fn ask_about_renewal(&self, job: &Job<'_>) -> Result<(), Cause> {
        let Some(current) = &job.current else { return Ok(()) };
        let Some(id) = renewal::identifier(&current.certificate) else { return Ok(()) };
        let earlier = lock(&self.state).renewals.get(job.host).cloned();
        let mut renewal = Renewal::of(id, earlier, (self.clock)());

        let directory = &current.issuer;
        let fallback = job.options.fallback.as_deref().filter(|it| it.directory == *directory);
        if renewal.check_s <= (self.clock)() && !lock(&self.silent).contains(directory) {
            let answer = renewal::fetch(fallback.unwrap_or(job.options), &renewal.id).await;
            if let Err(error) = &answer {
                tracing::debug!("no renewal information for {}: {}", job.host, chain(&**error));
                lock(&self.silent).insert(directory.clone());
            }
            renewal.update(answer.ok(), (self.clock)());
            lock(&self.state).renewals.insert(job.host.to_owned(), renewal.clone());
            self.save_state().await?;
        }

        if renewal.check_s > (self.clock)() {
            self.wake_at(renewal.check_s);
        }
        // An urgent renewal right after an order is left to the next pass.
        self.wake_at(renewal.renew_s.unwrap_or(i64::MAX));
        Ok(())
    }

    /// Orders at a host's CA, and at its fallback if that one fails or must be left alone.
    async fn order_anywhere(&self, slot: usize, job: &Job<'_>) -> Result<Option<Issued>, Cause> {
        let issued = self.order(slot, job).await?;
        let Some(options) = job.options.fallback.as_deref().filter(|_| issued.is_none()) else {
            return Ok(issued);
        };

        let host = job.host;
        let first_reason = lock(&self.report).failures.remove(host).unwrap_or_default();
        tracing::warn!("asking the fallback CA for {host}: {first_reason}");
        let failure_key = fallback_key(host);
        let second = Job { host, options, dns: job.dns.clone(), current: None, failure_key };
        let issued = self.order(slot, &second).await?;

        if let Some(reason) = lock(&self.report).failures.get_mut(host) {
            *reason = format!("{first_reason}. At the fallback CA: {reason}");
        }
        Ok(issued)
    }

    async fn order(&self, slot: usize, job: &Job<'_>) -> Result<Option<Issued>, Cause> {
        let Job { host, options, .. } = *job;
        let directory = &options.directory;
        let key = job.failure_key.as_str();
        let _record = match &job.dns {
            Some(_) => Some(self.records[record_owner(host)].lock().await),
            None => None,
        };
        let registration = self.registration.lock().await;
        if self.is_waiting(job) {
            return Ok(None);
        }

        // The attempt counts before it is made, so that neither a crash nor a store that cannot
        // be written makes us order in a loop.
        let earlier = lock(&self.state).failures.get(key).cloned();
        let interrupted = "the last order was interrupted".to_owned();
        lock(&self.state).penalize(key, directory, Penalty::Order, interrupted, (self.clock)());
        self.save_state().await?;

        tracing::debug!(host, ca = directory, "ordering a certificate");
        let result = match acme::sign_in(self, options).await {
            Ok(session) => {
                lock(&self.state).outages.remove(directory);
                drop(registration);
                let attempt = earlier.as_ref().map_or(0, |failure| failure.count);
                let proof = Proof::choose(job, slot, attempt);
                session.order(self, job, proof, self.replaced_id(job)).await
            }
            Err(failed) => Err(failed),
        };

        lock(&self.state).failures.remove(key);
        let issued = match result {
            Ok((chain, key)) => Some(Issued::new(host, directory, chain, key)),
            Err(Failed { penalty, message }) => {
                tracing::debug!(host, ca = directory, "the order has failed: {message}");
                let mut state = lock(&self.state);
                state.failures.extend(earlier.map(|failure| (key.to_owned(), failure)));
                state.penalize(key, directory, penalty, message, (self.clock)());
                None
            }
        };
        match &issued {
            Some(issued) => self.keep_ordered(issued, key).await?,
            None => drop(self.is_waiting(job)),
        }
        self.save_state().await?;
        Ok(issued)
    }

    /// Keeps a certificate from a CA. If it cannot be stored, that counts as a failed order.
    async fn keep_ordered(&self, issued: &Issued, failure_key: &str) -> Result<(), Cause> {
        let Err(error) = self.keep(issued).await else { return Ok(()) };
        let message = format!("cannot store it: {}", chain(&*error));
        let now_s = (self.clock)();
        lock(&self.state).penalize(failure_key, &issued.issuer, Penalty::Order, message, now_s);
        Err(error)
    }

    /// Returns the identifier of the certificate that an order replaces, if its CA takes those.
    fn replaced_id(&self, job: &Job<'_>) -> Option<String> {
        let state = lock(&self.state);
        let renewal = state
            .renewal_of(job.current.as_ref().filter(|it| it.issuer == job.options.directory)?)?;
        renewal.renew_s.map(|_| renewal.id.clone())
    }

    /// Returns whether a host must not be ordered yet, and if so reports why.
    fn is_waiting(&self, job: &Job<'_>) -> bool {
        let failure =
            lock(&self.state).failure_of(&job.failure_key, &job.options.directory).cloned();
        let Some(failure) = failure.filter(|it| it.retry_s > (self.clock)()) else { return false };
        let wait_s = failure.retry_s - (self.clock)();
        tracing::debug!(host = job.host, wait_s, "the next order waits for the back-off");
        self.wake_at(failure.retry_s);
        self.fail(job.host, failure.to_string());
        true
    }

    async fn keep(&self, issued: &Issued) -> Result<(), Cause> {
        self.store.lock().await.save_certificate(issued).await?;
        let was_forced = lock(&self.state).forced.remove(issued.host());
        if was_forced {
            self.save_state().await?;
        }
        // A certificate that is born due, as under a wrong clock, waits for the longest pause.
        let renewal_s = issued.renewal_s().filter(|&renewal_s| renewal_s > (self.clock)());
        self.wake_at(renewal_s.unwrap_or(i64::MAX));
        lock(&self.report).issued.push(issued.host().to_owned());
        Ok(())
    }

    pub(super) async fn save_state(&self) -> Result<(), Cause> {
        // The copy is made under the store's lock, so that an older one cannot be written last.
        let mut store = self.store.lock().await;
        let state = lock(&self.state).clone();
        store.save_state(&state).await
    }

    pub(super) async fn present(
        &self,
        slot: usize,
        challenge: Option<Challenge>,
    ) -> Result<(), Cause> {
        self.store.lock().await.present_in(slot, challenge).await
    }

    fn wake_at(&self, time_s: i64) {
        let mut next_s = lock(&self.next_s);
        *next_s = time_s.min(*next_s);
    }

    fn fail(&self, host: &str, reason: String) {
        lock(&self.report).failures.insert(host.to_owned(), reason);
    }
}
