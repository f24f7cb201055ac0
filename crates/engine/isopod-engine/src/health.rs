//! Health checks: commands run in a container from time to time.

mod early;

use crate::container_store::{Container, ContainerStore, HealthMonitor};
use crate::error::{Error, ErrorKind};
use crate::exec::ExecService;
use crate::{
    Config, CreateExec, Health, HealthResult, HealthStatus, Healthcheck, StartExec, Status,
};
use early::EarlyChecks;
use isopod_base::lock;
use isopod_base::times::Timestamp;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::Instrument;

const INTERVAL: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(30);
/// The time in which a check's process must start. It does not count towards the check's timeout.
const PROBE_START_TIMEOUT: Duration = Duration::from_secs(30);
const START_INTERVAL: Duration = Duration::from_secs(5);
const RETRIES: i64 = 3;
/// The number of results kept.
const RESULTS: usize = 5;
/// The output limit of each result.
const OUTPUT_BYTES: usize = 4096;
/// The file with a container's health. It is in the runtime directory, so it lasts for one run.
const HEALTH_FILE: &str = "health.json";

/// Runs containers' health checks, as exec sessions.
#[derive(Debug)]
pub struct HealthService {
    config: Arc<Config>,
    containers: Arc<ContainerStore>,
    execs: Arc<ExecService>,
}

