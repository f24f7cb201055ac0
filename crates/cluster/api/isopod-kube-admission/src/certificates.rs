//! The plugins that guard CertificateSigningRequests and ClusterTrustBundles.

use isopod_kube_types::Kind;
use isopod_kube_types::certificates::{CertificateSigningRequest as Csr, ClusterTrustBundle};
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509CertificationRequest};

use crate::object::{Candidate, decode};
use crate::{Request, Verdict, forbid, require};

const CLIENT_SIGNER: &str = "kubernetes.io/kube-apiserver-client";

/// CertificateApproval: approving takes the `approve` verb on the signer.
pub(crate) fn check_approval(request: &Request<'_>, _: &Candidate<'_>) -> Verdict {
    if !request.updates(Csr::KIND, "approval") {
        return Ok(());
    }
    check_signer(request, &decode(request.old)?, "approve")
}

/// CertificateSigning: setting the certificate or the conditions takes the `sign` verb.
pub(crate) fn check_signing(request: &Request<'_>, object: &Candidate<'_>) -> Verdict {
    if !request.updates(Csr::KIND, "status") {
        return Ok(());
    }

    let old: Csr = decode(request.old)?;
    let new: Csr = decode(object.json)?;
    if new.status == old.status { Ok(()) } else { check_signer(request, &old, "sign") }
}

/// CertificateSubjectRestriction: no client certificate may be requested for `system:masters`.
pub(crate) fn check_subject(request: &Request<'_>, object: &Candidate<'_>) -> Verdict {
    if !request.creates(Csr::KIND) {
        return Ok(());
    }
    let spec = decode::<Csr>(object.json)?.spec;
    if spec.signer_name != CLIENT_SIGNER {
        return Ok(());
    }

    let Some(subject) = subject(&spec.request.0) else {
        return forbid("failed to parse CSR: not a CERTIFICATE REQUEST in PEM format");
    };
    require(subject.organizations.iter().all(|group| group != "system:masters"), || {
        format!("use of {CLIENT_SIGNER} signer with system:masters group is not allowed")
    })
}

/// ClusterTrustBundleAttest: writing a signer's bundle takes the `attest` verb.
pub(crate) fn check_attestation(request: &Request<'_>, object: &Candidate<'_>) -> Verdict {
    if !request.writes(ClusterTrustBundle::KIND) {
        return Ok(());
    }
    let mut old: ClusterTrustBundle = decode(request.old)?;
    let new: ClusterTrustBundle = decode(object.json)?;
    let signer = &new.spec.signer_name;

    // The garbage collector changes these two, and attests for no signer.
    old.metadata.finalizers.clone_from(&new.metadata.finalizers);
    old.metadata.owner_references.clone_from(&new.metadata.owner_references);
    require(signer.is_empty() || old == new || may_use_signer(request, "attest", signer), || {
        format!("user not permitted to attest for signerName {signer:?}")
    })
}

/// Returns whether the user has a permission on a signer, or on all signers of its domain.
pub(crate) fn may_use_signer(request: &Request<'_>, verb: &str, signer: &str) -> bool {
    let wildcard = format!("{}/*", signer.split('/').next().unwrap_or_default());
    let may = |name: &str| request.context.is_allowed(verb, "certificates.k8s.io", "signers", name);
    may(signer) || may(&wildcard)
}

fn check_signer(request: &Request<'_>, stored: &Csr, verb: &str) -> Verdict {
    let signer = &stored.spec.signer_name;
    require(may_use_signer(request, verb, signer), || {
        format!("user not permitted to {verb} requests with signerName {signer:?}")
    })
}

/// The names in a certificate request.
pub(crate) struct Subject {
    pub(crate) common_names: Vec<String>,
    organizations: Vec<String>,
}

/// Returns the subject of a request. A signer must not be able to read another request from
/// the text, so there may be only one block, and every name must be readable.
pub(crate) fn subject(pem: &[u8]) -> Option<Subject> {
    if String::from_utf8_lossy(pem).matches("-----BEGIN").count() != 1 {
        return None;
    }

    let (_, block) = x509_parser::pem::parse_x509_pem(pem).ok()?;
    let (_, request) = X509CertificationRequest::from_der(&block.contents).ok()?;
    let subject = &request.certification_request_info.subject;
    let read = |name: &AttributeTypeAndValue<'_>| name.as_str().ok().map(str::to_owned);
    Some(Subject {
        common_names: subject.iter_common_name().map(read).collect::<Option<_>>()?,
        organizations: subject.iter_organization().map(read).collect::<Option<_>>()?,
    })
}
