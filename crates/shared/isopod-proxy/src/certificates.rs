//! Chooses the certificate of a TLS connection.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use isopod_certificates::Description;
use rcgen::{CertificateParams, CustomExtension, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use crate::Cause;
use crate::config::{Certificate, Challenge};
use crate::router::by_host;

/// The time before the end of a certificate from which it is reported, or a third of a short life.
const WARNING_S: i64 = 14 * 24 * 3600;

/// The reason why a certificate cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    /// The chain is unreadable.
    #[error("it holds no PEM certificate")]
    Chain,
    /// The key is unreadable.
    #[error("it holds no PEM private key")]
    Key,
    /// The key is of an unknown kind, or not the certificate's.
    #[error(transparent)]
    Pair(#[from] rustls::Error),
    /// None of its names is this host.
    #[error("it is not valid for {0}")]
    OtherHost(String),
}

/// A certificate that is ready for handshakes.
pub(crate) struct Loaded {
    pub(crate) key: Arc<CertifiedKey>,
    pub(crate) description: Description,
}

impl Certificate {
    /// Returns the names and dates in the certificate, if it can be served with its key.
    pub fn check(&self) -> Result<Description, CertificateError> {
        self.load().map(|loaded| loaded.description)
    }

    /// Fails unless it can be served, and is valid for each of its hosts.
    pub fn check_hosts(&self) -> Result<(), CertificateError> {
        let names = self.check()?.names;
        let is_covered = |host: &&String| {
            let wildcard = host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
            names.iter().any(|name| {
                name.eq_ignore_ascii_case(host) || Some(name.to_ascii_lowercase()) == wildcard
            })
        };
        match self.hosts.iter().find(|host| !is_covered(host)) {
            Some(host) => Err(CertificateError::OtherHost(host.clone())),
            None => Ok(()),
        }
    }

    /// Returns `expires at TIME` or `expired at TIME`, if its end is near or past.
    pub fn expiry_warning(&self, now_s: i64) -> Option<String> {
        let description = self.check().ok()?;
        let end_s = description.not_after.seconds();
        let margin_s = WARNING_S.min((end_s - description.not_before.seconds()) / 3);
        let verb = if end_s <= now_s { "expired" } else { "expires" };
        (end_s - margin_s <= now_s)
            .then(|| format!("{verb} at {}", description.not_after.rfc3339()))
    }

    fn load_and_log(&self) -> Option<Arc<Loaded>> {
        match self.load() {
            Ok(loaded) => {
                let Description { names, not_after, .. } = &loaded.description;
                tracing::debug!(?names, expires = %not_after.rfc3339(), "loaded a certificate");
                Some(Arc::new(loaded))
            }
            // The front end checks each certificate, and warns its user.
            Err(error) => {
                tracing::debug!(hosts = ?self.hosts, "leaving out a certificate: {error}");
                None
            }
        }
    }

    fn load(&self) -> Result<Loaded, CertificateError> {
        let chain: Result<Vec<_>, _> =
            CertificateDer::pem_slice_iter(self.chain.as_bytes()).collect();
        let chain = chain.map_err(|_| CertificateError::Chain)?;
        let description = chain.first().and_then(|leaf| Description::of_der(leaf).ok());
        let description = description.ok_or(CertificateError::Chain)?;

        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes());
        let key = key.map_err(|_| CertificateError::Key)?;
        let key = CertifiedKey::from_der(chain, key, &isopod_tls::provider())?;
        Ok(Loaded { key: Arc::new(key), description })
    }
}

/// The certificates by host.
#[derive(Default)]
pub(crate) struct Store {
    /// The key may be a wildcard, or empty for any host.
    pub(crate) hosts: HashMap<String, Arc<Loaded>>,
    /// The first IP address that a certificate was configured for.
    first_address: Option<IpAddr>,
    /// Kept for the next store, since checking an RSA key takes milliseconds.
    loaded: HashMap<Certificate, Arc<Loaded>>,
}

impl Store {
    pub(crate) fn new(certificates: Vec<Certificate>, previous: &Self) -> Self {
        let mut store = Self::default();
        let mut in_order = Vec::new();
        for certificate in certificates {
            let known = previous.loaded.get(&certificate).cloned();
            let Some(loaded) = known.or_else(|| certificate.load_and_log()) else { continue };
            store.add(&certificate.hosts, &loaded);
            let address = certificate.hosts.iter().find_map(|host| host.parse().ok());
            store.first_address = store.first_address.or(address);
            if !certificate.is_only_for_hosts {
                in_order.push(Arc::clone(&loaded));
            }
            store.loaded.insert(certificate, loaded);
        }
        // As in Traefik, a certificate also serves the other names in it.
        for loaded in &in_order {
            store.add(&loaded.description.names, loaded);
        }
        store
    }

    fn add(&mut self, hosts: &[String], loaded: &Arc<Loaded>) {
        for host in hosts {
            self.hosts.entry(host.to_ascii_lowercase()).or_insert_with(|| Arc::clone(loaded));
        }
    }

    pub(crate) fn find(&self, host: &str) -> Option<Arc<CertifiedKey>> {
        // A client names no host when it asks for an address, and NAT hides which one that was.
        let by_address =
            || self.hosts.get(&self.first_address.filter(|_| host.is_empty())?.to_string());
        let found = by_host(host, |key| self.hosts.get(key)).or_else(by_address);
        found.map(|loaded| Arc::clone(&loaded.key))
    }
}

/// Returns the certificate for hosts that have none.
pub(crate) fn fallback() -> Result<Arc<CertifiedKey>, Cause> {
    self_signed(&CertificateParams::new(["ingress.isopod.invalid".to_owned()])?)
}

/// Returns the answer to a TLS-ALPN-01 challenge (RFC 8737, section 3).
pub(crate) fn for_challenge(challenge: &Challenge) -> Result<Arc<CertifiedKey>, Cause> {
    let digest =
        ring::digest::digest(&ring::digest::SHA256, challenge.key_authorization.as_bytes());
    let mut parameters = CertificateParams::new([challenge.host.clone()])?;
    parameters.custom_extensions.push(CustomExtension::new_acme_identifier(digest.as_ref()));
    self_signed(&parameters)
}

fn self_signed(parameters: &CertificateParams) -> Result<Arc<CertifiedKey>, Cause> {
    let pair = KeyPair::generate()?;
    let certificate = parameters.self_signed(&pair)?;
    let key = PrivateKeyDer::try_from(pair.serialize_der())?;
    let key = isopod_tls::provider().key_provider.load_private_key(key)?;
    // `from_der` would refuse the critical extension of a challenge.
    Ok(Arc::new(CertifiedKey::new(vec![certificate.der().clone()], key)))
}
