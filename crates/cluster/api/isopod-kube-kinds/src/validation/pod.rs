//! Pods and pod templates.

use std::collections::HashSet;

use serde_json::Value;

use super::cursor::Cursor;
use super::{addresses, container, pod_resources, scheduling, security, volume};
use crate::names;

const LISTS: [&str; 3] = ["containers", "initContainers", "ephemeralContainers"];

const RESIZABLE: [&str; 5] = [
    "resources.requests.cpu",
    "resources.requests.memory",
    "resources.limits.cpu",
    "resources.limits.memory",
    "resizePolicy",
];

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
        (Some(old), "resize") => resize(&own, &old["spec"]),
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

fn resize(spec: &Cursor<'_>, before: &Value) {
    if crate::qos_class(spec.value) != crate::qos_class(before) {
        let detail = "Pod QOS Class may not change as a result of resizing";
        spec.report([spec.path.invalid(crate::qos_class(before), detail)]);
    }

    let lists = ["containers", "initContainers"];
    if !spec.passes(|| lists.iter().for_each(|list| same_containers(spec, before, list))) {
        return;
    }
    for list in lists {
        for (index, container) in spec.get(list).items().enumerate() {
            let old = &before[list][index];
            if list == "containers" || old["restartPolicy"] == "Always" {
                no_removed_resources(&container.get("resources"), &old["resources"]);
            } else if !is_same_resize(container.value, old) {
                spec.forbidden("resources for non-sidecar init containers are immutable");
            }
        }
    }
    if masked(spec.value, &RESIZABLE, &[]) != masked(before, &RESIZABLE, &[]) {
        spec.forbidden("only cpu and memory resources are mutable");
    }
}

fn is_same_resize(container: &Value, old: &Value) -> bool {
    ["resources", "resizePolicy"].iter().all(|field| container[field] == old[field])
}

fn same_containers(spec: &Cursor<'_>, before: &Value, list: &str) {
    let containers = spec.get(list);
    if containers.items().count() != before[list].as_array().map_or(0, Vec::len) {
        return containers.forbidden(&format!("{list} may not be added or removed on resize"));
    }
    for (index, container) in containers.items().enumerate() {
        if container.value["name"] != before[list][index]["name"] {
            let detail = format!("{list} may not be renamed or reordered on resize");
            container.get("name").forbidden(&detail);
        }
    }
}

fn no_removed_resources(resources: &Cursor<'_>, old: &Value) {
    for field in ["requests", "limits"] {
        let amounts = resources.get(field);
        let mut names = old[field].as_object().into_iter().flatten().map(|(name, _)| name);
        if names.any(|name| amounts.value.get(name).is_none()) {
            amounts.forbidden(&format!("resource {field} cannot be removed"));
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

/// Returns a spec without some fields of its containers and some of its own.
fn masked(spec: &Value, of_containers: &[&str], own: &[&str]) -> Value {
    let mut spec = spec.clone();
    for list in ["containers", "initContainers"] {
        for container in spec[list].as_array_mut().into_iter().flatten() {
            for path in of_containers {
                *path.split('.').fold(&mut *container, |value, name| &mut value[name]) =
                    Value::Null;
            }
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
            deadline.invalid_as(Value::Null, "must not update from a positive integer to nil value")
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

fn spec(spec: &Cursor<'_>) {
    // An invalid volume cannot be mounted.
    let mut volumes = HashSet::new();
    for own in spec.get("volumes").items() {
        let name = own.get("name");
        let is_valid = own.passes(|| {
            volume::source(&own, volume::POD_SOURCES);
            name.required_name(names::dns_label);
            name.report(volumes.contains(name.value).then(|| name.path.duplicate(name.text())));
        });
        volumes.extend(is_valid.then_some(name.value));
    }
    spec.require_all(&["containers"]);
    let mut seen = HashSet::new();
    for list in LISTS {
        for own in spec.get(list).items() {
            container::validate(&own, spec, &volumes);
            if list != "ephemeralContainers" {
                container::lifecycle(&own, spec, list == "initContainers");
            }
            let name = own.get("name");
            // Only this list counts a missing name as a duplicate too.
            if list == "containers" && !name.is_set() && !seen.insert(name.value) {
                name.report([name.path.duplicate("")]);
            }
            name.unique(&mut seen);
        }
    }
    spec.get("restartPolicy").one_of("Always OnFailure Never");
    spec.get("dnsPolicy").one_of("ClusterFirstWithHostNet ClusterFirst Default None");
    spec.get("ephemeralContainers").items().for_each(|own| ephemeral_container(&own, spec));
    security::pod(spec);
    scheduling::validate(spec);
    host_ports(spec);
    name_resolution(spec);
    resource_claims(spec);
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
    spec.get("overhead").entries().for_each(|(name, amount)| {
        container::resource(name, &amount.moved(spec.path.child("overhead.limits").at(name)))
    });
    spec.find("resources").inspect(|own| pod_resources::validate(own, spec));
}

fn ephemeral_container(own: &Cursor<'_>, spec: &Cursor<'_>) {
    let fields = [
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
    ];
    for mount in own.get("volumeMounts").items() {
        for path in ["subPath", "subPathExpr"].iter().filter_map(|name| mount.find(name)) {
            path.forbidden("cannot be set for an Ephemeral Container");
        }
    }
    for name in fields.iter().filter(|name| own.get(name).is_set()) {
        own.get(name.split('.').next().unwrap_or(name))
            .forbidden("cannot be set for an Ephemeral Container");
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
    let is_valid = domain == "."
        || names::dns_subdomain(&domain.trim_end_matches('.').replace('_', "a")).is_empty();
    (!is_valid).then(|| MESSAGE.to_owned()).into_iter().collect()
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
