//! Deployments, ReplicaSets, StatefulSets, DaemonSets, jobs, autoscalers and disruption budgets.

use serde_json::{Value, json};

use super::cursor::Cursor;
use super::pod;
use crate::LabelSelector;

/// Checks the fields that all controllers of long-running pods have.
fn controller(spec: &Cursor<'_>, noun: &str, old: Option<&Value>) {
    for name in ["replicas", "minReadySeconds", "revisionHistoryLimit"] {
        spec.get(name).non_negative();
    }
    let selector = spec.get("selector");
    selector.clone().required().inspect(Cursor::selector);
    if *selector.value == json!({}) {
        selector.invalid(&format!("empty selector is invalid for {noun}"));
    }
    let parsed = LabelSelector::from_json(selector.value).ok();
    if parsed.is_some_and(|parsed| {
        !selector.is_set() || !parsed.matches_json(spec.get("template.metadata.labels").value)
    }) {
        mismatch(spec);
    }
    long_running_template(spec);
    old.filter(|_| noun != "statefulset")
        .inspect(|old| spec.immutable(&old["spec"], &["selector"]));
}

fn mismatch(spec: &Cursor<'_>) {
    let labels = spec.get("template.metadata.labels");
    labels.report([labels
        .path
        .invalid(labels.value.clone(), "`selector` does not match template `labels`")]);
}

fn long_running_template(spec: &Cursor<'_>) {
    let claims: Vec<&Value> = spec
        .get("volumeClaimTemplates")
        .items()
        .map(|claim| claim.get("metadata.name").value)
        .collect();
    pod::template(&spec.get("template"), &claims);
    spec.get("template.spec.restartPolicy").one_of("Always");
    spec.find("template.spec.activeDeadlineSeconds").inspect(|seconds| {
        seconds.forbidden("activeDeadlineSeconds in ReplicaSet is not Supported");
    });
}

/// Checks a count or a percentage, and returns its number.
fn count_or_percent(field: &Cursor<'_>, at_most_all: bool) -> i64 {
    if !field.value.is_string() {
        field.non_negative();
        return field.int();
    }
    let digits =
        field.text().strip_suffix('%').filter(|digits| digits.bytes().all(|b| b.is_ascii_digit()));
    match digits.and_then(|digits| digits.parse().ok()) {
        Some(percent) if percent > 100 && at_most_all => field.invalid("must not be greater than 100%"),
        Some(percent) => return percent,
        None => field.invalid(
            "a valid percent string must be a numeric string followed by an ending '%' (e.g. '1%',  or '93%', regex used for validation is '[0-9]+%')",
        ),
    }
    1
}

pub(super) fn deployment(spec: &Cursor<'_>, old: Option<&Value>) {
    controller(spec, "deployment", old);
    let (strategy, rolling) = (spec.get("strategy"), spec.get("strategy.rollingUpdate"));
    match strategy.get("type").text() {
        "Recreate" if rolling.is_set() => {
            rolling.forbidden("may not be specified when strategy `type` is 'Recreate'")
        }
        "Recreate" => {}
        "RollingUpdate" => {
            let unavailable = count_or_percent(&rolling.get("maxUnavailable"), true);
            if count_or_percent(&rolling.get("maxSurge"), false) == 0 && unavailable == 0 {
                rolling.get("maxUnavailable").invalid("may not be 0 when `maxSurge` is 0");
            }
        }
        _ => strategy.report([strategy
            .path
            .not_supported(strategy.value.clone(), &["Recreate", "RollingUpdate"])]),
    }
    let deadline = spec.get("progressDeadlineSeconds");
    deadline.non_negative();
    if deadline.int() <= spec.get("minReadySeconds").int() {
        deadline.invalid("must be greater than minReadySeconds");
    }
}

pub(super) fn replica_set(spec: &Cursor<'_>, old: Option<&Value>) {
    controller(spec, "deployment", old);
}

pub(super) fn daemon_set(spec: &Cursor<'_>, old: Option<&Value>) {
    controller(spec, "daemonset", old);
    spec.get("updateStrategy.type").one_of("RollingUpdate OnDelete");
    if let Some(rolling) = spec
        .find("updateStrategy.rollingUpdate")
        .filter(|_| spec.get("updateStrategy.type").text() == "RollingUpdate")
    {
        let (unavailable, surge) = (rolling.get("maxUnavailable"), rolling.get("maxSurge"));
        match (count_or_percent(&unavailable, true), count_or_percent(&surge, true)) {
            (0, 0) => unavailable.missing("cannot be 0 when maxSurge is 0"),
            (1.., 1..) => surge.invalid("may not be set when maxUnavailable is non-zero"),
            _ => {}
        }
    }
}

