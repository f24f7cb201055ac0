//! Gets and renews certificates: from a private CA for local names, and by ACME for the others.
//!
//! The issuer keeps nothing in memory. The engine's [`Store`] is a directory, and the cluster's is
//! a set of Secrets.

mod acme;
mod certificate_options;
mod dns;
mod options;
mod pass;
mod private;
mod renewal;
mod state;
mod transport;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

#[doc(hidden)]
pub use certificate_options::CertificateOptions;
#[doc(hidden)]
pub use dns::DnsProvider;
pub use options::{AcmeOptions, ExternalAccount, FLAGS, OptionsError};
pub use private::is_local_name;
pub use state::State;

use crate::{Cause, Certificate, Challenge};

/// Below this life, Let's Encrypt asks for renewal at the half.
const SHORT_LIFE_S: i64 = 10 * 24 * 3600;

/// The hosts that need certificates, each with its CA. A local name needs none.
pub type Hosts = BTreeMap<String, Option<AcmeOptions>>;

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
    /// Returns once every proxy answers this challenge, or none.
    fn present(
        &mut self,
        challenge: Option<Challenge>,
    ) -> impl Future<Output = Result<(), Cause>> + Send;

    /// Returns the number of orders that may run at once. Each has a slot for its challenge.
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
    /// Returns the settings of each zone's DNS provider.
    fn dns_providers(
        &mut self,
    ) -> impl Future<Output = Result<BTreeMap<String, String>, Cause>> + Send {
        std::future::ready(Ok(BTreeMap::new()))
    }
}

/// A certificate that the issuer got.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Issued {
    /// The URL of the ACME directory, or `private`.
    pub issuer: String,
    /// The certificate, which has one host.
    pub certificate: Certificate,
}

/// The result of one pass.
#[derive(Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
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
pub async fn reconcile(
    store: &mut impl Store,
    hosts: &BTreeSet<String>,
    acme: Option<&AcmeOptions>,
    clock: &(dyn Fn() -> i64 + Sync),
) -> Result<Report, Cause> {
    let hosts = Hosts::from_iter(hosts.iter().map(|host| (host.clone(), acme.cloned())));
    reconcile_hosts(store, &hosts, clock).await
}

/// Like [`reconcile`], with a CA for each host.
pub async fn reconcile_hosts(
    store: &mut impl Store,
    hosts: &Hosts,
    clock: &(dyn Fn() -> i64 + Sync),
) -> Result<Report, Cause> {
    pass::run(store, hosts, clock).await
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
