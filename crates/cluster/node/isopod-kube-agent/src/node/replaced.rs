//! Pods that outlive their Node, on a machine that has registered again.
//!
//! The new Node may have another pod range. The old one can then go to another node, whose pods
//! would get the same addresses.

use std::sync::Arc;
use std::time::Duration;

use isopod_kube_network::NodeView;
use isopod_kube_pods::Reason;

use crate::agent::Agent;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The polls for which the pod's address and the Node's range are awaited.
const POLLS: u32 = 300;

/// Evicts a pod from before the registration if its address is not in the new Node's range.
pub(super) async fn evict_if_misaddressed(agent: Arc<Agent>, uid: String) {
    for _ in 0..POLLS {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some((worker, node)) = agent.worker(&uid).zip(agent.node()) else { continue };
        let pod = worker.pod();
        // Nothing would replace a static pod.
        if pod.is_static() || pod.spec().host_network {
            return;
        }

        let ranges = NodeView::from(&*node).pod_cidrs();
        let address = worker.pod_ips().first().and_then(|address| address.parse().ok());
        let Some(address) = address.filter(|_| !ranges.is_empty()) else { continue };
        if !ranges.iter().any(|range| range.contains(address)) {
            let message =
                format!("The node registered again, and no longer has the address {address}.");
            worker.evict(Reason::new("NodeReplaced", message), pod.grace_period_s(), true).await;
        }
        return;
    }
}
