//! Dynamic resource allocation. CEL selectors are not compiled.

use std::collections::HashSet;

use serde_json::Value;

use super::csi::driver_name;
use super::cursor::Cursor;
use crate::names;

pub(super) fn class(spec: &Cursor<'_>) {
    selectors(spec);
    spec.get("config").items().for_each(|own| configuration(&own));
}

fn configuration(configuration: &Cursor<'_>) {
    if let Some(opaque) = configuration.get("opaque").required() {
        driver_name(&opaque.get("driver"));
        opaque.require_all(&["parameters"]);
    }
}

fn selectors(parent: &Cursor<'_>) {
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
        if request.set_fields(&["name"]).len() > 1 {
            request.invalid_as(Value::Null, "exactly one of `exactly` or `firstAvailable` is required, but multiple fields are set");
        }
        request
            .get("firstAvailable")
            .items()
            .for_each(|choice| choice.get("name").check(names::dns_label));
        for choice in request.get("firstAvailable").items().chain(request.find("exactly")) {
            choice.get("deviceClassName").required_name(names::dns_subdomain);
            choice.get("allocationMode").one_of("All ExactCount");
            selectors(&choice);
        }
    }
    spec.get("devices.config").items().for_each(|own| configuration(&own));
    for attribute in spec
        .get("devices.constraints")
        .items()
        .filter_map(|own| own.get("matchAttribute").required())
    {
        if !attribute.text().contains('/') {
            attribute.invalid("must include a domain");
        }
    }
    let users = spec.get("devices.config").items().chain(spec.get("devices.constraints").items());
    for reference in users.flat_map(|own| own.get("requests").items()) {
        let request = reference.text().split('/').next().unwrap_or_default();
        names::dns_label(request).iter().for_each(|message| reference.invalid(message));
        if !seen.contains(&Value::from(request)) {
            reference.invalid("must be the name of a request in the claim or the name of a request and a subrequest separated by '/'");
        }
    }
    old.inspect(|old| object.immutable(old, &["spec"]));
}

pub(super) fn slice(spec: &Cursor<'_>, old: Option<&Value>) {
    driver_name(&spec.get("driver"));
    spec.get("pool.name")
        .required_name(|name| name.split('/').flat_map(names::dns_subdomain).collect());
    spec.get("nodeName").name(names::dns_subdomain);
    spec.find("nodeSelector").inspect(super::scheduling::node_selector);
    spec.get("pool.resourceSliceCount").positive();
    spec.get("pool.generation").non_negative();
    let rule = "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required";
    let set = ["nodeName", "nodeSelector", "allNodes"]
        .into_iter()
        .filter(|name| spec.find(name).is_some());
    match &set.map(|name| format!("`{name}`")).collect::<Vec<_>>()[..] {
        [] => spec.missing(rule),
        [_] => {}
        several => spec.invalid_as(
            format!("{{{}}}", several.join(", ")),
            &format!("{rule}, but multiple fields are set"),
        ),
    }
    spec.get("devices").items().for_each(|device| device.get("name").check(names::dns_label));
    old.inspect(|old| spec.immutable(&old["spec"], &["pool.name", "driver", "nodeName"]));
}
