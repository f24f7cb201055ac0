//! Validation of built-in kinds. A kind that is not named here has only its metadata checked.
//!
//! Messages and paths equal those of Kubernetes, odd ones included. The rules are a subset of
//! its rules: `tests/differential` shows those that were compared.

mod addresses;
mod admission;
mod autoscaler;
mod certificates;
mod cluster;
mod conditions;
mod container;
mod csi;
mod cursor;
mod devices;
mod event;
mod flow_control;
mod go_value;
mod indexed_job;
mod job;
mod migration;
mod network;
mod pem;
mod pod;
mod pod_annotations;
mod pod_certificate;
mod pod_os;
mod pod_resources;
mod quota;
mod rbac;
mod scheduling;
mod security;
mod service;
mod status;
mod storage;
mod trust_bundle;
mod volume;
mod volume_drivers;
mod workloads;

use std::cell::RefCell;

use isopod_kube_schema::{FieldError, FieldPath};
use serde_json::Value;

use crate::equality::respelled;
use crate::{NameCheck, Resource, names, validate_metadata};
pub use addresses::is_cidr;
pub(crate) use addresses::parse as parse_address;
use cursor::Cursor;
pub(crate) use devices::{allocated_devices, device_id};

/// Validates the conversion webhook of a CustomResourceDefinition, by the rules of other webhooks.
pub fn validate_conversion_webhook(definition: &Value) -> Vec<FieldError> {
    let errors = RefCell::default();
    admission::conversion_webhook(&Cursor::new(definition, &errors).get("spec.conversion"));
    errors.into_inner()
}

impl Resource {
    /// Validates a prepared object. `old` is the stored object, for an update through
    /// `subresource`, which is empty for the object itself.
    ///
    /// An update may keep a fault that the stored object has. An object from before a rule was
    /// added could otherwise never be scaled, nor lose its finalizers. For the same reason, a
    /// default that is newer than the stored object is no change to an immutable field.
    pub fn validate(&self, subresource: &str, new: &Value, old: Option<&Value>) -> Vec<FieldError> {
        let errors = self.new_faults(subresource, new, old);
        if !errors.is_empty()
            && let Some(old) = old
        {
            let mut defaulted = old.clone();
            self.set_defaults(&mut defaulted);
            if defaulted != *old && self.new_faults(subresource, new, Some(&defaulted)).is_empty() {
                return Vec::new();
            }
        }
        errors
    }

    /// Returns the faults of `new`, without those that an unchanged write of `old` would have too.
    fn new_faults(&self, subresource: &str, new: &Value, old: Option<&Value>) -> Vec<FieldError> {
        let mut errors = self.faults(subresource, new, old);
        if !errors.is_empty()
            && let Some(old) = old
        {
            let stored = self.faults(subresource, old, Some(old));
            errors.retain(|error| !stored.contains(error));
        }
        errors
    }

    fn faults(&self, subresource: &str, new: &Value, old: Option<&Value>) -> Vec<FieldError> {
        let mut errors = validate_metadata(new, old, self.namespaced, self.name_check());
        // Kubernetes gives a Job the labels generated for its pods only after validation. So it
        // reports an invalid label under the template, and not under the Job's own metadata.
        if self.kind == "Job" && old.is_none() && crate::strategy::has_only_generated_labels(new) {
            errors.retain(|error| error.field != FieldPath::new("metadata.labels"));
        }
        if self.has_declared_name() {
            errors.retain(|error| error.field != FieldPath::new("metadata.generateName"));
        }

        let errors = RefCell::new(errors);
        let object = Cursor::new(new, &errors);
        if self.needs_qualified_finalizers() {
            added_finalizers(&object, old);
        }
        match (subresource, old) {
            ("status" | "approval", Some(old)) => {
                status::validate(self.kind, subresource, &object, old)
            }
            _ => {
                // Another spelling of a quantity is no change to an immutable field.
                let old = old.map(|old| respelled(self.message(), old, new));
                self.validate_content(&object, subresource, old.as_ref());
            }
        }

        if self.kind == "Pod" {
            pod_annotations::validate(&object, old);
        }
        match self.group {
            "admissionregistration.k8s.io" if old.is_none() => admission::unreserved_name(&object),
            "resource.k8s.io" => {
                let old = old.map(|old| respelled(self.message(), old, new));
                devices::declared(self.message(), &object, old.as_ref());
            }
            _ => {}
        }
        errors.into_inner()
    }

