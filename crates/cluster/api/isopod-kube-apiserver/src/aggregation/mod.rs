//! API aggregation: requests for the group and version of an APIService go to its Service.

mod controller;

use std::sync::{Arc, PoisonError, RwLock};

use bytes::Bytes;
use futures_util::StreamExt;
use http::request::{Builder, Parts};
use http::{HeaderName, StatusCode};
use http_body_util::{BodyExt, BodyStream, Full, StreamBody};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use isopod_kube_storage::{Key, Object};
use serde_json::Value;

use crate::Server;
use crate::access::{User, items};
use crate::encode::{Response, respond};
use crate::outbound::{Outcome, Target, bundle_roots};

const COLLECTION: &str = "apiservices.apiregistration.k8s.io";

/// The state of a group version that an extension server serves.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Extension {
    pub(crate) group: String,
    pub(crate) version: String,
    /// The APIService's `groupPriorityMinimum` and `versionPriority`.
    pub(crate) priority: (i64, i64),
    pub(crate) is_available: bool,
    /// The server's APIResourceList at the last successful check.
    pub(crate) resources: Value,
    /// Its OpenAPI v2 document, or empty.
    pub(crate) openapi_v2: Bytes,
    pub(crate) has_openapi_v3: bool,
}

/// The extensions at their last check. The `Arc` changes only when one of them does.
#[derive(Default)]
pub(crate) struct Extensions(RwLock<Arc<[Extension]>>);

impl Extensions {
    pub(crate) fn all(&self) -> Arc<[Extension]> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn set(&self, extensions: Vec<Extension>) {
        if *self.all() != *extensions {
            *self.0.write().unwrap_or_else(PoisonError::into_inner) = extensions.into();
        }
    }
}

impl Server {
    /// Returns the APIService whose server answers a path, if one does.
    pub(crate) fn extension_for(&self, path: &str) -> Option<Arc<Object>> {
        let mut segments =
            path.strip_prefix("/openapi/v3").unwrap_or(path).strip_prefix("/apis/")?.split('/');
        let (group, version) = (segments.next()?, segments.next()?);
        let service = self.storage.get(&Key::new(COLLECTION, "", &format!("{version}.{group}")))?;
        self.is_extension(service.value()).then_some(service)
    }

    /// The server depends on the built-in groups, so no APIService can take one over.
    fn is_extension(&self, service: &Value) -> bool {
        let spec = &service["spec"];
        let is_taken = |served: &Arc<crate::registry::Served>| {
            served.builtin.is_some()
                && spec["group"] == served.group
                && spec["version"] == served.version
        };
        !spec["service"].is_null() && !self.registry.all().iter().any(is_taken)
    }

    /// Passes an authorized request on, and streams the answer back.
    pub(crate) async fn forward(
        &self,
        service: &Value,
        user: &User,
        parts: &Parts,
        body: Bytes,
    ) -> Response {
        let unavailable = |text: String| respond(503, "text/plain; charset=utf-8", text);
        let conditions = items(&service["status"]["conditions"]);
        if !conditions
            .iter()
            .any(|condition| condition["type"] == "Available" && condition["status"] == "True")
        {
            return unavailable("service unavailable\n".into());
        }
        let answer = self.try_forward(&service["spec"], user, parts, body).await;
        answer.unwrap_or_else(|error| {
            unavailable(format!("error trying to reach service: {error}\n"))
        })
    }

    async fn try_forward(
        &self,
        spec: &Value,
        user: &User,
        parts: &Parts,
        body: Bytes,
    ) -> Outcome<Response> {
        let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
        let mut request = http::Request::builder().method(&parts.method).uri(path);
        for (name, value) in parts.headers.iter().filter(|(name, _)| !self.is_private(name)) {
            request = request.header(name, value);
        }
        let request = identify(request, user).body(Full::new(body))?;
        pass_on(self.extension_target(spec)?.send(request).await?, parts)
    }

    /// Whether a header carries credentials or an identity, or concerns only this connection.
    pub(crate) fn is_private(&self, name: &HeaderName) -> bool {
        let name = name.as_str();
        matches!(name, "authorization" | "host" | "content-length" | "transfer-encoding" | "expect")
            || name.starts_with("impersonate-")
            || name.starts_with("x-remote-")
            || self.config.front_proxy.as_ref().is_some_and(|proxy| proxy.reads(name))
    }

    fn extension_target(&self, spec: &Value) -> Outcome<Target> {
        let files = self.config.proxy_client.as_ref();
        let identity = files
            .map(|(certificate, key)| isopod_tls::read_identity(certificate, key))
            .transpose()?;
        let tls = match spec["insecureSkipTLSVerify"] == true {
            true => isopod_tls::client_of_any(identity)?,
            false => isopod_tls::client(bundle_roots(spec)?, identity)?,
        };
        self.service_target(&spec["service"], tls)
    }
}

/// Streams another server's answer to the client, and splices the connections after an upgrade.
pub(crate) fn pass_on(
    mut response: http::Response<hyper::body::Incoming>,
    parts: &Parts,
) -> Outcome<Response> {
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let client = parts.extensions.get::<OnUpgrade>().cloned().ok_or("unexpected upgrade")?;
        tokio::spawn(splice(client, hyper::upgrade::on(&mut response)));
    } else {
        for name in ["connection", "keep-alive", "transfer-encoding"] {
            response.headers_mut().remove(name);
        }
    }
    Ok(response.map(|body| {
        let frames =
            BodyStream::new(body).scan((), |(), frame| std::future::ready(frame.ok().map(Ok)));
        StreamBody::new(frames).boxed_unsync()
    }))
}

/// Adds the headers of request-header authentication.
fn identify(mut request: Builder, user: &User) -> Builder {
    request = request.header("x-remote-user", user.name.as_bytes());
    if !user.uid.is_empty() {
        request = request.header("x-remote-uid", user.uid.as_bytes());
    }
    for group in &user.groups {
        request = request.header("x-remote-group", group.as_bytes());
    }
    for (key, values) in &user.extra {
        let name = format!("x-remote-extra-{}", isopod_http::encode(key));
        for value in values {
            request = request.header(&name, value.as_bytes());
        }
    }
    request
}

async fn splice(client: OnUpgrade, server: OnUpgrade) {
    if let Ok((client, server)) = tokio::try_join!(client, server) {
        tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(server))
            .await
            .ok();
    }
}
