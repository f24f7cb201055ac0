//! The CSI drivers on the node, which announce themselves with a socket in `plugins_registry`.

use std::collections::{BTreeSet, HashMap};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use isopod_kube_client::{Object, Patch, Resource};
use isopod_kube_volumes::PodDirectory;
use isopod_kube_volumes::csi::messages::{NodeInfo, PluginInfo};
use isopod_kube_volumes::csi::{Plugin, Record};
use serde_json::{Value, json};
use tokio::sync::OwnedMutexGuard;

use crate::agent::Agent;
use crate::directory_watch::DirectoryWatch;
use crate::{describe, lock};

const NODE_ID_ANNOTATION: &str = "csi.volume.kubernetes.io/nodeid";
const RESCAN_INTERVAL: Duration = Duration::from_secs(300);
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(10);

/// A registration socket's path, inode and modification time. A restarted plugin has a new one.
type Socket = (PathBuf, u64, i64);

#[derive(Default)]
pub(crate) struct Drivers {
    registered: Mutex<HashMap<Socket, Driver>>,
    busy_volumes: Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>,
}

#[derive(Clone)]
struct Driver {
    name: String,
    plugin: Plugin,
    node: NodeInfo,
}

impl Drivers {
    pub(crate) fn get(&self, name: &str) -> Result<Plugin, String> {
        let plugin =
            lock(&self.registered).values().find(|it| it.name == name).map(|it| it.plugin.clone());
        plugin.ok_or_else(|| {
            format!("driver name {name} not found in the list of registered CSI drivers")
        })
    }

    /// Waits until no other call is in flight for the volume, as CSI demands.
    pub(super) async fn lock_volume(&self, record: &Record) -> OwnedMutexGuard<()> {
        let mutex = {
            let mut busy = lock(&self.busy_volumes);
            busy.retain(|_, mutex| mutex.strong_count() > 0);
            let mutex = busy.get(&record.unique_name()).and_then(Weak::upgrade).unwrap_or_default();
            busy.insert(record.unique_name(), Arc::downgrade(&mutex));
            mutex
        };
        mutex.lock_owned().await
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
    let (mut is_published, mut pause) = (false, Duration::from_millis(100));
    loop {
        let present = sockets(&directory);
        let mut known = lock(&agent.drivers.registered).clone();
        is_published &= known.extract_if(|socket, _| !present.contains(socket)).count() == 0;
        lock(&agent.drivers.registered).clone_from(&known);
        let mut is_settled = true;
        for socket in present.into_iter().filter(|socket| !known.contains_key(socket)) {
            let result =
                tokio::time::timeout(REGISTRATION_TIMEOUT, register(&agent, &socket)).await;
            if let Err(error) = result.map_err(describe).flatten() {
                tracing::debug!(socket = %socket.0.display(), "cannot register a plugin: {error}");
                is_settled = false;
            }
        }
        is_published = is_published || publish(&agent).await.is_ok();
        pause = if is_settled && is_published {
            Duration::from_millis(100)
        } else {
            (pause * 2).min(Duration::from_secs(30))
        };
        watch.changed(if is_settled && is_published { RESCAN_INTERVAL } else { pause }).await;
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

async fn register(agent: &Agent, socket: &Socket) -> Result<(), String> {
    let registrar = Plugin::new(&socket.0).map_err(describe)?;
    let info = registrar.info().await.map_err(describe)?;
    let result = async {
        let driver = connect(&socket.0, info).await?;
        lock(&agent.drivers.registered).insert(socket.clone(), driver);
        publish(agent).await.inspect_err(|_| drop(lock(&agent.drivers.registered).remove(socket)))
    };
    let result = result.await;
    registrar.notify(result.clone().err()).await.ok();
    result.inspect(|()| agent.all_workers().iter().for_each(|worker| worker.refresh_inputs()))
}

async fn connect(socket: &Path, info: PluginInfo) -> Result<Driver, String> {
    if info.kind != "CSIPlugin" {
        return Err(format!("plugins of type {} are not supported by this node", info.kind));
    }
    if !info
        .supported_versions
        .iter()
        .any(|version| version.trim_start_matches('v').starts_with("1."))
    {
        return Err("the driver does not support version 1 of CSI".into());
    }
    let endpoint = if info.endpoint.is_empty() { socket } else { Path::new(&info.endpoint) };
    let plugin = Plugin::new(endpoint).map_err(describe)?;
    Ok(Driver { name: info.name, node: plugin.node_info().await.map_err(describe)?, plugin })
}

/// Writes the drivers to the CSINode, and their topology and node IDs to the Node.
async fn publish(agent: &Agent) -> Result<(), String> {
    let node = agent.node().ok_or("the node is not registered")?;
    let drivers: std::collections::BTreeMap<_, _> = lock(&agent.drivers.registered)
        .values()
        .map(|it| (it.name.clone(), it.node.clone()))
        .collect();
    let (mut entries, mut ids, mut labels) = (Vec::new(), json!({}), json!({}));
    for (name, info) in &drivers {
        let segments = info.accessible_topology.clone().unwrap_or_default().segments;
        let mut entry = json!({"name": name, "nodeID": info.node_id, "topologyKeys": Vec::from_iter(segments.keys())});
        if info.max_volumes_per_node > 0 {
            entry["allocatable"] = json!({"count": info.max_volumes_per_node.min(i32::MAX.into())});
        }
        entries.push(entry);
        ids[name] = info.node_id.as_str().into();
        segments.into_iter().for_each(|(key, value)| labels[key] = value.into());
    }
    if !drivers.is_empty() || node.annotation(NODE_ID_ANNOTATION).is_some() {
        let ids = if drivers.is_empty() { Value::Null } else { ids.to_string().into() };
        let patch =
            json!({"metadata": {"labels": labels, "annotations": {NODE_ID_ANNOTATION: ids}}});
        agent
            .client
            .patch(&Resource::NODES.path(&node.key()), Patch::Merge, &patch)
            .await
            .map_err(describe)?;
    }
    let object = json!({"apiVersion": "storage.k8s.io/v1", "kind": "CSINode", "spec": {"drivers": entries},
        "metadata": {"name": node.name(), "ownerReferences": [crate::node::owner_reference(&node)]}});
    match agent.client.patch(&Resource::CSI_NODES.path(&node.key()), Patch::Merge, &object).await {
        Err(error) if error.is_not_found() => {
            agent.client.create(&Resource::CSI_NODES, &object).await
        }
        patched => patched,
    }
    .map(drop)
    .map_err(describe)
}
