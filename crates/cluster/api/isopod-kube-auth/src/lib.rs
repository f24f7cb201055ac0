//! Kubernetes authentication and authorization: RBAC, nodes, tokens and audit policies.
//!
//! This crate knows nothing of HTTP or storage. It reads the cluster's objects through [`Cluster`].
//!
//! ```
//! use isopod_kube_auth::{Attributes, Rbac, User, default_policy};
//!
//! let (policy, user) = (default_policy(), User::authenticated("system:kube-scheduler", []));
//! let list = |resource| Attributes { verb: "list", resource, ..Attributes::default() };
//! assert!(Rbac::new(&policy, &user).authorize(&list("pods")).allowed);
//! assert!(!Rbac::new(&policy, &user).authorize(&list("secrets")).allowed);
//! ```

mod addons;
mod audit;
mod bootstrap_token;
mod defaults;
mod escalation;
mod keys;
mod node;
mod oidc;
mod rbac;
#[cfg(test)]
mod tests;
mod token;
mod user;
mod views;

use std::ops::Deref;

use serde_json::Value;

use crate::views::{NodeBound, Object};

pub use addons::{
    CERTIFICATES_NAMESPACE, GATEWAY_CONTROLLER, GATEWAY_UID_LABEL, INGRESS_LABEL,
    INGRESS_SETTINGS_ANNOTATION, NGINX_CLASS, NGINX_CONTROLLER, reads_ingress_secret,
    serves_ingresses, serves_ingresses_by_label,
};
pub use audit::{AuditDecision, AuditLevel, AuditPolicy, AuditPolicyError, AuditStage};
pub use bootstrap_token::bootstrap_user;
pub use defaults::{default_policy, reconcile};
pub use escalation::{Escalation, covers};
pub use keys::{KeyError, KeySet};
pub use node::{NodeAuthorizer, pod_references};
pub use oidc::{OIDC_ALGORITHMS, OidcError, OidcProvider};
pub use rbac::{Attributes, Decision, Rbac};
pub use token::{Grant, Issuer, TokenError};
pub use user::User;

/// The API group of roles and bindings.
pub const RBAC_GROUP: &str = "rbac.authorization.k8s.io";

/// An object of the cluster, which need not be copied to be read.
pub type Stored<'a> = Box<dyn Deref<Target = Value> + 'a>;

/// Read access to the built-in objects. `namespace` is empty for a cluster-scoped kind.
pub trait Cluster {
    /// Returns one object.
    fn get(&self, kind: &str, namespace: &str, name: &str) -> Option<Stored<'_>>;

    /// Returns the objects of a kind in a namespace.
    fn list(&self, kind: &str, namespace: &str) -> Vec<Stored<'_>>;

    /// Returns the objects of a custom resource, which is named `PLURAL.GROUP`. An empty `namespace`
    /// selects all.
    fn list_custom(&self, resource: &str, namespace: &str) -> Vec<Stored<'_>>;

    /// Returns the pods of a namespace that are bound to a node.
    fn pods_on(&self, node: &str, namespace: &str) -> Vec<Stored<'_>> {
        let mut pods = self.list("Pod", namespace);
        pods.retain(|pod| NodeBound(pod).spec().node_name() == Some(node));
        pods
    }
}

impl Cluster for Vec<Value> {
    fn get(&self, kind: &str, namespace: &str, name: &str) -> Option<Stored<'_>> {
        self.list(kind, namespace)
            .into_iter()
            .find(|object| Object(object).metadata().name() == name)
    }

    fn list(&self, kind: &str, namespace: &str) -> Vec<Stored<'_>> {
        let objects = self.iter().map(Object);
        objects
            .filter(|object| object.kind() == kind && object.metadata().namespace() == namespace)
            .map(|object| Box::new(object.0) as Stored<'_>)
            .collect()
    }

    /// An object here has the name of its resource as its kind.
    fn list_custom(&self, resource: &str, namespace: &str) -> Vec<Stored<'_>> {
        let objects = self.iter().map(Object).filter(|object| object.kind() == resource);
        let selected = objects.filter(|it| ["", it.metadata().namespace()].contains(&namespace));
        selected.map(|object| Box::new(object.0) as Stored<'_>).collect()
    }
}