pub(super) fn stateful_set(spec: &Cursor<'_>, old: Option<&Value>) {
    let policy = spec.get("podManagementPolicy");
    if !["OrderedReady", "Parallel"].contains(&policy.text()) {
        policy.invalid("must be 'OrderedReady' or 'Parallel'");
    }
    if !["RollingUpdate", "OnDelete"].contains(&spec.get("updateStrategy.type").text()) {
        spec.get("updateStrategy").invalid("must be 'RollingUpdate' or 'OnDelete'");
    }
    spec.get("updateStrategy.rollingUpdate.partition").non_negative();
    controller(spec, "statefulset", old);
    let fixed = ["selector", "serviceName", "volumeClaimTemplates", "podManagementPolicy"];
    if old.is_some_and(|old| fixed.iter().any(|name| spec.value[name] != old["spec"][name])) {
        spec.forbidden(
            "updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template', \
             'updateStrategy', 'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and \
             'minReadySeconds' are forbidden",
        );
    }
}

pub(super) fn replication_controller(spec: &Cursor<'_>) {
    spec.get("replicas").non_negative();
    spec.require_all(&["selector"]);
    if spec.get("template").required().is_some() {
        let labels = spec.get("template.metadata.labels").value;
        if spec.get("selector").entries().any(|(key, value)| labels[key] != *value.value) {
            mismatch(spec);
        }
        long_running_template(spec);
    }
}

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
    pod::template(&spec.get("template"), &[]);
    let policy = spec.get("template.spec.restartPolicy");
    if policy.text() == "Always" {
        policy.missing("valid values: \"OnFailure\", \"Never\"");
    }
}

pub(super) fn job(spec: &Cursor<'_>, old: Option<&Value>) {
    job_spec(spec);
    spec.get("selector").required().inspect(Cursor::selector);
    let selector = LabelSelector::from_json(spec.get("selector").value);
    if selector
        .is_ok_and(|selector| !selector.matches_json(spec.get("template.metadata.labels").value))
    {
        mismatch(spec);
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
    if old["spec"]["suspend"] == true && old["status"]["startTime"].is_null() {
        spec.immutable(
            &old["spec"],
            &["template.spec.containers", "template.spec.initContainers", "template.spec.volumes"],
        );
    } else {
        spec.immutable(&old["spec"], &["template"]);
    }
}

pub(super) fn cron_job(cron_job: &Cursor<'_>) {
    let spec = cron_job.get("spec");
    spec.get("schedule").required_name(super::cron::check);
    for name in ["startingDeadlineSeconds", "successfulJobsHistoryLimit", "failedJobsHistoryLimit"]
    {
        spec.get(name).non_negative();
    }
    spec.get("concurrencyPolicy").one_of("Allow Forbid Replace");
    job_spec(&spec.get("jobTemplate.spec"));
    spec.find("jobTemplate.spec.selector")
        .inspect(|selector| selector.invalid("`selector` will be auto-generated"));
    // The controller appends 11 characters for a job's name, which must be a label value.
    if cron_job.get("metadata.name").text().len() > 52 {
        cron_job.get("metadata.name").invalid("must be no more than 52 characters");
    }
}

pub(super) fn autoscaler(spec: &Cursor<'_>) {
    let (least, most) = (spec.get("minReplicas"), spec.get("maxReplicas"));
    if least.int() < 1 {
        least.invalid("must be greater than or equal to 1");
    }
    if most.int() < 1 {
        most.invalid("must be greater than 0");
    }
    if most.int() < least.int() {
        most.invalid("must be greater than or equal to `minReplicas`");
    }
    spec.get("scaleTargetRef").require_all(&["kind", "name"]);
    for metric in spec.get("metrics").items() {
        let kind = metric.get("type");
        kind.one_of("ContainerResource External Object Pods Resource");
        let mut field = kind.text().to_owned();
        field.get_mut(..1).into_iter().for_each(str::make_ascii_lowercase);
        if !kind.is_set() {
            kind.missing("must specify a metric source type");
        } else if !metric.get(&field).is_set() {
            metric.get(&field).missing("must populate information for the given metric source");
        }
    }
}

pub(super) fn disruption_budget(spec: &Cursor<'_>) {
    if spec.get("minAvailable").is_set() && spec.get("maxUnavailable").is_set() {
        spec.invalid("minAvailable and maxUnavailable cannot be both set");
    }
    count_or_percent(&spec.get("minAvailable"), true);
    count_or_percent(&spec.get("maxUnavailable"), true);
    spec.get("selector").selector();
    spec.get("unhealthyPodEvictionPolicy").one_of("AlwaysAllow IfHealthyBudget");
}
