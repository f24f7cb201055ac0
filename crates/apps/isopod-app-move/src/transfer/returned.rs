//! Ends the pods of a server that comes back after it has been replaced.
//!
//! A machine that was only cut off still runs them, on data that the cluster has given up. Its
//! server learns that it was removed and exits, so no agent is left that would stop them.

use std::path::Path;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use isopod_cri::v1;
use isopod_kube_client::{Client, Key, Resource};
use tokio::time::{sleep, timeout};

use super::{Error, Result};

/// The time in which the Node must go, and another server must say so. It goes just after the member.
const PATIENCE: Duration = Duration::from_secs(15);
/// The time that a container gets to end. Its data may yet be needed.
const GRACE_PERIOD_S: i64 = 30;
const STOP_TIMEOUT: Duration = Duration::from_secs(120);

/// Stops the pods of a removed server if its Node is gone too. After `cluster remove` alone, the
/// cluster still counts on them. `endpoint` is the socket of the container runtime.
pub async fn stop_pods_if_replaced(client: &Client, node: &str, endpoint: &Path) -> Result<()> {
    let runtime = isopod_cri::Client::new(endpoint);
    let mut service = runtime.runtime();
    let listed = timeout(PATIENCE, service.list_containers(v1::ListContainersRequest::default()));
    let listed = match listed.await {
        Ok(Ok(listed)) => listed,
        // A runtime that has not started since the boot has no pods.
        _ if matches!(endpoint.try_exists(), Ok(false)) => return Ok(()),
        Ok(Err(status)) => {
            return Err(Error::Refused(format!(
                "cannot list the containers: {}",
                status.message()
            )));
        }
        Err(_) => return Err(Error::Refused("the runtime does not answer".into())),
    };

    let mut containers = listed.into_inner().containers;
    containers.retain(|container| container.state() == v1::ContainerState::ContainerRunning);
    if containers.is_empty() || !is_deleted(client, node).await? {
        return Ok(());
    }

    tracing::warn!("this machine has been replaced, so its pods are stopped; their data stays");
    let stop = async |container: v1::Container| {
        let request =
            v1::StopContainerRequest { container_id: container.id, timeout: GRACE_PERIOD_S };
        runtime.runtime().stop_container(request).await
    };
    let outcomes = timeout(STOP_TIMEOUT, join_all(containers.into_iter().map(stop))).await;
    let outcomes = outcomes.map_err(|_| Error::Refused("the runtime does not answer".into()))?;
    match outcomes.into_iter().find_map(std::result::Result::err) {
        Some(status) => {
            Err(Error::Refused(format!("cannot stop a container: {}", status.message())))
        }
        None => Ok(()),
    }
}

async fn is_deleted(client: &Client, node: &str) -> Result<bool> {
    let began = Instant::now();
    loop {
        match client.find(&Resource::NODES, &Key::new("", node)).await {
            Ok(None) => return Ok(true),
            found if began.elapsed() > PATIENCE => return Ok(found?.is_none()),
            _ => sleep(Duration::from_secs(1)).await,
        }
    }
}
