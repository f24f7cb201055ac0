//! The kinds that CSI drivers use.

use serde_json::Value;

use super::cursor::Cursor;
use crate::names;

pub(super) fn driver_name(name: &Cursor<'_>) {
    if !name.need("") {
        return;
    }
    name.no_longer_than(63);
    name.check(|name| names::dns_subdomain(&name.to_lowercase()));
}

pub(super) fn driver(spec: &Cursor<'_>, old: Option<&Value>) {
    spec.get("fsGroupPolicy").one_of("File None ReadWriteOnceWithFSType");
    for lifetime in
        spec.get("tokenRequests").items().filter_map(|request| request.find("expirationSeconds"))
    {
        lifetime.within(600.., "may not specify a duration less than 10 minutes");
    }
    let modes = spec.get("volumeLifecycleModes");
    modes
        .items()
        .for_each(|mode| mode.moved(modes.path.clone()).required_one_of("Persistent Ephemeral"));
    if let Some(period) = spec.find("nodeAllocatableUpdatePeriodSeconds") {
        period.within(10.., "must be greater than or equal to 10 seconds");
    }
    let in_secrets = spec.get("serviceAccountTokenInSecrets");
    if in_secrets.is_set() && !spec.get("tokenRequests").is_set() {
        in_secrets
            .invalid("serviceAccountTokenInSecrets is set but no tokenRequests are specified");
    }

    let Some(old) = old.map(|old| &old["spec"]) else { return };
    spec.immutable(old, &["volumeLifecycleModes"]);
    if spec.value["attachRequired"] != old["attachRequired"] {
        // The misspelled path is Kubernetes' own.
        spec.get("attachedRequired")
            .invalid_as(spec.value["attachRequired"].clone(), "field is immutable");
    }
}

pub(super) fn node(spec: &Cursor<'_>, old: Option<&Value>) {
    let mut seen = std::collections::HashSet::new();
    for driver in spec.get("drivers").items() {
        driver.get("name").unique(&mut seen);
        if driver.get("nodeID").text().len() > 256 {
            driver.get("nodeID").invalid("must be 256 characters or less");
        }
        driver_name(&driver.get("name"));
        driver.require_all(&["nodeID"]);
        driver.get("allocatable.count").non_negative();
    }
    old.inspect(|old| registered_drivers(&spec.get("drivers"), &old["spec"]["drivers"]));
}

/// Checks that a node's drivers change only their volume limits while they stay registered.
fn registered_drivers(drivers: &Cursor<'_>, old: &Value) {
    for before in old.as_array().into_iter().flatten() {
        for driver in drivers.items().filter(|driver| driver.value["name"] == before["name"]) {
            let mut shown = driver.value.clone();
            shown["allocatable"] = Value::Null;

            // Go compares an empty list as equal to none.
            let has_other_keys = shown["topologyKeys"].as_array().filter(|keys| !keys.is_empty())
                != before["topologyKeys"].as_array().filter(|keys| !keys.is_empty());
            if has_other_keys || shown["nodeID"] != before["nodeID"] {
                drivers.invalid_struct("storage.v1.CSINodeDriver", &shown, "field is immutable");
            }
        }
    }
}

pub(super) fn capacity(capacity: &Cursor<'_>, old: Option<&Value>) {
    capacity.get("nodeTopology").selector();
    capacity.get("storageClassName").check(names::dns_subdomain);
    capacity.get("capacity").non_negative();
    old.inspect(|old| capacity.immutable(old, &["nodeTopology", "storageClassName"]));
}

pub(super) fn attachment(attachment: &Cursor<'_>, old: Option<&Value>) {
    let spec = attachment.get("spec");
    // On create, Kubernetes' declarative rule words the error. On update, that rule is skipped.
    let check = if old.is_none() { super::devices::declared_driver_name } else { driver_name };
    spec.get("attacher").required().inspect(check);
    let source = spec.get("source");
    let detail = "must specify exactly one of inlineVolumeSpec and persistentVolumeName";
    match source.set_fields(&[]).len() {
        0 => source.missing(detail),
        1 if source.value["persistentVolumeName"].is_null() => {}
        1 => {
            let volume = source.get("persistentVolumeName");
            volume.need("must specify non empty persistentVolumeName");
            volume.check(names::dns_subdomain);
        }
        _ => source.forbidden(detail),
    }
    spec.get("nodeName").check(names::dns_subdomain);
    old.inspect(|old| attachment.frozen(old, &["spec"]));
}

pub(super) fn attachment_status(status: &Cursor<'_>) {
    for error in ["attachError", "detachError"].map(|name| status.get(name)) {
        error.get("message").no_longer_than(1024);
        error.get("errorCode").between(0, i32::MAX.into());
    }
}

pub(super) fn attributes_class(class: &Cursor<'_>, old: Option<&Value>) {
    class.get("driverName").lowercase_qualified_name();
    class.get("parameters").need("must contain at least one key/value pair");
    for name in ["driverName", "parameters"] {
        if old.is_some_and(|old| old[name] != class.value[name]) {
            class.get(name).forbidden(&format!("updates to {name} are forbidden."));
        }
    }
}
