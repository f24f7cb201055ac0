//! The annotations that decide how a pod runs. Admission judges them only when the pod is created,
//! so they may not change afterwards.

use serde_json::Value;

use super::container::descending_path;
use super::cursor::Cursor;
use super::pod::containers;
use crate::pod_strategy::{APP_ARMOR_PREFIX, app_armor_profile};

const MIRROR: &str = "kubernetes.io/config.mirror";
const SECCOMP_POD: &str = "seccomp.security.alpha.kubernetes.io/pod";
const SECCOMP_PREFIX: &str = "container.seccomp.security.alpha.kubernetes.io/";

pub(super) fn validate(pod: &Cursor<'_>, old: Option<&Value>) {
    match old {
        Some(old) => update(&pod.get("metadata.annotations"), &old["metadata"]["annotations"]),
        None => profiles(&pod.get("metadata.annotations"), &pod.get("spec")),
    }
}

/// Checks the deprecated annotations for seccomp and AppArmor, which may not contradict the fields.
pub(super) fn profiles(annotations: &Cursor<'_>, spec: &Cursor<'_>) {
    seccomp(annotations, SECCOMP_POD);
    for (key, _) in annotations.entries().filter(|(key, _)| key.starts_with(SECCOMP_PREFIX)) {
        seccomp(annotations, key);
    }
    app_armor(annotations, spec);

    let annotated = |key: &str| annotations.value[key].as_str();
    let seccomp_of = |key: &str| app_armor_profile(&annotated(key)?.replace("docker/", "runtime/"));
    agree(spec.find("securityContext.seccompProfile"), seccomp_of(SECCOMP_POD), "seccomp");
    for container in containers(spec) {
        let name = container.get("name").text();
        let profile = seccomp_of(&format!("{SECCOMP_PREFIX}{name}"));
        agree(container.find("securityContext.seccompProfile"), profile, "seccomp");

        let profile = annotated(&format!("{APP_ARMOR_PREFIX}{name}")).and_then(app_armor_profile);
        agree(container.find("securityContext.appArmorProfile"), profile, "apparmor");
    }
}

/// Compares a profile with that of an annotation. Both kinds have the same form.
fn agree(field: Option<Cursor<'_>>, annotated: Option<Value>, kind: &str) {
    let Some((field, annotated)) = field.zip(annotated) else { return };
    let parts = [("type", "type"), ("localhostProfile", "profile")];
    if let Some((name, noun)) = parts.iter().find(|(name, _)| field.value[name] != annotated[name])
    {
        field.get(name).forbidden(&format!("{kind} {noun} in annotation and field must match"));
    }
}

fn seccomp(annotations: &Cursor<'_>, key: &str) {
    let profile = annotations.entry(key).moved(annotations.path.child(key));
    match profile.value.as_str() {
        None | Some("unconfined" | "runtime/default" | "docker/default") => {}
        Some(text) => match text.strip_prefix("localhost/") {
            Some(path) => descending_path(&profile.with_value(&path.into())),
            None => profile.invalid("must be a valid seccomp profile"),
        },
    }
}

fn app_armor(annotations: &Cursor<'_>, spec: &Cursor<'_>) {
    for (key, profile) in annotations.entries() {
        let Some(name) = key.strip_prefix(APP_ARMOR_PREFIX) else { continue };

        if !containers(spec).any(|container| container.value["name"] == name) {
            profile.invalid_as(name, "container not found");
        }
        if profile.is_set() && app_armor_profile(profile.text()).is_none() {
            profile.invalid(&format!("invalid AppArmor profile name: {:?}", profile.text()));
        }
    }
}

fn update(annotations: &Cursor<'_>, old: &Value) {
    for (key, before) in old.as_object().into_iter().flatten() {
        if let Some(noun) = fixed_kind(key).filter(|_| annotations.value[key] != *before) {
            annotations.entry(key).forbidden(&format!("may not remove or update {noun}"));
        }
    }
    for (key, added) in annotations.entries().filter(|(key, _)| old[key].is_null()) {
        if let Some(noun) = fixed_kind(key) {
            added.forbidden(&format!("may not add {noun}"));
        }
    }
}

/// Returns the name that messages use for an annotation that may not change.
fn fixed_kind(key: &str) -> Option<&'static str> {
    match key {
        MIRROR => Some("mirror pod annotation"),
        _ if key.starts_with(APP_ARMOR_PREFIX) => Some("AppArmor annotations"),
        _ => None,
    }
}
