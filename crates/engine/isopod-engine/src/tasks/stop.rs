//! Ending containers: stop, kill, restart.

use super::start::StartedBy;
use super::{ContainerWait, TaskService};
use crate::container_store::Container;
use crate::error::{Error, ErrorKind, Result};
use crate::trace::traced;
use crate::{Status, WaitCondition, signal};
use rustix::process::Signal;
use std::sync::Arc;
use std::time::Duration;

/// The timeout for a killed container to be gone.
const KILL_LIMIT: Duration = Duration::from_secs(30);
/// The wait that stands for a stop without a timeout.
const LONGEST_WAIT: Duration = Duration::from_secs(86_400 * 365);
/// The annotation of a pod's container whose signals go to all of its processes.
const STOP_ALL_ANNOTATION: &str = "isopod.io/stop-all-processes";

impl TaskService {
    /// Asks a container to end, and kills it when it has not after `timeout_secs` (negative:
    /// never). With `None`, the container's own setting applies. `NotModified` when it does not run.
    pub async fn stop_container(
        self: &Arc<Self>,
        name: &str,
        signal: Option<&str>,
        timeout_secs: Option<i64>,
    ) -> Result<()> {
        let container = self.containers.find(name)?;
        traced(container.span(), "stop the container", async {
            let signal = signal.map(signal::parse).transpose()?;
            if !self.stop(&container, signal, timeout_secs).await? {
                return Err(Error::new(
                    ErrorKind::NotModified,
                    format_args!("Container {name} is already stopped"),
                ));
            }
            Ok(())
        })
        .await
    }

    /// Stops and starts a container.
    pub async fn restart_container(
        self: &Arc<Self>,
        name: &str,
        signal: Option<&str>,
        timeout_secs: Option<i64>,
    ) -> Result<()> {
        let container = self.containers.find(name)?;
        traced(container.span(), "restart the container", async {
            let signal = signal.map(signal::parse).transpose()?;

            // This exit must not trigger `--rm`. The hold ends before the start, so that the next
            // exit does, however soon it comes.
            let hold = container.hold_auto_remove();
            self.stop(&container, signal, timeout_secs).await?;
            drop(hold);

            self.start(&container, StartedBy::User).await?;
            self.containers.emit(&container, "restart", &[]);
            Ok(())
        })
        .await
    }

    /// Sends a signal to a container's process; `KILL` and the container's stop signal count as
    /// the user's wish that it stay ended.
    pub async fn kill_container(self: &Arc<Self>, name: &str, signal: Option<&str>) -> Result<()> {
        let container = self.containers.find(name)?;
        traced(container.span(), "signal the container", async {
            let number = match signal {
                Some(signal) if !signal.is_empty() => signal::parse(signal)?,
                _ => Signal::KILL.as_raw(),
            };
            self.kill(&container, name, number).await
        })
        .await
    }

    /// Sends the signal `number` to a container, which error messages call `name`.
    async fn kill(
        self: &Arc<Self>,
        container: &Arc<Container>,
        name: &str,
        number: i32,
    ) -> Result<()> {
        let is_kill = number == Signal::KILL.as_raw();
        // An invalid stop signal matches no number.
        let stops = is_kill || container.record().stop_signal().is_ok_and(|stop| stop == number);

        // Between two runs there is no process. A stopping signal calls off the next run, and any
        // other signal is dropped.
        if container.status() == Status::Restarting {
            if !stops {
                return Ok(());
            }
            if self.cancel_restart(container).await? {
                return Ok(());
            }
        }
        if !is_active(container.status()) {
            return Err(cannot_kill(name, &Error::not_running(&container.id)));
        }

        if !stops {
            let sent = self.send_signal(container, number).await;
            return sent.map_err(|error| cannot_kill(name, &error));
        }

        self.note_stop(container).await;
        // The container may have exited by itself since the check above.
        if self.cancel_restart(container).await? {
            return Ok(());
        }
        let sent = self.send_last_signal(container, number).await;
        sent.map_err(|error| cannot_kill(name, &error))?;
        if is_kill {
            return self.await_end(container, KILL_LIMIT).await;
        }

        // A paused process handles its signals only when it runs again.
        let _operation = container.operation.lock().await;
        if container.status() == Status::Paused {
            self.resume(container).await?;
        }
        Ok(())
    }

