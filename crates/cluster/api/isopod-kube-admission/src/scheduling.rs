//! The plugins that affect scheduling: priorities, taints, tolerations and runtime classes.

use isopod_kube_types::Meta;
use isopod_kube_types::core::{
    Node, Pod, PodSpec, PreemptionPolicy, Taint, TaintEffect, Toleration, TolerationOperator,
};
use isopod_kube_types::node::RuntimeClass;

use crate::kinds::PriorityClass;
use crate::object::{Candidate, Draft, decode, edit, metadata};
use crate::{Operation, Refusal, Request, Verdict, forbid, require};

const NOT_READY: &str = "node.kubernetes.io/not-ready";
const UNREACHABLE: &str = "node.kubernetes.io/unreachable";
const TOLERATION_S: i64 = 300;
const SYSTEM_CLASSES: [&str; 2] = ["system-cluster-critical", "system-node-critical"];

/// TaintNodesByCondition: keeps pods off a new node until it has reported that it is ready.
pub(crate) fn taint_new_node(request: &Request<'_>, draft: &mut Draft<'_>) -> Verdict {
    if !request.creates("Node") {
        return Ok(());
    }

    edit(draft.json(), |node: &mut Node| {
        let effect = Some(TaintEffect::NoSchedule);
        let taints = &mut node.spec.taints;
        if !taints.iter().any(|taint| taint.key == NOT_READY && taint.effect == effect) {
            taints.push(Taint { key: NOT_READY.into(), effect, ..Taint::default() });
        }
        Ok(())
    })
}

/// DefaultTolerationSeconds: lets a pod stay on a failed node for a time, by default five minutes.
pub(crate) fn add_tolerations(request: &Request<'_>, draft: &mut Draft<'_>) -> Verdict {
    if !request.writes("Pod") {
        return Ok(());
    }

    let tolerations = &mut draft.pod()?.spec.tolerations;
    for (key, seconds) in [NOT_READY, UNREACHABLE].into_iter().zip(request.context.tolerations_s())
    {
        // An empty key or effect stands for all.
        let is_covered = tolerations.iter().any(|own| {
            (own.key == key || own.key.is_empty())
                && matches!(own.effect, Some(TaintEffect::NoExecute) | None)
        });
        if !is_covered {
            tolerations.push(Toleration {
                key: key.into(),
                operator: Some(TolerationOperator::Exists),
                effect: Some(TaintEffect::NoExecute),
                toleration_seconds: Some(seconds.unwrap_or(TOLERATION_S)),
                ..Toleration::default()
            });
        }
    }
    Ok(())
}

/// Keeps the two PriorityClasses on which network and storage drivers depend.
pub(crate) fn protect_system_classes(request: &Request<'_>) -> Verdict {
    let deletes_system_class = request.kind == "PriorityClass"
        && request.operation == Operation::Delete
        && SYSTEM_CLASSES.contains(&metadata(request.old)?.name.as_str());
    require(!deletes_system_class, || "this is a system priority class and cannot be deleted")
}

/// Priority: sets a pod's priority and preemption policy from its class.
pub(crate) fn set_priority(request: &Request<'_>, draft: &mut Draft<'_>) -> Verdict {
    if request.creates("Pod") {
        return apply_priority_class(request, &mut draft.pod()?.spec);
    }

    // Both fields are immutable, so a replacement that leaves them out keeps them.
    if request.updates("Pod", "") {
        let spec = &mut draft.pod()?.spec;
        if spec.priority.is_none() || spec.preemption_policy.is_none() {
            let old = decode::<Pod>(request.old)?.spec;
            spec.priority = spec.priority.or(old.priority);
            spec.preemption_policy = spec.preemption_policy.take().or(old.preemption_policy);
        }
    }
    Ok(())
}

