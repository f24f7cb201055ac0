//! Reads a pod's sandboxes and containers from the runtime.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::io::{Read, Seek, SeekFrom};
use std::sync::Arc;

use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_cri::v1;
use isopod_kube_pods::{Container, ContainerSpec, Health, Observation, Pod, Sandbox, State};
use isopod_kube_types::core::{ContainerUser, LinuxContainerUser, TerminationMessagePolicy};
use tokio::sync::Mutex;

use super::probes::Prober;
use super::signals::Trigger;
use super::{Worker, retry_pause};
use crate::config::{self, annotations};
use crate::logs;
use crate::runtime::{CallError, Runtime, call};

const MESSAGE_MAX_BYTES: u64 = 4096;
/// The limit on the termination messages of a whole pod.
const MESSAGES_MAX_BYTES: usize = 12 << 10;

/// Keeps a pod's observation current, and a prober for each running container.
pub(super) struct Observer {
    /// Pending if the runtime has changed since the last observation.
    changes: Trigger,
    /// By container ID. Locked during an observation, so that an older one never replaces a newer.
    probers: Mutex<HashMap<String, Prober>>,
}

impl Observer {
    pub(super) fn new() -> Self {
        Self { changes: Trigger::pending(), probers: Mutex::default() }
    }

    pub(super) fn invalidate(&self) {
        self.changes.raise();
    }

    /// Observes the pod after each change in the runtime. It never returns.
    pub(super) async fn follow(&self, worker: &Arc<Worker>) {
        loop {
            self.changes.woken().await;

            let mut failures = 0;
            while let Err(error) = self.observe(worker).await {
                tracing::debug!("cannot observe the pod: {error}");
                tokio::time::sleep(retry_pause(failures.min(3))).await;
                failures += 1;
            }
            worker.life_cycle.wake();
        }
    }

    /// Brings the observation and the status up to date.
    pub(super) async fn observe(&self, worker: &Arc<Worker>) -> Result<(), CallError> {
        let mut probers = self.probers.lock().await;
        if !self.changes.take() {
            return Ok(());
        }

        let read = Box::pin(read_runtime(worker)).await;
        let observed = read.inspect_err(|_| self.changes.keep_pending())?;
        worker.state().record(observed);

        let pod = worker.pod();
        let mut running = worker.observation().containers;
        running.retain(|run| run.state == State::Running);
        probers.retain(|id, _| running.iter().any(|run| run.id == *id));
        for run in running.iter().filter(|run| !run.health.in_post_start) {
            let Some((_, spec)) = pod.container(&run.name) else { continue };
            probers.entry(run.id.clone()).or_insert_with(|| Prober::start(worker, run, spec));
        }

        worker.publish();
        Ok(())
    }

    /// Holds off observations until the result is dropped.
    pub(super) async fn freeze(&self) -> impl Send {
        self.probers.lock().await
    }

    /// Ends the probers, which keep the worker alive.
    pub(super) async fn stop_probes(&self) {
        self.probers.lock().await.clear();
    }
}

/// Lists the pod's objects, and asks for the details of those whose state has changed.
async fn read_runtime(worker: &Worker) -> Result<Observation, CallError> {
    let runtime = &worker.agent.runtime;
    let pod = worker.pod();
    let known = worker.state().observed().cloned().unwrap_or_default();

    let uid = Some(worker.uid());
    let (mut sandboxes, mut containers) =
        tokio::try_join!(runtime.sandboxes(uid), runtime.containers(uid))?;
    // The clock may have been set back, so attempts come before times.
    sandboxes.sort_by_key(|it| Reverse((it.metadata.as_ref().map(|it| it.attempt), it.created_at)));
    containers
        .sort_by_key(|it| Reverse((it.metadata.as_ref().map(|it| it.attempt), it.created_at)));

    let mut observed = Observation {
        sandboxes: Vec::with_capacity(sandboxes.len()),
        containers: Vec::with_capacity(containers.len()),
    };
    for listed in sandboxes {
        let ready = listed.state() == v1::PodSandboxState::SandboxReady;
        let old = known.sandboxes.iter().find(|old| old.id == listed.id);
        let mut ips = old.map(|old| old.ips.clone()).unwrap_or_default();
        if ready && ips.is_empty() && !pod.spec().host_network {
            ips = sandbox_ips(runtime, &listed.id).await?;
        }

        let attempt = listed.metadata.map_or(0, |metadata| metadata.attempt);
        observed.sandboxes.push(Sandbox { id: listed.id, attempt, ready, ips });
    }
    for listed in containers {
        let is_same =
            |old: &&Container| old.id == listed.id && old.state == state_of(listed.state());
        observed.containers.push(match known.containers.iter().find(is_same) {
            Some(old) => old.clone(),
            None => {
                let run = log_state(read_container(worker, &pod, listed).await?);
                if !worker.state().progress.stopping {
                    lock(&worker.agent.exits).note(&pod, &run);
                }
                run
            }
        });
    }
    Ok(observed)
}

