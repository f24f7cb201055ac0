//! Dynamic resource allocation: device classes, and the rules that its kinds share.
//!
//! The server compiles CEL selectors. Most limits, enums and formats are in [`declared()`].

mod capacity;
mod claim;
mod declared;
mod formats;
mod ordered_json;
mod slice;
mod status;
mod taints;

use std::collections::HashSet;

use serde_json::Value;

pub(super) use claim::{claim, template};
pub(super) use declared::declared;
pub(super) use formats::{driver as declared_driver_name, long_name};
pub(super) use slice::slice;
pub(super) use status::claim_status;
pub(crate) use status::{allocated_devices, device_id};
pub(super) use taints::{rule, rule_status};

use super::csi::driver_name;
use super::cursor::Cursor;
use crate::names;

/// The length of most lists: selectors, requests, constraints, configurations and results.
const ITEMS_MAX: usize = 32;
const ADDRESSES_MAX: usize = 16;
const BINDING_CONDITIONS_MAX: usize = 4;
const CONDITIONS_MAX: usize = 8;
const CONSUMERS_MAX: usize = 256;
const CONSUMPTIONS_MAX: usize = 2;
const COUNTER_SETS_MAX: usize = 8;
const SUBREQUESTS_MAX: usize = 8;
/// The size of a CEL expression, and of a driver's own data.
const EMBEDDED_BYTES_MAX: usize = 10 * 1024;

pub(super) fn class(spec: &Cursor<'_>) {
    selectors(spec);
    fitting(spec, "config", ITEMS_MAX).for_each(|own| configuration(&own));
}

/// Checks the length of a list, and returns its items if it fits.
fn bounded<'a>(
    parent: &Cursor<'a>,
    name: &str,
    most: usize,
) -> impl Iterator<Item = Cursor<'a>> + use<'a> {
    parent.get(name).at_most(most);
    fitting(parent, name, most)
}

/// Returns the items of a list, or none if it is too long, which a declared rule reports.
fn fitting<'a>(
    parent: &Cursor<'a>,
    name: &str,
    most: usize,
) -> impl Iterator<Item = Cursor<'a>> + use<'a> {
    let list = parent.get(name);
    let count = list.value.as_array().map_or(0, Vec::len);
    list.items().take(if count > most { 0 } else { count })
}

/// Reports a text that `seen` already holds, even an empty one.
fn distinct<'a>(key: &Cursor<'a>, seen: &mut HashSet<&'a str>) {
    if !seen.insert(key.text()) {
        key.report([key.path.duplicate(key.text())]);
    }
}

fn selectors(parent: &Cursor<'_>) {
    for selector in fitting(parent, "selectors", ITEMS_MAX) {
        let Some(cel) = selector.get("cel").required() else { continue };
        // The server checks the syntax, and so refuses an empty expression.
        cel.get("expression").no_longer_than(EMBEDDED_BYTES_MAX);
    }
}

fn configuration(configuration: &Cursor<'_>) {
    let Some(opaque) = configuration.get("opaque").required() else { return };
    opaque.get("parameters").required().inspect(driver_data);
}

fn driver_data(data: &Cursor<'_>) {
    if data.value.to_string().len() > EMBEDDED_BYTES_MAX {
        data.report([data.path.too_long(EMBEDDED_BYTES_MAX)]);
    } else if !data.value.is_object() {
        data.invalid_as("<value omitted>", "must be a valid JSON object");
    }
}

/// Checks the conditions that a pod waits for, or fails on, before it is bound.
fn binding_conditions(device: &Cursor<'_>) {
    const SUCCESS: &str = "bindingConditions";
    const FAILURE: &str = "bindingFailureConditions";
    for list in [SUCCESS, FAILURE] {
        fitting(device, list, BINDING_CONDITIONS_MAX)
            .for_each(|own| own.check(names::qualified_name));
    }

    let mut successes = HashSet::new();
    device.get(SUCCESS).items().for_each(|own| distinct(&own, &mut successes));
    let mut failures = HashSet::new();
    for own in device.get(FAILURE).items() {
        distinct(&own, &mut failures);
        if successes.contains(own.text()) {
            own.invalid(&format!("{FAILURE} must not overlap with {SUCCESS}"));
        }
    }

    for (list, other) in [(SUCCESS, FAILURE), (FAILURE, SUCCESS)] {
        if device.find(list).is_none() && device.find(other).is_some() {
            device
                .get(list)
                .invalid_as(Value::Null, &format!("{list} are required to use {other}"));
        }
    }
}

fn pool_name(name: &Cursor<'_>) {
    if !name.need("") {
        return;
    }
    name.no_longer_than(253);
    for part in name.text().split('/') {
        name.with_value(&part.into()).check(names::dns_subdomain);
    }
}

/// Checks the `[DOMAIN/]IDENTIFIER` of an attribute or a capacity, and reports at `place`.
fn attribute_name(place: &Cursor<'_>, name: &str) {
    match Vec::from_iter(name.split('/'))[..] {
        [id] => identifier(place, id),
        [domain, id] => {
            match domain {
                "" => place.invalid_as("", "the domain must not be empty"),
                _ => driver_name(&place.with_value(&domain.into())),
            }
            match id {
                "" => place.invalid_as("", "the name must not be empty"),
                _ => identifier(place, id),
            }
        }
        // Kubernetes accepts any name with more slashes.
        _ => {}
    }
}

fn identifier(place: &Cursor<'_>, id: &str) {
    const RULE: &str = "a valid C identifier must start with alphabetic character or '_', followed by a \
        string of alphanumeric characters or '_' (e.g. 'my_name',  or 'MY_NAME',  or 'MyName', \
        regex used for validation is '[A-Za-z_][A-Za-z0-9_]*')";
    place.with_value(&id.into()).no_longer_than(32);
    let is_identifier = id.starts_with(|c: char| !c.is_ascii_digit())
        && id.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    if !is_identifier {
        place.invalid_as(id, RULE);
    }
}
