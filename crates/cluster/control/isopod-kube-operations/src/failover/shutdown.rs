//! Hands a machine's duties over before it shuts down. A failure only costs a failover, so it is
//! logged and the shutdown goes on.

use std::time::Duration;

use isopod_base::chain;
use isopod_kube_client::{Client, Error, Key};
use isopod_kube_replicas::shutdown::{ANNOTATION, Progress};
use isopod_kube_types::core::Node;
use tokio::time::{Instant, sleep, timeout};

use super::{CONTROLLERS_LEASE, SCHEDULER_LEASE, pass_leases_on};
use crate::objects;

/// The longest handover. Pods get 30 s to stop by default, and a unit 90 s.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(60);
/// The time for the API to answer, and for the controller to begin.
const PATIENCE: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Moves the replicated volumes of which a node is the primary to their standbys, as a drain does.
pub async fn hand_over_volumes(client: &Client, node: &str) {
    match timeout(HANDOVER_TIMEOUT, hand_over(client, node)).await {
        Ok(Ok(Progress::Done)) => {}
        Ok(Ok(_)) => tracing::warn!("no standby takes this node's replicated volumes"),
        Ok(Err(error)) => tracing::warn!("cannot hand over replicated volumes: {}", chain(&error)),
        Err(_) => tracing::warn!("the handover of replicated volumes has timed out"),
    }
}

async fn hand_over(client: &Client, name: &str) -> Result<Progress, Error> {
    let key = Key::new("", name);
    let Ok(found) = timeout(PATIENCE, objects::find::<Node>(client, &key)).await else {
        tracing::info!("the API does not answer, so nothing is handed over");
        return Ok(Progress::Done);
    };
    let Some(node) = found?.filter(|node| Progress::of(node) != Progress::Done) else {
        return Ok(Progress::Done);
    };

    tracing::info!("handing over the replicated volumes");
    objects::patch(client, &node, |it| it.metadata.annotations.insert(ANNOTATION, "true")).await?;
    let began = Instant::now();
    loop {
        match Progress::of(&objects::get(client, &key).await?) {
            Progress::UnderWay => {}
            Progress::Stalled if began.elapsed() < PATIENCE => {}
            ended => return Ok(ended),
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Frees the Leases of a server's controllers and scheduler for the other servers.
pub async fn release_leases(client: &Client, server: &str) {
    let leases = [CONTROLLERS_LEASE, SCHEDULER_LEASE];
    match timeout(PATIENCE, pass_leases_on(client, &leases, server, "")).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!("the Leases are left to expire: {}", chain(&error)),
        Err(_) => tracing::warn!("the Leases are left to expire: the API does not answer"),
    }
}
