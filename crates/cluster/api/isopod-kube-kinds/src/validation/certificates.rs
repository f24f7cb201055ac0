//! Certificate signing requests, and the rules for signers that other kinds share.
//!
//! A request's content and signature are left to the signer.

use std::collections::HashSet;

use serde_json::Value;

use super::cursor::Cursor;
use crate::metadata::ANNOTATIONS_BYTES_MAX;
use crate::{NameCheck, names};

const DECISIONS: [&str; 2] = ["Approved", "Denied"];
/// A domain, a slash, and a path with room for `NAMESPACE.NAME`.
const SIGNER_NAME_BYTES_MAX: usize = 253 + 1 + 63 + 1 + 253;
const USAGES: [&str; 23] = [
    "any",
    "cert sign",
    "client auth",
    "code signing",
    "content commitment",
    "crl sign",
    "data encipherment",
    "decipher only",
    "digital signature",
    "email protection",
    "encipher only",
    "ipsec end system",
    "ipsec tunnel",
    "ipsec user",
    "key agreement",
    "key encipherment",
    "microsoft sgc",
    "netscape sgc",
    "ocsp signing",
    "s/mime",
    "server auth",
    "signing",
    "timestamping",
];

pub(super) fn request(spec: &Cursor<'_>) {
    let request = spec.get("request");
    if !String::from_utf8_lossy(&request.bytes()).contains("-----BEGIN CERTIFICATE REQUEST-----") {
        request.invalid("PEM block type must be CERTIFICATE REQUEST");
    }
    spec.require_all(&["usages"]);
    let mut seen = HashSet::new();
    for usage in spec.get("usages").items() {
        if !USAGES.contains(&usage.text()) {
            usage.report([usage.path.not_supported(usage.text(), &USAGES)]);
        }
        usage.unique(&mut seen);
    }
    let signer = spec.get("signerName");
    if signer.text() == "kubernetes.io/legacy-unknown" {
        signer.invalid("the legacy signerName is not allowed via this API version");
    }
    signer_name(&signer);
    spec.find("expirationSeconds").inspect(|seconds| {
        seconds.within(600.., "may not specify a duration less than 600 seconds (10 minutes)");
    });
}

pub(super) fn signer_name(signer: &Cursor<'_>) {
    if !signer.need("") {
        return;
    }
    let [domain, path] = Vec::from_iter(signer.text().split('/'))[..] else {
        return signer.invalid(
            "must be a fully qualified domain and path of the form 'example.com/signer-name'",
        );
    };
    let check_labels = |part: &str, check: NameCheck| {
        let Some(label) = part.split('.').find(|label| !check(label).is_empty()) else { return };
        for message in check(label) {
            signer.invalid_as(part, &format!("validating label {label:?}: {message}"));
        }
    };

    signer.with_value(&domain.into()).no_longer_than(253);
    check_labels(domain, names::dns_label);
    if !domain.contains('.') {
        signer
            .invalid_as(domain, "should be a domain with at least two segments separated by dots");
    }
    check_labels(path, names::dns_subdomain);
    signer.no_longer_than(SIGNER_NAME_BYTES_MAX);
}

pub(super) fn is_kubernetes_signer(signer: &str) -> bool {
    let domain = signer.split('/').next().unwrap_or_default();
    domain == "kubernetes.io" || domain.ends_with(".kubernetes.io")
}

/// Checks the name of a ClusterTrustBundle. `signer` is empty for a bundle without one.
pub(super) fn trust_bundle_name(signer: &str, name: &str) -> Vec<String> {
    if signer.is_empty() {
        let rule = r#"ClusterTrustBundle without signer name must not have ":" in its name"#;
        return if name.contains(':') { vec![rule.to_owned()] } else { names::dns_subdomain(name) };
    }
    let prefix = signer.replace('/', ":") + ":";
    match name.strip_prefix(&prefix) {
        Some(rest) => names::dns_subdomain(rest),
        None => vec![format!(
            "ClusterTrustBundle for signerName {signer} must be named with prefix {prefix}"
        )],
    }
}

/// Checks the annotations that a pod passes to its signer.
pub(super) fn user_annotations(annotations: &Cursor<'_>) {
    let mut bytes = 0;
    for (key, value) in annotations.entries() {
        bytes += key.len() + value.text().len();
        let lowercase = Value::from(key.to_lowercase());
        let Some(key) = annotations.with_value(&lowercase).required() else { continue };
        if key.passes(|| key.check(names::qualified_name)) && !key.text().contains('/') {
            key.invalid(r#"must be a domain-prefixed key (such as "acme.io/foo")"#);
        }
    }
    if bytes > ANNOTATIONS_BYTES_MAX {
        annotations.report([annotations.path.too_long(ANNOTATIONS_BYTES_MAX)]);
    }
}

/// Checks a write to a request's status. `old` is the stored status.
pub(super) fn status(status: &Cursor<'_>, subresource: &str, old: &Value) {
    let conditions = status.get("conditions");
    condition_changes(&conditions, subresource, &old["conditions"]);

    for condition in conditions.items() {
        let kind = condition.get("type").text();
        condition.require_all(&["type", "status"]);
        let is_final = DECISIONS.contains(&kind) || kind == "Failed";
        condition.get("status").one_of(if is_final { "True" } else { "False True Unknown" });
    }

    if !old["certificate"].is_null() && old["certificate"] != status.value["certificate"] {
        status.get("certificate").forbidden("updates may not modify existing certificate content");
    }

    if DECISIONS.iter().all(|kind| find_condition(conditions.value, kind).is_some()) {
        let [approved, denied] =
            DECISIONS.map(|kind| format!(r#"conditions[{{"type": "{kind}"}}]"#));
        let rule = format!("must specify at most one of: `{approved}`, `{denied}`");
        conditions.invalid_as(format!("{{{approved}, {denied}}}"), &rule);
    }
}

/// Checks that only `approval` decides on a request, and that no decision or failure is taken back.
fn condition_changes(conditions: &Cursor<'_>, subresource: &str, old: &Value) {
    for kind in ["Approved", "Denied", "Failed"] {
        let may_write = subresource == "approval" || !DECISIONS.contains(&kind);
        let verb = match (find_condition(old, kind), find_condition(conditions.value, kind)) {
            (Some(_), None) => "remove",
            (None, Some(_)) if !may_write => "add",
            (Some(before), Some(now)) if !may_write && before != now => "modify",
            _ => continue,
        };
        conditions.forbidden(&format!("updates may not {verb} a condition of type {kind:?}"));
    }
}

fn find_condition<'a>(conditions: &'a Value, kind: &str) -> Option<&'a Value> {
    conditions.as_array()?.iter().find(|condition| condition["type"] == kind)
}
