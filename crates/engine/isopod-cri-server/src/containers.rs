//! The container calls, and their messages.

use std::collections::BTreeMap;
use std::time::Duration;

use isopod_cri::v1::{self, ContainerState, MountPropagation};
use isopod_cri::{MAX_MESSAGE_BYTES, Status};
use isopod_engine::{
    Attached, CreateExec, Mount, PodContainer, PodEvent, PodEventKind, RemoveContainer, StartExec,
    Status as State, StreamKind,
};

use crate::service::{Result, Service, idempotent, nanos, selects, status};
use crate::{container_config, resources, sandboxes, swarm_task};

/// The most output of each stream that `ExecSync` returns, so that both fit a message.
const EXEC_OUTPUT_BYTES: usize = MAX_MESSAGE_BYTES / 2 - 1024;

impl Service {
    pub(crate) fn container(&self, id: &str) -> Result<PodContainer> {
        self.engine
            .inspector
            .pod_container(id)
            .map_err(|_| Status::not_found(format!("container {id:?} not found")))
    }

    pub(crate) fn containers_of(&self, sandbox_id: &str) -> Vec<PodContainer> {
        let mut all = self.engine.inspector.pod_containers();
        all.retain(|container| container.member.sandbox_id == sandbox_id);
        all
    }

    /// Returns the containers whose ids and sandboxes begin so, and that have these labels.
    pub(crate) fn select(
        &self,
        id: &str,
        sandbox_id: &str,
        labels: &BTreeMap<String, String>,
    ) -> Vec<PodContainer> {
        let mut all = self.engine.inspector.pod_containers();
        all.retain(|PodContainer { id: own, member, .. }| {
            own.starts_with(id)
                && member.sandbox_id.starts_with(sandbox_id)
                && selects(labels, &member.labels)
        });
        all
    }

    /// Keeps a sandbox from being stopped; fails unless it is ready.
    async fn hold_ready(&self, id: &str) -> Result<impl Send + use<>> {
        let held = self.sandbox_lock(id).read_owned().await;
        if !self.pods.find(id).map_err(status)?.ready {
            return Err(Status::failed_precondition(format!("sandbox {id:?} is not running")));
        }
        Ok(held)
    }

    pub(crate) async fn create(self, request: v1::CreateContainerRequest) -> Result<String> {
        let sandbox = self.pods.find(&request.pod_sandbox_id).map_err(status)?;
        let _held = self.hold_ready(&sandbox.id).await?;
        let config = request.config.unwrap_or_default();
        let directory = self.pods.directory(&sandbox.id);
        let (mut create, mut member) = container_config::convert(config, &sandbox, &directory)?;
        let image = self.find_image(&member.image).await?;
        let image = image
            .ok_or_else(|| Status::not_found(format!("image {:?} not found", member.image)))?;
        if member.image == image.id
            && let Some(tag) = image.repo_tags.first()
        {
            member.image.clone_from(tag);
        }
        let task = match swarm_task::Task::of(&self.engine, &sandbox.config)? {
            Some(task) => {
                task.apply(&self.engine, &self.pods, &sandbox, &mut create, &mut member).await?
            }
            None => None,
        };
        crate::pod_annotations::apply(&self.engine, &sandbox.config, &mut create, &mut member)
            .await?;
        if sandbox.is_kept_from_metadata() {
            create.host.withhold_packet_sockets();
        }
        member.image_ref = image.repo_digests.into_iter().next().unwrap_or(image.id);

        tracing::debug!(sandbox = sandbox.id, image = member.image_ref, "creating a container");
        let options = isopod_engine::CreateOptions { pod: Some(member), task, memo: String::new() };
        Ok(self.engine.creator.create(create, options).await.map_err(status)?.id)
    }

    pub(crate) async fn start(self, id: String) -> Result<()> {
        let container = self.container(&id)?;
        let _held = self.hold_ready(&container.member.sandbox_id).await?;
        if state_of(&container) != ContainerState::ContainerCreated {
            return Err(Status::failed_precondition(format!(
                "container {id:?} was already started"
            )));
        }
        if let Some(directory) = container.member.log_path.parent() {
            std::fs::create_dir_all(directory).map_err(|error| {
                Status::unknown(format!("create {}: {error}", directory.display()))
            })?;
        }

        tracing::debug!(container = container.id, "starting a container");
        self.engine.tasks.start_container(&container.id).await.map_err(status)
    }

