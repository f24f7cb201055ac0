//! Restart policies.

use super::TaskService;
use super::start::StartedBy;
use crate::container_store::{Container, Record, Restarts};
use crate::error::Result;
use crate::{RestartPolicy, Status};
use isopod_base::{Backoff, lock};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::Instrument;

const FIRST_WAIT: Duration = Duration::from_millis(100);
const LONGEST_WAIT: Duration = Duration::from_secs(60);
/// After a run of at least this length, the back-off starts again at [`FIRST_WAIT`].
const GOOD_RUN: Duration = Duration::from_secs(10);
/// Longest wait for dependencies: more than their own longest back-off.
const DEPENDENCY_WAIT: Duration = Duration::from_secs(120);
/// All containers start together at boot, so one may fail until its database is up. With the back-off,
/// this many restarts last nearly three minutes.
pub(super) const BOOT_RETRIES: u32 = 11;
const DEPENDENCY_POLL: Duration = Duration::from_millis(20);
/// The pause between the attempts to restart a container on a full disk, or without its plugin.
pub(super) const RETRY_WAIT: Duration = Duration::from_secs(5);

impl Restarts {
    fn next_wait(&mut self, lived: Duration) -> Duration {
        if lived >= GOOD_RUN {
            self.failures = 0;
        }
        let wait = Backoff::doubled(FIRST_WAIT, LONGEST_WAIT, self.failures);
        self.failures = self.failures.saturating_add(1);
        wait
    }
}

/// Whether the policy wants a container to go on.
pub(crate) fn wants_restart(
    policy: RestartPolicy,
    exit_code: i32,
    stopped_by_user: bool,
    restarts: u32,
) -> bool {
    if stopped_by_user {
        return false;
    }
    match policy {
        RestartPolicy::No => false,
        RestartPolicy::Always | RestartPolicy::UnlessStopped => true,
        RestartPolicy::OnFailure { max_retries } => {
            exit_code != 0 && (max_retries == 0 || restarts < max_retries)
        }
    }
}

impl TaskService {
    /// Returns the delay before a restart, if the policy wants one.
    pub(super) fn plan_restart(
        &self,
        container: &Container,
        exit_code: i32,
        lived: Duration,
    ) -> Option<Duration> {
        let record = container.record();
        let state = &record.state;
        let is_host_stopping = self.is_host_stopping();
        let policy_restarts = wants_restart(
            record.host.restart_policy,
            exit_code,
            state.stopped_by_user,
            state.restart_count,
        );

        let mut restarts = lock(&container.restart);
        let is_early_failure = exit_code != 0 && lived < DEPENDENCY_WAIT && !state.stopped_by_user;
        let retries = is_early_failure && restarts.boot_retries > 0;
        restarts.boot_retries = if retries { restarts.boot_retries - 1 } else { 0 };
        let wait = if (policy_restarts || retries) && !is_host_stopping {
            Some(restarts.next_wait(lived))
        } else {
            restarts.failures = 0;
            None
        };
        drop(restarts);

        tracing::debug!(policy = ?record.host.restart_policy, restart_count = state.restart_count, stopped_by_user = state.stopped_by_user, is_host_stopping, restart_in = ?wait, "applied the restart policy");
        wait
    }

    /// Restarts a container after `wait`, unless it is stopped or started meanwhile.
    pub(super) fn schedule_restart(self: &Arc<Self>, container: &Arc<Container>, wait: Duration) {
        let service = Arc::clone(self);
        let target = Arc::clone(container);
        let restart = async move {
            tokio::time::sleep(wait).await;
            // Wait for the engine's recovery, during which addresses in use still count as free.
            drop(service.recovery.read().await);
            service.await_dependencies(&target).await;
            if target.status() != Status::Restarting || service.is_host_stopping() {
                tracing::debug!("the restart is no longer wanted");
                return;
            }

            // From here on it is a start like any other and is not to be aborted half-way.
            lock(&target.restart).timer = None;
            if let Err(error) = service.start(&target, StartedBy::RestartPolicy).await {
                tracing::warn!(container = %target.id, error = %error.full_message(), "restart failed");
            }
        };

        let task = tokio::spawn(restart.instrument(container.detached_span()));
        lock(&container.restart).timer = Some(task.abort_handle());
    }

    /// Waits while a container that this one joins or links to is still restarting.
    async fn await_dependencies(&self, container: &Container) {
        let deadline = Instant::now() + DEPENDENCY_WAIT;
        for name in container.look(Record::dependencies) {
            // A dependency that is gone cannot be waited for.
            let Ok(dependency) = self.containers.find(&name) else { continue };
            tracing::debug!(dependency = %dependency.id, status = dependency.status().as_str(), "checking a dependency");
            while dependency.status() == Status::Restarting && Instant::now() < deadline {
                tokio::time::sleep(DEPENDENCY_POLL).await;
            }
        }
    }

    /// Aborts a pending restart and resets the back-off, without changing the container's state.
    pub(super) fn forget_restart(&self, container: &Container) {
        let mut restarts = lock(&container.restart);
        if let Some(timer) = restarts.timer.take() {
            timer.abort();
        }
        restarts.failures = 0;
        restarts.boot_retries = 0;
    }

    /// Cancels a pending restart and records the container as stopped by the user. Returns `false`
    /// if no restart was pending.
    pub(crate) async fn cancel_restart(&self, container: &Container) -> Result<bool> {
        if container.status() != Status::Restarting {
            return Ok(false);
        }

        let _operation = container.operation.lock().await;
        if container.status() != Status::Restarting {
            return Ok(false);
        }

        tracing::debug!("cancelling the pending restart");
        self.forget_restart(container);
        self.reserve.make_room().await;
        let record = container.change(|record| {
            record.state.status = Status::Exited;
            record.state.stopped_by_user = true;
        });
        self.containers.commit(&record).await?;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policies_decide() {
        let on_failure = |max_retries| RestartPolicy::OnFailure { max_retries };
        for (policy, exit_code, stopped, restarts, expected) in [
            (RestartPolicy::No, 1, false, 0, false),
            (RestartPolicy::Always, 0, false, 99, true),
            (RestartPolicy::Always, 0, true, 0, false),
            (RestartPolicy::UnlessStopped, 3, false, 0, true),
            (on_failure(0), 0, false, 0, false),
            (on_failure(0), 1, false, 1000, true),
            (on_failure(2), 1, false, 1, true),
            (on_failure(2), 1, false, 2, false),
        ] {
            assert_eq!(wants_restart(policy, exit_code, stopped, restarts), expected, "{policy:?}");
        }
    }

    #[test]
    fn waits_double_until_a_run_was_good() {
        let mut restarts = Restarts::default();
        let short = Duration::from_secs(1);
        let waits: Vec<_> = (0..3).map(|_| restarts.next_wait(short).as_millis()).collect();
        assert_eq!(waits, [100, 200, 400]);
        assert_eq!(restarts.next_wait(GOOD_RUN), FIRST_WAIT);
    }
}
