//! Watching supervisors: ends of containers, ends of supervisors.

use super::Container;
use crate::engine::blocking;
use crate::error::{Error, Result};
use crate::readiness::register;
use crate::supervision::{Control, Launched, Link, end_supervisor, reap_orphans};
use crate::{Engine, Status};
use isopod_base::times::Timestamp;
use isopod_supervisor::protocol::{Event, Exited, Message, Reply, Request, State};
use isopod_supervisor::{Mode, file};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The maximum number of times a dead supervisor is replaced before its container is given up.
const REPLACEMENTS: u32 = 5;

impl Engine {
    /// Follows a container until it has ended. When its supervisor dies first, another one is
    /// started, which takes the container over. Without `control`, it is dead already.
    pub(crate) async fn monitor(
        self: Arc<Self>,
        container: Arc<Container>,
        link: Arc<Link>,
        control: impl Into<Option<Control>>,
        launched: Option<Launched>,
    ) {
        let mut control = control.into();
        let mut orphans = Vec::new();
        if let Some(launched) = launched {
            tokio::spawn(reap(launched));
        }
        let mut failures = 0;
        let exited = loop {
            if let Some(mut control) = control.take() {
                let exited = tokio::select! {
                    exited = self.follow(&link, &mut control) => exited,
                    never = self.report_oom_kills(&container) => match never {},
                };
                if let Some(exited) = exited {
                    break exited;
                }
            }
            orphans.push(container.record().state.pid);
            orphans.extend(self.execs.pids_of(&container.id));
            match self.replace_supervisor(&container, &link).await {
                Ok(Replaced::Running(next)) => {
                    control = Some(next);
                    failures = 0;
                }
                Ok(Replaced::Ended(exited)) => break exited,
                Err(error) => {
                    failures += 1;
                    tracing::error!(container = %container.id, error = %error.full_message(), "failed to restart the supervisor");
                    if failures >= REPLACEMENTS {
                        break self.give_up(&container).await;
                    }
                    tokio::time::sleep(Duration::from_millis(100) * failures).await;
                }
            }
        };
        self.ended(&container, exited).await;
        reap_orphans(&orphans);
    }

    /// Handles events until the container ends (and tells how) or the supervisor does.
    async fn follow(&self, link: &Link, control: &mut Control) -> Option<Exited> {
        loop {
            match control.next().await {
                Ok(Some(Message::Event(Event::Exited(exited)))) => return Some(exited),
                Ok(Some(Message::Event(Event::ExecExited { id, exit_code }))) => {
                    self.exec_ended(&id, exit_code)
                }
                Ok(Some(Message::Event(Event::StdinClosed))) => link.close_stdin(),
                Ok(Some(Message::Reply(_))) => {}
                Ok(None) | Err(_) => return None,
            }
        }
    }

    pub(crate) async fn replace_supervisor(
        self: &Arc<Self>,
        container: &Container,
        link: &Arc<Link>,
    ) -> Result<Replaced> {
        if let Some(exited) = recorded_exit(link) {
            return Ok(Replaced::Ended(exited));
        }
        tracing::warn!(container = %container.id, "the supervisor died; restarting it");
        let input = link.input();
        let mode = if input.is_some() { Mode::AdoptInput } else { Mode::Adopt };
        let engine = Arc::clone(self);
        let path = link.path().to_path_buf();
        crate::failpoint::fail("supervisor.launch")?;
        let launched = blocking(move || {
            end_supervisor(&path);
            engine.launcher.launch(&path, mode, input)
        })
        .await?;
        tokio::spawn(reap(launched));

        crate::failpoint::fail("supervisor.subscribe")?;
        match subscribe(link).await {
            Ok((_, State { exited: Some(exited), .. })) => Ok(Replaced::Ended(exited)),
            Ok((control, _)) => Ok(Replaced::Running(control)),
            // A supervisor that finds the process gone records that and exits at once.
            Err(error) => recorded_exit(link).map(Replaced::Ended).ok_or(error),
        }
    }

    /// Ends a container that no supervisor can be had for.
    async fn give_up(&self, container: &Container) -> Exited {
        let directory = self.exec_dir(&container.id);
        let runtime = self.runtime.clone();
        let id = container.id.clone();
        let _ = blocking(move || {
            end_supervisor(&directory);
            // Runtime state that stayed would keep the container from starting again.
            crate::recovery::remove_from_runtime(&runtime, &id);
            Ok(())
        })
        .await;
        Exited {
            exit_code: 255,
            finished_at_ns: i64::try_from(Timestamp::now().nanos()).unwrap_or(i64::MAX),
            oom_killed: false,
            unknown: true,
        }
    }

