//! The servers and the TLS settings of a client, which may follow a kubeconfig.

use std::sync::Arc;
use std::time::Duration;

use isopod_http::{RequestError, Scheme, Url};
use isopod_tls::{Followed, TlsError};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::Config;
use crate::error::TransportError;
use crate::kubeconfig::{self, Overrides};
use crate::token::BearerToken;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// One server.
pub(crate) struct Endpoint {
    /// The URL as configured, without a trailing slash.
    pub(crate) base: Arc<str>,
    pub(crate) url: Url,
    name: ServerName<'static>,
}

/// The protocols that a connection offers.
#[derive(Clone, Copy)]
pub(crate) enum Protocols {
    Http1,
    Any,
}

/// Opens connections with one certificate.
pub(crate) struct Dialer {
    /// At least one, the preferred one first.
    pub(crate) endpoints: Vec<Arc<Endpoint>>,
    /// For the checks of readiness, which a server with `anonymous-auth=false` refuses without it.
    pub(crate) token: BearerToken,
    http1: TlsConnector,
    any: TlsConnector,
}

impl Dialer {
    /// Returns a dialer that is replaced whenever the kubeconfig of `config.source` changes.
    pub(crate) fn following(config: &Config) -> Result<Followed<Arc<Self>>, TransportError> {
        let Some(source) = config.source.clone() else {
            return Ok(Followed::fixed(Arc::new(Self::new(config, &[])?)));
        };
        let config = config.clone();
        let paths = source.paths.clone();
        let read = move || -> Result<Self, TransportError> {
            let mut config = config.clone();
            // A kubeconfig that is gone, or names another cluster by now, has no say.
            let overrides = Overrides { context: Some(&source.context), ..Overrides::default() };
            let newest = kubeconfig::read(&source.paths, &overrides).ok();
            let newest = newest.and_then(|newest| newest.source);
            let newest = newest
                .filter(|file| file.cluster_id == source.cluster_id && config.ca == source.ca);
            let newest = newest.unwrap_or_else(|| source.clone());
            if config.ca == source.ca {
                config.ca = newest.ca;
            }
            if config.identity == source.identity {
                config.identity = newest.identity;
            }
            Self::new(&config, if config.server == source.server { &newest.urls } else { &[] })
        };
        let read = move || read().map(Arc::new).map_err(|error| TlsError::Settings(error.into()));
        Followed::new(paths, read, |_| {}).map_err(|error| match error {
            // Takes out what was wrapped above.
            TlsError::Settings(cause) => {
                cause.downcast().map_or_else(|other| TlsError::Settings(other).into(), |own| *own)
            }
            other => other.into(),
        })
    }

    fn new(config: &Config, urls: &[String]) -> Result<Self, TransportError> {
        let own = Some(&config.server).filter(|server| !urls.contains(server));
        let endpoints = own.into_iter().chain(urls).map(|url| Endpoint::new(url, config));
        let endpoints = endpoints.collect::<Result<_, _>>()?;
        let mut tls = tls_settings(config)?;
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        let http1 = Arc::new(tls.clone()).into();
        tls.alpn_protocols.insert(0, b"h2".to_vec());
        Ok(Self { endpoints, token: BearerToken::new(config), http1, any: Arc::new(tls).into() })
    }

    pub(crate) async fn connect(
        &self,
        endpoint: &Endpoint,
        protocols: Protocols,
    ) -> Result<TlsStream<TcpStream>, TransportError> {
        let connector = match protocols {
            Protocols::Http1 => &self.http1,
            Protocols::Any => &self.any,
        };
        let connect = async {
            let stream = isopod_http::connect(endpoint.url.host(), endpoint.url.port()).await;
            let stream = stream.map_err(|error| match error {
                RequestError::Lookup(error) => TransportError::Lookup(error),
                RequestError::Dial { source, .. } => TransportError::Io(source.0),
                other => TransportError::Io(std::io::Error::other(other)),
            })?;
            Ok(connector.connect(endpoint.name.clone(), stream).await?)
        };
        tokio::time::timeout(CONNECT_TIMEOUT, connect).await?
    }
}

impl Endpoint {
    fn new(base: &str, config: &Config) -> Result<Arc<Self>, TransportError> {
        let url = Url::parse(base)?;
        if url.scheme() != Scheme::Https {
            return Err(TransportError::NotHttps);
        }
        let name = config.tls_server_name.as_deref().unwrap_or(url.host()).to_owned();
        Ok(Arc::new(Self { base: base.into(), name: name.try_into()?, url }))
    }
}

fn tls_settings(config: &Config) -> Result<rustls::ClientConfig, TransportError> {
    let certificates =
        |pem: &[u8]| CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
    let identity = match &config.identity {
        Some((chain, key)) => Some(isopod_tls::Identity {
            chain: certificates(chain)?,
            key: PrivateKeyDer::from_pem_slice(key)?,
        }),
        None => None,
    };
    Ok(match &config.ca {
        _ if config.is_insecure => isopod_tls::client_of_any(identity)?,
        None => isopod_tls::client(isopod_tls::system_roots(), identity)?,
        Some(pem) => {
            let mut roots = rustls::RootCertStore::empty();
            roots.add_parsable_certificates(certificates(pem)?);
            isopod_tls::client(roots, identity)?
        }
    })
}
