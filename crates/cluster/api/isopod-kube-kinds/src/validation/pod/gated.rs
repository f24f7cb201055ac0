//! Updates of a pod with scheduling gates, which may narrow its choice of nodes but not widen it.
//!
//! The rules follow Kubernetes' `validateNodeSelectorMutation` and `validateNodeAffinityMutation`.
//! Preferences may change freely, since they exclude no node.

use isopod_kube_schema::Object;
use serde_json::Value;

use crate::validation::cursor::Cursor;

const TERMS: &str =
    "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms";
const TERM_TYPE: &str = "core.v1.NodeSelectorTerm";
const REQUIREMENT_LISTS: [&str; 2] = ["matchExpressions", "matchFields"];

/// Checks the node selector and the required node affinity. `old` is the stored spec.
pub(super) fn validate(spec: &Cursor<'_>, old: &Value) {
    let old = spec.with_value(old);
    node_selector(&spec.get("nodeSelector"), &old.get("nodeSelector"));
    required_terms(&spec.get(TERMS), old.get(TERMS).value.items());
}

fn node_selector(selector: &Cursor<'_>, old: &Cursor<'_>) {
    if old.entries().any(|(key, before)| selector.value[key] != *before.value) {
        let rule = "only additions to spec.nodeSelector are allowed (no mutations or deletions)";
        selector.invalid_as(selector.value.clone(), rule);
    }
}

fn required_terms(terms: &Cursor<'_>, old: &[Value]) {
    // Without terms every node fits, so any new ones narrow the choice.
    if old.is_empty() {
        return;
    }
    // A node needs to match only one term, so a further one would widen it.
    if terms.items().count() != old.len() {
        let rule = "no additions/deletions to non-empty NodeSelectorTerms list are allowed";
        return terms.invalid_struct(TERM_TYPE, terms.value, rule);
    }

    for (term, before) in terms.items().zip(old) {
        if !only_narrows(term.value, before) {
            let rule = "only additions are allowed (no mutations or deletions)";
            term.invalid_struct(TERM_TYPE, term.value, rule);
        }
    }
}

/// Returns whether a term still begins with its old requirements.
fn only_narrows(term: &Value, old: &Value) -> bool {
    // An empty term matches no node, so its first requirement would widen the choice.
    if is_empty(old) {
        return is_empty(term);
    }
    REQUIREMENT_LISTS.iter().all(|list| term[*list].items().starts_with(old[*list].items()))
}

fn is_empty(term: &Value) -> bool {
    REQUIREMENT_LISTS.iter().all(|list| term[*list].items().is_empty())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::Resource;

    /// Checks that a change of a gated pod's spec has no fault, or one that contains `expected`.
    #[track_caller]
    fn check(old: &Value, new: &Value, expected: Option<&str>) {
        let pods = Resource::of_kind("v1", "Pod").unwrap();
        let pod = |spec: &Value| {
            let mut pod = json!({"metadata": {"name": "p", "namespace": "n"}, "spec": spec});
            pod["spec"]["containers"] = json!([{"name": "c", "image": "i"}]);
            pod["spec"]["schedulingGates"] = json!([{"name": "g"}]);
            pods.renormalize(&mut pod);
            pods.set_defaults(&mut pod);
            pod
        };

        let errors = pods.validate("", &pod(new), Some(&pod(old)));
        let errors = Vec::from_iter(errors.iter().map(ToString::to_string));
        assert_eq!(errors.len(), usize::from(expected.is_some()), "{errors:?} for {new}");
        if let Some(expected) = expected {
            assert!(errors[0].contains(expected), "{errors:?}");
        }
    }

    /// Returns a spec with one required term for each list of label keys.
    fn requiring(terms: &[&[&str]]) -> Value {
        let term = |keys: &&[&str]| {
            let expressions = keys.iter().map(|key| json!({"key": key, "operator": "Exists"}));
            json!({"matchExpressions": Value::from_iter(expressions)})
        };
        let required = json!({"nodeSelectorTerms": Value::from_iter(terms.iter().map(term))});
        let affinity = json!({"requiredDuringSchedulingIgnoredDuringExecution": required});
        json!({"affinity": {"nodeAffinity": affinity}})
    }

    #[test]
    fn a_node_selector_may_only_grow() {
        let refused = Some("only additions to spec.nodeSelector");
        let old = json!({"nodeSelector": {"a": "1"}});

        check(&old, &json!({"nodeSelector": {"a": "1", "b": "2"}}), None);
        check(&old, &json!({"nodeSelector": {"a": "2"}}), refused);
        check(&old, &json!({}), refused);
    }

    #[test]
    fn required_terms_may_only_gain_requirements() {
        let resized = Some("no additions/deletions");
        let changed = Some("only additions are allowed");
        let old = requiring(&[&["a"]]);

        check(&json!({}), &requiring(&[&["a"], &["b"]]), None);
        check(&old, &requiring(&[&["a", "b"]]), None);
        check(&old, &requiring(&[&["b", "a"]]), changed);
        check(&requiring(&[&[]]), &old, changed);
        check(&old, &requiring(&[&["a"], &["b"]]), resized);
        check(&old, &json!({}), resized);
    }

    #[test]
    fn pod_affinity_stays_immutable() {
        let terms = json!([{"topologyKey": "zone"}]);
        let affinity = json!({"requiredDuringSchedulingIgnoredDuringExecution": terms});
        let new = json!({"affinity": {"podAntiAffinity": affinity}});
        check(&json!({}), &new, Some("pod updates may not change fields other than"));
    }
}
