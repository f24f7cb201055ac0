//! Reads a pod's sandboxes and containers from the runtime.

use std::cmp::Reverse;
use std::io::{Read, Seek, SeekFrom};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use isopod_base::times::Timestamp;
use isopod_cri::v1;
use isopod_kube_client::Object;
use isopod_kube_pods::{Container, Fields, Health, Observation, Pod, Sandbox, State};
use serde_json::Value;

use super::{PodState, Tracked, Worker, probes::Prober, retry_pause};
use crate::config::{self, annotations};
use crate::logs;
use crate::runtime::call;

const MESSAGE_MAX_BYTES: u64 = 4096;
/// The limit on the termination messages of a whole pod.
const MESSAGES_MAX_BYTES: u64 = 12 << 10;

impl Worker {
    /// Observes the pod after each change in the runtime. It never returns.
    pub(super) async fn follow_runtime(self: &Arc<Self>) {
        loop {
            self.wake_observer.notified().await;
            let mut failures = 0;
            while self.observe().await.is_err() {
                tokio::time::sleep(retry_pause(failures.min(3))).await;
                failures += 1;
            }
            self.wake_life_cycle.notify_one();
        }
    }

    /// Brings the observation and the status up to date.
    pub(super) async fn observe(self: &Arc<Self>) -> Result<(), String> {
        let _exclusive = self.observing.lock().await;
        if !self.is_stale.swap(false, Ordering::AcqRel) {
            return Ok(());
        }
        let read = Box::pin(self.read_runtime()).await;
        let mut observed = read.inspect_err(|_| self.is_stale.store(true, Ordering::Release))?;
        let mut state = self.state();
        observed.recall(&state.allocated, &state.status);
        for container in &observed.containers {
            self.track(&mut state, container);
        }
        // A container that was created after the listing is tracked, but not yet observed.
        for old in state.observed.take().unwrap_or_default().containers {
            if observed.containers.iter().all(|container| container.id != old.id) {
                state.tracked.remove(&old.id);
            }
        }
        state.observed = Some(observed);
        drop(state);
        self.publish();
        Ok(())
    }

    /// Starts or ends a container's probes. An adopted container keeps its reported health and
    /// resources.
    fn track(self: &Arc<Self>, state: &mut PodState, container: &Container) {
        let Some((role, spec)) = state.allocated.container(&container.name) else { return };
        let tracked = state.tracked.entry(container.id.clone()).or_insert_with(|| {
            let reported = state.status.find(role.status_field(), "name", &container.name);
            let reported = reported.filter(|it| it["containerID"].text().ends_with(&container.id));
            let flag = |name| reported.is_some_and(|status| status.flag(name));
            let health =
                Health { started: flag("started"), ready: flag("ready"), ..Health::default() };
            let resized = reported.and_then(|status| status.get("resources")).cloned();
            Tracked { health, resized, prober: None }
        });
        if container.state != State::Running {
            tracked.prober = None;
        } else if tracked.prober.is_none() && !tracked.health.in_post_start {
            tracked.prober = Some(Prober::start(self, container, spec, tracked.health));
        }
    }

    /// Lists the pod's objects, and asks for the details of those whose state has changed.
    async fn read_runtime(&self) -> Result<Observation, String> {
        let (runtime, pod) = (&self.agent.runtime, self.pod());
        let known = self.state().observed.clone().unwrap_or_default();
        let (mut sandboxes, mut containers) = tokio::try_join!(
            runtime.sandboxes(Some(&self.uid)),
            runtime.containers(Some(&self.uid))
        )?;
        // The clock may have been set back, so attempts come before times.
        sandboxes
            .sort_by_key(|it| Reverse((it.metadata.as_ref().map(|it| it.attempt), it.created_at)));
        containers
            .sort_by_key(|it| Reverse((it.metadata.as_ref().map(|it| it.attempt), it.created_at)));
        let mut observed = Observation::default();
        for listed in sandboxes {
            let ready = listed.state() == v1::PodSandboxState::SandboxReady;
            let old = known.sandboxes.iter().find(|old| old.id == listed.id);
            let mut ips = old.map(|old| old.ips.clone()).unwrap_or_default();
            if ready && ips.is_empty() && !pod.spec().flag("hostNetwork") {
                ips = self.sandbox_ips(&listed.id).await?;
            }
            let attempt = listed.metadata.map_or(0, |metadata| metadata.attempt);
            observed.sandboxes.push(Sandbox { id: listed.id, attempt, ready, ips });
        }
        for listed in containers {
            let is_same =
                |old: &&Container| old.id == listed.id && old.state == state_of(listed.state());
            observed.containers.push(match known.containers.iter().find(is_same) {
                Some(old) => old.clone(),
                None => self.read_container(&pod, listed).await?,
            });
        }
        Ok(observed)
    }

