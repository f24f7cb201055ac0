//! Tells the restore of a snapshot that lacks this Node from the Node's deletion.
//!
//! isopod's servers report a generation of their store, which only a restore changes. Other API
//! servers have none, so there a missing Node always counts as deleted.

use std::time::Duration;

use http::Method;
use isopod_kube_client::{Error, Resource};
use isopod_kube_types::core::Node;
use serde::Deserialize;
use serde_json::Value;

use crate::agent::Agent;

const PATH: &str = "/v1-isopod/join/generation";
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The last generation of the store in which the Node has existed.
#[derive(Default)]
pub(super) struct Generation {
    id: Option<String>,
    /// The Node's `resourceVersion` at that time. A restore changes that of every object.
    node_version: String,
}

impl Generation {
    /// Notes the generation, if the Node has changed since the last time.
    pub(super) async fn observe(&mut self, agent: &Agent, node: &Node) -> Result<(), Error> {
        let version = &node.metadata.resource_version;
        if *version == self.node_version {
            return Ok(());
        }

        // The cached Node may be from before a restore. So a new generation is noted only after
        // the server has confirmed that the Node exists in it.
        let id = fetch(agent).await?;
        if id.is_some() && id != self.id {
            if agent.client.find(&Resource::NODES, &agent.node_key()).await?.is_none() {
                return Ok(());
            }
            self.id = id;
        }
        self.node_version.clone_from(version);
        Ok(())
    }

    /// Returns whether the store has been restored since. It waits for a server's answer.
    pub(super) async fn has_changed(&self, agent: &Agent) -> bool {
        let Some(known) = &self.id else { return false };
        loop {
            match fetch(agent).await {
                Ok(id) => return id.is_some_and(|id| id != *known),
                Err(error) => tracing::debug!("cannot read the store's generation: {error}"),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

#[derive(Deserialize)]
struct Answer {
    generation: Option<String>,
}

/// Returns `None` if the server has no generation, or refuses this node, as after its deletion.
async fn fetch(agent: &Agent) -> Result<Option<String>, Error> {
    match agent.client.send(Method::GET, PATH, &Value::Null).await {
        Ok(answer) => match Answer::deserialize(answer) {
            Ok(answer) => Ok(answer.generation),
            // Without a generation a missing Node counts as deleted, which is the cautious reading.
            Err(error) => {
                tracing::debug!(%error, "cannot decode the store's generation");
                Ok(None)
            }
        },
        Err(error) if matches!(error.code(), 401 | 403 | 404) => Ok(None),
        Err(error) => Err(error),
    }
}
