//! Restrictions beyond the defaults: protocol versions, cipher suites, and which peers are allowed.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, SupportedCipherSuite, SupportedProtocolVersion, version};
use x509_parser::prelude::{FromDer, X509Certificate};

/// A version of TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// TLS 1.2.
    Tls12,
    /// TLS 1.3.
    Tls13,
}

/// Restrictions on connections. The default restricts nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Policy {
    /// The oldest version that is accepted.
    pub min_version: Option<Version>,
    /// The newest version that is accepted.
    pub max_version: Option<Version>,
    /// IANA names of the TLS 1.2 cipher suites to allow; empty allows all. As in Go, those of
    /// TLS 1.3 cannot be restricted.
    pub cipher_suites: Vec<String>,
    /// If not empty, a verified peer's common name must be one of these.
    pub allowed_common_names: Vec<String>,
    /// If not empty, a verified peer's certificate must be valid for one of these hosts.
    pub allowed_hostnames: Vec<String>,
}

impl Policy {
    /// Returns whether `name` is a cipher suite that is implemented.
    pub fn supports_cipher_suite(name: &str) -> bool {
        crate::provider().cipher_suites.iter().any(|suite| is_named(suite, name))
    }

    pub(crate) fn provider(&self) -> Arc<CryptoProvider> {
        let mut provider = crate::provider();
        if !self.cipher_suites.is_empty() {
            Arc::make_mut(&mut provider).cipher_suites.retain(|suite| {
                suite.tls13().is_some() || self.cipher_suites.iter().any(|it| is_named(suite, it))
            });
        }
        provider
    }

    pub(crate) fn versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        let allowed =
            self.min_version.unwrap_or(Version::Tls12)..=self.max_version.unwrap_or(Version::Tls13);
        let all = [(Version::Tls13, &version::TLS13), (Version::Tls12, &version::TLS12)];
        all.into_iter().filter(|(it, _)| allowed.contains(it)).map(|(_, it)| it).collect()
    }

    /// Checks the names of a certificate that was verified.
    pub(crate) fn check_names(&self, peer: &CertificateDer<'_>) -> Result<(), rustls::Error> {
        let has_name =
            || common_name(peer).is_some_and(|it| self.allowed_common_names.contains(&it));
        let is_for = |host: &String| match (ParsedCertificate::try_from(peer), &**host) {
            (Ok(parsed), host) => ServerName::try_from(host)
                .is_ok_and(|name| rustls::client::verify_server_name(&parsed, &name).is_ok()),
            (Err(_), _) => false,
        };
        let allowed = (self.allowed_common_names.is_empty() || has_name())
            && (self.allowed_hostnames.is_empty() || self.allowed_hostnames.iter().any(is_for));
        if allowed { Ok(()) } else { Err(CertificateError::NotValidForName.into()) }
    }
}

/// Go also knows the ChaCha20 suites without their `_SHA256`, and TLS 1.3's without the `13`.
fn is_named(suite: &SupportedCipherSuite, name: &str) -> bool {
    let own = suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_");
    own == name || (name.ends_with("POLY1305") && own.strip_suffix("_SHA256") == Some(name))
}

/// Returns the common name of a certificate's subject: the last one, when there are several.
pub fn common_name(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let name = certificate.subject().iter_common_name().last()?;
    name.as_str().ok().map(str::to_owned)
}
