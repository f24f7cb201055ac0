//! A node's part: the agent's port and the task image. It sleeps until a master annotates the Node.

mod api;
mod backlog;
mod files;
mod image;
mod relay;

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use isopod_http::listener::Listener;
use isopod_kube_client::{Client, Informer, Key, Patch, Query, Resource};
use isopod_kube_types::{Json, Meta, PartialObject};
use isopod_offers_master::{MASTER_ANNOTATION, NodeFeatures, RUNTIME_ANNOTATION, Runtime};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::api::AgentApi;
pub use self::files::PodDirectories;
use self::relay::Relay;
use crate::web;

const EXECUTOR_PORT: u16 = 5051;
/// The interval at which a task image that was pruned is imported again.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);

/// The settings of a node.
pub struct NodeOptions {
    /// The node's name.
    pub name: String,
    /// Its IP address, which its pods can reach.
    pub address: IpAddr,
    /// Its kubeconfig, unless that is the default one. The master accepts the same certificate.
    pub kubeconfig: Option<PathBuf>,
    /// isopod's engine, unless another runtime runs the pods.
    pub engine: Option<isopod_client::Client>,
}

/// The value of [`RUNTIME_ANNOTATION`].
#[derive(Default, serde::Serialize)]
struct Published {
    #[serde(flatten)]
    runtime: Runtime,
    #[serde(flatten)]
    features: NodeFeatures,
}

/// Serves tasks and executors from the moment that the cluster has a Mesos master.
pub async fn run_node(
    client: Client,
    options: NodeOptions,
    directories: PodDirectories,
) -> Infallible {
    let key = Key::new("", &options.name);
    let nodes = Informer::start(&client, &Resource::NODES, Query::named(&key));
    let (changed, mut master) = watch::channel(None);
    nodes.on_change(move |change| {
        let url = change.new.as_ref().and_then(|node| annotation(node, MASTER_ANNOTATION));
        changed.send_if_modified(|old| std::mem::replace(old, url.clone()) != url);
    });
    // This fails only if the task that follows the leader has ended.
    master.wait_for(Option::is_some).await.ok();

    let relay = Arc::new(Relay::new(options.kubeconfig, nodes.clone(), master.clone()));
    let api = Arc::new(AgentApi::new(relay, directories));
    let mut published = Published::default();
    published.runtime.has_merged_usr = image::has_merged_usr();

    let mut server = JoinSet::new();
    let address = SocketAddr::new(options.address, EXECUTOR_PORT);
    match Listener::bind(address, None) {
        Ok(listener) => {
            published.runtime.endpoint = Some(address.to_string());
            server.spawn(web::serve(
                listener,
                Arc::new(move |exchange| Box::pin(api.clone().respond(exchange))),
            ));
        }
        Err(error) => tracing::warn!(%address, "cannot serve the Mesos executor API: {error}"),
    }

    loop {
        if let Some(engine) = &options.engine {
            match image::ensure(engine, published.runtime.image.as_deref()).await {
                Ok(None) => {}
                Ok(Some(image)) => {
                    published.runtime.image = Some(image.name);
                    published.features = NodeFeatures {
                        honours_annotations: true,
                        has_toolbox: image.has_toolbox,
                        has_pod_groups: true,
                    };
                }
                Err(error) => tracing::warn!(
                    "cannot import the image for Mesos tasks: {}",
                    isopod_base::chain(&error)
                ),
            }
        }

        let text = json!(published).to_string();
        let mut pause = CHECK_INTERVAL;
        let current = nodes.get(&key).map(|node| annotation(&node, RUNTIME_ANNOTATION));
        if current.is_some_and(|current| current.as_ref() != Some(&text)) {
            let mut patch = PartialObject::default();
            patch.metadata.annotations.insert(RUNTIME_ANNOTATION, text);
            let patch = patch.to_json();
            if client.patch(&Resource::NODES.path(&key), Patch::Merge, &patch).await.is_err() {
                pause = Duration::from_secs(1);
            }
        }
        // A new master ends the pause early, and the timeout is its normal end.
        tokio::time::timeout(pause, master.changed()).await.ok();
    }
}

fn annotation(node: &Value, key: &str) -> Option<String> {
    PartialObject::from_json(node).ok()?.annotation(key).map(str::to_owned)
}
