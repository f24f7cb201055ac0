//! TLS for plugins that insist on it. The certificate from the handshake line is the only one trusted.

use std::sync::Arc;

use isopod_tls::CheckedCertificate;
use rustls::{CertificateError, ClientConfig, Error};

pub(crate) fn connector(pinned: Vec<u8>) -> Result<tokio_rustls::TlsConnector, Error> {
    let verifier = CheckedCertificate::new(Box::new(move |certificate, _, _, _| {
        if **certificate == *pinned { Ok(()) } else { Err(CertificateError::UnknownIssuer.into()) }
    }));
    let mut config = ClientConfig::builder_with_provider(isopod_tls::provider())
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config).into())
}
