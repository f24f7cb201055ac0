//! Lists of `meta.v1.Condition`, the standard conditions of newer kinds.

use std::collections::HashSet;

use isopod_kube_schema::Object;
use serde_json::Value;

use super::cursor::Cursor;
use crate::names;

pub(super) fn validate(conditions: &Cursor<'_>) {
    let mut seen = HashSet::new();
    for condition in conditions.items() {
        let kind = condition.get("type");
        if !seen.insert(kind.text()) {
            condition.report([condition.path.duplicate(kind.text())]);
        }
        kind.need("is required");
        kind.name(names::qualified_name);

        condition.get("status").required().inspect(|own| own.one_of("False True Unknown"));
        condition.get("observedGeneration").within(0.., "must be greater than or equal to zero");
        condition.require_all(&["lastTransitionTime"]);
        condition.get("reason").required_name(reason);
        condition.get("reason").no_longer_than(1024);
        condition.get("message").no_longer_than(32 * 1024);
    }
}

/// Returns whether a status has a true condition of this type.
pub(super) fn is_true(status: &Value, kind: &str) -> bool {
    let found = status["conditions"].items().iter().find(|own| own["type"] == kind);
    found.is_some_and(|own| own["status"] == "True")
}

fn reason(text: &str) -> Vec<String> {
    const RULE: &str = "a condition reason must start with alphabetic character, optionally followed by a \
        string of alphanumeric characters or '_,:', and must end with an alphanumeric character or '_' \
        (e.g. 'my_name',  or 'MY_NAME',  or 'MyName',  or 'ReasonA,ReasonB',  or 'ReasonA:ReasonB', \
        regex used for validation is '[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?')";
    let is_valid = text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "_,:".contains(c))
        && !text.ends_with([',', ':']);
    if is_valid { Vec::new() } else { vec![RULE.to_owned()] }
}
