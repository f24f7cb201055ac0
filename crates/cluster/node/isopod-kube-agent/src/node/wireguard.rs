//! The agent's part of the WireGuard backend: the key, whose public half the other nodes read from
//! the Node, and the route that must exist before any pod.

use std::time::Duration;

use isopod_kube_client::{Error, Patch, Resource};
use isopod_kube_network::wireguard::KEY_ANNOTATION;
use isopod_kube_overlay::Backend;
use isopod_kube_types::core::Node;
use serde_json::json;

use crate::Options;
use crate::agent::Agent;

const RETRY: Duration = Duration::from_secs(2);

/// Waits until packets for other nodes' pods cannot leave unencrypted. After a boot, pods would
/// otherwise race with the add-ons, which may also fail to start.
pub(crate) async fn forbid_plaintext(options: &Options) {
    if options.network_backend != Some(Backend::WireGuard) {
        return;
    }
    let cidrs = Vec::from_iter(options.cluster_cidrs.iter().filter_map(|text| text.parse().ok()));
    while let Err(error) = isopod_kube_overlay::wireguard::forbid_plaintext(&cidrs) {
        tracing::warn!("cannot block unencrypted pod traffic, so no pod starts yet: {error}");
        tokio::time::sleep(RETRY).await;
    }
}

/// Returns the public key as it is published, or `None` with another backend.
pub(super) fn public_key(agent: &Agent) -> std::io::Result<Option<String>> {
    let is_used = agent.options.network_backend == Some(Backend::WireGuard);
    let key = is_used.then(isopod_kube_overlay::wireguard::ensure_key);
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
