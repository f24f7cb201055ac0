//! The selector expressions that the server derives from `matchLabelKeys` and `mismatchLabelKeys`.

use serde_json::{Value, json};

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// Removes the expressions that the server appended to a pod's selectors when it created the pod.
///
/// Call this before creating a stored pod again. The server appends them again, and refuses a
/// selector that then names a key of `matchLabelKeys` twice. Other kinds are left alone.
pub fn unmerge_label_keys(object: &mut Value) {
    if object["kind"] != "Pod" {
        return;
    }

    let labels = object["metadata"]["labels"].clone();
    for kind in ["podAffinity", "podAntiAffinity"] {
        for term in items(object, &format!("/spec/affinity/{kind}/{REQUIRED}")) {
            unmerge_term(term, &labels);
        }
        for preference in items(object, &format!("/spec/affinity/{kind}/{PREFERRED}")) {
            if let Some(term) = preference.get_mut("podAffinityTerm") {
                unmerge_term(term, &labels);
            }
        }
    }
    for constraint in items(object, "/spec/topologySpreadConstraints") {
        unmerge_term(constraint, &labels);
    }
}

fn items<'a>(object: &'a mut Value, pointer: &str) -> &'a mut [Value] {
    match object.pointer_mut(pointer) {
        Some(Value::Array(items)) => items.as_mut_slice(),
        _ => &mut [],
    }
}

fn unmerge_term(term: &mut Value, labels: &Value) {
    let Some(expressions) = term["labelSelector"]["matchExpressions"].as_array() else { return };
    let mut own = expressions.clone();
    own.retain(|expression| !is_merged(expression, term, labels));
    term["labelSelector"]["matchExpressions"] = Value::Array(own);
}

fn is_merged(expression: &Value, term: &Value, labels: &Value) -> bool {
    let key = &expression["key"];
    // Without the label, the server would not put the expression back.
    let Some(label) = key.as_str().and_then(|key| labels.get(key)) else { return false };
    let is_in = |list: &str| term[list].as_array().is_some_and(|keys| keys.contains(key));

    match expression["operator"].as_str() {
        // The label may have changed since the pod was created, so any value counts.
        Some("In") => is_in("matchLabelKeys"),
        // The user may exclude other values of the same key.
        Some("NotIn") => is_in("mismatchLabelKeys") && expression["values"] == json!([label]),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expression(key: &str, operator: &str, value: &str) -> Value {
        json!({"key": key, "operator": operator, "values": [value]})
    }

    /// Returns a pod with the same selector in each place that has one.
    fn pod(expressions: &[Value]) -> Value {
        let term = json!({
            "labelSelector": {"matchExpressions": expressions},
            "matchLabelKeys": ["app", "absent"],
            "mismatchLabelKeys": ["tenant"],
        });
        let affinity = json!({REQUIRED: [term], PREFERRED: [{"podAffinityTerm": term}]});
        json!({
            "kind": "Pod",
            "metadata": {"labels": {"app": "web", "tenant": "a", "tier": "front"}},
            "spec": {
                "affinity": {"podAffinity": affinity, "podAntiAffinity": affinity},
                "topologySpreadConstraints": [term],
            },
        })
    }

    #[test]
    fn only_the_expressions_of_the_server_are_removed() {
        let own = [
            expression("tier", "In", "front"),
            expression("tenant", "NotIn", "b"),
            expression("absent", "In", "x"),
        ];
        for app in ["web", "before-a-relabelling"] {
            let merged = [expression("app", "In", app), expression("tenant", "NotIn", "a")];
            let mut stored = pod(&[own.as_slice(), merged.as_slice()].concat());
            unmerge_label_keys(&mut stored);
            assert_eq!(stored, pod(&own));
        }
    }

    #[test]
    fn other_objects_stay_as_they_are() {
        let mut other_kind = pod(&[expression("app", "In", "web")]);
        other_kind["kind"] = "Widget".into();
        let no_selector = json!({"kind": "Pod", "spec": {"topologySpreadConstraints": [{}]}});
        for object in [other_kind, no_selector, json!({"kind": "Pod"})] {
            let mut unmerged = object.clone();
            unmerge_label_keys(&mut unmerged);
            assert_eq!(unmerged, object);
        }
    }
}
