//! The objects that the controller creates.

use isopod_kube_client::{Client, Resource};
use isopod_kube_types::core::{
    LocalVolumeSource, NodeSelector, NodeSelectorOperator, NodeSelectorRequirement,
    NodeSelectorTerm, PersistentVolume, PersistentVolumeClaim, PersistentVolumeSpec, ReclaimPolicy,
    VolumeNodeAffinity,
};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::storage::{StorageClass, VolumeBindingMode};
use isopod_kube_types::{Kind, Meta};
use serde_json::json;

use crate::group::{NAMESPACE, PRIMARY};
use crate::{CLASS, Group, PROVISIONER, Result};

const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
/// The RBAC group as which the add-ons on every node authenticate.
const ADDONS: &str = "system:isopod-network";
const FIELD_MANAGER: &str = NAMESPACE;
const RBAC: &str = "rbac.authorization.k8s.io";
const RBAC_V1: &str = "rbac.authorization.k8s.io/v1";
const ROLES: Resource = Resource::fixed(RBAC_V1, "Role", "roles", true);
const ROLE_BINDINGS: Resource = Resource::fixed(RBAC_V1, "RoleBinding", "rolebindings", true);

/// Returns the built-in class.
pub fn storage_class() -> StorageClass {
    StorageClass {
        metadata: ObjectMeta::named("", CLASS),
        provisioner: PROVISIONER.into(),
        allow_volume_expansion: Some(true),
        volume_binding_mode: Some(VolumeBindingMode::WaitForFirstConsumer),
        reclaim_policy: Some(ReclaimPolicy::Delete),
        ..StorageClass::default()
    }
}

/// Creates the namespace of the records, and lets the nodes use them.
pub(super) async fn create_namespace(client: &Client) -> Result<()> {
    let metadata = json!({"namespace": NAMESPACE, "name": ADDONS});
    let verbs = ["get", "list", "watch", "update"];
    let namespace =
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}});
    let role = json!({"apiVersion": RBAC_V1, "kind": "Role", "metadata": metadata,
        "rules": [{"apiGroups": [""], "resources": ["secrets"], "verbs": verbs}]});
    let binding = json!({"apiVersion": RBAC_V1, "kind": "RoleBinding", "metadata": metadata,
        "roleRef": {"apiGroup": RBAC, "kind": "Role", "name": ADDONS},
        "subjects": [{"apiGroup": RBAC, "kind": "Group", "name": ADDONS}]});

    client.apply(&Resource::NAMESPACES, &namespace, FIELD_MANAGER).await?;
    client.apply(&ROLES, &role, FIELD_MANAGER).await?;
    client.apply(&ROLE_BINDINGS, &binding, FIELD_MANAGER).await?;
    Ok(())
}

pub(super) fn is_own(volume: &PersistentVolume) -> bool {
    volume.annotation(PROVISIONED_BY) == Some(PROVISIONER)
}

pub(super) fn volume_name(claim: &PersistentVolumeClaim) -> String {
    format!("pvc-{}", claim.uid())
}

/// Returns a claim's volume: a local one, on whichever node has the group's label.
pub(super) fn volume(
    group: &Group,
    claim: &PersistentVolumeClaim,
    class: &StorageClass,
) -> PersistentVolume {
    let is_primary = NodeSelectorRequirement {
        key: group.primary_label(),
        operator: Some(NodeSelectorOperator::In),
        values: vec![PRIMARY.into()],
        ..Default::default()
    };
    let term = NodeSelectorTerm { match_expressions: vec![is_primary], ..Default::default() };
    let nodes = NodeSelector { node_selector_terms: vec![term], ..Default::default() };
    let affinity = VolumeNodeAffinity { required: Some(Box::new(nodes)), ..Default::default() };

    let mut metadata = ObjectMeta::named("", &volume_name(claim));
    metadata.annotations.insert(PROVISIONED_BY, PROVISIONER);
    let path = group.volume_path(&metadata.name).to_string_lossy().into();
    let spec = PersistentVolumeSpec {
        capacity: claim.spec.resources.requests.clone(),
        access_modes: claim.spec.access_modes.clone(),
        local: Some(Box::new(LocalVolumeSource { path, ..Default::default() })),
        storage_class_name: class.name().into(),
        persistent_volume_reclaim_policy: class.reclaim_policy.clone(),
        node_affinity: Some(Box::new(affinity)),
        claim_ref: Some(Box::new(claim.reference())),
        ..Default::default()
    };
    PersistentVolume { metadata, spec, ..PersistentVolume::default() }
}
