//! TLS between members. Files are read again when they have changed, so that a certificate is
//! replaced without a restart.

use std::path::PathBuf;
use std::sync::Arc;

use isopod_tls::{ClientAuthorities, Followed, Identity, Policy, TlsError};
use rustls::{ClientConfig, RootCertStore, ServerConfig};

/// A member's certificate, key and trusted CAs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TlsFiles {
    /// Its certificate, for both sides of a connection.
    pub certificate: PathBuf,
    /// The certificate's key.
    pub key: PathBuf,
    /// Authorities of the other members; the system's without.
    pub authorities: Option<PathBuf>,
    /// Whether who connects must show a certificate of the authorities.
    pub required: bool,
    /// Certificates that the authorities took back.
    pub revoked: Option<PathBuf>,
}

/// Further settings of TLS between members.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TlsOptions {
    /// Versions, cipher suites and the names that members may have.
    pub policy: Policy,
    /// Files of another certificate and key for connections that this member opens.
    pub client_certificate: Option<(PathBuf, PathBuf)>,
    /// Whether a connecting peer's address must be in its certificate's SAN. Members whose
    /// addresses may change leave this off.
    pub verifies_client_san: bool,
}

/// TLS of one member.
#[derive(Debug)]
pub struct PeerTls(Followed<Sides>);

/// Settings for those who connect, and for connecting.
#[derive(Debug, Clone)]
struct Sides {
    server: Option<ServerSide>,
    client: Arc<ClientConfig>,
}

/// Settings for accepting a connection.
#[derive(Debug, Clone)]
pub(crate) struct ServerSide {
    pub(crate) config: Arc<ServerConfig>,
    pub(crate) verifies_client_san: bool,
}

impl PeerTls {
    /// Reads the certificate, key and CAs from files.
    pub fn by_files(files: TlsFiles, options: TlsOptions) -> Result<Self, TlsError> {
        let TlsFiles { certificate, key, authorities, revoked, .. } = files.clone();
        let paths = [Some(certificate), Some(key), authorities, revoked].into_iter().flatten();
        let paths =
            paths.chain(options.client_certificate.clone().into_iter().flat_map(<[_; 2]>::from));

        let log_reload = |read: Result<(), TlsError>| match read {
            Ok(()) => tracing::info!("reloaded the peer TLS certificate"),
            Err(error) => {
                let error = isopod_base::chain(&error).to_string();
                tracing::warn!(
                    error,
                    "cannot reload the peer TLS certificate; keeping the old one"
                );
            }
        };
        Ok(Self(Followed::new(paths.collect(), move || read(&files, &options), log_reload)?))
    }

    /// Uses a self-signed certificate: connections are encrypted, and no peer is verified.
    pub fn unverified(identity: Identity, policy: &Policy) -> Result<Self, TlsError> {
        let config = Arc::new(isopod_tls::server_with(identity, None, policy)?);
        Ok(Self(Followed::fixed(Sides {
            server: Some(ServerSide { config, verifies_client_san: false }),
            client: Arc::new(isopod_tls::client_of_any_with(None, policy)?),
        })))
    }

    /// Uses no certificate. Peers can be reached by TLS if the system trusts them.
    pub fn without_certificate() -> Result<Self, TlsError> {
        let client = Arc::new(isopod_tls::client(isopod_tls::system_roots(), None)?);
        Ok(Self(Followed::fixed(Sides { server: None, client })))
    }

    pub(crate) fn server(&self) -> Option<ServerSide> {
        self.0.get().server
    }

    pub(crate) fn client(&self) -> Arc<ClientConfig> {
        self.0.get().client
    }
}

fn read(files: &TlsFiles, options: &TlsOptions) -> Result<Sides, TlsError> {
    let identity = || isopod_tls::read_identity(&files.certificate, &files.key);
    let roots = match &files.authorities {
        Some(path) => {
            let mut roots = RootCertStore::empty();
            isopod_tls::add_authorities(&mut roots, path)?;
            roots
        }
        None => isopod_tls::system_roots(),
    };

    let revoked = files.revoked.as_deref().map(isopod_tls::read_revocations).transpose()?;
    let clients = files
        .required
        .then(|| ClientAuthorities { roots: roots.clone(), revoked: revoked.unwrap_or_default() });
    let config = Arc::new(isopod_tls::server_with(identity()?, clients, &options.policy)?);
    let server = Some(ServerSide { config, verifies_client_san: options.verifies_client_san });

    let own = match &options.client_certificate {
        Some((certificate, key)) => isopod_tls::read_identity(certificate, key)?,
        None => identity()?,
    };
    let client = Arc::new(isopod_tls::client_with(roots, Some(own), &options.policy)?);
    Ok(Sides { server, client })
}
