//! ResourceSlices, in which a driver publishes its devices.

use std::collections::HashSet;

use serde_json::Value;

use super::capacity::request_policy;
use super::taints::taint;
use super::{
    CONSUMPTIONS_MAX, COUNTER_SETS_MAX, ITEMS_MAX, attribute_name, binding_conditions, bounded,
    distinct, fitting, pool_name,
};
use crate::names;
use crate::validation::csi::driver_name;
use crate::validation::cursor::Cursor;
use crate::validation::scheduling::strict_node_selector;

const ATTRIBUTE_BYTES_MAX: usize = 64;
const ATTRIBUTE_VALUES_MAX: usize = 48;
const DEVICES_MAX: usize = 128;
/// The maximum for a slice in which any device has taints or consumes counters.
const DEVICES_WITH_EXTRAS_MAX: usize = 64;
const TAINTS_MAX: usize = 16;
const NODE_SELECTIONS: [&str; 4] =
    ["nodeName", "nodeSelector", "allNodes", "perDeviceNodeSelection"];

pub(in crate::validation) fn slice(spec: &Cursor<'_>, old: Option<&Value>) {
    driver_name(&spec.get("driver"));
    pool_name(&spec.get("pool.name"));
    spec.get("pool.resourceSliceCount").positive();
    spec.get("pool.generation").within(0.., "must be greater than or equal to zero");
    old.inspect(|old| spec.immutable(&old["spec"], &["pool.name", "driver", "nodeName"]));
    slice_nodes(spec);

    if spec.find("sharedCounters").is_some() && spec.find("devices").is_some() {
        spec.invalid_as("", "only one of `sharedCounters` or `devices` is allowed");
    }
    devices(spec);
    fitting(spec, "sharedCounters", COUNTER_SETS_MAX).for_each(|own| counters(&own));
}

fn devices(spec: &Cursor<'_>) {
    let has_extras = spec
        .get("devices")
        .items()
        .any(|own| own.find("taints").is_some() || own.find("consumesCounters").is_some());
    let most = if has_extras { DEVICES_WITH_EXTRAS_MAX } else { DEVICES_MAX };
    for own in bounded(spec, "devices", most) {
        device(&own);
        device_nodes(&own, spec);
        binding_conditions(&own);
    }

    let mut seen = HashSet::new();
    for own in fitting(spec, "devices", most) {
        distinct(&own.get("name").moved(own.path.clone()), &mut seen);
    }
}

fn slice_nodes(spec: &Cursor<'_>) {
    const RULE: &str = "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required";
    node_name(spec, "must be either unset or set to a non-empty string");
    if let Some(selector) = spec.find("nodeSelector") {
        strict_node_selector(&selector);
        let terms = selector.get("nodeSelectorTerms");
        if terms.items().count() != 1 {
            let rule = "must have exactly one node selector term";
            terms.invalid_struct("core.v1.NodeSelectorTerm", terms.value, rule);
        }
    }
    one_node_selection(spec, RULE, ", but multiple fields are set");
}

fn device_nodes(device: &Cursor<'_>, spec: &Cursor<'_>) {
    const CONDITION: &str = "`perDeviceNodeSelection` is set to true in the ResourceSlice spec";
    if spec.value["perDeviceNodeSelection"] == true {
        node_name(device, "must not be empty");
        device.find("nodeSelector").inspect(strict_node_selector);
        let rule = "exactly one of `nodeName`, `nodeSelector`, or `allNodes` is required";
        one_node_selection(device, &format!("{rule} when {CONDITION}"), "");
    } else if NODE_SELECTIONS.iter().any(|name| !device.value[name].is_null()) {
        let rule = "`nodeName`, `nodeSelector` and `allNodes` can only be set";
        device.invalid_as(Value::Null, &format!("{rule} if {CONDITION}"));
    }
}

fn node_name(parent: &Cursor<'_>, if_empty: &str) {
    let name = parent.get("nodeName");
    name.name(names::dns_subdomain);
    if name.value == "" {
        name.invalid(if_empty);
    }
}

/// Checks that a slice or a device names its nodes in exactly one way. `rule` is the message, and
/// `if_several` is appended to it when more than one way is used.
fn one_node_selection(parent: &Cursor<'_>, rule: &str, if_several: &str) {
    let mut ways = Vec::new();
    for name in NODE_SELECTIONS {
        match parent.find(name) {
            Some(flag) if *flag.value == false => {
                flag.invalid("must be either unset or set to true")
            }
            Some(_) => ways.push(format!("`{name}`")),
            None => {}
        }
    }
    match ways.len() {
        0 => parent.missing(rule),
        1 => {}
        _ => parent.invalid_as(format!("{{{}}}", ways.join(", ")), &format!("{rule}{if_several}")),
    }
}

fn counters(parent: &Cursor<'_>) {
    let counters = parent.get("counters");
    let count = counters.entries().count();
    counters.report((count > ITEMS_MAX).then(|| counters.path.too_many(count, ITEMS_MAX)));
}

fn device(device: &Cursor<'_>) {
    device.get("name").check(names::dns_label);
    let attributes = device.get("attributes");
    let capacity = device.get("capacity");
    let values = attributes.entries().count();
    let count = values + capacity.entries().count();
    if count > ITEMS_MAX {
        let rule = "the total number of attributes and capacities must not exceed";
        device.invalid_as(count, &format!("{rule} {ITEMS_MAX}"));
    }
    if values > ATTRIBUTE_VALUES_MAX {
        let rule = "the total number of attribute values must not exceed";
        device.invalid_as(values, &format!("{rule} {ATTRIBUTE_VALUES_MAX}"));
    }

    for (name, own) in attributes.entries() {
        attribute_name(&attributes, name);
        attribute(&own);
    }
    for (name, own) in capacity.entries() {
        attribute_name(&capacity, name);
        let Some(policy) = own.find("requestPolicy") else { continue };
        if device.value["allowMultipleAllocations"] == true {
            request_policy(&policy, own.get("value").quantity().unwrap_or_default());
        } else {
            policy.forbidden("allowMultipleAllocations must be true");
        }
    }

    bounded(device, "taints", TAINTS_MAX).for_each(|own| taint(&own));
    fitting(device, "consumesCounters", CONSUMPTIONS_MAX).for_each(|own| counters(&own));
}

fn attribute(attribute: &Cursor<'_>) {
    let version = attribute.get("version");
    if !version.value.is_null() && !is_semantic_version(version.text()) {
        version.invalid("must be a string compatible with semver.org spec 2.0.0");
    }
    version.no_longer_than(ATTRIBUTE_BYTES_MAX);
    attribute.get("string").no_longer_than(ATTRIBUTE_BYTES_MAX);
}

/// Checks `MAJOR.MINOR.PATCH[-PRERELEASE][+BUILD]`.
fn is_semantic_version(text: &str) -> bool {
    let (text, build) = text.split_once('+').unwrap_or((text, "0"));
    let (core, prerelease) = text.split_once('-').unwrap_or((text, "0"));
    let is_word = |part: &str| {
        !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    };
    let is_number = |part: &str| is_word(part) && part.chars().all(|c| c.is_ascii_digit());
    let is_padded = |part: &str| is_number(part) && part.starts_with('0') && part != "0";

    core.split('.').count() == 3
        && core.split('.').all(|part| is_number(part) && !is_padded(part))
        && prerelease.split('.').all(|part| is_word(part) && !is_padded(part))
        && build.split('.').all(is_word)
}
