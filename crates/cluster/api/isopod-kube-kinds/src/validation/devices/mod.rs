//! Dynamic resource allocation: device classes, and the rules that its kinds share.
//!
//! CEL selectors are not compiled.

mod claim;
mod slice;
mod status;

use std::collections::HashSet;

pub(super) use claim::{claim, template};
pub(super) use slice::slice;
pub(super) use status::claim_status;
pub(crate) use status::{allocated_devices, device_id};

use super::csi::driver_name;
use super::cursor::Cursor;
use crate::names;

/// The length of most lists: selectors, requests, constraints, configurations and results.
const ITEMS_MAX: usize = 32;
/// The size of a CEL expression, and of a driver's own data.
const EMBEDDED_BYTES_MAX: usize = 10 * 1024;

pub(super) fn class(spec: &Cursor<'_>) {
    selectors(spec);
    bounded(spec, "config", ITEMS_MAX).for_each(|own| configuration(&own));
}

/// Checks the length of a list, and returns its items.
fn bounded<'a>(
    parent: &Cursor<'a>,
    name: &str,
    most: usize,
) -> impl Iterator<Item = Cursor<'a>> + use<'a> {
    let list = parent.get(name);
    list.at_most(most);
    list.items()
}

/// Reports a text that `seen` already holds, even an empty one.
fn distinct<'a>(key: &Cursor<'a>, seen: &mut HashSet<&'a str>) {
    if !seen.insert(key.text()) {
        key.report([key.path.duplicate(key.text())]);
    }
}

fn selectors(parent: &Cursor<'_>) {
    for selector in bounded(parent, "selectors", ITEMS_MAX) {
        let Some(cel) = selector.get("cel").required() else { continue };
        // The server checks the syntax, and so refuses an empty expression.
        cel.get("expression").no_longer_than(EMBEDDED_BYTES_MAX);
    }
}

fn configuration(configuration: &Cursor<'_>) {
    let Some(opaque) = configuration.get("opaque").required() else { return };
    driver_name(&opaque.get("driver"));
    opaque.get("parameters").required().inspect(driver_data);
}

fn driver_data(data: &Cursor<'_>) {
    if data.value.to_string().len() > EMBEDDED_BYTES_MAX {
        data.report([data.path.too_long(EMBEDDED_BYTES_MAX)]);
    } else if !data.value.is_object() {
        data.invalid_as("<value omitted>", "must be a valid JSON object");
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
        [""] => place.missing("name required"),
        [id] => identifier(place, id),
        [domain, id] => {
            match domain {
                "" => place.missing("the domain must not be empty"),
                _ => driver_name(&place.with_value(&domain.into())),
            }
            match id {
                "" => place.missing("the name must not be empty"),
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
