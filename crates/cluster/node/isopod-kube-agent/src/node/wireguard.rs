//! The node's WireGuard key, whose public half the other nodes read from the Node.

use isopod_kube_client::{Error, Patch, Resource};
use isopod_kube_network::wireguard::KEY_ANNOTATION;
use isopod_kube_types::core::Node;
use serde_json::json;

use crate::agent::Agent;

/// Returns the public key as it is published, or `None` with another backend.
pub(super) fn public_key(agent: &Agent) -> std::io::Result<Option<String>> {
    let key = agent.options.wireguard.then(isopod_kube_overlay::wireguard::ensure_key);
    Ok(key.transpose()?.map(isopod_base::hex::encode))
}

/// Sets or removes the annotation, and returns whether that changed the Node.
pub(super) async fn publish(agent: &Agent, node: &Node, key: Option<&str>) -> Result<bool, Error> {
    let published = node.metadata.annotations.get(KEY_ANNOTATION);
    if published.map(String::as_str) == key {
        return Ok(false);
    }
    let patch = json!({"metadata": {"annotations": {KEY_ANNOTATION: key}}});
    let path = Resource::NODES.path(&agent.node_key());
    agent.nodes.observe(agent.client.patch(&path, Patch::Merge, &patch).await?);
    Ok(true)
}
