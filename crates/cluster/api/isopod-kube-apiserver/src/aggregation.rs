//! API aggregation: requests for the group and version of an APIService go to its Service.

use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use bytes::Bytes;
use http::request::{Builder, Parts};
use http_body_util::Full;
use isopod_kube_storage::{Key, Object};
use isopod_yaml::lenient::items;
use serde_json::Value;

use crate::FrontProxy;
use crate::access::User;
use crate::encode::{Response, respond};
use crate::objects::Objects;
use crate::outbound::{ClientIdentity, OutboundError, ServiceResolver, Target, bundle_roots};
use crate::relay::{is_private, pass_on};

const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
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

    pub(crate) fn set(&self, extensions: Vec<Extension>) {
        if *self.all() != *extensions {
            *self.0.write().unwrap_or_else(PoisonError::into_inner) = extensions.into();
        }
    }
}

/// Passes requests on to extension servers.
pub(crate) struct Aggregator {
    pub(crate) objects: Objects,
    pub(crate) resolver: ServiceResolver,
    /// The certificate that extension servers trust.
    pub(crate) client: ClientIdentity,
    pub(crate) front_proxy: Option<FrontProxy>,
}

impl Aggregator {
    /// Returns the APIService whose server answers a path, if one does.
    pub(crate) fn extension_for(&self, path: &str) -> Option<Arc<Object>> {
        let mut segments =
            path.strip_prefix("/openapi/v3").unwrap_or(path).strip_prefix("/apis/")?.split('/');
        let group = segments.next()?;
        let version = segments.next()?;
        let service =
            self.objects.storage.get(&Key::new(COLLECTION, "", &format!("{version}.{group}")))?;
        self.is_extension(service.value()).then_some(service)
    }

    /// The server depends on the built-in groups, so no APIService can take one over.
    pub(crate) fn is_extension(&self, service: &Value) -> bool {
        let spec = &service["spec"];
        let is_taken = |served: &Arc<crate::registry::Served>| {
            served.builtin.is_some()
                && spec["group"] == served.group
                && spec["version"] == served.version
        };
        !spec["service"].is_null() && !self.objects.registry.all().iter().any(is_taken)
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
    ) -> Result<Response, OutboundError> {
        let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
        let mut request = http::Request::builder().method(&parts.method).uri(path);
        for (name, value) in
            parts.headers.iter().filter(|(name, _)| !is_private(name, self.front_proxy.as_ref()))
        {
            request = request.header(name, value);
        }
        let request = identify(request, user).body(Full::new(body))?;
        pass_on(self.extension_target(spec)?.send(request).await?, parts)
    }

    /// Asks an extension server for a JSON document, as the aggregator itself.
    pub(crate) async fn fetch(&self, spec: &Value, path: &str) -> Result<Value, OutboundError> {
        let user = User { name: "system:kube-aggregator".into(), ..User::apiserver() };
        let target = self.extension_target(spec)?;
        let request = identify(http::Request::get(format!("/{path}")), &user);
        tokio::time::timeout(FETCH_TIMEOUT, target.json(request, Default::default())).await?
    }

    fn extension_target(&self, spec: &Value) -> Result<Target, OutboundError> {
        let identity = self.client.read()?;
        let tls = match spec["insecureSkipTLSVerify"] == true {
            true => isopod_tls::client_of_any(identity)?,
            false => isopod_tls::client(bundle_roots(spec)?, identity)?,
        };
        self.resolver.service_target(&spec["service"], tls)
    }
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
