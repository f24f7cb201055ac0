//! The ResourceQuota plugin. It is the last one, and the only one that writes: the server stores
//! the quotas that [`charge_quota`] changed.

use std::collections::BTreeMap;

use isopod_kube_schema::Quantity;
use serde_json::Value;

use crate::limit_ranger::pod_total;
use crate::{
    Operation, Refusal, Request, Verdict, containers, forbid, items, members, name, quantity, text,
};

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

type Usage = BTreeMap<String, Quantity>;

/// Adds what a write consumes to a quota's `status.used`, or refuses the write. `resource` is the
/// plural name with its group: `deployments.apps`. As upstream, the bounds are `status.hard`,
/// which the quota controller sets; it also subtracts what is released.
pub fn charge_quota(
    request: &Request<'_>,
    resource: &str,
    object: &Value,
    quota: &mut Value,
) -> Result<(), Refusal> {
    let can_grow = match (request.operation, request.subresource) {
        (Operation::Create, "") => true,
        (Operation::Update, "" | "resize") => {
            matches!(request.kind, "PersistentVolumeClaim" | "Pod" | "Service")
        }
        _ => false,
    };
    if !can_grow || !is_in_scope(quota, request.kind, object) {
        return Ok(());
    }
    if request.creates("Pod") {
        check_specified(quota, &object["spec"])?;
    }
    let was_counted = !request.old.is_null() && is_in_scope(quota, request.kind, request.old);
    let before =
        if was_counted { usage(request.kind, resource, request.old) } else { Usage::new() };
    let mut exceeded: [Vec<String>; 3] = Default::default();
    for (key, amount) in usage(request.kind, resource, object) {
        let added = amount - before.get(&key).copied().unwrap_or_default();
        let Some(hard) = quantity(&quota["status"]["hard"][&key]).filter(|_| added.nanos() > 0)
        else {
            continue;
        };
        let Some(used) = quantity(&quota["status"]["used"][&key]) else {
            return forbid(format!("status unknown for quota: {}, resources: {key}", name(quota)));
        };
        if used + added > hard {
            for (list, amount) in exceeded.iter_mut().zip([added, used, hard]) {
                list.push(format!("{key}={amount}"));
            }
        }
        quota["status"]["used"][&key] = (used + added).to_string().into();
    }
    let [requested, used, limited] = exceeded.map(|list| list.join(","));
    if requested.is_empty() {
        return Ok(());
    }
    forbid(format!(
        "exceeded quota: {}, requested: {requested}, used: {used}, limited: {limited}",
        name(quota)
    ))
}

/// Returns what an object consumes, or nothing if it is outside the quota's scopes.
pub fn quota_usage(quota: &Value, kind: &str, resource: &str, object: &Value) -> Usage {
    if is_in_scope(quota, kind, object) { usage(kind, resource, object) } else { Usage::new() }
}

/// Refuses containers without an amount of CPU or memory that the quota bounds.
fn check_specified(quota: &Value, spec: &Value) -> Verdict {
    let mut missing = Vec::new();
    for (key, _) in members(&quota["status"]["hard"]) {
        let (list, resource) = key.split_once('.').unwrap_or(("requests", key));
        if !matches!((list, resource), ("requests" | "limits", "cpu" | "memory"))
            || !spec["resources"][list][resource].is_null()
        {
            continue;
        }
        let lacking =
            containers(spec).filter(|container| container["resources"][list][resource].is_null());
        let mut names: Vec<_> = lacking.map(|container| text(&container["name"])).collect();
        names.sort_unstable();
        if !names.is_empty() {
            missing.push(format!("{key} for: {}", names.join(",")));
        }
    }
    if missing.is_empty() {
        return Ok(());
    }
    forbid(format!("failed quota: {}: must specify {}", name(quota), missing.join("; ")))
}

