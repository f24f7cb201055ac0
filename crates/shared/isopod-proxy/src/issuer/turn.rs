//! One turn of one name: gives it a certificate from its source if it needs one, and finds the time
//! of its next turn.

use std::time::Duration;

use isopod_base::chain;

use super::acme::Job;
use super::options::RouteChoice;
use super::renewal::{self, Renewal};
use super::shared::{Resource, Shared};
use super::source::{Authority, PRIVATE, Source, Wildcard};
use super::{AcmeOptions, Issued, Retry, Store, private};
use crate::{Cause, lock};

/// The issuer of a copy of a wildcard certificate that the user supplies.
const SUPPLIED: &str = "supplied";
/// The longest pause between turns, which bounds the effect of a clock that jumps.
pub(super) const PAUSE_MAX_S: i64 = 3600;
/// The pause after a stored certificate could not be read.
const REREAD_S: i64 = 60;
/// The time that a name waits for another name's DNS record before it orders without waiting.
pub(super) const PATIENCE: Duration = Duration::from_secs(20);

/// The result of a name's turn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// Whether it has got a new certificate.
    pub is_issued: bool,
    /// The reason why it needs one and did not get it.
    pub failure: Option<String>,
    /// The user's request that the turn has acted on.
    pub retry: Option<Retry>,
    /// The Unix time of its next turn.
    pub(super) next_s: i64,
}

pub(super) struct Turn<'a, 's, S> {
    pub(super) shared: &'a Shared<'s, S>,
    pub(super) host: &'a str,
    pub(super) outcome: Outcome,
    /// Whether the name has waited in vain for its wildcard's order.
    pub(super) is_wildcard_late: bool,
}

/// Takes a name's turn. An error is the store's.
pub(super) async fn take<S: Store>(
    shared: &Shared<'_, S>,
    host: &str,
    source: &Source,
    retry: Option<Retry>,
) -> Result<Outcome, Cause> {
    let now_s = shared.now_s();
    let has_changed_state =
        retry.as_ref().is_some_and(|it| lock(&shared.state).retry(host, it.replaces, now_s));
    let _name = shared.acquire(Resource::Name(host.to_owned())).await;
    if has_changed_state {
        shared.save_state().await?;
    }

    let outcome = Outcome { is_issued: false, failure: None, retry, next_s: now_s + PAUSE_MAX_S };
    let mut turn = Turn { shared, host, outcome, is_wildcard_late: false };
    turn.attend(source).await?;
    Ok(turn.outcome)
}

impl<S: Store> Turn<'_, '_, S> {
    /// Gives the name a certificate from its wildcard or its CA, if it needs one.
    async fn attend(&mut self, source: &Source) -> Result<(), Cause> {
        let stored = match self.shared.certificate(self.host).await {
            Ok(stored) => stored,
            // An unreadable certificate is not replaced: it may be sound, or from a newer isopod.
            Err(error) => {
                self.fail(chain(&*error).to_string());
                self.wake_at(self.shared.now_s() + REREAD_S);
                return Ok(());
            }
        };
        if self.follow_wildcard(source, stored.as_ref()).await? {
            return Ok(());
        }

        let issuers = source.authority.issuers();
        let current = stored.filter(|stored| issuers.contains(&stored.issuer.as_str()));
        match &source.authority {
            Authority::Private => self.attend_privately(current).await,
            Authority::Acme(options) => self.attend_by_acme(options, current).await,
            Authority::Missing => {
                self.fail(Job::without_authority(self.host));
                Ok(())
            }
        }
    }

