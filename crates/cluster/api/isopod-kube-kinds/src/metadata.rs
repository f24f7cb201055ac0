//! Validation of `metadata`, for built-in and custom resources.

use isopod_kube_schema::{FieldError, FieldPath};
use serde_json::Value;

use crate::names;

pub(crate) const ANNOTATIONS_BYTES_MAX: usize = 256 << 10;

/// A check of an object's name, from [`crate::names`].
pub type NameCheck = fn(&str) -> Vec<String>;

/// Validates an object's `metadata`. `old` is the stored object, for an update.
pub fn validate_metadata(
    object: &Value,
    old: Option<&Value>,
    namespaced: bool,
    check_name: NameCheck,
) -> Vec<FieldError> {
    let metadata = &object["metadata"];
    let path = FieldPath::new("metadata");
    let text = |name: &str| metadata[name].as_str().unwrap_or_default();
    let mut errors = Vec::new();
    if let Some(prefix) = metadata["generateName"].as_str() {
        let masked = mask_trailing_dash(prefix);
        errors.extend(invalid(&path.child("generateName"), prefix, check_name(&masked)));
    }
    match text("name") {
        "" => errors.push(path.child("name").required("name or generateName is required")),
        name => errors.extend(invalid(&path.child("name"), name, check_name(name))),
    }
    let at = path.child("namespace");
    match (namespaced, text("namespace")) {
        (true, "") => errors.push(at.required("")),
        (true, namespace) => errors.extend(invalid(&at, namespace, names::dns_label(namespace))),
        (false, "") => {}
        (false, _) => errors.push(at.forbidden("not allowed on this type")),
    }
    errors.extend(validate_labels(&metadata["labels"], &path.child("labels")));
    errors.extend(validate_annotations(&metadata["annotations"], &path.child("annotations")));
    errors.extend(owner_references(&metadata["ownerReferences"], &path.child("ownerReferences")));
    errors.extend(finalizers(&metadata["finalizers"], &path.child("finalizers")));
    errors.extend(old.into_iter().flat_map(|old| update(metadata, &old["metadata"], &path)));
    errors
}

/// Returns a name that is valid if `prefix` is. The server appends to it, so it may end with a dash.
pub(crate) fn mask_trailing_dash(prefix: &str) -> String {
    prefix.strip_suffix('-').map_or(prefix.to_owned(), |start| format!("{start}a"))
}

/// Validates a map of labels.
pub fn validate_labels(labels: &Value, path: &FieldPath) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for (key, value) in labels.as_object().into_iter().flatten() {
        let value = value.as_str().unwrap_or_default();
        errors.extend(invalid(path, key, names::qualified_name(key)));
        errors.extend(invalid(path, value, names::label_value(value)));
    }
    errors
}

/// Validates a map of annotations.
pub fn validate_annotations(annotations: &Value, path: &FieldPath) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let mut bytes = 0;
    for (key, value) in annotations.as_object().into_iter().flatten() {
        errors.extend(invalid(path, key, names::qualified_name(&key.to_lowercase())));
        bytes += key.len() + value.as_str().map_or(0, str::len);
    }
    errors.extend((bytes > ANNOTATIONS_BYTES_MAX).then(|| path.too_long(ANNOTATIONS_BYTES_MAX)));
    errors
}

/// Turns the messages of a name check into errors.
pub(crate) fn invalid(path: &FieldPath, value: &str, messages: Vec<String>) -> Vec<FieldError> {
    messages.into_iter().map(|message| path.invalid(value, message)).collect()
}

fn owner_references(references: &Value, path: &FieldPath) -> Vec<FieldError> {
    let owners = references.as_array().map(Vec::as_slice).unwrap_or_default();
    let mut errors = Vec::new();
    for (index, owner) in owners.iter().enumerate() {
        errors.extend(owner_reference(owner, &path.at(index)));
    }
    let describe = |owner: &Value| {
        [&owner["kind"], &owner["name"]].map(|v| v.as_str().unwrap_or_default()).join("/")
    };
    let controllers: Vec<String> =
        owners.iter().filter(|o| o["controller"] == true).map(describe).collect();
    if let [first, second, ..] = &controllers[..] {
        let detail = format!(
            "Only one reference can have Controller set to true. Found \"true\" in references for {first} and {second}"
        );
        errors.push(path.invalid(references.clone(), detail));
    }
    errors
}

fn owner_reference(owner: &Value, path: &FieldPath) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let api_version = owner["apiVersion"].as_str().unwrap_or_default();
    if api_version.ends_with('/') || api_version.matches('/').count() > 1 {
        let rule = "must be <group>/<version> or <version>";
        errors.push(path.child("apiVersion").invalid(api_version, rule));
    }
    for field in ["apiVersion", "kind", "name", "uid"] {
        if owner[field].as_str().unwrap_or_default().is_empty() {
            errors.push(path.child(field).required("must not be empty"));
        }
    }
    errors
}

fn strings(list: &Value) -> Vec<&str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

fn finalizers(list: &Value, path: &FieldPath) -> Vec<FieldError> {
    let all = strings(list);
    let mut errors: Vec<FieldError> =
        all.iter().flat_map(|name| invalid(path, name, names::qualified_name(name))).collect();
    if all.contains(&"orphan") && all.contains(&"foregroundDeletion") {
        errors.push(
            path.invalid(
                list.clone(),
                "finalizer orphan and foregroundDeletion cannot be both set",
            ),
        );
    }
    errors
}

fn update(new: &Value, old: &Value, path: &FieldPath) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let before = strings(&old["finalizers"]);
    let added: Vec<String> = (strings(&new["finalizers"]).into_iter())
        .filter(|name| !before.contains(name))
        .map(|name| format!("{name:?}"))
        .collect();
    if !old["deletionTimestamp"].is_null() && !added.is_empty() {
        errors.push(path.child("finalizers").forbidden(format!(
            "no new finalizers can be added if the object is being deleted, found new finalizers []string{{{}}}",
            added.join(", ")
        )));
    }
    let immutable = [
        "name",
        "namespace",
        "uid",
        "creationTimestamp",
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
    ];
    let changed = immutable.into_iter().filter(|name| new[name] != old[name]);
    errors.extend(
        changed.map(|name| path.child(name).invalid(new[name].clone(), "field is immutable")),
    );
    errors
}