fn usage(kind: &str, resource: &str, object: &Value) -> Usage {
    let spec = &object["spec"];
    let one = Quantity::from_units(1);
    let mut usage = Usage::from([(format!("count/{resource}"), one)]);
    if COUNTED.contains(&resource) {
        usage.insert(resource.into(), one);
    }
    match kind {
        "Pod" => add_pod_usage(&mut usage, spec),
        "Service" if spec["type"] == "NodePort" || spec["type"] == "LoadBalancer" => {
            let allocates = spec["allocateLoadBalancerNodePorts"] != false;
            let ports = items(&spec["ports"])
                .iter()
                .filter(|port| allocates || !port["nodePort"].is_null());
            usage.insert("services.nodeports".into(), Quantity::from_units(ports.count() as i64));
            usage.insert(
                "services.loadbalancers".into(),
                Quantity::from_units((spec["type"] == "LoadBalancer").into()),
            );
        }
        "PersistentVolumeClaim" => {
            let size = quantity(&spec["resources"]["requests"]["storage"]).unwrap_or_default();
            usage.insert("requests.storage".into(), size);
            if let Some(class) = crate::classes::storage_class(object) {
                usage.insert(
                    format!("{class}.storageclass.storage.k8s.io/persistentvolumeclaims"),
                    one,
                );
                usage.insert(format!("{class}.storageclass.storage.k8s.io/requests.storage"), size);
            }
        }
        _ => {}
    }
    usage
}

fn add_pod_usage(usage: &mut Usage, spec: &Value) {
    for list in ["requests", "limits"] {
        let named =
            containers(spec).chain([spec]).flat_map(|holder| members(&holder["resources"][list]));
        for (resource, _) in named.chain(members(&spec["overhead"]).filter(|_| list == "requests"))
        {
            let key = format!("{list}.{resource}");
            if usage.contains_key(&key) {
                continue;
            }
            let overhead = quantity(&spec["overhead"][resource]);
            let total = pod_total(spec, list, resource)
                .into_iter()
                .chain(overhead)
                .reduce(|a, b| a + b)
                .unwrap_or_default();
            usage.insert(key, total);
            if list == "requests" && !resource.contains('/') {
                usage.insert(resource.clone(), total);
            }
        }
    }
}

fn is_in_scope(quota: &Value, kind: &str, object: &Value) -> bool {
    let expressions = items(&quota["spec"]["scopeSelector"]["matchExpressions"]).iter();
    let plain = items(&quota["spec"]["scopes"]).iter().map(|scope| (scope, &Value::Null));
    let spec = &object["spec"];
    expressions.map(|expression| (&expression["scopeName"], expression)).chain(plain).all(
        |(scope, expression)| {
            let selects = |class: &Value| match text(&expression["operator"]) {
                "In" => items(&expression["values"]).contains(class),
                "NotIn" => !items(&expression["values"]).contains(class),
                "DoesNotExist" => class.is_null(),
                _ => !class.is_null(),
            };
            match (kind, text(scope)) {
                ("Pod", "Terminating") => !spec["activeDeadlineSeconds"].is_null(),
                ("Pod", "NotTerminating") => spec["activeDeadlineSeconds"].is_null(),
                ("Pod", "BestEffort") => object["status"]["qosClass"] == "BestEffort",
                ("Pod", "NotBestEffort") => object["status"]["qosClass"] != "BestEffort",
                ("Pod", "PriorityClass") => selects(&spec["priorityClassName"]),
                ("Pod", "CrossNamespacePodAffinity") => has_cross_namespace_affinity(spec),
                ("PersistentVolumeClaim", "VolumeAttributesClass") => {
                    selects(&spec["volumeAttributesClassName"])
                }
                _ => false,
            }
        },
    )
}

fn has_cross_namespace_affinity(spec: &Value) -> bool {
    let lists = ["podAffinity", "podAntiAffinity"]
        .into_iter()
        .flat_map(|kind| members(&spec["affinity"][kind]));
    let mut terms = lists
        .flat_map(|(_, terms)| items(terms))
        .map(|term| term.get("podAffinityTerm").unwrap_or(term));
    terms.any(|term| !term["namespaces"].is_null() || !term["namespaceSelector"].is_null())
}
