//! Settings of clients and servers.

use std::error::Error;
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateRevocationListDer;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, InconsistentKeys, RootCertStore, ServerConfig};

use crate::ca_leaf::{self, Role};
use crate::checked::CheckedCertificate;
use crate::own_authority::{self, CaLeafCheck, PeerCheck};
use crate::pem::Identity;
use crate::{Policy, TlsError, version1};

const CA_LEAF: CaLeafCheck =
    |certificate, roots, now| ca_leaf::verify(certificate, Role::Server, roots, &[], now);

/// Returns the cryptography provider: `ring` with P-521 added. A program that must be small passes
/// `ring`'s own to [`trusting`] instead.
pub fn provider() -> Arc<CryptoProvider> {
    Arc::clone(&crate::p521::PROVIDER)
}

/// The authorities that the system trusts; on a system that has no list, Mozilla's as of the
/// build.
pub fn system_roots() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() {
        roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
    }
    roots
}

/// A client that trusts servers of these authorities, and shows a certificate if it has one.
pub fn client(
    roots: impl Into<Arc<RootCertStore>>,
    identity: Option<Identity>,
) -> Result<ClientConfig, TlsError> {
    let verifier = server_verifier(roots.into(), provider(), None, Some(CA_LEAF))?;
    client_config(verifier, identity, &Policy::default())
}

/// Like [`client`], with restrictions.
pub fn client_with(
    roots: impl Into<Arc<RootCertStore>>,
    identity: Option<Identity>,
    policy: &Policy,
) -> Result<ClientConfig, TlsError> {
    let names = Box::new(policy.clone());
    let verifier = server_verifier(roots.into(), provider(), Some(names), Some(CA_LEAF))?;
    client_config(verifier, identity, policy)
}

/// Verifies servers of these authorities, and those whose own certificate is among them. For
/// clients with algorithms of their own.
pub fn trusting(
    roots: impl Into<Arc<RootCertStore>>,
    provider: Arc<CryptoProvider>,
) -> Result<Arc<dyn ServerCertVerifier>, TlsError> {
    server_verifier(roots.into(), provider, None, None)
}

fn server_verifier(
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
    further: Option<Box<dyn PeerCheck>>,
    ca_leaf: Option<CaLeafCheck>,
) -> Result<Arc<dyn ServerCertVerifier>, TlsError> {
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), provider)
        .build()
        .map_err(settings)?;
    Ok(Arc::new(own_authority::Servers { verifier, roots, further, ca_leaf }))
}

/// A client that trusts any server's certificate, because the person said so.
pub fn client_of_any(identity: Option<Identity>) -> Result<ClientConfig, TlsError> {
    client_of_any_with(identity, &Policy::default())
}

/// Like [`client_of_any`], with the versions and cipher suites of a policy.
pub fn client_of_any_with(
    identity: Option<Identity>,
    policy: &Policy,
) -> Result<ClientConfig, TlsError> {
    client_config(Arc::new(CheckedCertificate::any(provider())), identity, policy)
}

/// Whose certificates clients must have.
#[derive(Debug, Clone)]
pub struct ClientAuthorities {
    /// The authorities.
    pub roots: RootCertStore,
    /// The CAs' certificate revocation lists.
    pub revoked: Vec<CertificateRevocationListDer<'static>>,
}

impl From<RootCertStore> for ClientAuthorities {
    fn from(roots: RootCertStore) -> Self {
        Self { roots, revoked: Vec::new() }
    }
}

/// A server; with authorities it wants a certificate of one of them from every client.
pub fn server(
    identity: Identity,
    clients: Option<ClientAuthorities>,
) -> Result<ServerConfig, TlsError> {
    server_with(identity, clients, &Policy::default())
}

/// Like [`server`], with restrictions. Names are checked only if clients must have certificates.
pub fn server_with(
    identity: Identity,
    clients: Option<ClientAuthorities>,
    policy: &Policy,
) -> Result<ServerConfig, TlsError> {
    let builder = ServerConfig::builder_with_provider(policy.provider())
        .with_protocol_versions(&policy.versions())
        .map_err(settings)?;
    let builder = match clients {
        None => builder.with_no_client_auth(),
        Some(clients) => builder.with_client_cert_verifier(client_verifier(clients, policy)?),
    };
    Ok(builder.with_cert_resolver(certified(identity)?))
}

