//! The built-in Kubernetes admission plugins.
//!
//! A [`Chain`] runs them in upstream's order. They take normalized and defaulted objects and leave
//! them so. This crate knows nothing of HTTP or storage: all else comes through [`Context`].
//!
//! The plugins read objects through types. An object that does not fit its type is refused, and a
//! mutation writes back only the values that it changed.
//!
//! ```
//! use isopod_kube_admission::Chain;
//!
//! let chain = Chain::new(&[], &["ServiceAccount".into()])?;
//! assert!(chain.runs("PodSecurity") && !chain.runs("ServiceAccount"));
//! assert!(Chain::new(&["Typo".into()], &[]).is_err());
//! # Ok::<(), isopod_kube_admission::PluginError>(())
//! ```

mod addons_restriction;
mod certificates;
mod chain;
mod classes;
mod devices;
mod hardening;
mod kinds;
mod limit_ranger;
mod namespaces;
mod node_restriction;
mod object;
mod pod_certificates;
mod pod_security;
mod pods;
mod quota;
mod resize;
mod scheduling;
mod server_addons_restriction;
mod service_account;
mod topology;

use std::ops::Deref;

use isopod_kube_schema::FieldError;
use isopod_kube_types::Kind;
use serde_json::Value;

pub use addons_restriction::restrict_addons;
pub use chain::{Chain, PluginError};
pub use pod_security::PodSecurityConfig;
pub use quota::{charge_quota, quota_usage};
pub use server_addons_restriction::restrict_server_addons;

/// An object of the cluster, which need not be copied to be read.
pub type Stored<'a> = Box<dyn Deref<Target = Value> + 'a>;

/// The server, as a plugin sees it during one request.
pub trait Context {
    /// Returns a built-in object. `namespace` is empty for a cluster-scoped kind.
    fn get(&self, kind: &str, namespace: &str, name: &str) -> Option<Stored<'_>>;

    /// Returns the built-in objects of a kind in a namespace.
    fn list(&self, kind: &str, namespace: &str) -> Vec<Stored<'_>>;

    /// Returns whether the request's user may apply a verb to a cluster-scoped object.
    fn is_allowed(&self, verb: &str, group: &str, resource: &str, name: &str) -> bool;

    /// Like [`Self::is_allowed`], for an object in the request's namespace.
    fn is_allowed_in_namespace(&self, verb: &str, group: &str, resource: &str, name: &str) -> bool {
        self.is_allowed(verb, group, resource, name)
    }

    /// Returns a label of a node. A server can answer without parsing the node.
    fn node_label(&self, node: &str, key: &str) -> Option<String> {
        let node = self.get("Node", "", node)?;
        // A stored object's metadata always fits its type.
        object::metadata(&node).ok()?.labels.get(key).cloned()
    }

    /// Returns the resource of some API object that a pod refers to.
    fn referenced_resource(&self, pod: &Value) -> Option<&'static str>;

    /// Appends a random suffix to a prefix.
    fn generate_name(&self, prefix: &str) -> String;

    /// Adds a warning to the response.
    fn warn(&self, text: String);

    /// Adds an annotation to the request's audit event.
    fn annotate(&self, _key: &str, _value: String) {}

    /// Returns the name of the request's user.
    fn user_name(&self) -> &str {
        ""
    }

    /// Returns the seconds for which a pod tolerates a node that is not ready, and one that is
    /// unreachable. `None` stands for the default.
    fn tolerations_s(&self) -> [Option<i64>; 2] {
        [None; 2]
    }

    /// Returns the configuration of the PodSecurity plugin.
    fn pod_security(&self) -> &PodSecurityConfig {
        static PERMISSIVE: PodSecurityConfig = PodSecurityConfig::PERMISSIVE;
        &PERMISSIVE
    }
}

/// The operation that is admitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// A create.
    Create,
    /// An update or a patch.
    Update,
    /// A deletion. Its object is null.
    Delete,
    /// An exec, attach, port forward or proxy request. Its object holds the options.
    Connect,
}

/// A write, apart from the object that is written.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The operation.
    pub operation: Operation,
    /// The kind of the resource, not of its subresource; empty for a custom resource.
    pub kind: &'a str,
    /// The subresource, or empty.
    pub subresource: &'a str,
    /// The namespace; empty for a cluster-scoped resource.
    pub namespace: &'a str,
    /// The name in the URL; empty for a collection.
    pub name: &'a str,
    /// The requester's node, if it is a kubelet.
    pub node: Option<&'a str>,
    /// The stored object; null for a create.
    pub old: &'a Value,
    /// The server.
    pub context: &'a dyn Context,
}

impl Request<'_> {
    /// Returns a stored object. `namespace` is empty for a cluster-scoped kind.
    fn get<T: Kind>(&self, namespace: &str, name: &str) -> Result<Option<T>, Refusal> {
        let stored = self.context.get(T::KIND, namespace, name);
        stored.map(|stored| object::decode(&stored)).transpose()
    }

    /// Returns the stored objects of a kind in a namespace.
    fn list<T: Kind>(&self, namespace: &str) -> Result<Vec<T>, Refusal> {
        self.context.list(T::KIND, namespace).iter().map(|stored| object::decode(stored)).collect()
    }

    fn creates(&self, kind: &str) -> bool {
        self.operation == Operation::Create && self.writes(kind)
    }

    fn updates(&self, kind: &str, subresource: &str) -> bool {
        self.operation == Operation::Update && self.kind == kind && self.subresource == subresource
    }

    /// Returns whether an object of the kind is created or updated, and not through a subresource.
    fn writes(&self, kind: &str) -> bool {
        self.operation != Operation::Delete && self.kind == kind && self.subresource.is_empty()
    }
}

/// A plugin's refusal of a write.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Refusal {
    /// A 403 with this cause.
    #[error("{0}")]
    Forbidden(String),
    /// A 404 for this core resource and name.
    #[error("{0} {1:?} not found")]
    NotFound(&'static str, String),
    /// A 403 with the cause `NamespaceTerminating`.
    #[error("unable to create new content in namespace {0} because it is being terminated")]
    Terminating(String),
    /// A 422.
    #[error("the object is invalid")]
    Invalid(Vec<FieldError>),
}

impl Refusal {
    /// Returns the `reason` of the cause by which clients recognize this refusal, if it has one.
    pub fn cause_type(&self) -> Option<&'static str> {
        match self {
            Self::Forbidden(cause) => resize::cause_type(cause),
            _ => None,
        }
    }
}

type Verdict = Result<(), Refusal>;

fn forbid(cause: impl Into<String>) -> Verdict {
    Err(Refusal::Forbidden(cause.into()))
}

/// Forbids a write unless a condition holds. The cause is built only then.
fn require<T: Into<String>>(condition: bool, cause: impl FnOnce() -> T) -> Verdict {
    if condition { Ok(()) } else { forbid(cause()) }
}
