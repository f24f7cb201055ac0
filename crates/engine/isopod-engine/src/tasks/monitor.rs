//! Watches a running container's supervisor, and handles the container's exit.

use super::TaskService;
use super::recovery::RETURNS_AT_BOOT;
use super::supervisors::{Replaced, reap};
use crate::Status;
use crate::app_defaults::returns_at_boot;
use crate::background::cleanup;
use crate::container_store::Container;
use crate::directory::remove_tree;
use crate::supervision::{Control, Launched, Link, reap_orphans};
use isopod_base::times::Timestamp;
use isopod_supervisor::protocol::{Event, Exited, Message};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tracing::Instrument;

/// The maximum number of times a dead supervisor is replaced before its container is given up.
const REPLACEMENTS: u32 = 5;

impl TaskService {
    /// Follows a container until it has ended. When its supervisor dies first, another one is
    /// started, which takes the container over. Without `control`, it is dead already.
    pub(super) async fn monitor(
        self: Arc<Self>,
        container: Arc<Container>,
        link: Arc<Link>,
        control: impl Into<Option<Control>>,
        launched: Option<Launched>,
    ) {
        let mut control = control.into();
        let mut orphans = Vec::new();
        if let Some(launched) = launched {
            tokio::spawn(reap(launched).in_current_span());
        }

        let mut failures = 0;
        let exited = loop {
            if let Some(mut control) = control.take() {
                let exited = tokio::select! {
                    exited = self.follow(&link, &mut control) => exited,
                    never = self.report_oom_kills(&container) => match never {},
                    never = self.plugins.keep_logging(&container) => match never {},
                };
                if let Some(exited) = exited {
                    break exited;
                }
            }

            // The supervisor is dead, and its children are the engine's now.
            orphans.push(container.record().state.pid);
            orphans.extend(self.execs.pids_of(&container.id));
            match self.supervisors.replace_supervisor(&container, &link).await {
                Ok(Replaced::Running(next)) => {
                    tracing::debug!("a new supervisor has adopted the container");
                    control = Some(next);
                    failures = 0;
                }
                Ok(Replaced::Ended(exited)) => break exited,
                Err(error) => {
                    failures += 1;
                    tracing::error!(container = %container.id, error = %error.full_message(), "failed to restart the supervisor");
                    if failures >= REPLACEMENTS {
                        break self.supervisors.give_up(&container).await;
                    }
                    tokio::time::sleep(Duration::from_millis(100) * failures).await;
                }
            }
        };

        self.ended(&container, exited).await;
        reap_orphans(&orphans);
    }

    /// Handles the supervisor's events. Returns the container's exit, or `None` if the supervisor
    /// died first.
    async fn follow(&self, link: &Link, control: &mut Control) -> Option<Exited> {
        loop {
            match control.next().await {
                Ok(Some(Message::Event(Event::Exited(exited)))) => return Some(exited),
                Ok(Some(Message::Event(Event::ExecExited { id, exit_code }))) => {
                    self.execs.exec_ended(&id, exit_code)
                }
                Ok(Some(Message::Event(Event::StdinClosed))) => link.close_stdin(),
                Ok(Some(Message::Reply(_))) => {}
                Ok(None) => return None,
                Err(error) => {
                    tracing::debug!(%error, "lost the connection to the supervisor");
                    return None;
                }
            }
        }
    }

    /// Records and reports a container's exit, and applies its restart policy.
    pub(super) async fn ended(self: &Arc<Self>, container: &Arc<Container>, exited: Exited) {
        crate::failpoint::reach("exit.told");
        tracing::debug!(
            exit_code = exited.exit_code,
            oom_killed = exited.oom_killed,
            "the container has exited"
        );

        let operation = container.operation.lock().await;
        container.end_link();
        self.health.end_health(container);

        let lived = container.record().state.started_at.map_or(Duration::ZERO, |started| {
            started.elapsed_at(Timestamp::from_nanos(exited.finished_at_ns.into()))
        });

        // Release the network, and let the policy decide about the next state.
        let left = self.networks.release_network(container).await;
        let restart = self.plan_restart(container, exited.exit_code, lived);
        // A hold may end as soon as the new status is visible.
        let is_held = container.is_auto_remove_held();
        let returns =
            self.is_host_stopping() && returns_at_boot(&self.config.data_root, &container.record());
        let record = container.change(|record| {
            let state = &mut record.state;
            state.status = if restart.is_some() { Status::Restarting } else { Status::Exited };
            state.pid = 0;
            state.exit_code = exited.exit_code;
            state.oom_killed |= exited.oom_killed;
            state.finished_at = Some(Timestamp::from_nanos(exited.finished_at_ns.into()));
            if exited.unknown {
                state.error =
                    "exit code unknown: the container exited while no supervisor was running"
                        .into();
            }
            if returns {
                state.error = RETURNS_AT_BOOT.into();
            }
            if restart.is_some() {
                state.restart_count += 1;
            }
        });
        self.execs.end_all(&container.id);

        // An auto-removed container saves this commit: its record is about to be deleted.
        let remove = record.host.auto_remove && restart.is_none() && !is_held;
        if !remove && let Err(error) = self.containers.commit(&record).await {
            tracing::error!(container = %container.id, error = %error.full_message(), "failed to record the container's exit");
        }
        crate::failpoint::reach("exit.recorded");

        // The signal that ended it is reported first, as in dockerd.
        drop(container.signalling.lock().await);
        let is_reported = container.is_oom_reported.swap(false, Ordering::Relaxed);
        if exited.oom_killed && !is_reported {
            self.containers.emit(container, "oom", &[]);
        }
        let seconds = lived.as_secs().to_string();
        self.containers.emit(
            container,
            "die",
            &[("exitCode", exited.exit_code.to_string()), ("execDuration", seconds)],
        );

        self.networks.disconnected(container, &left);
        self.volumes.mount_events(&record, false);
        self.volumes.unmount_volumes(&record.mounts, &record.id).await;
        self.plugins.stop_logging(&record).await;
        if self.settings.live_config().budgets.logs.is_some() {
            self.settings.request_budget_check();
        }

        // Wake the waiters only now, so that they find the exit recorded and reported.
        container.life.send_modify(|life| {
            life.alive = false;
            life.exits += 1;
            life.exit_code = exited.exit_code;
        });

        if remove {
            if let Err(error) = self.remover.discard(container, true).await {
                tracing::error!(container = %container.id, error = %error.full_message(), "failed to remove the container after it exited");
                container.life.send_modify(|life| life.remove_error = Some(error.full_message()));
            }
            return;
        }

        // A restart reuses this directory, so the lock is held until it is gone.
        let directory = self.config.exec_dir(&container.id);
        cleanup(move || remove_tree(&directory)).await;
        drop(operation);
        if let Some(wait) = restart {
            self.schedule_restart(container, wait);
        }
    }
}
