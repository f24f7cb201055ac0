//! Recovery at start: the engine compares its records with the host, adopts what runs, and finishes
//! or undoes interrupted operations. See `DESIGN.md`.

use super::TaskService;
use super::restart::{BOOT_RETRIES, wants_restart};
use super::supervisors::{Replaced, recorded_exit, subscribe};
use crate::app_defaults::{is_server, returns_at_boot};
use crate::app_holds::is_halted;
use crate::background::blocking;
use crate::container_store::{Container, Record};
use crate::directory::names_in;
use crate::error::Result;
use crate::supervision::{Control, Link};
use crate::{RestartPolicy, Status, failpoint};
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_supervisor::file;
use std::sync::Arc;
use std::time::Duration;
use tracing::Instrument;

/// The reason for an exit that nobody saw.
const HOST_SHUT_DOWN: &str = "the host shut down while the container was running";
/// The reason that makes the next engine start a service of a server's application.
pub(super) const RETURNS_AT_BOOT: &str = "the host shut down, and the service returns at boot";

impl TaskService {
    /// Reconciles the records with the host, then starts the containers whose policy wants that.
    pub(crate) async fn recover(self: &Arc<Self>) -> Result<()> {
        let _restarts_wait = self.recovery.write().await;
        self.remover.remove_orphans().await?;

        for container in self.containers.all() {
            self.restore_or_end(&container).instrument(container.span()).await;
        }

        // Only now is it known which containers run, and so which mounts and addresses are in use.
        for name in names_in(&self.volumes.devices_dir()) {
            self.volumes.unmount_unused(&name).await;
        }
        self.forget_networks().await;
        if let Err(error) = self.networks.reconcile_networks().await {
            tracing::error!(error = %error.full_message(), "failed to reconcile networks");
        }
        self.networks.watch_rules();

        self.start_by_policy();
        Ok(())
    }

    /// Restores a container, and ends it if that fails.
    async fn restore_or_end(self: &Arc<Self>, container: &Arc<Container>) {
        tracing::debug!(status = container.status().as_str(), "restoring the container");
        if let Err(error) = self.restore(container).await {
            tracing::error!(container = %container.id, error = %error.full_message(), "failed to restore the container");
            // Nothing watches it, so it must neither run nor be listed as running.
            self.remover.remove_leftovers(container).await;
            let reason = format!("failed to restore the container: {}", error.full_message());
            self.not_running(container, &reason).await;
        }
    }

    /// Clears the addresses and ports of the containers that do not run.
    async fn forget_networks(self: &Arc<Self>) {
        for container in self.containers.all() {
            let record = container.record();
            let holds = !record.networks.published.is_empty()
                || record.networks.endpoints.values().any(|endpoint| endpoint.active.is_some());
            if holds && !record.state.status.is_alive() {
                let record = container.change(|record| {
                    record.networks.published.clear();
                    record
                        .networks
                        .endpoints
                        .values_mut()
                        .for_each(|endpoint| endpoint.active = None);
                });
                self.commit_recovered(&record).await;
            }
        }
    }

    /// Commits what recovery found. A failure, as on a full disk, must not keep containers from being
    /// watched, and the next engine finds the same again.
    async fn commit_recovered(self: &Arc<Self>, record: &Record) {
        let committed = async {
            failpoint::fail("recover.record")?;
            self.containers.commit(record).await
        };
        if let Err(error) = committed.await {
            tracing::error!(container = %record.id, error = %error.full_message(), "failed to record the container's state");
        }
    }

    /// Brings a container's record in line with what there is of it.
    async fn restore(self: &Arc<Self>, container: &Arc<Container>) -> Result<()> {
        let directory = self.config.exec_dir(&container.id);
        if !directory.exists() {
            self.not_running(container, HOST_SHUT_DOWN).await;
            return Ok(());
        }

        failpoint::fail("recover.link")?;
        let link = Arc::new(Link::open(&directory)?);
        let subscribed = subscribe(&link).await.inspect_err(|error| {
            tracing::debug!(error = %error.full_message(), "no supervisor responds");
        });
        if let Ok((control, state)) = subscribed {
            if let Some(running) = state.running.filter(|_| state.exited.is_none()) {
                self.note_running(container, &running).await;
                tracing::debug!(pid = running.pid, "reconnected to the supervisor");
                self.watch(container, link, Some(control));
                return Ok(());
            }
            if let Some(exited) = state.exited {
                self.ended(container, exited).await;
                return Ok(());
            }
            // It waits for the request to start, from an engine that is gone.
        }

        if let Some(exited) = recorded_exit(&link) {
            if container.status().is_alive() || container.status() == Status::Created {
                // The supervisor may have died before it deleted the container.
                self.remover.remove_leftovers(container).await;
                self.ended(container, exited).await;
                return Ok(());
            }
        } else if let Ok(bytes) = std::fs::read(directory.join(file::RUNNING))
            && let Ok(running) = serde_json::from_slice(&bytes)
            && !is_over(container, &running)
        {
            self.note_running(container, &running).await;
            tracing::debug!(pid = running.pid, "the container may run without a supervisor");
            self.adopt(container, link).await;
            return Ok(());
        }

        // An exit that is on record, or a start that was cut off before anything ran.
        tracing::debug!("removing the leftovers of an interrupted start or exit");
        self.remover.remove_leftovers(container).await;
        self.not_running(container, HOST_SHUT_DOWN).await;
        Ok(())
    }

