//! The PodSecurity plugin: applies the Pod Security Standards that a namespace's labels select.

mod baseline;
mod pod;
mod restricted;

use std::collections::BTreeMap;
use std::fmt;

use isopod_kube_schema::{FieldError, FieldPath};
use serde_json::Value;

use self::pod::{Pod, Violation};
use crate::{Refusal, Request, Verdict, containers, forbid, name};

const LABEL_PREFIX: &str = "pod-security.kubernetes.io/";
const LATEST: u32 = u32::MAX;
/// The most existing pods that are checked when a namespace's level changes.
const PODS_MAX: usize = 3000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Privileged,
    Baseline,
    Restricted,
}

/// A level, as a minor version of Kubernetes defined it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Standard {
    level: Level,
    minor: u32,
}

pub(crate) fn validate(request: &Request<'_>, object: &Value) -> Verdict {
    if request.writes("Namespace") {
        return check_namespace(request, object);
    }
    let template = match request.kind {
        "Pod" if request.creates("Pod") || changes_containers(request, object) => object,
        kind if !request.writes(kind) => return Ok(()),
        "PodTemplate" => &object["template"],
        "CronJob" => &object["spec"]["jobTemplate"]["spec"]["template"],
        "DaemonSet"
        | "Deployment"
        | "Job"
        | "ReplicaSet"
        | "ReplicationController"
        | "StatefulSet" => &object["spec"]["template"],
        _ => return Ok(()),
    };
    let namespace = request
        .context
        .get("Namespace", "", request.namespace)
        .ok_or(Refusal::NotFound("namespaces", request.namespace.into()))?;
    let labels = &namespace["metadata"]["labels"];
    let (enforce, mut warn) = (Standard::of(labels, "enforce"), Standard::of(labels, "warn"));
    if label(labels, "warn").is_none() {
        warn = Standard {
            level: enforce.level,
            minor: if label(labels, "warn-version").is_some() { warn.minor } else { enforce.minor },
        };
    }
    if request.kind == "Pod"
        && let Some(report) = enforce.report(template)
    {
        return forbid(format!("violates {report}"));
    }
    if let Some(report) = warn.report(template) {
        request.context.warn(format!("would violate {report}"));
    }
    Ok(())
}

/// Whether an update adds a container or changes an image. Other updates must stay possible for a
/// pod that is older than its namespace's level.
fn changes_containers(request: &Request<'_>, pod: &Value) -> bool {
    (request.updates("Pod", "") || request.updates("Pod", "ephemeralcontainers"))
        && containers(&pod["spec"])
            .map(|new| &new["image"])
            .ne(containers(&request.old["spec"]).map(|old| &old["image"]))
}

fn check_namespace(request: &Request<'_>, namespace: &Value) -> Verdict {
    let (labels, old_labels) =
        (&namespace["metadata"]["labels"], &request.old["metadata"]["labels"]);
    let errors = label_errors(labels);
    if !errors.is_empty() && errors != label_errors(old_labels) {
        return Err(Refusal::Invalid(errors));
    }
    let (new, old) = (Standard::of(labels, "enforce"), Standard::of(old_labels, "enforce"));
    if new.level == Level::Privileged || (new.minor == old.minor && new.level <= old.level) {
        return Ok(());
    }
    let pods = request.context.list("Pod", name(namespace));
    let mut by_reasons: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for pod in pods.iter().take(PODS_MAX) {
        let reasons: Vec<_> =
            new.violations(pod).into_iter().map(|violation| violation.reason).collect();
        if !reasons.is_empty() {
            by_reasons.entry(reasons.join(", ")).or_default().push(name(pod));
        }
    }
    let warn = |text| request.context.warn(text);
    if pods.len() > PODS_MAX {
        warn(format!(
            "new PodSecurity enforce level only checked against the first {PODS_MAX} of {} existing pods",
            pods.len()
        ));
    }
    if !by_reasons.is_empty() {
        warn(format!(
            "existing pods in namespace {:?} violate the new PodSecurity enforce level \"{new}\"",
            name(namespace)
        ));
    }
    for (reasons, names) in by_reasons {
        warn(match names.len() - 1 {
            0 => format!("{}: {reasons}", names[0]),
            1 => format!("{} (and 1 other pod): {reasons}", names[0]),
            others => format!("{} (and {others} other pods): {reasons}", names[0]),
        });
    }
    Ok(())
}

fn label<'a>(labels: &'a Value, suffix: &str) -> Option<&'a str> {
    labels.get(format!("{LABEL_PREFIX}{suffix}"))?.as_str()
}

fn label_errors(labels: &Value) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for mode in ["enforce", "audit", "warn"] {
        let path =
            |suffix: &str| FieldPath::new("metadata.labels").at(format!("{LABEL_PREFIX}{suffix}"));
        if let Some(value) = label(labels, mode).filter(|value| parse_level(value).is_none()) {
            errors
                .push(path(mode).invalid(value, "must be one of privileged, baseline, restricted"));
        }
        let version = format!("{mode}-version");
        if let Some(value) = label(labels, &version).filter(|value| parse_version(value).is_none())
        {
            errors.push(path(&version).invalid(value, "must be \"latest\" or \"v1.x\""));
        }
    }
    errors
}

fn parse_level(text: &str) -> Option<Level> {
    match text {
        "privileged" => Some(Level::Privileged),
        "baseline" => Some(Level::Baseline),
        "restricted" => Some(Level::Restricted),
        _ => None,
    }
}

fn parse_version(text: &str) -> Option<u32> {
    match text {
        "latest" => Some(LATEST),
        _ => text.strip_prefix("v1.")?.parse().ok().filter(|minor| format!("v1.{minor}") == text),
    }
}

impl Standard {
    /// Returns the standard of a mode. A malformed label selects the strictest one.
    fn of(labels: &Value, mode: &str) -> Self {
        Self {
            level: label(labels, mode)
                .map_or(Level::Privileged, |text| parse_level(text).unwrap_or(Level::Restricted)),
            minor: label(labels, &format!("{mode}-version"))
                .and_then(parse_version)
                .unwrap_or(LATEST),
        }
    }

    fn violations(self, template: &Value) -> Vec<Violation> {
        let pod =
            Pod { metadata: &template["metadata"], spec: &template["spec"], minor: self.minor };
        match self.level {
            Level::Privileged => Vec::new(),
            Level::Baseline => baseline::check(&pod, false),
            Level::Restricted => {
                baseline::check(&pod, true).into_iter().chain(restricted::check(&pod)).collect()
            }
        }
    }

    fn report(self, template: &Value) -> Option<String> {
        let violations = self.violations(template).into_iter();
        let texts: Vec<_> =
            violations.map(|Violation { reason, detail }| format!("{reason} ({detail})")).collect();
        (!texts.is_empty()).then(|| format!("PodSecurity \"{self}\": {}", texts.join(", ")))
    }
}

impl fmt::Display for Standard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = format!("{:?}", self.level).to_lowercase();
        match self.minor {
            LATEST => write!(f, "{level}:latest"),
            minor => write!(f, "{level}:v1.{minor}"),
        }
    }
}
