//! Containers: ports, environment, mounts, probes, resources and security context.

use std::collections::{HashMap, HashSet};

use isopod_kube_schema::Reason;
use serde_json::Value;

use super::cursor::Cursor;
use super::{security, volume};
use crate::metadata::mask_trailing_dash;
use crate::names;

pub(super) const PROTOCOLS: &str = "SCTP TCP UDP";

/// The actions of probes and hooks, in Kubernetes' order. The first that is set is validated, and
/// each later one is refused.
const HANDLER_KINDS: [&str; 5] = ["exec", "httpGet", "tcpSocket", "grpc", "sleep"];

pub(super) fn validate(container: &Cursor<'_>, pod: &Cursor<'_>, volumes: &HashSet<&Value>) {
    container.get("name").required_name(names::dns_label);
    container.require_all(&["image"]);
    container.get("terminationMessagePolicy").one_of("File FallbackToLogsOnError");
    ports(&container.get("ports"));
    container.get("env").items().for_each(|variable| environment(&variable));
    environment_sources(container);
    mounts(container, volumes);
    devices(container, pod, volumes);
    device_places(container);
    container.get("imagePullPolicy").one_of("Always IfNotPresent Never");
    resources(&container.get("resources"));
    claims(container, pod);
    resize_policies(container, pod);
    if let Some(mount) = container.find("securityContext.procMount")
        && mount.text() == "Unmasked"
        && pod.value["hostUsers"] != false
    {
        mount.invalid("`hostUsers` must be false to use `Unmasked`");
    }
    security::context(&container.get("securityContext"));
}

fn resize_policies(container: &Cursor<'_>, pod: &Cursor<'_>) {
    let policies = container.get("resizePolicy");
    for policy in policies.items() {
        let [resource, restart] = ["resourceName", "restartPolicy"]
            .map(|name| policy.get(name).moved(policies.path.clone()));
        resource.required().inspect(|own| own.one_of("cpu memory"));
        restart.clone().required().inspect(|own| own.one_of("NotRequired RestartContainer"));
        if pod.get("restartPolicy").text() == "Never" && restart.text() != "NotRequired" {
            restart.invalid("must be 'NotRequired' when pod `restartPolicy` is 'Never'");
        }
    }
}

/// Checks the restart policy, the hooks and the probes of a container that is not ephemeral.
pub(super) fn lifecycle(container: &Cursor<'_>, pod: &Cursor<'_>, is_init: bool) {
    if is_init {
        // Kubernetes reads an init container's rules only if it has a policy.
        if restart_policy(container) {
            restart_rules(&container.get("restartPolicyRules"));
        }
        if container.value["restartPolicy"] == "Always" {
            hooks_and_probes(container, pod);
        } else {
            run_to_completion(container);
        }
    } else {
        hooks_and_probes(container, pod);
        restart_policy(container);
        restart_rules(&container.get("restartPolicyRules"));
    }
}

/// Checks a container's own restart policy, and returns whether it has one.
fn restart_policy(container: &Cursor<'_>) -> bool {
    let policy = container.get("restartPolicy");
    policy.present_one_of("Always Never OnFailure");
    if policy.value.is_null() && container.find("restartPolicyRules").is_some() {
        policy.missing("must specify restartPolicy when restart rules are used");
    }
    !policy.value.is_null()
}

fn restart_rules(rules: &Cursor<'_>) {
    rules.at_most(20);
    for rule in rules.items() {
        rule.get("action").required_one_of("Restart RestartAllContainers");
        let codes = rule.get("exitCodes");
        if codes.need("must be specified") {
            codes.get("operator").required_one_of("In NotIn");
            codes.get("values").at_most(255);
        }
    }
}

