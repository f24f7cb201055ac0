//! The checks that the restricted level adds to the baseline.

use serde_json::Value;

use super::baseline;
use super::pod::{Offenders, Pod, Violation, setting, violation};
use crate::{items, members};

/// The fields that a volume may have.
const VOLUME_FIELDS: [&str; 10] = [
    "name",
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "image",
    "persistentVolumeClaim",
    "projected",
    "secret",
];

pub(super) fn check(pod: &Pod<'_>) -> Vec<Violation> {
    let is_windows = pod.minor >= 25 && pod.spec["os"]["name"] == "windows";
    let on_linux =
        |since: u32, found: Option<Violation>| found.filter(|_| pod.minor >= since && !is_windows);
    let results = [
        on_linux(8, privilege_escalation(pod)),
        on_linux(22, capabilities(pod)),
        volumes(pod),
        non_root(pod),
        root_user(pod).filter(|_| pod.minor >= 23),
        on_linux(19, seccomp(pod)),
    ];
    results.into_iter().flatten().collect()
}

fn privilege_escalation(pod: &Pod<'_>) -> Option<Violation> {
    let found = pod.containers_with("/allowPrivilegeEscalation", |value| value != false)?;
    let detail =
        format!("{} must set securityContext.allowPrivilegeEscalation=false", found.subject);
    violation("allowPrivilegeEscalation != false", detail)
}

fn capabilities(pod: &Pod<'_>) -> Option<Violation> {
    let keeping = pod.containers_with("/capabilities/drop", |dropped| {
        items(dropped).iter().all(|name| name != "ALL")
    });
    let keeping = keeping.map(|found| {
        format!("{} must set securityContext.capabilities.drop=[\"ALL\"]", found.subject)
    });
    let details = keeping.into_iter().chain(pod.added_capabilities(&["NET_BIND_SERVICE"]));
    violation("unrestricted capabilities", details.reduce(|a, b| format!("{a}; {b}"))?)
}

fn volumes(pod: &Pod<'_>) -> Option<Violation> {
    let found = Offenders::among("volume", items(&pod.spec["volumes"]), |volume| {
        members(volume)
            .map(|(field, _)| field.as_str())
            .filter(|field| !VOLUME_FIELDS.contains(field))
            .map(Value::from)
            .collect()
    })?;
    violation("restricted volume types", found.uses("restricted volume type"))
}

fn non_root(pod: &Pod<'_>) -> Option<Violation> {
    let detail = match pod.setters_of("/runAsNonRoot", |value| value == false) {
        Some(found) => format!("{} must not set securityContext.runAsNonRoot=false", found.subject),
        None => {
            format!("{} must set securityContext.runAsNonRoot=true", unset(pod, "/runAsNonRoot")?)
        }
    };
    violation("runAsNonRoot != true", detail)
}

fn root_user(pod: &Pod<'_>) -> Option<Violation> {
    let found = pod.setters_of("/runAsUser", |value| value == 0)?;
    violation("runAsUser=0", format!("{} must not set runAsUser=0", found.subject))
}

fn seccomp(pod: &Pod<'_>) -> Option<Violation> {
    baseline::seccomp(pod).or_else(|| {
        let subject = unset(pod, "/seccompProfile")?;
        let detail = format!("{subject} must set securityContext.seccompProfile.type to \"RuntimeDefault\" or \"Localhost\"");
        violation("seccompProfile", detail)
    })
}

/// Names the containers that neither have a setting nor inherit it from the pod.
fn unset(pod: &Pod<'_>, pointer: &str) -> Option<String> {
    let found = pod
        .containers_with(pointer, Value::is_null)
        .filter(|_| setting(pod.spec, pointer).is_null())?;
    Some(format!("pod or {}", found.subject))
}
