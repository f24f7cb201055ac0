//! The CSI drivers on the node, which announce themselves with a socket in `plugins_registry`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use isopod_base::{Backoff, lock};
use isopod_kube_client::{Patch, Resource};
use isopod_kube_types::storage::{CSINode, CSINodeDriver, VolumeNodeResources};
use isopod_kube_types::{Json, Map, Meta, message};
use isopod_kube_volumes::PodDirectory;
use isopod_kube_volumes::csi::messages::{NodeInfo, PluginInfo};
use isopod_kube_volumes::csi::{Plugin, Record};

use super::Error;
use crate::agent::Agent;
use crate::directory_watch::DirectoryWatch;
use crate::stock_paths::StockPaths;
use crate::{api, describe, node};

const NODE_ID_ANNOTATION: &str = "csi.volume.kubernetes.io/nodeid";
const RESCAN_INTERVAL: Duration = Duration::from_secs(300);
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_FIRST: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(30);

/// A registration socket's path, inode and modification time. A restarted plugin has a new one.
type Socket = (PathBuf, u64, i64);

#[derive(Default)]
pub(crate) struct Drivers {
    registered: Mutex<HashMap<Socket, Driver>>,
}

#[derive(Clone)]
struct Driver {
    name: String,
    plugin: Plugin,
    node: NodeInfo,
}

