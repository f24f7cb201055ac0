//! The issuer's stored state: its ACME accounts, its private CA, its open orders, and its back-off.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_base::{Backoff, stored};
use serde::{Deserialize, Serialize};

use super::private::Authority;
use super::renewal::{self, Renewal};
use super::{AcmeOptions, Hosts, Issued};
use crate::Cause;

const VERSION: u32 = 1;
const FALLBACK_SUFFIX: &str = " fallback";
/// The first and the longest wait after a failed order. Let's Encrypt allows five failed validations
/// of a host in an hour. Jitter halves a wait at most, so the sixth attempt comes after 62 minutes
/// or more.
const ORDER_WAITS: (Duration, Duration) = (Duration::from_secs(240), Duration::from_secs(6 * 3600));
const FAILURES_PER_HOUR: usize = 5;
const HOUR_S: i64 = 3600;
const OUTAGE_WAITS: (Duration, Duration) = (Duration::from_secs(4), Duration::from_secs(900));
/// The wait after a rate limit without a `Retry-After` header.
const RATE_LIMIT_WAIT: Duration = Duration::from_secs(3600);
/// Let's Encrypt's longest limits last a week.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(8 * 24 * 3600);

/// The issuer's state. It holds private keys.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct State {
    version: u32,
    pub(super) private_ca: Option<Authority>,
    /// By the URL of the CA's directory.
    pub(super) accounts: BTreeMap<String, Account>,
    /// The failures of CAs as a whole, by the same URL.
    pub(super) outages: BTreeMap<String, Failure>,
    /// By host, and at its fallback CA by [`fallback_key`].
    pub(super) failures: BTreeMap<String, Failure>,
    pub(super) renewals: BTreeMap<String, Renewal>,
    /// The hosts whose certificates the user wants replaced.
    pub(super) forced: BTreeSet<String>,
    /// By the same keys as the failures.
    pub(super) orders: BTreeMap<String, PendingOrder>,
}

/// An order whose certificate the CA may have issued, and which is not stored yet. A CA issues only
/// a few for a name in a week, so this one is fetched instead of ordering another.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PendingOrder {
    pub(super) directory: String,
    pub(super) url: String,
    /// The certificate's private key, in PEM.
    pub(super) key: String,
    /// The time after which the order is given up.
    pub(super) expires_s: i64,
}

/// The fields of a release that knew only one CA.
#[derive(Default, Deserialize)]
#[serde(default)]
struct SingleAuthority {
    directory: String,
    account: Option<Account>,
    outage: Option<Failure>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Account {
    pub(super) email: Option<String>,
    /// instant-acme's `AccountCredentials`, which cannot be cloned.
    pub(super) credentials: serde_json::Value,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Failure {
    pub(super) count: u32,
    pub(super) retry_s: i64,
    is_rate_limit: bool,
    pub(super) message: String,
    /// The CA. Another one may be asked at once.
    #[serde(default)]
    directory: String,
    /// The time before which not even the user can have it tried again.
    #[serde(default)]
    earliest_s: i64,
    /// The times of the last orders that the CA has refused, oldest first.
    #[serde(default)]
    refusals_s: Vec<i64>,
}

/// The kind of a failure, which decides the wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Penalty {
    /// The CA refused this host, which counts against its limits.
    Order,
    /// The CA asked us to slow down, perhaps for this long.
    RateLimit(Option<Duration>),
    /// The CA could not be used at all. It may have said for how long.
    Outage(Option<Duration>),
    /// The CA or the DNS provider failed for this host, which counts against no limit.
    Transient(Option<Duration>),
}

impl Penalty {
    /// Returns the wait that the CA has asked for.
    pub(super) fn asked_wait(self) -> Option<Duration> {
        match self {
            Self::Order => None,
            Self::RateLimit(asked) | Self::Outage(asked) | Self::Transient(asked) => asked,
        }
    }

