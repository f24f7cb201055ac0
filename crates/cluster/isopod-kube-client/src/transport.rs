//! Connections to the server: shared HTTP/2 ones, and HTTP/1.1 for upgrades and older proxies.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, Uri};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use isopod_http::{Scheme, Url};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::{Config, Error};

/// Servers allow at least 100 streams, and watches hold theirs.
const STREAMS_PER_CONNECTION: usize = 90;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const PING_INTERVAL: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) type Cause = Box<dyn std::error::Error + Send + Sync>;

/// The stream of a connection after `101 Switching Protocols`.
pub type Upgraded = TokioIo<hyper::upgrade::Upgraded>;

/// The body of a response.
pub struct Body {
    incoming: Incoming,
    server: Arc<str>,
    /// Counts this stream against its connection.
    _load: Option<Arc<()>>,
}

impl Body {
    /// Returns the next bytes, or `None` at the end.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        while let Some(frame) = self.incoming.frame().await {
            let failed = |error: hyper::Error| Error::Transport {
                server: self.server.to_string(),
                source: error.into(),
            };
            if let Ok(data) = frame.map_err(failed)?.into_data() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    /// Reads the rest.
    pub async fn bytes(mut self) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        while let Some(chunk) = self.chunk().await? {
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes)
    }
}

#[derive(Clone)]
struct Shared {
    sender: http2::SendRequest<Full<Bytes>>,
    load: Arc<()>,
}

pub(crate) struct Transport {
    pub(crate) server: Arc<str>,
    url: Url,
    name: ServerName<'static>,
    http1: TlsConnector,
    http2: TlsConnector,
    shared: tokio::sync::Mutex<Vec<Shared>>,
}

impl Transport {
    pub(crate) fn new(config: &Config) -> Result<Self, Cause> {
        let url = Url::parse(&config.server)?;
        if url.scheme() != Scheme::Https {
            return Err("the server's URL must begin with https://".into());
        }
        let certificates =
            |pem: &[u8]| CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
        let identity = match &config.identity {
            Some((chain, key)) => Some(isopod_tls::Identity {
                chain: certificates(chain)?,
                key: PrivateKeyDer::from_pem_slice(key)?,
            }),
            None => None,
        };
        let mut tls = match &config.ca {
            _ if config.is_insecure => isopod_tls::client_of_any(identity)?,
            None => isopod_tls::client(isopod_tls::system_roots(), identity)?,
            Some(pem) => {
                let mut roots = rustls::RootCertStore::empty();
                roots.add_parsable_certificates(certificates(pem)?);
                isopod_tls::client(roots, identity)?
            }
        };
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        let http1 = Arc::new(tls.clone()).into();
        tls.alpn_protocols.insert(0, b"h2".to_vec());
        let name = config.tls_server_name.as_deref().unwrap_or(url.host()).to_owned();
        Ok(Self {
            server: config.server.as_str().into(),
            name: name.try_into()?,
            url,
            http1,
            http2: Arc::new(tls).into(),
            shared: tokio::sync::Mutex::default(),
        })
    }

    /// Sends a request whose URI is a path. One with an `Upgrade` header gets its own connection.
    pub(crate) async fn send(
        &self,
        mut request: Request<Full<Bytes>>,
    ) -> Result<Response<Body>, Cause> {
        let uri: Uri = format!("{}{}", self.server, request.uri()).parse()?;
        if request.headers().contains_key(http::header::UPGRADE) {
            return self.send_alone(self.connect(&self.http1).await?, request, &uri).await;
        }
        let mut all = self.shared.lock().await;
        all.retain(|shared| !shared.sender.is_closed());
        let has_room = |shared: &&Shared| Arc::strong_count(&shared.load) <= STREAMS_PER_CONNECTION;
        let mut shared = match all.iter().find(has_room) {
            Some(shared) => shared.clone(),
            None => {
                let stream = self.connect(&self.http2).await?;
                if stream.get_ref().1.alpn_protocol() != Some(b"h2") {
                    drop(all);
                    return self.send_alone(stream, request, &uri).await;
                }
                let shared = share(stream).await?;
                all.push(shared.clone());
                shared
            }
        };
        drop(all);
        *request.uri_mut() = uri;
        let response = shared.sender.send_request(request).await?;
        Ok(response.map(|incoming| self.body(incoming, Some(shared.load))))
    }

    async fn send_alone(
        &self,
        stream: TlsStream<TcpStream>,
        mut request: Request<Full<Bytes>>,
        uri: &Uri,
    ) -> Result<Response<Body>, Cause> {
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection.with_upgrades());
        *request.uri_mut() = uri.path_and_query().map_or("/", |path| path.as_str()).parse()?;
        request.headers_mut().insert(http::header::HOST, self.url.authority().parse()?);
        Ok(sender.send_request(request).await?.map(|incoming| self.body(incoming, None)))
    }

    fn body(&self, incoming: Incoming, load: Option<Arc<()>>) -> Body {
        Body { incoming, server: Arc::clone(&self.server), _load: load }
    }

    async fn connect(&self, connector: &TlsConnector) -> Result<TlsStream<TcpStream>, Cause> {
        let connect = async {
            let addresses = isopod_http::lookup(self.url.host()).await?.into_iter();
            let addresses: Vec<_> =
                addresses.map(|ip| SocketAddr::new(ip, self.url.port())).collect();
            let stream = TcpStream::connect(&addresses[..]).await?;
            stream.set_nodelay(true)?;
            Ok(connector.connect(self.name.clone(), stream).await?)
        };
        tokio::time::timeout(CONNECT_TIMEOUT, connect).await?
    }
}

async fn share(stream: TlsStream<TcpStream>) -> Result<Shared, Cause> {
    let (sender, connection) = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .handshake(TokioIo::new(stream))
        .await?;
    tokio::spawn(connection);
    Ok(Shared { sender, load: Arc::default() })
}
