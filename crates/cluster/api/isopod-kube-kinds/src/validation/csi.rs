//! The kinds that CSI drivers use.

use serde_json::Value;

use super::cursor::Cursor;
use super::storage::forbid_updates;
use crate::names;

pub(super) fn driver_name(name: &Cursor<'_>) {
    name.need("");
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
    let Some(old) = old.map(|old| &old["spec"]) else { return };
    spec.immutable(old, &["volumeLifecycleModes"]);
    if spec.value["attachRequired"] != old["attachRequired"] {
        // The misspelled path is Kubernetes' own.
        spec.get("attachedRequired")
            .invalid_as(spec.value["attachRequired"].clone(), "field is immutable");
    }
}

pub(super) fn node(spec: &Cursor<'_>) {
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
}

pub(super) fn capacity(capacity: &Cursor<'_>, old: Option<&Value>) {
    capacity.get("nodeTopology").selector();
    capacity.get("storageClassName").check(names::dns_subdomain);
    capacity.get("capacity").non_negative();
    old.inspect(|old| capacity.immutable(old, &["nodeTopology", "storageClassName"]));
}

pub(super) fn attachment(attachment: &Cursor<'_>, old: Option<&Value>) {
    let spec = attachment.get("spec");
    driver_name(&spec.get("attacher"));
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
    old.inspect(|old| attachment.immutable(old, &["spec"]));
}

pub(super) fn attributes_class(class: &Cursor<'_>, old: Option<&Value>) {
    class.get("driverName").lowercase_qualified_name();
    class.get("parameters").need("must contain at least one key/value pair");
    old.inspect(|old| forbid_updates(class, old, &["driverName", "parameters"]));
}
