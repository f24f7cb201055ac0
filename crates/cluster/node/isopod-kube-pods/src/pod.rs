//! A Pod object, with the accessors that a node needs.

use std::sync::Arc;

use isopod_base::Digest;
use isopod_kube_types::core::{
    self, EphemeralContainer, PodSecurityContext, PodSpec, PodStatus, RestartPolicy,
};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{DecodeError, Meta, decode_lossy};
use serde_json::Value;

/// The priority from which a pod is critical, that of `system-cluster-critical`.
const CRITICAL_PRIORITY: i64 = 2_000_000_000;
/// The API's default for `terminationGracePeriodSeconds`.
const DEFAULT_GRACE_PERIOD_S: i64 = 30;
const RESTART_POLICY_ANNOTATION: &str = "isopod.io/restart-policy";

/// The spec of a container of any role.
pub type ContainerSpec = core::Container;

/// A defaulted and validated Pod. Clones share the object.
#[derive(Debug, Clone, PartialEq)]
pub struct Pod(Arc<Decoded>);

#[derive(Debug, Clone, PartialEq)]
struct Decoded {
    object: core::Pod,
    /// `spec.ephemeralContainers`, in the type of the other containers.
    ephemeral_containers: Vec<ContainerSpec>,
    /// The values that did not fit their type, and are missing from `object`.
    unreadable: Vec<DecodeError>,
}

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

impl From<core::Pod> for Pod {
    fn from(object: core::Pod) -> Self {
        Self::new(object, Vec::new())
    }
}

impl Meta for Pod {
    fn meta(&self) -> &ObjectMeta {
        &self.0.object.metadata
    }
}

impl Pod {
    /// The annotation that names a pod's source; it is `file` for a static pod.
    pub const SOURCE_ANNOTATION: &str = "kubernetes.io/config.source";
    /// The annotation of a mirror pod, which holds its static pod's UID.
    pub const MIRROR_ANNOTATION: &str = "kubernetes.io/config.mirror";

    /// Reads a pod without the values that do not fit their type, since a pod that could not be
    /// read would look deleted. [`Self::unsupported`] refuses a spec that has such values.
    pub fn decode(json: &Value) -> Self {
        let (object, unreadable) = decode_lossy(json);
        Self::new(object, unreadable)
    }

    fn new(object: core::Pod, unreadable: Vec<DecodeError>) -> Self {
        let ephemeral_containers =
            object.spec.ephemeral_containers.iter().map(to_container_spec).collect();
        Self(Arc::new(Decoded { object, ephemeral_containers, unreadable }))
    }

    /// Returns the whole object.
    pub fn object(&self) -> &core::Pod {
        &self.0.object
    }

    /// Returns `spec`.
    pub fn spec(&self) -> &PodSpec {
        &self.0.object.spec
    }

    /// Returns `status`.
    pub fn status(&self) -> &PodStatus {
        &self.0.object.status
    }

    pub(crate) fn unreadable(&self) -> &[DecodeError] {
        &self.0.unreadable
    }

    /// Returns the spec for editing. Other clones do not change.
    pub(crate) fn spec_mut(&mut self) -> &mut PodSpec {
        &mut Arc::make_mut(&mut self.0).object.spec
    }

    /// Returns the init containers and the regular ones for editing.
    pub(crate) fn lasting_containers_mut(&mut self) -> impl Iterator<Item = &mut ContainerSpec> {
        let spec = self.spec_mut();
        spec.init_containers.iter_mut().chain(&mut spec.containers)
    }

    /// Returns whether both are clones of one value, which is cheaper to tell than equality.
    pub fn is_clone_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Returns `NAME_NAMESPACE(UID)`, as upstream's messages name a pod.
    pub fn describe(&self) -> String {
        format!("{}_{}({})", self.name(), self.namespace(), self.uid())
    }

    /// Returns whether the pod comes from a file on the node. Anyone can set the annotation, but
    /// an object from the API has a `resourceVersion`.
    pub fn is_static(&self) -> bool {
        self.annotation(Self::SOURCE_ANNOTATION) == Some("file")
            && self.meta().resource_version.is_empty()
    }

