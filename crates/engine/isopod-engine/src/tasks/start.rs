//! Starting containers.
//!
//! Order: run-time directory with the configuration, supervisor, container, record. A crash in
//! between leaves a supervisor that has not started anything (it is ended) or one whose container
//! runs (it is taken up as running).

use super::restart::RETRY_WAIT;
use super::supervisors::Started;
use super::{TaskService, hold};
use crate::Status;
use crate::background::{blocking, cleanup};
use crate::container_store::Container;
use crate::directory::remove_tree;
use crate::error::{Error, ErrorKind, Result};
use crate::trace::traced;
use isopod_base::lock;
use isopod_base::times::Timestamp;
use std::sync::Arc;
use tracing::Instrument;

/// The origin of a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StartedBy {
    User,
    RestartPolicy,
}

impl TaskService {
    /// Starts a container. `NotModified` when it runs already.
    pub async fn start_container(self: &Arc<Self>, name: &str) -> Result<()> {
        let container = self.containers.find(name)?;
        traced(container.span(), "start the container", self.start(&container, StartedBy::User))
            .await
    }

    /// Starts a container, by its user or by its policy.
    pub(crate) async fn start(
        self: &Arc<Self>,
        container: &Arc<Container>,
        started_by: StartedBy,
    ) -> Result<()> {
        let by_user = started_by == StartedBy::User;

        // A restore of a backup can hold back starts (see `hold`). The permit is taken before the
        // operation lock, because the restore needs that lock to stop or remove the container.
        let mounts = container.look(|record| record.mounts.clone());
        let _permit = hold::permit(&self.config.data_root, mounts).await?;

        let _operation = container.operation.lock().await;
        if by_user && !container.status().is_alive() {
            // Only a user's start is checked against the overlay network. A restart goes ahead, and
            // the container gets its overlay interface once the node is ready.
            self.networks.check_overlay(&container.record())?;
        }

        let status = container.status();
        check_startable(&container.id, status)?;
        match status {
            // The user stopped it while this restart waited for the lock.
            Status::Exited if !by_user => return Ok(()),
            Status::Restarting if by_user => self.forget_restart(container),
            _ => {}
        }

        tracing::debug!(?started_by, "starting the container");
        match self.launch(container).await {
            Ok(started) => self.note_start(container, started, by_user).await,
            Err(error) => {
                self.networks.release_network(container).await;
                if !by_user && self.may_pass(container, &error).await {
                    // Unlike Docker, keep trying, so that the container returns once the cause is gone.
                    // The error is not committed, since removals need the journal's remaining room.
                    container.change(|record| record.state.error = error.full_message());
                    self.schedule_restart(container, RETRY_WAIT);
                } else {
                    self.note_failed_start(container, &error).await;
                }
                Err(error)
            }
        }
    }

    /// Returns whether the cause of a failed restart may pass. An enabled plugin is never given up,
    /// and neither is a container that waits for one.
    async fn may_pass(&self, container: &Container, error: &Error) -> bool {
        let record = container.record();
        let waits = error.kind() == ErrorKind::Unavailable && self.plugins.are_needed_by(&record);
        record.plugin.is_some() || waits || self.is_for_lack_of_space(error).await
    }

    /// Returns whether a full disk may have failed a start. A supervisor reports only a text, so
    /// the disk is looked at too.
    async fn is_for_lack_of_space(&self, error: &Error) -> bool {
        if isopod_images::is_disk_full(error) {
            return true;
        }
        let reserve = Arc::clone(&self.reserve);
        error.kind() == ErrorKind::Internal
            && matches!(blocking(move || Ok(reserve.is_disk_full())).await, Ok(true))
    }

    /// Records a start, reports it, and begins to watch the container.
    async fn note_start(
        self: &Arc<Self>,
        container: &Arc<Container>,
        started: Started,
        by_user: bool,
    ) -> Result<()> {
        let record = container.change(|record| {
            let state = &mut record.state;
            state.status = Status::Running;
            state.pid = started.running.pid;
            state.exit_code = 0;
            state.error.clear();
            state.oom_killed = false;
            state.started_at = Some(Timestamp::from_nanos(started.running.started_at_ns.into()));
            if by_user {
                state.restart_count = 0;
            }
            state.stopped_by_user = false;
        });
        container.set_link(Arc::clone(&started.link));
        container.set_alive(true);
        tracing::debug!(pid = record.state.pid, "the container's process runs");

        let committed = self.containers.commit(&record).await;
        crate::failpoint::reach("start.recorded");

        // The process holds its network namespace from now on.
        self.networks.forget_sandbox(&container.id);
        self.networks.connected(container);
        self.volumes.mount_events(&record, true);
        self.containers.emit(container, "start", &[]);

        // Watch it until it exits.
        self.health.begin_health(container);
        let Started { link, control, launched, .. } = started;
        let monitor =
            Arc::clone(self).monitor(Arc::clone(container), link, control, Some(launched));
        tokio::spawn(monitor.instrument(container.detached_span()));

        self.networks.refresh_linked(&container.id).await;

        // The container runs even if the commit failed. The next engine then learns that from the
        // supervisor.
        committed
    }

