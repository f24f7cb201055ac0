//! Tells the engine which images the cluster's workloads name, so that pruning keeps them.
//!
//! A CronJob, or a Deployment without replicas, has no container that would. The list is a file in
//! the engine's data root, so it also holds while the server is stopped.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use isopod_base::Digest;
use isopod_kube_client::{Informer, Object, Query, Resource};
use isopod_kube_join::Role;
use isopod_kube_join::state;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::agent;
use crate::machine::Machine;

/// The least time between two writes, and that before another attempt.
const PAUSE: Duration = Duration::from_secs(1);
const WORKLOADS: [Resource; 7] = [
    Resource::CRON_JOBS,
    Resource::DAEMON_SETS,
    Resource::DEPLOYMENTS,
    Resource::JOBS,
    Resource::REPLICA_SETS,
    Resource::REPLICATION_CONTROLLERS,
    Resource::STATEFUL_SETS,
];

/// The file's content, as the engine reads it.
#[derive(Serialize)]
struct Hold<'a> {
    owner: &'a Path,
    /// `None` holds every image that has a name and is in no registry.
    images: Option<&'a BTreeSet<String>>,
}

#[derive(Deserialize)]
struct EngineInfo {
    #[serde(rename = "DockerRootDir")]
    data_root: PathBuf,
}

/// Keeps the file current.
pub(crate) async fn maintain(machine: &Machine<'_>) -> Infallible {
    if machine.role != Role::Server {
        // An agent may not read workloads.
        write(&Hold { owner: machine.data, images: None }).await;
        return std::future::pending().await;
    }

    let watch = |resource: &Resource, query| Informer::start(machine.client, resource, query);
    let mut informers = Vec::from(WORKLOADS.map(|resource| watch(&resource, Query::default())));
    informers.push(watch(&Resource::PODS, Query::with_fields("status.phase=Pending".to_owned())));
    let changed = Arc::new(Notify::new());
    for informer in &informers {
        let changed = Arc::clone(&changed);
        informer.on_change(move |_| changed.notify_one());
        informer.synced().await;
    }

    let mut written = None;
    loop {
        let objects = Vec::from_iter(informers.iter().flat_map(|informer| informer.list()));
        let images = objects.iter().flat_map(|object| images_of(object)).collect();
        if written.as_ref() != Some(&images) {
            write(&Hold { owner: machine.data, images: Some(&images) }).await;
            written = Some(images);
        }

        sleep(PAUSE).await;
        changed.notified().await;
    }
}

/// Returns the images that a pod, or a workload's pod template, names.
fn images_of(object: &Value) -> impl Iterator<Item = String> {
    let paths = ["/spec/jobTemplate/spec/template/spec", "/spec/template/spec"];
    let pod = paths.iter().find_map(|path| object.pointer(path)).unwrap_or(&object["spec"]);
    let containers = pod["initContainers"].items().iter().chain(pod["containers"].items());
    let volumes = pod["volumes"].items().iter();
    let mounted = volumes.filter_map(|volume| volume["image"]["reference"].as_str());
    containers.map(|container| container["image"].text()).chain(mounted).map(str::to_owned)
}

/// Writes the file, as soon as the node has started the engine.
async fn write(hold: &Hold<'_>) {
    let attempt = async || -> Result<()> {
        let engine = isopod_client::Client::new(agent::engine_endpoint()?, false, None);
        let info: EngineInfo = engine.get("/info").await?;

        let directory = info.data_root.join("image-holds");
        state::create_directory(&directory)?;
        let name = Digest::sha256(hold.owner.as_os_str().as_encoded_bytes());
        Ok(state::write(&directory.join(format!("{}.json", name.short())), hold)?)
    };
    while let Err(error) = attempt().await {
        tracing::debug!("cannot tell the engine which images to keep: {error:#}");
        sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn images_are_found_in_pods_and_at_each_depth_of_template() {
        let pod =
            json!({"spec": {"initContainers": [{"image": "a"}], "containers": [{"image": "b"}]}});
        let job = json!({"spec": {"template": pod}});
        let cron_job = json!({"spec": {"jobTemplate": job}});
        for object in [pod, job, cron_job] {
            assert_eq!(Vec::from_iter(images_of(&object)), ["a", "b"], "{object}");
        }
    }

    #[test]
    fn the_image_of_a_volume_is_held() {
        let volumes = json!([{"emptyDir": {}}, {"image": {"reference": "model"}}]);
        let pod = json!({"spec": {"containers": [{"image": "a"}], "volumes": volumes}});
        assert_eq!(Vec::from_iter(images_of(&pod)), ["a", "model"]);
    }
}