    /// Gives the name its wildcard's certificate, and returns whether it needs no other.
    ///
    /// The name gets a copy. So whoever serves or shows certificates needs no rule for wildcards, and
    /// the name keeps a valid one when the wildcard's route goes.
    async fn follow_wildcard(
        &mut self,
        source: &Source,
        stored: Option<&Issued>,
    ) -> Result<bool, Cause> {
        let issuers = source.authority.issuers();
        let own = stored.filter(|it| issuers.contains(&it.issuer.as_str()) && !it.is_copy());
        let can_order = matches!(source.authority, Authority::Acme(_));

        // Whether the user has forced a renewal of this name alone, which a copy does not satisfy.
        let mut wants_own = false;
        let found = match &source.wildcard {
            None => None,
            // Visitors may not trust a supplied certificate, such as a CDN's origin certificate. So
            // it does not displace the name's own.
            Some(Wildcard::Supplied(_)) if own.is_some() => None,
            Some(Wildcard::Supplied(certificate)) => {
                Some(Issued { issuer: SUPPLIED.to_owned(), certificate: certificate.clone() })
            }
            // The name keeps its own certificate until that is due.
            Some(Wildcard::Ordered { .. }) if can_order && !self.is_due_else_plan(own) => None,
            Some(Wildcard::Ordered { host, issuers }) => {
                wants_own = can_order && self.is_forced(self.host) && !self.is_forced(host);
                self.await_wildcard(host, issuers).await
            }
        };
        let Some(wildcard) = found.filter(|it| it.is_lasting(self.shared.now_s())) else {
            return Ok(false);
        };

        if stored.is_none_or(|it| it.certificate.chain != wildcard.certificate.chain) {
            tracing::debug!(host = self.host, "taking the certificate of {}", wildcard.host());
            self.keep(&wildcard.copy_for(self.host)).await?;
            return Ok(true);
        }
        if !wants_own {
            self.clear_forced().await?;
        }
        Ok(!wants_own)
    }

    /// Returns a wildcard's certificate. If that is being ordered, it waits for a while.
    async fn await_wildcard(&mut self, wildcard: &str, issuers: &[String]) -> Option<Issued> {
        if let Some(issued) = self.stored_wildcard(wildcard, issuers).await {
            return Some(issued);
        }

        let end_of_turn = self.shared.acquire(Resource::Name(wildcard.to_owned()));
        self.is_wildcard_late = tokio::time::timeout(PATIENCE, end_of_turn).await.is_err();
        self.stored_wildcard(wildcard, issuers).await
    }

    async fn stored_wildcard(&self, wildcard: &str, issuers: &[String]) -> Option<Issued> {
        // The wildcard's own turn reports a certificate that cannot be read.
        let stored = self.shared.certificate(wildcard).await.ok()??;
        let is_usable = issuers.contains(&stored.issuer) && stored.is_lasting(self.shared.now_s());
        is_usable.then_some(stored)
    }

    async fn attend_privately(&mut self, current: Option<Issued>) -> Result<(), Cause> {
        let Self { shared, host, .. } = *self;
        let _creation = shared.acquire(Resource::PrivateAuthority).await;
        let now_s = shared.now_s();
        let known = lock(&shared.state).private_ca.clone();
        let is_ours = |it: &Issued| known.as_ref().is_some_and(|ca| ca.has_issued(&it.certificate));
        if !self.is_due_else_plan(current.filter(is_ours).as_ref()) {
            return Ok(());
        }

        let authority = match known.clone().filter(|it| it.is_usable(now_s)) {
            Some(authority) => authority,
            None => {
                let authority = private::Authority::create(now_s)?;
                lock(&shared.state).private_ca = Some(authority.clone());
                // A CA that is not stored must sign nothing.
                shared
                    .save_state()
                    .await
                    .inspect_err(|_| lock(&shared.state).private_ca = known)?;
                authority
            }
        };

        tracing::debug!(host, "issuing a certificate from the private CA");
        match authority.issue(host, now_s) {
            Ok((chain, key)) => self.keep(&Issued::new(host, PRIVATE, chain, key)).await?,
            Err(error) => self.fail(chain(&*error).to_string()),
        }
        Ok(())
    }

    async fn attend_by_acme(
        &mut self,
        options: &AcmeOptions,
        current: Option<Issued>,
    ) -> Result<(), Cause> {
        // The copy of a wildcard's certificate does not meet the route's own choice.
        let has_choice = options.route_choice != RouteChoice::None;
        let current = current.filter(|it| !(has_choice && it.is_copy()));
        let providers = self.shared.providers().await;
        let mut job = match Job::new(self.host, options, current, &providers) {
            Ok(job) => job,
            Err(reason) => {
                self.fail(reason);
                return Ok(());
            }
        };

        if !self.is_due_else_plan(job.current.as_ref()) {
            self.ask_about_renewal(&job).await?;
        }
        if self.is_due_else_plan(job.current.as_ref())
            && let Some(issued) = self.order_anywhere(&job).await?
        {
            job.current = Some(issued);
            self.ask_about_renewal(&job).await?;
        }
        Ok(())
    }

