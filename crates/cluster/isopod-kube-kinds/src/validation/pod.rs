//! Pods and pod templates.

use std::collections::HashSet;

use serde_json::Value;

use super::container;
use super::cursor::Cursor;
use crate::names;

const LISTS: [&str; 3] = ["containers", "initContainers", "ephemeralContainers"];

/// `claims` are the names of volumes that come from outside the template: a StatefulSet's.
pub(super) fn template<'a>(template: &Cursor<'a>, claims: &[&'a Value]) {
    // Kubernetes leaves `metadata` out of these paths.
    let mut metadata = template.get("metadata");
    metadata.path = template.path.clone();
    metadata.get("labels").labels();
    metadata.get("annotations").annotations();
    spec(&template.get("spec"), claims);
    if let Some(containers) = template.find("spec.ephemeralContainers") {
        containers.forbidden("ephemeral containers not allowed in pod template");
    }
}

pub(super) fn pod(pod: &Cursor<'_>, subresource: &str, old: Option<&Value>) {
    let own = pod.get("spec");
    spec(&own, &[]);
    for image in own.get("containers").items().map(|container| container.get("image")) {
        if image.text().trim() != image.text() {
            image.invalid("must not have leading or trailing whitespace");
        }
    }
    match (old, subresource) {
        (None, _) => {
            own.find("ephemeralContainers").inspect(|containers| {
                containers.forbidden(
                    "cannot be set on create; use the ephemeralcontainers updater instead",
                );
            });
            if own.get("nodeName").is_set() && own.get("schedulingGates").is_set() {
                own.get("nodeName")
                    .forbidden("cannot be set until all schedulingGates have been cleared");
            }
        }
        (Some(old), "") => update(&own, &old["spec"]),
        (Some(old), "resize") => {
            if crate::qos_class(own.value) != crate::qos_class(&old["spec"]) {
                let detail = "Pod QOS Class may not change as a result of resizing";
                own.report([own.path.invalid(crate::qos_class(&old["spec"]), detail)]);
            }
            let without_resources =
                |spec: &Value| masked(spec, &["resources", "resizePolicy"], &[]);
            if without_resources(own.value) != without_resources(&old["spec"]) {
                own.forbidden("only cpu and memory resources are mutable");
            }
        }
        (Some(old), _) => {
            let containers = own.get("ephemeralContainers");
            for before in old["spec"]["ephemeralContainers"].as_array().into_iter().flatten() {
                let now = containers.items().find(|now| now.value["name"] == before["name"]);
                if now.as_ref().is_none_or(|now| now.value != before) {
                    let verb = if now.is_some() { "changed" } else { "removed" };
                    containers.forbidden(&format!(
                        "existing ephemeral containers {} may not be {verb}\n",
                        before["name"]
                    ));
                }
            }
        }
    }
}

/// Returns a spec without some fields of its containers and some of its own.
fn masked(spec: &Value, of_containers: &[&str], own: &[&str]) -> Value {
    let mut spec = spec.clone();
    for list in ["containers", "initContainers"] {
        for container in spec[list].as_array_mut().into_iter().flatten() {
            of_containers.iter().for_each(|name| container[*name] = Value::Null);
        }
    }
    own.iter().for_each(|name| spec[*name] = Value::Null);
    spec
}

fn update(spec: &Cursor<'_>, old: &Value) {
    let count = |list: &Value| list.as_array().map_or(0, Vec::len);
    for list in ["containers", "initContainers"] {
        if count(&spec.value[list]) != count(&old[list]) {
            return spec.get(list).forbidden("pod updates may not add or remove containers");
        }
    }
    let deadline = spec.get("activeDeadlineSeconds");
    match old["activeDeadlineSeconds"].as_i64() {
        Some(_) if !deadline.is_set() => {
            deadline.invalid("must not update from a positive integer to nil value")
        }
        Some(before) if deadline.int() > before => {
            deadline.invalid("must be less than or equal to previous value")
        }
        _ => {}
    }
    let tolerations = spec.get("tolerations");
    for before in old["tolerations"].as_array().into_iter().flatten() {
        let is_same = |now: Cursor<'_>| {
            ["key", "operator", "value", "effect"]
                .iter()
                .all(|name| now.value[name] == before[name])
        };
        if !tolerations.items().any(is_same) {
            return tolerations
                .forbidden("existing toleration can not be modified except its tolerationSeconds");
        }
    }
    let gates = old["schedulingGates"].as_array().map(Vec::as_slice).unwrap_or_default();
    for gate in spec.get("schedulingGates").items().filter(|gate| !gates.contains(gate.value)) {
        let name = gate.get("name");
        name.forbidden(&format!(
            "only deletion is allowed, but found new scheduling gate '{}'",
            name.text()
        ));
    }
    let mut mutable = vec!["activeDeadlineSeconds", "tolerations", "schedulingGates"];
    if !gates.is_empty() {
        mutable.extend(["nodeSelector", "affinity"]);
    }
    if masked(spec.value, &["image"], &mutable) != masked(old, &["image"], &mutable) {
        spec.forbidden(
            "pod updates may not change fields other than `spec.containers[*].image`,\
             `spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only \
             additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be \
             set to 1 if it was previously negative)",
        );
    }
}