impl HealthService {
    pub(crate) fn new(
        config: &Arc<Config>,
        containers: &Arc<ContainerStore>,
        execs: &Arc<ExecService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(config),
            containers: Arc::clone(containers),
            execs: Arc::clone(execs),
        })
    }

    /// Starts a container's health checks. After an engine restart they resume from the stored
    /// status.
    pub(crate) fn begin_health(self: &Arc<Self>, container: &Arc<Container>) {
        let record = container.record();
        let Some(check) = record.config.healthcheck.clone() else {
            return;
        };
        let Some(words) = command(&check, &record.config.shell) else {
            return;
        };

        let health = self.load_health(container).unwrap_or(Health {
            status: HealthStatus::Starting,
            failing_streak: 0,
            log: Vec::new(),
        });

        let early = match health.status {
            HealthStatus::Starting => EarlyChecks::of(&record, &self.config.data_root),
            _ => None,
        };

        let mut monitor = lock(&container.health);
        let checks = Arc::clone(self).check_health(Arc::clone(container), check, words, early);
        let task = tokio::spawn(checks.instrument(container.detached_span()));
        *monitor = Some(HealthMonitor { health, task: Some(task.abort_handle()) });
    }

    /// Returns the last stored health of this run. Without it, the status begins at `starting`,
    /// and the next checks correct that.
    fn load_health(&self, container: &Container) -> Option<Health> {
        let path = self.config.exec_dir(&container.id).join(HEALTH_FILE);
        let loaded = std::fs::read(path).and_then(|bytes| {
            serde_json::from_slice::<Health>(&bytes).map_err(std::io::Error::from)
        });
        match loaded {
            Ok(health) => Some(health),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
            Err(error) => {
                tracing::warn!(container = %container.id, %error, "failed to load the health status");
                None
            }
        }
    }

    /// Stores the health until the run ends, for the next engine.
    fn store_health(&self, container: &Container, health: &Health) {
        let path = self.config.exec_dir(&container.id).join(HEALTH_FILE);
        let bytes = serde_json::to_vec(health).expect("plain data");
        if let Err(error) = isopod_base::files::replace_volatile(&path, &bytes, 0o600) {
            tracing::warn!(container = %container.id, ?error, "failed to save the health status");
        }
    }

    /// Stops the checks and marks the container unhealthy. Their results stay visible.
    pub(crate) fn end_health(&self, container: &Container) {
        let mut monitor = lock(&container.health);
        let Some(monitor) = monitor.as_mut() else { return };
        monitor.health.status = HealthStatus::Unhealthy;
        if let Some(task) = monitor.task.take() {
            task.abort();
        }
    }

    /// Runs a container's checks until the task is aborted.
    async fn check_health(
        self: Arc<Self>,
        container: Arc<Container>,
        check: Healthcheck,
        words: Vec<String>,
        mut early: Option<EarlyChecks>,
    ) {
        let began = Instant::now();
        let start_period = duration(check.start_period_ns, Duration::ZERO);
        loop {
            let status = container.health_now().map(|health| health.status);
            let is_starting = status == Some(HealthStatus::Starting);
            let wait = if is_starting && began.elapsed() < start_period {
                duration(check.start_interval_ns, START_INTERVAL)
            } else {
                duration(check.interval_ns, INTERVAL)
            };

            if status == Some(HealthStatus::Healthy) {
                early = None;
            }
            // Early checks fill the wait for the next regular check. For an unhealthy container
            // they end at `UNHEALTHY_LIMIT`.
            let early_time = match is_starting {
                true => wait,
                false => wait.min(early::UNHEALTHY_LIMIT.saturating_sub(began.elapsed())),
            };

            // One task runs both kinds of checks, so they never overlap.
            let waiting_since = Instant::now();
            if let Some(early) = &mut early
                && let Some(success) =
                    self.check_early(&container, &check, &words, early, early_time).await
            {
                self.note_health(&container, &check, success, false);
                continue;
            }
            tokio::time::sleep(wait.saturating_sub(waiting_since.elapsed())).await;

            let was_paused = container.status() == Status::Paused;
            let result = self.run_check(&container, &check, &words).await;
            // A paused container can run no check, which says nothing of its health.
            if result.exit_code != 0 && (was_paused || container.status() == Status::Paused) {
                continue;
            }
            // The output is the container's own, and stays out of the log.
            tracing::debug!(exit_code = result.exit_code, "ran the health check");
            let in_start_period = began.elapsed() < start_period;
            self.note_health(&container, &check, result, in_start_period);
        }
    }

    /// Runs early checks for up to `time`. Returns the result that makes the container healthy.
    async fn check_early(
        self: &Arc<Self>,
        container: &Container,
        check: &Healthcheck,
        words: &[String],
        early: &mut EarlyChecks,
        time: Duration,
    ) -> Option<HealthResult> {
        let began = Instant::now();
        while began.elapsed() + early.pause() < time {
            tokio::time::sleep(early.pause()).await;

            let result = self.run_check(container, check, words).await;
            tracing::debug!(exit_code = result.exit_code, "ran an early health check");
            if early.note(result.exit_code == 0) {
                return Some(result);
            }
        }
        None
    }

    async fn run_check(
        self: &Arc<Self>,
        container: &Container,
        check: &Healthcheck,
        words: &[String],
    ) -> HealthResult {
        let start = Timestamp::now();
        let limit = duration(check.timeout_ns, TIMEOUT);
        let mut printed = Vec::new();
        let outcome = self.run_probe(container, words, limit, &mut printed).await;

        let printed = String::from_utf8_lossy(&printed);
        let (exit_code, output) = match outcome {
            Ok(Some(exit_code)) => (exit_code, printed.into_owned()),
            Err(error) => {
                tracing::debug!(error = %error.full_message(), "failed to run the health check");
                (-1, error.full_message())
            }
            Ok(None) => {
                tracing::debug!(timeout = ?limit, "the health check timed out");
                let limit = isopod_base::units::go_duration(limit);
                let colon = if printed.is_empty() { "" } else { ": " };
                (-1, format!("Health check exceeded timeout ({limit}){colon}{printed}"))
            }
        };
        HealthResult { start, end: Timestamp::now(), exit_code, output }
    }

    /// Returns the check's exit code, or `None` if its process ran for longer than `limit`.
    async fn run_probe(
        self: &Arc<Self>,
        container: &Container,
        words: &[String],
        limit: Duration,
        printed: &mut Vec<u8>,
    ) -> crate::Result<Option<i32>> {
        let request = CreateExec {
            cmd: words.to_vec(),
            attach_stdout: true,
            attach_stderr: true,
            ..CreateExec::default()
        };
        let id = self.execs.create_exec(&container.id, request).await?;
        let start = self.execs.start_exec(&id, StartExec::default());
        let attached = tokio::time::timeout(PROBE_START_TIMEOUT, start).await.map_err(|_| {
            self.execs.kill_exec(&id);
            let message = format!("timed out starting health check for container {}", container.id);
            Error::new(ErrorKind::Internal, message)
        })??;

        let read = async {
            let Some(mut attached) = attached else { return };
            while let Some(Ok(frame)) = attached.output.next().await {
                let room = OUTPUT_BYTES - printed.len();
                printed.extend_from_slice(&frame.data[..frame.data.len().min(room)]);
            }
        };
        if tokio::time::timeout(limit, read).await.is_err() {
            // Only a timeout kills a check, and the engine's stop does not. A killed shell leaves its
            // child to process 1, and PostgreSQL takes that child's death for a crash of its own.
            self.execs.kill_exec(&id);
            return Ok(None);
        }

        Ok(Some(self.execs.inspect(&id).await?.exit_code.unwrap_or(-1)))
    }

    /// Applies and stores a check's result, and reports a change of the status.
    fn note_health(
        &self,
        container: &Container,
        check: &Healthcheck,
        result: HealthResult,
        in_start_period: bool,
    ) {
        let retries = if check.retries > 0 { check.retries } else { RETRIES };
        let changed = {
            let mut monitor = lock(&container.health);
            let Some(monitor) = monitor.as_mut() else {
                return;
            };
            let health = &mut monitor.health;
            let before = health.status;
            judge(health, result, in_start_period, u32::try_from(retries).unwrap_or(u32::MAX));
            self.store_health(container, health);
            (before != health.status).then_some(health.status)
        };

        if let Some(status) = changed {
            if status == HealthStatus::Unhealthy {
                tracing::warn!(container = %container.id, retries, "the container is unhealthy: its health check keeps failing");
            } else {
                tracing::debug!(status = status.as_str(), "the health status has changed");
            }
            self.containers.emit(container, format!("health_status: {}", status.as_str()), &[]);
        }
    }

    /// Returns whether a container's health check has failed `retries` times in a row. Unlike the
    /// health status, this does not change when the container ends.
    pub fn has_failed_health_check(&self, id: &str) -> bool {
        let Ok(container) = self.containers.find(id) else { return false };
        let stated = container.look(|record| Some(record.config.healthcheck.as_ref()?.retries));
        let retries = stated.filter(|retries| *retries > 0).unwrap_or(RETRIES);
        container.health_now().is_some_and(|health| i64::from(health.failing_streak) >= retries)
    }
}

