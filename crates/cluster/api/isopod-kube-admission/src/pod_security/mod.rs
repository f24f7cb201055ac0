//! The PodSecurity plugin: applies the Pod Security Standards that a namespace's labels select.

mod baseline;
mod config;
mod pod;
mod restricted;

use std::collections::BTreeMap;
use std::fmt;

use isopod_kube_schema::{FieldError, FieldPath};
use serde_json::Value;

pub use self::config::PodSecurityConfig;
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
    if let Some(reason) = exemption(request, template) {
        request.context.annotate("pod-security.kubernetes.io/exempt", reason.to_owned());
        return Ok(());
    }

    let namespace = request
        .context
        .get("Namespace", "", request.namespace)
        .ok_or(Refusal::NotFound("namespaces", request.namespace.into()))?;
    let labels = &namespace["metadata"]["labels"];
    let defaults = request.context.pod_security();
    let enforce = defaults.enforce.with_labels(labels, "enforce");
    let audit = defaults.audit.with_labels(labels, "audit");
    let mut warn = defaults.warn.with_labels(labels, "warn");
    // A namespace that names only the level to enforce also warns about workloads that break it.
    let names_only_enforce = label(labels, "enforce").is_some() && label(labels, "warn").is_none();
    if names_only_enforce && enforce.level > warn.level {
        warn.level = enforce.level;
        if label(labels, "warn-version").is_none() {
            warn.minor = enforce.minor;
        }
    }

    if let Some(report) = audit.report(template) {
        let key = "pod-security.kubernetes.io/audit-violations";
        request.context.annotate(key, format!("would violate {report}"));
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

/// Returns the kind of exemption that covers a write.
fn exemption(request: &Request<'_>, template: &Value) -> Option<&'static str> {
    let exemptions = &request.context.pod_security().exemptions;
    let runtime_class = crate::text(&template["spec"]["runtimeClassName"]);
    let candidates = [
        ("namespace", &exemptions.namespaces, request.namespace),
        ("user", &exemptions.usernames, request.context.user_name()),
        ("runtimeClass", &exemptions.runtime_classes, runtime_class),
    ];
    let is_listed =
        |list: &[String], name: &str| !name.is_empty() && list.iter().any(|it| it == name);
    candidates.into_iter().find(|(_, list, name)| is_listed(list, name)).map(|(reason, ..)| reason)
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

    let config = request.context.pod_security();
    if config.exemptions.namespaces.iter().any(|exempt| exempt == name(namespace)) {
        return Ok(());
    }
    let new = config.enforce.with_labels(labels, "enforce");
    let old = config.enforce.with_labels(old_labels, "enforce");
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
    /// Returns this default, changed by the labels of a mode. A malformed label is the strictest.
    fn with_labels(self, labels: &Value, mode: &str) -> Self {
        let level = label(labels, mode);
        let version = label(labels, &format!("{mode}-version"));
        Self {
            level: level.map_or(self.level, |text| parse_level(text).unwrap_or(Level::Restricted)),
            minor: version.map_or(self.minor, |text| parse_version(text).unwrap_or(LATEST)),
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