    pub(crate) async fn stop(self, id: String, timeout_s: i64) -> Result<()> {
        let Ok(container) = self.container(&id) else { return Ok(()) };
        let (signal, timeout_s) =
            if timeout_s > 0 { (None, timeout_s) } else { (Some("KILL"), 30) };
        tracing::debug!(container = container.id, ?signal, timeout_s, "stopping a container");
        idempotent(self.engine.tasks.stop_container(&container.id, signal, Some(timeout_s)).await)
    }

    pub(crate) async fn remove(self, id: String) -> Result<()> {
        let Ok(container) = self.container(&id) else { return Ok(()) };
        let options = RemoveContainer { force: true, volumes: true };
        tracing::debug!(container = container.id, "removing a container");
        idempotent(self.engine.containers.remove_container(&container.id, options).await)
    }

    /// Starts a process in a container; returns the session's id and streams.
    pub(crate) async fn spawn(&self, id: &str, request: CreateExec) -> Result<(String, Attached)> {
        let session = self
            .engine
            .execs
            .create_exec(&self.container(id)?.id, request)
            .await
            .map_err(status)?;
        let attached =
            self.engine.execs.start_exec(&session, StartExec::default()).await.map_err(status)?;
        Ok((session, attached.ok_or_else(|| Status::internal("the process has no streams"))?))
    }

    pub(crate) async fn exit_code(&self, session: &str) -> Result<i32> {
        let ended = self.engine.execs.inspect(session).await.map_err(status)?;
        ended.exit_code.ok_or_else(|| Status::unknown("the process's exit code is unknown"))
    }

    pub(crate) async fn run_command(
        self,
        request: v1::ExecSyncRequest,
    ) -> Result<v1::ExecSyncResponse> {
        if let Some(answer) =
            swarm_task::probe(&self.container(&request.container_id)?, &request.cmd)
        {
            return Ok(answer);
        }
        let exec = CreateExec {
            cmd: request.cmd,
            attach_stdout: true,
            attach_stderr: true,
            ..Default::default()
        };
        let (session, mut attached) = self.spawn(&request.container_id, exec).await?;
        let mut response = v1::ExecSyncResponse::default();
        let collect = async {
            while let Some(Ok(frame)) = attached.output.next().await {
                let kept = match frame.stream {
                    StreamKind::Stdout => &mut response.stdout,
                    StreamKind::Stderr => &mut response.stderr,
                };
                kept.extend_from_slice(&frame.data);
                kept.truncate(EXEC_OUTPUT_BYTES);
            }
        };
        let seconds = u64::try_from(request.timeout).ok().filter(|&seconds| seconds > 0);
        let limit = seconds.map_or(Duration::MAX, Duration::from_secs);
        if tokio::time::timeout(limit, collect).await.is_err() {
            self.engine.execs.kill_exec(&session);
            return Err(Status::deadline_exceeded(format!(
                "timeout {}s exceeded",
                request.timeout
            )));
        }
        response.exit_code = self.exit_code(&session).await?;
        Ok(response)
    }

    pub(crate) fn statuses_of(&self, sandbox_id: &str) -> Vec<v1::ContainerStatus> {
        self.containers_of(sandbox_id).iter().map(|container| self.status_of(container)).collect()
    }

    pub(crate) fn status_of(&self, container: &PodContainer) -> v1::ContainerStatus {
        let mut status = container_status(container);
        // The swarm tells its users why it stopped the task.
        if container.member.is_task
            && status.reason == "Error"
            && self.engine.health.has_failed_health_check(&container.id)
        {
            status.reason = "Unhealthy".to_owned();
        }
        status
    }