    fn validate_content(&self, object: &Cursor<'_>, subresource: &str, old: Option<&Value>) {
        let spec = &object.get("spec");
        match self.kind {
            "Pod" => pod::pod(object, subresource, old),
            "PodTemplate" => pod::template(&object.get("template")),
            "Deployment" => workloads::deployment(spec, old),
            "ReplicaSet" => workloads::replica_set(spec, old),
            "DaemonSet" => workloads::daemon_set(spec, old),
            "StatefulSet" => workloads::stateful_set(spec, old),
            "ReplicationController" => workloads::replication_controller(spec),
            "ControllerRevision" => workloads::revision(object, old),
            "PodDisruptionBudget" => workloads::disruption_budget(spec),
            "Job" => job::job(object, old),
            "CronJob" => job::cron_job(object, old),
            "HorizontalPodAutoscaler" => autoscaler::validate(spec),
            "Service" => {
                service::service(spec, old);
                service::annotated_source_ranges(object);
            }
            "Endpoints" => service::endpoints(object),
            "EndpointSlice" => service::endpoint_slice(object, old),
            "Ingress" => network::ingress(object, old),
            "IngressClass" => network::ingress_class(spec, old),
            "NetworkPolicy" => network::network_policy(spec, old),
            "IPAddress" => addresses::ip_address(spec, old),
            "ServiceCIDR" => addresses::service_cidr(spec, old),
            "ConfigMap" => storage::config_map(object, old),
            "Secret" => storage::secret(object, old),
            "PersistentVolume" => storage::volume(object, old),
            "PersistentVolumeClaim" => {
                storage::claim(spec, old);
                old.inspect(|old| storage::class_annotation_update(object, old));
            }
            "StorageClass" => storage::storage_class(object, old),
            "CSIDriver" => csi::driver(spec, old),
            "CSINode" => csi::node(spec, old),
            "CSIStorageCapacity" => csi::capacity(object, old),
            "VolumeAttachment" => csi::attachment(object, old),
            "VolumeAttributesClass" => csi::attributes_class(object, old),
            "Role" | "ClusterRole" => rbac::role(object, self.namespaced),
            "RoleBinding" | "ClusterRoleBinding" => rbac::binding(object, self.namespaced, old),
            "Namespace" => cluster::namespace(spec),
            "Node" => cluster::node(object, old),
            "Lease" => cluster::lease(spec),
            "PriorityClass" => cluster::priority_class(object, old),
            "RuntimeClass" => cluster::runtime_class(object, old),
            "APIService" => cluster::api_service(object),
            "FlowSchema" => flow_control::flow_schema(spec),
            "PriorityLevelConfiguration" => flow_control::priority_level(spec),
            "LimitRange" => quota::limit_range(spec),
            "ResourceQuota" => quota::resource_quota(spec, old),
            "Event" if self.group.is_empty() => event::core(object),
            "Event" => event::current(object, old),
            "CertificateSigningRequest" => certificates::request(spec),
            "ClusterTrustBundle" => trust_bundle::validate(object, old),
            "PodCertificateRequest" => pod_certificate::request(object, old),
            "StorageVersionMigration" => migration::validate(object, old),
            "MutatingWebhookConfiguration" | "ValidatingWebhookConfiguration" => {
                admission::webhooks(object)
            }
            "ValidatingAdmissionPolicy" => admission::policy(spec),
            "ValidatingAdmissionPolicyBinding" => admission::binding(spec),
            "MutatingAdmissionPolicy" => admission::mutating_policy(spec),
            "MutatingAdmissionPolicyBinding" => admission::mutating_binding(spec),
            "DeviceTaintRule" => devices::rule(spec),
            "DeviceClass" => devices::class(spec),
            "ResourceClaim" if old.is_none() => devices::claim(spec),
            "ResourceClaimTemplate" => devices::template(object, old),
            "ResourceSlice" => devices::slice(spec, old),
            _ => {}
        }
    }

    fn name_check(&self) -> NameCheck {
        match (self.group, self.kind) {
            (_, "Namespace" | "Service" | "StatefulSet") => names::dns_label,
            _ if self.has_declared_name() => devices::long_name,
            // The rule for a bundle's name depends on its signer, so `trust_bundle` checks it.
            (_, "ClusterTrustBundle") => |_| Vec::new(),
            (_, "IPAddress") => addresses::canonical_ip,
            ("rbac.authorization.k8s.io", _)
            | ("", "Event")
            | (_, "APIService" | "CertificateSigningRequest" | "PodDisruptionBudget") => {
                names::path_segment
            }
            _ => names::dns_subdomain,
        }
    }