/// Checks an init container that is not a sidecar.
fn run_to_completion(container: &Cursor<'_>) {
    let fields = ["lifecycle", "livenessProbe", "readinessProbe", "startupProbe"];
    for field in fields.iter().filter_map(|name| container.find(name)) {
        field.forbidden("may not be set for init containers without restartPolicy=Always");
    }
    for restart in container.get("resizePolicy").items().map(|own| own.get("restartPolicy")) {
        if restart.text() == "RestartContainer" {
            restart.invalid("must not be set to 'RestartContainer' for non-sidecar initContainers");
        }
    }
}

fn hooks_and_probes(container: &Cursor<'_>, pod: &Cursor<'_>) {
    let grace_seconds = pod.get("terminationGracePeriodSeconds").int();
    for hook in ["lifecycle.postStart", "lifecycle.preStop"] {
        let Some(hook) = container.find(hook) else { continue };
        handler(&hook, &[]);
        if let Some(seconds) = hook.find("sleep.seconds") {
            let detail = format!(
                "must be non-negative and less than terminationGracePeriodSeconds ({grace_seconds})"
            );
            seconds.moved(hook.path.child("sleep")).within(0..=grace_seconds, &detail);
        }
    }
    for name in ["livenessProbe", "readinessProbe", "startupProbe"] {
        container.find(name).inspect(|own| probe(own, name != "readinessProbe"));
    }
}

/// Checks the name in an `envFrom`, which Kubernetes treats as a prefix: it may end with a dash.
fn source_name(name: &str) -> Vec<String> {
    names::dns_subdomain(&mask_trailing_dash(name))
}

pub(super) fn claims(container: &Cursor<'_>, pod: &Cursor<'_>) {
    let mut known: Vec<&str> =
        pod.get("resourceClaims").items().map(|own| own.get("name").text()).collect();
    known.sort_unstable();
    let mut used: HashMap<&str, HashSet<&str>> = HashMap::new();
    for claim in container.get("resources.claims").items() {
        let name = claim.get("name").text();
        let request = claim.get("request");
        request.name(names::dns_label);

        // An entry without a request uses the whole claim, and is recorded as an empty name.
        let requests = used.entry(name).or_default();
        let overlaps = requests.contains("") || (!request.is_set() && !requests.is_empty());
        if overlaps && !name.is_empty() {
            claim.report([claim.path.duplicate(name)]);
        } else if !requests.insert(request.text()) && !name.is_empty() {
            claim.report([claim.path.duplicate(format!("{name}/{}", request.text()))]);
        }

        if name.is_empty() {
            claim.missing("");
        } else if known.binary_search(&name).is_err() {
            let list = if known.is_empty() {
                " which is empty".to_owned()
            } else {
                format!(": {}", known.join(", "))
            };
            let detail = format!("must be one of the names in pod.spec.resourceClaims{list}");
            claim.report([claim.path.error(Reason::NotFound, detail).with_value(name)]);
        }
    }
}

fn ports(list: &Cursor<'_>) {
    let mut seen = HashSet::new();
    for port in list.items() {
        port.get("name").name(names::port_name);
        port.get("name").unique(&mut seen);
        match port.get("containerPort") {
            number if number.int() == 0 => number.missing(""),
            number => number.port(),
        }
        port.find("hostPort").inspect(Cursor::port);
        port.get("protocol").one_of(PROTOCOLS);
    }
}

/// Checks a port that is a number or a name.
pub(super) fn port_or_name(port: &Cursor<'_>) {
    if port.value.is_string() {
        names::port_name(port.text()).iter().for_each(|message| port.invalid(message));
    } else {
        port.port();
    }
}

