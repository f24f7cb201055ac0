//! The decision on each field of a pod: used, refused, or reported as ignored.
//!
//! Each struct is taken apart without `..`, so a field that Kubernetes adds does not compile until
//! someone decides about it. A field bound to `_` is used, and the comment says where.

mod container;
mod security;
mod volumes;

use isopod_kube_types::OtherFields;
use isopod_kube_types::core::{DnsPolicy, PodSpec, RestartPolicy};

use crate::pod::Pod;

/// The parts of a pod that this node does not carry out.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unsupported {
    /// Those without which the pod would be less confined, or could not work.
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
            hostname_override,
            security_context,
            other,
        } = spec;

        self.refuse_if(!resource_claims.is_empty(), "resource claims");
        self.ignore_if(hostname_override.is_some(), "spec", "hostnameOverride");
        self.ignore_unknown("spec", other);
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

    fn refuse_if(&mut self, is_used: bool, feature: &str) {
        self.refused.extend(is_used.then(|| feature.to_owned()));
    }

    fn ignore_if(&mut self, is_set: bool, path: &str, field: &str) {
        self.ignored.extend(is_set.then(|| format!("{path}.{field}")));
    }

    /// Refuses the fields of a newer Kubernetes, where they are likely to guard something.
    fn refuse_unknown(&mut self, path: &str, fields: &OtherFields) {
        self.refused.extend(fields.iter().map(|(name, _)| format!("{path}.{name}")));
    }

    fn ignore_unknown(&mut self, path: &str, fields: &OtherFields) {
        self.ignored.extend(fields.iter().map(|(name, _)| format!("{path}.{name}")));
    }
}
