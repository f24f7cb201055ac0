//! HTTPS requests to webhooks, extension servers and identity providers. Each has a CA of its own,
//! and a Service is reached at another address than its name, so the shared client does not fit.

mod pool;

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use isopod_http::RequestError;
use isopod_tls::Identity;
use isopod_yaml::lenient::{items, text};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore};
use serde_json::Value;
use url::{Position, Url};

use self::pool::{Destination, Pool};
use crate::objects::Objects;

const ANSWER_BYTES_MAX: usize = 32 << 20;

type Result<T> = std::result::Result<T, OutboundError>;

/// A request to another server that got no usable answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OutboundError {
    #[error("service {0:?} not found")]
    ServiceNotFound(String),
    #[error("cannot route to service with ClusterIP \"None\"")]
    Headless,
    #[error(transparent)]
    Url(#[from] url::ParseError),
    #[error(transparent)]
    ServerName(#[from] rustls::pki_types::InvalidDnsNameError),
    #[error(transparent)]
    BundleEncoding(#[from] base64::DecodeError),
    #[error("the caBundle has no certificate in PEM format")]
    EmptyBundle,
    #[error(transparent)]
    Tls(#[from] isopod_tls::TlsError),
    #[error(transparent)]
    Request(#[from] http::Error),
    #[error(transparent)]
    Header(#[from] http::header::ToStrError),
    #[error(transparent)]
    Lookup(#[from] isopod_http::LookupError),
    #[error("{method} \"{url}\": {source}")]
    Connect { method: http::Method, url: String, source: std::io::Error },
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Http(#[from] hyper::Error),
    #[error("context deadline exceeded")]
    Timeout(#[from] tokio::time::error::Elapsed),
    #[error("Post \"{0}\": context deadline exceeded")]
    WebhookTimeout(Url),
    #[error("the server answered {0}")]
    Status(http::StatusCode),
    #[error(transparent)]
    Body(Box<dyn std::error::Error + Send + Sync>),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("unexpected upgrade")]
    UnexpectedUpgrade,
    #[error("the provider calls itself {0}")]
    OtherIssuer(String),
}

/// A server to connect to.
pub(crate) struct Target {
    /// The URL, whose host the certificate must name.
    pub(crate) url: Url,
    /// The host and the port of the connection.
    address: (String, u16),
    tls: Arc<ClientConfig>,
}

impl Target {
    pub(crate) fn new(url: &str, tls: ClientConfig) -> Result<Self> {
        let url = Url::parse(url)?;
        Ok(Self {
            address: (bare_host(&url), url.port_or_known_default().unwrap_or(443)),
            url,
            tls: tls.into(),
        })
    }

    /// Sends a request on a new HTTP/1.1 connection, which may be upgraded.
    pub(crate) async fn send(
        &self,
        mut request: http::Request<Full<Bytes>>,
    ) -> Result<http::Response<Incoming>> {
        let stream = self.connect(request.method()).await?;
        self.set_host(&mut request)?;
        Ok(isopod_http::http1::exchange(stream, request).await?)
    }

    /// Opens a connection. `method` is only for the error.
    async fn connect(&self, method: &http::Method) -> Result<isopod_streams::Connection> {
        let (host, port) = &self.address;
        let stream = isopod_http::connect(host, *port).await.map_err(|error| {
            let source = match error {
                RequestError::Lookup(error) => return error.into(),
                RequestError::Dial { source, .. } => source.0,
                other => std::io::Error::other(other),
            };
            OutboundError::Connect { method: method.clone(), url: self.url.to_string(), source }
        })?;
        let mut stream: isopod_streams::Connection = Box::new(stream);
        if self.url.scheme() != "http" {
            let name = ServerName::try_from(bare_host(&self.url))?;
            let connector = tokio_rustls::TlsConnector::from(Arc::clone(&self.tls));
            stream = Box::new(connector.connect(name, stream).await?);
        }
        Ok(stream)
    }

    fn set_host(&self, request: &mut http::Request<Full<Bytes>>) -> Result<()> {
        let host = self.url[Position::BeforeHost..Position::AfterPort].parse();
        request.headers_mut().insert("host", host.map_err(http::Error::from)?);
        Ok(())
    }

    /// Sends a request, and returns the JSON of a successful answer.
    pub(crate) async fn json(&self, request: http::request::Builder, body: Bytes) -> Result<Value> {
        read_json(self.send(json_request(request, body)?).await?).await
    }
}

fn json_request(
    request: http::request::Builder,
    body: Bytes,
) -> Result<http::Request<Full<Bytes>>> {
    let request =
        request.header("content-type", "application/json").header("accept", "application/json");
    Ok(request.body(Full::new(body))?)
}

async fn read_json(response: http::Response<Incoming>) -> Result<Value> {
    if !response.status().is_success() {
        return Err(OutboundError::Status(response.status()));
    }
    let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect().await;
    let body = body.map_err(OutboundError::Body)?;
    Ok(serde_json::from_slice(&body.to_bytes())?)
}

/// Finds the addresses behind Services, and calls webhooks there.
#[derive(Clone)]
pub(crate) struct ServiceResolver {
    objects: Objects,
    /// This server's address, whose endpoints are preferred.
    own_address: IpAddr,
    connections: Arc<Pool>,
}

impl ServiceResolver {
    pub(crate) fn new(objects: Objects, own_address: IpAddr) -> Self {
        Self { objects, own_address, connections: Arc::default() }
    }

    /// Posts JSON to the webhook of a `clientConfig`, and returns the JSON of the answer.
    pub(crate) async fn post_to_webhook(
        &self,
        config: &Value,
        body: &Value,
        limit: Duration,
    ) -> Result<Value> {
        let tls = isopod_tls::client(bundle_roots(config)?, None)?;
        let target = match config["url"].as_str() {
            Some(url) => Target::new(url, tls)?,
            None => self.service_target(&config["service"], tls)?,
        };

        let mut url = target.url.clone();
        url.set_query(Some(&format!("timeout={}s", limit.as_secs())));
        let path = &url[Position::BeforePath..Position::AfterQuery];
        let request = json_request(http::Request::post(path), body.to_string().into())?;
        let destination = Destination {
            address: target.address.clone(),
            server_name: bare_host(&target.url),
            ca_bundle: text(&config["caBundle"]).to_owned(),
        };
        let answer = tokio::time::timeout(limit, self.call(&target, destination, request)).await;
        answer.map_err(|_| OutboundError::WebhookTimeout(url))?
    }

    /// Sends a request on an idle connection, or else on a new one, and keeps that for the next.
    async fn call(
        &self,
        target: &Target,
        destination: Destination,
        mut request: http::Request<Full<Bytes>>,
    ) -> Result<Value> {
        target.set_host(&mut request)?;

        // A server may close an idle connection just as a request arrives. Repeating the request is
        // safe, since a webhook is also called again whenever a write meets a conflict.
        let mut exchange = None;
        if let Some(mut sender) = self.connections.take(&destination) {
            let response = sender.send_request(request.clone()).await;
            exchange = response.ok().map(|response| (sender, response));
        }
        let (sender, response) = match exchange {
            Some(exchange) => exchange,
            None => {
                let stream = target.connect(request.method()).await?;
                let mut sender = isopod_http::http1::handshake(stream).await?;
                let response = sender.send_request(request).await?;
                (sender, response)
            }
        };

        let answer = read_json(response).await?;
        self.connections.put(destination, sender);
        Ok(answer)
    }

    /// Returns the target for a ServiceReference: a ready endpoint, which needs no Service proxy
    /// on this host, or else the Service's own address.
    pub(crate) fn service_target(&self, reference: &Value, tls: ClientConfig) -> Result<Target> {
        let [namespace, name, path] =
            ["namespace", "name", "path"].map(|field| text(&reference[field]));
        let service = self.objects.find("Service", namespace, name);
        let service = service.ok_or_else(|| OutboundError::ServiceNotFound(name.into()))?;
        let spec = &service.value()["spec"];
        let port = reference["port"].as_u64().unwrap_or(443);
        let mut target = Target::new(&format!("https://{name}.{namespace}.svc:{port}"), tls)?;
        target.url.set_path(path);
        let mut endpoints = self.ready_endpoints(service.value(), port);

        // An endpoint on this machine is up when this server is, whatever became of the others.
        let own = self.own_address.to_string();
        if endpoints.iter().any(|(host, _)| *host == own) {
            endpoints.retain(|(host, _)| *host == own);
        }

        if endpoints.is_empty() {
            let host = spec["clusterIP"]
                .as_str()
                .or(spec["externalName"].as_str())
                .filter(|host| *host != "None");
            target.address.0 = host.ok_or(OutboundError::Headless)?.into();
        } else {
            let index = usize::from_le_bytes(isopod_base::id::random_bytes()) % endpoints.len();
            target.address = endpoints.swap_remove(index);
        }
        Ok(target)
    }

    /// Returns the addresses behind a port of a Service, from its EndpointSlices.
    pub(crate) fn ready_endpoints(&self, service: &Value, port: u64) -> Vec<(String, u16)> {
        let Some(port) = items(&service["spec"]["ports"]).iter().find(|own| own["port"] == port)
        else {
            return Vec::new();
        };
        let [namespace, name] =
            ["namespace", "name"].map(|field| text(&service["metadata"][field]));
        let mut found = Vec::new();

        for slice in self.objects.all("EndpointSlice", namespace) {
            if slice.label("kubernetes.io/service-name") != Some(name) {
                continue;
            }
            let slice = slice.parse();
            let own =
                items(&slice["ports"]).iter().find(|own| text(&own["name"]) == text(&port["name"]));
            let Some(number) = own.and_then(|own| own["port"].as_u64()) else { continue };
            let ready = items(&slice["endpoints"])
                .iter()
                .filter(|endpoint| endpoint["conditions"]["ready"] != false);
            found.extend(
                ready.map(|endpoint| (text(&endpoint["addresses"][0]).to_owned(), number as u16)),
            );
        }
        found
    }
}

fn bare_host(url: &Url) -> String {
    url.host_str().unwrap_or_default().trim_matches(['[', ']']).into()
}

/// The certificate and the key that this server presents to others, if it has any.
pub(crate) struct ClientIdentity {
    files: Option<(PathBuf, PathBuf)>,
    /// The last pair that matched. A renewal replaces one file after the other.
    matching: Mutex<Option<Identity>>,
}

impl ClientIdentity {
    pub(crate) fn new(files: Option<(PathBuf, PathBuf)>) -> Self {
        Self { files, matching: Mutex::default() }
    }

    /// Reads the files, so that a renewal takes effect.
    pub(crate) fn read(&self) -> Result<Option<Identity>> {
        let Some((certificate, key)) = &self.files else { return Ok(None) };
        let copy = |it: &Identity| Identity { chain: it.chain.clone(), key: it.key.clone_key() };

        let newest = isopod_tls::read_identity(certificate, key)?;
        let Identity { chain, key } = copy(&newest);
        let does_match = CertifiedKey::from_der(chain, key, &isopod_tls::provider()).is_ok();
        let mut matching = isopod_base::lock(&self.matching);
        if does_match {
            *matching = Some(copy(&newest));
        }
        Ok(Some(matching.as_ref().map_or(newest, copy)))
    }
}

/// Returns the CAs in an object's `caBundle`, or the system's.
pub(crate) fn bundle_roots(config: &Value) -> Result<RootCertStore> {
    roots(&BASE64_STANDARD.decode(text(&config["caBundle"]))?)
}

/// Returns the CAs in a PEM text, or the system's if it is empty.
pub(crate) fn roots(pem: &[u8]) -> Result<RootCertStore> {
    if pem.is_empty() {
        return Ok(isopod_tls::system_roots());
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem).flatten());
    if roots.is_empty() {
        return Err(OutboundError::EmptyBundle);
    }
    Ok(roots)
}
