//! The connection to the container runtime, and the events that wake pod workers.

use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use isopod_base::lock;
use isopod_cri::{Client, Code, ImageClient, Response, RuntimeClient, Status, v1};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::agent::Agent;
use crate::stats::operations::{self, runtime_call};

pub(crate) const POD_UID_LABEL: &str = "io.kubernetes.pod.uid";
/// The limit of a call that has no duration of its own.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(120);
const RECONNECT_PAUSE: Duration = Duration::from_millis(200);
/// The interval between listings for a runtime without events.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between listings that make up for lost events.
const RELIST_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) struct Runtime {
    client: Client,
    pub(crate) version: v1::VersionResponse,
    /// The reason for which pods cannot get a network, if there is one.
    pub(crate) network_problem: watch::Sender<Option<String>>,
    /// The last answer to `Status`, for the features in it.
    last_status: Mutex<v1::StatusResponse>,
}

/// A failed call to the runtime, in the runtime's words.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.message())]
pub(crate) struct CallError(Box<Status>);

impl From<Status> for CallError {
    fn from(status: Status) -> Self {
        Self(Box::new(status))
    }
}

impl CallError {
    pub(crate) fn code(&self) -> Code {
        self.0.code()
    }
}

/// Awaits a call within [`CALL_TIMEOUT`].
pub(crate) async fn call<T>(
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, CallError> {
    call_within(CALL_TIMEOUT, call).await
}

pub(crate) async fn call_within<T>(
    limit: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, CallError> {
    // Boxing keeps the futures of pod workers small.
    let expired = |_| Status::deadline_exceeded("context deadline exceeded");
    Ok(timeout(limit, Box::pin(call)).await.map_err(expired)??.into_inner())
}

/// Awaits a call for which a missing object means success.
async fn unless_gone<T>(
    limit: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<(), CallError> {
    match call_within(limit, call).await {
        Err(error) if error.code() != Code::NotFound => Err(error),
        _ => Ok(()),
    }
}

impl Runtime {
    /// Waits until the runtime answers.
    pub(crate) async fn connect(endpoint: &Path) -> Self {
        let client = Client::new(endpoint);
        let mut attempts = 0u32;
        loop {
            let request = v1::VersionRequest { version: "0.1.0".into() };
            match call(client.runtime().version(request)).await {
                Ok(version) => {
                    let network_problem = watch::Sender::new(None);
                    let runtime =
                        Self { client, version, network_problem, last_status: Mutex::default() };
                    // The first pod needs the features. The node's status asks again and again.
                    runtime.status().await.ok();
                    return runtime;
                }
                Err(error) if attempts % 300 == 10 => {
                    tracing::warn!(endpoint = %endpoint.display(), "waiting for the container runtime: {error}");
                }
                Err(_) => {}
            }
            attempts = attempts.wrapping_add(1);
            sleep(RECONNECT_PAUSE).await;
        }
    }

    pub(crate) fn pods(&self) -> RuntimeClient {
        self.client.runtime()
    }

    pub(crate) fn images(&self) -> ImageClient {
        self.client.images()
    }

    /// Returns whether the cgroup driver is systemd, if the runtime reports its driver.
    pub(crate) async fn uses_systemd(&self) -> Option<bool> {
        let config = call(self.pods().runtime_config(v1::RuntimeConfigRequest {})).await.ok()?;
        Some(config.linux?.cgroup_driver() == v1::CgroupDriver::Systemd)
    }

    pub(crate) async fn status(&self) -> Result<v1::StatusResponse, CallError> {
        let status = call(self.pods().status(v1::StatusRequest { verbose: false })).await?;
        lock(&self.last_status).clone_from(&status);
        Ok(status)
    }

    pub(crate) fn last_status(&self) -> v1::StatusResponse {
        lock(&self.last_status).clone()
    }

    /// Returns the features of a runtime handler. The default one has no name.
    pub(crate) fn features_of(&self, handler: &str) -> v1::RuntimeHandlerFeatures {
        let status = lock(&self.last_status);
        let found = status.runtime_handlers.iter().find(|it| it.name == handler);
        found.and_then(|it| it.features).unwrap_or_default()
    }

    /// Returns whether the default handler can make mounts read-only recursively.
    pub(crate) fn has_recursive_read_only(&self) -> bool {
        self.features_of("").recursive_read_only_mounts
    }

    /// Lists the sandboxes of one pod, or of all.
    pub(crate) async fn sandboxes(
        &self,
        uid: Option<&str>,
    ) -> Result<Vec<v1::PodSandbox>, CallError> {
        let filter =
            Some(v1::PodSandboxFilter { label_selector: selector(uid), ..Default::default() });
        let request = v1::ListPodSandboxRequest { filter };
        let listed = call(self.pods().list_pod_sandbox(request))
            .inspect(runtime_call("list_podsandbox"))
            .await;
        Ok(listed?.items)
    }

    /// Lists the containers of one pod, or of all.
    pub(crate) async fn containers(
        &self,
        uid: Option<&str>,
    ) -> Result<Vec<v1::Container>, CallError> {
        let filter =
            Some(v1::ContainerFilter { label_selector: selector(uid), ..Default::default() });
        let request = v1::ListContainersRequest { filter };
        let listed = call(self.pods().list_containers(request))
            .inspect(runtime_call("list_containers"))
            .await;
        Ok(listed?.containers)
    }

    pub(crate) async fn container_status(
        &self,
        id: &str,
    ) -> Result<v1::ContainerStatus, CallError> {
        let request = v1::ContainerStatusRequest { container_id: id.to_owned(), verbose: false };
        let response = call(self.pods().container_status(request))
            .inspect(runtime_call("container_status"))
            .await?;
        let missing = || Status::not_found(format!("the runtime has no status for container {id}"));
        Ok(response.status.ok_or_else(missing)?)
    }

    /// Sends the stop signal, and SIGKILL after `timeout_s`.
    pub(crate) async fn stop_container(&self, id: &str, timeout_s: i64) -> Result<(), CallError> {
        let request = v1::StopContainerRequest { container_id: id.to_owned(), timeout: timeout_s };
        let limit = CALL_TIMEOUT + Duration::from_secs(timeout_s.unsigned_abs());
        unless_gone(limit, self.pods().stop_container(request))
            .inspect(runtime_call("stop_container"))
            .await
    }

    pub(crate) async fn remove_container(&self, id: &str) -> Result<(), CallError> {
        let request = v1::RemoveContainerRequest { container_id: id.to_owned() };
        unless_gone(CALL_TIMEOUT, self.pods().remove_container(request))
            .inspect(runtime_call("remove_container"))
            .await
    }

    pub(crate) async fn stop_sandbox(&self, id: &str) -> Result<(), CallError> {
        let request = v1::StopPodSandboxRequest { pod_sandbox_id: id.to_owned() };
        unless_gone(CALL_TIMEOUT, self.pods().stop_pod_sandbox(request))
            .inspect(runtime_call("stop_podsandbox"))
            .await
    }

    pub(crate) async fn remove_sandbox(&self, id: &str) -> Result<(), CallError> {
        let request = v1::RemovePodSandboxRequest { pod_sandbox_id: id.to_owned() };
        unless_gone(CALL_TIMEOUT, self.pods().remove_pod_sandbox(request))
            .inspect(runtime_call("remove_podsandbox"))
            .await
    }

    pub(crate) async fn container_stats(&self) -> Result<Vec<v1::ContainerStats>, CallError> {
        let request = v1::ListContainerStatsRequest { filter: Some(Default::default()) };
        Ok(call(self.pods().list_container_stats(request)).await?.stats)
    }

    /// Returns the pod's UID, the ID and the state of each sandbox and container.
    async fn states(&self) -> Result<HashSet<(String, String, i32)>, CallError> {
        let sandboxes =
            self.sandboxes(None).await?.into_iter().map(|it| (it.labels, it.id, it.state));
        let containers =
            self.containers(None).await?.into_iter().map(|it| (it.labels, it.id, it.state));
        let all = sandboxes.chain(containers);
        Ok(all
            .filter_map(|(mut labels, id, state)| Some((labels.remove(POD_UID_LABEL)?, id, state)))
            .collect())
    }
}

fn selector(uid: Option<&str>) -> BTreeMap<String, String> {
    uid.map(|uid| (POD_UID_LABEL.to_owned(), uid.to_owned())).into_iter().collect()
}

/// Tells workers about changes in the runtime: from its events, and by comparing listings.
pub(crate) async fn follow_events(agent: Arc<Agent>) {
    let (interval, mut changes) = watch::channel(POLL_INTERVAL);
    let stream = async {
        loop {
            let status = forward_events(&agent, &interval).await;
            interval.send_replace(POLL_INTERVAL);
            if status.code() == Code::Unimplemented {
                return tracing::info!("the runtime has no container events; polling it instead");
            }
            sleep(RECONNECT_PAUSE).await;
        }
    };
    let relist = async {
        let mut known = HashSet::new();
        loop {
            let started = Instant::now();
            let states = agent.runtime.states().await;
            operations::observe(&operations::RELIST, &[], started.elapsed());
            if let Ok(states) = states {
                let changed = states.symmetric_difference(&known);
                changed
                    .filter_map(|(uid, ..)| agent.worker(uid))
                    .for_each(|worker| worker.invalidate());
                known = states;
            }
            let pause = *changes.borrow_and_update();
            // A new interval and the end of the pause both start the next listing.
            timeout(pause, changes.changed()).await.ok();
            operations::observe(&operations::RELIST_INTERVAL, &[], started.elapsed());
        }
    };
    tokio::join!(stream, relist);
}

/// Returns the status with which the stream of events ends.
async fn forward_events(agent: &Agent, interval: &watch::Sender<Duration>) -> Status {
    let mut events = match agent.runtime.pods().get_container_events(v1::GetEventsRequest {}).await
    {
        Ok(response) => response.into_inner(),
        Err(status) => return status,
    };
    interval.send_replace(RELIST_INTERVAL);
    // The runtime may have restarted, and events may have been missed.
    agent.node_changed.notify_one();
    agent.all_workers().iter().for_each(|worker| worker.invalidate());
    loop {
        let event = match events.message().await {
            Ok(Some(event)) => event,
            Ok(None) => return Status::unavailable("the stream ended"),
            Err(status) => return status,
        };
        match event.pod_sandbox_status.and_then(|sandbox| sandbox.metadata) {
            Some(metadata) => {
                agent.worker(&metadata.uid).iter().for_each(|worker| worker.invalidate())
            }
            None => {
                let workers = agent.all_workers().into_iter();
                workers
                    .filter(|worker| worker.owns(&event.container_id))
                    .for_each(|it| it.invalidate());
            }
        }
    }
}
