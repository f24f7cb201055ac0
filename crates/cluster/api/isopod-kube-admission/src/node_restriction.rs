//! NodeRestriction: a kubelet writes only its own objects, and only the fields that are its own.
//!
//! The rules and messages follow Kubernetes' `plugin/pkg/admission/noderestriction`.

use std::collections::BTreeSet;

use isopod_kube_types::authentication::TokenRequest;
use isopod_kube_types::certificates::CertificateSigningRequest;
use isopod_kube_types::core::{PersistentVolume, PersistentVolumeClaim, Pod, Volume};
use isopod_kube_types::storage::CSIDriver;
use isopod_kube_types::{Conditions, Map, Meta};
use serde_json::Value;

use crate::kinds::{BoundPod, NodeSettings, ResourceSlice};
use crate::object::{Draft, decode, metadata};
use crate::pods::{MIRROR_ANNOTATION, is_mirror, projections};
use crate::{
    Operation, Refusal, Request, Verdict, certificates, forbid, pod_certificates, require,
};

/// The labels in Kubernetes' own namespaces that a kubelet may set.
const KUBELET_LABELS: [&str; 10] = [
    "kubernetes.io/hostname",
    "kubernetes.io/os",
    "kubernetes.io/arch",
    "beta.kubernetes.io/os",
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/instance-type",
    "topology.kubernetes.io/zone",
    "topology.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
    "failure-domain.beta.kubernetes.io/region",
];
/// The signers of a kubelet's own certificates.
const KUBELET_SIGNERS: [&str; 2] =
    ["kubernetes.io/kubelet-serving", "kubernetes.io/kube-apiserver-client-kubelet"];

/// Checks a write by a kubelet.
pub(crate) fn check(request: &Request<'_>, draft: &mut Draft<'_>) -> Verdict {
    let Some(node) = request.node else { return Ok(()) };
    require(!node.is_empty(), || "could not determine node from user \"system:node:\"")?;

    // Ownership is read from the stored object, and from the request only on creation.
    let object = &*draft.json();
    let current = if request.old.is_null() { object } else { request.old };
    let is_creation = request.operation == Operation::Create;

    match (request.kind, request.subresource) {
        ("Pod", "") if is_creation => check_mirror_pod(request, node, object),
        ("Pod", "") if request.operation == Operation::Delete => {
            require(decode::<BoundPod>(request.old)?.spec.node_name == node, || {
                format!("node {node:?} can only delete pods with spec.nodeName set to itself")
            })
        }
        ("Pod", "") => forbid(format!(
            "unexpected operation \"UPDATE\", node {node:?} can only create and delete mirror pods"
        )),
        ("Pod", "status") => check_pod_status(node, &decode(request.old)?, &decode(object)?),
        ("Pod", "eviction") => check_eviction(request, node, object),
        ("Pod", other) => forbid(format!(
            "unexpected pod subresource {other:?}, only 'status' and 'eviction' are allowed"
        )),
        ("Node", _) => check_node(request, node, object),
        ("PersistentVolumeClaim", "status") => check_claim_status(request, node, object),
        ("PersistentVolumeClaim", _) => forbid("may only update PVC status"),
        ("ServiceAccount", "token") => check_token(request, node, &decode(object)?),
        ("Lease", _) if request.namespace != "kube-node-lease" => {
            forbid("can only access leases in the \"kube-node-lease\" system namespace")
        }
        ("Lease", _) => require(
            metadata(current)?.name == node,
            || "can only access node lease with the same name as the requesting node",
        ),
        ("CSINode", _) => require(
            metadata(current)?.name == node,
            || "can only access CSINode with the same name as the requesting node",
        ),
        ("ResourceSlice", _) => require(
            decode::<ResourceSlice>(current)?.spec.node_name == node,
            || "can only access ResourceSlice with the same NodeName as the requesting node",
        ),
        ("CertificateSigningRequest", "") if is_creation => check_csr(node, &decode(object)?),
        ("PodCertificateRequest", _) => pod_certificates::check_node(request, node, object),
        _ => Ok(()),
    }
}

