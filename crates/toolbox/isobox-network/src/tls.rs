//! Connections with or without TLS. Certificates are checked against the authorities that the
//! system keeps in a file.

mod algorithms;

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use isobox_applet::{Context, Error, Result, errno_text};
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

/// The paths at which distributions keep the CA bundle.
const BUNDLES: &[&str] = &[
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/ssl/cert.pem",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
];

/// Whose certificates are good.
#[derive(Debug, Clone, Default)]
pub(crate) struct Trust {
    /// Anybody's.
    pub(crate) all: bool,
    /// Those of the authorities in this file, instead of the system's.
    pub(crate) authorities: Option<PathBuf>,
}

impl Trust {
    /// The system's, or what `SSL_CERT_FILE` names.
    pub(crate) fn of_system(cx: &Context<'_>) -> Self {
        let authorities = cx.variables.get("SSL_CERT_FILE").map(PathBuf::from);
        Self { all: false, authorities }
    }

    fn settings(&self) -> Result<ClientConfig> {
        Ok(ClientConfig::builder_with_provider(algorithms::provider())
            .with_safe_default_protocol_versions()
            .expect("there are algorithms for all versions")
            .dangerous()
            .with_custom_certificate_verifier(self.verifier()?)
            .with_no_client_auth())
    }

    fn verifier(&self) -> Result<Arc<dyn ServerCertVerifier>> {
        let provider = algorithms::provider();
        if self.all {
            return Ok(Arc::new(isopod_tls::CheckedCertificate::any(provider)));
        }
        let found = match &self.authorities {
            Some(file) => Some(file.as_path()),
            None => BUNDLES.iter().map(Path::new).find(|file| file.exists()),
        };
        let file = found.ok_or_else(|| {
            Error::message(
                "no CA certificates found: install ca-certificates, set SSL_CERT_FILE, or use --no-check-certificate",
            )
        })?;
        let known = isopod_tls::read_certificates(file).map_err(unusable)?;
        let mut roots = RootCertStore::empty();
        // One certificate of a system's list that is odd does not make the others unusable.
        roots.add_parsable_certificates(known);
        isopod_tls::trusting(roots, provider).map_err(|error| {
            Error::doing("can't load CA certificates from", file, io::Error::other(error))
        })
    }
}

fn unusable(error: isopod_tls::TlsError) -> Error {
    let source = std::error::Error::source(&error);
    let why = source.map(|source| match source.downcast_ref::<io::Error>() {
        Some(error) => format!(": {}", errno_text(error)),
        None => format!(": {source}"),
    });
    let why = why.unwrap_or_default();
    Error::message(format!("{error}{why}"))
}

/// The reason that a handshake failed. The most frequent reasons have names that only engineers
/// know.
fn reason(error: &io::Error) -> String {
    use rustls::{CertificateError, Error};
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::Other(_),
        )) => "the certificate is not signed by a trusted CA".to_owned(),
        Some(other) => other.to_string(),
        None => errno_text(error),
    }
}

/// A connection.
pub(crate) enum Stream {
    Plain(TcpStream),
    Secure(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Stream {
    /// Shakes hands with the server `host`.
    pub(crate) fn secure(mut socket: TcpStream, host: &str, trust: &Trust) -> Result<Self> {
        let settings = Arc::new(trust.settings()?);
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
            .map_err(|_| Error::message(format!("'{host}' is not a valid TLS server name")))?;
        let refused =
            |why: String| Error::message(format!("TLS handshake with {host} failed: {why}"));
        let mut session =
            ClientConnection::new(settings, name).map_err(|error| refused(error.to_string()))?;
        while session.is_handshaking() {
            session.complete_io(&mut socket).map_err(|error| refused(reason(&error)))?;
        }
        Ok(Self::Secure(Box::new(StreamOwned::new(session, socket))))
    }

    pub(crate) fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Secure(stream) => &stream.sock,
        }
    }
}

impl Read for Stream {
    fn read(&mut self, target: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.read(target),
            Self::Secure(stream) => stream.read(target),
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write(bytes),
            Self::Secure(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.flush(),
            Self::Secure(stream) => stream.flush(),
        }
    }
}
