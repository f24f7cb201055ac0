//! Jobs and CronJobs.

use isopod_kube_schema::Reason;
use serde_json::{Value, json};

use super::cursor::Cursor;
use super::{indexed_job, pod, workloads};
use crate::{LabelSelector, Schedule};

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
    spec.get("completionMode").one_of("NonIndexed Indexed");
    if spec.get("completionMode").text() == "Indexed" && !spec.get("completions").is_set() {
        spec.get("completions").missing("when completion mode is Indexed");
    }
    for name in ["backoffLimitPerIndex", "maxFailedIndexes", "successPolicy"] {
        spec.get(name).non_negative();
        if spec.get(name).is_set() && spec.get("completionMode").text() != "Indexed" {
            spec.get(name).invalid("requires indexed completion mode");
        }
    }
    spec.get("podReplacementPolicy").one_of(if spec.get("podFailurePolicy").is_set() {
        "Failed"
    } else {
        "Failed TerminatingOrFailed"
    });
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
        let mut containers = spec
            .get("template.spec.containers")
            .items()
            .chain(spec.get("template.spec.initContainers").items());
        if let Some(name) = codes
            .find("containerName")
            .filter(|name| !containers.any(|own| own.value["name"] == *name.value))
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

pub(super) fn job(job: &Cursor<'_>, old: Option<&Value>) {
    let (spec, selector) = (&job.get("spec"), job.get("spec.selector"));
    job_spec(spec);
    selector.clone().required().inspect(Cursor::selector);
    workloads::selects_template(spec);
    if spec.value["manualSelector"] != true && !selector.value.is_null() {
        generated_selector(job, old);
    }
    let Some(old) = old else { return };
    spec.immutable(
        &old["spec"],
        &[
            "selector",
            "completionMode",
            "podFailurePolicy",
            "backoffLimitPerIndex",
            "managedBy",
            "successPolicy",
        ],
    );
    if spec.get("completionMode").text() != "Indexed" {
        spec.immutable(&old["spec"], &["completions"]);
    }

    // A queue controller may steer a suspended job that has never started.
    let may_steer = old["spec"]["suspend"] == true && old["status"]["startTime"].is_null();
    let template = spec.get("template");
    if !may_steer || fixed_parts(template.value) != fixed_parts(&old["spec"]["template"]) {
        spec.immutable(&old["spec"], &["template"]);
    }
}

/// Checks that a Job selects only its own pods, by the labels that the server gave them.
fn generated_selector(job: &Cursor<'_>, old: Option<&Value>) {
    let name = job.get("metadata.name").value;
    let uid = job.get("metadata.uid").value;
    let mut generated = json!({"job-name": name, "controller-uid": uid});

    // A Job from before Kubernetes 1.27 lacks these.
    let prefixed =
        [("batch.kubernetes.io/job-name", name), ("batch.kubernetes.io/controller-uid", uid)];
    let old_labels = old.map(|old| &old["spec"]["template"]["metadata"]["labels"]);
    if old_labels.is_none_or(|labels| prefixed.iter().all(|(key, _)| labels.get(key).is_some())) {
        prefixed.into_iter().for_each(|(key, value)| generated[key] = value.clone());
    }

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

    let selector = job.get("spec.selector");
    if LabelSelector::from_json(selector.value).is_ok_and(|own| !own.matches_json(&generated)) {
        selector.invalid("`selector` not auto-generated");
    }
}

/// Returns a pod template without its labels, annotations and scheduling directives.
fn fixed_parts(template: &Value) -> Value {
    let mut template = template.clone();
    for name in ["labels", "annotations"] {
        template["metadata"][name] = Value::Null;
    }
    for name in ["nodeSelector", "tolerations", "schedulingGates"] {
        template["spec"][name] = Value::Null;
    }
    template["spec"]["affinity"]["nodeAffinity"] = Value::Null;
    template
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
    // The controller appends 11 characters for a job's name, which must be a label value.
    if old.is_none() && cron_job.get("metadata.name").text().len() > 52 {
        cron_job.get("metadata.name").invalid("must be no more than 52 characters");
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
    (!is_valid).then(|| format!("unknown time zone {name}")).into_iter().collect()
}
