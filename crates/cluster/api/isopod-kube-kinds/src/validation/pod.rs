//! Pods and pod templates.

mod device_status;
mod gated;
mod resize;
mod status;

use std::collections::HashSet;

use isopod_kube_schema::Object;
use serde_json::Value;

use super::cursor::Cursor;
use super::volume_drivers::Holder;
use super::{addresses, container, pod_resources, scheduling, security, volume};
use crate::names;
pub(super) use status::status;

/// The lists of containers, in the order of validation, which decides where a duplicate is reported.
const LISTS: [&str; 3] = ["containers", "initContainers", "ephemeralContainers"];

/// Returns the containers of all three lists, in the order in which they start.
pub(super) fn containers<'a>(spec: &Cursor<'a>) -> impl Iterator<Item = Cursor<'a>> + use<'a> {
    let lists = ["initContainers", "containers", "ephemeralContainers"];
    lists.map(|list| spec.get(list).items()).into_iter().flatten()
}

pub(super) fn template(template: &Cursor<'_>) {
    // Kubernetes leaves `metadata` out of these paths.
    let mut metadata = template.get("metadata");
    metadata.path = template.path.clone();
    metadata.get("labels").labels();
    metadata.get("annotations").annotations();
    super::pod_annotations::profiles(&metadata.get("annotations"), &template.get("spec"));
    spec(&template.get("spec"));
    if let Some(containers) = template.find("spec.ephemeralContainers") {
        containers.forbidden("ephemeral containers not allowed in pod template");
    }
}

pub(super) fn pod(pod: &Cursor<'_>, subresource: &str, old: Option<&Value>) {
    if let (Some(old), "resize") = (old, subresource) {
        return resize::validate(pod, old);
    }

    content(pod);
    let own = pod.get("spec");
    match (old, subresource) {
        (None, _) => {
            own.find("ephemeralContainers").inspect(|containers| {
                containers.forbidden("cannot be set on create");
            });
            if own.get("nodeName").is_set() && own.get("schedulingGates").is_set() {
                own.get("nodeName")
                    .forbidden("cannot be set until all schedulingGates have been cleared");
            }
        }
        (Some(old), "") => update(&own, &old["spec"]),
        // The only other subresource that changes the spec is `ephemeralcontainers`.
        (Some(old), _) => ephemeral_containers_update(pod, old),
    }
}

/// Checks that an update only adds ephemeral containers.
fn ephemeral_containers_update(pod: &Cursor<'_>, old: &Value) {
    let containers = pod.get("spec.ephemeralContainers");
    let stored = &old["spec"]["ephemeralContainers"];

    // A static pod runs from its file, so a container added to its mirror would never start. Only a
    // change is refused, because `Resource::validate` forgives the faults of an unchanged write.
    let is_mirror = old.annotation("kubernetes.io/config.mirror").is_some();
    if is_mirror && containers.value != stored {
        return pod.entry("").forbidden("static pods do not support ephemeral containers");
    }

    for before in stored.items() {
        let name = &before["name"];
        let verb = match containers.items().find(|now| now.value["name"] == *name) {
            None => "removed",
            Some(now) if now.value != before => "changed",
            Some(_) => continue,
        };
        containers.forbidden(&format!("existing ephemeral containers {name} may not be {verb}\n"));
    }
}

/// Checks the rules that hold for every version of a pod.
fn content(pod: &Cursor<'_>) {
    let own = pod.get("spec");
    spec(&own);
    annotations(pod);

    if !own.get("serviceAccountName").is_set() {
        let sources =
            own.get("volumes").items().flat_map(|volume| volume.get("projected.sources").items());
        for token in sources.filter_map(|source| source.find("serviceAccountToken")) {
            token.forbidden("must not be specified when serviceAccountName is not set");
        }
    }

    for image in own.get("containers").items().map(|container| container.get("image")) {
        if image.text().trim() != image.text() {
            image.invalid("must not have leading or trailing whitespace");
        }
    }
}

