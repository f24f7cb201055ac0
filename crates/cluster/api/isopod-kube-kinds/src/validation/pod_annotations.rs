//! The annotations that decide how a pod runs. Admission judges them only when the pod is created,
//! so they may not change afterwards.

use serde_json::Value;

use super::cursor::Cursor;
use crate::pod_strategy::{APP_ARMOR_PREFIX, app_armor_profile};

const MIRROR: &str = "kubernetes.io/config.mirror";

pub(super) fn validate(pod: &Cursor<'_>, old: Option<&Value>) {
    match old {
        Some(old) => update(&pod.get("metadata.annotations"), &old["metadata"]["annotations"]),
        None => app_armor(&pod.get("metadata.annotations"), &pod.get("spec")),
    }
}

pub(super) fn app_armor(annotations: &Cursor<'_>, spec: &Cursor<'_>) {
    for (key, profile) in annotations.entries() {
        let Some(name) = key.strip_prefix(APP_ARMOR_PREFIX) else { continue };

        let lists = ["containers", "initContainers", "ephemeralContainers"];
        let mut containers = lists.into_iter().flat_map(|list| spec.get(list).items());
        if !containers.any(|container| container.value["name"] == name) {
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