    /// Returns whether Kubernetes checks the name by declarative validation (a `+k8s:` tag). Such a
    /// rule sees only `metadata.name`, so a fault in `generateName` is not reported separately.
    fn has_declared_name(&self) -> bool {
        matches!(self.kind, "DeviceClass" | "ReplicationController")
    }

    /// Returns whether a finalizer of this kind must be a standard one or have a domain prefix.
    fn needs_qualified_finalizers(&self) -> bool {
        let groups = [
            "",
            "apps",
            "batch",
            "autoscaling",
            "certificates.k8s.io",
            "networking.k8s.io",
            "rbac.authorization.k8s.io",
            "resource.k8s.io",
            "storagemigration.k8s.io",
        ];
        groups.contains(&self.group) && self.kind != "Event"
    }
}

/// Checks the names of the finalizers that a write adds.
fn added_finalizers(object: &Cursor<'_>, old: Option<&Value>) {
    let before = old.and_then(|old| old["metadata"]["finalizers"].as_array());
    for name in object.get("metadata.finalizers").items() {
        if before.is_none_or(|before| !before.contains(name.value)) {
            cluster::finalizer(&name);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_update_may_keep_a_stored_fault_but_not_add_one() {
        let resource = Resource::of_kind("batch/v1", "CronJob").unwrap();
        let cron_job = |schedule: &str, suspend: bool| {
            let pod =
                json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]});
            let mut object = json!({
                "metadata": {"name": "a", "namespace": "n", "resourceVersion": "1"},
                "spec": {"schedule": schedule, "suspend": suspend, "jobTemplate": {"spec": {"template": {"spec": pod}}}},
            });
            resource.renormalize(&mut object);
            resource.set_defaults(&mut object);
            object
        };
        let stored = cron_job("@every 1d", false);

        assert_eq!(resource.validate("", &stored, None).len(), 1);
        assert_eq!(resource.validate("", &cron_job("@every 1d", true), Some(&stored)), []);
        assert_eq!(resource.validate("", &cron_job("@every 2d", false), Some(&stored)).len(), 1);
    }

    /// Returns a pod with its defaults, and its faults.
    fn checked_pod(mut spec: Value, resources: &Value) -> (Value, Vec<String>) {
        let resource = Resource::of_kind("v1", "Pod").unwrap();
        spec["containers"] = json!([{"name": "c", "image": "i", "resources": resources}]);
        let mut pod = json!({"metadata": {"name": "p", "namespace": "n"}, "spec": spec});
        resource.renormalize(&mut pod);
        resource.set_defaults(&mut pod);
        resource.prepare_create(&mut pod, "2026-01-01T00:00:00Z");

        let errors = resource.validate("", &pod, None).iter().map(ToString::to_string).collect();
        (pod, errors)
    }

    #[test]
    fn image_volumes_and_pod_level_resources_are_checked() {
        let volume = |image| json!({"volumes": [{"name": "v", "image": image}]});
        for (spec, expected) in [
            (volume(json!({})), "spec.volumes[0].image.reference: Required value"),
            (
                volume(json!({"reference": "i", "pullPolicy": "Often"})),
                "spec.volumes[0].image.pullPolicy: Unsupported value",
            ),
            (
                json!({"os": {"name": "windows"}, "resources": {"limits": {"cpu": "1"}}}),
                "spec.resources: Forbidden: may not be set for a windows pod",
            ),
            (
                json!({"resources": {"limits": {"hugepages-2Mi": "2Mi"}}}),
                "spec.resources: Forbidden: HugePages require cpu or memory",
            ),
        ] {
            let (_, errors) = checked_pod(spec, &json!({}));
            assert!(matches!(&errors[..], [only] if only.starts_with(expected)), "{errors:?}");
        }
    }

    #[test]
    fn a_pod_with_resources_gets_the_huge_pages_of_its_containers() {
        let container = json!({"limits": {"memory": "1Gi", "hugepages-2Mi": "4Mi"}});
        let (pod, errors) =
            checked_pod(json!({"resources": {"requests": {"cpu": "1"}}}), &container);

        let expected = json!({"limits": {"memory": "1Gi", "hugepages-2Mi": "4Mi"},
            "requests": {"cpu": "1", "memory": "1Gi", "hugepages-2Mi": "4Mi"}});
        assert_eq!(pod["spec"]["resources"], expected);
        assert!(errors.is_empty(), "{errors:?}");
    }

    #[test]
    fn a_pod_from_before_a_default_can_be_updated() {
        let resource = Resource::of_kind("v1", "Pod").unwrap();
        let spec = json!({"volumes": [{"name": "v", "image": {"reference": "i"}}]});
        let (mut pod, _) = checked_pod(spec, &json!({}));
        pod["metadata"]["resourceVersion"] = "1".into();
        assert_eq!(pod["spec"]["volumes"][0]["image"]["pullPolicy"], "Always");

        let mut stored = pod.clone();
        stored["spec"]["volumes"][0]["image"] = json!({"reference": "i"});
        assert_eq!(resource.validate("", &pod, Some(&stored)), []);

        pod["spec"]["volumes"][0]["image"]["pullPolicy"] = "Never".into();
        assert_eq!(resource.validate("", &pod, Some(&stored)).len(), 1);
    }

    #[test]
    fn containers_stay_within_the_resources_of_their_pod() {
        let resource = Resource::of_kind("v1", "Pod").unwrap();
        for (own, each, expected) in [
            (
                json!({"limits": {"cpu": "3"}}),
                json!({"limits": {"cpu": "2"}, "requests": {"cpu": "1"}}),
                vec![],
            ),
            (
                json!({"requests": {"memory": "1Gi"}}),
                json!({"requests": {"memory": "600Mi"}}),
                vec![
                    r#"spec.resources.requests[memory]: Invalid value: "1Gi": must be greater than or equal to aggregate container requests of 1200Mi"#,
                ],
            ),
            (
                json!({"limits": {"cpu": "1"}}),
                json!({"limits": {"cpu": "2"}, "requests": {"cpu": "100m"}}),
                vec![
                    r#"spec.resources.containers[0][cpu].limits: Invalid value: "2": must be less than or equal to pod limits of 1"#,
                    r#"spec.resources.containers[1][cpu].limits: Invalid value: "2": must be less than or equal to pod limits of 1"#,
                ],
            ),
        ] {
            let containers =
                ["a", "b"].map(|name| json!({"name": name, "image": "i", "resources": each}));
            let mut pod = json!({"metadata": {"name": "p", "namespace": "n"},
                "spec": {"resources": own, "containers": containers}});
            resource.renormalize(&mut pod);
            resource.set_defaults(&mut pod);
            resource.prepare_create(&mut pod, "2026-01-01T00:00:00Z");

            let errors = resource.validate("", &pod, None);
            assert_eq!(Vec::from_iter(errors.iter().map(ToString::to_string)), expected);
        }
    }

    #[test]
    fn a_claim_with_stored_faults_can_be_released() {
        let resource = Resource::of_kind("resource.k8s.io/v1", "ResourceClaim").unwrap();
        let exactly = json!({"deviceClassName": "c", "tolerations": [{"operator": "Unknown"}]});
        let mut stored = json!({
            "metadata": {"name": "a", "namespace": "n", "resourceVersion": "1", "finalizers": ["a.b/c"]},
            "spec": {"devices": {"requests": [{"name": "r", "exactly": exactly}]}},
            "status": {
                "allocation": {"devices": {"results": [{"request": "absent"}]}},
                "reservedFor": [{"name": "p"}],
                "devices": [{}],
            },
        });
        resource.renormalize(&mut stored);
        resource.set_defaults(&mut stored);
        assert_eq!(resource.validate("", &stored, None).len(), 3);

        let mut new = stored.clone();
        new["metadata"]["finalizers"].take();
        assert_eq!(resource.validate("", &new, Some(&stored)), []);
        assert_eq!(resource.validate("status", &new, Some(&stored)), []);
        for field in ["reservedFor", "allocation"] {
            new["status"][field].take();
            resource.prepare_update("status", &mut new, &stored);
            assert_eq!(resource.validate("status", &new, Some(&stored)), []);
        }
    }

    #[test]
    fn a_workload_with_a_stored_fault_can_be_scaled() {
        let resource = Resource::of_kind("apps/v1", "Deployment").unwrap();
        let deployment = |replicas: i64| {
            let container =
                json!({"name": "c", "image": "i", "securityContext": {"procMount": "Unmasked"}});
            let labels = json!({"app": "a"});
            let template =
                json!({"metadata": {"labels": labels}, "spec": {"containers": [container]}});
            let mut object = json!({
                "metadata": {"name": "a", "namespace": "n", "resourceVersion": "1"},
                "spec": {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template},
            });
            resource.renormalize(&mut object);
            resource.set_defaults(&mut object);
            object
        };
        let stored = deployment(1);

        assert_eq!(resource.validate("", &stored, None).len(), 1);
        assert_eq!(resource.validate("scale", &deployment(0), Some(&stored)), []);
        assert_eq!(resource.validate("scale", &deployment(-1), Some(&stored)).len(), 1);
    }
}
