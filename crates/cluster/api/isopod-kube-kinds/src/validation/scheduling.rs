//! The fields of a pod that steer the scheduler.

use std::collections::{HashMap, HashSet};

use super::cursor::Cursor;
use crate::names;

pub(super) const EFFECTS: &str = "NoSchedule PreferNoSchedule NoExecute";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

pub(super) fn validate(spec: &Cursor<'_>) {
    spec.get("nodeSelector").labels();
    spec.get("preemptionPolicy").one_of("PreemptLowerPriority Never");
    spec.get("tolerations").items().for_each(|own| toleration(&own));
    node_affinity(&spec.get("affinity.nodeAffinity"));
    pod_affinity(&spec.get("affinity.podAffinity"));
    pod_affinity(&spec.get("affinity.podAntiAffinity"));
    spread(&spec.get("topologySpreadConstraints"));
    let mut seen = HashSet::new();
    for gate in spec.get("schedulingGates").items() {
        let name = gate.get("name").moved(gate.path.clone());
        name.check(names::qualified_name);
        name.unique(&mut seen);
    }
}

fn node_affinity(affinity: &Cursor<'_>) {
    affinity.find(REQUIRED).inspect(strict_node_selector);
    for preference in affinity.get(PREFERRED).items() {
        weight(&preference);
        preference.find("preference").inspect(node_term);
    }
}

fn pod_affinity(affinity: &Cursor<'_>) {
    affinity.get(REQUIRED).items().for_each(|term| pod_term(&term));
    for preference in affinity.get(PREFERRED).items() {
        weight(&preference);
        preference.find("podAffinityTerm").inspect(pod_term);
    }
}

fn weight(preference: &Cursor<'_>) {
    preference.get("weight").within(1..=100, "must be in the range 1-100");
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
    label_keys(term);
    term.get("topologyKey").need("can not be empty");
    term.get("topologyKey").check(names::qualified_name);
}

/// Checks the `matchLabelKeys` and `mismatchLabelKeys` of an affinity term or a spread constraint.
fn label_keys(term: &Cursor<'_>) {
    let selector = term.get("labelSelector");
    let matched = term.get("matchLabelKeys");
    let mismatched = term.get("mismatchLabelKeys");
    for keys in [&matched, &mismatched] {
        if selector.is_set() {
            keys.items().for_each(|key| key.check(names::qualified_name));
        } else if keys.items().next().is_some() {
            keys.forbidden("must not be specified when labelSelector is not set");
        }
    }

    // On creation, the server adds an expression to the selector for each of these keys that the pod
    // has as a label. So a key that occurs once may be the server's, and only a repeat is a fault.
    // Kubernetes leaves `matchLabelKeys` out of the reported path.
    let positions: HashMap<&str, usize> = matched.items().map(|key| key.text()).zip(0..).collect();
    let mut mentioned: HashSet<&str> =
        selector.get("matchLabels").entries().map(|(key, _)| key).collect();
    for expression in selector.get("matchExpressions").items() {
        let key = expression.get("key").text();
        let is_repeated = !mentioned.insert(key);
        if is_repeated && let Some(position) = positions.get(key) {
            let detail = "exists in both matchLabelKeys and labelSelector";
            term.report([term.path.at(position).invalid(key, detail)]);
        }
    }

    let mismatched: HashSet<&str> = mismatched.items().map(|key| key.text()).collect();
    for key in matched.items().filter(|key| mismatched.contains(key.text())) {
        key.invalid("exists in both matchLabelKeys and mismatchLabelKeys");
    }
}

