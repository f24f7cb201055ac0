//! The differences that `crates/cluster/DESIGN.md` lists, and that end a
//! sequence: they leave other owners or another order behind, so later steps may have different
//! results.

use std::collections::HashSet;

use isopod_yaml::lenient::{items, members, text};
use serde_json::{Value, json};

use super::generator::{APPLY, Step};

/// Names the known difference, if the outcomes of a step differ in nothing else. `stored` is the
/// object before the step, and `history` the text of the requests so far.
pub(super) fn explain(
    history: &str,
    step: &Step,
    stored: &Value,
    mut ours: Value,
    mut theirs: Value,
) -> Option<&'static str> {
    let request = step.to_string();
    // Where there is no list to patch, an element with a directive is left out.
    let may_send_no_rules = request.contains("[]")
        || (request.contains(r#""rules":[{"$patch""#) && stored["rules"].is_null());
    // `stored` may be in `autoscaling/v1`, which shows only one.
    let has_inserted_metric = history.contains(r#""value":{"resource":{"name":"cpu""#);
    let (forget, reason): (fn(&mut Value), _) = match () {
        () if ours["isWritten"] == false && is_same_but_for_times(&ours, &theirs) => {
            return Some("a sequence ended at a write that changed only a manager's time");
        }
        () if step.url.contains("/autoscaling/v1/") && has_inserted_metric => {
            (forget_generation, "a sequence ended at the loss of a second CPU target")
        }
        () if step.media_type == APPLY => return None,
        () if step.method == "DELETE" && stored["kind"] == "Namespace" => {
            (sort_finalizers, "a sequence ended at the random order of a Namespace's finalizers")
        }
        () if step.url.contains("/statefulsets") && request.contains("1024Mi") => (
            |outcome| disown(outcome, "f:volumeClaimTemplates"),
            "a sequence ended at a respelled quantity in an atomic list",
        ),
        () if step.url.contains("/roles") && may_send_no_rules => (
            |outcome| disown(outcome, "f:rules"),
            "a sequence ended at an update that owns an empty list",
        ),
        () if keeps_stale_managers(step, stored, &ours, &theirs) => {
            (forget_managers, "a sequence ended at a repeated key that left the managers stale")
        }
        () => return None,
    };

    for outcome in [&mut ours, &mut theirs] {
        forget(outcome);
        outcome["isWritten"].take();
    }
    (ours == theirs).then_some(reason)
}

/// Returns whether the objects differ only in which managers have a time. kube-apiserver stores such
/// a change if it reorders the managers, and that depends on the seconds in which they wrote.
fn is_same_but_for_times(ours: &Value, theirs: &Value) -> bool {
    let [ours, theirs] = [ours, theirs].map(|outcome| {
        let mut outcome = outcome.clone();
        for pointer in ["/answer/metadata/managedFields", "/object/metadata/managedFields"] {
            let entries = outcome.pointer_mut(pointer).and_then(Value::as_array_mut);
            entries.into_iter().flatten().for_each(|entry| entry["time"] = Value::Null);
        }
        outcome
    });
    ours == theirs
}

/// Returns whether kube-apiserver left the managers as they were, because a list has a key twice. It
/// cannot convert such an object for the managers of another version.
fn keeps_stale_managers(step: &Step, stored: &Value, ours: &Value, theirs: &Value) -> bool {
    let managers = |outcome: &Value| {
        let reviewed = &outcome["reviews"][0]["review"]["request"]["object"];
        let written = if outcome["code"] == 200 { &outcome["answer"] } else { reviewed };
        written["metadata"]["managedFields"].clone()
    };
    let has_other_version = items(&stored["metadata"]["managedFields"])
        .iter()
        .any(|entry| !step.url.contains(&format!("/{}/", text(&entry["apiVersion"]))));

    // The server removes a repeated owner and a patched status, so the outcome does not show them.
    let request = step.to_string();
    let is_repeated = repeats_key(stored)
        || repeats_key(ours)
        || ours["warnings"].to_string().contains("ownerReferences contains duplicate entries")
        || request.contains(r#""path":"/status/conditions/"#);
    let is_stale = managers(theirs) == stored["metadata"]["managedFields"];
    is_repeated && has_other_version && is_stale && !managers(ours).is_null()
}

/// Returns whether some metadata within a value has a finalizer or an owner's UID twice.
pub(super) fn repeats_key(value: &Value) -> bool {
    let mut seen = HashSet::new();
    let uids = items(&value["ownerReferences"]).iter().map(|owner| &owner["uid"]);

    items(&value["finalizers"]).iter().chain(uids).any(|key| !seen.insert(key))
        || items(value).iter().chain(members(value).map(|(_, member)| member)).any(repeats_key)
}

fn forget_generation(outcome: &mut Value) {
    for pointer in ["/answer/metadata/generation", "/object/metadata/generation"] {
        if let Some(generation) = outcome.pointer_mut(pointer) {
            generation.take();
        }
    }
}

/// Removes every `managedFields` within a value.
fn forget_managers(value: &mut Value) {
    match value {
        Value::Array(elements) => elements.iter_mut().for_each(forget_managers),
        Value::Object(members) => {
            members.remove("managedFields");
            members.values_mut().for_each(forget_managers);
        }
        _ => {}
    }
}

/// Makes sets of the finalizers, which kube-apiserver passes through a hash map.
fn sort_finalizers(outcome: &mut Value) {
    for pointer in ["/answer/metadata/finalizers", "/object/metadata/finalizers"] {
        if let Some(Value::Array(names)) = outcome.pointer_mut(pointer) {
            names.sort_by_key(Value::to_string);
            names.dedup();
        }
    }
}

/// Removes a field from every `managedFields` within a value, and the managers that had no other.
fn disown(value: &mut Value, field: &str) {
    match value {
        Value::Array(elements) => elements.iter_mut().for_each(|element| disown(element, field)),
        Value::Object(members) => {
            members.remove(field);
            members.values_mut().for_each(|member| disown(member, field));
            members.retain(|name, member| name != "f:spec" || *member != json!({}));

            if let Some(Value::Array(entries)) = members.get_mut("managedFields") {
                entries.retain(|entry| entry["fieldsV1"] != json!({}));
            }
            members.retain(|name, member| name != "managedFields" || *member != json!([]));
        }
        _ => {}
    }
}
