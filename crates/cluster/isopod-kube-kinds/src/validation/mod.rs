//! Validation of built-in kinds. A kind that is not named here has only its metadata checked.

mod container;
mod cron;
mod cursor;
mod network;
mod pod;
mod rbac;
mod storage;
mod workloads;

use std::cell::RefCell;

use isopod_kube_schema::FieldError;
use serde_json::Value;

use crate::{NameCheck, Resource, names, validate_metadata};
use cursor::Cursor;

impl Resource {
    /// Validates a prepared object. `old` is the stored object, for an update through
    /// `subresource`, which is empty for the object itself.
    pub fn validate(&self, subresource: &str, new: &Value, old: Option<&Value>) -> Vec<FieldError> {
        let errors = RefCell::new(validate_metadata(new, old, self.namespaced, self.name_check()));
        // These leave the spec as it is.
        if !["status", "approval", "finalize"].contains(&subresource) {
            self.validate_content(&Cursor::new(new, &errors), subresource, old);
        }
        errors.into_inner()
    }

    fn validate_content(&self, object: &Cursor<'_>, subresource: &str, old: Option<&Value>) {
        let spec = &object.get("spec");
        let immutable =
            |paths: &[&str]| old.into_iter().for_each(|old| object.immutable(old, paths));
        match self.kind {
            "Pod" => pod::pod(object, subresource, old),
            "PodTemplate" => pod::template(&object.get("template"), &[]),
            "Deployment" => workloads::deployment(spec, old),
            "ReplicaSet" => workloads::replica_set(spec, old),
            "DaemonSet" => workloads::daemon_set(spec, old),
            "StatefulSet" => workloads::stateful_set(spec, old),
            "ReplicationController" => workloads::replication_controller(spec),
            "Job" => workloads::job(spec, old),
            "CronJob" => workloads::cron_job(object),
            "HorizontalPodAutoscaler" => workloads::autoscaler(spec),
            "PodDisruptionBudget" => workloads::disruption_budget(spec),
            "Service" => network::service(spec),
            "Ingress" => network::ingress(spec),
            "NetworkPolicy" => network::network_policy(spec),
            "ConfigMap" => storage::config_map(object, old),
            "Secret" => storage::secret(object, old),
            "PersistentVolume" => storage::volume(spec, old),
            "PersistentVolumeClaim" => storage::claim(spec, old),
            "StorageClass" => storage::storage_class(object, old),
            "Role" | "ClusterRole" => rbac::role(object, self.namespaced),
            "RoleBinding" | "ClusterRoleBinding" => rbac::binding(object, self.namespaced, old),
            "ControllerRevision" => immutable(&["data"]),
            "EndpointSlice" => immutable(&["addressType"]),
            "IngressClass" => immutable(&["spec.controller"]),
            "PriorityClass" => immutable(&["value", "preemptionPolicy"]),
            "RuntimeClass" => immutable(&["handler"]),
            _ => {}
        }
    }

    fn name_check(&self) -> NameCheck {
        match (self.group, self.kind) {
            (_, "Namespace" | "StatefulSet") => names::dns_label,
            (_, "Service") => names::dns_1035_label,
            ("rbac.authorization.k8s.io", _)
            | ("", "Event")
            | (
                _,
                "IPAddress" | "APIService" | "CertificateSigningRequest" | "PodDisruptionBudget",
            ) => names::path_segment,
            _ => names::dns_subdomain,
        }
    }
}