/// The command of a check, if there is one.
fn command(check: &Healthcheck, shell: &[String]) -> Option<Vec<String>> {
    let (kind, rest) = check.test.split_first()?;
    match kind.as_str() {
        "CMD" => Some(rest.to_vec()),
        "CMD-SHELL" => {
            let mut words = shell.to_vec();
            if words.is_empty() {
                words = vec!["/bin/sh".into(), "-c".into()];
            }
            words.extend(rest.first().cloned());
            Some(words)
        }
        _ => None,
    }
}

/// Converts a check's setting, where zero or less stands for the default.
fn duration(nanos: i64, default: Duration) -> Duration {
    match u64::try_from(nanos) {
        Ok(0) | Err(_) => default,
        Ok(nanos) => Duration::from_nanos(nanos),
    }
}

/// Takes a result into account. During the start period failures do not count.
fn judge(health: &mut Health, result: HealthResult, in_start_period: bool, retries: u32) {
    if result.exit_code == 0 {
        health.failing_streak = 0;
        health.status = HealthStatus::Healthy;
    } else {
        let counts = !(in_start_period && health.status == HealthStatus::Starting);
        if counts {
            health.failing_streak += 1;
        }
        if health.failing_streak >= retries {
            health.status = HealthStatus::Unhealthy;
        }
    }
    if health.log.len() == RESULTS {
        health.log.remove(0);
    }
    health.log.push(result);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdicts_follow_the_results() {
        let mut health =
            Health { status: HealthStatus::Starting, failing_streak: 0, log: Vec::new() };
        let result = |exit_code| HealthResult {
            start: Timestamp::default(),
            end: Timestamp::default(),
            exit_code,
            output: String::new(),
        };
        let mut seen = Vec::new();
        for (exit_code, in_start_period) in
            [(1, true), (1, true), (1, false), (1, false), (0, false), (1, false)]
        {
            judge(&mut health, result(exit_code), in_start_period, 2);
            seen.push(health.status.as_str());
        }
        assert_eq!(seen, ["starting", "starting", "starting", "unhealthy", "healthy", "healthy"]);
        assert_eq!(health.log.len(), RESULTS);
    }
}