    /// Replaces the dead supervisor of a container that may still run.
    async fn adopt(self: &Arc<Self>, container: &Arc<Container>, link: Arc<Link>) {
        match self.supervisors.replace_supervisor(container, &link).await {
            Ok(Replaced::Running(control)) => self.watch(container, link, Some(control)),
            Ok(Replaced::Ended(exited)) => self.ended(container, exited).await,
            Err(error) => {
                tracing::warn!(container = %container.id, error = %error.full_message(), "failed to restart the supervisor");
                // The monitor tries again, and ends the container if it has to give up.
                self.watch(container, link, None);
            }
        }
    }

    fn watch(
        self: &Arc<Self>,
        container: &Arc<Container>,
        link: Arc<Link>,
        control: Option<Control>,
    ) {
        container.set_link(Arc::clone(&link));
        self.health.begin_health(container);
        let monitor = Arc::clone(self).monitor(Arc::clone(container), link, control, None);
        tokio::spawn(monitor.instrument(container.detached_span()));
    }

    /// Updates the record of a container that runs. One that is frozen although it is not paused is
    /// thawed.
    async fn note_running(
        self: &Arc<Self>,
        container: &Arc<Container>,
        running: &isopod_supervisor::protocol::Running,
    ) {
        let runtime = self.runtime.clone();
        let id = container.id.clone();
        let was_asked = container.status() == Status::Paused;
        let paused = blocking(move || {
            let Ok(loaded) = runtime.load(&id) else { return Ok(false) };
            let frozen = matches!(loaded.status(), Ok(isopod_oci::runtime::Status::Paused));
            // The engine before may have died while it held the container still, to read its files.
            Ok(frozen && (was_asked || loaded.resume().is_err()))
        })
        .await
        .unwrap_or(was_asked);

        let status = if paused { Status::Paused } else { Status::Running };
        let before = container.record();
        let started = Some(Timestamp::from_nanos(running.started_at_ns.into()));
        let same = before.state.status == status
            && before.state.pid == running.pid
            && before.state.started_at == started;
        if !same {
            let record = container.change(|record| {
                record.state.status = status;
                record.state.pid = running.pid;
                record.state.started_at = started;
                record.state.exit_code = 0;
            });
            self.commit_recovered(&record).await;
        }
        container.set_alive(true);
    }

    /// Updates the record of a container that has no process, as after a reboot.
    async fn not_running(self: &Arc<Self>, container: &Arc<Container>, reason: &str) {
        let record = container.record();
        if record.state.status.is_alive() {
            tracing::warn!(container = %container.id, reason, "the container no longer runs");
            let returns =
                reason == HOST_SHUT_DOWN && returns_at_boot(&self.config.data_root, &record);
            let reason = if returns { RETURNS_AT_BOOT } else { reason };
            let record = container.change(|record| {
                record.state.status = Status::Exited;
                record.state.pid = 0;
                record.state.exit_code = 255;
                record.state.finished_at = Some(Timestamp::now());
                record.state.error = reason.to_owned();
            });
            self.commit_recovered(&record).await;
            container.set_alive(false);
        } else if record.state.status == Status::Restarting {
            container.change(|record| record.state.status = Status::Exited);
        }
        if record.host.auto_remove
            && record.state.status != Status::Created
            && let Err(error) = self.remover.discard(container, true).await
        {
            tracing::error!(container = %container.id, error = %error.full_message(), "failed to remove the container after it exited");
        }
    }

    /// Starts containers whose policy wants them to run, and the services of servers' applications.
    fn start_by_policy(self: &Arc<Self>) {
        // All are marked before any starts, so that each can tell which of its dependencies will.
        let mut restarting = Vec::new();
        for container in self.containers.all() {
            let record = container.record();
            let state = &record.state;
            let wanted = state.status == Status::Exited
                && match record.host.restart_policy {
                    RestartPolicy::Always => {
                        !state.stopped_by_user
                            || !is_halted(&self.config.data_root, &record.config.labels)
                    }
                    policy => wants_restart(
                        policy,
                        state.exit_code,
                        state.stopped_by_user,
                        state.restart_count,
                    ),
                };
            let returns = !wanted
                && state.status == Status::Exited
                && state.error == RETURNS_AT_BOOT
                && returns_at_boot(&self.config.data_root, &record);
            if returns && is_server(&self.config.data_root, &record) {
                lock(&container.restart).boot_retries = BOOT_RETRIES;
            }
            if wanted || returns {
                tracing::debug!(container = %container.id, policy = ?record.host.restart_policy, "the restart policy starts the container");
                container.change(|record| record.state.status = Status::Restarting);
                restarting.push(container);
            }
        }
        for container in &restarting {
            self.schedule_restart(container, Duration::ZERO);
        }
    }
}

/// Returns whether the record has this run's exit. Then the last engine died during the cleanup.
fn is_over(container: &Container, running: &isopod_supervisor::protocol::Running) -> bool {
    let state = container.record().state;
    state.status == Status::Exited
        && state.started_at == Some(Timestamp::from_nanos(running.started_at_ns.into()))
}
