//! Jobs and CronJobs.

use isopod_kube_schema::Reason;
use serde_json::{Value, json};

use super::cursor::Cursor;
use super::{indexed_job, pod, workloads};
use crate::{LabelSelector, Schedule};

/// A Job's name must be a label value, of 63 characters at most, and the controller appends 11.
const CRON_JOB_NAME_MAX: usize = 52;

fn job_spec(spec: &Cursor<'_>) {
    for name in [
        "parallelism",
        "completions",
        "activeDeadlineSeconds",
        "backoffLimit",
        "ttlSecondsAfterFinished",
    ] {
        spec.get(name).non_negative();
    }
    completion_mode(spec);

    let has_failure_policy = spec.get("podFailurePolicy").is_set();
    let replacement_policies =
        if has_failure_policy { "Failed" } else { "Failed TerminatingOrFailed" };
    spec.get("podReplacementPolicy").one_of(replacement_policies);
    spec.get("podFailurePolicy.rules").items().for_each(|rule| failure_rule(&rule, spec));

    if spec.get("maxFailedIndexes").is_set() {
        spec.get("backoffLimitPerIndex").need("when maxFailedIndexes is specified");
    }
    if let Some(manager) = spec.find("managedBy") {
        manager.domain_prefixed_path();
        manager.no_longer_than(63);
    }

    indexed_job::validate(spec);
    pod::template(&spec.get("template"));
    restart_policy(spec);
}

/// Checks the mode, and the fields that only an Indexed Job may have.
fn completion_mode(spec: &Cursor<'_>) {
    let mode = spec.get("completionMode");
    mode.one_of("NonIndexed Indexed");
    let is_indexed = mode.text() == "Indexed";
    if is_indexed {
        spec.get("completions").need("when completion mode is Indexed");
    }

    let rule = "requires indexed completion mode";
    for limit in ["backoffLimitPerIndex", "maxFailedIndexes"].map(|name| spec.get(name)) {
        limit.non_negative();
        if limit.is_set() && !is_indexed {
            limit.invalid(rule);
        }
    }
    if !is_indexed && let Some(policy) = spec.find("successPolicy") {
        policy.invalid_struct("batch.v1.SuccessPolicy", policy.value, rule);
    }
}

fn restart_policy(spec: &Cursor<'_>) {
    let policy = spec.get("template.spec.restartPolicy");
    if policy.text() == "Always" {
        policy.missing("valid values: \"OnFailure\", \"Never\"");
    } else if policy.text() != "Never" && spec.get("podFailurePolicy").is_set() {
        policy.invalid("only \"Never\" is supported when podFailurePolicy is specified");
    } else {
        policy.one_of("OnFailure Never");
    }
}

fn failure_rule(rule: &Cursor<'_>, spec: &Cursor<'_>) {
    for pattern in rule.get("onPodConditions").items() {
        pattern.get("type").check(crate::names::qualified_name);
        pattern.get("status").one_of("False True Unknown");
    }

    rule.get("action").required().inspect(|own| own.one_of("Count FailIndex FailJob Ignore"));

    if let Some(codes) = rule.find("onExitCodes") {
        codes.get("operator").required().inspect(|own| own.one_of("In NotIn"));
        if let Some(name) = codes.find("containerName")
            && !has_container(&spec.get("template.spec"), name.value)
        {
            name.invalid("must be one of the container or initContainer names in the pod template");
        }
        if rule.get("onPodConditions").is_set() {
            rule.report([rule.path.error(
                Reason::Invalid,
                "specifying both OnExitCodes and OnPodConditions is not supported",
            )]);
        }
        if !codes.get("values").is_set() {
            codes.get("values").invalid_as(Value::Null, "at least one value is required");
        }
    } else if !rule.get("onPodConditions").is_set() {
        let detail = "specifying one of OnExitCodes and OnPodConditions is required";
        rule.report([rule.path.error(Reason::Invalid, detail)]);
    }
}

fn has_container(pod: &Cursor<'_>, name: &Value) -> bool {
    let mut containers = pod.get("containers").items().chain(pod.get("initContainers").items());
    containers.any(|own| own.value["name"] == *name)
}

pub(super) fn job(job: &Cursor<'_>, old: Option<&Value>) {
    let spec = &job.get("spec");
    let selector = spec.get("selector");
    job_spec(spec);
    selector.clone().required().inspect(Cursor::selector);
    workloads::selects_template(spec);
    indexed_job::host_names(job);
    if let Some(old) = old {
        update(spec, old);
    } else if spec.value["manualSelector"] != true && !selector.value.is_null() {
        generated_selector(job);
    }
}

