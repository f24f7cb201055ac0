//! The port on which the controllers or the scheduler serve their metrics.
//!
//! As in Kubernetes, the certificate is self-signed, and the API server judges each bearer token.

use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::request::Parts;
use http::{Response, StatusCode};
use isopod_daemon::metrics::{self, Family, Registry, Text};
use isopod_http::listener::{Incoming, Listener, ServerTls};
use isopod_http::server::{self, Http};
use isopod_kube_client::{Client, Resource};
use isopod_tls::{Identity, Policy, Version};
use rustls::pki_types::PrivateKeyDer;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::InvalidArgument;

const CONNECTIONS: usize = 64;
/// Reviews use the controllers' seats on the API server, which strangers must not exhaust.
const REVIEWS_AT_ONCE: usize = 2;
const BIND_RETRY: Duration = Duration::from_secs(10);

static REQUESTS: Family =
    Family::new("rest_client_requests_total", "code host method", "Requests to the API server.");
static REQUEST_DURATION: Family = Family::new(
    "rest_client_request_duration_seconds",
    "host verb",
    "Time until the head of the API server's response.",
);

/// The flags of one component's port.
#[derive(Default)]
pub(super) struct PortOptions {
    address: Option<IpAddr>,
    port: Option<u16>,
    policy: Policy,
}