fn spec<'a>(spec: &Cursor<'a>, claims: &[&'a Value]) {
    let mut volumes = HashSet::new();
    spec.get("volumes").items().for_each(|own| volume(&own, &mut volumes));
    volumes.extend(claims);
    spec.require_all(&["containers"]);
    let mut seen = HashSet::new();
    for list in LISTS {
        for own in spec.get(list).items() {
            container::validate(&own, &volumes);
            own.get("name").unique(&mut seen);
            if list == "initContainers" && own.get("restartPolicy").text() != "Always" {
                let fields = ["lifecycle", "livenessProbe", "readinessProbe", "startupProbe"];
                for field in fields.iter().filter_map(|name| own.find(name)) {
                    field.forbidden(
                        "may not be set for init containers without restartPolicy=Always",
                    );
                }
            }
        }
    }
    spec.get("restartPolicy").one_of("Always OnFailure Never");
    spec.get("dnsPolicy").one_of("ClusterFirstWithHostNet ClusterFirst Default None");
    spec.get("nodeSelector").labels();
    spec.find("securityContext").inspect(container::security_context);
    if spec.get("dnsPolicy").text() == "None" && !spec.get("dnsConfig").is_set() {
        spec.get("dnsConfig").missing("must provide `dnsConfig` when `dnsPolicy` is None");
    }
    for name in ["serviceAccountName", "nodeName", "priorityClassName", "runtimeClassName"] {
        spec.get(name).name(names::dns_subdomain);
    }
    spec.find("activeDeadlineSeconds").inspect(|seconds| seconds.between(1, i64::from(i32::MAX)));
    spec.get("hostname").name(names::dns_label);
    spec.get("subdomain").name(names::dns_label);
    spec.get("tolerations").items().for_each(|own| toleration(&own));
    for constraint in spec.get("topologySpreadConstraints").items() {
        if constraint.get("maxSkew").int() <= 0 {
            constraint.get("maxSkew").invalid("must be greater than zero");
        }
        if !constraint.get("topologyKey").is_set() {
            constraint.get("topologyKey").missing("can not be empty");
        }
        constraint.get("whenUnsatisfiable").one_of("DoNotSchedule ScheduleAnyway");
        constraint.get("labelSelector").selector();
    }
}

fn volume<'a>(volume: &Cursor<'a>, valid: &mut HashSet<&'a Value>) {
    let kinds = volume.set_fields(&["name"]);
    for extra in kinds.iter().skip(1) {
        volume.get(extra).forbidden("may not specify more than 1 volume type");
    }
    for kind in kinds.iter().take(1) {
        let source = volume.get(kind);
        source.require_all(match *kind {
            "hostPath" => &["path"],
            "secret" => &["secretName"],
            "configMap" => &["name"],
            "persistentVolumeClaim" => &["claimName"],
            "nfs" => &["server", "path"],
            "csi" => &["driver"],
            "ephemeral" => &["volumeClaimTemplate"],
            _ => &[],
        });
        if *kind == "hostPath" && source.get("path").text().split('/').any(|part| part == "..") {
            source.get("path").invalid("must not contain '..'");
        }
        if !(0..=0o777).contains(&source.get("defaultMode").int()) {
            source
                .get("defaultMode")
                .invalid("must be a number between 0 and 0777 (octal), both inclusive");
        }
        let projections = source
            .get("sources")
            .items()
            .flat_map(|own| own.set_fields(&[]).into_iter().map(move |name| own.get(name)));
        for item in projections.chain([source.clone()]).flat_map(|own| own.get("items").items()) {
            item.get("path").required().inspect(container::descending_path);
        }
    }
    volume.get("name").required_name(names::dns_label);
    volume.get("name").unique(valid);
}

fn toleration(toleration: &Cursor<'_>) {
    let (key, operator) = (toleration.get("key"), toleration.get("operator"));
    key.name(names::qualified_name);
    if !key.is_set() && operator.text() != "Exists" {
        operator.invalid("operator must be Exists when `key` is empty, which means \"match all values and all keys\"");
    }
    let effect = toleration.get("effect");
    if toleration.get("tolerationSeconds").is_set() && effect.text() != "NoExecute" {
        effect.invalid("effect must be 'NoExecute' when `tolerationSeconds` is set");
    }
    if operator.text() == "Exists" && toleration.get("value").is_set() {
        let detail = "value must be empty when `operator` is 'Exists'";
        operator.report([operator.path.invalid(toleration.get("value").text(), detail)]);
    }
    operator.one_of("Equal Exists");
    effect.one_of("NoSchedule PreferNoSchedule NoExecute");
}