/// The reason for which a plugin is not registered. Its registrar gets the text.
#[derive(Debug, thiserror::Error)]
enum RegistrationError {
    #[error("plugins of type {0} are not supported by this node")]
    UnsupportedType(String),
    #[error("the driver does not support version 1 of CSI")]
    UnsupportedVersion,
    #[error("the node is not registered")]
    NoNode,
    #[error(transparent)]
    Timeout(#[from] tokio::time::error::Elapsed),
    #[error(transparent)]
    Plugin(#[from] isopod_kube_volumes::Error),
    #[error(transparent)]
    Api(#[from] isopod_kube_client::Error),
}

impl RegistrationError {
    /// Returns whether the cause is on our side and passes, as while the server restarts.
    fn is_temporary(&self) -> bool {
        match self {
            Self::NoNode => true,
            Self::Api(error) => matches!(error.code(), 0 | 401 | 404 | 409 | 429 | 500..),
            _ => false,
        }
    }
}

message! {
    /// A merge patch of an object's metadata.
    struct MetadataPatch {
        metadata: MapsPatch = always("metadata"),
    }
}

message! {
    /// Labels and annotations to set. An annotation that is `None` is removed.
    struct MapsPatch {
        labels: Map = omit_empty("labels"),
        annotations: Map<Option<String>> = omit_empty("annotations"),
    }
}

impl Drivers {
    pub(crate) fn get(&self, name: &str) -> Result<Plugin, Error> {
        let plugin =
            lock(&self.registered).values().find(|it| it.name == name).map(|it| it.plugin.clone());
        plugin.ok_or_else(|| Error::NoDriver(name.to_owned()))
    }

    /// Returns the Node's `volumesInUse`.
    pub(crate) fn volumes_in_use(root: &Path) -> BTreeSet<String> {
        records(root).filter(Record::is_persistent).map(|record| record.unique_name()).collect()
    }
}

/// Returns the CSI volumes of all pods.
pub(super) fn records(root: &Path) -> impl Iterator<Item = Record> {
    PodDirectory::list(root)
        .into_iter()
        .flat_map(|uid| Record::list(&PodDirectory::new(root, &uid)))
}

/// Registers each plugin whose socket appears, and keeps the CSINode object current.
pub(crate) async fn register_plugins(agent: Arc<Agent>) {
    let directory = agent.options.root_directory.join("plugins_registry");
    let watch = DirectoryWatch::new(&directory);
    let mut is_published = false;
    let mut backoff = Backoff::without_jitter(RETRY_FIRST, RETRY_MAX);
    loop {
        while agent.node().is_none() {
            tokio::time::sleep(RETRY_FIRST).await;
        }

        let present = sockets(&directory);
        let mut known = lock(&agent.drivers.registered).clone();
        is_published &= known.extract_if(|socket, _| !present.contains(socket)).count() == 0;
        lock(&agent.drivers.registered).clone_from(&known);

        let mut is_settled = true;
        for socket in present.into_iter().filter(|socket| !known.contains_key(socket)) {
            let result =
                tokio::time::timeout(REGISTRATION_TIMEOUT, register(&agent, &socket)).await;
            if let Err(error) = result.map_err(RegistrationError::from).flatten() {
                let error = describe(&error);
                tracing::debug!(socket = %socket.0.display(), "cannot register a plugin: {error}");
                is_settled = false;
            }
        }
        is_published = is_published || publish(&agent).await.is_ok();

        if is_settled && is_published {
            backoff.reset();
            watch.changed(RESCAN_INTERVAL).await;
        } else {
            watch.changed(backoff.next_wait()).await;
        }
    }
}

fn sockets(directory: &Path) -> Vec<Socket> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let sockets = entries.filter_map(|entry| {
        let metadata = entry.metadata().ok().filter(|it| it.file_type().is_socket())?;
        Some((entry.path(), metadata.ino(), metadata.mtime_nsec()))
    });
    sockets.collect()
}

async fn register(agent: &Agent, socket: &Socket) -> Result<(), RegistrationError> {
    let registrar = Plugin::new(&socket.0)?;
    let info = registrar.info().await?;
    let result = async {
        let driver = connect(agent, &socket.0, info).await?;
        lock(&agent.drivers.registered).insert(socket.clone(), driver);
        publish(agent).await.inspect_err(|_| drop(lock(&agent.drivers.registered).remove(socket)))
    };
    let result = result.await;

    // node-driver-registrar exits when a failure is reported, perhaps before it answers.
    if !result.as_ref().is_err_and(RegistrationError::is_temporary) {
        registrar.notify(result.as_ref().err().map(describe)).await.ok();
    }
    result.inspect(|()| agent.all_workers().iter().for_each(|worker| worker.refresh_inputs()))
}

async fn connect(
    agent: &Agent,
    socket: &Path,
    info: PluginInfo,
) -> Result<Driver, RegistrationError> {
    if info.kind != "CSIPlugin" {
        return Err(RegistrationError::UnsupportedType(info.kind));
    }
    if !info
        .supported_versions
        .iter()
        .any(|version| version.trim_start_matches('v').starts_with("1."))
    {
        return Err(RegistrationError::UnsupportedVersion);
    }
    let endpoint = if info.endpoint.is_empty() { socket } else { Path::new(&info.endpoint) };
    let plugin = Plugin::new(&StockPaths::new(&agent.options).resolve(endpoint))?;
    Ok(Driver { name: info.name, node: plugin.node_info().await?, plugin })
}

/// Writes the drivers to the CSINode, and their topology and node IDs to the Node.
async fn publish(agent: &Agent) -> Result<(), RegistrationError> {
    let node = agent.node().ok_or(RegistrationError::NoNode)?;
    let drivers: BTreeMap<_, _> = lock(&agent.drivers.registered)
        .values()
        .map(|it| (it.name.clone(), it.node.clone()))
        .collect();

    let mut csi_node = CSINode::default();
    csi_node.metadata.name = node.name().to_owned();
    csi_node.metadata.owner_references = vec![node::owner_reference(&node)];
    let mut patch = MetadataPatch::default();
    let mut ids: Map = Map::new();
    for (name, info) in drivers {
        let segments = info.accessible_topology.unwrap_or_default().segments;
        let count = Some(info.max_volumes_per_node.min(i32::MAX.into())).filter(|it| *it > 0);
        let limit = VolumeNodeResources { count, ..VolumeNodeResources::default() };

        ids.insert(&name, &info.node_id);
        csi_node.spec.drivers.push(CSINodeDriver {
            name,
            node_id: info.node_id,
            topology_keys: segments.keys().cloned().collect(),
            allocatable: count.map(|_| Box::new(limit)),
            ..CSINodeDriver::default()
        });
        patch.metadata.labels.extend(segments);
    }

    if !ids.is_empty() || node.annotation(NODE_ID_ANNOTATION).is_some() {
        let ids = (!ids.is_empty()).then(|| ids.to_json().to_string());
        patch.metadata.annotations.insert(NODE_ID_ANNOTATION, ids);
        let path = Resource::NODES.path(&node.key());
        agent.client.patch(&path, Patch::Merge, &patch.to_json()).await?;
    }
    Ok(api::merge_or_create(&agent.client, &Resource::CSI_NODES, &csi_node).await?)
}
