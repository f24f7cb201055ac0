//! The amounts that an object counts for in a quota, as in Kubernetes' `pkg/quota/v1/evaluator/core`.

use std::collections::BTreeMap;

use isopod_kube_types::Quantity;
use isopod_kube_types::core::{
    PersistentVolumeClaim, Pod, PodAffinityTerm, PodSpec, QosClass, QuotaScope, ResourceQuotaSpec,
    ScopeOperator, Service, ServiceSpec, ServiceType,
};
use serde_json::Value;

use crate::Refusal;
use crate::classes::{requested_size, storage_class};
use crate::kinds::{AllocationMode, ResourceClaim};
use crate::object::decode;
use crate::pods::{self, Amounts, containers};

/// The resources that a quota can also count under their plain name.
const COUNTED: [&str; 7] = [
    "configmaps",
    "persistentvolumeclaims",
    "pods",
    "replicationcontrollers",
    "resourcequotas",
    "secrets",
    "services",
];
/// The end of the key that counts the devices of a class.
pub(super) const DEVICES_SUFFIX: &str = ".deviceclass.resource.k8s.io/devices";
/// The most devices of one allocation, and so the charge for a request for all devices of a class.
const ALLOCATED_DEVICES_MAX: i64 = 32;

/// Amounts by their key in a quota, such as `requests.cpu`.
pub(super) type Usage = BTreeMap<String, Quantity>;

/// An object that a quota counts.
pub(super) enum Consumer {
    Pod(Box<Pod>),
    Service(Box<Service>),
    VolumeClaim(Box<PersistentVolumeClaim>),
    DeviceClaim(ResourceClaim),
    /// An object of which only the number is limited.
    Other,
}

impl Consumer {
    pub(super) fn decode(kind: &str, object: &Value) -> Result<Self, Refusal> {
        Ok(match kind {
            "Pod" => Self::Pod(decode(object)?),
            "Service" => Self::Service(decode(object)?),
            "PersistentVolumeClaim" => Self::VolumeClaim(decode(object)?),
            "ResourceClaim" => Self::DeviceClaim(decode(object)?),
            _ => Self::Other,
        })
    }

    /// Returns what the object consumes, or nothing if it is outside the quota's scopes.
    pub(super) fn usage(&self, quota: &ResourceQuotaSpec, resource: &str) -> Usage {
        if !self.is_in_scope(quota) {
            return Usage::new();
        }

        let mut usage = Usage::from([(format!("count/{resource}"), Quantity::from_units(1))]);
        if COUNTED.contains(&resource) {
            usage.insert(resource.into(), Quantity::from_units(1));
        }

        match self {
            Self::Pod(pod) => add_pod(&mut usage, &pod.spec),
            Self::Service(service) => add_service(&mut usage, &service.spec),
            Self::VolumeClaim(claim) => add_volume_claim(&mut usage, claim),
            Self::DeviceClaim(claim) => add_device_claim(&mut usage, claim),
            Self::Other => {}
        }
        usage
    }

    /// Returns whether the object is in all of a quota's scopes.
    pub(super) fn is_in_scope(&self, quota: &ResourceQuotaSpec) -> bool {
        // A plain scope is short for an expression with `Exists`.
        let mut expressions = quota.scope_selector.iter().flat_map(|all| &all.match_expressions);
        quota.scopes.iter().all(|scope| self.matches(scope, &ScopeOperator::Exists, &[]))
            && expressions.all(|expression| {
                let operator = expression.operator.as_ref().unwrap_or(&ScopeOperator::Exists);
                (expression.scope_name.as_ref())
                    .is_some_and(|scope| self.matches(scope, operator, &expression.values))
            })
    }

    fn matches(&self, scope: &QuotaScope, operator: &ScopeOperator, values: &[String]) -> bool {
        // An empty name stands for no class.
        let selects = |class: &str| match operator {
            ScopeOperator::In => values.iter().any(|value| value == class),
            ScopeOperator::NotIn => values.iter().all(|value| value != class),
            ScopeOperator::DoesNotExist => class.is_empty(),
            ScopeOperator::Exists | ScopeOperator::Other(_) => !class.is_empty(),
        };
        let is_best_effort = |pod: &Pod| pod.status.qos_class == Some(QosClass::BestEffort);

        match (self, scope) {
            (Self::Pod(pod), QuotaScope::Terminating) => pod.spec.active_deadline_seconds.is_some(),
            (Self::Pod(pod), QuotaScope::NotTerminating) => {
                pod.spec.active_deadline_seconds.is_none()
            }
            (Self::Pod(pod), QuotaScope::BestEffort) => is_best_effort(pod),
            (Self::Pod(pod), QuotaScope::NotBestEffort) => !is_best_effort(pod),
            (Self::Pod(pod), QuotaScope::PriorityClass) => selects(&pod.spec.priority_class_name),
            (Self::Pod(pod), QuotaScope::CrossNamespacePodAffinity) => affinity_terms(&pod.spec)
                .any(|term| !term.namespaces.is_empty() || term.namespace_selector.is_some()),
            (Self::VolumeClaim(claim), QuotaScope::VolumeAttributesClass) => {
                let classes = attributes_classes(claim);
                if classes.is_empty() { selects("") } else { classes.into_iter().any(selects) }
            }
            _ => false,
        }
    }
}

