//! Keeps the peers of the WireGuard backend in step with the Node objects.

use std::sync::Arc;
use std::time::Duration;

use isopod_kube_client::WorkQueue;
use isopod_kube_network::overlay::{Member, TABLE};
use isopod_kube_network::wireguard::{peers, plan, public_key};
use isopod_kube_overlay::wireguard::{connect, forbid_plaintext};
use tokio::task::spawn_blocking;

use crate::context::{Context, settle, started_queue};
use crate::error::Result;
use crate::overlay::{report, watch_kernel};
use crate::table::PlannedTable;

/// The interval at which a silent peer is tried at its published address again.
const RESYNC: Duration = Duration::from_secs(60);

pub(crate) async fn run(context: Arc<Context>, uses_external_ips: bool) -> Result<()> {
    if context.options.node_name.is_none() {
        return Ok(());
    }
    // Pods may start while no server answers. Each pass repeats this, and reports a failure.
    forbid_plaintext(&context.options.cluster_cidrs).ok();

    let queue = started_queue();
    let on_node = queue.clone();
    context.on_node_change(move || on_node.add(()));
    on_key_change(&context, &queue);
    let _watches = watch_kernel(&queue);
    // The peers of the previous process stay in force until all nodes are known.
    context.informers.nodes().synced().await;

    let mut table = PlannedTable::new(TABLE);
    loop {
        queue.next().await;
        let shared = Arc::clone(&context);
        let result;
        (result, table) =
            spawn_blocking(move || (reconcile(&shared, uses_external_ips, &mut table), table))
                .await?;
        if let Err(error) = &result {
            report(&context, error);
        }
        settle(&queue, &(), "route pod traffic to other nodes", result);
        queue.add_after((), RESYNC);
    }
}

/// Starts a pass when a node publishes or withdraws a key.
pub(crate) fn on_key_change(context: &Context, queue: &WorkQueue<()>) {
    let queue = queue.clone();
    context.informers.nodes().on_change(move |change| {
        if change.differs(public_key) {
            queue.add(());
        }
    });
}

fn reconcile(context: &Context, uses_external_ips: bool, table: &mut PlannedTable) -> Result<()> {
    let cluster_cidrs = &context.options.cluster_cidrs;
    forbid_plaintext(cluster_cidrs)?;
    let Some(own) = Member::of(&context.node_view()) else { return Ok(()) };

    let peers = peers(&own, &context.informers.nodes().list(), cluster_cidrs, uses_external_ips);
    table.apply(plan(&own, &peers, uses_external_ips))?;
    Ok(connect(&own, &peers)?)
}
