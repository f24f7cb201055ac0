//! Horizontal pod autoscalers, in both versions.

use isopod_kube_schema::Quantity;

use super::cursor::Cursor;

pub(super) fn validate(spec: &Cursor<'_>) {
    let least = spec.get("minReplicas");
    let most = spec.get("maxReplicas");
    least.non_negative();
    match most.int() {
        0 => most.missing(""),
        _ => most.within(1.., "must be greater than or equal to 1"),
    }
    most.within(least.int().., "must be greater than or equal to `minReplicas`");
    spec.get("scaleTargetRef").require_all(&["kind", "name"]);
    let version = spec.get("scaleTargetRef.apiVersion");
    if !version.text().contains('/')
        && spec.get("scaleTargetRef.kind").text() != "ReplicationController"
    {
        version.invalid("apiVersion must specify API group");
    }
    let metrics = spec.get("metrics");
    metrics.items().for_each(|own| metric(&own));
    if least.int() == 0
        && !metrics.items().any(|own| ["Object", "External"].contains(&own.get("type").text()))
    {
        metrics.forbidden("must specify at least one Object or External metric to support scaling to zero replicas");
    }
    scaling_rules(&spec.get("behavior.scaleUp"));
    scaling_rules(&spec.get("behavior.scaleDown"));
}

fn scaling_rules(rules: &Cursor<'_>) {
    let window = rules.get("stabilizationWindowSeconds");
    window.within(0.., "must be greater than or equal to zero");
    window.within(..=3600, "must be less than or equal to 3600");
    rules.get("selectPolicy").one_of("Disabled Max Min");
    rules.get("tolerance").non_negative();
    for policy in rules.get("policies").items() {
        policy.get("type").required_one_of("Percent Pods");
        policy.get("value").positive();
        policy.get("periodSeconds").positive();
        policy.get("periodSeconds").within(..=1800, "must be less than or equal to 1800");
    }
}

fn metric(metric: &Cursor<'_>) {
    let kind = metric.get("type");
    kind.need("must specify a metric source type");
    kind.required_one_of("ContainerResource External Object Pods Resource");
    // The source's field is named after the type: `containerResource` for `ContainerResource`.
    let mut field = kind.text().to_owned();
    field.get_mut(..1).into_iter().for_each(str::make_ascii_lowercase);
    let source = metric.get(&field);
    if !kind.is_set() || !source.need("must populate information for the given metric source") {
        return;
    }
    let target = source.get("target");
    target.get("type").need("must specify a metric target type");
    if !["Utilization", "Value", "AverageValue"].contains(&target.get("type").text()) {
        target.get("type").invalid("must be either Utilization, Value, or AverageValue");
    }
    target.find("averageUtilization").inspect(|own| own.within(1.., "must be greater than 0"));
    for amount in ["value", "averageValue"].iter().filter_map(|name| target.find(name)) {
        if amount.quantity().is_some_and(|amount| amount <= Quantity::default()) {
            amount.invalid("must be positive");
        }
    }

    if kind.text().ends_with("Resource") {
        resource_source(kind.text(), &source);
    } else {
        named_source(kind.text(), &source);
    }
}

fn resource_source(kind: &str, source: &Cursor<'_>) {
    source.get("name").need("must specify a resource name");
    if kind == "ContainerResource" {
        source.get("container").need("must specify a container");
    }

    let utilization = source.get("target.averageUtilization");
    let average = source.get("target.averageValue");
    if !average.is_set() {
        utilization.need("must set either a target raw value or a target utilization");
    } else if utilization.is_set() {
        average.forbidden("may not set both a target raw value and a target utilization");
    }
}

/// Checks a metric that another API serves under a name.
fn named_source(kind: &str, source: &Cursor<'_>) {
    source.get("metric.name").need("must specify a metric name");
    if kind == "Object" {
        source.get("describedObject").require_all(&["kind", "name"]);
    }

    let value = source.get("target.value");
    let average = source.get("target.averageValue");
    match (kind, value.is_set(), average.is_set()) {
        ("Pods", _, false) => average.missing("must specify a positive target averageValue"),
        ("Object", false, false) => {
            average.missing("must set either a target value or averageValue")
        }
        ("External", false, false) => {
            average.missing("must set either a target value for metric or a per-pod target")
        }
        ("External", true, true) => {
            value.forbidden("may not set both a target value for metric and a per-pod target")
        }
        _ => {}
    }
}