fn check_mirror_pod(request: &Request<'_>, node: &str, object: &Value) -> Verdict {
    let pod: Pod = decode(object)?;
    let needs =
        |part: &str| format!("node {node:?} can only create pods with {part} set to itself");
    require(is_mirror(&pod), || {
        format!(
            "pod does not have {MIRROR_ANNOTATION:?} annotation, node {node:?} can only create mirror pods"
        )
    })?;
    require(pod.spec.node_name == node, || needs("spec.nodeName"))?;

    // The node is the pod's only owner and its controller, so that no workload adopts the pod.
    let owner = match &pod.metadata.owner_references[..] {
        [owner] if owner.api_version == "v1" && owner.kind == "Node" && owner.name == node => owner,
        [] | [_] => return forbid(needs("an owner reference")),
        _ => return forbid(needs("a single owner reference")),
    };
    require(owner.controller == Some(true), || needs("a controller owner reference"))?;
    require(owner.block_owner_deletion != Some(true), || {
        format!("node {node:?} must not set blockOwnerDeletion on an owner reference")
    })?;

    let stored: NodeSettings =
        request.get("", node)?.ok_or_else(|| Refusal::NotFound("nodes", node.into()))?;
    require(owner.uid == stored.uid(), || {
        format!("node {node} UID mismatch: expected {} got {}", owner.uid, stored.uid())
    })?;

    // A node could otherwise give itself access to an object by naming it in a pod.
    match request.context.referenced_resource(object).or_else(|| indirect_reference(&pod)) {
        Some(resource) => {
            forbid(format!("node {node:?} can not create pods that reference {resource}"))
        }
        None => Ok(()),
    }
}

/// Returns a resource that a pod uses without naming one of its objects in its namespace. These are
/// the remaining cases of Kubernetes' `HasAPIObjectReference`.
fn indirect_reference(pod: &Pod) -> Option<&'static str> {
    if !pod.spec.resource_claims.is_empty() {
        return Some("resourceclaims");
    }

    pod.spec.volumes.iter().find_map(|volume| {
        let sources = projections(volume);
        if volume.csi.is_some() {
            Some("csidrivers (via CSI volumes)")
        } else if volume.other.iter().any(|(source, _)| source == "glusterfs") {
            Some("endpoints (via glusterFS volumes)")
        } else if sources.iter().any(|source| source.service_account_token.is_some()) {
            Some("serviceaccounts")
        } else if sources.iter().any(|source| source.cluster_trust_bundle.is_some()) {
            Some("clustertrustbundles")
        } else if sources.iter().any(|source| source.pod_certificate.is_some()) {
            Some("podcertificates")
        } else {
            None
        }
    })
}

fn check_pod_status(node: &str, old: &BoundPod, new: &BoundPod) -> Verdict {
    require(old.spec.node_name == node, || {
        format!(
            "node {node:?} can only update pod status for pods with spec.nodeName set to itself"
        )
    })?;

    // With labels, a node could draw the traffic of any Service to its pod.
    require(old.metadata.labels == new.metadata.labels, || {
        format!("node {node:?} cannot update labels through pod status")
    })?;

    // A node may read the claims that these name. The misspelling is Kubernetes'.
    require(old.status.claims == new.status.claims, || {
        format!("node {node:?} cannot update resource claim statues")
    })?;
    require(old.status.extended_claim == new.status.extended_claim, || {
        format!("node {node:?} cannot update extended resource claim status")
    })
}

fn check_eviction(request: &Request<'_>, node: &str, eviction: &Value) -> Verdict {
    // The pod in the URL is the one that will be deleted, whichever the body names.
    let name = match request.name {
        "" => metadata(eviction)?.name,
        name => name.to_owned(),
    };

    let pod: Option<BoundPod> = request.get(request.namespace, &name)?;
    let pod = pod.ok_or(Refusal::NotFound("pods", name))?;
    require(pod.spec.node_name == node, || {
        format!("node {node} can only evict pods with spec.nodeName set to itself")
    })
}

fn check_node(request: &Request<'_>, node: &str, object: &Value) -> Verdict {
    let old: NodeSettings = decode(request.old)?;
    let new: NodeSettings = decode(object)?;
    let may_not = |action: &str| format!("node {node:?} is not allowed to {action}");

    let target = if request.old.is_null() { new.name() } else { old.name() };
    require(target == node, || may_not(&format!("modify node {target:?}")))?;
    if request.operation == Operation::Delete {
        return Ok(());
    }

    let source = &new.spec.config_source;
    require(source.is_null() || *source == old.spec.config_source, || {
        may_not("update configSource to a new non-nil configSource")
    })?;

    let reserved = changed_reserved_labels(&old.metadata.labels, &new.metadata.labels);
    if request.operation == Operation::Create {
        return require(reserved.is_empty(), || {
            may_not(&format!("set the following labels: {reserved}"))
        });
    }

    // A node could attract pods by dropping a taint, or have itself deleted by taking an owner.
    require(new.spec.taints == old.spec.taints, || may_not("modify taints"))?;
    require(new.metadata.owner_references == old.metadata.owner_references, || {
        may_not("modify ownerReferences")
    })?;
    require(reserved.is_empty(), || format!("is not allowed to modify labels: {reserved}"))
}

/// Lists the reserved labels that were added, changed or removed.
fn changed_reserved_labels(old: &Map, new: &Map) -> String {
    let changed = old.keys().chain(new.keys()).filter(|key| old.get(key) != new.get(key));
    let reserved = BTreeSet::from_iter(changed.filter(|key| is_reserved(key)));
    Vec::from_iter(reserved).join(", ")
}