fn annotations(pod: &Cursor<'_>) {
    let annotations = pod.get("metadata.annotations");
    let mirror = annotations.entry("kubernetes.io/config.mirror");
    if !mirror.value.is_null() && !pod.get("spec.nodeName").is_set() {
        mirror.invalid("must set spec.nodeName if mirror pod annotation is set");
    }
    let cost = annotations.entry("controller.kubernetes.io/pod-deletion-cost");
    if !cost.value.is_null() && cost.text().parse::<i32>().is_err() {
        cost.invalid("must be a 32bit integer");
    }
}

/// Returns a spec without the fields that an update may change.
fn masked(spec: &Value, is_gated: bool) -> Value {
    let mut spec = spec.clone();
    for list in ["containers", "initContainers"] {
        for container in spec[list].as_array_mut().into_iter().flatten() {
            container["image"] = Value::Null;
        }
    }
    for name in ["activeDeadlineSeconds", "tolerations", "schedulingGates"] {
        spec[name] = Value::Null;
    }
    // Pod affinity stays fixed, because `matchLabelKeys` are merged into it only on creation.
    if is_gated {
        spec["nodeSelector"] = Value::Null;
        spec["affinity"]["nodeAffinity"] = Value::Null;
    }
    spec
}

fn update(spec: &Cursor<'_>, old: &Value) {
    for list in ["containers", "initContainers"] {
        if spec.value[list].items().len() != old[list].items().len() {
            return spec.get(list).forbidden("pod updates may not add or remove containers");
        }
    }

    deadline_update(&spec.get("activeDeadlineSeconds"), &old["activeDeadlineSeconds"]);
    let tolerations = spec.get("tolerations");
    if !old["tolerations"].items().iter().all(|before| has_toleration(&tolerations, before)) {
        return tolerations
            .forbidden("existing toleration can not be modified except its tolerationSeconds");
    }

    let gates = old["schedulingGates"].items();
    for gate in spec.get("schedulingGates").items().filter(|gate| !gates.contains(gate.value)) {
        let name = gate.get("name");
        name.forbidden(&format!(
            "only deletion is allowed, but found new scheduling gate '{}'",
            name.text()
        ));
    }

    let is_gated = !gates.is_empty();
    if is_gated {
        gated::validate(spec, old);
    }
    if masked(spec.value, is_gated) != masked(old, is_gated) {
        spec.forbidden(
            "pod updates may not change fields other than `spec.containers[*].image`,\
             `spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only \
             additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be \
             set to 1 if it was previously negative)",
        );
    }
}

fn deadline_update(deadline: &Cursor<'_>, old: &Value) {
    let Some(before) = old.as_i64() else { return };
    if !deadline.is_set() {
        deadline.invalid_as(Value::Null, "must not update from a positive integer to nil value");
    } else if deadline.int() > before {
        deadline.invalid("must be less than or equal to previous value");
    }
}

/// Returns whether a list has a toleration, with any `tolerationSeconds`.
fn has_toleration(tolerations: &Cursor<'_>, wanted: &Value) -> bool {
    let fields = ["key", "operator", "value", "effect"];
    tolerations.items().any(|own| fields.iter().all(|name| own.value[name] == wanted[name]))
}

fn spec(spec: &Cursor<'_>) {
    let volumes = mountable_volumes(spec);
    container_lists(spec, &volumes);
    spec.get("restartPolicy").one_of("Always OnFailure Never");
    spec.get("dnsPolicy").one_of("ClusterFirstWithHostNet ClusterFirst Default None");
    spec.get("ephemeralContainers").items().for_each(|own| ephemeral_container(&own, spec));

    security::pod(spec);
    scheduling::validate(spec);
    host_ports(spec);
    name_resolution(spec);
    resource_claims(spec);
    hostname_override(spec);

    for name in ["serviceAccountName", "nodeName", "priorityClassName", "runtimeClassName"] {
        spec.get(name).name(names::dns_subdomain);
    }
    spec.find("activeDeadlineSeconds").inspect(|seconds| seconds.between(1, i64::from(i32::MAX)));
    spec.get("hostname").name(names::dns_label);
    spec.get("subdomain").name(names::dns_label);
    for gate in spec.get("readinessGates").items() {
        gate.get("conditionType").check(names::qualified_name);
    }

    super::pod_os::validate(spec);
    for (name, amount) in spec.get("overhead").entries() {
        // Kubernetes checks the overhead as the limits of a container.
        container::resource(name, &amount.moved(spec.path.child("overhead.limits").at(name)));
    }
    spec.find("resources").inspect(|own| pod_resources::validate(own, spec));
    env_file_volumes(spec);
}

