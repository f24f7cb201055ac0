//! The PodSecurity plugin: applies the Pod Security Standards that a namespace's labels select.

mod baseline;
mod config;
mod pod;
mod restricted;

use std::collections::BTreeMap;
use std::fmt;

use isopod_kube_schema::{FieldError, FieldPath};
use isopod_kube_types::core::{self, Namespace, PodSpec, PodTemplateSpec};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Map, decode_lossy};
use serde_json::Value;

pub use self::config::PodSecurityConfig;
use self::pod::{Pod, Violation};
use crate::kinds::{CronJob, TemplateHolder, Workload};
use crate::object::{Candidate, decode, metadata};
use crate::pods::containers;
use crate::{Refusal, Request, Verdict, forbid};

const LABEL_PREFIX: &str = "pod-security.kubernetes.io/";
const LATEST: u32 = u32::MAX;
/// The most existing pods that are checked when a namespace's level changes.
const PODS_MAX: usize = 3000;
/// The kinds that have a pod template.
const TEMPLATE_KINDS: [&str; 8] = [
    "CronJob",
    "DaemonSet",
    "Deployment",
    "Job",
    "PodTemplate",
    "ReplicaSet",
    "ReplicationController",
    "StatefulSet",
];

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

/// The standards of a namespace, one for each mode.
struct Policy {
    enforce: Standard,
    audit: Standard,
    warn: Standard,
}

/// Checks a pod, a pod template, or the labels of a namespace.
pub(crate) fn validate(request: &Request<'_>, object: &Candidate<'_>) -> Verdict {
    if request.writes("Namespace") {
        return check_namespace(request, &metadata(object.json)?);
    }
    let is_pod = request.creates("Pod") || changes_containers(request, object)?;
    let is_template = TEMPLATE_KINDS.contains(&request.kind) && request.writes(request.kind);
    if !is_pod && !is_template {
        return Ok(());
    }

    let config = request.context.pod_security();
    if is_exempt(request, "namespace", &config.exemptions.namespaces, request.namespace)
        || is_exempt(request, "user", &config.exemptions.usernames, request.context.user_name())
    {
        return Ok(());
    }

    let namespace: Option<Namespace> = request.get("", request.namespace)?;
    let namespace =
        namespace.ok_or_else(|| Refusal::NotFound("namespaces", request.namespace.into()))?;
    let policy = Policy::of(&namespace.metadata.labels, config);
    // Most namespaces have no standard, and need no template decoded.
    if policy.is_privileged() && config.exemptions.runtime_classes.is_empty() {
        return Ok(());
    }

    if is_pod {
        let pod = object.pod()?;
        return policy.apply(request, &pod.metadata, &pod.spec);
    }
    let template = template(request.kind, object.json)?;
    policy.apply(request, &template.metadata, &template.spec)
}

fn template(kind: &str, object: &Value) -> Result<PodTemplateSpec, Refusal> {
    let holder: TemplateHolder = match kind {
        "PodTemplate" => decode(object)?,
        "CronJob" => decode::<CronJob>(object)?.spec.job_template.spec,
        _ => decode::<Workload>(object)?.spec,
    };
    Ok(holder.template)
}

/// Returns whether a list of exemptions has a name. If so, the audit event gets the `reason`.
fn is_exempt(request: &Request<'_>, reason: &str, exemptions: &[String], name: &str) -> bool {
    let is_listed = !name.is_empty() && exemptions.iter().any(|exempt| exempt == name);
    if is_listed {
        request.context.annotate("pod-security.kubernetes.io/exempt", reason.to_owned());
    }
    is_listed
}

/// Returns whether an update adds a container or changes an image. Other updates must stay possible
/// for a pod that is older than its namespace's level.
fn changes_containers(request: &Request<'_>, object: &Candidate<'_>) -> Result<bool, Refusal> {
    if !request.updates("Pod", "") && !request.updates("Pod", "ephemeralcontainers") {
        return Ok(false);
    }

    let old: core::Pod = decode(request.old)?;
    let old_images = containers(&old.spec).map(|container| container.image);
    Ok(containers(&object.pod()?.spec).map(|container| container.image).ne(old_images))
}

fn check_namespace(request: &Request<'_>, namespace: &ObjectMeta) -> Verdict {
    // Malformed labels that are already stored must not block other updates.
    let old_labels = metadata(request.old)?.labels;
    let errors = label_errors(&namespace.labels);
    if !errors.is_empty() && errors != label_errors(&old_labels) {
        return Err(Refusal::Invalid(errors));
    }

    let config = request.context.pod_security();
    let new = config.enforce.with_labels(&namespace.labels, "enforce");
    let old = config.enforce.with_labels(&old_labels, "enforce");
    let is_no_stricter =
        new.level == Level::Privileged || (new.minor == old.minor && new.level <= old.level);
    if !is_no_stricter && !config.exemptions.namespaces.contains(&namespace.name) {
        warn_of_existing_pods(request, &namespace.name, new);
    }
    Ok(())
}