fn spread(constraints: &Cursor<'_>) {
    let pair_of = |constraint: &Cursor<'_>| {
        let [key, action] =
            ["topologyKey", "whenUnsatisfiable"].map(|it| constraint.get(it).text());
        format!("{{{key}, {action}}}")
    };
    // Of the constraints with the same pair, Kubernetes reports all but the last.
    let last_with: HashMap<String, usize> =
        constraints.items().map(|it| pair_of(&it)).zip(0..).collect();

    for (index, constraint) in constraints.items().enumerate() {
        let key = constraint.get("topologyKey");
        let action = constraint.get("whenUnsatisfiable");
        constraint.get("maxSkew").positive();
        key.need("can not be empty");
        action.required_one_of("DoNotSchedule ScheduleAnyway");
        let pair = pair_of(&constraint);
        if last_with[&pair] != index {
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
        label_keys(&constraint);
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
        // The feature gate for these operators, TaintTolerationComparisonOperators, is off.
        // Kubernetes refuses them, yet lists them as supported in its message.
        name @ ("Lt" | "Gt") => {
            operator.report([operator.path.not_supported(name, &["Equal", "Exists", "Lt", "Gt"])]);
        }
        _ => operator.one_of("Equal Exists"),
    }
    effect.one_of(EFFECTS);
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::Resource;

    const TERM: &str =
        "spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution[0]";
    const CONSTRAINT: &str = "spec.topologySpreadConstraints[0]";

    /// Returns a new pod with the label `app`, as the server prepares it.
    fn pod(mut spec: Value) -> Value {
        spec["containers"] = json!([{"name": "c", "image": "i"}]);
        let metadata = json!({"name": "p", "namespace": "n", "labels": {"app": "web"}});
        let mut pod = json!({"metadata": metadata, "spec": spec});

        let pods = Resource::of_kind("v1", "Pod").unwrap();
        pods.renormalize(&mut pod);
        pods.set_defaults(&mut pod);
        pods.prepare_create(&mut pod, "2026-01-01T00:00:00Z");
        pod
    }

    fn with_term(mut term: Value) -> Value {
        term["topologyKey"] = "zone".into();
        pod(json!({"affinity": {"podAntiAffinity": {REQUIRED: [term]}}}))
    }

    fn with_constraint(mut constraint: Value) -> Value {
        constraint["topologyKey"] = "zone".into();
        constraint["maxSkew"] = 1.into();
        constraint["whenUnsatisfiable"] = "DoNotSchedule".into();
        pod(json!({"topologySpreadConstraints": [constraint]}))
    }

    /// Checks that a pod has no fault, or one whose message begins with `path` and `expected`.
    #[track_caller]
    fn check(pod: &Value, path: &str, expected: Option<&str>) {
        let errors = Resource::of_kind("v1", "Pod").unwrap().validate("", pod, None);
        let errors = Vec::from_iter(errors.iter().map(ToString::to_string));
        assert_eq!(errors.len(), usize::from(expected.is_some()), "{errors:?} for {pod}");
        if let Some(expected) = expected {
            assert!(errors[0].starts_with(&format!("{path}{expected}")), "{errors:?}");
        }
    }

    #[test]
    fn match_label_keys_need_a_selector_that_does_not_name_them() {
        let in_both =
            r#"[1]: Invalid value: "app": exists in both matchLabelKeys and labelSelector"#;
        let no_selector =
            ".matchLabelKeys: Forbidden: must not be specified when labelSelector is not set";
        let has_app = json!({"matchExpressions": [{"key": "app", "operator": "Exists"}]});
        for (keys, selector, expected) in [
            (json!(["app", "absent"]), json!({}), None),
            (json!(["absent"]), json!({"matchLabels": {"absent": "x"}}), None),
            (json!(["app"]), Value::Null, Some(no_selector)),
            (json!(["a b"]), json!({}), Some(r#".matchLabelKeys[0]: Invalid value: "a b""#)),
            (json!(["absent", "app"]), json!({"matchLabels": {"app": "web"}}), Some(in_both)),
            (json!(["absent", "app"]), has_app, Some(in_both)),
        ] {
            let fields = json!({"matchLabelKeys": keys, "labelSelector": selector});
            check(&with_term(fields.clone()), TERM, expected);
            check(&with_constraint(fields), CONSTRAINT, expected);
        }
    }

    #[test]
    fn mismatch_label_keys_may_be_in_the_selector_but_not_in_match_label_keys() {
        let in_both = r#".matchLabelKeys[0]: Invalid value: "a": exists in both matchLabelKeys and mismatchLabelKeys"#;
        for (term, expected) in [
            (
                json!({"mismatchLabelKeys": ["app"], "labelSelector": {"matchLabels": {"app": "x"}}}),
                None,
            ),
            (json!({"mismatchLabelKeys": ["app"]}), Some(".mismatchLabelKeys: Forbidden")),
            (
                json!({"mismatchLabelKeys": ["a"], "matchLabelKeys": ["a"], "labelSelector": {}}),
                Some(in_both),
            ),
        ] {
            check(&with_term(term), TERM, expected);
        }
    }

    #[test]
    fn a_stored_pod_may_keep_its_invalid_label_keys() {
        let mut stored = with_constraint(json!({"matchLabelKeys": ["app"]}));
        stored["metadata"]["resourceVersion"] = "1".into();
        check(&stored, CONSTRAINT, Some(".matchLabelKeys: Forbidden"));

        let mut updated = stored.clone();
        updated["spec"]["containers"][0]["image"] = "other".into();
        assert_eq!(
            Resource::of_kind("v1", "Pod").unwrap().validate("", &updated, Some(&stored)),
            []
        );
    }
}
