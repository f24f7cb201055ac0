//! A Pod object, with the accessors that a node needs.

use std::sync::Arc;

use isopod_base::Digest;
use isopod_kube_schema::Object;
use serde_json::Value;

use crate::Fields;

/// The priority from which a pod is critical, that of `system-cluster-critical`.
const CRITICAL_PRIORITY: i64 = 2_000_000_000;

/// A defaulted and validated Pod. Clones share the object.
#[derive(Debug, Clone, PartialEq)]
pub struct Pod(pub Arc<Value>);

/// The part that a container plays in its pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Runs to completion before the next container starts.
    Init,
    /// An init container with `restartPolicy: Always`.
    Sidecar,
    /// An entry of `spec.containers`.
    Regular,
    /// An entry of `spec.ephemeralContainers`.
    Ephemeral,
}

impl From<Value> for Pod {
    fn from(object: Value) -> Self {
        Self(Arc::new(object))
    }
}

impl Pod {
    /// The annotation that names a pod's source; it is `file` for a static pod.
    pub const SOURCE_ANNOTATION: &str = "kubernetes.io/config.source";
    /// The annotation of a mirror pod, which holds its static pod's UID.
    pub const MIRROR_ANNOTATION: &str = "kubernetes.io/config.mirror";

    /// Returns `metadata`.
    pub fn metadata(&self) -> &Value {
        &self.0["metadata"]
    }

    /// Returns `spec`.
    pub fn spec(&self) -> &Value {
        &self.0["spec"]
    }

    /// Returns `status`.
    pub fn status(&self) -> &Value {
        &self.0["status"]
    }

    /// Returns the name.
    pub fn name(&self) -> &str {
        self.metadata()["name"].text()
    }

    /// Returns the namespace.
    pub fn namespace(&self) -> &str {
        self.metadata()["namespace"].text()
    }

    /// Returns the UID.
    pub fn uid(&self) -> &str {
        self.metadata()["uid"].text()
    }

    /// Returns `NAME_NAMESPACE(UID)`, as upstream's messages name a pod.
    pub fn describe(&self) -> String {
        format!("{}_{}({})", self.name(), self.namespace(), self.uid())
    }

    /// Returns whether deletion was requested.
    pub fn is_deleting(&self) -> bool {
        self.metadata()["deletionTimestamp"].is_string()
    }

    /// Returns whether the pod comes from a file on the node.
    pub fn is_static(&self) -> bool {
        self.metadata()["annotations"][Self::SOURCE_ANNOTATION].text() == "file"
            && self.metadata()["resourceVersion"].is_null()
    }

    /// Returns whether the pod is exempt from eviction.
    pub fn is_critical(&self) -> bool {
        self.is_static() || self.priority() >= CRITICAL_PRIORITY
    }

    /// Returns the restart policy. A workload's template can only say `Always`, so an annotation
    /// may override it: the pod then ends with its containers, and its controller replaces it.
    pub fn restart_policy(&self) -> &str {
        match self.metadata()["annotations"]["isopod.io/restart-policy"].text() {
            "Never" => "Never",
            _ => self.spec()["restartPolicy"].text(),
        }
    }

    /// Returns the scheduling priority.
    pub fn priority(&self) -> i64 {
        self.spec().number("priority").unwrap_or(0)
    }

    /// Returns the seconds that containers get to stop.
    pub fn grace_period_s(&self) -> i64 {
        let deletion = self.metadata().number("deletionGracePeriodSeconds");
        deletion.or(self.spec().number("terminationGracePeriodSeconds")).unwrap_or(30)
    }

    /// Returns all containers in the order in which they start.
    pub fn containers(&self) -> impl Iterator<Item = (Role, &Value)> {
        let init = self.spec()["initContainers"].items().iter().map(|spec| {
            (if spec["restartPolicy"] == "Always" { Role::Sidecar } else { Role::Init }, spec)
        });
        let regular = self.spec()["containers"].items().iter().map(|spec| (Role::Regular, spec));
        let ephemeral = self.spec()["ephemeralContainers"].items().iter();
        init.chain(regular).chain(ephemeral.map(|spec| (Role::Ephemeral, spec)))
    }

    /// Returns the container with this name.
    pub fn container(&self, name: &str) -> Option<(Role, &Value)> {
        self.containers().find(|(_, spec)| spec["name"].text() == name)
    }

    /// Returns a field of a container's security context, or else of the pod's.
    pub fn security<'a>(&'a self, container: &'a Value, field: &str) -> &'a Value {
        match &container["securityContext"][field] {
            Value::Null => &self.spec()["securityContext"][field],
            own => own,
        }
    }
}

impl Role {
    /// Returns the pod's field that lists such containers.
    pub fn spec_field(self) -> &'static str {
        match self {
            Self::Init | Self::Sidecar => "initContainers",
            Self::Regular => "containers",
            Self::Ephemeral => "ephemeralContainers",
        }
    }

    /// Returns the status field that lists such containers.
    pub fn status_field(self) -> &'static str {
        match self {
            Self::Init | Self::Sidecar => "initContainerStatuses",
            Self::Regular => "containerStatuses",
            Self::Ephemeral => "ephemeralContainerStatuses",
        }
    }
}

/// Returns a hash of the fields whose change replaces a running container.
pub fn container_hash(spec: &Value) -> String {
    let identity = format!("{}\0{}", spec["name"].text(), spec["image"].text());
    Digest::sha256(identity.as_bytes()).hex()[..8].to_owned()
}
