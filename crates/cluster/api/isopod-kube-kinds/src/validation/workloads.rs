//! Deployments, ReplicaSets, StatefulSets, DaemonSets, their revisions, and disruption budgets.

use serde_json::{Value, json};

use super::cursor::Cursor;
use super::{pod, storage};
use crate::{LabelSelector, names};

pub(super) const SELECTOR: &str = "meta.v1.LabelSelector";

/// Checks the fields that all controllers of long-running pods have.
fn controller(spec: &Cursor<'_>, kind: &str, old: Option<&Value>) {
    spec.get("replicas").non_negative();
    spec.get("minReadySeconds").non_negative();
    if kind != "StatefulSet" {
        spec.get("revisionHistoryLimit").non_negative();
    }

    controller_selector(&spec.get("selector"), kind);
    selects_template(spec);
    // Kubernetes checks a Deployment's template as that of a ReplicaSet.
    long_running_template(spec, if kind == "Deployment" { "ReplicaSet" } else { kind });
    old.inspect(|old| spec.get("selector").immutable_struct(SELECTOR, &old["spec"]["selector"]));
}

fn controller_selector(selector: &Cursor<'_>, kind: &str) {
    // For a DaemonSet, Kubernetes does not report an absent or malformed selector as a whole.
    let is_daemon_set = kind == "DaemonSet";
    if !is_daemon_set {
        selector.need("");
    }
    selector.selector();
    if !is_daemon_set && LabelSelector::from_json(selector.value).is_err() {
        let detail = if kind == "StatefulSet" { "" } else { "invalid label selector" };
        selector.invalid_struct(SELECTOR, selector.value, detail);
    }

    if *selector.value == json!({}) {
        // Kubernetes calls a ReplicaSet a deployment here.
        let noun = if kind == "ReplicaSet" { "Deployment" } else { kind }.to_lowercase();
        selector.invalid(&format!("empty selector is invalid for {noun}"));
    }
}

/// Checks that a structured selector matches the labels of the pod template.
pub(super) fn selects_template(spec: &Cursor<'_>) {
    let selector = spec.get("selector");
    let labels = spec.get("template.metadata.labels");
    // The callers report a malformed selector. An absent one matches nothing.
    let Ok(parsed) = LabelSelector::from_json(selector.value) else { return };
    if !selector.is_set() || !parsed.matches_json(labels.value) {
        mismatch(spec);
    }
}

fn mismatch(spec: &Cursor<'_>) {
    let labels = spec.get("template.metadata.labels");
    labels.report([labels
        .path
        .invalid(labels.value.clone(), "`selector` does not match template `labels`")]);
}

fn long_running_template(spec: &Cursor<'_>, kind: &str) {
    let template = spec.get("template");
    match kind {
        "StatefulSet" => pod::template(&template.with_value(&stateful_template(spec.value))),
        _ => pod::template(&template),
    }
    spec.get("template.spec.restartPolicy").one_of("Always");
    spec.find("template.spec.activeDeadlineSeconds").inspect(|seconds| {
        seconds.forbidden(&format!("activeDeadlineSeconds in {kind} is not Supported"));
    });
}

/// Returns a StatefulSet's template as its pods get it: with a volume for each claim, and without
/// the host name, which the controller sets.
fn stateful_template(spec: &Value) -> Value {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let mut names: Vec<_> = list(&spec["volumeClaimTemplates"])
        .iter()
        .map(|claim| claim["metadata"]["name"].clone())
        .collect();
    // Claim templates of the same name give one volume.
    names.sort_by(|a, b| a.as_str().cmp(&b.as_str()));
    names.dedup();
    let claims = names
        .iter()
        .map(|name| json!({"name": name, "persistentVolumeClaim": {"claimName": name}}));

    let mut template = spec["template"].clone();
    let own = list(&template["spec"]["volumes"])
        .into_iter()
        .filter(|volume| !names.contains(&volume["name"]));
    template["spec"]["volumes"] = claims.chain(own).collect();
    template["spec"]["hostname"] = Value::Null;
    template["spec"]["subdomain"] = Value::Null;
    template
}

/// The largest percentage that a field accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Percent {
    UpTo100,
    Unlimited,
}

/// Checks a count or a percentage, and returns its number.
fn count_or_percent(field: &Cursor<'_>, limit: Percent) -> i64 {
    if !field.value.is_string() {
        field.non_negative();
        return field.int();
    }
    let digits =
        field.text().strip_suffix('%').filter(|digits| digits.bytes().all(|b| b.is_ascii_digit()));
    let Some(percent) = digits.and_then(|digits| digits.parse().ok()) else {
        field.invalid(
            "a valid percent string must be a numeric string followed by an ending '%' (e.g. '1%',  or '93%', regex used for validation is '[0-9]+%')",
        );
        // Kubernetes goes on with the text as a count, or else with 0.
        return field.text().parse().unwrap_or(0);
    };
    if percent > 100 && limit == Percent::UpTo100 {
        field.invalid("must not be greater than 100%");
    }
    percent
}

