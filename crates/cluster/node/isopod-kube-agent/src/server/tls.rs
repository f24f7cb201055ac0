//! The TLS settings of the node's API, and the user in a client's certificate.

use std::sync::Arc;

use isopod_http::listener::ServerTls;
use isopod_kube_types::authentication::UserInfo;
use isopod_tls::{Identity, TlsError};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};

use crate::Options;

/// Returns settings that are read again when their files change. A client's certificate is
/// optional, because a token will do, but one that is presented must be valid.
pub(super) fn settings(options: &Options) -> Result<ServerTls, TlsError> {
    let identity = options.tls_identity.clone();
    let client_ca = options.client_ca.clone();
    let name = options.node_name.clone();
    let files = identity
        .iter()
        .flat_map(|(certificate, key)| [certificate, key])
        .chain(&client_ca)
        .cloned()
        .collect();

    ServerTls::reloading(files, move || {
        let verifier = match &client_ca {
            None => WebPkiClientVerifier::no_client_auth(),
            Some(path) => {
                let mut roots = RootCertStore::empty();
                isopod_tls::add_authorities(&mut roots, path)?;
                let builder = WebPkiClientVerifier::builder_with_provider(
                    Arc::new(roots),
                    isopod_tls::provider(),
                );
                builder.allow_unauthenticated().build().map_err(invalid)?
            }
        };
        let Identity { chain, key } = match &identity {
            Some((certificate, key)) => isopod_tls::read_identity(certificate, key)?,
            None => self_signed(&name).map_err(invalid)?,
        };
        let builder = ServerConfig::builder_with_provider(isopod_tls::provider());
        let builder = builder.with_safe_default_protocol_versions().map_err(invalid)?;
        builder.with_client_cert_verifier(verifier).with_single_cert(chain, key).map_err(invalid)
    })
}

fn self_signed(name: &str) -> Result<Identity, rcgen::Error> {
    let issued = rcgen::generate_simple_self_signed([name.to_owned()])?;
    let key = rustls::pki_types::PrivatePkcs8KeyDer::from(issued.signing_key.serialize_der());
    Ok(Identity { chain: vec![issued.cert.der().clone()], key: key.into() })
}

fn invalid(error: impl std::error::Error + Send + Sync + 'static) -> TlsError {
    TlsError::Settings(Box::new(error))
}

/// Returns the UserInfo for a verified certificate.
pub(super) fn user(der: &[u8]) -> Option<UserInfo> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    let organizations =
        certificate.subject().iter_organization().filter_map(|name| name.as_str().ok());
    Some(UserInfo {
        username: isopod_tls::common_name(der).filter(|name| !name.is_empty())?,
        groups: organizations.chain(["system:authenticated"]).map(str::to_owned).collect(),
        ..UserInfo::default()
    })
}