/// Checks the volumes, and returns the names of the valid ones. Only those can be mounted.
fn mountable_volumes<'a>(spec: &Cursor<'a>) -> HashSet<&'a Value> {
    let mut valid: HashSet<&'a Value> = HashSet::new();
    for own in spec.get("volumes").items() {
        let name = own.get("name");
        let is_valid = own.passes(|| {
            volume::source(&own, Holder::Pod);
            name.required_name(names::dns_label);
            if valid.contains(name.value) {
                name.report([name.path.duplicate(name.text())]);
            }
        });
        if is_valid {
            valid.insert(name.value);
        }
    }
    valid
}

/// Checks the containers of all three lists, which share one set of names.
fn container_lists(spec: &Cursor<'_>, volumes: &HashSet<&Value>) {
    spec.require_all(&["containers"]);
    let mut seen = HashSet::new();
    for list in LISTS {
        for own in spec.get(list).items() {
            container::validate(&own, spec, volumes);
            if list != "ephemeralContainers" {
                container::lifecycle(&own, spec, list == "initContainers");
            }
            let name = own.get("name");
            // `unique` skips a missing name, but among `containers` a second one is a duplicate.
            if list == "containers" && !name.is_set() && !seen.insert(name.value) {
                name.report([name.path.duplicate("")]);
            }
            name.unique(&mut seen);
        }
    }
}

fn hostname_override(spec: &Cursor<'_>) {
    let name = spec.get("hostnameOverride");
    if name.value.is_null() {
        return;
    }
    for flag in ["setHostnameAsFQDN", "hostNetwork"] {
        if spec.value[flag] == true {
            name.forbidden(&format!("may not be specified when {flag} is true"));
        }
    }
    // This is Linux's HOST_NAME_MAX.
    name.no_longer_than(64);
    name.check(names::dns_subdomain);
}

/// Checks that each `fileKeyRef` reads from an `emptyDir`.
fn env_file_volumes(spec: &Cursor<'_>) {
    let volumes = spec.value["volumes"].items();
    let variables = containers(spec).flat_map(|own| own.get("env").items());
    for reference in variables.filter_map(|own| own.find("valueFrom.fileKeyRef")) {
        let name = reference.get("volumeName");
        match volumes.iter().rfind(|volume| volume["name"] == *name.value) {
            None => name.report([name.path.not_found(name.text())]),
            Some(volume) if volume["emptyDir"].is_null() => {
                name.invalid("referenced volume must be of type emptyDir");
            }
            Some(_) => {}
        }
    }
}

fn ephemeral_container(own: &Cursor<'_>, spec: &Cursor<'_>) {
    let forbidden_fields = [
        "ports",
        "resources.limits",
        "resources.requests",
        "livenessProbe",
        "readinessProbe",
        "startupProbe",
        "lifecycle",
        "resources.claims",
        "resizePolicy",
        "restartPolicy",
        "restartPolicyRules",
    ];

    for mount in own.get("volumeMounts").items() {
        for path in ["subPath", "subPathExpr"].iter().filter_map(|name| mount.find(name)) {
            path.forbidden("cannot be set for an Ephemeral Container");
        }
    }
    for name in forbidden_fields.iter().filter(|name| !own.get(name).value.is_null()) {
        // A nested field is reported under its parent, `resources`.
        let reported = name.split('.').next().unwrap_or(name);
        own.get(reported).forbidden("cannot be set for an Ephemeral Container");
    }

    let mut others = spec.get("containers").items().chain(spec.get("initContainers").items());
    let target = own.get("targetContainerName");
    if target.is_set() && !others.any(|other| other.value["name"] == *target.value) {
        target.report([target.path.not_found(target.text())]);
    }
}

