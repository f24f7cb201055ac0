//! The differences that `crates/cluster/DESIGN.md` lists, and after which a
//! sequence goes on.

use isopod_yaml::lenient::{items, text};
use serde_json::{Value, json};

use super::divergence::repeats_key;
use super::generator::{Body, MERGE, Step};
use super::webhooks;

pub(super) const EMPTIED: &str = "a webhook repaired a null that kube-apiserver made";

/// The maps and lists of the custom kinds whose parts have separate owners.
const GRANULAR: [&str; 10] = [
    "/spec",
    "/spec/capacity",
    "/spec/extra",
    "/spec/limits",
    "/spec/options",
    "/spec/ports",
    "/spec/tags",
    "/spec/tuning",
    "/status",
    "/status/conditions",
];

/// Returns the JSON patch that makes each map or list empty which an apply has emptied.
/// kube-apiserver makes it null and then refuses that. With the patch, it must store what isopod does.
pub(super) fn repair_emptied(new: &Value, old: &Value) -> Vec<Value> {
    let repair = |path: &str| {
        let empty = match old.pointer(path).filter(|_| new.pointer(path) == Some(&Value::Null))? {
            Value::Object(members) if !members.is_empty() => json!({}),
            Value::Array(elements) if !elements.is_empty() => json!([]),
            _ => return None,
        };
        Some(json!({"op": "add", "path": path, "value": empty}))
    };
    GRANULAR.into_iter().filter_map(repair).collect()
}

/// A request that kube-apiserver accepts, in place of one that only isopod accepts. Both are sent as
/// dry runs, so the objects stay equal, and they must have the same outcome.
pub(super) struct Substitute {
    pub(super) reason: &'static str,
    pub(super) equivalent: Step,
}

/// Returns the substitute for a step, if kube-apiserver refused it for a known reason.
pub(super) fn substitute(step: &Step, theirs: &Value) -> Option<Substitute> {
    let failure = text(&theirs["answer"]["message"]);
    let mut equivalent = step.clone();

    if failure.contains("convert CR to an invalid group/version: autoscaling/v1") {
        equivalent.media_type = MERGE;
        equivalent.url = step.url.replace("&force=true", "");
        let reason = "kube-apiserver got a merge patch in place of an apply of a custom Scale";
        return Some(Substitute { reason, equivalent });
    }

    let is_unconvertible = failure.contains("invalid metadata of type <nil> in input object")
        || (failure.contains("duplicate entries for key") && repeats_key(&theirs["object"]));
    if is_unconvertible
        && !failure.contains("typed patch object")
        && let Body::Literal(config) = &mut equivalent.body
    {
        let sent = text(&config["apiVersion"]).to_owned();
        let last = match sent.ends_with("/v1") {
            true => sent.replace("/v1", "/v2"),
            false => sent.replace("/v2", "/v1"),
        };
        convert(config, &last);
        equivalent.url = step.url.replace(&sent, &last);
        let reason =
            "kube-apiserver got an apply in the manager's last version in place of another";
        return Some(Substitute { reason, equivalent });
    }

    if failure.contains("when `immutable` is set") {
        let (Body::Literal(body) | Body::Replacement(body) | Body::Edit(body)) =
            &mut equivalent.body;
        let reason = "kube-apiserver got a write to an immutable object without its empty map";
        let is_changed = drop_empty_data(body, &theirs["object"]);
        return is_changed.then_some(Substitute { reason, equivalent });
    }
    None
}

/// Converts an object to its other version. An autoscaler here has at most a CPU target.
fn convert(object: &mut Value, version: &str) {
    const TARGET: &str = "targetCPUUtilizationPercentage";
    webhooks::convert(object, version);
    if object["kind"] != "HorizontalPodAutoscaler" {
        return;
    }

    if let Some(status) = object.get_mut("status") {
        *status = match version {
            "autoscaling/v1" => json!({"currentReplicas": 0, "desiredReplicas": 0}),
            _ => json!({"currentMetrics": null, "desiredReplicas": 0}),
        };
    }
    let Some(Value::Object(spec)) = object.get_mut("spec") else { return };
    if let Some(percent) = spec.remove(TARGET) {
        let target = json!({"type": "Utilization", "averageUtilization": percent});
        let metric = json!({"type": "Resource", "resource": {"name": "cpu", "target": target}});
        spec.insert("metrics".into(), json!([metric]));
    } else if let Some(metrics) = spec.remove("metrics") {
        spec.insert(TARGET.into(), metrics[0]["resource"]["target"]["averageUtilization"].clone());
    }
}