fn environment(variable: &Cursor<'_>) {
    variable.get("name").required_name(names::environment_variable);
    let Some(from) = variable.find("valueFrom") else { return };
    let fail = |detail: &str| from.report([from.path.invalid("", detail)]);
    for kind in ["configMapKeyRef", "secretKeyRef"] {
        if let Some(reference) = from.find(kind) {
            let name = reference.get("name");
            names::dns_subdomain(name.text()).iter().for_each(|message| name.invalid(message));
            reference.get("key").required_name(names::data_key);
        }
    }
    volume::references(
        &from,
        "metadata.name metadata.namespace metadata.uid spec.nodeName \
         spec.serviceAccountName status.hostIP status.hostIPs status.podIP status.podIPs",
    );
    if let Some(reference) = from.find("fileKeyRef") {
        reference.get("key").required_name(names::environment_variable);
        reference.get("volumeName").required_name(names::dns_label);
        reference.get("path").required().inspect(no_backsteps);
    }
    match from.set_fields(&[]).len() {
        0 => fail(
            "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or `fileKeyRef`",
        ),
        _ if variable.get("value").is_set() => {
            fail("may not be specified when `value` is not empty")
        }
        1 => {}
        _ => fail("may not have more than one field specified at a time"),
    }
}

fn environment_sources(container: &Cursor<'_>) {
    let sources = container.get("envFrom");
    for source in sources.items() {
        source.get("prefix").name(names::environment_variable);
        match source.set_fields(&["prefix"])[..] {
            [kind] => source.get(kind).get("name").required_name(source_name),
            [] => sources.invalid_as("", "must specify one of: `configMapRef` or `secretRef`"),
            _ => sources.invalid_as("", "may not have more than one field specified at a time"),
        }
    }
}

fn devices(container: &Cursor<'_>, pod: &Cursor<'_>, volumes: &HashSet<&Value>) {
    for device in container.get("volumeDevices").items() {
        let name = device.get("name");
        device.require_all(&["name", "devicePath"]);
        name.report((!volumes.contains(name.value)).then(|| name.path.not_found(name.text())));

        let volume = pod.get("volumes").items().find(|own| own.value["name"] == *name.value);
        let is_claim = |own: &Cursor<'_>| {
            own.find("persistentVolumeClaim").or(own.find("ephemeral")).is_some()
        };
        if volume.is_some_and(|volume| !is_claim(&volume)) {
            name.invalid("can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode");
        }
    }
}

/// Checks that each block device is used once, at a path of its own that has no `..`.
fn device_places(container: &Cursor<'_>) {
    let mut seen_names = HashSet::new();
    let mut seen_paths = HashSet::new();
    for device in container.get("volumeDevices").items() {
        let name = device.get("name");
        if name.is_set() && !seen_names.insert(name.text()) {
            name.invalid("must be unique");
        }

        let path = device.get("devicePath");
        if path.text().split('/').any(|part| part == "..") {
            path.invalid("can not contain backsteps ('..')");
        } else if !seen_paths.insert(path.text()) {
            path.invalid("must be unique");
        }
    }
}

fn mounts(container: &Cursor<'_>, volumes: &HashSet<&Value>) {
    let mut paths = HashSet::new();
    for mount in container.get("volumeMounts").items() {
        let name = mount.get("name");
        let path = mount.get("mountPath");
        mount.require_all(&["name"]);
        if !volumes.contains(name.value) {
            name.report([name.path.not_found(name.text())]);
        }
        mount.require_all(&["mountPath"]);
        if !paths.insert(path.text()) {
            path.invalid("must be unique");
        }
        mount_options(&mount, container);
    }
}

