//! A small client of the Kubernetes API. Its credentials stay in memory.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use http::{Method, Request, Uri};
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioIo;
use isopod_command::{Flag, Parsed, text};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use serde_json::Value;
use tokio_rustls::TlsConnector;

use crate::kubeconfig::{self, Access};

const TIMEOUT: Duration = Duration::from_secs(90);

pub(crate) const FLAGS: &[Flag] = &[
    text("context", ' ', "Context of the kubeconfig to use"),
    text(
        "kubeconfig",
        ' ',
        "Path of the kubeconfig (default: $KUBECONFIG, ~/.kube/config, or the local server's)",
    ),
    text("namespace", 'n', "Namespace of the object"),
];

pub(crate) struct Client {
    access: Access,
    connector: TlsConnector,
    runtime: tokio::runtime::Runtime,
}

/// An object's place in the API.
pub(crate) struct Target {
    /// The path of its collection.
    pub(crate) collection: String,
    pub(crate) path: String,
    /// `deployment/web`.
    pub(crate) label: String,
}

impl Client {
    pub(crate) fn from_flags(flags: &Parsed) -> Result<Self> {
        let mut access = kubeconfig::read(flags.get("kubeconfig"), flags.get("context"))?;
        if let Some(namespace) = flags.get("namespace") {
            access.namespace = namespace.into();
        }
        let certificates =
            |pem: &[u8]| CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
        let mut roots = if access.ca.is_some() {
            rustls::RootCertStore::empty()
        } else {
            isopod_tls::system_roots()
        };
        roots.add_parsable_certificates(certificates(access.ca.as_deref().unwrap_or_default())?);
        let identity = match &access.identity {
            Some((chain, key)) => Some(isopod_tls::Identity {
                chain: certificates(chain)?,
                key: PrivateKeyDer::from_pem_slice(key)?,
            }),
            None => None,
        };
        let connector = Arc::new(isopod_tls::client(roots, identity)?).into();
        Ok(Self {
            access,
            connector,
            runtime: tokio::runtime::Builder::new_current_thread().enable_all().build()?,
        })
    }

    pub(crate) fn get(&self, path: &str) -> Result<Value> {
        self.send(Method::GET, path, &Value::Null)
    }

    /// Sends a request, and turns a failure's Status into an error.
    pub(crate) fn send(&self, method: Method, path: &str, body: &Value) -> Result<Value> {
        let exchange =
            async { tokio::time::timeout(TIMEOUT, self.exchange(method, path, body)).await? };
        let (code, answer) = self
            .runtime
            .block_on(exchange)
            .with_context(|| format!("cannot reach {}", self.access.server))?;
        ensure!(
            code.is_success(),
            "{}",
            answer["message"].as_str().map_or_else(|| code.to_string(), str::to_owned)
        );
        Ok(answer)
    }

    async fn exchange(
        &self,
        method: Method,
        path: &str,
        body: &Value,
    ) -> Result<(http::StatusCode, Value)> {
        let uri: Uri = format!("{}{path}", self.access.server).parse()?;
        let authority = uri
            .authority()
            .filter(|_| uri.scheme_str() == Some("https"))
            .context("the URL must begin with https://")?;
        let host = authority.host().trim_matches(['[', ']']);
        let port = authority.port_u16().unwrap_or(443);
        let addresses = isopod_http::lookup(host).await?.into_iter();
        let addresses: Vec<_> = addresses.map(|ip| std::net::SocketAddr::new(ip, port)).collect();
        let stream = tokio::net::TcpStream::connect(&addresses[..]).await?;
        let stream = self.connector.connect(ServerName::try_from(host.to_owned())?, stream).await?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        let mut request = Request::builder()
            .method(method)
            .uri(uri.path_and_query().map_or("/", |path| path.as_str()))
            .header("host", authority.as_str())
            .header("user-agent", "isopod-undo")
            .header("content-type", "application/json")
            .header("accept", "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,application/json");
        if let Some(token) = &self.access.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let response =
            sender.send_request(request.body(Full::new(bytes::Bytes::from(body)))?).await?;
        let (code, bytes) = (response.status(), response.into_body().collect().await?.to_bytes());
        Ok((code, serde_json::from_slice(&bytes).unwrap_or_default()))
    }

    /// Resolves `KIND/NAME` or `KIND NAME`, where KIND is any name that kubectl accepts.
    pub(crate) fn target(&self, operands: &[String]) -> Result<Target> {
        let joined = operands.join("/");
        let (kind, name) =
            joined.split_once('/').context("expected KIND/NAME, such as deployment/web")?;
        let kind = kind.to_lowercase();
        let (wanted, wanted_group) =
            kind.split_once('.').map_or((kind.as_str(), None), |(name, group)| (name, Some(group)));
        for root in ["api", "apis"] {
            for group in items(&self.get(&format!("/{root}"))?["items"]) {
                let (group_name, version) =
                    (group["metadata"]["name"].as_str().unwrap_or_default(), &group["versions"][0]);
                let is_wanted = |resource: &&Value| {
                    [&resource["resource"], &resource["singularResource"]]
                        .into_iter()
                        .chain(items(&resource["shortNames"]))
                        .any(|name| name == wanted)
                };
                let found = items(&version["resources"]).iter().find(is_wanted);
                let Some(resource) =
                    found.filter(|_| wanted_group.is_none_or(|wanted| wanted == group_name))
                else {
                    continue;
                };
                let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
                let mut segments = vec![root.into(), group_name.into(), text(&version["version"])];
                if resource["scope"] == "Namespaced" {
                    segments.extend(["namespaces".into(), escape(&self.access.namespace)]);
                }
                segments.push(text(&resource["resource"]));
                segments.retain(|segment| !segment.is_empty());
                let collection = format!("/{}", segments.join("/"));
                let label = format!("{}/{name}", text(&resource["singularResource"]));
                return Ok(Target {
                    path: format!("{collection}/{}", escape(name)),
                    collection,
                    label,
                });
            }
        }
        bail!("the server doesn't have a resource type {kind:?}")
    }
}

pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn escape(segment: &str) -> String {
    let escape = |byte: u8| match byte {
        b'-' | b'.' | b':' => char::from(byte).to_string(),
        _ if byte.is_ascii_alphanumeric() => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    segment.bytes().map(escape).collect()
}
