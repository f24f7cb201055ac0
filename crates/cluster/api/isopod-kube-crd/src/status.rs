//! The status of a definition: accepted names and conditions.

use serde_json::{Value, json};

use crate::{items, text};

/// The finalizer that keeps a deleted definition until its objects are gone.
pub const CLEANUP_FINALIZER: &str = "customresourcecleanup.apiextensions.k8s.io";
pub(crate) const APPROVAL_ANNOTATION: &str = "api-approved.kubernetes.io";

/// The fields of `names` that may conflict, and the reason of each conflict.
const NAMES: [(&str, &str); 5] = [
    ("plural", "PluralConflict"),
    ("singular", "SingularConflict"),
    ("shortNames", "ShortNamesConflict"),
    ("kind", "KindConflict"),
    ("listKind", "ListKindConflict"),
];

/// Returns whether a condition of a definition is true.
pub fn has_condition(definition: &Value, name: &str) -> bool {
    items(&definition["status"]["conditions"])
        .iter()
        .any(|c| c["type"] == name && c["status"] == "True")
}

/// Returns whether the group belongs to the Kubernetes project.
pub(crate) fn is_protected(group: &str) -> bool {
    [".k8s.io", ".kubernetes.io"].iter().any(|suffix| format!(".{group}").ends_with(suffix))
}

/// Returns the status that a definition should have. `taken` holds the `acceptedNames` of the
/// other definitions in its group, and `now` is in RFC 3339.
pub fn next_status(definition: &Value, taken: &[&Value], now: &str) -> Value {
    let requested = &definition["spec"]["names"];
    let mut status = definition["status"].clone();
    let mut conflict = None;
    for (field, reason) in NAMES {
        let rivals = if matches!(field, "kind" | "listKind") { &NAMES[3..] } else { &NAMES[..3] };
        let is_used = |name: &str| {
            let fields = taken.iter().flat_map(|names| rivals.iter().map(|(f, _)| &names[f]));
            fields.flat_map(strings).any(|used| used == name)
        };
        let is_accepted = status["acceptedNames"][field] == requested[field];
        match strings(&requested[field]).find(|name| !is_accepted && is_used(name)) {
            Some(name) => conflict = Some((reason, format!("{name:?} is already in use"))),
            None => status["acceptedNames"][field] = requested[field].clone(),
        }
    }

    status["acceptedNames"]["categories"] = requested["categories"].clone();
    if let Some(names) = status["acceptedNames"].as_object_mut() {
        names.retain(|_, name| !name.is_null());
    }
    let mut set = |name, is_true, reason, message: &str| {
        set_condition(&mut status, (name, is_true), reason, message, now)
    };

    match &conflict {
        Some((reason, message)) => set("NamesAccepted", false, reason, message),
        None => set("NamesAccepted", true, "NoConflicts", "no conflicts found"),
    }
    match conflict.is_none() || has_condition(definition, "Established") {
        true => {
            set("Established", true, "InitialNamesAccepted", "the initial names have been accepted")
        }
        false => set("Established", false, "NotAccepted", "not all names are accepted"),
    }

    if is_protected(text(&definition["spec"]["group"])) {
        let name = "KubernetesAPIApprovalPolicyConformant";
        let approval = text(&definition["metadata"]["annotations"][APPROVAL_ANNOTATION]);
        match !approval.starts_with("unapproved") {
            true => set(name, true, "ApprovedAnnotation", &format!("approved in {approval}")),
            false => {
                set(name, false, "UnapprovedAnnotation", &format!("not approved: {approval:?}"))
            }
        }
    }
    status
}

/// Adds the cleanup finalizer and the Terminating condition to a definition that is being deleted.
pub fn mark_terminating(definition: &mut Value, now: &str) {
    let mut finalizers = items(&definition["metadata"]["finalizers"]).to_vec();
    if !finalizers.iter().any(|finalizer| finalizer == CLEANUP_FINALIZER) {
        finalizers.push(CLEANUP_FINALIZER.into());
    }
    definition["metadata"]["finalizers"] = finalizers.into();
    let message =
        "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon";
    set_condition(
        &mut definition["status"],
        ("Terminating", true),
        "InstanceDeletionPending",
        message,
        now,
    );
}

/// Returns a string, or the strings of a list.
fn strings(value: &Value) -> impl Iterator<Item = &str> {
    items(value).iter().chain([value]).filter_map(Value::as_str)
}

fn set_condition(
    status: &mut Value,
    (name, is_true): (&str, bool),
    reason: &str,
    message: &str,
    now: &str,
) {
    let mut condition = json!({"type": name, "status": if is_true { "True" } else { "False" },
        "reason": reason, "message": message, "lastTransitionTime": now});
    let mut conditions = items(&status["conditions"]).to_vec();
    match conditions.iter_mut().find(|old| old["type"] == name) {
        Some(old) => {
            if old["status"] == condition["status"] && old["lastTransitionTime"].is_string() {
                condition["lastTransitionTime"] = old["lastTransitionTime"].take();
            }
            *old = condition;
        }
        None => conditions.push(condition),
    }
    status["conditions"] = conditions.into();
}

/// Adds the storage version to `status.storedVersions` of a normalized definition.
pub fn record_stored_version(definition: &mut Value) {
    let versions = items(&definition["spec"]["versions"]);
    let Some(storage) = versions.iter().find(|version| version["storage"] == true) else { return };
    let mut stored = items(&definition["status"]["storedVersions"]).to_vec();
    if !stored.contains(&storage["name"]) {
        stored.push(storage["name"].clone());
        definition["status"]["storedVersions"] = stored.into();
    }
}