    async fn sandbox_ips(&self, id: &str) -> Result<Vec<String>, String> {
        let request = v1::PodSandboxStatusRequest { pod_sandbox_id: id.to_owned(), verbose: false };
        let response = call(self.agent.runtime.pods().pod_sandbox_status(request)).await?;
        let network = response.status.and_then(|status| status.network).unwrap_or_default();
        let ips =
            [network.ip].into_iter().chain(network.additional_ips.into_iter().map(|it| it.ip));
        Ok(ips.filter(|ip| !ip.is_empty()).collect())
    }

    async fn read_container(&self, pod: &Pod, listed: v1::Container) -> Result<Container, String> {
        let status = self.agent.runtime.container_status(&listed.id).await?;
        let annotation = |name| listed.annotations.get(name).map_or("", String::as_str);
        let metadata = listed.metadata.unwrap_or_default();
        let spec = pod.container(&metadata.name).map_or(&Value::Null, |(_, spec)| spec);
        let mut container = Container {
            id: listed.id,
            sandbox_id: listed.pod_sandbox_id,
            name: metadata.name,
            state: state_of(status.state()),
            attempt: metadata.attempt,
            crashes: annotation(annotations::CRASHES).parse().unwrap_or(0),
            hash: annotation(annotations::HASH).to_owned(),
            started_at: Timestamp::from_nanos(status.started_at.into()),
            finished_at: Timestamp::from_nanos(status.finished_at.into()),
            exit_code: status.exit_code,
            reason: status.reason,
            message: status.message,
            image: status
                .image
                .map(|it| it.image)
                .filter(|it| !it.is_empty())
                .unwrap_or(spec["image"].text().into()),
            image_ref: status.image_ref,
            resources: serde_json::from_str(annotation(annotations::RESOURCES))
                .unwrap_or_else(|_| spec["resources"].clone()),
            health: Health::default(),
        };
        if container.state == State::Exited {
            let message = self.termination_message(pod, spec, &container).await;
            let parts = [container.message.as_str(), &message];
            container.message =
                parts.into_iter().filter(|it| !it.is_empty()).collect::<Vec<_>>().join(": ");
        }
        Ok(container)
    }

    async fn termination_message(&self, pod: &Pod, spec: &Value, container: &Container) -> String {
        let limit =
            MESSAGE_MAX_BYTES.min(MESSAGES_MAX_BYTES / pod.containers().count().max(1) as u64);
        let mut message = Vec::new();
        let path = config::termination_log(&self.directory, &container.name, container.attempt);
        if let Ok(mut file) = std::fs::File::open(path) {
            let length = file.metadata().map_or(0, |metadata| metadata.len());
            let start = file.seek(SeekFrom::Start(length.saturating_sub(limit)));
            start.and_then(|_| file.take(limit).read_to_end(&mut message)).ok();
        }
        if message.is_empty()
            && container.exit_code != 0
            && spec["terminationMessagePolicy"] == "FallbackToLogsOnError"
        {
            message = logs::last_output(
                &self.log_directory.join(config::log_path(&container.name, container.attempt)),
            )
            .await;
        }
        String::from_utf8_lossy(&message).into_owned()
    }
}

fn state_of(state: v1::ContainerState) -> State {
    match state {
        v1::ContainerState::ContainerCreated => State::Created,
        v1::ContainerState::ContainerRunning => State::Running,
        v1::ContainerState::ContainerExited => State::Exited,
        v1::ContainerState::ContainerUnknown => State::Unknown,
    }
}