/// Logs a container whose state is new. Its termination message is its own output, and is left out.
fn log_state(run: Container) -> Container {
    let has_exited = run.state == State::Exited;
    tracing::debug!(
        container = run.name,
        id = %format_args!("{:.12}", run.id),
        state = ?run.state,
        restarts = run.attempt,
        exit_code = has_exited.then_some(run.exit_code),
        reason = has_exited.then_some(run.reason.as_str()),
        "a container's state has changed"
    );
    run
}

async fn sandbox_ips(runtime: &Runtime, id: &str) -> Result<Vec<String>, CallError> {
    let request = v1::PodSandboxStatusRequest { pod_sandbox_id: id.to_owned(), verbose: false };
    let response = call(runtime.pods().pod_sandbox_status(request)).await?;

    let network = response.status.and_then(|status| status.network).unwrap_or_default();
    let ips = [network.ip].into_iter().chain(network.additional_ips.into_iter().map(|it| it.ip));
    Ok(ips.filter(|ip| !ip.is_empty()).collect())
}

async fn read_container(
    worker: &Worker,
    pod: &Pod,
    listed: v1::Container,
) -> Result<Container, CallError> {
    let status = worker.agent.runtime.container_status(&listed.id).await?;
    let spec = listed.metadata.as_ref().and_then(|it| pod.container(&it.name)).map(|(_, it)| it);
    let mut container = to_run(listed, status, spec);

    if container.state == State::Exited {
        let message = termination_message(worker, spec, &container).await;
        let parts = [container.message.as_str(), &message];
        container.message =
            Vec::from_iter(parts.into_iter().filter(|it| !it.is_empty())).join(": ");

        let share_bytes = MESSAGES_MAX_BYTES / pod.containers().count().max(1);
        container.message.truncate(container.message.floor_char_boundary(share_bytes));
    }
    Ok(container)
}

/// Converts CRI's listing and status of a container. A leftover of a deleted pod has no spec.
///
/// A container that this agent did not create, such as a kubelet's, lacks the agent's annotations.
/// If one is missing or does not parse, a counter is zero and the resources are those of the spec.
pub(super) fn to_run(
    listed: v1::Container,
    status: v1::ContainerStatus,
    spec: Option<&ContainerSpec>,
) -> Container {
    let state = state_of(status.state());
    let metadata = listed.metadata.unwrap_or_default();
    let annotation = |name| listed.annotations.get(name).map_or("", String::as_str);
    let image = status.image.map(|it| it.image).filter(|it| !it.is_empty());
    let resources = serde_json::from_str(annotation(annotations::RESOURCES)).ok();

    Container {
        id: listed.id,
        sandbox_id: listed.pod_sandbox_id,
        name: metadata.name,
        state,
        attempt: metadata.attempt,
        crashes: annotation(annotations::CRASHES).parse().unwrap_or(0),
        epoch: Some(annotation(annotations::EPOCH).parse().unwrap_or(0)),
        hash: annotation(annotations::HASH).to_owned(),
        started_at: Timestamp::from_nanos(status.started_at.into()),
        finished_at: Timestamp::from_nanos(status.finished_at.into()),
        exit_code: status.exit_code,
        reason: status.reason,
        message: status.message,
        image: image.or_else(|| Some(spec?.image.clone())).unwrap_or_default(),
        image_ref: status.image_ref,
        resources: resources.or_else(|| Some(spec?.resources.clone())).unwrap_or_default(),
        user: status.user.and_then(|user| user.linux).map(to_user),
        health: Health::default(),
    }
}

fn to_user(user: v1::LinuxContainerUser) -> Box<ContainerUser> {
    let v1::LinuxContainerUser { uid, gid, supplemental_groups } = user;
    let linux = LinuxContainerUser { uid, gid, supplemental_groups, ..Default::default() };
    Box::new(ContainerUser { linux: Some(Box::new(linux)), ..ContainerUser::default() })
}

/// Returns the end of what a container wrote to its `terminationMessagePath`, or else to its log.
async fn termination_message(
    worker: &Worker,
    spec: Option<&ContainerSpec>,
    container: &Container,
) -> String {
    let mut message = Vec::new();
    let path = config::termination_log(&worker.directory, &container.name, container.attempt);
    // A message that cannot be read stays empty, and the exit code is still reported.
    if let Ok(mut file) = std::fs::File::open(path) {
        let length = file.metadata().map_or(0, |metadata| metadata.len());
        let start = file.seek(SeekFrom::Start(length.saturating_sub(MESSAGE_MAX_BYTES)));
        start.and_then(|_| file.take(MESSAGE_MAX_BYTES).read_to_end(&mut message)).ok();
    }

    let policy = spec.and_then(|spec| spec.termination_message_policy.as_ref());
    let falls_back = policy == Some(&TerminationMessagePolicy::FallbackToLogsOnError);
    if message.is_empty() && container.exit_code != 0 && falls_back {
        let log = worker.log_directory.join(config::log_path(&container.name, container.attempt));
        message = logs::last_output(&log).await;
    }
    String::from_utf8_lossy(&message).into_owned()
}

fn state_of(state: v1::ContainerState) -> State {
    match state {
        v1::ContainerState::ContainerCreated => State::Created,
        v1::ContainerState::ContainerRunning => State::Running,
        v1::ContainerState::ContainerExited => State::Exited,
        v1::ContainerState::ContainerUnknown => State::Unknown,
    }
}
