//! Finds the leading master, and makes calls to it.

use std::path::Path;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};
use isopod_command::{Flag, Parsed, text};
use isopod_kube_client::{Client, Config, ConfigError, Key, Object, Resource};
use serde_json::{Value, json};

pub(crate) const FLAGS: &[Flag] = &[
    text("context", ' ', "Context of the kubeconfig to use"),
    text(
        "kubeconfig",
        ' ',
        "Path of the kubeconfig (default: $KUBECONFIG, ~/.kube/config, or the local server's)",
    ),
    text(
        "master",
        ' ',
        "URL of the master (default: $MESOS_MASTER, or the one that the cluster names)",
    ),
    text("token-file", ' ', "File with a Kubernetes token to authenticate with"),
];

const DEFAULT_URL: &str = "http://127.0.0.1:5050";

pub(crate) struct Connection {
    /// The Kubernetes API, or the reason why there is none.
    pub(crate) cluster: Result<(Client, Config), ConfigError>,
    given_url: Option<String>,
    token: Option<String>,
    url: String,
    transport: Transport,
}

enum Transport {
    Plain(Box<isopod_http::Client>),
    /// The master has a certificate of the cluster's CA, and accepts the kubeconfig's credentials.
    Tls(Client),
}

/// A response that is being read.
pub(crate) enum Body {
    Plain(isopod_http::ResponseBody),
    Tls(isopod_kube_client::Body),
}

/// A response that is not a success.
#[derive(Debug)]
pub(crate) struct Refused(pub(crate) StatusCode, pub(crate) String);

impl std::fmt::Display for Refused {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.1)
    }
}

impl std::error::Error for Refused {}

impl Connection {
    pub(crate) async fn open(flags: &Parsed) -> Result<Self> {
        let config = Config::load(flags.get("kubeconfig").map(Path::new), flags.get("context"));
        let cluster =
            match config.and_then(|config| Ok((Client::new(&config, "isopod-offers")?, config))) {
                Err(error) if flags.given("kubeconfig") || flags.given("context") => {
                    return Err(error.into());
                }
                cluster => cluster,
            };
        let given = flags.get("master").map(str::to_owned).or(std::env::var("MESOS_MASTER").ok());
        let given_url =
            given.map(|url| if url.contains("://") { url } else { format!("http://{url}") });
        let token = flags.get("token-file").map(|path| {
            isopod_base::text::read(path).with_context(|| format!("cannot read {path}"))
        });
        Self::to(cluster, given_url, token.transpose()?).await
    }

    /// Connects to the master at `given_url`, or else to the cluster's.
    pub(crate) async fn to(
        cluster: Result<(Client, Config), ConfigError>,
        given_url: Option<String>,
        token: Option<String>,
    ) -> Result<Self> {
        let transport =
            Transport::Plain(Box::new(isopod_http::Client::new(&isopod_http::Options::default())?));
        let mut connection = Self { cluster, given_url, token, url: String::new(), transport };
        connection.find_leader().await?;
        Ok(connection)
    }

    /// Uses the given URL, or the one in the masters' Lease.
    pub(crate) async fn find_leader(&mut self) -> Result<()> {
        let mut url = self.given_url.clone();
        if let (None, Ok((client, _))) = (&url, &self.cluster) {
            match client.find(&Resource::LEASES, &Key::new("kube-system", "isopod-offers")).await {
                Ok(None) => bail!(
                    "this cluster has no Mesos master; start isopod server with --offers-listen 127.0.0.1:5050"
                ),
                Ok(Some(lease)) => {
                    url = lease["spec"]["holderIdentity"]
                        .text()
                        .rsplit_once('@')
                        .map(|(_, url)| url.into())
                }
                Err(_) if !self.url.is_empty() => return Ok(()),
                Err(error) => {
                    return Err(error).context("cannot find the master; name it with --master");
                }
            }
        }
        self.use_url(url.as_deref().unwrap_or(DEFAULT_URL))
    }

    fn use_url(&mut self, url: &str) -> Result<()> {
        self.url = url.trim_end_matches('/').to_owned();
        if url.starts_with("https://") {
            let known = self.cluster.as_ref().map(|(_, config)| config.clone()).unwrap_or_default();
            let mut config = Config { server: self.url.clone(), tls_server_name: None, ..known };
            if self.token.is_some() {
                config.token = None;
                config.token_file = None;
                config.identity = None;
            }
            self.transport = Transport::Tls(Client::new(&config, "isopod-offers")?);
        }
        Ok(())
    }

    /// Makes a call, at the leader if a standby names it.
    pub(crate) async fn post(
        &mut self,
        path: &str,
        stream: Option<&str>,
        call: &Value,
    ) -> Result<(HeaderMap, Body)> {
        let mut headers = HeaderMap::new();
        headers.insert("content-type", "application/json".parse()?);
        headers.extend(
            stream
                .map(str::parse)
                .transpose()?
                .map(|id| (http::HeaderName::from_static("mesos-stream-id"), id)),
        );
        if let Some(token) = &self.token {
            headers.insert("authorization", format!("Bearer {}", token.trim()).parse()?);
        }
        let result = self.attempt(path, headers.clone(), call).await;
        let Some(Refused(StatusCode::TEMPORARY_REDIRECT, text)) =
            result.as_ref().err().and_then(|error| error.downcast_ref())
        else {
            return result;
        };
        self.use_url(text.rsplit(' ').next().unwrap_or_default())?;
        self.attempt(path, headers, call).await
    }

    async fn attempt(
        &self,
        path: &str,
        headers: HeaderMap,
        call: &Value,
    ) -> Result<(HeaderMap, Body)> {
        let unreachable = || {
            format!(
                "cannot reach the Mesos master at {}; does isopod server run with --offers-listen?",
                self.url
            )
        };
        match &self.transport {
            Transport::Plain(client) => {
                let mut request =
                    isopod_http::Request::new(Method::POST, &format!("{}{path}", self.url))?
                        .body(call.to_string());
                request.headers = headers;
                let mut response = client.send(&request).await.with_context(unreachable)?;
                if !response.status.is_success() {
                    let text = response.body.read_beginning(4096).await;
                    bail!(Refused(
                        response.status,
                        format!("{}: {}", response.status, String::from_utf8_lossy(&text))
                    ));
                }
                Ok((response.headers, Body::Plain(response.body)))
            }
            Transport::Tls(client) => match client
                .request(Method::POST, path, headers, call.to_string().into())
                .await
            {
                Ok(response) => Ok((response.headers().clone(), Body::Tls(response.into_body()))),
                Err(error) => match StatusCode::from_u16(error.code() as u16) {
                    Ok(code) => bail!(Refused(code, error.to_string())),
                    Err(_) => Err(error).with_context(unreachable),
                },
            },
        }
    }

    /// Makes an operator's call, and returns the part of the response that is named after its type.
    pub(crate) async fn operate(&mut self, kind: &str, body: Value) -> Result<Value> {
        let field = kind.to_lowercase();
        let (_, mut response) =
            self.post("/api/v1", None, &json!({"type": kind, &field: body})).await?;
        let mut bytes = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            bytes.extend(chunk);
        }
        Ok(if bytes.is_empty() {
            Value::Null
        } else {
            serde_json::from_slice::<Value>(&bytes)?[field].clone()
        })
    }
}

impl Body {
    pub(crate) async fn chunk(&mut self) -> Result<Option<Bytes>> {
        Ok(match self {
            Self::Plain(body) => body.chunk().await?,
            Self::Tls(body) => body.chunk().await?,
        })
    }
}
