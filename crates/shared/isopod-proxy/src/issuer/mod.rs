//! Gets and renews certificates: from a private CA for local names, and by ACME for the others.
//!
//! Each name is handled on its own, in *turns*: a turn checks the name's certificate, and gets a
//! new one if that is due. All durable state is in a [`Store`]: on the engine a directory, and in
//! a cluster a set of Secrets.

mod acme;
mod attempts;
mod certificate_options;
mod dns;
mod options;
mod private;
mod renewal;
mod schedule;
mod shared;
mod source;
mod state;
mod transport;
mod turn;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use certificate_options::CertificateOptions;
pub use dns::{DnsProvider, FloatingProvider};
pub use options::{AcmeOptions, ExternalAccount, FLAGS, OptionsError};
pub use private::is_local_name;
pub use schedule::{Demand, Retry, run};
pub use source::wildcard_of;
pub use state::State;
pub use turn::Outcome;

use crate::{Cause, Certificate, Challenge};

/// Let's Encrypt asks that a certificate with a shorter lifetime be renewed halfway through it.
const SHORT_LIFE_S: i64 = 10 * 24 * 3600;

/// The hosts that need certificates, each with its CA. A local name needs none.
pub type Hosts = BTreeMap<String, Option<AcmeOptions>>;

/// A function that returns the Unix time.
type Clock<'a> = dyn Fn() -> i64 + Sync + 'a;

/// The durable place of certificates and of the issuer's state.
pub trait Store: Send {
    /// Returns the state, or the default if none was saved.
    fn state(&mut self) -> impl Future<Output = Result<State, Cause>> + Send;
    /// Saves the state.
    fn save_state(&mut self, state: &State) -> impl Future<Output = Result<(), Cause>> + Send;
    /// Returns a host's certificate.
    fn certificate(
        &mut self,
        host: &str,
    ) -> impl Future<Output = Result<Option<Issued>, Cause>> + Send;
    /// Saves a certificate, and has it served.
    fn save_certificate(
        &mut self,
        issued: &Issued,
    ) -> impl Future<Output = Result<(), Cause>> + Send;
    /// Publishes a challenge, and returns once every proxy answers it. `None` withdraws it.
    fn present(
        &mut self,
        challenge: Option<Challenge>,
    ) -> impl Future<Output = Result<(), Cause>> + Send;

    /// Returns the number of slots, which is how many challenges can be presented at once. The
    /// same number limits the DNS-01 orders of each zone, which need no slot.
    fn parallel_orders(&self) -> usize {
        1
    }
    /// Like [`Self::present`], for one slot. The challenges in the others stay.
    fn present_in(
        &mut self,
        _slot: usize,
        challenge: Option<Challenge>,
    ) -> impl Future<Output = Result<(), Cause>> + Send {
        self.present(challenge)
    }
    /// Returns a future that ends once every proxy answers a challenge. A store may wait here
    /// instead of in [`Self::present_in`], so that other names can use it meanwhile.
    fn propagation(
        &mut self,
        _challenge: Challenge,
    ) -> Pin<Box<dyn Future<Output = Result<(), Cause>> + Send>> {
        Box::pin(std::future::ready(Ok(())))
    }
    /// Returns the settings of each zone's DNS provider.
    fn dns_providers(
        &mut self,
    ) -> impl Future<Output = Result<BTreeMap<String, String>, Cause>> + Send {
        std::future::ready(Ok(BTreeMap::new()))
    }
}

/// A certificate that the issuer got.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issued {
    /// The URL of the ACME directory, `private`, or `supplied` for a copy of the user's wildcard.
    pub issuer: String,
    /// The certificate, which has one host.
    pub certificate: Certificate,
}

/// The result of one pass.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The hosts that got a new certificate.
    pub issued: Vec<String>,
    /// The hosts that need one and did not get it, each with the reason.
    pub failures: BTreeMap<String, String>,
    /// The time until the next pass is due.
    pub pause: Duration,
}

impl Issued {
    /// Describes a host's certificate.
    pub fn new(host: &str, issuer: &str, chain: String, key: String) -> Self {
        Self { issuer: issuer.into(), certificate: Certificate::new(vec![host.into()], chain, key) }
    }

    /// Returns the certificate's host.
    pub fn host(&self) -> &str {
        self.certificate.hosts.first().map_or("", String::as_str)
    }

    /// Returns a wildcard's certificate as that of a name below it.
    fn copy_for(self, host: &str) -> Self {
        let hosts = vec![host.to_owned()];
        let certificate = Certificate { hosts, is_only_for_hosts: true, ..self.certificate };
        Self { issuer: self.issuer, certificate }
    }

    /// Returns whether it comes from [`Self::copy_for`].
    fn is_copy(&self) -> bool {
        let Some(wildcard) = wildcard_of(self.host()) else { return false };
        self.certificate.check().is_ok_and(|description| description.names.contains(&wildcard))
    }

    /// Returns whether it can be served, and is not near its end.
    fn is_lasting(&self, now_s: i64) -> bool {
        self.certificate.check().is_ok() && self.certificate.expiry_warning(now_s).is_none()
    }

    /// Returns the Unix time at which two thirds of its life are over, or half of a short one.
    fn renewal_s(&self) -> Option<i64> {
        let description = self.certificate.check().ok()?;
        let start = description.not_before.seconds();
        let life_s = description.not_after.seconds() - start;
        Some(start + if life_s < SHORT_LIFE_S { life_s / 2 } else { life_s * 2 / 3 })
    }
}

/// Gives each host a certificate that is not due for renewal, as far as the back-off allows. A
/// failure leaves the old certificate in place. An error is the store's.
pub async fn reconcile_hosts(
    store: &mut impl Store,
    hosts: &Hosts,
    clock: &(dyn Fn() -> i64 + Sync),
) -> Result<Report, Cause> {
    schedule::run_once(store, hosts, clock).await
}

/// Ends a host's back-off as far as the CA's limits allow, so that the next pass orders it. With
/// `replaces`, that pass also replaces a certificate that is not due.
pub async fn retry(
    store: &mut impl Store,
    host: &str,
    replaces: bool,
    now_s: i64,
) -> Result<(), Cause> {
    let mut state = store.state().await?;
    if state.retry(host, replaces, now_s) {
        store.save_state(&state).await?;
    }
    Ok(())
}
