//! The meanings of `sslmode`.

use std::sync::Arc;

use isopod_tls::CheckedCertificate;
use rustls::client::danger::ServerCertVerifier;
use rustls::{CertificateError, ClientConfig, Error, RootCertStore};

use super::options::Keywords;
use crate::BackendError;
use crate::settings::expand_home;

pub(super) struct Tls {
    verification: Verification,
    /// The file of the trusted CAs, which replace the system's.
    authorities: Option<String>,
    certificate: Option<String>,
    key: Option<String>,
    sends_name: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Verification {
    None,
    Chain,
    ChainAndName,
}

impl Tls {
    /// Takes the TLS settings. As in `lib/pq`, TLS is required unless it is turned off.
    pub(super) fn new(keywords: &mut Keywords) -> Result<Option<Self>, BackendError> {
        let authorities = keywords.remove("sslrootcert");
        let certificate = keywords.remove("sslcert");
        let key = keywords.remove("sslkey");
        let sends_name = keywords.remove("sslsni").is_none_or(|value| value.starts_with('1'));

        let verification = match keywords.remove("sslmode").as_deref().unwrap_or("require") {
            "disable" => return Ok(None),
            "require" if authorities.is_none() => Verification::None,
            // Anybody can get a certificate for some name from the system's CAs.
            "verify-ca" if authorities.is_none() => Verification::ChainAndName,
            "require" | "verify-ca" => Verification::Chain,
            "verify-full" => Verification::ChainAndName,
            _ => {
                return Err(BackendError::InvalidSetting(
                    "sslmode must be disable, require, verify-ca or verify-full",
                ));
            }
        };
        Ok(Some(Self { verification, authorities, certificate, key, sends_name }))
    }

    pub(super) fn client_config(&self) -> Result<ClientConfig, BackendError> {
        let certificate =
            expand_home(self.certificate.as_deref().unwrap_or("~/.postgresql/postgresql.crt"));
        let key = expand_home(self.key.as_deref().unwrap_or("~/.postgresql/postgresql.key"));
        let has_identity = self.certificate.is_some() || certificate.exists();
        let identity =
            has_identity.then(|| isopod_tls::read_identity(&certificate, &key)).transpose()?;

        let mut config = match self.verification {
            Verification::None => isopod_tls::client_of_any(identity)?,
            Verification::ChainAndName => isopod_tls::client(self.roots()?, identity)?,
            Verification::Chain => {
                let verifier = isopod_tls::trusting(self.roots()?, isopod_tls::provider())?;
                let mut config = isopod_tls::client_of_any(identity)?;
                config.dangerous().set_certificate_verifier(Arc::new(for_any_name(verifier)));
                config
            }
        };
        config.enable_sni = self.sends_name;
        Ok(config)
    }

    fn roots(&self) -> Result<RootCertStore, BackendError> {
        let Some(path) = &self.authorities else { return Ok(isopod_tls::system_roots()) };
        let mut roots = RootCertStore::empty();
        isopod_tls::add_authorities(&mut roots, &expand_home(path))?;
        Ok(roots)
    }
}

/// Accepts a certificate for any name. The inner verifier checks the name only after the chain.
fn for_any_name(inner: Arc<dyn ServerCertVerifier>) -> CheckedCertificate {
    CheckedCertificate::new(Box::new(move |certificate, intermediates, name, now| {
        match inner.verify_server_cert(certificate, intermediates, name, &[], now) {
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => Ok(()),
            outcome => outcome.map(drop),
        }
    }))
}
