//! The fields of a pod that steer the scheduler.

use std::collections::HashSet;

use super::cursor::Cursor;
use crate::names;

pub(super) const EFFECTS: &str = "NoSchedule PreferNoSchedule NoExecute";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

pub(super) fn validate(spec: &Cursor<'_>) {
    spec.get("nodeSelector").labels();
    spec.get("preemptionPolicy").one_of("PreemptLowerPriority Never");
    spec.get("tolerations").items().for_each(|own| toleration(&own));
    for kind in ["nodeAffinity", "podAffinity", "podAntiAffinity"] {
        let affinity = spec.get("affinity").get(kind);
        if kind == "nodeAffinity" {
            affinity.find(REQUIRED).inspect(strict_node_selector);
        }
        affinity.get(REQUIRED).items().for_each(|term| pod_term(&term));
        for preference in affinity.get(PREFERRED).items() {
            preference.get("weight").within(1..=100, "must be in the range 1-100");
            preference.find("preference").inspect(node_term);
            preference.find("podAffinityTerm").inspect(pod_term);
        }
    }
    spread(&spec.get("topologySpreadConstraints"));
    let mut seen = HashSet::new();
    for gate in spec.get("schedulingGates").items() {
        let name = gate.get("name").moved(gate.path.clone());
        name.check(names::qualified_name);
        name.unique(&mut seen);
    }
}

fn node_selector(selector: &Cursor<'_>) {
    let terms = selector.get("nodeSelectorTerms");
    terms.need("must have at least one node selector term");
    terms.items().for_each(|term| node_term(&term));
}

/// Checks a node selector, and also the form of its values.
pub(super) fn strict_node_selector(selector: &Cursor<'_>) {
    node_selector(selector);
    for term in selector.get("nodeSelectorTerms").items() {
        for expression in term.get("matchExpressions").items() {
            expression.get("values").items().for_each(|value| value.check(names::label_value));
        }
        let fields = term.get("matchFields").items();
        for field in fields.filter(|field| field.value["key"] == "metadata.name") {
            field.get("values").items().for_each(|value| value.check(names::dns_subdomain));
        }
    }
}

fn node_term(term: &Cursor<'_>) {
    for expression in term.get("matchExpressions").items() {
        let values = expression.get("values");
        if !["Gt", "Lt"].contains(&expression.get("operator").text()) {
            expression.set_operator();
        } else if values.items().count() != 1 {
            values.missing("must be specified single value when `operator` is 'Lt' or 'Gt'");
        }
        expression.get("key").check(names::qualified_name);
    }
    for field in term.get("matchFields").items() {
        if !["In", "NotIn"].contains(&field.get("operator").text()) {
            field.get("operator").invalid("not a valid selector operator");
        } else if field.get("values").items().count() != 1 {
            field.get("values").missing(
                "must be only one value when `operator` is 'In' or 'NotIn' for node field selector",
            );
        }
        if field.get("key").text() != "metadata.name" {
            field.get("key").invalid("not a valid field selector key");
        }
    }
}

fn pod_term(term: &Cursor<'_>) {
    term.get("labelSelector").selector();
    term.get("namespaceSelector").selector();
    term.get("namespaces")
        .items()
        .for_each(|name| name.moved(term.path.child("namespace")).check(names::dns_label));
    term.get("topologyKey").need("can not be empty");
    term.get("topologyKey").check(names::qualified_name);
}

fn spread(constraints: &Cursor<'_>) {
    let mut later = HashSet::new();
    for constraint in constraints.items().collect::<Vec<_>>().iter().rev() {
        let key = constraint.get("topologyKey");
        let action = constraint.get("whenUnsatisfiable");
        constraint.get("maxSkew").positive();
        key.need("can not be empty");
        action.required_one_of("DoNotSchedule ScheduleAnyway");
        let pair = format!("{{{}, {}}}", key.text(), action.text());
        if !later.insert(pair.clone()) {
            key.report([constraint.path.child("{topologyKey, whenUnsatisfiable}").duplicate(pair)]);
        }
        if let Some(domains) = constraint.find("minDomains") {
            domains.positive();
            if action.text() != "DoNotSchedule" {
                domains.invalid(&format!(
                    "can only use minDomains if whenUnsatisfiable=DoNotSchedule, not {}",
                    action.text()
                ));
            }
        }
        constraint.get("nodeAffinityPolicy").one_of("Honor Ignore");
        constraint.get("nodeTaintsPolicy").one_of("Honor Ignore");
        constraint.get("labelSelector").selector();
    }
}

pub(super) fn toleration(toleration: &Cursor<'_>) {
    let key = toleration.get("key");
    let operator = toleration.get("operator");
    key.name(names::qualified_name);
    if !key.is_set() && operator.text() != "Exists" {
        operator.invalid("operator must be Exists when `key` is empty, which means \"match all values and all keys\"");
    }
    let effect = toleration.get("effect");
    if toleration.get("tolerationSeconds").is_set() && effect.text() != "NoExecute" {
        effect.invalid("effect must be 'NoExecute' when `tolerationSeconds` is set");
    }
    let value = toleration.get("value").moved(operator.path.clone());
    match operator.text() {
        "" | "Equal" => value.name(names::label_value),
        "Exists" if value.is_set() => {
            value.invalid("value must be empty when `operator` is 'Exists'")
        }
        // Their gate, TaintTolerationComparisonOperators, is off. Kubernetes lists them all the same.
        name @ ("Lt" | "Gt") => {
            operator.report([operator.path.not_supported(name, &["Equal", "Exists", "Lt", "Gt"])]);
        }
        _ => operator.one_of("Equal Exists"),
    }
    effect.one_of(EFFECTS);
}