    /// Stops a container; `false` when there was nothing to stop.
    pub(crate) async fn stop(
        self: &Arc<Self>,
        container: &Arc<Container>,
        signal: Option<i32>,
        timeout_secs: Option<i64>,
    ) -> Result<bool> {
        if self.cancel_restart(container).await? {
            return Ok(true);
        }
        if !is_active(container.status()) {
            return Ok(false);
        }

        let record = container.record();
        let signal = match signal {
            Some(signal) => signal,
            // An invalid stop signal must not make a container impossible to stop.
            None => record.stop_signal().unwrap_or(Signal::TERM.as_raw()),
        };
        let timeout = timeout_secs
            .or(record.config.stop_timeout)
            .unwrap_or_else(|| self.settings.live_config().stop_timeout_s);

        tracing::debug!(signal, timeout_s = timeout, "stopping the container");
        self.note_stop(container).await;
        // It may have exited by itself since the check above.
        if self.cancel_restart(container).await? {
            return Ok(true);
        }

        // A frozen process cannot handle the signal.
        if container.status() == Status::Paused {
            let _operation = container.operation.lock().await;
            self.resume(container).await?;
        }

        self.send_last_signal(container, signal).await?;
        let grace_period = u64::try_from(timeout).map_or(Duration::MAX, Duration::from_secs);
        if self.await_end(container, grace_period).await.is_err() {
            tracing::debug!("the stop timeout has passed; killing the container");
            self.send_last_signal(container, Signal::KILL.as_raw()).await?;
            self.await_end(container, KILL_LIMIT).await?;
        }

        self.containers.emit(container, "stop", &[]);
        Ok(true)
    }

    /// Records that the user stopped the container, so that no policy restarts it.
    ///
    /// As in dockerd, a failed write does not prevent the stop: this container may be the one that
    /// fills the disk. Its exit commits the record again.
    async fn note_stop(&self, container: &Container) {
        if container.record().state.stopped_by_user {
            return;
        }
        self.reserve.make_room().await;
        let record = container.change(|record| record.state.stopped_by_user = true);
        if let Err(error) = self.containers.commit(&record).await {
            tracing::warn!(container = %container.id, error = %error.full_message(), "failed to record the stop request");
        }
    }

    /// Sends a signal to the container's first process, or to all if its pod asks for that.
    async fn send_signal(&self, container: &Container, number: i32) -> Result<()> {
        let signal = isopod_sys::signal_fd::from_number(number)
            .ok_or_else(|| Error::invalid(format_args!("invalid signal: {number}")))?;
        let record = container.record();
        let to_all = record
            .pod
            .as_ref()
            .is_some_and(|pod| pod.annotations.contains_key(STOP_ALL_ANNOTATION));

        tracing::debug!(signal = number, to_all, "sending a signal");
        let _signalling = container.signalling.lock().await;
        self.runtime.call(container, move |running| running.kill(signal, to_all)).await?;
        self.containers.emit(container, "kill", &[("signal", number.to_string())]);
        Ok(())
    }

    /// Sends a signal that is to end the container. It is no error if it has already exited.
    pub(crate) async fn send_last_signal(&self, container: &Container, number: i32) -> Result<()> {
        match self.send_signal(container, number).await {
            Err(error) if error.kind() == ErrorKind::NotRunning => Ok(()),
            other => other,
        }
    }

    /// Waits until the container has ended and that is recorded.
    pub(crate) async fn await_end(&self, container: &Container, limit: Duration) -> Result<()> {
        let wait = ContainerWait::begin(container, WaitCondition::NotRunning);
        let ended = async { wait.result().await };
        match tokio::time::timeout(limit.min(LONGEST_WAIT), ended).await {
            Ok(_) => Ok(()),
            Err(_) => Err(Error::internal(format_args!(
                "tried to kill container {}, but did not receive an exit event",
                container.id
            ))),
        }
    }
}

/// Whether a container runs or will run again. It can exit and begin to restart at any moment.
fn is_active(status: Status) -> bool {
    status.is_alive() || status == Status::Restarting
}

fn cannot_kill(name: &str, error: &Error) -> Error {
    Error::new(
        error.kind(),
        format_args!("cannot kill container: {name}: {}", error.full_message()),
    )
}
