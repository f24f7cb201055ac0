//! The differences that `docs/cluster-api.md` lists.

use isopod_yaml::lenient::{items, text};
use serde_json::{Value, json};

use super::generator::Step;

/// Names the known difference, if any, that explains why two outcomes are not the same. The
/// objects differ from then on.
pub(super) fn divergence(step: &Step, ours: &Value, theirs: &Value) -> Option<&'static str> {
    let failure = text(&theirs["answer"]["message"]);
    if failure.contains("missing metadata") || failure.contains("returned invalid metadata") {
        return Some("kube-apiserver sends a conversion webhook missing or null metadata");
    }
    if failure.contains("convert CR to an invalid group/version: autoscaling/v1") {
        return Some("kube-apiserver cannot apply the Scale of a custom resource");
    }

    if step.media_type.contains("apply") && failure.contains(r#"Invalid value: "null""#) {
        return Some("kube-apiserver turns an emptied map or list into a null, and refuses that");
    }

    let request = step.to_string();
    let has_empty_map =
        [r#""data":{}"#, r#""binaryData":{}"#].iter().any(|map| request.contains(map));
    if failure.contains("when `immutable` is set") && ours["code"] == 200 && has_empty_map {
        return Some("kube-apiserver counts an empty map as a change to an immutable object");
    }

    // The others concern only ownership.
    if without_owners(&ours["object"]) != without_owners(&theirs["object"])
        || ours["code"] != theirs["code"]
    {
        return None;
    }
    let is_split_off = |entry: &Value| {
        entry["operation"] == "Update"
            && entry["time"].is_null()
            && entry["fieldsV1"] == json!({"f:spec": {"f:replicas": {}}})
            && !items(&ours["object"]["metadata"]["managedFields"]).contains(entry)
    };
    let entries = items(&theirs["object"]["metadata"]["managedFields"]);
    let has_inherited_labels = theirs["object"]["metadata"]["labels"]["job-name"].is_string();
    let is_update = !step.media_type.contains("apply");
    match () {
        () if step.url.contains("/scale") && entries.iter().any(is_split_off) => {
            Some("kube-apiserver splits a manager in two for an unchanged Scale")
        }
        () if is_update && step.url.contains("/statefulsets") && request.contains("1024Mi") => {
            Some("kube-apiserver counts a respelled quantity in an atomic list as a change")
        }
        () if is_update && step.url.contains("/roles") && request.contains("[]") => {
            Some("kube-apiserver lets an update own an empty list")
        }
        () if is_update && step.url.contains("/jobs") && has_inherited_labels => {
            Some("kube-apiserver lets an update own the labels that a Job inherits")
        }
        () => None,
    }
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
        (Some(422), Some(500)) if is_repeated_port => ours.clone_from(theirs),
        (Some(404), Some(422)) if is_service_status => ours.clone_from(theirs),
        _ => {}
    }

    if step.url.contains("/resize") && ours["code"] == 422 {
        ours["answer"]["otherFaults"] = json!([]);
    }

    // The managers of an object that is about to fail validation may differ.
    let is_invalid = theirs["code"] == 422;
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