    pub(crate) fn describe(&self, event: PodEvent) -> v1::ContainerEventResponse {
        let kind = match event.kind {
            PodEventKind::Created => v1::ContainerEventType::ContainerCreatedEvent,
            PodEventKind::Started => v1::ContainerEventType::ContainerStartedEvent,
            PodEventKind::Stopped => v1::ContainerEventType::ContainerStoppedEvent,
            PodEventKind::Deleted => v1::ContainerEventType::ContainerDeletedEvent,
        };
        let sandbox = self.pods.find(&event.sandbox_id).ok();
        v1::ContainerEventResponse {
            container_id: event.container_id,
            container_event_type: kind.into(),
            created_at: nanos(isopod_base::times::Timestamp::now()),
            pod_sandbox_status: sandbox.as_deref().map(sandboxes::sandbox_status),
            containers_statuses: self.statuses_of(&event.sandbox_id),
        }
    }
}

pub(crate) fn state_of(container: &PodContainer) -> ContainerState {
    match container.state.status {
        State::Running | State::Paused => ContainerState::ContainerRunning,
        State::Created if container.state.error.is_empty() => ContainerState::ContainerCreated,
        _ => ContainerState::ContainerExited,
    }
}

/// Returns a container's entry in a list.
pub(crate) fn summary(container: &PodContainer) -> v1::Container {
    let member = &container.member;
    v1::Container {
        id: container.id.clone(),
        pod_sandbox_id: member.sandbox_id.clone(),
        metadata: Some(v1::ContainerMetadata {
            name: member.name.clone(),
            attempt: member.attempt,
        }),
        image: Some(v1::ImageSpec {
            image: member.image.clone(),
            user_specified_image: member.user_image.clone(),
            ..Default::default()
        }),
        image_ref: container.image_id.clone(),
        image_id: container.image_id.clone(),
        state: state_of(container).into(),
        created_at: nanos(container.created),
        labels: member.labels.clone(),
        annotations: member.annotations.clone(),
    }
}

fn container_status(container: &PodContainer) -> v1::ContainerStatus {
    let listed = summary(container);
    let member = &container.member;
    let state = &container.state;
    let (reason, exit_code) = match (state_of(container), state.exit_code) {
        (ContainerState::ContainerExited, _) if state.started_at.is_none() => ("StartError", 128),
        (ContainerState::ContainerExited, 0) => ("Completed", 0),
        (ContainerState::ContainerExited, code) if state.oom_killed => ("OOMKilled", code),
        (ContainerState::ContainerExited, code) => ("Error", code),
        // The CRI has no such state. The node agent reads this, and suspends its probes.
        _ if state.status == State::Paused => ("Paused", 0),
        _ => ("", 0),
    };
    let user = member.user.as_ref().map(|user| v1::LinuxContainerUser {
        uid: user.uid.into(),
        gid: user.gid.into(),
        supplemental_groups: user.additional_gids.iter().map(|&gid| gid.into()).collect(),
    });
    let signal = container.stop_signal.replace('+', "PLUS").replace('-', "MINUS");
    let signal = if signal.is_empty() {
        Some(v1::Signal::Sigterm)
    } else {
        v1::Signal::from_str_name(&signal)
    };
    let limits = resources::report(&member.resources, container.oom_score_adj);
    v1::ContainerStatus {
        id: listed.id,
        metadata: listed.metadata,
        state: listed.state,
        created_at: listed.created_at,
        started_at: state.started_at.map_or(0, nanos),
        finished_at: state.finished_at.map_or(0, nanos),
        exit_code,
        image: listed.image,
        image_ref: member.image_ref.clone(),
        image_id: listed.image_id,
        reason: reason.into(),
        message: state.error.clone(),
        labels: listed.labels,
        annotations: listed.annotations,
        mounts: member.mounts.iter().map(mount_status).collect(),
        log_path: member.log_path.display().to_string(),
        resources: Some(v1::ContainerResources { linux: Some(limits) }),
        user: user.map(|user| v1::ContainerUser { linux: Some(user) }),
        stop_signal: signal.unwrap_or_default().into(),
    }
}

fn mount_status(mount: &Mount) -> v1::Mount {
    let propagation = match mount.propagation.as_str() {
        "rslave" => MountPropagation::PropagationHostToContainer,
        "rshared" => MountPropagation::PropagationBidirectional,
        _ => MountPropagation::PropagationPrivate,
    };
    v1::Mount {
        container_path: mount.target.clone(),
        host_path: mount.source.clone(),
        readonly: mount.read_only,
        recursive_read_only: mount.read_only && !mount.read_only_non_recursive,
        propagation: propagation.into(),
        ..Default::default()
    }
}
