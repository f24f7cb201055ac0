//! Confines the writes of a node's add-ons to that node.
//!
//! Without this, a node could take over any address through a Service's status, or read any Secret
//! by naming it in a volume that one of its pods mounts.

use isopod_kube_types::core::{
    Node, NodeSelectorOperator, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume,
    PersistentVolumeClaim, PersistentVolumeSpec, Secret, Service, VolumePhase,
};
use isopod_kube_types::{Map, Meta, PartialObject};
use serde_json::Value;

use crate::kinds::{AddressedGateway, LoadBalanced, NodeSettings};
use crate::object::decode;
use crate::{Operation, Refusal, Request, require};

/// The annotation with which the provisioner marks a volume's node.
const VOLUME_NODE_ANNOTATION: &str = "local.path.provisioner/selected-node";
/// The annotation with which the scheduler asks for a claim's volume on a node.
const CLAIM_NODE_ANNOTATION: &str = "volume.kubernetes.io/selected-node";
/// The annotation that lists the nodes with a copy of a group of replicated volumes.
const MEMBERS_ANNOTATION: &str = "isopod.io/members";
/// The label of a Service in `kube-system` that gives the Gateway with this UID its address.
const GATEWAY_UID_LABEL: &str = "isopod.io/gateway-uid";
const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";

/// Checks a write by the add-ons of `node`.
pub fn restrict_addons(request: &Request<'_>, node: &str, object: &Value) -> Result<(), Refusal> {
    let (is_allowed, rule) = match (request.kind, request.operation) {
        ("Service" | "Ingress", _) => {
            (adds_only_own_addresses(request, node, object)?, "add only that node's addresses")
        }
        // The request names no kind for a custom resource.
        ("", _) if decode::<PartialObject>(object)?.kind == "Gateway" => (
            gives_gateway_only_own_addresses(request, node, object)?,
            "add only that node's addresses, or that of the Gateway's Service",
        ),
        ("PersistentVolume", Operation::Delete) => {
            let volume: PersistentVolume = decode(request.old)?;
            let is_released = volume.status.phase == Some(VolumePhase::Released);
            (is_on_node(&volume, node) && is_released, "delete only that node's released volumes")
        }
        ("PersistentVolume", Operation::Update) => (
            resizes_own_volume(request, node, object)?,
            "change only the capacity of that node's volumes",
        ),
        ("PersistentVolume", _) => (
            provisions_own_volume(request, node, &decode(object)?)?,
            "create only local volumes for the claims that wait on that node",
        ),
        ("PersistentVolumeClaim", _) => (
            resizes_own_claim(request, node, object)?,
            "change only the capacity of claims on that node's volumes",
        ),
        ("Secret", _) => (
            updates_own_replica_group(request, node, object)?,
            "change only the records of replicated volumes of which that node has a copy",
        ),
        _ => return Ok(()),
    };
    require(is_allowed, || format!("the add-ons of node {node:?} may {rule}"))
}

fn is_on_node(volume: &PersistentVolume, node: &str) -> bool {
    volume.annotation(VOLUME_NODE_ANNOTATION) == Some(node)
}

fn adds_only_own_addresses(
    request: &Request<'_>,
    node: &str,
    object: &Value,
) -> Result<bool, Refusal> {
    let old: LoadBalanced = decode(request.old)?;
    let new: LoadBalanced = decode(object)?;
    let node: Node = request.get("", node)?.unwrap_or_default();

    // A status update may carry labels and annotations too.
    let keeps_metadata = old.metadata.labels == new.metadata.labels
        && old.metadata.annotations == new.metadata.annotations;

    let is_known = |ip: &str| {
        old.status.load_balancer.ingress.iter().any(|entry| entry.ip == ip)
            || node.status.addresses.iter().any(|own| own.address == ip)
    };
    let mut entries = new.status.load_balancer.ingress.iter();
    Ok(keeps_metadata && entries.all(|entry| entry.hostname.is_empty() && is_known(&entry.ip)))
}

