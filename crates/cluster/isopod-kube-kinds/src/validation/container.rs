//! Containers: ports, environment, mounts, probes, resources and security context.

use std::collections::HashSet;

use serde_json::Value;

use super::cursor::Cursor;
use crate::names;

pub(super) const PROTOCOLS: &str = "SCTP TCP UDP";

pub(super) fn validate(container: &Cursor<'_>, volumes: &HashSet<&Value>) {
    container.get("name").required_name(names::dns_label);
    container.require_all(&["image"]);
    container.get("terminationMessagePolicy").one_of("File FallbackToLogsOnError");
    ports(&container.get("ports"));
    container.get("env").items().for_each(|variable| environment(&variable));
    for source in container.get("envFrom").items() {
        match source.set_fields(&["prefix"])[..] {
            [kind] => source.get(kind).get("name").required_name(names::dns_subdomain),
            [] => source.report([container
                .path
                .child("envFrom")
                .invalid("", "must specify one of: `configMapRef` or `secretRef`")]),
            _ => source.report([container
                .path
                .child("envFrom")
                .invalid("", "may not have more than one field specified at a time")]),
        }
    }
    mounts(container, volumes);
    container.get("imagePullPolicy").one_of("Always IfNotPresent Never");
    resources(&container.get("resources"));
    container.find("securityContext").inspect(security_context);
    for hook in ["lifecycle.postStart", "lifecycle.preStop"] {
        container.find(hook).inspect(|hook| handler(hook, &[]));
    }
    for name in ["livenessProbe", "readinessProbe", "startupProbe"] {
        container.find(name).inspect(|own| probe(own, name != "readinessProbe"));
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
    from.find("fieldRef").inspect(|reference| reference.require_all(&["fieldPath"]));
    match from.set_fields(&[]).len() {
        0 => fail(
            "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef` or `secretKeyRef`",
        ),
        _ if variable.get("value").is_set() => {
            fail("may not be specified when `value` is not empty")
        }
        1 => {}
        _ => fail("may not have more than one field specified at a time"),
    }
}

fn mounts(container: &Cursor<'_>, volumes: &HashSet<&Value>) {
    let mut paths = HashSet::new();
    for mount in container.get("volumeMounts").items() {
        let (name, path) = (mount.get("name"), mount.get("mountPath"));
        mount.require_all(&["name"]);
        if !volumes.contains(name.value) {
            name.report([name.path.not_found(name.text())]);
        }
        mount.require_all(&["mountPath"]);
        if !paths.insert(path.text()) {
            path.invalid("must be unique");
        }
        for field in ["subPath", "subPathExpr"] {
            // Kubernetes reports these without the mount's index.
            let mut sub_path = mount.get(field);
            sub_path.path = container.path.child("volumeMounts").child(field);
            descending_path(&sub_path);
        }
        if mount.get("subPath").is_set() && mount.get("subPathExpr").is_set() {
            mount.get("subPathExpr").invalid("subPathExpr and subPath are mutually exclusive");
        }
        let mut propagation = mount.get("mountPropagation");
        propagation.path = container.path.child("volumeMounts.mountPropagation");
        propagation.one_of("Bidirectional HostToContainer None");
        if propagation.text() == "Bidirectional"
            && container.get("securityContext.privileged").value != true
        {
            propagation.forbidden(
                "Bidirectional mount propagation is available only to privileged containers",
            );
        }
    }
}

/// Checks a path that must stay below its base.
pub(super) fn descending_path(path: &Cursor<'_>) {
    if path.text().starts_with('/') {
        path.invalid("must be a relative path");
    }
    if path.text().split('/').any(|part| part == "..") {
        path.invalid("must not contain '..'");
    }
}

pub(super) fn resources(resources: &Cursor<'_>) {
    for side in ["limits", "requests"] {
        for (name, amount) in resources.get(side).entries() {
            let fail = |detail: &str| amount.report([amount.path.invalid(name, detail)]);
            names::qualified_name(name).iter().for_each(|message| fail(message));
            let is_standard = ["cpu", "memory", "ephemeral-storage"].contains(&name)
                || name.starts_with("hugepages-");
            if !is_standard && !name.contains('/') {
                if name != "storage" && name != "pods" {
                    fail("must be a standard resource type or fully qualified");
                }
                fail("must be a standard resource for containers");
            }
            amount.non_negative();
        }
    }
    let (requests, limits) = (resources.get("requests"), resources.get("limits"));
    for (name, request) in requests.entries() {
        let is_native = !name.contains('/') || name.contains("kubernetes.io/");
        let may_overcommit = is_native && !name.starts_with("hugepages-");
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

fn handler(handler: &Cursor<'_>, settings: &[&str]) {
    let kinds = handler.set_fields(settings);
    let Some((first, others)) = kinds.split_first() else {
        return handler.missing("must specify a handler type");
    };
    let action = handler.get(first);
    match *first {
        "exec" => action.require_all(&["command"]),
        "httpGet" | "tcpSocket" => {
            port_or_name(&action.get("port"));
            action.get("scheme").one_of("HTTP HTTPS");
        }
        "grpc" => action.get("port").port(),
        _ => {}
    }
    others
        .iter()
        .for_each(|other| handler.get(other).forbidden("may not specify more than 1 handler type"));
}

fn probe(probe: &Cursor<'_>, needs_one_success: bool) {
    const SETTINGS: [&str; 6] = [
        "initialDelaySeconds",
        "timeoutSeconds",
        "periodSeconds",
        "successThreshold",
        "failureThreshold",
        "terminationGracePeriodSeconds",
    ];
    handler(probe, &SETTINGS);
    SETTINGS.iter().for_each(|name| probe.get(name).non_negative());
    if needs_one_success && probe.get("successThreshold").int() != 1 {
        probe.get("successThreshold").invalid("must be 1");
    }
}

/// Checks the fields that a pod's and a container's security context share, and a container's own.
pub(super) fn security_context(context: &Cursor<'_>) {
    for name in ["fsGroup", "runAsUser", "runAsGroup"] {
        context.get(name).between(0, i64::from(i32::MAX));
    }
    if let Some(profile) = context.find("seccompProfile") {
        profile.get("type").one_of("Localhost RuntimeDefault Unconfined");
        match (profile.get("type").text(), profile.get("localhostProfile")) {
            ("Localhost", file) if file.value.is_null() => {
                file.missing("must be set when seccomp type is Localhost")
            }
            (_, file) => descending_path(&file),
        }
    }
    if context.get("allowPrivilegeEscalation").value == false
        && context.get("privileged").value == true
    {
        context.invalid("cannot set `allowPrivilegeEscalation` to false and `privileged` to true");
    }
}
