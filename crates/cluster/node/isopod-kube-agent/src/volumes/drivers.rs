//! The CSI drivers on the node, which announce themselves with a socket in `plugins_registry`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use isopod_base::files::optional;
use isopod_base::{Backoff, lock};
use isopod_kube_client::{Informer, Key, Patch, Query, Resource};
use isopod_kube_types::storage::{
    CSIDriver, CSIDriverSpec, CSINode, CSINodeDriver, VolumeNodeResources,
};
use isopod_kube_types::{Json, Map, Meta, message};
use isopod_kube_volumes::PodDirectory;
use isopod_kube_volumes::csi::messages::{NodeInfo, PluginInfo};
use isopod_kube_volumes::csi::{Plugin, Record};
use tokio::time::Instant;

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
/// The least `nodeAllocatableUpdatePeriodSeconds`, and the interval at which that field is read.
const UPDATE_PERIOD_MIN: Duration = Duration::from_secs(10);

/// The identity of a registration socket. A restarted plugin has a new socket at the same path.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Socket {
    path: PathBuf,
    inode: u64,
    /// The nanoseconds of the modification time, since an inode number may be used again.
    mtime_ns: i64,
}

#[derive(Default)]
pub(crate) struct Drivers {
    registered: Mutex<HashMap<Socket, Driver>>,
    /// Held while the CSINode is written, so that an older list cannot replace a newer one.
    publishing: tokio::sync::Mutex<()>,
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
            // No answer at all (0), expired credentials, a Node or CSINode that is missing or has
            // just changed, throttling, or a server error.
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
    pub(crate) fn volumes_in_use(root: &Path) -> Result<BTreeSet<String>, Error> {
        let persistent = records(root)?.into_iter().filter(Record::is_persistent);
        Ok(persistent.map(|record| record.unique_name()).collect())
    }
}

/// Returns the CSI volumes of all pods.
pub(super) fn records(root: &Path) -> Result<Vec<Record>, Error> {
    let mut records = Vec::new();
    for uid in PodDirectory::try_list(root)? {
        records.extend(Record::list(&PodDirectory::new(root, &uid))?);
    }
    Ok(records)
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

        let present = match sockets(&directory) {
            Ok(present) => present,
            Err(error) => {
                tracing::warn!(%error, "cannot list the plugins in {}", directory.display());
                watch.changed(backoff.next_wait()).await;
                continue;
            }
        };
        let registered = &agent.drivers.registered;
        let removed = lock(registered).extract_if(|socket, _| !present.contains(socket)).count();
        is_published &= removed == 0;
        let known = lock(registered).clone();

        let mut is_settled = true;
        for socket in present.into_iter().filter(|socket| !known.contains_key(socket)) {
            let result =
                tokio::time::timeout(REGISTRATION_TIMEOUT, register(&agent, &socket)).await;
            if let Err(error) = result.map_err(RegistrationError::from).flatten() {
                let error = describe(&error);
                let path = socket.path.display();
                tracing::debug!(socket = %path, "cannot register a plugin: {error}");
                is_settled = false;
                // A timeout may fall between adding the driver and writing the CSINode, and no
                // later round registers a driver that is known.
                is_published &= !lock(registered).contains_key(&socket);
            }
            // A registration that has timed out may still have added the driver.
            if let Some(driver) = lock(registered).get(&socket) {
                tokio::spawn(follow_limit(agent.clone(), driver.name.clone(), socket));
            }
        }
        if !is_published {
            match publish(&agent).await {
                Ok(()) => is_published = true,
                Err(error) => tracing::debug!("cannot write the CSINode: {}", describe(&error)),
            }
        }

        if is_settled && is_published {
            backoff.reset();
            watch.changed(RESCAN_INTERVAL).await;
        } else {
            watch.changed(backoff.next_wait()).await;
        }
    }
}

fn sockets(directory: &Path) -> io::Result<Vec<Socket>> {
    let Some(entries) = optional(std::fs::read_dir(directory))? else { return Ok(Vec::new()) };

    let mut sockets = Vec::new();
    for entry in entries {
        let entry = entry?;
        let Some(metadata) = optional(entry.metadata())? else { continue };
        if metadata.file_type().is_socket() {
            sockets.push(Socket {
                path: entry.path(),
                inode: metadata.ino(),
                mtime_ns: metadata.mtime_nsec(),
            });
        }
    }
    Ok(sockets)
}