/// The status of a custom resource carries no metadata, so only its addresses need a check.
fn gives_gateway_only_own_addresses(
    request: &Request<'_>,
    node: &str,
    object: &Value,
) -> Result<bool, Refusal> {
    let old: AddressedGateway = decode(request.old)?;
    let new: AddressedGateway = decode(object)?;
    let node: Node = request.get("", node)?.unwrap_or_default();

    let gateway: PartialObject = decode(request.old)?;
    let mut services: Vec<Service> = request.list("kube-system")?;
    services.retain(|service| service.label(GATEWAY_UID_LABEL) == Some(gateway.uid()));

    Ok(new.status.addresses.iter().all(|address| {
        let is_own = node.status.addresses.iter().any(|own| own.address == address.value)
            || services.iter().any(|service| service.spec.cluster_ip == address.value);
        old.status.addresses.contains(address) || address.r#type == "IPAddress" && is_own
    }))
}

fn updates_own_replica_group(
    request: &Request<'_>,
    node: &str,
    object: &Value,
) -> Result<bool, Refusal> {
    let without_data = |object: &Value| {
        let mut secret: Secret = decode(object)?;
        secret.data = Map::new();
        secret.metadata.resource_version.clear();
        Ok::<_, Refusal>(secret)
    };

    let old = without_data(request.old)?;
    let mut members = old.annotation(MEMBERS_ANNOTATION).into_iter().flat_map(|it| it.split(','));
    Ok(members.any(|member| member == node) && old == without_data(object)?)
}

fn resizes_own_volume(request: &Request<'_>, node: &str, object: &Value) -> Result<bool, Refusal> {
    let without_capacity = |object: &Value| {
        let mut volume: PersistentVolume = decode(object)?;
        volume.spec.capacity = Map::new();
        volume.metadata.resource_version.clear();
        Ok::<_, Refusal>(volume)
    };

    let old = without_capacity(request.old)?;
    Ok(is_on_node(&old, node) && old == without_capacity(object)?)
}

fn resizes_own_claim(request: &Request<'_>, node: &str, object: &Value) -> Result<bool, Refusal> {
    let without_capacity = |object: &Value| {
        let mut claim: PersistentVolumeClaim = decode(object)?;
        claim.status.capacity = Map::new();
        claim.metadata.resource_version.clear();
        Ok::<_, Refusal>(claim)
    };

    let old = without_capacity(request.old)?;
    let volume: Option<PersistentVolume> = request.get("", &old.spec.volume_name)?;
    Ok(volume.is_some_and(|volume| is_on_node(&volume, node)) && old == without_capacity(object)?)
}

fn provisions_own_volume(
    request: &Request<'_>,
    node: &str,
    volume: &PersistentVolume,
) -> Result<bool, Refusal> {
    // Every field is named, so that a new volume source does not compile until it is refused here.
    let PersistentVolumeSpec {
        claim_ref: Some(reference),
        node_affinity: Some(affinity),
        host_path: None,
        nfs: None,
        csi: None,
        volume_attributes_class_name: None,
        mount_options,
        other: in_tree_sources,
        local: _,
        access_modes: _,
        capacity: _,
        persistent_volume_reclaim_policy: _,
        storage_class_name: _,
        volume_mode: _,
    } = &volume.spec
    else {
        return Ok(false);
    };
    if !is_on_node(volume, node) || !mount_options.is_empty() || !in_tree_sources.is_empty() {
        return Ok(false);
    }

    let claim: Option<PersistentVolumeClaim> =
        request.get(&reference.namespace, &reference.name)?;
    let is_awaited = claim.is_some_and(|claim| {
        claim.uid() == reference.uid && claim.annotation(CLAIM_NODE_ANNOTATION) == Some(node)
    });

    // A node chooses its own hostname label. With that of another node, its volume would expose
    // any directory there.
    let nodes = request.list::<NodeSettings>("")?;
    let own = nodes.iter().find(|own| own.name() == node);
    let host = own.and_then(|own| own.label(HOSTNAME_LABEL)).unwrap_or(node);
    let mut others = nodes.iter().filter(|other| other.name() != node);
    let is_ambiguous =
        others.any(|other| other.name() == host || other.label(HOSTNAME_LABEL) == Some(host));

    let is_pinned = (affinity.required.as_ref())
        .is_some_and(|selector| selector.node_selector_terms == [hostname_term(host)]);
    Ok(is_awaited && is_pinned && !is_ambiguous)
}

fn hostname_term(host: &str) -> NodeSelectorTerm {
    let requirement = NodeSelectorRequirement {
        key: HOSTNAME_LABEL.into(),
        operator: Some(NodeSelectorOperator::In),
        values: vec![host.into()],
        ..Default::default()
    };
    NodeSelectorTerm { match_expressions: vec![requirement], ..Default::default() }
}