fn mount_options(mount: &Cursor<'_>, container: &Cursor<'_>) {
    // Kubernetes reports these without the mount's index.
    let unindexed =
        |name: &str| mount.get(name).moved(container.path.child("volumeMounts").child(name));

    descending_path(&unindexed("subPath"));
    descending_path(&unindexed("subPathExpr"));
    if mount.get("subPath").is_set() && mount.get("subPathExpr").is_set() {
        mount.get("subPathExpr").invalid("subPathExpr and subPath are mutually exclusive");
    }

    let recursive = unindexed("recursiveReadOnly");
    recursive.one_of("Disabled Enabled IfPossible");
    let is_recursive = ["Enabled", "IfPossible"].contains(&recursive.text());
    if is_recursive && mount.value["readOnly"] != true {
        recursive.forbidden("may only be specified when readOnly is true");
    }

    let propagation = unindexed("mountPropagation");
    propagation.one_of("Bidirectional HostToContainer None");
    // A mount that propagates into the volume later would be writable.
    if is_recursive && propagation.is_set() && propagation.text() != "None" {
        recursive.forbidden("may only be specified when mountPropagation is None or not specified");
    }
    let is_privileged = container.value["securityContext"]["privileged"] == true;
    if propagation.text() == "Bidirectional" && !is_privileged {
        propagation.forbidden(
            "Bidirectional mount propagation is available only to privileged containers",
        );
    }
}

/// Checks a path that must stay below its base.
pub(super) fn descending_path(path: &Cursor<'_>) {
    if path.text().starts_with('/') {
        path.invalid("must be a relative path");
    }
    no_backsteps(path);
}

pub(super) fn no_backsteps(path: &Cursor<'_>) {
    if path.text().split('/').any(|part| part == "..") {
        path.invalid("must not contain '..'");
    }
}

/// Checks the name of a resource that a container can use.
pub(super) fn resource_name(name: &str, amount: &Cursor<'_>) {
    let fail = |detail: &str| amount.invalid_as(name, detail);
    let problems = names::qualified_name(name);
    problems.iter().for_each(|message| fail(message));
    let is_standard =
        ["cpu", "memory", "ephemeral-storage"].contains(&name) || name.starts_with("hugepages-");
    if !is_standard && !name.contains('/') {
        // These names are standard for other kinds, so they get only the second message.
        let is_standard_elsewhere = name == "storage" || name == "pods";
        if !is_standard_elsewhere && problems.is_empty() {
            fail("must be a standard resource type or fully qualified");
        }
        fail("must be a standard resource for containers");
    } else if is_extended(name) && (!problems.is_empty() || name.starts_with("requests.")) {
        fail("doesn't follow extended resource name standard");
    }
}

/// Returns whether a name is that of an extended resource, such as `example.com/gpu`.
fn is_extended(name: &str) -> bool {
    name.contains('/') && !name.contains("kubernetes.io/")
}

pub(super) fn resource(name: &str, amount: &Cursor<'_>) {
    resource_name(name, amount);
    amount.non_negative();
    if is_extended(name) {
        amount.whole();
    }
}

fn resources(resources: &Cursor<'_>) {
    for (name, amount) in
        resources.get("limits").entries().chain(resources.get("requests").entries())
    {
        resource(name, &amount);
    }
    huge_pages(resources);
    requests_within_limits(resources);
}

pub(super) fn huge_pages(resources: &Cursor<'_>) {
    let all = [resources.get("limits").set_fields(&[]), resources.get("requests").set_fields(&[])]
        .concat();
    if all.iter().any(|name| name.starts_with("hugepages-"))
        && !all.contains(&"cpu")
        && !all.contains(&"memory")
    {
        resources.forbidden("HugePages require cpu or memory");
    }
}

pub(super) fn requests_within_limits(resources: &Cursor<'_>) {
    let requests = resources.get("requests");
    let limits = resources.get("limits");
    for (name, request) in requests.entries() {
        let may_overcommit = !is_extended(name) && !name.starts_with("hugepages-");
        let limit = limits.value[name].as_str().and_then(|text| text.parse().ok());
        let fail =
            |detail: String| requests.report([requests.path.invalid(request.text(), detail)]);
        match (request.quantity(), limit) {
            (Some(own), Some(limit)) if !may_overcommit && own != limit => {
                fail(format!("must be equal to {name} limit of {limit}"));
            }
            (Some(own), Some(limit)) if own > limit => {
                fail(format!("must be less than or equal to {name} limit of {limit}"));
            }
            (_, None) if !may_overcommit => {
                limits.missing("Limit must be set for non overcommitable resources")
            }
            _ => {}
        }
    }
}