    /// Returns whether the name needs a new certificate, and otherwise plans a turn for when it will.
    fn is_due_else_plan(&mut self, current: Option<&Issued>) -> bool {
        let Some(current) = current else { return true };
        let suggested_s = lock(&self.shared.state).renewal_of(current).and_then(|it| it.renew_s);
        // A certificate without a renewal time cannot be served.
        let Some(own_s) = current.renewal_s() else { return true };
        let renewal_s = suggested_s.map_or(own_s, |it| it.min(own_s));

        if renewal_s <= self.shared.now_s() || self.is_forced(self.host) {
            return true;
        }
        self.wake_at(renewal_s);
        false
    }

    /// Asks the CA when to renew a certificate (RFC 9773), if it is time to ask.
    async fn ask_about_renewal(&mut self, job: &Job<'_>) -> Result<(), Cause> {
        let Self { shared, host, .. } = *self;
        let Some(current) = &job.current else { return Ok(()) };
        let Some(id) = renewal::identifier(&current.certificate) else { return Ok(()) };
        let earlier = lock(&shared.state).renewals.get(host).cloned();
        let mut renewal = Renewal::of(id, earlier, shared.now_s());

        if renewal.check_s <= shared.now_s() {
            self.refresh_renewal(job.options, &current.issuer, &mut renewal).await?;
        }

        if renewal.check_s > shared.now_s() {
            self.wake_at(renewal.check_s);
        }
        // An urgent renewal right after an order is left to the next turn.
        if let Some(renew_s) = renewal.renew_s {
            self.wake_at(renew_s);
        }
        Ok(())
    }

    /// Fetches and stores renewal information from the CA at `directory`, unless that CA has
    /// already failed to give any.
    async fn refresh_renewal(
        &self,
        options: &AcmeOptions,
        directory: &str,
        renewal: &mut Renewal,
    ) -> Result<(), Cause> {
        let Self { shared, host, .. } = *self;
        let _request = shared.acquire(Resource::RenewalInformation(directory.to_owned())).await;
        let is_silent = lock(&shared.silent).contains(directory);
        if is_silent {
            return Ok(());
        }

        let fallback = options.fallback.as_deref().filter(|it| it.directory == directory);
        let answer = renewal::fetch(fallback.unwrap_or(options), &renewal.id).await;
        if let Err(error) = &answer {
            tracing::debug!("no renewal information for {host}: {}", chain(&**error));
            lock(&shared.silent).insert(directory.to_owned());
        }

        renewal.update(answer.ok(), shared.now_s());
        lock(&shared.state).renewals.insert(host.to_owned(), renewal.clone());
        shared.save_state().await
    }

    /// Stores the name's new certificate, and plans a turn for its renewal.
    pub(super) async fn keep(&mut self, issued: &Issued) -> Result<(), Cause> {
        self.shared.save_certificate(issued).await?;
        self.clear_forced().await?;

        // A certificate that is due at once, as under a wrong clock, waits for the longest pause.
        if let Some(renewal_s) = issued.renewal_s()
            && renewal_s > self.shared.now_s()
        {
            self.wake_at(renewal_s);
        }
        self.outcome.is_issued = true;
        self.outcome.failure = None;
        Ok(())
    }

    fn is_forced(&self, host: &str) -> bool {
        lock(&self.shared.state).forced.contains(host)
    }

    async fn clear_forced(&self) -> Result<(), Cause> {
        let was_forced = lock(&self.shared.state).forced.remove(self.host);
        if was_forced { self.shared.save_state().await } else { Ok(()) }
    }

    pub(super) fn wake_at(&mut self, time_s: i64) {
        self.outcome.next_s = time_s.min(self.outcome.next_s);
    }

    pub(super) fn fail(&mut self, reason: String) {
        self.outcome.failure = Some(reason);
    }
}
