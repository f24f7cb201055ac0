//! Certificate signing requests. The request's content and signature are left to the signer.

use std::collections::HashSet;

use serde_json::Value;

use super::cursor::Cursor;

const DECISIONS: [&str; 2] = ["Approved", "Denied"];

pub(super) fn request(spec: &Cursor<'_>) {
    let request = spec.get("request");
    if !String::from_utf8_lossy(&request.bytes()).contains("-----BEGIN CERTIFICATE REQUEST-----") {
        request.invalid("PEM block type must be CERTIFICATE REQUEST");
    }
    spec.require_all(&["usages"]);
    let mut seen = HashSet::new();
    spec.get("usages").items().for_each(|usage| usage.unique(&mut seen));
    if let Some(signer) =
        spec.get("signerName").required().filter(|signer| signer.text().split('/').count() != 2)
    {
        signer.invalid(
            "must be a fully qualified domain and path of the form 'example.com/signer-name'",
        );
    }
    spec.find("expirationSeconds").inspect(|seconds| {
        seconds.within(600.., "may not specify a duration less than 600 seconds (10 minutes)");
    });
}

/// Checks that only `approval` decides on a request, and that no decision is taken back.
pub(super) fn status(status: &Cursor<'_>, subresource: &str, old: &Value) {
    let conditions = status.get("conditions");
    let find =
        |list: &Value, kind: &str| list.as_array()?.iter().find(|own| own["type"] == kind).cloned();
    for kind in ["Approved", "Denied", "Failed"] {
        let is_fixed = subresource != "approval" && DECISIONS.contains(&kind);
        let verb = match (find(&old["conditions"], kind), find(conditions.value, kind)) {
            (Some(_), None) => "remove",
            (None, Some(_)) if is_fixed => "add",
            (Some(before), Some(now)) if is_fixed && before != now => "modify",
            _ => continue,
        };
        conditions.forbidden(&format!("updates may not {verb} a condition of type {kind:?}"));
    }
    let mut decisions = HashSet::new();
    for condition in conditions.items() {
        let kind = condition.get("type").text();
        condition.require_all(&["type", "status"]);
        let is_final = DECISIONS.contains(&kind) || kind == "Failed";
        condition.get("status").one_of(if is_final { "True" } else { "False True Unknown" });
        if DECISIONS.contains(&kind) && decisions.insert(kind) && decisions.len() > 1 {
            conditions.invalid_as(kind, "Approved and Denied conditions are mutually exclusive");
        }
    }
    if !old["certificate"].is_null() && old["certificate"] != status.value["certificate"] {
        status.get("certificate").forbidden("updates may not modify existing certificate content");
    }
}