    /// Returns our own wait after `count` failures in a row. The time seeds its jitter.
    fn back_off(self, count: u32, now_s: i64) -> Duration {
        let (first, ceiling) = match self {
            Self::Order | Self::RateLimit(_) => ORDER_WAITS,
            Self::Outage(_) | Self::Transient(_) => OUTAGE_WAITS,
        };
        let mut backoff = Backoff::new(first, ceiling, now_s.unsigned_abs());
        // The wait has reached its ceiling long before 32 steps.
        (0..count.min(32)).fold(first, |_, _| backoff.next_wait())
    }
}

/// Returns the name under which a host's failures at its fallback CA are counted. Each CA has its
/// own limits.
pub(super) fn fallback_key(host: &str) -> String {
    format!("{host}{FALLBACK_SUFFIX}")
}

impl State {
    /// Reads a stored state.
    pub fn from_json(bytes: &[u8]) -> Result<Self, Cause> {
        let mut state: Self = stored::decode(bytes, VERSION)?;
        state.migrate(serde_json::from_slice(bytes)?);
        Ok(state)
    }

    /// Files the account and the failures of a release that knew only one CA under that CA's URL.
    fn migrate(&mut self, old: SingleAuthority) {
        let SingleAuthority { directory, account, outage } = old;
        self.accounts.extend(account.map(|account| (directory.clone(), account)));
        self.outages.extend(outage.map(|outage| (directory.clone(), outage)));
        for failure in self.failures.values_mut().filter(|it| it.directory.is_empty()) {
            failure.directory.clone_from(&directory);
            failure.earliest_s = if failure.is_rate_limit { failure.retry_s } else { 0 };
        }
    }

    /// Returns the bytes to store.
    pub fn to_json(&self) -> Vec<u8> {
        let versioned = Self { version: VERSION, ..self.clone() };
        serde_json::to_vec_pretty(&versioned).expect("all keys are strings")
    }

    /// Returns the private CA's certificate in PEM, once a local name has needed one.
    pub fn private_ca(&self) -> Option<&str> {
        self.private_ca.as_ref().map(|authority| authority.certificate.as_str())
    }

    /// Returns the failure that delays a host at a CA the longest.
    pub(super) fn failure_of(&self, host: &str, directory: &str) -> Option<&Failure> {
        let own = self.failures.get(host).filter(|failure| failure.directory == directory);
        own.into_iter().chain(self.outages.get(directory)).max_by_key(|it| it.retry_s)
    }

    /// Returns the CA's last renewal information for this very certificate.
    pub(super) fn renewal_of(&self, issued: &Issued) -> Option<&Renewal> {
        let renewal = self.renewals.get(issued.host())?;
        (renewal::identifier(&issued.certificate)? == renewal.id).then_some(renewal)
    }

    /// Forgets the hosts that are gone, except for limits that still hold. Accounts stay, since a CA
    /// may be used again. Returns whether anything changed.
    pub(super) fn forget_others(&mut self, hosts: &Hosts, now_s: i64) -> bool {
        let size = |it: &Self| {
            it.failures.len()
                + it.outages.len()
                + it.renewals.len()
                + it.forced.len()
                + it.orders.len()
        };
        let before = size(self);
        let is_used = |url: &String| {
            hosts.values().flatten().flat_map(AcmeOptions::directories).any(|it| it == url)
        };
        let is_wanted = |key: &str| hosts.contains_key(key.trim_end_matches(FALLBACK_SUFFIX));

        self.failures.retain(|key, it| is_wanted(key) || it.earliest_s > now_s);
        self.outages.retain(|url, it| is_used(url) || it.earliest_s > now_s);
        self.renewals.retain(|host, _| hosts.contains_key(host));
        self.forced.retain(|host| hosts.contains_key(host));
        // A host that is gone may be back soon, as after `down` and `up`.
        self.orders.retain(|_, order| order.expires_s > now_s);
        size(self) != before
    }

    /// Ends the back-off of a host and of all CAs, as far as the CAs' limits allow. `replaces` also
    /// forces a renewal. Returns whether anything changed.
    pub(super) fn retry(&mut self, host: &str, replaces: bool, now_s: i64) -> bool {
        let mut has_changed = replaces && self.forced.insert(host.to_owned());
        let own = self.failures.iter_mut();
        let own = own.filter(|(key, _)| key.trim_end_matches(FALLBACK_SUFFIX) == host);
        for (_, failure) in own.chain(&mut self.outages) {
            let retry_s = failure.retry_s.min(failure.earliest_s.max(now_s));
            has_changed |= std::mem::replace(&mut failure.retry_s, retry_s) != retry_s;
        }
        has_changed
    }

