//! The HTTPS request to a webhook. Each has a CA of its own, and a Service is reached at another
//! address than its name, so the shared client and its pool do not fit.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::rt::TokioIo;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use serde_json::Value;
use tokio::net::TcpStream;
use url::{Position, Url};

use crate::Server;

const ANSWER_BYTES_MAX: usize = 8 << 20;

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

impl Server {
    /// Posts JSON to the webhook of a `clientConfig`, and returns the JSON of the answer.
    pub(super) async fn post_to_webhook(&self, config: &Value, body: &Value) -> Outcome<Value> {
        let (url, host) = self.locate(config)?;
        let tls = isopod_tls::client(roots(config)?, None)?;
        let port = url.port().unwrap_or(443);
        let addresses: Vec<_> = isopod_http::lookup(&host)
            .await?
            .into_iter()
            .map(|ip| SocketAddr::new(ip, port))
            .collect();
        let stream = TcpStream::connect(&addresses[..])
            .await
            .map_err(|error| format!("Post \"{url}\": {error}"))?;
        stream.set_nodelay(true)?;
        let name = ServerName::try_from(bare_host(&url))?;
        let stream = tokio_rustls::TlsConnector::from(Arc::new(tls)).connect(name, stream).await?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        let request = http::Request::post(url.path())
            .header("host", &url[Position::BeforeHost..Position::AfterPort])
            .header("content-type", "application/json")
            .header("accept", "application/json")
            .body(Full::new(bytes::Bytes::from(body.to_string())))?;
        // The connection ends when the sender is dropped with this future.
        let exchange = async move {
            let response = sender.send_request(request).await?;
            if !response.status().is_success() {
                return Err(format!("the server answered {}", response.status()).into());
            }
            Ok(serde_json::from_slice(
                &Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect().await?.to_bytes(),
            )?)
        };
        tokio::join!(exchange, connection).0
    }

    /// Returns a webhook's URL, and the host to connect to.
    fn locate(&self, config: &Value) -> Outcome<(Url, String)> {
        if let Some(url) = config["url"].as_str() {
            let url = Url::parse(url)?;
            let host = bare_host(&url);
            return Ok((url, host));
        }
        let [namespace, name, path] = ["namespace", "name", "path"]
            .map(|field| config["service"][field].as_str().unwrap_or_default());
        let service = self.storage.get(&self.registry.builtin("Service").key(namespace, name));
        let spec =
            service.ok_or_else(|| format!("service {name:?} not found"))?.parse()["spec"].take();
        let host = spec["clusterIP"]
            .as_str()
            .or(spec["externalName"].as_str())
            .filter(|host| *host != "None");
        let port = config["service"]["port"].as_u64().unwrap_or(443);
        let mut url = Url::parse(&format!("https://{name}.{namespace}.svc:{port}"))?;
        url.set_path(path);
        Ok((url, host.ok_or("cannot route to service with ClusterIP \"None\"")?.into()))
    }
}

fn bare_host(url: &Url) -> String {
    url.host_str().unwrap_or_default().trim_matches(['[', ']']).into()
}

fn roots(config: &Value) -> Outcome<RootCertStore> {
    let Some(bundle) = config["caBundle"].as_str() else { return Ok(isopod_tls::system_roots()) };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(
        CertificateDer::pem_slice_iter(&BASE64_STANDARD.decode(bundle)?).flatten(),
    );
    if roots.is_empty() {
        return Err("the caBundle has no certificate in PEM format".into());
    }
    Ok(roots)
}
