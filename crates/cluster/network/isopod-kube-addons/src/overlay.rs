//! Keeps the routes to other nodes' pods in step with the Node objects.
//!
//! A node without peers has no device, route, table or subscription to the kernel.

use std::sync::Arc;

use isopod_kube_client::WorkQueue;
use isopod_kube_network::overlay::{self, Member, TABLE};
use isopod_kube_network::wireguard::public_key;
use isopod_kube_overlay::Backend;
use isopod_kube_types::Kind;
use isopod_kube_types::core::{Node, ObjectReference};
use isopod_netfilter::Subnet;
use tokio::task::spawn_blocking;

use crate::context::{Context, Task, settle, started_queue};
use crate::error::{Error, Result};
use crate::table::{PlannedTable, watch_netlink, watch_ruleset};

pub(crate) async fn run(context: Arc<Context>) -> Result<()> {
    if context.options.node_name.is_none() {
        return Ok(());
    }
    let backend = context.options.backend;
    let mut table = PlannedTable::new(TABLE);
    if backend == Backend::None {
        return disconnect(&mut table);
    }

    let nodes = context.informers.nodes();
    let queue = started_queue();
    let on_node = queue.clone();
    context.on_node_change(move || on_node.add(()));
    crate::wireguard::on_peer_change(&context, &queue);
    // The routes of the previous process stay in force until all nodes are known.
    nodes.synced().await;

    let mut watches = None;
    loop {
        queue.next().await;
        let own = Member::of(&context.node_view());
        // A node that uses WireGuard must not be sent plaintext, as during a change of the backend.
        let (plain, encrypting): (Vec<_>, Vec<_>) =
            nodes.list().into_iter().partition(|node| public_key(node).is_none());
        let cluster_cidrs = &context.options.cluster_cidrs;
        let closed = if encrypting.is_empty() { Vec::new() } else { cluster_cidrs.clone() };
        let peers = |own| overlay::peers_among(own, &plain, cluster_cidrs);
        let peers = own.as_ref().map(peers).unwrap_or_default();
        let Some(own) = own.filter(|_| !peers.is_empty() || !closed.is_empty()) else {
            watches = None;
            settle(&queue, &(), "remove the routes to other nodes", disconnect(&mut table));
            continue;
        };

        watches.get_or_insert_with(|| watch_kernel(&queue));

        let result;
        (result, table) =
            spawn_blocking(move || (connect(backend, &own, &peers, &closed, &mut table), table))
                .await?;
        if let Err(error) = &result {
            report(&context, error);
        }
        settle(&queue, &(), "route pod traffic to other nodes", result);
    }
}

/// Starts a pass whenever another program changes rules, links or routes.
pub(crate) fn watch_kernel(queue: &WorkQueue<()>) -> [Task; 2] {
    let on_ruleset = queue.clone();
    let on_link = queue.clone();
    let open = isopod_kube_overlay::subscribe;
    let is_relevant = isopod_kube_overlay::is_relevant_event;
    [
        Task::spawn(watch_ruleset(move || on_ruleset.add(()))),
        Task::spawn(watch_netlink(open, is_relevant, move || on_link.add(()))),
    ]
}

/// Records a failure as an Event of this node.
pub(crate) fn report(context: &Context, error: &Error) {
    // `kubectl describe` expects a node's name as the UID.
    let name = context.node_name().to_owned();
    let node = ObjectReference {
        kind: Node::KIND.into(),
        uid: name.clone(),
        name,
        ..ObjectReference::default()
    };
    let message = isopod_base::chain(error).to_string();
    context.events.warning(&node, "PodNetworkFailed", &message);
}

fn connect(
    backend: Backend,
    own: &Member,
    peers: &[Member],
    closed: &[Subnet],
    table: &mut PlannedTable,
) -> Result<()> {
    // The table comes first, so that the port is never open to strangers.
    if backend == Backend::Vxlan {
        table.apply(overlay::plan(own, peers))?;
    }
    let mut unreachable = isopod_kube_overlay::connect(backend, own, peers, closed)?;
    if backend != Backend::Vxlan {
        table.delete()?;
    }
    match unreachable.pop_first() {
        None => Ok(()),
        Some((node, reason)) => Err(Error::NoRoute { node, others: unreachable.len(), reason }),
    }
}

fn disconnect(table: &mut PlannedTable) -> Result<()> {
    isopod_kube_overlay::disconnect()?;
    table.delete()
}