/// Registers the plugin at a socket, and tells its registrar the result.
async fn register(agent: &Agent, socket: &Socket) -> Result<(), RegistrationError> {
    let registrar = Plugin::new(&socket.path)?;
    let info = registrar.info().await?;
    let result = add_driver(agent, socket, info).await;

    // node-driver-registrar exits when it is told of a failure, so it is not told of a temporary
    // one. It may exit before it answers, so the error of the notification means nothing.
    if !result.as_ref().is_err_and(RegistrationError::is_temporary) {
        registrar.notify(result.as_ref().err().map(describe)).await.ok();
    }
    result?;

    for worker in agent.all_workers() {
        worker.refresh_inputs();
    }
    Ok(())
}

/// Adds a driver and publishes it. If that fails, the driver is removed again.
async fn add_driver(
    agent: &Agent,
    socket: &Socket,
    info: PluginInfo,
) -> Result<(), RegistrationError> {
    let driver = connect(agent, &socket.path, info).await?;
    lock(&agent.drivers.registered).insert(socket.clone(), driver);

    let published = publish(agent).await;
    if published.is_err() {
        lock(&agent.drivers.registered).remove(socket);
    }
    published
}

async fn connect(
    agent: &Agent,
    socket: &Path,
    info: PluginInfo,
) -> Result<Driver, RegistrationError> {
    if info.kind != "CSIPlugin" {
        return Err(RegistrationError::UnsupportedType(info.kind));
    }
    let is_version_1 = |version: &String| version.trim_start_matches('v').starts_with("1.");
    if !info.supported_versions.iter().any(is_version_1) {
        return Err(RegistrationError::UnsupportedVersion);
    }
    let endpoint = if info.endpoint.is_empty() { socket } else { Path::new(&info.endpoint) };
    let plugin = Plugin::new(&StockPaths::new(&agent.options).resolve(endpoint))?;
    Ok(Driver { name: info.name, node: plugin.node_info().await?, plugin })
}

/// Returns the interval at which a driver wants to be asked for the node's attachment limit.
pub(super) fn limit_update_period(driver: &CSIDriverSpec) -> Option<Duration> {
    let period_s = driver.node_allocatable_update_period_seconds.filter(|it| *it > 0)?;
    Some(Duration::from_secs(period_s.unsigned_abs()))
}

/// Updates a driver's attachment limit as often as its CSIDriver says, until its socket is gone.
async fn follow_limit(agent: Arc<Agent>, name: String, socket: Socket) {
    let key = Key::new("", &name);
    let informer = Informer::start(&agent.client, &Resource::CSI_DRIVERS, Query::named(&key));
    let mut updated = Instant::now();
    while lock(&agent.drivers.registered).contains_key(&socket) {
        let driver = informer.get(&key).map(Arc::unwrap_or_clone).map(api::decode::<CSIDriver>);
        let period = driver.and_then(|driver| limit_update_period(&driver.spec));

        let left = period.unwrap_or(Duration::MAX).saturating_sub(updated.elapsed());
        if left.is_zero() {
            update_limit(&agent, &name).await;
            updated = Instant::now();
        }
        tokio::time::sleep(left.min(UPDATE_PERIOD_MIN)).await;
    }
}

/// Asks a driver for the node's attachment limit, and writes it to the CSINode. A failure is only
/// logged, since the next period repeats this.
pub(super) async fn update_limit(agent: &Agent, name: &str) {
    // A driver that is away reports its limit when it registers.
    let Ok(plugin) = agent.drivers.get(name) else { return };
    let update = async {
        let limit = plugin.node_info().await?.max_volumes_per_node;
        for driver in lock(&agent.drivers.registered).values_mut().filter(|it| it.name == name) {
            driver.node.max_volumes_per_node = limit;
        }
        publish(agent).await
    };
    if let Err(error) = update.await {
        tracing::warn!(driver = name, "cannot update the attachment limit: {}", describe(&error));
    }
}

/// Writes the drivers to the CSINode, and their topology and node IDs to the Node.
async fn publish(agent: &Agent) -> Result<(), RegistrationError> {
    let _in_order = agent.drivers.publishing.lock().await;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registry_that_cannot_be_listed_does_not_count_as_empty() {
        let directory = tempfile::tempdir().unwrap();
        let unreadable = directory.path().join("loop");
        std::os::unix::fs::symlink(&unreadable, &unreadable).unwrap();

        assert!(sockets(&unreadable).is_err());
        assert!(sockets(&directory.path().join("missing")).unwrap().is_empty());
    }
}
