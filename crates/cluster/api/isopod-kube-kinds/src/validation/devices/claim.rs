//! The spec of a ResourceClaim, and its template.

use std::collections::HashSet;

use serde_json::Value;

use super::taints::tolerations;
use super::{ITEMS_MAX, SUBREQUESTS_MAX, configuration, fitting, selectors};
use crate::names;
use crate::validation::cursor::Cursor;
use crate::validation::volume::template_metadata;

pub(in crate::validation) fn claim(spec: &Cursor<'_>) {
    devices(&spec.get("devices"));
}

pub(in crate::validation) fn template(template: &Cursor<'_>, old: Option<&Value>) {
    template_metadata(&template.get("spec.metadata"));
    devices(&template.get("spec.spec.devices"));
    if let Some(old) = old {
        template
            .get("spec")
            .immutable_struct("resource.v1.ResourceClaimTemplateSpec", &old["spec"]);
    }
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
        fitting(parent, "requests", ITEMS_MAX).for_each(|reference| self.check(&reference));
    }
}

fn devices(devices: &Cursor<'_>) {
    fitting(devices, "requests", ITEMS_MAX).for_each(|own| request(&own));

    let requests = RequestNames::of(devices);
    for constraint in fitting(devices, "constraints", ITEMS_MAX) {
        requests.check_list(&constraint);
        if constraint.set_fields(&["requests"]).is_empty() {
            // Kubernetes says this when neither is set, and accepts both.
            constraint.missing(
                r#"exactly one of "matchAttribute" or "distinctAttribute" is required, but multiple fields are set"#,
            );
        }
    }
    for own in fitting(devices, "config", ITEMS_MAX) {
        requests.check_list(&own);
        configuration(&own);
    }
}

fn request(request: &Cursor<'_>) {
    const RULE: &str = "exactly one of `exactly` or `firstAvailable` is required";
    request.get("name").check(names::dns_label);
    match (request.find("exactly"), request.find("firstAvailable")) {
        (None, None) => request.missing(RULE),
        (Some(own), None) => {
            own.get("deviceClassName").required_name(names::dns_subdomain);
            choice(&own);
        }
        (None, Some(_)) => {
            for own in fitting(request, "firstAvailable", SUBREQUESTS_MAX) {
                own.get("name").check(names::dns_label);
                choice(&own);
            }
        }
        _ => request.invalid_as(Value::Null, &format!("{RULE}, but multiple fields are set")),
    }
}

/// Checks an exact request or a subrequest.
fn choice(choice: &Cursor<'_>) {
    selectors(choice);
    let mode = choice.get("allocationMode");
    let count = choice.get("count");
    match mode.text() {
        "All" if count.is_set() => {
            count.invalid("must not be specified when allocationMode is 'All'");
        }
        "ExactCount" => count.positive(),
        _ => {}
    }
    tolerations(choice);
}
