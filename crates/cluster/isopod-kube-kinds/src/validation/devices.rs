//! Dynamic resource allocation. CEL selectors are not compiled.

use std::collections::HashSet;

use serde_json::Value;

use super::csi::driver_name;
use super::cursor::Cursor;
use crate::names;

pub(super) fn selectors(parent: &Cursor<'_>) {
    for selector in parent.get("selectors").items() {
        selector.get("cel").required().inspect(|cel| cel.require_all(&["expression"]));
    }
}

pub(super) fn claim(object: &Cursor<'_>, spec: &Cursor<'_>, old: Option<&Value>) {
    let mut seen = HashSet::new();
    for request in spec.get("devices.requests").items() {
        request.get("name").check(names::dns_label);
        request.get("name").unique(&mut seen);
        if request.set_fields(&["name"]).is_empty() {
            request.missing("exactly one of `exactly` or `firstAvailable` is required");
        }
        for choice in request.get("firstAvailable").items().chain(request.find("exactly")) {
            choice.get("deviceClassName").required_name(names::dns_subdomain);
            choice.get("allocationMode").one_of("All ExactCount");
            selectors(&choice);
        }
    }
    old.inspect(|old| object.immutable(old, &["spec"]));
}

pub(super) fn slice(spec: &Cursor<'_>, old: Option<&Value>) {
    driver_name(&spec.get("driver"));
    spec.require_all(&["pool.name"]);
    spec.get("pool.resourceSliceCount").positive();
    spec.get("pool.generation").non_negative();
    if ["nodeName", "nodeSelector", "allNodes", "perDeviceNodeSelection"]
        .iter()
        .all(|name| spec.find(name).is_none())
    {
        spec.missing("exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required");
    }
    spec.get("devices").items().for_each(|device| device.get("name").check(names::dns_label));
    old.inspect(|old| spec.immutable(&old["spec"], &["pool.name", "driver", "nodeName"]));
}