    /// Records why a start failed, and removes what it has left.
    async fn note_failed_start(self: &Arc<Self>, container: &Arc<Container>, error: &Error) {
        // 126 and 127 are the shell's codes for these failures, which Docker reports too.
        let exit_code = match error.kind() {
            ErrorKind::CommandNotFound => 127,
            ErrorKind::CommandNotExecutable => 126,
            _ => 128,
        };

        // This ends the streams of the clients that attached before the start.
        lock(&container.waiting).clear();
        let record = container.change(|record| {
            if record.state.status == Status::Restarting {
                record.state.status = Status::Exited;
            }
            record.state.exit_code = exit_code;
            record.state.error = error.full_message();
            record.state.pid = 0;
            if record.pod.is_some() {
                record.state.finished_at = Some(Timestamp::now());
            }
        });
        container.life.send_modify(|life| {
            life.alive = false;
            life.exits += 1;
            life.exit_code = exit_code;
        });

        let directory = self.config.exec_dir(&container.id);
        cleanup(move || remove_tree(&directory)).await;
        if record.host.auto_remove {
            if let Err(error) = self.remover.discard(container, true).await {
                tracing::warn!(container = %container.id, error = %error.full_message(), "failed to remove the container after a failed start");
            }
        } else if let Err(error) = self.containers.commit(&record).await {
            tracing::warn!(container = %container.id, error = %error.full_message(), "failed to record a failed start");
        }
    }

    /// Mounts the container's volumes and launches it. After a failure they are unmounted again.
    async fn launch(self: &Arc<Self>, container: &Arc<Container>) -> Result<Started> {
        let mut points = container.look(|record| record.mounts.clone());
        if points.iter().any(|point| self.volumes.needs_mounting(point)) {
            self.volumes.mount_volumes(&mut points, &container.id).await?;
            container.change(|record| record.mounts.clone_from(&points));
        }

        let outcome = self.launch_mounted(container).await;
        if outcome.is_err() {
            self.plugins.stop_logging(&container.record()).await;
            self.volumes.unmount_volumes(&points, &container.id).await;
        }
        outcome
    }

    /// Sets up the container's log, network and supervisor, and starts its process.
    async fn launch_mounted(self: &Arc<Self>, container: &Arc<Container>) -> Result<Started> {
        let log_fifo = self.plugins.start_logging(&container.record()).await?;
        self.networks.prepare_network(container).await?;

        let service = Arc::clone(self);
        let prepared = container.record();
        // The interfaces are made while the supervisor starts, which waits for us to go on.
        let (launched, interfaces) = tokio::join!(
            blocking(move || service.supervisors.launch_supervisor(&prepared, log_fifo)),
            self.networks.create_interfaces(container)
        );

        let mut launched = launched?;
        if let Err(error) = interfaces {
            launched.kill();
            cleanup(move || launched.wait()).await;
            return Err(error);
        }

        crate::failpoint::reach("start.spawned");
        tracing::debug!(supervisor = launched.child.id(), "launched the supervisor");

        let started = self.supervisors.start_process(container, launched).await?;
        crate::failpoint::reach("start.started");
        Ok(started)
    }
}

fn check_startable(id: &str, status: Status) -> Result<()> {
    match status {
        Status::Running => Err(Error::new(
            ErrorKind::NotModified,
            format_args!("container {id} is already running"),
        )),
        Status::Paused => {
            Err(Error::conflict("cannot start a paused container, try unpause instead"))
        }
        Status::Removing | Status::Dead => {
            Err(Error::conflict("container is marked for removal and cannot be started"))
        }
        Status::Restarting | Status::Created | Status::Exited => Ok(()),
    }
}
