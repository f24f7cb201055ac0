//! NodeRestriction: a kubelet writes only its own objects, and only the fields that are its own.

use serde_json::Value;

use crate::{
    Operation, Refusal, Request, Verdict, certificates, forbid, items, members, name, text,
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

pub(crate) fn check(request: &Request<'_>, object: &mut Value) -> Verdict {
    let Some(node) = request.node else { return Ok(()) };
    require(!node.is_empty(), "could not determine node from user \"system:node:\"")?;
    let object = &*object;
    let current = if request.old.is_null() { object } else { request.old };
    match (request.kind, request.subresource) {
        ("Pod", "") if request.operation == Operation::Create => {
            check_mirror_pod(request, node, object)
        }
        ("Pod", subresource) => check_pod(request, node, subresource, object),
        ("Node", _) => check_node(request, node, object),
        ("PersistentVolumeClaim", "status") => check_claim_status(request, node, object),
        ("PersistentVolumeClaim", _) => forbid("may only update PVC status"),
        ("ServiceAccount", "token") => check_token(request, node, &object["spec"]),
        ("Lease", _) if request.namespace != "kube-node-lease" => {
            forbid("can only access leases in the \"kube-node-lease\" system namespace")
        }
        ("Lease", _) => require(
            name(current) == node,
            "can only access node lease with the same name as the requesting node",
        ),
        ("CSINode", _) => require(
            name(current) == node,
            "can only access CSINode with the same name as the requesting node",
        ),
        ("ResourceSlice", _) => require(
            current["spec"]["nodeName"] == node,
            "can only access ResourceSlice with the same NodeName as the requesting node",
        ),
        ("CertificateSigningRequest", "") if request.operation == Operation::Create => {
            let signer = text(&object["spec"]["signerName"]);
            let is_for_kubelet = matches!(
                signer,
                "kubernetes.io/kubelet-serving" | "kubernetes.io/kube-apiserver-client-kubelet"
            );
            let own = format!("system:node:{node}");
            let subject = certificates::subject(text(&object["spec"]["request"]));
            let is_own = subject.is_some_and(|subject| subject.common_names == [own.as_str()]);
            require(!is_for_kubelet || is_own, format!("can only create a node CSR with CN={own}"))
        }
        _ => Ok(()),
    }
}

fn require(condition: bool, cause: impl Into<String>) -> Verdict {
    if condition { Ok(()) } else { forbid(cause) }
}

fn check_mirror_pod(request: &Request<'_>, node: &str, pod: &Value) -> Verdict {
    const MIRROR: &str = "kubernetes.io/config.mirror";
    require(
        !pod["metadata"]["annotations"][MIRROR].is_null(),
        format!(
            "pod does not have {MIRROR:?} annotation, node {node:?} can only create mirror pods"
        ),
    )?;
    let with = |what: &str| format!("node {node:?} can only create pods with {what} set to itself");
    require(pod["spec"]["nodeName"] == node, with("spec.nodeName"))?;
    let owner = match items(&pod["metadata"]["ownerReferences"]) {
        [owner]
            if owner["apiVersion"] == "v1" && owner["kind"] == "Node" && owner["name"] == node =>
        {
            owner
        }
        [] | [_] => return forbid(with("an owner reference")),
        _ => return forbid(with("a single owner reference")),
    };
    require(owner["controller"] == true, with("a controller owner reference"))?;
    require(
        owner["blockOwnerDeletion"] != true,
        format!("node {node:?} must not set blockOwnerDeletion on an owner reference"),
    )?;
    let stored = request
        .context
        .get("Node", "", node)
        .ok_or_else(|| Refusal::NotFound("nodes", node.into()))?;
    let given = text(&owner["uid"]);
    let uid = text(&stored["metadata"]["uid"]);
    require(given == uid, format!("node {node} UID mismatch: expected {given} got {uid}"))?;
    let mut sources = items(&pod["spec"]["volumes"])
        .iter()
        .flat_map(|volume| items(&volume["projected"]["sources"]));
    let token =
        sources.any(|source| !source["serviceAccountToken"].is_null()).then_some("serviceaccounts");
    match request.context.referenced_resource(pod).or(token) {
        Some(resource) => {
            forbid(format!("node {node:?} can not create pods that reference {resource}"))
        }
        None => Ok(()),
    }
}

fn check_pod(request: &Request<'_>, node: &str, subresource: &str, new: &Value) -> Verdict {
    let old = request.old;
    match subresource {
        "" if request.operation == Operation::Delete => require(
            old["spec"]["nodeName"] == node,
            format!("node {node:?} can only delete pods with spec.nodeName set to itself"),
        ),
        "" => forbid(format!(
            "unexpected operation \"UPDATE\", node {node:?} can only create and delete mirror pods"
        )),
        "status" => {
            require(
                old["spec"]["nodeName"] == node,
                format!(
                    "node {node:?} can only update pod status for pods with spec.nodeName set to itself"
                ),
            )?;
            require(
                old["metadata"]["labels"] == new["metadata"]["labels"],
                format!("node {node:?} cannot update labels through pod status"),
            )?;
            require(
                old["status"]["resourceClaimStatuses"] == new["status"]["resourceClaimStatuses"],
                format!("node {node:?} cannot update resource claim statues"),
            )
        }
        "eviction" => {
            let pod = request.context.get("Pod", request.namespace, name(new));
            let pod = pod.ok_or_else(|| Refusal::NotFound("pods", name(new).into()))?;
            require(
                pod["spec"]["nodeName"] == node,
                format!("node {node} can only evict pods with spec.nodeName set to itself"),
            )
        }
        other => forbid(format!(
            "unexpected pod subresource {other:?}, only 'status' and 'eviction' are allowed"
        )),
    }
}

fn check_node(request: &Request<'_>, node: &str, new: &Value) -> Verdict {
    let old = request.old;
    let target = name(if old.is_null() { new } else { old });
    let may_not = |action: &str| format!("node {node:?} is not allowed to {action}");
    require(target == node, may_not(&format!("modify node {target:?}")))?;
    if request.operation == Operation::Delete {
        return Ok(());
    }
    let source = &new["spec"]["configSource"];
    require(
        source.is_null() || *source == old["spec"]["configSource"],
        may_not("update configSource to a new non-nil configSource"),
    )?;
    let [before, after] = [old, new].map(|object| &object["metadata"]["labels"]);
    let labels = members(before).chain(members(after)).map(|(key, _)| key.as_str());
    let reserved: std::collections::BTreeSet<_> =
        labels.filter(|key| before[*key] != after[*key] && is_reserved(key)).collect();
    let reserved = Vec::from_iter(reserved).join(", ");
    if request.operation == Operation::Create {
        return require(
            reserved.is_empty(),
            may_not(&format!("set the following labels: {reserved}")),
        );
    }
    require(new["spec"]["taints"] == old["spec"]["taints"], may_not("modify taints"))?;
    require(
        new["metadata"]["ownerReferences"] == old["metadata"]["ownerReferences"],
        may_not("modify ownerReferences"),
    )?;
    require(reserved.is_empty(), format!("is not allowed to modify labels: {reserved}"))
}

/// Whether a label could attract workloads that the administrator meant for other nodes.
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

fn check_claim_status(request: &Request<'_>, node: &str, new: &Value) -> Verdict {
    let fixed = |claim: &Value| {
        let mut claim = claim.clone();
        for (parent, fields) in [
            ("metadata", &["resourceVersion", "managedFields"][..]),
            (
                "status",
                &["capacity", "conditions", "allocatedResources", "allocatedResourceStatuses"],
            ),
        ] {
            fields.iter().for_each(|field| claim[parent][field] = Value::Null);
        }
        claim
    };
    require(
        fixed(new) == fixed(request.old),
        format!(
            "node {node:?} is not allowed to update fields other than status.quantity and status.conditions"
        ),
    )
}

fn check_token(request: &Request<'_>, node: &str, spec: &Value) -> Verdict {
    let reference = &spec["boundObjectRef"];
    let pod_name = text(&reference["name"]);
    let uid = text(&reference["uid"]);
    let is_pod =
        reference["apiVersion"] == "v1" && reference["kind"] == "Pod" && !pod_name.is_empty();
    require(is_pod, "node requested token not bound to a pod")?;
    require(!uid.is_empty(), "node requested token with a pod binding without a uid")?;
    let pod = request.context.get("Pod", request.namespace, pod_name);
    let pod = pod.ok_or_else(|| Refusal::NotFound("pods", pod_name.into()))?;
    require(
        pod["spec"]["nodeName"] == node,
        "node requested token bound to a pod scheduled on a different node",
    )?;
    let audience = match items(&spec["audiences"]) {
        [] => "",
        [audience] => text(audience),
        _ => return forbid("node may only request 0 or 1 audiences"),
    };
    let is_allowed = items(&pod["spec"]["volumes"])
        .iter()
        .any(|volume| needs_audience(request, &pod, volume, audience))
        || request.context.is_allowed(
            "request-serviceaccounts-token-audience",
            "",
            audience,
            request.name,
        );
    require(
        is_allowed,
        format!(
            "audience {audience:?} not found in pod spec volume, system:node:{node} is not authorized to request tokens for this audience"
        ),
    )
}

/// Whether a volume projects a token for an audience, or its CSI driver asks for one.
fn needs_audience(request: &Request<'_>, pod: &Value, volume: &Value, audience: &str) -> bool {
    let driver_requests = || {
        let get = |kind, namespace, name: &str| request.context.get(kind, namespace, name);
        let driver = match volume["csi"]["driver"].as_str() {
            Some(driver) => driver.to_owned(),
            None => {
                let generated = volume
                    .get("ephemeral")
                    .map(|_| format!("{}-{}", name(pod), text(&volume["name"])));
                let claim = volume["persistentVolumeClaim"]["claimName"]
                    .as_str()
                    .or(generated.as_deref())?;
                let claim = get("PersistentVolumeClaim", request.namespace, claim)?;
                let bound = get("PersistentVolume", "", text(&claim["spec"]["volumeName"]))?;
                text(&bound["spec"]["csi"]["driver"]).to_owned()
            }
        };
        Some(items(&get("CSIDriver", "", &driver)?["spec"]["tokenRequests"]).to_vec())
    };
    let requested = driver_requests().unwrap_or_default();
    let projected = items(&volume["projected"]["sources"])
        .iter()
        .filter_map(|source| source.get("serviceAccountToken"));
    projected.chain(&requested).any(|token| text(&token["audience"]) == audience)
}