/// Checks that a probe or a hook has exactly one valid action. `settings` names its other fields.
fn handler(handler: &Cursor<'_>, settings: &[&str]) {
    let mut kinds = handler.set_fields(settings);
    kinds.sort_by_key(|kind| HANDLER_KINDS.iter().position(|known| known == kind));
    let Some((first, others)) = kinds.split_first() else {
        return handler.missing("must specify a handler type");
    };
    let action = handler.get(first);
    match *first {
        "exec" => action.require_all(&["command"]),
        "httpGet" | "tcpSocket" => {
            port_or_name(&action.get("port"));
            action.get("scheme").one_of("HTTP HTTPS");
            let headers = action.get("httpHeaders");
            for name in headers.items().map(|header| header.get("name").text()) {
                if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
                    headers.invalid_as(name, "a valid HTTP header must consist of alphanumeric characters or '-' (e.g. 'X-Header-Name', regex used for validation is '[-A-Za-z0-9]+')");
                }
            }
        }
        "grpc" => action.get("port").port(),
        _ => {}
    }
    others
        .iter()
        .for_each(|other| handler.get(other).forbidden("may not specify more than 1 handler type"));
}

/// Checks a probe. `may_restart` holds for liveness and startup probes, whose failure restarts the
/// container.
fn probe(probe: &Cursor<'_>, may_restart: bool) {
    const SETTINGS: [&str; 6] = [
        "initialDelaySeconds",
        "timeoutSeconds",
        "periodSeconds",
        "successThreshold",
        "failureThreshold",
        "terminationGracePeriodSeconds",
    ];
    handler(probe, &SETTINGS);
    SETTINGS
        .iter()
        .filter(|name| **name != "terminationGracePeriodSeconds")
        .for_each(|name| probe.get(name).non_negative());
    if let Some(seconds) = probe.find("terminationGracePeriodSeconds") {
        seconds.within(1.., "must be greater than 0");
        if !may_restart {
            seconds.invalid("must not be set for readinessProbes");
        }
    }
    if may_restart && probe.get("successThreshold").int() != 1 {
        probe.get("successThreshold").invalid("must be 1");
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use serde_json::json;

    use super::*;

    /// Counts the faults of a container whose pod has the claims `a` and `b`.
    fn faults(mut container: Value) -> usize {
        container["name"] = "c".into();
        container["image"] = "i".into();
        let volumes = ["a", "b"].map(|name| json!({"name": name, "persistentVolumeClaim": {}}));
        let known: HashSet<&Value> = volumes.iter().map(|volume| &volume["name"]).collect();
        let pod = json!({"volumes": volumes});

        let errors = RefCell::new(Vec::new());
        validate(&Cursor::new(&container, &errors), &Cursor::new(&pod, &errors), &known);
        errors.into_inner().len()
    }

    #[test]
    fn a_recursively_read_only_mount_has_no_propagation() {
        for (propagation, expected) in [(None, 0), (Some("None"), 0), (Some("HostToContainer"), 1)]
        {
            let mount = json!({"name": "a", "mountPath": "/a", "readOnly": true,
                "recursiveReadOnly": "Enabled", "mountPropagation": propagation});
            assert_eq!(faults(json!({"volumeMounts": [mount]})), expected, "{mount}");
        }
    }

    #[test]
    fn each_block_device_has_a_path_of_its_own() {
        let first = json!({"name": "a", "devicePath": "/a"});
        for (name, path, expected) in
            [("b", "/b", 0), ("b", "/a", 1), ("a", "/b", 1), ("b", "/../b", 1)]
        {
            let second = json!({"name": name, "devicePath": path});
            assert_eq!(faults(json!({"volumeDevices": [first, second]})), expected, "{second}");
        }
    }
}