pub(super) fn deployment(spec: &Cursor<'_>, old: Option<&Value>) {
    controller(spec, "Deployment", old);
    let strategy = spec.get("strategy");
    let rolling = spec.get("strategy.rollingUpdate");
    match strategy.get("type").text() {
        "Recreate" if rolling.is_set() => {
            rolling.forbidden("may not be specified when strategy `type` is 'Recreate'")
        }
        "Recreate" => {}
        "RollingUpdate" => {
            let unavailable = count_or_percent(&rolling.get("maxUnavailable"), Percent::UpTo100);
            let surge = count_or_percent(&rolling.get("maxSurge"), Percent::Unlimited);
            if surge == 0 && unavailable == 0 {
                rolling.get("maxUnavailable").invalid("may not be 0 when `maxSurge` is 0");
            }
        }
        _ => {
            let kinds = ["Recreate", "RollingUpdate"];
            let error = strategy.path.not_supported(strategy.value.clone(), &kinds);
            strategy.report_struct("apps.v1.DeploymentStrategy", error);
        }
    }

    let deadline = spec.get("progressDeadlineSeconds");
    deadline.non_negative();
    if deadline.int() <= spec.get("minReadySeconds").int() {
        deadline.invalid("must be greater than minReadySeconds");
    }
}

pub(super) fn replica_set(spec: &Cursor<'_>, old: Option<&Value>) {
    controller(spec, "ReplicaSet", old);
}

pub(super) fn daemon_set(spec: &Cursor<'_>, old: Option<&Value>) {
    controller(spec, "DaemonSet", old);
    let strategy = spec.get("updateStrategy");
    let kinds = ["RollingUpdate", "OnDelete"];
    if !kinds.contains(&strategy.get("type").text()) {
        let error = strategy.path.not_supported(strategy.value.clone(), &kinds);
        strategy.report_struct("apps.v1.DaemonSetUpdateStrategy", error);
    }
    if strategy.get("type").text() == "RollingUpdate"
        && let Some(rolling) = strategy.find("rollingUpdate")
    {
        let unavailable = rolling.get("maxUnavailable");
        let surge = rolling.get("maxSurge");
        match (
            count_or_percent(&unavailable, Percent::UpTo100),
            count_or_percent(&surge, Percent::UpTo100),
        ) {
            (0, 0) => unavailable.missing("cannot be 0 when maxSurge is 0"),
            (0, _) | (_, 0) => {}
            _ => surge.invalid("may not be set when maxUnavailable is non-zero"),
        }
    }
}

pub(super) fn stateful_set(spec: &Cursor<'_>, old: Option<&Value>) {
    let policy = spec.get("podManagementPolicy");
    if !["OrderedReady", "Parallel"].contains(&policy.text()) {
        policy.invalid("must be 'OrderedReady' or 'Parallel'");
    }
    stateful_strategy(&spec.get("updateStrategy"));
    spec.get("ordinals.start").non_negative();
    for name in ["whenDeleted", "whenScaled"] {
        spec.get("persistentVolumeClaimRetentionPolicy").get(name).one_of("Retain Delete");
    }

    // These fields are immutable, so an update need not check their content again.
    if old.is_none() {
        spec.get("serviceName").name(names::dns_label);
        for claim in spec.get("volumeClaimTemplates").items() {
            storage::claim(&claim.get("spec"), None);
        }
    }
    controller(spec, "StatefulSet", old);

    let Some(old) = old.map(|old| &old["spec"]) else { return };
    spec.get("volumeClaimTemplates")
        .immutable_struct("core.v1.PersistentVolumeClaim", &old["volumeClaimTemplates"]);
    for name in ["serviceName", "podManagementPolicy"] {
        if spec.value[name] != old[name] {
            spec.get(name).invalid("field is immutable");
        }
    }
}

fn stateful_strategy(strategy: &Cursor<'_>) {
    let rolling = strategy.get("rollingUpdate");
    match strategy.get("type").text() {
        "RollingUpdate" => {
            rolling.get("partition").non_negative();
            let unavailable = rolling.get("maxUnavailable");
            if !unavailable.value.is_null() && count_or_percent(&unavailable, Percent::UpTo100) == 0
            {
                unavailable.invalid("cannot be 0");
            }
        }
        "OnDelete" if rolling.is_set() => rolling.invalid_struct(
            "apps.v1.RollingUpdateStatefulSetStrategy",
            rolling.value,
            "only allowed for updateStrategy 'RollingUpdate'",
        ),
        "OnDelete" => {}
        // That includes `Recreate`, whose feature gate is off.
        _ => strategy.invalid_struct(
            "apps.v1.StatefulSetUpdateStrategy",
            strategy.value,
            "must be 'RollingUpdate' or 'OnDelete'",
        ),
    }
}

pub(super) fn replication_controller(spec: &Cursor<'_>) {
    spec.get("replicas").non_negative();
    spec.get("minReadySeconds").non_negative();
    spec.require_all(&["selector"]);
    if spec.get("template").required().is_some() {
        let labels = spec.get("template.metadata.labels").value;
        if spec.get("selector").entries().any(|(key, value)| labels[key] != *value.value) {
            mismatch(spec);
        }
        long_running_template(spec, "ReplicationController");
    }
}

pub(super) fn revision(revision: &Cursor<'_>, old: Option<&Value>) {
    revision.get("data").need("data is mandatory");
    revision.get("revision").non_negative();
    old.inspect(|old| revision.immutable(old, &["data"]));
}

pub(super) fn disruption_budget(spec: &Cursor<'_>) {
    if spec.get("minAvailable").is_set() && spec.get("maxUnavailable").is_set() {
        let detail = "minAvailable and maxUnavailable cannot be both set";
        spec.invalid_struct("policy.v1.PodDisruptionBudgetSpec", spec.value, detail);
    }
    count_or_percent(&spec.get("minAvailable"), Percent::UpTo100);
    count_or_percent(&spec.get("maxUnavailable"), Percent::UpTo100);
    spec.get("selector").selector();
    spec.get("unhealthyPodEvictionPolicy").one_of("AlwaysAllow IfHealthyBudget");
}