    /// Returns whether the pod is exempt from eviction.
    pub fn is_critical(&self) -> bool {
        self.is_static() || self.priority() >= CRITICAL_PRIORITY
    }

    /// Returns the restart policy. A workload's template can only say `Always`, so an annotation
    /// may override it: the pod then ends with its containers, and its controller replaces it.
    pub fn restart_policy(&self) -> RestartPolicy {
        match self.annotation(RESTART_POLICY_ANNOTATION) {
            Some("Never") => RestartPolicy::Never,
            _ => self.spec().restart_policy.clone().unwrap_or(RestartPolicy::Always),
        }
    }

    /// Returns the scheduling priority.
    pub fn priority(&self) -> i64 {
        self.spec().priority.unwrap_or(0)
    }

    /// Returns the seconds that containers get to stop.
    pub fn grace_period_s(&self) -> i64 {
        let deletion = self.meta().deletion_grace_period_seconds;
        deletion.or(self.spec().termination_grace_period_seconds).unwrap_or(DEFAULT_GRACE_PERIOD_S)
    }

    /// Returns the pod's own security context.
    pub fn security_context(&self) -> Option<&PodSecurityContext> {
        self.spec().security_context.as_deref()
    }

    /// Returns all containers in the order in which they start.
    pub fn containers(&self) -> impl Iterator<Item = (Role, &ContainerSpec)> {
        let init = self.spec().init_containers.iter().map(|spec| match spec.restart_policy {
            Some(RestartPolicy::Always) => (Role::Sidecar, spec),
            _ => (Role::Init, spec),
        });
        let regular = self.spec().containers.iter().map(|spec| (Role::Regular, spec));
        let ephemeral = self.0.ephemeral_containers.iter().map(|spec| (Role::Ephemeral, spec));
        init.chain(regular).chain(ephemeral)
    }

    /// Returns the container with this name.
    pub fn container(&self, name: &str) -> Option<(Role, &ContainerSpec)> {
        self.containers().find(|(_, spec)| spec.name == name)
    }

    /// Returns the container whose processes an ephemeral container is to see.
    pub fn target_of(&self, name: &str) -> Option<&str> {
        let ephemeral = self.spec().ephemeral_containers.iter().find(|spec| spec.name == name)?;
        Some(ephemeral.target_container_name.as_str()).filter(|target| !target.is_empty())
    }
}

/// Returns the fields that an ephemeral container shares with the others.
fn to_container_spec(container: &EphemeralContainer) -> ContainerSpec {
    let EphemeralContainer {
        name,
        image,
        command,
        args,
        working_dir,
        ports,
        env_from,
        env,
        resources,
        resize_policy,
        restart_policy,
        restart_policy_rules,
        volume_mounts,
        volume_devices,
        liveness_probe,
        readiness_probe,
        startup_probe,
        lifecycle,
        termination_message_path,
        termination_message_policy,
        image_pull_policy,
        security_context,
        stdin,
        stdin_once,
        tty,
        other,
        // `Pod::target_of` has it.
        target_container_name: _,
    } = container.clone();

    ContainerSpec {
        name,
        image,
        command,
        args,
        working_dir,
        ports,
        env_from,
        env,
        resources,
        resize_policy,
        restart_policy,
        restart_policy_rules,
        volume_mounts,
        volume_devices,
        liveness_probe,
        readiness_probe,
        startup_probe,
        lifecycle,
        termination_message_path,
        termination_message_policy,
        image_pull_policy,
        security_context,
        stdin,
        stdin_once,
        tty,
        other,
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
}

/// Returns a hash of the fields whose change replaces a running container.
///
/// Each container carries it in an annotation, so another formula would restart them all.
pub fn container_hash(spec: &ContainerSpec) -> String {
    let identity = format!("{}\0{}", spec.name, spec.image);
    Digest::sha256(identity.as_bytes()).hex()[..8].to_owned()
}