    /// Records a failure, and sets the time of the next attempt. An outage is recorded for the
    /// whole CA, and any other failure for the host.
    pub(super) fn penalize(
        &mut self,
        host: &str,
        directory: &str,
        penalty: Penalty,
        message: String,
        now_s: i64,
    ) {
        let (failures, key) = match penalty {
            Penalty::Outage(_) => (&mut self.outages, directory),
            _ => (&mut self.failures, host),
        };
        let earlier = failures.remove(key).filter(|it| it.directory == directory);
        let (count, mut refusals_s) =
            earlier.map(|it| (it.count, it.refusals_s)).unwrap_or_default();
        let count = count.saturating_add(1);

        let is_rate_limit = matches!(penalty, Penalty::RateLimit(_));
        let asked = penalty.asked_wait().or(is_rate_limit.then_some(RATE_LIMIT_WAIT));
        let asked_s =
            now_s + asked.unwrap_or_default().min(RETRY_AFTER_MAX).as_secs().cast_signed();

        refusals_s.retain(|&time_s| time_s + HOUR_S > now_s);
        if penalty == Penalty::Order {
            refusals_s.push(now_s);
        }
        // After five refusals in an hour, the next order waits until the oldest no longer counts.
        let fifth_last_s = refusals_s.iter().rev().nth(FAILURES_PER_HOUR - 1);
        let earliest_s = fifth_last_s.map_or(asked_s, |time_s| asked_s.max(time_s + HOUR_S + 1));

        let retry_s =
            earliest_s.max(now_s + penalty.back_off(count, now_s).as_secs().cast_signed());
        let directory = directory.to_owned();
        let failure =
            Failure { count, retry_s, is_rate_limit, message, directory, earliest_s, refusals_s };
        failures.insert(key.to_owned(), failure);
    }
}

impl fmt::Debug for State {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("State").field("failures", &self.failures).finish_non_exhaustive()
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = Timestamp::from_nanos(i128::from(self.retry_s) * 1_000_000_000);
        write!(formatter, "{}; the next attempt is at {}", self.message, time.rfc3339())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_host_is_ordered_at_most_five_times_in_an_hour() {
        for start_s in (0..200).map(|number| 1_800_000_000 + number * 7919) {
            let mut state = State::default();
            let mut now_s = start_s;
            for _ in 0..5 {
                state.penalize("a", "ca", Penalty::Order, String::new(), now_s);
                now_s = state.failures["a"].retry_s;
            }
            assert!(now_s - start_s > 3600, "{start_s}");
        }
    }

    #[test]
    fn the_user_can_end_a_wait_only_within_the_limits_of_the_ca() {
        let mut state = State::default();
        let mut fail_and_retry = |penalty, now_s| {
            state.penalize("a", "ca", penalty, String::new(), now_s);
            state.retry("a", false, now_s);
            assert!(state.failure_of("a", "other").is_none());
            state.failure_of("a", "ca").unwrap().retry_s
        };
        let times = [0, 10, 20, 30, 40].map(|now_s| fail_and_retry(Penalty::Order, now_s));
        assert_eq!(times, [0, 10, 20, 30, 3601]);
        assert_eq!(fail_and_retry(Penalty::Transient(None), 9000), 9000);
        assert_eq!(fail_and_retry(Penalty::RateLimit(None), 9000), 9000 + HOUR_S);
    }

    #[test]
    fn the_state_of_a_single_ca_keeps_its_account_and_its_waits() {
        let failure = r#"{"count": 1, "retryS": 99, "isRateLimit": true, "message": "slow"}"#;
        let released = format!(
            r#"{{"version": 1, "privateCa": null, "directory": "ca", "outage": null,
                "account": {{"email": null, "credentials": 7}}, "failures": {{"a": {failure}}}}}"#
        );
        let state = State::from_json(released.as_bytes()).unwrap();
        let mut state = State::from_json(&state.to_json()).unwrap();
        state.retry("a", false, 0);
        assert_eq!(state.accounts["ca"].credentials, 7);
        assert_eq!(state.failure_of("a", "ca").unwrap().retry_s, 99);
    }

    #[test]
    fn a_newer_state_is_refused() {
        assert!(State::from_json(&State::default().to_json()).is_ok());
        let error = State::from_json(br#"{"version": 2, "failures": 1}"#).expect_err("newer");
        assert!(error.to_string().contains("newer isopod"));
    }
}
