//! Horizontal pod autoscalers, in both versions.

use super::cursor::Cursor;

pub(super) fn validate(spec: &Cursor<'_>) {
    let least = spec.get("minReplicas");
    let most = spec.get("maxReplicas");
    least.within(1.., "must be greater than or equal to 1");
    most.within(1.., "must be greater than 0");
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
    for rules in ["behavior.scaleUp", "behavior.scaleDown"].map(|path| spec.get(path)) {
        rules
            .get("stabilizationWindowSeconds")
            .within(0.., "must be greater than or equal to zero");
        rules
            .get("stabilizationWindowSeconds")
            .within(..=3600, "must be less than or equal to 3600");
        rules.get("selectPolicy").one_of("Disabled Max Min");
        for policy in rules.get("policies").items() {
            policy.get("type").required_one_of("Percent Pods");
            policy.get("value").positive();
            policy.get("periodSeconds").positive();
            policy.get("periodSeconds").within(..=1800, "must be less than or equal to 1800");
        }
    }
}

fn metric(metric: &Cursor<'_>) {
    let kind = metric.get("type");
    kind.need("must specify a metric source type");
    kind.required_one_of("ContainerResource External Object Pods Resource");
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
    if !kind.text().ends_with("Resource") {
        source.get("metric.name").need("must specify a metric name");
        return;
    }
    source.get("name").need("must specify a resource name");
    if !target.get("averageValue").is_set() {
        target
            .get("averageUtilization")
            .need("must set either a target raw value or a target utilization");
    }
}