/// Removes what would add an empty map of data to `stored`. Returns whether there was any.
fn drop_empty_data(body: &mut Value, stored: &Value) -> bool {
    let is_empty_data = |name: &str, value: &Value| {
        ["data", "binaryData"].contains(&name)
            && stored[name].is_null()
            && value.as_object().is_some_and(|entries| entries.values().all(Value::is_null))
    };

    let before = body.clone();
    match body {
        Value::Object(members) => members.retain(|name, value| !is_empty_data(name, value)),
        Value::Array(patch) => patch.retain(|operation| {
            !is_empty_data(text(&operation["path"]).trim_start_matches('/'), &operation["value"])
        }),
        _ => {}
    }
    *body != before
}

/// Removes the managers of the written object, which the two requests of a substitute may not share.
pub(super) fn excuse_substitute(step: &Step, ours: &mut Value, theirs: &mut Value) {
    if meets_unowned_count(step, theirs) {
        let message = r#"Apply failed with 1 conflict: conflict with "before-first-apply" with subresource "scale" using autoscaling/v1: .spec.replicas"#;
        match ours["code"] == 409 && ours["answer"]["message"] == message {
            true => adopt(ours, theirs, &["code", "answer", "reviews"]),
            false => theirs["code"] = 409.into(),
        }
    }

    // Webhooks see the version of a request, and one of them writes it into a label.
    let version = text(&ours["answer"]["apiVersion"]).to_owned();
    if ours["code"] == 200 && theirs["code"] == 200 && theirs["answer"]["apiVersion"] != version {
        convert(&mut theirs["answer"], &version);
        adopt(ours, theirs, &["reviews"]);
        for outcome in [&mut *ours, &mut *theirs] {
            outcome["answer"].pointer_mut("/metadata/labels/stamp").map(Value::take);
        }
    }

    for outcome in [ours, theirs] {
        outcome["answer"] = without_owners(&outcome["answer"]);
        for record in outcome["reviews"].as_array_mut().into_iter().flatten() {
            let object = &mut record["review"]["request"]["object"];
            *object = without_owners(object);
        }
    }
}

/// Returns whether a step applies another count to a Scale whose count has no owner, without force.
/// That is a conflict, as it is for a built-in workload on both servers.
fn meets_unowned_count(step: &Step, theirs: &Value) -> bool {
    let Body::Literal(scale) = &step.body else { return false };
    let object = &theirs["object"];
    let mut entries = items(&object["metadata"]["managedFields"]).iter();

    step.url.contains("/scale")
        && !step.url.contains("force=true")
        // A Scale leaves a zero out, and what is absent has no owner.
        && object["spec"]["replicas"] != 0
        && scale["spec"]["replicas"] != object["spec"]["replicas"]
        && entries.all(|entry| entry["fieldsV1"]["f:spec"]["f:replicas"].is_null())
}

fn without_owners(object: &Value) -> Value {
    let mut object = object.clone();
    if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
        metadata.remove("managedFields");
    }
    object
}

/// Removes the differences that have no later effect from both outcomes.
pub(super) fn excuse(step: &Step, ours: &mut Value, theirs: &mut Value) {
    let is_repeated_port = text(&theirs["answer"]["message"]).starts_with("duplicate nodePort");
    let is_service_status = step.url.contains("/services/") && step.url.contains("/status");
    match (ours["code"].as_u64(), theirs["code"].as_u64()) {
        (own, expected) if own == expected => {
            excuse_refusals(&mut ours["answer"], &mut theirs["answer"])
        }
        // Both refuse these. kube-apiserver tries to create a missing Service for its status.
        (Some(422), Some(500)) if is_repeated_port && names_repeated_port(&ours["answer"]) => {
            adopt(ours, theirs, &["code", "answer"]);
        }
        (Some(404), Some(422)) if is_service_status && theirs["object"].is_null() => {
            adopt(ours, theirs, &["code", "answer", "reviews"]);
        }
        _ => {}
    }

    if step.url.contains("/resize") && ours["code"] == 422 {
        ours["answer"]["otherFaults"] = json!([]);
    }

    // An update that removes the last finalizer is answered as it is, since it is never stored.
    let metadata = &theirs["answer"]["metadata"];
    let is_removal = step.method != "DELETE"
        && !metadata["deletionTimestamp"].is_null()
        && items(&metadata["finalizers"]).is_empty();
    if is_removal {
        tidy_metadata(&mut theirs["answer"]["metadata"]);
    }

    // The managers of an object that is about to fail validation may differ.
    let is_invalid = theirs["code"] == 422;
    if is_invalid {
        theirs["reviews"].as_array_mut().into_iter().flatten().for_each(default_rolling_update);
    }
    excuse_reviews(&mut ours["reviews"], is_invalid);
    excuse_reviews(&mut theirs["reviews"], is_invalid);

    // It may try a write that changes nothing twice, and then calls the same webhooks again.
    let urls = |outcome: &Value| {
        Vec::from_iter(items(&outcome["reviews"]).iter().map(|record| record["url"].clone()))
    };
    let own = urls(ours);
    let is_repeated = urls(theirs) == [&own[..], &own[..]].concat();
    if let Some(reviews) = theirs["reviews"].as_array_mut().filter(|_| is_repeated) {
        reviews.truncate(own.len());
    }

    // kube-apiserver may write an object in which only the time of a manager changed.
    if ours["isWritten"] == false {
        theirs["isWritten"] = false.into();
    }
}