fn add_pod(usage: &mut Usage, spec: &PodSpec) {
    let named = |list: Amounts| {
        let holders = containers(spec).map(|container| container.resources);
        holders.chain(spec.resources.as_deref()).flat_map(move |holder| list.of(holder).keys())
    };
    let total = |list: Amounts, resource: &str| {
        let overhead = spec.overhead.get(resource).copied();
        pods::sum(pods::total(spec, list, resource), overhead).unwrap_or_default()
    };

    for resource in named(Amounts::Requests).chain(spec.overhead.keys()) {
        let amount = total(Amounts::Requests, resource);
        usage.insert(format!("requests.{resource}"), amount);
        // `cpu` is short for `requests.cpu`. An extended resource has no short form.
        if !resource.contains('/') {
            usage.insert(resource.into(), amount);
        }
    }

    // The overhead raises a limit, but sets none.
    for resource in named(Amounts::Limits) {
        usage.insert(format!("limits.{resource}"), total(Amounts::Limits, resource));
    }
}

fn add_service(usage: &mut Usage, spec: &ServiceSpec) {
    let load_balancers = match spec.r#type {
        Some(ServiceType::LoadBalancer) => 1,
        Some(ServiceType::NodePort) => 0,
        _ => return,
    };
    usage.insert("services.loadbalancers".into(), Quantity::from_units(load_balancers));

    // A load balancer that allocates no node ports still has those that it names.
    let allocates = spec.allocate_load_balancer_node_ports != Some(false);
    let ports = spec.ports.iter().filter(|port| allocates || port.node_port != 0);
    usage.insert("services.nodeports".into(), Quantity::from_units(ports.count() as i64));
}

fn add_volume_claim(usage: &mut Usage, claim: &PersistentVolumeClaim) {
    // A request can be lowered while an expansion is under way, and the volume does not shrink.
    let allocated = claim.status.allocated_resources.get("storage").copied();
    let size = allocated.max(requested_size(claim)).unwrap_or_default();
    usage.insert("requests.storage".into(), size);

    if let Some(class) = storage_class(claim) {
        let prefix = format!("{class}.storageclass.storage.k8s.io");
        usage.insert(format!("{prefix}/persistentvolumeclaims"), Quantity::from_units(1));
        usage.insert(format!("{prefix}/requests.storage"), size);
    }
}

fn add_device_claim(usage: &mut Usage, claim: &ResourceClaim) {
    for request in &claim.spec.devices.requests {
        // Only one alternative is allocated, so each class is charged for its largest.
        let mut largest: BTreeMap<&str, i64> = BTreeMap::new();
        for choice in request.exactly.iter().chain(&request.first_available) {
            let wants_all = choice.mode == Some(AllocationMode::All);
            let count = if wants_all { ALLOCATED_DEVICES_MAX } else { choice.count };
            let entry = largest.entry(&choice.class).or_default();
            *entry = count.max(*entry);
        }

        for (class, count) in largest {
            let key = format!("{class}{DEVICES_SUFFIX}");
            let total = usage.entry(key).or_default();
            *total = *total + Quantity::from_units(count);
        }
    }
}

/// Returns the VolumeAttributesClasses that a claim asks for, has, or is being moved to.
fn attributes_classes(claim: &PersistentVolumeClaim) -> Vec<&str> {
    let change = claim.status.modify_volume_status.as_ref();
    let classes = [
        claim.spec.volume_attributes_class_name.as_deref(),
        claim.status.current_volume_attributes_class_name.as_deref(),
        change.map(|change| change.target_volume_attributes_class_name.as_str()),
    ];
    classes.into_iter().flatten().filter(|class| !class.is_empty()).collect()
}

/// Returns the required and preferred terms of a pod's affinity and anti-affinity.
fn affinity_terms(spec: &PodSpec) -> impl Iterator<Item = &PodAffinityTerm> {
    let lists = spec.affinity.iter().flat_map(|affinity| {
        let near = affinity.pod_affinity.iter().map(|own| (&own.required, &own.preferred));
        near.chain(affinity.pod_anti_affinity.iter().map(|own| (&own.required, &own.preferred)))
    });
    lists.flat_map(|(required, preferred)| {
        required.iter().chain(preferred.iter().map(|weighted| &weighted.pod_affinity_term))
    })
}
