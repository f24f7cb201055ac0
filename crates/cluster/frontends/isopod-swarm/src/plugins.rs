//! Notes the engine's volume drivers on this member's Node, for the placement of tasks.

use std::sync::Arc;
use std::time::Duration;

use isopod_docker_types::Info;
use isopod_kube_client::{Key, Patch, Resource};
use isopod_kube_types::{Meta, PartialObject};
use isopod_swarm_model::Result;
use isopod_swarm_model::plugins::VOLUME_DRIVERS;
use serde_json::json;

use crate::daemon::Session;
use crate::engine;
use crate::member::Paths;
use crate::store::{Store, failure};

/// A plugin is only a file in a directory, so the engine has no event for it.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Keeps the Node's annotation up to date.
pub(crate) async fn report(paths: Paths, session: Arc<Session>) {
    let store = session.store().await;
    let node = Key::new("", &session.member.node_name);
    loop {
        if let Err(error) = update(&paths, &store, &node).await {
            tracing::debug!("cannot report this node's volume drivers: {error}");
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

async fn update(paths: &Paths, store: &Store, key: &Key) -> Result<()> {
    let node: PartialObject = store.get(&Resource::NODES, key).await?;
    let info: Info = engine::get_as(paths, "/info").await?;
    let drivers = info.plugins.volume.join(",");
    if node.annotation(VOLUME_DRIVERS) == Some(&drivers) {
        return Ok(());
    }

    let patch = json!({"metadata": {"annotations": {VOLUME_DRIVERS: drivers}}});
    let path = Resource::NODES.path(key);
    store.client.patch(&path, Patch::Merge, &patch).await.map_err(failure)?;
    Ok(())
}
