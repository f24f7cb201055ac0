//! Stops the pods of a node whose deletion has revoked its certificate.
//!
//! The control plane deletes those pods, and starts a StatefulSet's elsewhere. The node can no longer
//! see that, and would go on running them beside their successors.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use isopod_kube_client::Resource;
use tokio::time::{Instant, sleep};

use crate::agent::Agent;

/// The reason in the server's refusal of a revoked certificate.
const NODE_DELETED: &str = "NodeDeleted";
/// The time for which the pods of a missing Node are kept, in case it registers again.
const QUARANTINE: Duration = Duration::from_secs(40);
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) async fn follow_revocation(agent: Arc<Agent>) {
    let mut refused_since = None;
    loop {
        sleep(CHECK_INTERVAL).await;
        if agent.has_lease.load(Ordering::Relaxed) && refused_since.is_none() {
            continue;
        }

        let answer = agent.client.find(&Resource::NODES, &agent.node_key()).await;
        let is_revoked = match &answer {
            Err(error) if error.reason() == NODE_DELETED => {
                refused_since.get_or_insert_with(Instant::now).elapsed() >= QUARANTINE
            }
            // A server that cannot be reached says nothing either way.
            Err(_) => continue,
            Ok(_) => {
                refused_since = None;
                false
            }
        };

        if agent.is_revoked.swap(is_revoked, Ordering::Relaxed) != is_revoked {
            if let Err(error) = answer {
                tracing::warn!("stopping the pods: {error}");
            }
            agent.pods_changed.notify_one();
        }
    }
}