/// Warns of the pods that break a namespace's new standard. They keep running.
fn warn_of_existing_pods(request: &Request<'_>, namespace: &str, standard: Standard) {
    let pods = request.context.list("Pod", namespace);
    let mut by_reasons: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for stored in pods.iter().take(PODS_MAX) {
        // An odd value in some pod must not keep the namespace from getting stricter.
        let (pod, _) = decode_lossy::<core::Pod>(stored);
        let violations = standard.violations(&pod.metadata, &pod.spec);
        let reasons = Vec::from_iter(violations.iter().map(|violation| violation.reason));
        if !reasons.is_empty() {
            by_reasons.entry(reasons.join(", ")).or_default().push(pod.metadata.name);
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
            "existing pods in namespace {namespace:?} violate the new PodSecurity enforce level \"{standard}\""
        ));
    }
    for (reasons, names) in by_reasons {
        warn(match names.len() - 1 {
            0 => format!("{}: {reasons}", names[0]),
            1 => format!("{} (and 1 other pod): {reasons}", names[0]),
            others => format!("{} (and {others} other pods): {reasons}", names[0]),
        });
    }
}

fn label<'a>(labels: &'a Map, suffix: &str) -> Option<&'a str> {
    let (_, value) =
        labels.iter().find(|(key, _)| key.strip_prefix(LABEL_PREFIX) == Some(suffix))?;
    Some(value)
}

fn label_errors(labels: &Map) -> Vec<FieldError> {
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

impl Policy {
    /// Returns the configured defaults, changed by a namespace's labels.
    fn of(labels: &Map, defaults: &PodSecurityConfig) -> Self {
        let enforce = defaults.enforce.with_labels(labels, "enforce");
        let audit = defaults.audit.with_labels(labels, "audit");
        let mut warn = defaults.warn.with_labels(labels, "warn");

        // A namespace that names only the level to enforce also warns about workloads that break it.
        let names_only_enforce =
            label(labels, "enforce").is_some() && label(labels, "warn").is_none();
        if names_only_enforce && enforce.level > warn.level {
            warn.level = enforce.level;
            if label(labels, "warn-version").is_none() {
                warn.minor = enforce.minor;
            }
        }
        Self { enforce, audit, warn }
    }

    fn is_privileged(&self) -> bool {
        [self.enforce, self.audit, self.warn].iter().all(|mode| mode.level == Level::Privileged)
    }

    /// Audits, refuses or warns of a pod or a template.
    fn apply(&self, request: &Request<'_>, metadata: &ObjectMeta, spec: &PodSpec) -> Verdict {
        let exempt_classes = &request.context.pod_security().exemptions.runtime_classes;
        let class = spec.runtime_class_name.as_deref().unwrap_or_default();
        if is_exempt(request, "runtimeClass", exempt_classes, class) {
            return Ok(());
        }

        if let Some(report) = self.audit.report(metadata, spec) {
            let key = "pod-security.kubernetes.io/audit-violations";
            request.context.annotate(key, format!("would violate {report}"));
        }
        // A template is never refused: a webhook may still make its pods conform.
        if request.kind == "Pod"
            && let Some(report) = self.enforce.report(metadata, spec)
        {
            return forbid(format!("violates {report}"));
        }
        if let Some(report) = self.warn.report(metadata, spec) {
            request.context.warn(format!("would violate {report}"));
        }
        Ok(())
    }
}

impl Standard {
    /// Returns this default, changed by the labels of a mode. A malformed label is the strictest.
    fn with_labels(self, labels: &Map, mode: &str) -> Self {
        let level = label(labels, mode);
        let version = label(labels, &format!("{mode}-version"));
        Self {
            level: level.map_or(self.level, |text| parse_level(text).unwrap_or(Level::Restricted)),
            minor: version.map_or(self.minor, |text| parse_version(text).unwrap_or(LATEST)),
        }
    }

    fn violations(self, metadata: &ObjectMeta, spec: &PodSpec) -> Vec<Violation> {
        if self.level == Level::Privileged {
            return Vec::new();
        }

        let pod = Pod { metadata, spec, minor: self.minor };
        let mut violations = baseline::check(&pod, self.level);
        if self.level == Level::Restricted {
            violations.extend(restricted::check(&pod));
        }
        violations
    }

    fn report(self, metadata: &ObjectMeta, spec: &PodSpec) -> Option<String> {
        let violations = self.violations(metadata, spec).into_iter();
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
