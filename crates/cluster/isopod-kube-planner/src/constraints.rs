//! The rules between a pod and a node alone: node selectors, node affinity and taints.

use isopod_kube_schema::Object;
use serde_json::Value;

/// Whether a pod's `nodeSelector` and required node affinity accept a node.
pub fn matches_node_affinity(pod_spec: &Value, node: &Value) -> bool {
    let mut labels = pod_spec["nodeSelector"].as_object().into_iter().flatten();
    labels.all(|(key, value)| node.label(key) == value.as_str())
        && matches_selector(&pod_spec["affinity"]["nodeAffinity"][REQUIRED], node)
}

/// Whether a toleration covers a taint.
pub fn tolerates(toleration: &Value, taint: &Value) -> bool {
    let covers =
        |field: &str| toleration[field].text().is_empty() || toleration[field] == taint[field];
    covers("key")
        && covers("effect")
        && (toleration["operator"] == "Exists"
            || toleration["value"].text() == taint["value"].text())
}

/// Returns the node's taints with one of these effects that the pod does not tolerate.
pub fn untolerated<'a>(
    pod_spec: &'a Value,
    node: &'a Value,
    effects: &'a [&str],
) -> impl Iterator<Item = &'a Value> {
    let taints = node["spec"]["taints"].items().iter();
    taints.filter(|taint| effects.contains(&taint["effect"].text())).filter(|taint| {
        !pod_spec["tolerations"].items().iter().any(|toleration| tolerates(toleration, taint))
    })
}

/// Returns the only node that a pod's affinity allows by name, as for the pods of a DaemonSet.
pub fn pinned_node(pod_spec: &Value) -> Option<&str> {
    let [term] = pod_spec["affinity"]["nodeAffinity"][REQUIRED]["nodeSelectorTerms"].items() else {
        return None;
    };
    let field = term["matchFields"].items().iter().find(|field| field["operator"] == "In")?;
    let [name] = field["values"].items() else { return None };
    name.as_str()
}

pub(crate) const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
pub(crate) const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";
pub(crate) const HARD_EFFECTS: [&str; 2] = ["NoSchedule", "NoExecute"];

/// Whether a `NodeSelector` accepts a node. Null accepts all.
pub(crate) fn matches_selector(selector: &Value, node: &Value) -> bool {
    selector.is_null()
        || selector["nodeSelectorTerms"].items().iter().any(|term| matches_term(term, node))
}

fn matches_term(term: &Value, node: &Value) -> bool {
    let (labels, fields) = (term["matchExpressions"].items(), term["matchFields"].items());
    !(labels.is_empty() && fields.is_empty())
        && labels.iter().all(|own| holds(own, node.label(own["key"].text())))
        && fields.iter().all(|own| holds(own, Some(node.name())))
}

fn holds(requirement: &Value, value: Option<&str>) -> bool {
    let values = requirement["values"].items();
    let is_listed = || value.is_some_and(|value| values.iter().any(|own| own == value));
    let numbers = || value?.parse::<i64>().ok().zip(values.first()?.text().parse::<i64>().ok());
    match requirement["operator"].text() {
        "In" => is_listed(),
        "NotIn" => !is_listed(),
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers().is_some_and(|(own, limit)| own > limit),
        "Lt" => numbers().is_some_and(|(own, limit)| own < limit),
        _ => false,
    }
}

/// The result of all these rules for one node. Pods with the same rules share it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Fit {
    pub(crate) is_cordoned: bool,
    pub(crate) is_tainted: bool,
    pub(crate) matches_affinity: bool,
    /// The untolerated `PreferNoSchedule` taints.
    pub(crate) soft_taints: u8,
    /// The weights of the preferred node affinity terms that match.
    pub(crate) preference: u16,
}

impl Fit {
    pub(crate) fn new(pod_spec: &Value, node: &Value) -> Self {
        let tolerates_cordon = || {
            let taint = serde_json::json!({"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"});
            pod_spec["tolerations"].items().iter().any(|toleration| tolerates(toleration, &taint))
        };
        let preferred = pod_spec["affinity"]["nodeAffinity"][PREFERRED].items().iter();
        let weights = preferred.filter(|term| matches_term(&term["preference"], node));
        let preference: i64 = weights.map(|term| term["weight"].int()).sum();
        Self {
            is_cordoned: node["spec"]["unschedulable"] == true && !tolerates_cordon(),
            is_tainted: untolerated(pod_spec, node, &HARD_EFFECTS).next().is_some(),
            matches_affinity: matches_node_affinity(pod_spec, node),
            soft_taints: untolerated(pod_spec, node, &["PreferNoSchedule"])
                .count()
                .try_into()
                .unwrap_or(u8::MAX),
            preference: preference.try_into().unwrap_or(u16::MAX),
        }
    }
}
