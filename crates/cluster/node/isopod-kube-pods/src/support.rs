//! The decision on each field of a pod: used, refused, or reported as ignored.
//!
//! Each struct is taken apart without `..`. A field bound to `_` is used, and the comment says where.
//! Fields newer than Kubernetes 1.34 are in `other`, and are refused or reported unless named here.

mod container;
mod security;
mod volumes;

use isopod_kube_types::OtherFields;
use isopod_kube_types::core::{DnsPolicy, PodSpec, RestartPolicy};

use crate::pod::Pod;

/// The Node's `status.declaredFeatures`, which must be sorted. The scheduler and the API server
/// keep a pod or a resize away from the node if it needs a feature that is not listed.
pub const DECLARED_FEATURES: [&str; 3] = [
    "InPlacePodLevelResourcesVerticalScaling",
    "InPlacePodVerticalScalingInitContainers",
    "RestartAllContainersOnContainerExits",
];

/// The fields in a spec's `other` that only the control plane acts on.
const CONTROL_PLANE_FIELDS: [&str; 2] = ["evictionResponders", "schedulingGroup"];

/// The parts of a pod that this node does not carry out.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unsupported {
    /// The parts without which the pod would be less confined, or could not work.
    pub refused: Vec<String>,
    /// The paths of fields that the pod runs without.
    pub ignored: Vec<String>,
}

impl Pod {
    /// Returns the parts of the spec that this node does not carry out.
    pub fn unsupported(&self) -> Unsupported {
        let mut found = Unsupported::default();
        for error in self.unreadable().iter().filter(|error| error.path().starts_with("spec")) {
            found.refused.push(format!("a spec that it cannot read: {error}"));
        }

        found.pod(self.spec());
        // The scheduler creates this claim for an extended resource that no device plugin offers.
        if let Some(claim) = &self.status().extended_resource_claim_status {
            found.claim(&claim.resource_claim_name);
        }
        for (role, spec) in self.containers() {
            found.container(role, spec);
        }
        found
    }
}

impl Unsupported {
    fn pod(&mut self, spec: &PodSpec) {
        let PodSpec {
            // The planner.
            init_containers: _,
            containers: _,
            ephemeral_containers: _,
            termination_grace_period_seconds: _,
            active_deadline_seconds: _,
            readiness_gates: _,
            // `names`.
            hostname: _,
            hostname_override: _,
            subdomain: _,
            set_hostname_as_fqdn: _,
            // The sandbox, the environment, pulls, cgroups and tokens.
            host_network: _,
            host_pid: _,
            host_ipc: _,
            host_users: _,
            share_process_namespace: _,
            runtime_class_name: _,
            enable_service_links: _,
            image_pull_secrets: _,
            overhead: _,
            service_account_name: _,
            // Admission and eviction on the node.
            os: _,
            node_name: _,
            node_selector: _,
            affinity: _,
            tolerations: _,
            priority: _,
            priority_class_name: _,
            // The API server and the scheduler have dealt with these.
            service_account: _,
            automount_service_account_token: _,
            scheduler_name: _,
            scheduling_gates: _,
            preemption_policy: _,
            topology_spread_constraints: _,

            restart_policy,
            dns_policy,
            dns_config,
            host_aliases,
            resources,
            volumes,
            resource_claims,
            security_context,
            other,
        } = spec;

        resource_claims.iter().for_each(|claim| self.claim(&claim.name));
        for (field, _) in other.iter() {
            self.ignore_if(!CONTROL_PLANE_FIELDS.contains(&field.as_str()), "spec", field);
        }
        if let Some(context) = security_context {
            self.pod_security(context);
        }
        volumes.iter().for_each(|volume| self.volume(volume));

        let is_unknown = matches!(restart_policy, Some(RestartPolicy::Other(_)));
        self.ignore_if(is_unknown, "spec", "restartPolicy");
        self.ignore_if(matches!(dns_policy, Some(DnsPolicy::Other(_))), "spec", "dnsPolicy");
        dns_config.iter().for_each(|it| self.ignore_unknown("spec.dnsConfig", &it.other));
        host_aliases.iter().for_each(|it| self.ignore_unknown("spec.hostAliases", &it.other));
        resources.iter().for_each(|it| self.ignore_unknown("spec.resources", &it.other));
    }

    fn claim(&mut self, name: &str) {
        let consequence = format!("the resource claim {name:?} cannot be met");
        self.refused.push(format!("dynamic resource allocation ({consequence})"));
    }

    fn ignore_if(&mut self, is_set: bool, path: &str, field: &str) {
        if is_set {
            self.ignored.push(format!("{path}.{field}"));
        }
    }

    /// Refuses the fields of a newer Kubernetes, where they are likely to guard something.
    fn refuse_unknown(&mut self, path: &str, fields: &OtherFields) {
        self.refused.extend(fields.iter().map(|(name, _)| format!("{path}.{name}")));
    }

    fn ignore_unknown(&mut self, path: &str, fields: &OtherFields) {
        self.ignored.extend(fields.iter().map(|(name, _)| format!("{path}.{name}")));
    }
}
