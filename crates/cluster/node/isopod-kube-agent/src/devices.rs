//! Device plugins: the resources that they offer, and the devices that pods hold.
//!
//! A container gets its devices when it starts. So after a reboot a pod waits for its plugin,
//! where the kubelet, which allocates at admission, would fail it.

mod allocation;
mod messages;
mod plugin;
mod record;
mod registration;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub(crate) use allocation::allocate;
use isopod_base::files::FileError;
use isopod_base::lock;
use isopod_kube_client::{Patch, Resource};
use isopod_kube_pods::resources::{Amounts, to_amount};
use isopod_kube_types::core::{ResourceHealth, ResourceStatus};
pub(crate) use messages::ContainerEdits;
pub(crate) use registration::serve;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use self::plugin::Plugin;
use self::record::Allocation;
use crate::agent::Agent;
use crate::describe;
use crate::runtime::CallError;

/// The time for which pods are still admitted after their plugin has gone, as with the kubelet.
const PLUGIN_PATIENCE: Duration = Duration::from_secs(300);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// The reason for which a container has no devices yet.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("waiting for the device plugin of {0}; check that its pod runs on this node")]
    NoPlugin(String),
    #[error("waiting for {needed} healthy devices of {resource}; {available} are free")]
    Unavailable { resource: String, needed: usize, available: usize },
    #[error("the device plugin of {resource} failed in {method}")]
    Plugin { resource: String, method: &'static str, source: CallError },
    #[error("cannot read the device allocations in {}; delete the pod", .0.display())]
    Unreadable(PathBuf),
    #[error(transparent)]
    File(#[from] FileError),
}

/// The node's device resources and their allocations.
pub(crate) struct Devices {
    root: PathBuf,
    pools: Mutex<BTreeMap<String, Pool>>,
    /// The allocations by pod UID.
    allocations: Mutex<BTreeMap<String, Vec<Allocation>>>,
    /// Wakes [`report`].
    changed: Notify,
}

/// The devices of one extended resource.
#[derive(Clone)]
struct Pool {
    /// The plugin, from its first list of devices until it disconnects.
    plugin: Option<Arc<Plugin>>,
    healthy: BTreeSet<String>,
    changed_at: Instant,
    /// Held from the choice of devices until they are recorded.
    allocating: Arc<tokio::sync::Mutex<()>>,
}

impl Pool {
    fn without_plugin() -> Self {
        Self {
            plugin: None,
            healthy: BTreeSet::new(),
            changed_at: Instant::now(),
            allocating: Arc::default(),
        }
    }

    fn is_abandoned(&self) -> bool {
        self.plugin.is_none() && self.changed_at.elapsed() >= PLUGIN_PATIENCE
    }
}

impl Devices {
    /// Reads what an earlier agent has recorded below `root`.
    pub(crate) fn open(root: &Path) -> Self {
        let names = record::resources(root).into_iter();
        Self {
            root: root.to_owned(),
            pools: Mutex::new(names.map(|name| (name, Pool::without_plugin())).collect()),
            allocations: Mutex::new(record::read_all(root)),
            changed: Notify::new(),
        }
    }

    /// Sets each device resource in `allocatable` to the amount against which pods are admitted.
    pub(crate) fn adjust(&self, allocatable: &mut Amounts) {
        let pools = lock(&self.pools).clone();
        for (name, pool) in pools {
            if pool.plugin.is_none() && !pool.is_abandoned() {
                // The plugin is probably restarting. Admission does not check an extended resource
                // that is not listed, so the pod is admitted and then waits for the plugin.
                allocatable.remove(&name);
                continue;
            }
            // A held device counts even if it has failed. Admission subtracts its holder's request,
            // which would otherwise use up a healthy device as well.
            let mut usable = self.held(&name);
            usable.extend(pool.healthy);
            allocatable.insert(name, i64::try_from(usable.len()).unwrap_or(i64::MAX));
        }
    }

    /// Frees the devices of a pod whose containers have stopped for good.
    pub(crate) fn release(&self, uid: &str) {
        if lock(&self.allocations).remove(uid).is_some() {
            record::remove(&self.root, uid);
        }
    }

    /// Returns the health of a pod's devices, for each container and resource.
    pub(crate) fn health(&self, uid: &str) -> Vec<(String, ResourceStatus)> {
        let allocations = lock(&self.allocations).get(uid).cloned().unwrap_or_default();
        let pools = lock(&self.pools);
        let status = |Allocation { container, resource, ids, .. }| {
            let pool = pools.get(&resource).filter(|pool| pool.plugin.is_some());
            let device = |resource_id: String| {
                let health = match pool {
                    Some(pool) if pool.healthy.contains(&resource_id) => "Healthy",
                    Some(_) => "Unhealthy",
                    None => "Unknown",
                };
                ResourceHealth { resource_id, health: health.into(), ..Default::default() }
            };
            let resources = ids.into_iter().map(device).collect();
            (container, ResourceStatus { name: resource, resources, ..Default::default() })
        };
        allocations.into_iter().map(status).collect()
    }

    /// Returns the devices of a resource that any pod holds.
    fn held(&self, resource: &str) -> BTreeSet<String> {
        let allocations = lock(&self.allocations);
        let held = allocations.values().flatten().filter(|it| it.resource == resource);
        held.flat_map(|it| it.ids.iter().cloned()).collect()
    }

    /// Makes `plugin` the one that serves its resource, in place of any other.
    fn connect(&self, plugin: &Arc<Plugin>, healthy: BTreeSet<String>) -> Result<(), FileError> {
        // Once the Node offers the resource, no later agent may start a pod without its devices.
        record::add_resource(&self.root, &plugin.resource)?;
        let mut pools = lock(&self.pools);
        let pool = pools.entry(plugin.resource.clone()).or_insert_with(Pool::without_plugin);
        pool.plugin = Some(plugin.clone());
        pool.healthy = healthy;
        self.changed.notify_one();
        Ok(())
    }

    /// Records a plugin's latest list of healthy devices, or with `None` that it has disconnected.
    /// Returns false, and changes nothing, if the plugin no longer serves its resource.
    fn update(&self, plugin: &Arc<Plugin>, healthy: Option<BTreeSet<String>>) -> bool {
        let mut pools = lock(&self.pools);
        let is_current =
            |pool: &&mut Pool| pool.plugin.as_ref().is_some_and(|it| Arc::ptr_eq(it, plugin));
        let Some(pool) = pools.get_mut(&plugin.resource).filter(is_current) else { return false };

        if healthy.is_none() {
            pool.plugin = None;
        }
        pool.healthy = healthy.unwrap_or_default();
        pool.changed_at = Instant::now();
        self.changed.notify_one();
        true
    }
}

/// Keeps the Node's capacity of each resource at the number of its healthy devices, and their
/// health in the statuses of pods.
pub(crate) async fn report(agent: Arc<Agent>) {
    loop {
        // The next report is due after a change or after the interval, so a timeout is no error.
        timeout(REPORT_INTERVAL, agent.devices.changed.notified()).await.ok();
        let holders = Vec::from_iter(lock(&agent.devices.allocations).keys().cloned());
        holders.iter().filter_map(|uid| agent.worker(uid)).for_each(|worker| worker.publish());
        let Some(node) = agent.node() else { continue };

        let pools = lock(&agent.devices.pools).clone();
        let mut changes = BTreeMap::new();
        for (name, pool) in pools {
            let count = i64::try_from(pool.healthy.len()).unwrap_or(i64::MAX);
            if to_amount(&node.status.capacity, &name) != Some(count) {
                changes.insert(name, count.to_string());
            } else if pool.is_abandoned() {
                forget_unless_requested(&agent, &name);
            }
        }
        if changes.is_empty() {
            continue;
        }

        let path = format!("{}/status", Resource::NODES.path(&agent.node_key()));
        let patch = serde_json::json!({"status": {"capacity": changes, "allocatable": changes}});
        match agent.client.patch(&path, Patch::Merge, &patch).await {
            Ok(written) => agent.nodes.observe(written),
            Err(error) => tracing::debug!("cannot report the devices: {}", describe(&error)),
        }
    }
}

/// Forgets a resource whose plugin is gone, so that its capacity may be set by other means.
fn forget_unless_requested(agent: &Agent, name: &str) {
    let mut pods = agent.all_workers().into_iter().filter_map(|worker| worker.allocation());
    if pods.any(|pod| pod.requests().contains_key(name)) {
        return;
    }
    let mut pools = lock(&agent.devices.pools);
    if pools.get(name).is_some_and(Pool::is_abandoned) {
        pools.remove(name);
        record::remove_resource(&agent.devices.root, name);
    }
}
