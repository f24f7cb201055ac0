//! Keeps the peers of the WireGuard backend in step with the Node objects.

use std::sync::Arc;
use std::time::Duration;

use isopod_kube_client::WorkQueue;
use isopod_kube_network::overlay::{Member, TABLE};
use isopod_kube_network::wireguard::{Mesh, is_server, public_key};
use isopod_kube_overlay::wireguard::{Tunnel, forbid_plaintext};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::context::{Context, settle, started_queue};
use crate::error::Result;
use crate::overlay::{report, watch_kernel};
use crate::table::PlannedTable;

/// The interval at which sessions are checked, so that a silent peer is tried at its published
/// address again.
const SLOW_POLL: Duration = Duration::from_secs(60);
/// The same while there is a relay. Two nodes may disagree about their path for this long, and
/// lose packets meanwhile.
const FAST_POLL: Duration = Duration::from_millis(500);

struct Reconciler {
    context: Arc<Context>,
    uses_external_ips: bool,
    table: PlannedTable,
    tunnel: Tunnel,
    /// Whether a peer can be reached either directly or through the relay.
    has_choice: bool,
}

pub(crate) async fn run(context: Arc<Context>, uses_external_ips: bool) -> Result<()> {
    if context.options.node_name.is_none() {
        if uses_external_ips {
            tracing::warn!("this server has no node, so it cannot reach the nodes behind NAT");
        }
        return Ok(());
    }
    // Pods may start while no server answers. Each pass repeats this, and reports a failure.
    forbid_plaintext(&context.options.cluster_cidrs).ok();

    let queue = started_queue();
    let on_node = queue.clone();
    context.on_node_change(move || on_node.add(()));
    on_peer_change(&context, &queue);
    let _watches = watch_kernel(&queue);
    // The peers of the previous process stay in force until all nodes are known.
    context.informers.nodes().synced().await;

    let mut reconciler = Reconciler {
        context,
        uses_external_ips,
        table: PlannedTable::new(TABLE),
        tunnel: Tunnel::default(),
        has_choice: false,
    };
    loop {
        let pause = if reconciler.has_choice { FAST_POLL } else { SLOW_POLL };
        let is_due = timeout(pause, queue.next()).await.is_ok();
        let queue = queue.clone();
        let step = move || {
            match is_due {
                true => reconciler.pass(&queue),
                false => reconciler.poll(&queue),
            }
            reconciler
        };
        reconciler = spawn_blocking(step).await?;
    }
}

/// Starts a pass when a node publishes or withdraws a key, or may become the relay.
pub(crate) fn on_peer_change(context: &Context, queue: &WorkQueue<()>) {
    let queue = queue.clone();
    context.informers.nodes().on_change(move |change| {
        if change.differs(|node| public_key(node).map(|key| (key, is_server(node)))) {
            queue.add(());
        }
    });
}

impl Reconciler {
    fn pass(&mut self, queue: &WorkQueue<()>) {
        let result = self.reconcile();
        if let Err(error) = &result {
            report(&self.context, error);
        }
        settle(queue, &(), "route pod traffic to other nodes", result);
    }

    /// Starts a pass if a session has begun or ended. A deleted device starts one by itself.
    fn poll(&mut self, queue: &WorkQueue<()>) {
        if self.tunnel.have_sessions_changed().unwrap_or(false) {
            queue.add(());
        }
    }

    fn reconcile(&mut self) -> Result<()> {
        let cluster_cidrs = &self.context.options.cluster_cidrs;
        forbid_plaintext(cluster_cidrs)?;
        let Some(own) = Member::of(&self.context.node_view()) else { return Ok(()) };

        let nodes = self.context.informers.nodes().list();
        let mesh = Mesh::new(&own, &nodes, cluster_cidrs, self.uses_external_ips);
        self.has_choice = mesh.relay.is_some() && mesh.peers.len() > 1;
        self.table.apply(mesh.plan(&own))?;
        Ok(self.tunnel.connect(&own, &mesh)?)
    }
}