/// Gives a `rollingUpdate` beside the type `Recreate`, which is always refused, its usual defaults.
/// kube-apiserver shows the zeros of its Go structure there.
fn default_rolling_update(record: &mut Value) {
    let strategy = record.pointer_mut("/review/request/object/spec/strategy");
    let Some(strategy) = strategy.filter(|strategy| strategy["type"] == "Recreate") else { return };
    let Some(Value::Object(limits)) = strategy.get_mut("rollingUpdate") else { return };
    limits.values_mut().filter(|limit| **limit == 0).for_each(|limit| *limit = "25%".into());
}

/// Gives metadata its stored form: no empty or null members, and no null in a map.
fn tidy_metadata(metadata: &mut Value) {
    let Value::Object(members) = metadata else { return };
    members.retain(|_, member| ![Value::Null, json!({}), json!([])].contains(member));

    let entries = members.values_mut().filter_map(Value::as_object_mut).flatten();
    entries.filter(|(_, value)| value.is_null()).for_each(|(_, value)| *value = "".into());
}

fn names_repeated_port(status: &Value) -> bool {
    items(&status["details"]["causes"]).iter().any(|cause| {
        cause["reason"] == "FieldValueDuplicate" && text(&cause["field"]).ends_with(".nodePort")
    })
}

fn adopt(ours: &mut Value, theirs: &Value, parts: &[&str]) {
    parts.iter().for_each(|part| ours[part] = theirs[part].clone());
}

fn excuse_refusals(ours: &mut Value, theirs: &mut Value) {
    match theirs["code"].as_u64() {
        Some(400 | 422 | 500) => {}
        // The message lists the conflicts in random order.
        Some(409) if !theirs["details"]["causes"].is_null() => {}
        _ => return,
    }
    ours["message"].take();
    theirs["message"].take();
    if theirs["code"] == 409 {
        return;
    }

    // isopod may name fewer of an invalid object's faults, and says why a JSON patch failed.
    let faults = |status: &mut Value| -> Vec<Value> {
        let details = status.get_mut("details").and_then(Value::as_object_mut);
        let causes = details.and_then(|details| details.remove("causes")).unwrap_or_default();
        let with_field = items(&causes).iter().filter(|cause| !cause["field"].is_null());
        with_field.map(|cause| json!([cause["field"], cause["reason"]])).collect()
    };
    let mut own = faults(ours);
    let expected = faults(theirs);
    own.retain(|fault| !expected.contains(fault));
    ours["otherFaults"] = own.into();
    theirs["otherFaults"] = json!([]);
}

fn excuse_reviews(reviews: &mut Value, ignores_owners: bool) {
    let mut distinct = Vec::new();
    for mut record in items(reviews).iter().cloned() {
        let is_create = record["review"]["request"]["operation"] == "CREATE";
        let object = &mut record["review"]["request"]["object"];

        let kind = text(&object["kind"]).to_owned();
        if ignores_owners {
            *object = without_owners(object);
        }
        forget_empty_lists(object);
        if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
            // An applied null is already an empty string in isopod.
            for map in metadata.values_mut().filter_map(Value::as_object_mut) {
                map.retain(|_, value| *value != "");
            }
            metadata.retain(|_, member| *member != json!({}));
        }

        // kube-apiserver adds these defaults only when it reads the new object back.
        if is_create && kind == "PersistentVolumeClaim" {
            object["status"]["phase"].take();
        }
        let labels = object.pointer("/metadata/labels");
        let is_inherited =
            labels.is_none() || labels == object.pointer("/spec/template/metadata/labels");
        if kind == "Job" && is_inherited {
            object["metadata"]["labels"].take();
        }

        // It also repeats calls when it tries a write again.
        if !distinct.contains(&record) {
            distinct.push(record);
        }
    }
    *reviews = distinct.into();
}

/// Makes an empty list, a null and an absent member the same.
fn forget_empty_lists(value: &mut Value) {
    match value {
        Value::Object(members) => {
            members.retain(|_, member| !member.is_null() && *member != json!([]));
            members.values_mut().for_each(forget_empty_lists);
        }
        Value::Array(elements) => elements.iter_mut().for_each(forget_empty_lists),
        _ => {}
    }
}