    /// Records how a container ended, tells it, and does what its policy says.
    pub(crate) async fn ended(self: &Arc<Self>, container: &Arc<Container>, exited: Exited) {
        crate::failpoint::reach("exit.told");
        let operation = container.operation.lock().await;
        container.set_link(None);
        self.end_health(container);
        let lived = container.record().state.started_at.map_or(Duration::ZERO, |started| {
            started.elapsed_at(Timestamp::from_nanos(exited.finished_at_ns.into()))
        });
        let left = self.release_network(container).await;
        let restart = self.plan_restart(container, exited.exit_code, lived);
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
            if restart.is_some() {
                state.restart_count += 1;
            }
        });
        self.execs.end_all(&container.id);
        let remove = record.host.auto_remove && restart.is_none();
        if !remove && let Err(error) = self.commit_record(&record).await {
            tracing::error!(container = %container.id, error = %error.full_message(), "failed to record the container's exit");
        }
        crate::failpoint::reach("exit.recorded");
        // The signal that ended it is reported first, as in dockerd.
        drop(container.signalling.lock().await);
        let is_reported = container.is_oom_reported.swap(false, Ordering::Relaxed);
        if exited.oom_killed && !is_reported {
            self.container_event(container, "oom", &[]);
        }
        let seconds = lived.as_secs().to_string();
        self.container_event(
            container,
            "die",
            &[("exitCode", exited.exit_code.to_string()), ("execDuration", seconds)],
        );
        self.disconnected(container, &left);
        self.mount_events(&record, false);
        self.unmount_volumes(&record.mounts, &record.id).await;
        if self.live_config().budgets.logs.is_some() {
            self.budget_turn.notify_one();
        }
        container.life.send_modify(|life| {
            life.alive = false;
            life.exits += 1;
            life.exit_code = exited.exit_code;
        });
        if remove {
            if let Err(error) = self.discard(container, true).await {
                tracing::error!(container = %container.id, error = %error.full_message(), "failed to remove the container after it exited");
                container.life.send_modify(|life| life.remove_error = Some(error.full_message()));
            }
            return;
        }
        let directory = self.exec_dir(&container.id);
        let _ = blocking(move || {
            let _ = std::fs::remove_dir_all(directory);
            Ok(())
        })
        .await;
        drop(operation);
        if let Some(wait) = restart {
            self.schedule_restart(container, wait);
        }
    }
}

/// The state in which a new supervisor found its container.
pub(crate) enum Replaced {
    Running(Control),
    Ended(Exited),
}

/// The end that a supervisor recorded before it went.
pub(crate) fn recorded_exit(link: &Link) -> Option<Exited> {
    let bytes = std::fs::read(link.path().join(file::EXITED)).ok()?;
    serde_json::from_slice(&bytes).ok()
}

/// Connects for events, and takes over what the engine keeps for a supervisor.
pub(crate) async fn subscribe(link: &Link) -> Result<(Control, State)> {
    let asked = async {
        let (mut control, reply) = link.request(&Request::Subscribe).await?;
        match reply {
            Reply::State(state) => {
                link.keep_input(control.take_fd());
                Ok((control, state))
            }
            _ => Err(Error::internal("unexpected reply from the supervisor")),
        }
    };
    tokio::time::timeout(Duration::from_secs(10), asked).await.unwrap_or_else(|_| {
        Err(Error::new(crate::ErrorKind::Unavailable, "the supervisor is not responding"))
    })
}

/// Reaps a supervisor when it ends.
async fn reap(mut launched: Launched) {
    use rustix::process::{Pid, PidfdFlags, pidfd_open};
    let pid = i32::try_from(launched.child.id()).ok().and_then(Pid::from_raw);
    let ended = async {
        let pidfd = register(pidfd_open(pid?, PidfdFlags::NONBLOCK).ok()?).ok()?;
        pidfd.readable().await.ok()?.retain_ready();
        Some(())
    };
    ended.await;
    // It has ended, so this does not block.
    let _ = launched.child.wait();
}
