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
        if let Some(parameters) = opaque.get("parameters").required()
            && !parameters.value.is_object()
        {
            parameters.invalid_as("<value omitted>", "must be a valid JSON object");
        }
    }
}

fn selectors(parent: &Cursor<'_>) {
    for selector in parent.get("selectors").items() {
        selector.get("cel").required().inspect(|cel| cel.require_all(&["expression"]));
    }
}

pub(super) fn claim(object: &Cursor<'_>, spec: &Cursor<'_>, old: Option<&Value>) {
    let mut seen = HashSet::new();
    let mut subrequests = HashSet::new();
    for request in spec.get("devices.requests").items() {
        request.get("name").check(names::dns_label);
        request.get("name").unique(&mut seen);
        if request.set_fields(&["name"]).is_empty() {
            request.missing("exactly one of `exactly` or `firstAvailable` is required");
        }
        if request.set_fields(&["name"]).len() > 1 {
            request.invalid_as(Value::Null, "exactly one of `exactly` or `firstAvailable` is required, but multiple fields are set");
        }
        let mut choices = HashSet::new();
        for name in request.get("firstAvailable").items().map(|choice| choice.get("name")) {
            name.check(names::dns_label);
            name.unique(&mut choices);
            subrequests.insert(format!("{}/{}", request.get("name").text(), name.text()));
        }
        for choice in request.get("firstAvailable").items().chain(request.find("exactly")) {
            choice.get("deviceClassName").required_name(names::dns_subdomain);
            choice.get("allocationMode").one_of("All ExactCount");
            match (choice.get("allocationMode").text(), choice.get("count")) {
                ("All", count) if count.is_set() => {
                    count.invalid("must not be specified when allocationMode is 'All'");
                }
                ("ExactCount", count) => count.positive(),
                _ => {}
            }
            selectors(&choice);
        }
    }
    spec.get("devices.config").items().for_each(|own| configuration(&own));
    for attribute in spec
        .get("devices.constraints")
        .items()
        .filter_map(|own| own.get("matchAttribute").required())
    {
        qualified_attribute(&attribute);
    }
    for user in spec.get("devices.config").items().chain(spec.get("devices.constraints").items()) {
        let mut listed = HashSet::new();
        for reference in user.get("requests").items() {
            let request = reference.text().split('/').next().unwrap_or_default();
            names::dns_label(request).iter().for_each(|message| reference.invalid(message));
            reference.unique(&mut listed);
            if !seen.contains(reference.value) && !subrequests.contains(reference.text()) {
                reference.invalid("must be the name of a request in the claim or the name of a request and a subrequest separated by '/'");
            }
        }
    }
    old.inspect(|old| object.immutable(old, &["spec"]));
}

/// Checks `DOMAIN/IDENTIFIER`.
fn qualified_attribute(attribute: &Cursor<'_>) {
    let Some((domain, id)) = attribute.text().split_once('/') else {
        return attribute.invalid("must include a domain");
    };
    names::dns_subdomain(domain).iter().for_each(|message| attribute.invalid_as(domain, message));

    let is_identifier = id.starts_with(|c: char| !c.is_ascii_digit())
        && id.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    if !is_identifier {
        let rule = "a valid C identifier must start with alphabetic character or '_', followed by a \
            string of alphanumeric characters or '_' (e.g. 'my_name',  or 'MY_NAME',  or 'MyName', \
            regex used for validation is '[A-Za-z_][A-Za-z0-9_]*')";
        attribute.invalid_as(id, rule);
    }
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