fn apply_priority_class(request: &Request<'_>, spec: &mut PodSpec) -> Verdict {
    // Without any class, the priority is zero.
    let class = match spec.priority_class_name.as_str() {
        "" => default_priority_class(request)?.unwrap_or_default(),
        name => match request.get::<PriorityClass>("", name)? {
            Some(class) => class,
            None => return forbid(format!("no PriorityClass with name {name} was found")),
        },
    };
    let policy = class.preemption_policy.unwrap_or(PreemptionPolicy::PreemptLowerPriority);

    // A pod may repeat the values of its class, but not choose others.
    let conflict = |field: &str, given: &str, computed: &str| {
        forbid(format!(
            "the {field} ({given}) must not be provided in pod spec; priority admission controller computed {computed} \
             from the given PriorityClass name"
        ))
    };
    if let Some(given) = spec.priority.filter(|given| *given != class.value) {
        return conflict("integer value of priority", &given.to_string(), &class.value.to_string());
    }
    if let Some(given) = spec.preemption_policy.as_ref().filter(|given| **given != policy) {
        return conflict("string value of PreemptionPolicy", given.as_str(), policy.as_str());
    }

    spec.priority = Some(class.value);
    spec.preemption_policy = Some(policy);
    spec.priority_class_name = class.metadata.name;
    Ok(())
}

/// Priority: only one class may be the default.
pub(crate) fn check_default_priority(request: &Request<'_>, object: &Candidate<'_>) -> Verdict {
    if request.writes("PriorityClass")
        && decode::<PriorityClass>(object.json)?.global_default
        && let Some(other) = default_priority_class(request)?
        && other.name() != metadata(request.old)?.name
    {
        return forbid(format!(
            "PriorityClass {} is already marked as default. Only one default can exist",
            other.name()
        ));
    }
    Ok(())
}

/// RuntimeClass: adds the class's overhead, node selector and tolerations to a pod.
pub(crate) fn apply_runtime_class(request: &Request<'_>, draft: &mut Draft<'_>) -> Verdict {
    if !request.creates("Pod") {
        return Ok(());
    }
    let spec = &mut draft.pod()?.spec;
    let Some(class) = runtime_class(request, spec)? else { return Ok(()) };

    // An overhead of the pod's own stays, for `check_overhead` to compare.
    if let Some(overhead) = class.overhead.filter(|_| spec.overhead.is_empty()) {
        spec.overhead = overhead.pod_fixed;
    }

    let scheduling = *class.scheduling.unwrap_or_default();
    for (key, value) in scheduling.node_selector {
        if let Some(own) = spec.node_selector.get(&key).filter(|own| **own != value) {
            return forbid(format!(
                "conflict: runtimeClass.scheduling.nodeSelector[{key}] = {value}; pod.spec.nodeSelector[{key}] = {own}"
            ));
        }
        spec.node_selector.insert(key, value);
    }

    for toleration in scheduling.tolerations {
        if !spec.tolerations.contains(&toleration) {
            spec.tolerations.push(toleration);
        }
    }
    Ok(())
}

/// RuntimeClass: a pod's overhead must be that of its class.
pub(crate) fn check_overhead(request: &Request<'_>, object: &Candidate<'_>) -> Verdict {
    if !request.creates("Pod") {
        return Ok(());
    }

    let spec = &object.pod()?.spec;
    match runtime_class(request, spec)?.and_then(|class| class.overhead) {
        Some(overhead) => require(
            overhead.pod_fixed == spec.overhead,
            || "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead",
        ),
        None => require(
            spec.overhead.is_empty(),
            || "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead",
        ),
    }
}

/// Returns the default class. If a race left several, it is the one with the lowest priority.
fn default_priority_class(request: &Request<'_>) -> Result<Option<PriorityClass>, Refusal> {
    let classes = request.list::<PriorityClass>("")?.into_iter();
    Ok(classes.filter(|class| class.global_default).min_by_key(|class| class.value))
}

/// Returns the class that a pod names, which must exist.
fn runtime_class(request: &Request<'_>, spec: &PodSpec) -> Result<Option<RuntimeClass>, Refusal> {
    let Some(name) = &spec.runtime_class_name else { return Ok(None) };
    let missing = || Refusal::Forbidden(format!("pod rejected: RuntimeClass {name:?} not found"));
    request.get("", name)?.map(Some).ok_or_else(missing)
}
