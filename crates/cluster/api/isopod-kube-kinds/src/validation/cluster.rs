//! Namespaces, nodes, leases and the small kinds that configure a cluster.

use std::collections::HashSet;

use isopod_kube_schema::{FieldPath, Reason};
use serde_json::Value;

use super::cursor::Cursor;
use super::{addresses, scheduling};
use crate::names;

pub(super) fn finalizer(name: &Cursor<'_>) {
    if !name.text().contains('/')
        && !["kubernetes", "orphan", "foregroundDeletion"].contains(&name.text())
    {
        name.invalid("name is neither a standard finalizer name nor is it fully qualified");
    }
}

pub(super) fn namespace(spec: &Cursor<'_>) {
    let list = spec.get("finalizers");
    for name in list.items().map(|name| name.moved(list.path.clone())) {
        name.check(names::qualified_name);
        finalizer(&name);
    }
}

pub(super) fn node(node: &Cursor<'_>, old: Option<&Value>) {
    let spec = node.get("spec");
    let mut seen = HashSet::new();
    // Kubernetes reports taints under `metadata`.
    for taint in spec.get("taints").moved(FieldPath::new("metadata.taints")).items() {
        taint.get("key").check(names::qualified_name);
        taint.get("value").name(names::label_value);
        taint.get("effect").required().inspect(|effect| effect.one_of(scheduling::EFFECTS));
        if !seen.insert((taint.get("key").text(), taint.get("effect").text())) {
            let error =
                taint.path.error(Reason::Duplicate, "taints must be unique by key and effect pair");
            taint.report_struct("core.v1.Taint", error.with_value(taint.value.clone()));
        }
    }
    spec.get("podCIDRs").items().for_each(|range| range.check(addresses::cidr));
    declared_features(&node.get("status"));
    for list in ["status.capacity", "status.allocatable"].map(|path| node.get(path)) {
        for (name, amount) in list.entries() {
            amount.moved(list.path.child(name)).non_negative();
        }
    }

    let is_changed = |name: &str| {
        old.and_then(|old| old["spec"].get(name)).is_some_and(|old| *old != spec.value[name])
    };
    if is_changed("podCIDRs") {
        spec.get("podCIDRs")
            .forbidden("node updates may not change podCIDR except from \"\" to valid");
    }
    if is_changed("providerID") {
        let provider = spec.get("providerID");
        let change = if provider.is_set() { "modified" } else { "cleared" };
        provider.invalid_as(Value::Null, &format!("field cannot be {change} once set"));
    }
}

/// Checks the features in a node's status, which are a sorted set.
pub(super) fn declared_features(status: &Cursor<'_>) {
    let mut previous = None;
    for feature in status.get("declaredFeatures").items() {
        let name = feature.text();
        if previous == Some(name) {
            feature.report([feature.path.duplicate(name)]);
        } else if previous > Some(name) {
            feature.invalid("list must be sorted alphabetically");
        }
        feature.check(feature_name);
        previous = Some(name);
    }
}

fn feature_name(name: &str) -> Vec<String> {
    let is_segment = |segment: &str| {
        segment.starts_with(|c: char| c.is_ascii_alphabetic())
            && segment.chars().all(|c| c.is_ascii_alphanumeric())
    };
    let rule = if name.len() > 253 {
        "must be no more than 253 characters"
    } else if name.starts_with(char::is_uppercase) && name.split('/').all(is_segment) {
        return Vec::new();
    } else {
        "must start with an UpperCamelCase segment, with subsequent segments separated by '/' (e.g., \
         MyFeature or MyFeature/mySubFeature), and contain only alphanumeric characters and slashes"
    };
    vec![format!("invalid feature name {name:?}: {rule}")]
}

pub(super) fn lease(spec: &Cursor<'_>) {
    spec.find("leaseDurationSeconds")
        .inspect(|seconds| seconds.within(1.., "must be greater than 0"));
    spec.get("leaseTransitions").non_negative();
}

pub(super) fn priority_class(class: &Cursor<'_>, old: Option<&Value>) {
    let name = class.get("metadata.name");
    let value = class.get("value");
    let system_value = match name.text() {
        "system-cluster-critical" => Some(2_000_000_000),
        "system-node-critical" => Some(2_000_001_000),
        _ => None,
    };
    if name.text().starts_with("system-") && system_value != Some(value.int()) {
        let cause = match system_value {
            Some(expected) => format!("value of {} PriorityClass must be {expected}", name.text()),
            None => format!("{} is not a known system priority class", name.text()),
        };
        name.forbidden(&format!("priority class names with 'system-' prefix are reserved for system use only. error: {cause}"));
    } else if system_value.is_none() && value.int() > 1_000_000_000 {
        value.forbidden("maximum allowed value of a user defined priority is 1000000000");
    }
    class.get("preemptionPolicy").one_of("PreemptLowerPriority Never");
    let Some(old) = old else { return };
    if old["value"] != *value.value {
        value.forbidden("may not be changed in an update.");
    }
    class.immutable(old, &["preemptionPolicy"]);
}

pub(super) fn runtime_class(class: &Cursor<'_>, old: Option<&Value>) {
    // On create, Kubernetes' declarative rule words the error, and speaks of bytes. On update, that
    // rule is skipped.
    class.get("handler").required_name(if old.is_none() { short_name } else { names::dns_label });
    class.get("scheduling.nodeSelector").labels();
    for (name, amount) in class.get("overhead.podFixed").entries() {
        super::container::resource(name, &amount.moved(FieldPath::new("overhead.limits").at(name)));
    }
    let tolerations = class.get("scheduling.tolerations");
    tolerations.items().for_each(|own| scheduling::toleration(&own));
    old.inspect(|old| class.frozen(old, &["handler"]));
}

/// Checks the format `k8s-short-name`.
fn short_name(name: &str) -> Vec<String> {
    let messages = names::dns_label(name);
    messages.iter().map(|message| message.replace("63 characters", "63 bytes")).collect()
}

pub(super) fn api_service(service: &Cursor<'_>) {
    let name = service.get("metadata.name");
    let spec = service.get("spec");
    let expected = format!("{}.{}", spec.get("version").text(), spec.get("group").text());
    if name.is_set() && name.text() != expected {
        name.invalid(&format!("must be `spec.version+\".\"+spec.group`: {expected:?}"));
    }
    spec.get("group").name(names::dns_subdomain);
    if spec.get("version").text() != "v1" {
        spec.get("group").need("only v1 may have an empty group and it better be legacy kube");
    }
    spec.get("version").check(names::dns_1035_label);
    spec.get("groupPriorityMinimum").within(1..=20_000, "must be positive and less than 20000");
    spec.get("versionPriority").within(1..=1000, "must be positive and less than 1000");

    let bundle = spec.get("caBundle");
    let insecure = spec.get("insecureSkipTLSVerify");
    let Some(backend) = spec.find("service") else {
        if bundle.is_set() {
            let size = format!("{} bytes", bundle.bytes().len());
            bundle.invalid_as(size, "local APIServices may not have a caBundle");
        }
        if insecure.is_set() {
            insecure.invalid("local APIServices may not have insecureSkipTLSVerify");
        }
        return;
    };
    backend.require_all(&["namespace", "name"]);
    backend
        .get("port")
        .within(1..=65_535, "port is not valid: must be between 1 and 65535, inclusive");
    if insecure.is_set() && bundle.is_set() {
        insecure.invalid("may not be true if caBundle is present");
    }
}
