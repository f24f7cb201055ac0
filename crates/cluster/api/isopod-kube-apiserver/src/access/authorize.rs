//! Authorization: asks the configured authorizers in turn.

use isopod_kube_auth::{Attributes, Decision, NodeAuthorizer, Rbac, User};
use isopod_kube_types::Json;
use isopod_kube_types::authorization::{ResourceAttributes, SubjectAccessReviewSpec};
use serde_json::{Value, json};

use super::NodeEpochs;
use crate::objects::Objects;
use crate::request::RequestInfo;
use crate::{ApiError, Result};

const MODES: [&str; 4] = ["AlwaysAllow", "AlwaysDeny", "Node", "RBAC"];

/// Decides what a user may do.
pub(crate) struct Authorizer {
    pub(super) objects: Objects,
    epochs: NodeEpochs,
    pub(super) allows_all: bool,
    authorizes_nodes: bool,
    pub(crate) uses_rbac: bool,
}

impl Authorizer {
    pub(crate) fn new(modes: &[String], objects: Objects, epochs: NodeEpochs) -> Result<Self> {
        if let Some(mode) = modes.iter().find(|mode| !MODES.contains(&mode.as_str())) {
            return Err(ApiError::bad_setting(format!(
                "authorization mode {mode:?} is not supported; use {}",
                MODES.join(", ")
            )));
        }

        let has = |name: &str| modes.iter().any(|mode| mode == name);
        Ok(Self {
            objects,
            epochs,
            allows_all: has("AlwaysAllow"),
            authorizes_nodes: has("Node"),
            uses_rbac: has("RBAC"),
        })
    }

    /// Decides whether a user may make a request. Returns the reason for allowing it.
    pub(crate) fn authorize(&self, user: &User, info: &RequestInfo) -> Result<String> {
        if is_public(info) {
            return Ok(String::new());
        }

        let action = info.attributes();
        let reason = self.require(user, &action)?;
        // A WebSocket begins with a GET, but a role that only reads must not run commands.
        if info.verb == "get" && enters_pod(info) {
            self.require(user, &Attributes { verb: "create", ..action })?;
        }
        Ok(reason)
    }

    /// Allows an action if any authorizer does. Node is asked before RBAC.
    pub(crate) fn decide(&self, user: &User, action: &Attributes<'_>) -> Decision {
        let allowed = user.is_privileged() || self.allows_all;
        let mut decision = Decision { allowed, reason: String::new() };
        if !allowed
            && self.authorizes_nodes
            && let Some(node) = user.node()
        {
            decision = NodeAuthorizer::new(&self.objects, node).authorize(action);
        }

        // In every mode, a node's add-ons may read the Secrets that they need to serve Ingresses.
        if let Some(node) = user.addons_node() {
            decision.allowed |= isopod_kube_auth::reads_ingress_secret(&self.objects, node, action);
        }
        if decision.allowed || !self.uses_rbac {
            return decision;
        }

        match Rbac::new(&self.objects, user).authorize(action) {
            // RBAC refuses without a reason, so the node authorizer's reason is kept.
            Decision { allowed: false, reason } if reason.is_empty() => decision,
            other => other,
        }
    }

    /// Decides whether `user` may do what an access review asks about, and returns its `status`.
    pub(crate) fn answer_access(&self, user: &User, spec: &SubjectAccessReviewSpec) -> Value {
        if self.epochs.is_deleted_node(user) {
            return json!({"allowed": false, "reason": "the node was deleted"});
        }

        let no_resource = ResourceAttributes::default();
        let resource = spec.resource_attributes.as_deref().unwrap_or(&no_resource);
        let url = spec.non_resource_attributes.as_deref();
        let action = Attributes {
            verb: url.map_or(resource.verb.as_str(), |url| url.verb.as_str()),
            namespace: &resource.namespace,
            group: &resource.group,
            resource: &resource.resource,
            subresource: &resource.subresource,
            name: &resource.name,
            path: url.map(|url| url.path.as_str()),
            selected_node: selected_node(resource).unwrap_or(""),
        };

        let decision = self.decide(user, &action);
        json!({"allowed": decision.allowed, "reason": decision.reason})
    }

    /// Answers a check by CEL's `authorizer`: for the user in `review`, or else for `requester`.
    pub(crate) fn check_access(&self, requester: &User, review: &Value) -> Value {
        let spec = match SubjectAccessReviewSpec::from_json(review) {
            Ok(spec) => spec,
            Err(error) => return json!({"allowed": false, "reason": error.to_string()}),
        };
        if spec.user.is_empty() {
            return self.answer_access(requester, &spec);
        }

        // A service account also has the groups that follow from its name.
        let named = User::authenticated(spec.user.as_str(), []);
        let account =
            named.account().map(|(namespace, name)| User::service_account(namespace, name));
        self.answer_access(account.as_ref().unwrap_or(&named), &spec)
    }

    /// Returns the rules that a user holds in a namespace, and the errors of resolving them.
    pub(super) fn rules(&self, user: &User, namespace: &str) -> (Vec<Value>, String) {
        let (mut rules, errors) = match self.uses_rbac {
            true => Rbac::new(&self.objects, user).rules(namespace),
            false => Default::default(),
        };
        if self.allows_all {
            rules.push(every_permission());
        }
        (rules, errors)
    }

    /// Like [`Self::decide`], with the refusal as an error.
    pub(crate) fn require(&self, user: &User, action: &Attributes<'_>) -> Result<String> {
        let Decision { allowed, reason } = self.decide(user, action);
        if allowed { Ok(reason) } else { Err(refusal(user, action, &reason)) }
    }
}

/// Returns the 403 for an action. `reason` may be empty.
pub(super) fn refusal(user: &User, action: &Attributes<'_>, reason: &str) -> ApiError {
    let resource = [action.resource, action.subresource].join("/");
    let resource =
        format!("resource {:?} in API group {:?}", resource.trim_end_matches('/'), action.group);
    let target = match (action.path, action.namespace) {
        (Some(path), _) => format!("path {path:?}"),
        (None, "") => format!("{resource} at the cluster scope"),
        (None, namespace) => format!("{resource} in the namespace {namespace:?}"),
    };

    let separator = if reason.is_empty() { "" } else { ": " };
    let cause = format!("User {:?} cannot {} {target}{separator}{reason}", user.name, action.verb);
    ApiError::forbidden(action.group, action.resource, action.name, &cause)
}

/// Returns the single node to which a review's field selector restricts `spec.nodeName`.
fn selected_node(resource: &ResourceAttributes) -> Option<&str> {
    let selector = resource.field_selector.as_deref()?;
    selector.requirements.iter().find_map(|term| match term.values.as_slice() {
        [node] if term.key == "spec.nodeName" && term.operator == "In" => Some(node.as_str()),
        _ => None,
    })
}

/// Whether a request opens a stream into a pod.
fn enters_pod(info: &RequestInfo) -> bool {
    info.group.is_empty()
        && info.resource == "pods"
        && matches!(info.subresource.as_str(), "attach" | "exec" | "portforward")
}

/// Whether a request needs no credentials: health, version and the CA certificate.
pub(super) fn is_public(info: &RequestInfo) -> bool {
    info.verb == "get"
        && matches!(
            info.path.as_str(),
            "/cacerts" | "/healthz" | "/livez" | "/readyz" | "/version" | "/version/"
        )
}

/// Returns the rule that covers all others.
pub(super) fn every_permission() -> Value {
    json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "nonResourceURLs": ["*"]})
}
