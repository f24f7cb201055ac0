//! The server's TLS settings, and the identity in a client's certificate.
//!
//! As in kube-apiserver, the handshake accepts any certificate whose key the client holds. The
//! chain is verified afterwards, so that a bad one gets a 401 and may still use a token.

use std::path::Path;
use std::sync::Arc;

use isopod_base::Digest;
use isopod_base::times::Timestamp;
use isopod_http::listener::ServerTls;
use isopod_tls::{Followed, Policy, TlsError};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    DigitallySignedStruct, DistinguishedName, RootCertStore, ServerConfig, SignatureScheme,
};

/// The TLS settings of a listener.
#[derive(Debug, Clone)]
pub struct Tls {
    pub(crate) server: ServerTls,
    clients: Option<Arc<Followed<Arc<dyn ClientCertVerifier>>>>,
    proxies: Option<Arc<dyn ClientCertVerifier>>,
}

impl Tls {
    /// Reads the serving certificate and the CAs of client certificates. Both are read again when
    /// their files change.
    pub fn from_files(
        certificate: &Path,
        key: &Path,
        client_ca: Option<&Path>,
    ) -> Result<Self, TlsError> {
        let clients = client_ca.map(followed_verifier).transpose()?.map(Arc::new);
        let certificate = certificate.to_owned();
        let key = key.to_owned();
        let handshake = clients.clone();
        // The handshake names the CAs, and some clients send no certificate of another.
        let mut files = vec![certificate.clone(), key.clone()];
        files.extend(client_ca.map(Path::to_owned));
        let server = ServerTls::reloading(files, move || {
            let identity = isopod_tls::read_identity(&certificate, &key)?;
            let builder = ServerConfig::builder_with_provider(isopod_tls::provider());
            let builder = builder.with_safe_default_protocol_versions().map_err(settings)?;
            let builder = match &handshake {
                Some(inner) => builder.with_client_cert_verifier(Arc::new(ProofOfKey(inner.get()))),
                None => builder.with_no_client_auth(),
            };
            let mut config =
                builder.with_single_cert(identity.chain, identity.key).map_err(settings)?;
            config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
            Ok(config)
        })?;
        Ok(Self { server, clients, proxies: None })
    }

    /// Also recognizes the certificates of a front proxy.
    pub(crate) fn with_front_proxy(self, proxy: Option<&crate::FrontProxy>) -> Self {
        let proxies = proxy.filter(|proxy| !proxy.ca.is_empty()).and_then(|proxy| {
            let roots = crate::outbound::roots(proxy.ca.as_bytes()).ok()?;
            isopod_tls::client_verifier(roots.into(), &Policy::default()).ok()
        });
        Self { proxies, ..self }
    }

    /// Verifies the chain that a client presented in the handshake.
    pub(crate) fn identify(&self, chain: Option<&[CertificateDer<'_>]>) -> ClientCertificate {
        let Some([own, intermediates @ ..]) = chain else { return ClientCertificate::Absent };
        let clients = self.clients.as_ref().map(|clients| clients.get());
        let [is_user, is_proxy] = [&clients, &self.proxies].map(|verifier| {
            verifier.as_ref().is_some_and(|verifier| {
                verifier.verify_client_cert(own, intermediates, UnixTime::now()).is_ok()
            })
        });
        match Subject::of(own).filter(|_| is_user || is_proxy) {
            Some(subject) => ClientCertificate::Verified(Subject { is_user, is_proxy, ..subject }),
            None => ClientCertificate::Invalid,
        }
    }
}

fn followed_verifier(client_ca: &Path) -> Result<Followed<Arc<dyn ClientCertVerifier>>, TlsError> {
    let path = client_ca.to_owned();
    // The listener follows the same file, and logs its faults.
    Followed::new(vec![path.clone()], move || verifier(&path), |_| {})
}

fn verifier(client_ca: &Path) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let mut roots = RootCertStore::empty();
    isopod_tls::add_authorities(&mut roots, client_ca)?;
    isopod_tls::client_verifier(roots.into(), &Policy::default())
}

fn settings(error: impl std::error::Error + Send + Sync + 'static) -> TlsError {
    TlsError::Settings(Box::new(error))
}

/// The certificate of a connection's client.
#[derive(Debug)]
pub(crate) enum ClientCertificate {
    Absent,
    Invalid,
    Verified(Subject),
}

impl ClientCertificate {
    /// Returns the subject, unless the certificate is invalid or has expired since the handshake.
    pub(crate) fn subject(&self) -> Option<&Subject> {
        match self {
            Self::Verified(subject) if Timestamp::now().seconds() <= subject.not_after_s => {
                Some(subject)
            }
            _ => None,
        }
    }

    pub(crate) fn is_absent(&self) -> bool {
        matches!(self, Self::Absent)
    }
}

/// The user's name and groups in a certificate.
#[derive(Debug)]
pub(crate) struct Subject {
    pub(crate) common_name: String,
    pub(crate) organizations: Vec<String>,
    /// `X509SHA256=` and the certificate's fingerprint.
    pub(crate) credential_id: String,
    /// Whether the CA of clients signed it.
    pub(crate) is_user: bool,
    /// Whether the CA of front proxies signed it.
    pub(crate) is_proxy: bool,
    /// The alternative names that are DNS names.
    pub(crate) dns_names: Vec<String>,
    pub(crate) not_before_s: i64,
    pub(crate) not_after_s: i64,
}

impl Subject {
    /// Returns the time until the certificate expires.
    pub(crate) fn remaining_life(&self) -> std::time::Duration {
        let seconds = self.not_after_s.saturating_sub(Timestamp::now().seconds());
        std::time::Duration::from_secs(seconds.try_into().unwrap_or(0))
    }

    fn of(der: &[u8]) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let organizations = certificate.subject().iter_organization();
        let organizations =
            organizations.filter_map(|name| Some(name.as_str().ok()?.to_owned())).collect();

        let alternatives = certificate.subject_alternative_name().ok().flatten();
        let alternatives = alternatives.iter().flat_map(|names| &names.value.general_names);
        let dns_names = alternatives.filter_map(|name| match name {
            x509_parser::extensions::GeneralName::DNSName(name) => Some((*name).to_owned()),
            _ => None,
        });
        let dns_names = dns_names.collect();

        Some(Self {
            dns_names,
            not_before_s: certificate.validity().not_before.timestamp(),
            common_name: isopod_tls::common_name(der).filter(|name| !name.is_empty())?,
            organizations,
            credential_id: format!("X509SHA256={}", Digest::sha256(der).hex()),
            is_user: false,
            is_proxy: false,
            not_after_s: certificate.validity().not_after.timestamp(),
        })
    }
}

/// Checks the handshake's signatures, and leaves the chain to [`Tls::identify`].
#[derive(Debug)]
struct ProofOfKey(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for ProofOfKey {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
