//! The spec of a ResourceClaim, and its template.

use std::collections::HashSet;

use serde_json::Value;

use super::{ITEMS_MAX, attribute_name, bounded, configuration, distinct, selectors};
use crate::names;
use crate::validation::cursor::Cursor;
use crate::validation::volume::template_metadata;

pub(in crate::validation) fn claim(claim: &Cursor<'_>, old: Option<&Value>) {
    devices(&claim.get("spec.devices"));
    old.inspect(|old| claim.immutable(old, &["spec"]));
}

pub(in crate::validation) fn template(template: &Cursor<'_>, old: Option<&Value>) {
    template_metadata(&template.get("spec.metadata"));
    devices(&template.get("spec.spec.devices"));
    old.inspect(|old| template.immutable(old, &["spec"]));
}

/// The names by which other fields refer to a claim's requests: `REQUEST[/SUBREQUEST]`.
pub(super) struct RequestNames(HashSet<String>);

impl RequestNames {
    pub(super) fn of(devices: &Cursor<'_>) -> Self {
        let mut names = HashSet::new();
        for request in devices.get("requests").items() {
            let name = request.get("name").text();
            names.insert(name.to_owned());
            // A longer name is invalid, and its copies would take quadratic space.
            if name.len() <= 253 {
                let choices = request.get("firstAvailable").items();
                names.extend(choices.map(|own| format!("{name}/{}", own.get("name").text())));
            }
        }
        Self(names)
    }

    pub(super) fn check(&self, reference: &Cursor<'_>) {
        const RULE: &str = "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'";
        let parts = Vec::from_iter(reference.text().split('/'));
        if parts.len() > 2 {
            return reference.invalid(RULE);
        }
        for part in parts {
            reference.with_value(&part.into()).check(names::dns_label);
        }
        if !self.0.contains(reference.text()) {
            reference.invalid(RULE);
        }
    }

    /// Checks the `requests` of a constraint or a configuration.
    pub(super) fn check_list(&self, parent: &Cursor<'_>) {
        let mut seen = HashSet::new();
        for reference in bounded(parent, "requests", ITEMS_MAX) {
            self.check(&reference);
            distinct(&reference, &mut seen);
        }
    }
}

fn devices(devices: &Cursor<'_>) {
    let mut seen = HashSet::new();
    for own in bounded(devices, "requests", ITEMS_MAX) {
        request(&own);
        distinct(&own.get("name"), &mut seen);
    }

    let requests = RequestNames::of(devices);
    for constraint in bounded(devices, "constraints", ITEMS_MAX) {
        requests.check_list(&constraint);
        let attribute = constraint.get("matchAttribute");
        if attribute.value.is_null() {
            attribute.missing("");
            continue;
        }
        attribute_name(&attribute, attribute.text());
        if attribute.is_set() && !attribute.text().contains('/') {
            attribute.invalid("must include a domain");
        }
    }
    for own in bounded(devices, "config", ITEMS_MAX) {
        requests.check_list(&own);
        configuration(&own);
    }
}

fn request(request: &Cursor<'_>) {
    const RULE: &str = "exactly one of `exactly` or `firstAvailable` is required";
    request.get("name").check(names::dns_label);
    let mut seen = HashSet::new();
    for own in bounded(request, "firstAvailable", 8) {
        own.get("name").check(names::dns_label);
        choice(&own);
        distinct(&own.get("name"), &mut seen);
    }
    request.find("exactly").inspect(choice);

    match request.set_fields(&["name"]).len() {
        0 => request.missing(RULE),
        1 => {}
        _ => request.invalid_as(Value::Null, &format!("{RULE}, but multiple fields are set")),
    }
}

/// Checks an exact request or a subrequest.
fn choice(choice: &Cursor<'_>) {
    choice.get("deviceClassName").required_name(names::dns_subdomain);
    selectors(choice);
    let mode = choice.get("allocationMode");
    let count = choice.get("count");
    mode.one_of("All ExactCount");
    match mode.text() {
        "All" if count.is_set() => {
            count.invalid("must not be specified when allocationMode is 'All'");
        }
        "ExactCount" => count.positive(),
        _ => {}
    }
    choice.get("tolerations").items().for_each(|own| toleration(&own));
}

fn toleration(toleration: &Cursor<'_>) {
    let operator = toleration.get("operator");
    let value = toleration.get("value");
    toleration.get("key").name(names::qualified_name);
    match operator.text() {
        "Exists" if value.is_set() => value.invalid("must be empty for operator `Exists`"),
        "Equal" => value.name(names::label_value),
        _ => operator.one_of("Equal Exists"),
    }
    toleration.get("effect").one_of("NoExecute NoSchedule");
}
