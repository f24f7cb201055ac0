//! The plugins that affect scheduling: priorities, taints, tolerations and runtime classes.

use serde_json::{Value, json};

use crate::{
    Operation, Refusal, Request, Stored, Verdict, forbid, items, members, name, push, quantity,
    text,
};

const NOT_READY: &str = "node.kubernetes.io/not-ready";
const UNREACHABLE: &str = "node.kubernetes.io/unreachable";
const TOLERATION_S: i64 = 300;

/// TaintNodesByCondition: keeps pods off a new node until it has reported that it is ready.
pub(crate) fn taint_new_node(request: &Request<'_>, node: &mut Value) -> Verdict {
    let is_present = |taint: &Value| taint["key"] == NOT_READY && taint["effect"] == "NoSchedule";
    if request.creates("Node") && !items(&node["spec"]["taints"]).iter().any(is_present) {
        push(&mut node["spec"]["taints"], json!({"key": NOT_READY, "effect": "NoSchedule"}));
    }
    Ok(())
}

/// DefaultTolerationSeconds: lets a pod stay on a failed node for a time, by default five minutes.
pub(crate) fn add_tolerations(request: &Request<'_>, pod: &mut Value) -> Verdict {
    if !request.writes("Pod") {
        return Ok(());
    }
    for (key, seconds) in [NOT_READY, UNREACHABLE].into_iter().zip(request.context.tolerations_s())
    {
        let seconds = seconds.unwrap_or(TOLERATION_S);
        let tolerates = |toleration: &Value| {
            [key, ""].contains(&text(&toleration["key"]))
                && matches!(text(&toleration["effect"]), "NoExecute" | "")
        };
        if !items(&pod["spec"]["tolerations"]).iter().any(tolerates) {
            let toleration = json!({"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds});
            push(&mut pod["spec"]["tolerations"], toleration);
        }
    }
    Ok(())
}

/// Keeps the two PriorityClasses on which network and storage drivers depend.
pub(crate) fn protect_system_classes(request: &Request<'_>) -> Verdict {
    let is_system = request.kind == "PriorityClass"
        && matches!(name(request.old), "system-cluster-critical" | "system-node-critical");
    if is_system && request.operation == Operation::Delete {
        return forbid("this is a system priority class and cannot be deleted");
    }
    Ok(())
}

/// Priority: sets a pod's priority and preemption policy from its class.
pub(crate) fn set_priority(request: &Request<'_>, pod: &mut Value) -> Verdict {
    if request.updates("Pod", "") {
        for field in ["priority", "preemptionPolicy"] {
            if let Some(old) =
                request.old["spec"].get(field).filter(|_| pod["spec"][field].is_null())
            {
                pod["spec"][field] = old.clone();
            }
        }
    }
    if !request.creates("Pod") {
        return Ok(());
    }
    let spec = &mut pod["spec"];
    let class = match text(&spec["priorityClassName"]) {
        "" => default_priority_class(request),
        wanted => match request.context.get("PriorityClass", "", wanted) {
            None => return forbid(format!("no PriorityClass with name {wanted} was found")),
            class => class,
        },
    };
    let class: &Value = class.as_ref().map_or(&Value::Null, |class| class);
    let priority = class["value"].as_i64().unwrap_or_default();
    let policy = class["preemptionPolicy"].as_str().unwrap_or("PreemptLowerPriority");
    let conflict = |field: &str, given: &str, computed: &str| {
        forbid(format!(
            "the {field} ({given}) must not be provided in pod spec; priority admission controller computed {computed} \
             from the given PriorityClass name"
        ))
    };
    if let Some(given) = spec["priority"].as_i64().filter(|given| *given != priority) {
        return conflict("integer value of priority", &given.to_string(), &priority.to_string());
    }
    if let Some(given) = spec["preemptionPolicy"].as_str().filter(|given| *given != policy) {
        return conflict("string value of PreemptionPolicy", given, policy);
    }
    (spec["priority"], spec["preemptionPolicy"]) = (priority.into(), policy.into());
    if !class.is_null() {
        spec["priorityClassName"] = name(class).into();
    }
    Ok(())
}

/// Priority: only one class may be the default.
pub(crate) fn check_default_priority(request: &Request<'_>, class: &Value) -> Verdict {
    if request.writes("PriorityClass")
        && class["globalDefault"] == true
        && let Some(other) = default_priority_class(request)
        && name(&other) != name(request.old)
    {
        return forbid(format!(
            "PriorityClass {} is already marked as default. Only one default can exist",
            name(&other)
        ));
    }
    Ok(())
}

/// RuntimeClass: adds the class's overhead, node selector and tolerations to a pod.
pub(crate) fn apply_runtime_class(request: &Request<'_>, pod: &mut Value) -> Verdict {
    if !request.creates("Pod") {
        return Ok(());
    }
    let Some(class) = runtime_class(request, pod)? else { return Ok(()) };
    let spec = &mut pod["spec"];
    if let Some(overhead) = class["overhead"].get("podFixed").filter(|_| spec["overhead"].is_null())
    {
        spec["overhead"] = overhead.clone();
    }
    for (key, value) in members(&class["scheduling"]["nodeSelector"]) {
        if let Some(own) = spec["nodeSelector"][key].as_str().filter(|own| *own != text(value)) {
            let value = text(value);
            return forbid(format!(
                "conflict: runtimeClass.scheduling.nodeSelector[{key}] = {value}; pod.spec.nodeSelector[{key}] = {own}"
            ));
        }
        spec["nodeSelector"][key] = value.clone();
    }
    for toleration in items(&class["scheduling"]["tolerations"]) {
        if !items(&spec["tolerations"]).contains(toleration) {
            push(&mut spec["tolerations"], toleration.clone());
        }
    }
    Ok(())
}

/// RuntimeClass: a pod's overhead must be that of its class.
pub(crate) fn check_overhead(request: &Request<'_>, pod: &Value) -> Verdict {
    if !request.creates("Pod") {
        return Ok(());
    }
    let amounts = |list: &Value| {
        members(list).map(|(name, amount)| (name.clone(), quantity(amount))).collect::<Vec<_>>()
    };
    let own = amounts(&pod["spec"]["overhead"]);
    match runtime_class(request, pod)?.filter(|class| !class["overhead"].is_null()) {
        Some(class) if amounts(&class["overhead"]["podFixed"]) != own => {
            forbid("pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead")
        }
        None if !own.is_empty() => forbid(
            "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead",
        ),
        _ => Ok(()),
    }
}

/// Returns the default class. If a race left several, it is the one with the lowest priority.
fn default_priority_class<'a>(request: &Request<'a>) -> Option<Stored<'a>> {
    let classes = request.context.list("PriorityClass", "").into_iter();
    classes
        .filter(|class| class["globalDefault"] == true)
        .min_by_key(|class| class["value"].as_i64())
}

fn runtime_class<'a>(request: &Request<'a>, pod: &Value) -> Result<Option<Stored<'a>>, Refusal> {
    let Some(wanted) = pod["spec"]["runtimeClassName"].as_str() else { return Ok(None) };
    let class = request.context.get("RuntimeClass", "", wanted);
    class.map(Some).ok_or_else(|| {
        Refusal::Forbidden(format!("pod rejected: RuntimeClass {wanted:?} not found"))
    })
}
