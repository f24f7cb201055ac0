//! The plugins that guard CertificateSigningRequests.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509CertificationRequest};

use crate::{Request, Verdict, forbid, text};

const KIND: &str = "CertificateSigningRequest";
const CLIENT_SIGNER: &str = "kubernetes.io/kube-apiserver-client";

/// CertificateApproval: approving takes the `approve` verb on the signer.
pub(crate) fn check_approval(request: &Request<'_>, _: &Value) -> Verdict {
    if request.updates(KIND, "approval") { check_signer(request, "approve") } else { Ok(()) }
}

/// CertificateSigning: setting the certificate or the conditions takes the `sign` verb.
pub(crate) fn check_signing(request: &Request<'_>, object: &Value) -> Verdict {
    let signs = request.updates(KIND, "status") && object["status"] != request.old["status"];
    if signs { check_signer(request, "sign") } else { Ok(()) }
}

/// CertificateSubjectRestriction: no client certificate may be requested for `system:masters`.
pub(crate) fn check_subject(request: &Request<'_>, object: &Value) -> Verdict {
    if !request.creates(KIND) || object["spec"]["signerName"] != CLIENT_SIGNER {
        return Ok(());
    }
    match subject(text(&object["spec"]["request"])) {
        None => forbid("failed to parse CSR: not a CERTIFICATE REQUEST in PEM format"),
        Some(subject) if subject.organizations.iter().any(|group| group == "system:masters") => {
            forbid(format!(
                "use of {CLIENT_SIGNER} signer with system:masters group is not allowed"
            ))
        }
        Some(_) => Ok(()),
    }
}

fn check_signer(request: &Request<'_>, verb: &str) -> Verdict {
    let signer = text(&request.old["spec"]["signerName"]);
    let wildcard = format!("{}/*", signer.split('/').next().unwrap_or_default());
    if [signer, &wildcard]
        .iter()
        .any(|name| request.context.is_allowed(verb, "certificates.k8s.io", "signers", name))
    {
        return Ok(());
    }
    forbid(format!("user not permitted to {verb} requests with signerName {signer:?}"))
}

/// The names in a certificate request.
pub(crate) struct Subject {
    pub(crate) common_names: Vec<String>,
    organizations: Vec<String>,
}

/// Returns the subject of a request. A signer must not be able to read another request from
/// the text, so there may be only one block, and every name must be readable.
pub(crate) fn subject(encoded: &str) -> Option<Subject> {
    let pem = BASE64_STANDARD.decode(encoded).ok()?;
    if String::from_utf8_lossy(&pem).matches("-----BEGIN").count() != 1 {
        return None;
    }
    let (_, block) = x509_parser::pem::parse_x509_pem(&pem).ok()?;
    let (_, request) = X509CertificationRequest::from_der(&block.contents).ok()?;
    let subject = &request.certification_request_info.subject;
    let read = |name: &AttributeTypeAndValue<'_>| name.as_str().ok().map(str::to_owned);
    Some(Subject {
        common_names: subject.iter_common_name().map(read).collect::<Option<_>>()?,
        organizations: subject.iter_organization().map(read).collect::<Option<_>>()?,
    })
}
