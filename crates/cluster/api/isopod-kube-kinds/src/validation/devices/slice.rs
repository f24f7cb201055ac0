//! ResourceSlices, in which a driver publishes its devices.

use std::collections::HashSet;

use serde_json::Value;

use super::{ITEMS_MAX, attribute_name, bounded, distinct, pool_name};
use crate::names;
use crate::validation::csi::driver_name;
use crate::validation::cursor::Cursor;
use crate::validation::scheduling::strict_node_selector;

const ATTRIBUTE_BYTES_MAX: usize = 64;

pub(in crate::validation) fn slice(spec: &Cursor<'_>, old: Option<&Value>) {
    driver_name(&spec.get("driver"));
    pool_name(&spec.get("pool.name"));
    spec.get("pool.resourceSliceCount").positive();
    spec.get("pool.generation").within(0.., "must be greater than or equal to zero");
    old.inspect(|old| spec.immutable(&old["spec"], &["pool.name", "driver", "nodeName"]));
    nodes(spec);

    let mut seen = HashSet::new();
    for own in bounded(spec, "devices", 128) {
        device(&own);
        distinct(&own.get("name"), &mut seen);
    }
}

/// Checks that the slice names its nodes in exactly one way.
fn nodes(spec: &Cursor<'_>) {
    const RULE: &str = "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required";
    let mut ways = Vec::new();

    let name = spec.get("nodeName");
    if name.is_set() {
        ways.push("`nodeName`");
        name.check(names::dns_subdomain);
    } else if name.value == "" {
        name.invalid("must be either unset or set to a non-empty string");
    }

    if let Some(selector) = spec.find("nodeSelector") {
        ways.push("`nodeSelector`");
        strict_node_selector(&selector);
        let terms = selector.get("nodeSelectorTerms");
        if terms.items().count() != 1 {
            terms.invalid_as(terms.value.clone(), "must have exactly one node selector term");
        }
    }

    let all = spec.get("allNodes");
    match all.value.as_bool() {
        Some(true) => ways.push("`allNodes`"),
        Some(false) => all.invalid("must be either unset or set to true"),
        None => {}
    }

    match ways.len() {
        0 => spec.missing(RULE),
        1 => {}
        _ => spec.invalid_as(
            format!("{{{}}}", ways.join(", ")),
            &format!("{RULE}, but multiple fields are set"),
        ),
    }
}

fn device(device: &Cursor<'_>) {
    device.get("name").check(names::dns_label);
    let attributes = device.get("attributes");
    let capacity = device.get("capacity");
    let count = attributes.entries().count() + capacity.entries().count();
    if count > ITEMS_MAX {
        let rule = "the total number of attributes and capacities must not exceed";
        device.invalid_as(count, &format!("{rule} {ITEMS_MAX}"));
    }

    for (name, own) in attributes.entries() {
        attribute_name(&own, name);
        attribute(&own);
    }
    capacity.entries().for_each(|(name, own)| attribute_name(&own, name));
}

fn attribute(attribute: &Cursor<'_>) {
    const RULE: &str = "exactly one value must be specified";
    let version = attribute.get("version");
    if !version.value.is_null() && !is_semantic_version(version.text()) {
        version.invalid("must be a string compatible with semver.org spec 2.0.0");
    }
    version.no_longer_than(ATTRIBUTE_BYTES_MAX);
    attribute.get("string").no_longer_than(ATTRIBUTE_BYTES_MAX);
    match attribute.set_fields(&[]).len() {
        0 => attribute.missing(RULE),
        1 => {}
        _ => attribute.invalid(RULE),
    }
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