/// Returns whether a label could attract workloads that the administrator meant for other nodes.
fn is_reserved(label: &str) -> bool {
    let domain = label.split_once('/').map_or("", |(domain, _)| domain);
    let is_in = |parent: &str| {
        domain.strip_suffix(parent).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    };

    let is_kubelets = KUBELET_LABELS.contains(&label)
        || is_in("kubelet.kubernetes.io")
        || is_in("node.kubernetes.io");
    (is_in("kubernetes.io") || is_in("k8s.io")) && !is_kubelets
}

/// Admits only the fields in which a kubelet reports the expansion of a volume.
fn check_claim_status(request: &Request<'_>, node: &str, object: &Value) -> Verdict {
    let fixed_part = |object: &Value| {
        let mut claim: PersistentVolumeClaim = decode(object)?;
        claim.metadata.resource_version.clear();
        claim.status.capacity = Map::new();
        claim.status.conditions = Conditions::default();
        claim.status.allocated_resources = Map::new();
        claim.status.allocated_resource_statuses = Map::new();
        Ok::<_, Refusal>(claim)
    };

    require(fixed_part(object)? == fixed_part(request.old)?, || {
        format!(
            "node {node:?} is not allowed to update fields other than status.quantity and status.conditions"
        )
    })
}

fn check_csr(node: &str, csr: &CertificateSigningRequest) -> Verdict {
    if !KUBELET_SIGNERS.contains(&csr.spec.signer_name.as_str()) {
        return Ok(());
    }

    let own = format!("system:node:{node}");
    let subject = certificates::subject(&csr.spec.request.0);
    require(subject.is_some_and(|subject| subject.common_names == [own.as_str()]), || {
        format!("can only create a node CSR with CN={own}")
    })
}

fn check_token(request: &Request<'_>, node: &str, token: &TokenRequest) -> Verdict {
    // The token must be bound to a pod of this node. The issuer compares the UID.
    let reference = match &token.spec.bound_object_ref {
        Some(bound)
            if bound.api_version == "v1" && bound.kind == "Pod" && !bound.name.is_empty() =>
        {
            bound
        }
        _ => return forbid("node requested token not bound to a pod"),
    };
    require(!reference.uid.is_empty(), || "node requested token with a pod binding without a uid")?;

    let pod: Option<Pod> = request.get(request.namespace, &reference.name)?;
    let pod = pod.ok_or_else(|| Refusal::NotFound("pods", reference.name.clone()))?;
    require(
        pod.spec.node_name == node,
        || "node requested token bound to a pod scheduled on a different node",
    )?;

    // The audience must be one that the pod asks for, or one that a role grants the node.
    let audience = match &token.spec.audiences[..] {
        [] => "",
        [audience] => audience.as_str(),
        _ => return forbid("node may only request 0 or 1 audiences"),
    };
    for volume in &pod.spec.volumes {
        if needs_audience(request, &pod, volume, audience)? {
            return Ok(());
        }
    }
    let verb = "request-serviceaccounts-token-audience";
    require(request.context.is_allowed_in_namespace(verb, "", audience, request.name), || {
        format!("system:node:{node} is not authorized to request tokens for audience {audience:?}")
    })
}

/// Returns whether a volume projects a token for an audience, or its CSI driver asks for one.
fn needs_audience(
    request: &Request<'_>,
    pod: &Pod,
    volume: &Volume,
    audience: &str,
) -> Result<bool, Refusal> {
    let mut tokens =
        projections(volume).iter().filter_map(|source| source.service_account_token.as_ref());
    if tokens.any(|token| token.audience == audience) {
        return Ok(true);
    }

    let Some(name) = csi_driver(request, pod, volume)? else { return Ok(false) };
    let driver: CSIDriver = request.get("", &name)?.unwrap_or_default();
    Ok(driver.spec.token_requests.iter().any(|token| token.audience == audience))
}

/// Returns the name of the CSI driver of an inline volume, or of the volume behind a claim.
fn csi_driver(
    request: &Request<'_>,
    pod: &Pod,
    volume: &Volume,
) -> Result<Option<String>, Refusal> {
    let claim_name = match volume {
        Volume { csi: Some(csi), .. } => return Ok(Some(csi.driver.clone())),
        Volume { persistent_volume_claim: Some(source), .. } => source.claim_name.clone(),
        Volume { ephemeral: Some(_), .. } => format!("{}-{}", pod.name(), volume.name),
        _ => return Ok(None),
    };

    let claim: Option<PersistentVolumeClaim> = request.get(request.namespace, &claim_name)?;
    let Some(claim) = claim else { return Ok(None) };
    let bound: Option<PersistentVolume> = request.get("", &claim.spec.volume_name)?;
    Ok(bound.and_then(|bound| bound.spec.csi).map(|csi| csi.driver))
}