/// Returns the verifier of client certificates that [`server_with`] uses, for a server that builds
/// its own settings.
pub fn client_verifier(
    clients: ClientAuthorities,
    policy: &Policy,
) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let ClientAuthorities { roots, revoked } = clients;
    let roots = Arc::new(roots);
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider())
        .with_crls(revoked.clone())
        // There need not be a list of each authority.
        .allow_unknown_revocation_status()
        .build()
        .map_err(settings)?;

    let algorithms = provider().signature_verification_algorithms;
    let policy = policy.clone();
    Ok(Arc::new(own_authority::Clients { verifier, roots, revoked, algorithms, policy }))
}

fn client_config(
    verifier: Arc<dyn ServerCertVerifier>,
    identity: Option<Identity>,
    policy: &Policy,
) -> Result<ClientConfig, TlsError> {
    let builder = ClientConfig::builder_with_provider(policy.provider())
        .with_protocol_versions(&policy.versions())
        .map_err(settings)?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    Ok(match identity {
        Some(identity) => builder.with_client_cert_resolver(certified(identity)?),
        None => builder.with_no_client_auth(),
    })
}

/// Loads the key, and checks that it belongs to the certificate, which may be of version 1.
fn certified(identity: Identity) -> Result<Arc<SingleCertAndKey>, TlsError> {
    let Identity { chain, key } = identity;
    let Some(public) = chain.first().and_then(version1::public_key) else {
        let certified = CertifiedKey::from_der(chain, key, &provider()).map_err(settings)?;
        return Ok(Arc::new(certified.into()));
    };
    let key = provider().key_provider.load_private_key(key).map_err(settings)?;
    if key.public_key().is_some_and(|own| own != public) {
        return Err(settings(rustls::Error::from(InconsistentKeys::KeyMismatch)));
    }
    Ok(Arc::new(CertifiedKey::new(chain, key).into()))
}

fn settings(error: impl Error + Send + Sync + 'static) -> TlsError {
    TlsError::Settings(Box::new(error))
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, CertificateRevocationListParams, IsCa, Issuer,
        KeyIdMethod, KeyPair, RevokedCertParams, SerialNumber, date_time_ymd,
    };
    use rustls::pki_types::CertificateDer;
    use rustls::{ClientConnection, ServerConnection};

    use super::*;
    use crate::own_authority::tests::greet;

    /// A certificate with a number, and its key.
    fn identity(number: u64, authority: &Issuer<'_, KeyPair>) -> Identity {
        let mut params = CertificateParams::new(["some.test".to_owned()]).unwrap();
        params.serial_number = Some(SerialNumber::from(number));
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, authority).unwrap().der().clone();
        Identity { chain: vec![certificate], key: key.serialize_der().try_into().unwrap() }
    }

    /// Makes a revocation list with one certificate.
    fn revocations(
        number: u64,
        authority: &Issuer<'_, KeyPair>,
    ) -> CertificateRevocationListDer<'static> {
        let revoked = RevokedCertParams {
            serial_number: SerialNumber::from(number),
            revocation_time: date_time_ymd(2024, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2024, 1, 1),
            next_update: date_time_ymd(2124, 1, 1),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(authority).unwrap().der().clone()
    }

    fn authority() -> (Issuer<'static, KeyPair>, CertificateDer<'static>) {
        let mut params = CertificateParams::new([]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap().der().clone();
        (Issuer::new(params, key), certificate)
    }

    #[test]
    fn clients_whose_certificates_were_taken_back_are_refused() {
        let (authority, certificate) = authority();
        let mut roots = RootCertStore::empty();
        roots.add(certificate).unwrap();
        let clients =
            ClientAuthorities { roots: roots.clone(), revoked: vec![revocations(7, &authority)] };
        let server = Arc::new(server(identity(1, &authority), Some(clients)).unwrap());
        let greets = |number| {
            let client = client(roots.clone(), Some(identity(number, &authority))).unwrap();
            let name = "some.test".try_into().unwrap();
            greet(
                ClientConnection::new(Arc::new(client), name).unwrap(),
                ServerConnection::new(Arc::clone(&server)).unwrap(),
            )
        };
        greets(6).unwrap();
        let refusal = greets(7).unwrap_err();
        assert!(refusal.to_string().contains("Revoked"), "{refusal}");
    }
}