fn host_ports(spec: &Cursor<'_>) {
    let mut seen = HashSet::new();
    for port in spec.get("containers").items().flat_map(|own| own.get("ports").items()) {
        let Some(host) = port.find("hostPort") else { continue };
        if spec.value["hostNetwork"] == true && host.int() != port.get("containerPort").int() {
            host.invalid("must match `containerPort` when `hostNetwork` is true");
        }
        let key =
            format!("{}/{}/{}", port.get("protocol").text(), port.get("hostIP").text(), host.int());
        if !seen.insert(key.clone()) {
            host.report([host.path.duplicate(key)]);
        }
    }
}

fn name_resolution(spec: &Cursor<'_>) {
    let config = spec.get("dnsConfig");
    let servers = spec.get("dnsConfig.nameservers");
    if spec.get("dnsPolicy").text() == "None"
        && config.need("must provide `dnsConfig` when `dnsPolicy` is None")
    {
        servers.need("must provide at least one DNS nameserver when `dnsPolicy` is None");
    }
    if servers.items().count() > 3 {
        servers.invalid("must not have more than 3 nameservers");
    }
    servers.items().for_each(|server| server.check(addresses::ip));
    config.get("searches").items().for_each(|domain| domain.check(search_domain));
    for option in config.get("options").items().filter(|option| !option.get("name").is_set()) {
        option.missing("must not be empty");
    }

    for alias in spec.get("hostAliases").items() {
        alias.get("ip").check(addresses::ip);
        alias.get("hostnames").items().for_each(|name| name.check(names::dns_subdomain));
    }
}

/// Checks a subdomain that may hold underscores and end with a dot.
fn search_domain(domain: &str) -> Vec<String> {
    const MESSAGE: &str = r"a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '_', '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '_?[a-z0-9]([-_a-z0-9]*[a-z0-9])?(\._?[a-z0-9]([-_a-z0-9]*[a-z0-9])?)*')";
    let is_edge = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_label = |label: &str| {
        let label = label.strip_prefix('_').unwrap_or(label);
        label.starts_with(is_edge)
            && label.ends_with(is_edge)
            && label.chars().all(|c| is_edge(c) || c == '-' || c == '_')
    };

    let name = domain.strip_suffix('.').unwrap_or(domain);
    let is_valid = domain == "." || (name.len() <= 253 && name.split('.').all(is_label));
    if is_valid { Vec::new() } else { vec![MESSAGE.to_owned()] }
}

fn resource_claims(spec: &Cursor<'_>) {
    let mut seen = HashSet::new();
    for claim in spec.get("resourceClaims").items() {
        claim.get("name").required_name(names::dns_label);
        claim.get("name").unique(&mut seen);
        match claim.set_fields(&["name"])[..] {
            [] => claim.invalid("must specify one of: `resourceClaimName`, `resourceClaimTemplateName`"),
            [source] => claim.get(source).check(names::dns_subdomain),
            _ => claim.invalid("at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified"),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_search_domain_fits_the_pattern_in_its_message() {
        for domain in [".", "a.b.", "_x.y", "a_b.c-d"] {
            assert!(search_domain(domain).is_empty(), "{domain}");
        }
        for domain in ["", "a.b..", "a_.b", "_", "__a", "A.b"] {
            assert_eq!(search_domain(domain).len(), 1, "{domain}");
        }
    }

    #[test]
    fn a_static_pod_gets_no_ephemeral_container() {
        let pods = crate::Resource::of_kind("v1", "Pod").unwrap();
        for (key, faults) in [("other", 0), ("kubernetes.io/config.mirror", 1)] {
            let old = json!({"metadata": {"annotations": {key: "m"}}, "spec": {"nodeName": "n"}});
            let mut new = old.clone();
            new["spec"]["ephemeralContainers"] = json!([{"name": "e", "image": "i"}]);

            let errors = pods.validate("ephemeralcontainers", &new, Some(&old));
            assert_eq!(errors.len(), faults, "{errors:?}");
        }
    }
}
