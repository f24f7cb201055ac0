//! PodCertificateRequests: a node's request, and the signer's single answer.

mod issued;
mod pkcs10;

use isopod_kube_schema::Reason;
use serde_json::Value;

use super::certificates::{is_kubernetes_signer, signer_name, user_annotations};
use super::conditions::{self, is_true};
use super::cursor::Cursor;
use crate::names;

const HOUR_S: i64 = 60 * 60;
const OUTCOMES: [&str; 3] = ["Issued", "Denied", "Failed"];

pub(super) fn request(request: &Cursor<'_>, old: Option<&Value>) {
    let spec = request.get("spec");
    if let Some(old) = old {
        return spec.immutable_struct("certificates.v1.PodCertificateRequestSpec", &old["spec"]);
    }

    let signer = spec.get("signerName");
    signer_name(&signer);
    user_annotations(&spec.get("unverifiedUserAnnotations"));
    for subject in ["pod", "serviceAccount", "node"] {
        spec.get(&format!("{subject}Name")).check(names::dns_subdomain);
        let uid = spec.get(&format!("{subject}UID"));
        if !uid.is_set() {
            uid.invalid("must not be empty");
        }
        uid.no_longer_than(128);
    }

    // Kubernetes' own signers issue certificates for one day at most, and others for 91 days.
    let days = if is_kubernetes_signer(signer.text()) { 1 } else { 91 };
    let most_s = days * 24 * HOUR_S;
    let rule = format!("must be in the range [{HOUR_S}, {most_s}]");
    spec.get("maxExpirationSeconds").within(HOUR_S..=most_s, &rule);

    match spec.find("stubPKCS10Request") {
        Some(stub) => spec.report(pkcs10::check(&stub).err()),
        None => refuse(
            &spec,
            "exactly one of (stubPKCS10Request) or (pkixPublicKey, proofOfPossession) must be set",
        ),
    }
}

/// Checks that the status changes once, to an outcome. `old` is the stored status.
pub(super) fn status(request: &Cursor<'_>, old: &Value) {
    let status = request.get("status");
    let is_well_formed = status.passes(|| outcomes(&status.get("conditions")));
    if !is_well_formed || status.value == old {
        return;
    }

    let has_outcome = |status: &Value| OUTCOMES.iter().any(|kind| is_true(status, kind));
    if has_outcome(old) {
        refuse(&status, "immutable after PodCertificateRequest is issued, denied, or failed");
    } else if !has_outcome(status.value) {
        refuse(
            &status,
            r#"status is immutable unless transitioning to "Issued", "Denied", or "Failed""#,
        );
    } else if is_true(status.value, "Issued") {
        status.report(issued::check(&status, &request.get("spec")).err());
    } else if !status.set_fields(&["conditions"]).is_empty() {
        refuse(
            &status,
            "non-condition status fields must be empty when denying or failing the PodCertificateRequest",
        );
    }
}

fn outcomes(list: &Cursor<'_>) {
    let mut has_outcome = false;
    for (index, condition) in list.items().enumerate() {
        // Kubernetes puts a dot before this index.
        let condition = condition.moved(list.path.child(&format!("[{index}]")));
        let kind = condition.get("type");
        if !OUTCOMES.contains(&kind.text()) {
            kind.report([kind.path.not_supported(kind.text(), &OUTCOMES)]);
            continue;
        }
        if has_outcome {
            kind.invalid(
                r#"There may be at most one condition with type "Issued", "Denied", or "Failed""#,
            );
        }
        has_outcome = true;
        condition.get("status").required_one_of("True");
    }
    conditions::validate(list);
}

/// Reports a field as invalid, without its value.
fn refuse(field: &Cursor<'_>, rule: &str) {
    field.report([field.path.error(Reason::Invalid, rule)]);
}
