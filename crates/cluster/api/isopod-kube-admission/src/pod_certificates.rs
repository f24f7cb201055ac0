//! The permissions to make a PodCertificateRequest and to answer one.

use isopod_kube_schema::FieldPath;
use isopod_kube_types::certificates::{PodCertificateRequest, PodCertificateRequestSpec};
use isopod_kube_types::core::Pod;
use isopod_kube_types::{Kind, Meta};
use serde_json::Value;

use crate::certificates::may_use_signer;
use crate::object::{decode, metadata};
use crate::pods::{is_mirror, projections};
use crate::{Operation, Refusal, Request, Stored, Verdict, require};

/// Requires the `sign` verb on the signer for any change of the status.
pub(crate) fn check_signing(request: &Request<'_>, object: &Value) -> Verdict {
    if !request.updates(PodCertificateRequest::KIND, "status") {
        return Ok(());
    }

    let old: PodCertificateRequest = decode(request.old)?;
    let new: PodCertificateRequest = decode(object)?;
    let signer = &old.spec.signer_name;
    if new.status == old.status || may_use_signer(request, "sign", signer) {
        return Ok(());
    }

    let user = request.context.user_name();
    let detail = format!("User {user:?} is not permitted to \"sign\" for signer {signer:?}");
    Err(Refusal::Invalid(vec![FieldPath::new("spec.signerName").forbidden(detail)]))
}

/// NodeRestriction's rules. A signer trusts each name and UID in a request, so all must be true.
pub(crate) fn check_node(request: &Request<'_>, node: &str, object: &Value) -> Verdict {
    require(request.operation == Operation::Create, || {
        let operation = format!("{:?}", request.operation);
        format!("unexpected operation {}", operation.to_uppercase())
    })?;
    let spec = decode::<PodCertificateRequest>(object)?.spec;
    let PodCertificateRequestSpec { node_name, node_uid, pod_uid, .. } = &spec;
    let path = format!("{}/{}", request.namespace, spec.pod_name);
    let subject = format!("PodCertificateRequest for pod {path:?}");

    require(node_name == node, || {
        format!(
            "PodCertificateRequest.Spec.NodeName={node_name:?}, which is not the requesting node {node:?}"
        )
    })?;
    let stored = named(request, "Node", "node", "", node)?;
    let uid = metadata(&stored)?.uid;
    require(uid == *node_uid, || {
        format!(
            "{subject} names node UID {node_uid:?}, inconsistent with the running node ({uid:?})"
        )
    })?;

    let stored = named(request, "Pod", "pod", request.namespace, &spec.pod_name)?;
    let pod: Pod = decode(&stored)?;
    let uid = pod.uid();
    require(uid == pod_uid, || {
        format!("{subject} contains pod UID ({pod_uid:?}) which differs from running pod {uid:?}")
    })?;
    require(pod.spec.node_name == node, || {
        format!("pod {path:?} is not running on node {node:?} named in the PodCertificateRequest")
    })?;
    require(!is_mirror(&pod), || format!("pod {path:?} is a mirror pod"))?;

    check_account(request, &spec, &pod, &subject)?;
    require(may_ask_signer(request, &spec, &pod), || {
        let signer = &spec.signer_name;
        format!(
            "pod {path:?} does not mount a podCertificate projected volume for signer {signer:?}"
        )
    })
}

fn check_account(
    request: &Request<'_>,
    spec: &PodCertificateRequestSpec,
    pod: &Pod,
    subject: &str,
) -> Verdict {
    let claimed = &spec.service_account_name;
    let name = &pod.spec.service_account_name;
    require(claimed == name, || {
        format!(
            "{subject} contains serviceAccountName ({claimed:?}) that differs from running pod ({name:?})"
        )
    })?;

    let stored = named(request, "ServiceAccount", "service account", request.namespace, name)?;
    let claimed = &spec.service_account_uid;
    let uid = metadata(&stored)?.uid;
    require(*claimed == uid, || {
        format!(
            "{subject} names service account UID {claimed:?}, which differs from the running service account ({uid:?})"
        )
    })
}

/// Returns whether the pod projects a certificate of the signer, or a role grants it to the node.
fn may_ask_signer(request: &Request<'_>, spec: &PodCertificateRequestSpec, pod: &Pod) -> bool {
    let sources = pod.spec.volumes.iter().flat_map(projections);
    let mut certificates = sources.filter_map(|source| source.pod_certificate.as_ref());
    if certificates.any(|certificate| certificate.signer_name == spec.signer_name) {
        return true;
    }

    // In a role, a slash would begin a subresource.
    request.context.is_allowed_in_namespace(
        "request-serviceaccounts-podcertificate-signer",
        "certificates.k8s.io",
        &spec.signer_name.replace('/', ":"),
        &spec.service_account_name,
    )
}

/// Returns an object that a request names. `noun` is its kind in a message.
fn named<'a>(
    request: &Request<'a>,
    kind: &str,
    noun: &str,
    namespace: &str,
    name: &str,
) -> Result<Stored<'a>, Refusal> {
    request.context.get(kind, namespace, name).ok_or_else(|| {
        let path = if namespace.is_empty() { name.into() } else { format!("{namespace}/{name}") };
        Refusal::Forbidden(format!(
            "while retrieving {noun} {path:?} named in the PodCertificateRequest: {} {name:?} not found",
            kind.to_lowercase()
        ))
    })
}
