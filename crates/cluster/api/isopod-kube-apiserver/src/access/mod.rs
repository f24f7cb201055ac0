//! Authentication and authorization of requests, and the resources that ask about them.

mod authenticate;
mod oidc;
mod policy;
mod reviews;
mod tokens;

use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;

use isopod_kube_admission::Chain;
pub(crate) use isopod_kube_auth::User;
use isopod_kube_auth::{
    Attributes, Cluster, Decision, Issuer, KeySet, NodeAuthorizer, Rbac, Stored,
};
use isopod_kube_storage::Object;
use serde_json::Value;

use crate::request::RequestInfo;
use crate::{ApiError, Config, Result, Server};

/// The prefix of the WebSocket subprotocol in which a browser sends its token.
pub(crate) const TOKEN_PROTOCOL: &str = "base64url.bearer.authorization.k8s.io.";
const MODES: [&str; 4] = ["AlwaysAllow", "AlwaysDeny", "Node", "RBAC"];

/// The settings of access control, checked and loaded.
pub(crate) struct Access {
    pub(crate) admission: Chain,
    issuer: Issuer,
    provider_keys: oidc::ProviderKeys,
    allows_all: bool,
    authorizes_nodes: bool,
    uses_rbac: bool,
}

impl Access {
    /// Reads the keys. Without a signing key it generates one, whose tokens end with the process.
    pub(crate) fn new(config: &Config) -> Result<Self> {
        let modes = &config.authorization_modes;
        if let Some(mode) = modes.iter().find(|mode| !MODES.contains(&mode.as_str())) {
            return Err(bad_setting(format!(
                "authorization mode {mode:?} is not supported; use {}",
                MODES.join(", ")
            )));
        }
        let mut keys = match &config.service_account_signing_key {
            Some(path) => read_key(path, KeySet::from_pem)?,
            None => KeySet::generate().map_err(ApiError::internal)?,
        };
        for path in &config.service_account_keys {
            read_key(path, |pem| keys.trust(pem))?;
        }
        Ok(Self {
            admission: Chain::new(
                &config.enabled_admission_plugins,
                &config.disabled_admission_plugins,
            )
            .map_err(bad_setting)?,
            issuer: Issuer { name: config.service_account_issuer.clone(), keys },
            provider_keys: oidc::ProviderKeys::default(),
            authorizes_nodes: modes.iter().any(|mode| mode == "Node"),
            allows_all: modes.iter().any(|mode| mode == "AlwaysAllow"),
            uses_rbac: modes.iter().any(|mode| mode == "RBAC"),
        })
    }
}

fn read_key<T, E: ToString>(
    path: &Path,
    parse: impl FnOnce(&[u8]) -> std::result::Result<T, E>,
) -> Result<T> {
    let fail = |cause: String| {
        bad_setting(format!("cannot read the service account key {}: {cause}", path.display()))
    };
    parse(&std::fs::read(path).map_err(|error| fail(error.to_string()))?)
        .map_err(|error| fail(error.to_string()))
}

fn bad_setting(message: impl ToString) -> ApiError {
    ApiError::new(500, "", message.to_string())
}

impl Server {
    /// Decides whether a user may make a request. Returns the reason for allowing it.
    pub(crate) fn authorize(&self, user: &User, info: &RequestInfo) -> Result<String> {
        if is_public(info) { Ok(String::new()) } else { self.require(user, &info.attributes()) }
    }

    /// Asks the authorizers.
    pub(crate) fn decide(&self, user: &User, action: &Attributes<'_>) -> Decision {
        let allowed = user.is_privileged() || self.access.allows_all;
        let mut decision = Decision { allowed, reason: String::new() };
        if let Some(node) = user.node().filter(|_| !allowed && self.access.authorizes_nodes) {
            decision = NodeAuthorizer::new(self, node).authorize(action);
        }
        if let Some(node) = user.addons_node() {
            decision.allowed |= isopod_kube_auth::reads_ingress_secret(self, node, action);
        }
        if decision.allowed || !self.access.uses_rbac {
            return decision;
        }
        match Rbac::new(self, user).authorize(action) {
            Decision { allowed: false, reason } if reason.is_empty() => decision,
            other => other,
        }
    }

    fn require(&self, user: &User, action: &Attributes<'_>) -> Result<String> {
        let Decision { allowed, reason } = self.decide(user, action);
        if allowed {
            return Ok(reason);
        }
        let resource = [action.resource, action.subresource].join("/");
        let resource = format!(
            "resource {:?} in API group {:?}",
            resource.trim_end_matches('/'),
            action.group
        );
        let target = match (action.path, action.namespace) {
            (Some(path), _) => format!("path {path:?}"),
            (None, "") => format!("{resource} at the cluster scope"),
            (None, namespace) => format!("{resource} in the namespace {namespace:?}"),
        };
        let separator = if reason.is_empty() { "" } else { ": " };
        let cause =
            format!("User {:?} cannot {} {target}{separator}{reason}", user.name, action.verb);
        Err(ApiError::forbidden(action.group, action.resource, action.name, &cause))
    }
}

/// Whether a request needs no credentials: health, version and the CA certificate.
fn is_public(info: &RequestInfo) -> bool {
    info.verb == "get"
        && matches!(
            info.path.as_str(),
            "/cacerts" | "/healthz" | "/livez" | "/readyz" | "/version" | "/version/"
        )
}

/// An object whose parsed form stays in the cache.
struct Cached(Arc<Object>);

impl Deref for Cached {
    type Target = Value;

    fn deref(&self) -> &Value {
        self.0.value()
    }
}

/// Keeps the parsed form only of kinds with few objects, which many requests consult.
fn share(kind: &str, object: Arc<Object>) -> Stored<'static> {
    match kind {
        "Pod" | "Secret" | "Node" => Box::new(Box::new(object.parse())),
        _ => Box::new(Cached(object)),
    }
}

impl Cluster for Server {
    fn get(&self, kind: &str, namespace: &str, name: &str) -> Option<Stored<'_>> {
        self.storage
            .get(&self.registry.builtin(kind).key(namespace, name))
            .map(|object| share(kind, object))
    }

    fn list(&self, kind: &str, namespace: &str) -> Vec<Stored<'_>> {
        let objects = self.storage.all(&self.registry.builtin(kind).collection, namespace);
        objects.into_iter().map(|object| share(kind, object)).collect()
    }

    fn pods_on(&self, node: &str, namespace: &str) -> Vec<Stored<'_>> {
        let served = self.registry.builtin("Pod");
        let is_on_node = |pod: &Arc<Object>| {
            let fields = pod.fields.get_or_init(|| served.strategy.selectable_fields(&pod.parse()));
            fields.iter().any(|(field, value)| field == "spec.nodeName" && value == node)
        };
        let pods = self.storage.all(&served.collection, namespace).into_iter();
        pods.filter(is_on_node).map(|pod| share("Pod", pod)).collect()
    }
}

pub(crate) fn string(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub(crate) fn strings(list: &Value) -> Vec<String> {
    items(list).iter().map(|item| string(item).to_owned()).collect()
}
