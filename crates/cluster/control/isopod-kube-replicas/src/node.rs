//! The agent on a node. It runs a thread for each group of which the node has or needs a copy.

mod disk;
mod drbd;
mod failures;
mod filesystem;
mod image;
mod maintenance;
mod users;
mod worker;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use isopod_kube_client::{Client, Key, TypedInformer};
use isopod_kube_network::NodeView;
use isopod_kube_network::overlay::Member;
use isopod_kube_types::core::PersistentVolumeClaim;
use tokio::sync::Notify;

pub(crate) use self::drbd::check_module;
use self::worker::Worker;
use crate::group::{self, Groups};
use crate::{Error, Result, is_replicated};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The settings of a node.
pub struct NodeOptions {
    /// The Node's name.
    pub name: String,
    /// The directory of its copies.
    pub directory: PathBuf,
    /// Whether the pod network is WireGuard, which then carries the replication too.
    pub uses_wireguard: bool,
}

/// The state that the workers share.
struct Host {
    options: NodeOptions,
    client: Client,
    groups: Groups,
    nodes: TypedInformer<NodeView>,
    runtime: tokio::runtime::Handle,
}

/// Keeps this node's copies. A node that has never had a copy first waits for a replicated claim.
pub async fn run(
    client: Client,
    options: NodeOptions,
    nodes: TypedInformer<NodeView>,
    claims: TypedInformer<PersistentVolumeClaim>,
) -> Infallible {
    if !may_exist(&options.directory) {
        let needed = Arc::new(Notify::new());
        let notify = Arc::clone(&needed);
        claims.on_change(move |change| {
            let claim: &PersistentVolumeClaim = change.object();
            if is_replicated(claim) {
                notify.notify_one();
            }
        });
        needed.notified().await;
    }

    nodes.synced().await;
    let groups = group::watch(&client);
    let runtime = tokio::runtime::Handle::current();
    let host = Arc::new(Host { options, client, groups, nodes, runtime });
    let mut workers = BTreeMap::<String, JoinHandle<()>>::new();
    loop {
        workers.retain(|_, thread| !thread.is_finished());
        for group in host.groups.list() {
            // The watch has logged a record that cannot be read.
            let Ok(group) = &*group else { continue };
            if workers.contains_key(group.id()) || !host.is_involved_in(group) {
                continue;
            }
            let worker = Worker::new(Arc::clone(&host), group);
            match std::thread::Builder::new().name("replica".into()).spawn(|| worker.run()) {
                Ok(thread) => drop(workers.insert(group.id().to_owned(), thread)),
                Err(error) => tracing::warn!(group = group.title(), "cannot start: {error}"),
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Reports whether a path exists or cannot be inspected. A copy on a failing disk is still a copy.
fn may_exist(path: &Path) -> bool {
    path.try_exists().unwrap_or(true)
}

impl Host {
    fn is_involved_in(&self, group: &crate::Group) -> bool {
        let NodeOptions { name, directory, .. } = &self.options;
        let record = &group.record;
        let is_expected = match record.is_deleted {
            true => record.reports.contains_key(name),
            false => record.roles.member(name).is_some(),
        };
        is_expected || may_exist(&directory.join(group.id()))
    }

    /// Returns the address at which a node replicates.
    fn address_of(&self, node: &str) -> Result<IpAddr> {
        let member = self.nodes.get(&Key::new("", node)).and_then(|node| Member::of(&node));
        let address = member.and_then(|member| match self.options.uses_wireguard {
            true => member.pod_cidrs.first().map(|range| range.address()),
            false => member.addresses.first().copied(),
        });
        address.ok_or_else(|| Error::Refused(format!("the node {node} has no address")))
    }
}