fn update(spec: &Cursor<'_>, old: &Value) {
    let before = &old["spec"];
    spec.immutable(before, &["completionMode", "backoffLimitPerIndex", "managedBy"]);
    for (name, type_name) in [
        ("selector", workloads::SELECTOR),
        ("podFailurePolicy", "batch.v1.PodFailurePolicy"),
        ("successPolicy", "batch.v1.SuccessPolicy"),
    ] {
        spec.get(name).immutable_struct(type_name, &before[name]);
    }

    let completions = spec.get("completions");
    let is_resized = completions.is_set() && *completions.value != before["completions"];
    if spec.get("completionMode").text() != "Indexed" {
        spec.immutable(before, &["completions"]);
    } else if is_resized && completions.int() != spec.get("parallelism").int() {
        completions.invalid("can only be modified in tandem with spec.parallelism");
    }

    let pod = spec.get("template.spec");
    if !is_at_rest(&spec.with_value(old)) {
        spec.get("template").immutable_struct("core.v1.PodTemplateSpec", &before["template"]);
    } else if fixed_parts(pod.value) != fixed_parts(&before["template"]["spec"]) {
        pod.invalid_struct("core.v1.PodSpec", pod.value, "field is immutable");
    }
}

/// Returns whether a Job is suspended and has no pods. A queue controller may then change the
/// placement and the resources of its future pods.
///
/// A Job that has started also needs the `Suspended` condition, which shows that the Job controller
/// has seen the suspension.
fn is_at_rest(job: &Cursor<'_>) -> bool {
    let status = job.get("status");
    let has_stopped = (status.get("conditions").items())
        .any(|own| own.value["type"] == "Suspended" && own.value["status"] == "True");
    job.value["spec"]["suspend"] == true
        && (has_stopped || !status.get("startTime").is_set())
        && status.get("active").int() == 0
}

/// Checks that a new Job selects only its own pods, by the labels that the server gave them.
fn generated_selector(job: &Cursor<'_>) {
    let name = job.get("metadata.name").value;
    let uid = job.get("metadata.uid").value;
    let generated = json!({
        "job-name": name,
        "controller-uid": uid,
        "batch.kubernetes.io/job-name": name,
        "batch.kubernetes.io/controller-uid": uid,
    });

    let labels = job.get("spec.template.metadata.labels");
    for (key, expected) in generated.as_object().into_iter().flatten() {
        let Some(expected) = expected.as_str() else { continue };
        let detail = format!("must be '{expected}'");
        match labels.value[key].as_str() {
            None => labels.entry(key).missing(&detail),
            Some(found) if found == expected => {}
            Some(_) => labels.entry(key).invalid_as(labels.value.clone(), &detail),
        }
    }

    // The caller has already reported a malformed selector.
    let selector = job.get("spec.selector");
    if LabelSelector::from_json(selector.value).is_ok_and(|own| !own.matches_json(&generated)) {
        selector.invalid_struct(
            workloads::SELECTOR,
            selector.value,
            "`selector` not auto-generated",
        );
    }
}

/// Returns a pod's spec without its scheduling directives and its containers' resources.
fn fixed_parts(pod: &Value) -> Value {
    let mut pod = pod.clone();
    for name in ["nodeSelector", "tolerations", "schedulingGates"] {
        pod[name] = Value::Null;
    }
    pod["affinity"]["nodeAffinity"] = Value::Null;
    for list in ["containers", "initContainers"] {
        for container in pod[list].as_array_mut().into_iter().flatten() {
            container["resources"] = Value::Null;
        }
    }
    pod
}

pub(super) fn cron_job(cron_job: &Cursor<'_>, old: Option<&Value>) {
    let spec = cron_job.get("spec");
    spec.get("schedule").required_name(schedule);
    for name in ["startingDeadlineSeconds", "successfulJobsHistoryLimit", "failedJobsHistoryLimit"]
    {
        spec.get(name).non_negative();
    }
    if spec.value["timeZone"] == "" {
        spec.get("timeZone").invalid("timeZone must be nil or non-empty string");
    }
    spec.get("timeZone").name(time_zone);
    spec.get("concurrencyPolicy").one_of("Allow Forbid Replace");

    job_spec(&spec.get("jobTemplate.spec"));
    spec.find("jobTemplate.spec.selector")
        .inspect(|selector| selector.invalid("`selector` will be auto-generated"));

    let name = cron_job.get("metadata.name");
    if old.is_none() && name.text().len() > CRON_JOB_NAME_MAX {
        name.invalid(&format!("must be no more than {CRON_JOB_NAME_MAX} characters"));
    }
}

fn schedule(text: &str) -> Vec<String> {
    if text.contains("TZ=") {
        return vec!["cannot use TZ or CRON_TZ in schedule, use timeZone field instead".to_owned()];
    }
    Vec::from_iter(text.parse::<Schedule>().err().map(|error| error.to_string()))
}

fn time_zone(name: &str) -> Vec<String> {
    if name.eq_ignore_ascii_case("Local") {
        return vec![
            "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones"
                .to_owned(),
        ];
    }
    let is_valid = name.parse::<chrono_tz::Tz>().is_ok();
    if is_valid { Vec::new() } else { vec![format!("unknown time zone {name}")] }
}