impl PortOptions {
    /// Applies a flag. Returns whether it is one of the port's.
    pub(super) fn apply(&mut self, name: &str, value: &str) -> Result<bool, InvalidArgument> {
        let invalid = |expected| InvalidArgument::Value(name.into(), expected);
        match name {
            "bind-address" => {
                self.address = Some(value.parse().map_err(|_| invalid("an IP address"))?);
            }
            "secure-port" => self.port = Some(value.parse().map_err(|_| invalid("a port"))?),
            "tls-cipher-suites" => {
                self.policy.cipher_suites = value.split(',').map(|it| it.trim().into()).collect();
            }
            "tls-min-version" => {
                self.policy.min_version = match value {
                    "VersionTLS13" => Some(Version::Tls13),
                    "" | "VersionTLS10" | "VersionTLS11" | "VersionTLS12" => None,
                    _ => return Err(invalid("VersionTLS12 or VersionTLS13")),
                }
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Returns the endpoint, if the flags ask for one. Port 0 turns it off.
    pub(super) fn endpoint(&self, default_port: u16) -> Result<Option<Endpoint>> {
        if (self.address.is_none() && self.port.is_none()) || self.port == Some(0) {
            return Ok(None);
        }
        let address = self.address.unwrap_or(Ipv4Addr::LOCALHOST.into());

        let made = rcgen::generate_simple_self_signed(["localhost".into(), "127.0.0.1".into()])?;
        let identity = Identity {
            chain: vec![made.cert.der().clone()],
            key: PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into()),
        };
        Ok(Some(Endpoint {
            address: SocketAddr::new(address, self.port.unwrap_or(default_port)),
            tls: ServerTls::fixed(isopod_tls::server_with(identity, None, &self.policy)?.into()),
            requests: Arc::default(),
        }))
    }
}

pub(super) struct Endpoint {
    address: SocketAddr,
    tls: ServerTls,
    requests: Arc<Registry>,
}

impl Endpoint {
    /// Returns a client whose requests this endpoint reports.
    pub(super) fn observe(&self, client: &Client) -> Client {
        let requests = Arc::clone(&self.requests);
        let host = client.server().trim_start_matches("https://").to_owned();
        client.with_observer(Arc::new(move |method, status, duration| {
            let code = status.as_ref().map_or("<error>", StatusCode::as_str);
            requests.count(&REQUESTS, &[code, &host, method.as_str()]);
            requests.observe(&REQUEST_DURATION, &[&host, method.as_str()], duration);
        }))
    }

    /// Serves for ever. A port that is taken must not stop the component, so that is retried.
    pub(super) async fn serve(
        self,
        client: Client,
        write: impl Fn(&mut Text) + Send + Sync + 'static,
    ) -> Infallible {
        let listener = loop {
            match Listener::bind(self.address, Some(self.tls.clone())) {
                Ok(listener) => break listener,
                Err(error) => tracing::error!("cannot serve metrics on {}: {error}", self.address),
            }
            tokio::time::sleep(BIND_RETRY).await;
        };

        let pages = Arc::new(Pages {
            client,
            reviews: Semaphore::new(REVIEWS_AT_ONCE),
            write: Box::new(move |text| {
                write(text);
                self.requests.write(text);
                text.process();
            }),
        });
        server::serve_forever(listener, CONNECTIONS, |incoming: Incoming| {
            let pages = Arc::clone(&pages);
            async move {
                let Ok(stream) = incoming.establish().await else { return };
                let answer = move |request: http::Request<_>| {
                    let (request, _) = request.into_parts();
                    Arc::clone(&pages).answer(request)
                };
                Http::new().serve(stream, answer).await;
            }
        })
        .await
    }
}

struct Pages {
    client: Client,
    reviews: Semaphore,
    write: Box<dyn Fn(&mut Text) + Send + Sync>,
}

/// A TokenReview or a SubjectAccessReview.
#[derive(Deserialize)]
struct Review {
    status: Verdict,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Verdict {
    authenticated: bool,
    user: User,
    allowed: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct User {
    username: String,
    uid: String,
    groups: Vec<String>,
    extra: Value,
}

impl Pages {
    async fn answer(self: Arc<Self>, request: Parts) -> Response<String> {
        let (status, body) = match self.page(&request).await {
            Ok(page) => (StatusCode::OK, page),
            Err(status) => (status, format!("{status}\n")),
        };
        let response = Response::builder().status(status);
        response.header(CONTENT_TYPE, metrics::CONTENT_TYPE).body(body).expect("a valid header")
    }

    async fn page(&self, request: &Parts) -> Result<String, StatusCode> {
        let mut text = Text::default();
        match request.uri.path() {
            "/healthz" | "/livez" | "/readyz" => return Ok("ok".into()),
            "/metrics" => {
                self.authorize(request).await?;
                (self.write)(&mut text);
            }
            "/metrics/slis" => {
                self.authorize(request).await?;
                let labels = [("name", "ping"), ("type", "healthz")];
                text.family("kubernetes_healthcheck", "gauge", "1 for a check that passes.");
                text.labelled("kubernetes_healthcheck", &labels, 1);
            }
            _ => return Err(StatusCode::NOT_FOUND),
        }
        Ok(text.finish())
    }

    async fn authorize(&self, request: &Parts) -> Result<(), StatusCode> {
        let header = request.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let token = header.and_then(|value| value.strip_prefix("Bearer "));
        let token = token.ok_or(StatusCode::UNAUTHORIZED)?;
        let identity = self.review(&Resource::TOKEN_REVIEWS, json!({"token": token})).await?;
        if !identity.authenticated {
            return Err(StatusCode::UNAUTHORIZED);
        }

        let User { username, uid, groups, extra } = identity.user;
        let question = json!({"user": username, "uid": uid, "groups": groups, "extra": extra,
            "nonResourceAttributes": {"verb": "get", "path": request.uri.path()}});
        let access = self.review(&Resource::SUBJECT_ACCESS_REVIEWS, question).await?;
        if access.allowed { Ok(()) } else { Err(StatusCode::FORBIDDEN) }
    }

    async fn review(&self, resource: &Resource, spec: Value) -> Result<Verdict, StatusCode> {
        let _turn = self.reviews.acquire().await;
        let review =
            json!({"apiVersion": resource.api_version, "kind": resource.kind, "spec": spec});
        let answer = self.client.create(resource, &review).await;
        let review = answer.and_then(|answer| Ok(serde_json::from_value::<Review>(answer)?));
        review.map(|review| review.status).map_err(|error| {
            tracing::warn!("cannot check access to the metrics: {error}");
            StatusCode::SERVICE_UNAVAILABLE
        })
    }
}
