//! Waits for containers to meet a `depends_on` condition.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use isopod_base::units::go_duration;
use isopod_compose::{Condition, Service};
use isopod_docker_types::ContainerState;

use crate::error::{Error, Result};
use crate::event::{Event, Object, Status};
use crate::execute::Executor;
use crate::supervision::{Watch, awaited_kind};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(500);
/// The wait after which its cause is printed. The first health checks of a program often fail.
const EXPLAIN_AFTER: Duration = Duration::from_secs(20);
/// The time for which the failure of a running container without a health check is held back. If
/// the container exits meanwhile, its exit code explains more than "has no healthcheck configured".
const EXIT_GRACE: Duration = Duration::from_millis(500);

/// The events that end a wait early.
#[derive(Clone, Copy)]
pub(crate) struct Limits<'a> {
    pub(crate) deadline: Option<Instant>,
    pub(crate) canceled: &'a AtomicBool,
}

/// The one warning that says why a long wait for a container goes on.
pub(crate) struct Explanation<'a> {
    container: &'a str,
    /// It is `None` once the warning has been given.
    due_at: Option<Instant>,
}

impl<'a> Explanation<'a> {
    pub(crate) fn new(container: &'a str) -> Self {
        Self { container, due_at: Some(Instant::now() + EXPLAIN_AFTER) }
    }

    pub(crate) fn give_if_due(&mut self, executor: &Executor<'_>, state: &ContainerState) {
        if self.due_at.is_some_and(|time| Instant::now() > time)
            && let Some(cause) = obstacle(state)
        {
            executor.warn(format!("still waiting for container {}, which {cause}", self.container));
            self.due_at = None;
        }
    }
}

impl Limits<'_> {
    pub(crate) fn is_canceled(self) -> bool {
        self.canceled.load(Ordering::Relaxed)
    }

    pub(crate) fn is_late(self) -> bool {
        self.deadline.is_some_and(|deadline| Instant::now() > deadline)
    }

    /// Completes once the plan is canceled.
    pub(crate) async fn canceled(self) {
        while !self.is_canceled() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Waits for all containers of a service. The failure of an optional dependency is a warning.
pub(crate) async fn wait(
    executor: &Executor<'_>,
    service: &str,
    containers: &[String],
    condition: Condition,
    limits: Limits<'_>,
) -> Result<()> {
    for name in containers {
        let failure = await_condition(executor, service, name, condition, limits).await?;
        let Some(reason) = failure else { continue };

        if executor.project.is_optional(service, condition) {
            let verb = if condition == Condition::Completed { "complete" } else { "start" };
            executor.warn(format!(
                "optional dependency {service:?} failed to {verb}: container {name} {reason}"
            ));
            return Ok(());
        }
        if condition == Condition::Completed {
            return Err(Error::Failed(format!(
                "service {service:?} didn't complete successfully: container {name} {reason}"
            )));
        }
        let heading = failure_heading(executor, service);
        return Err(Error::Failed(format!("{heading}container {name} {reason}")));
    }
    Ok(())
}

/// Polls one container until it meets the condition. Returns the reason if it never will.
/// A timeout or a cancellation is an error, also for an optional dependency.
async fn await_condition(
    executor: &Executor<'_>,
    service: &str,
    name: &str,
    condition: Condition,
    limits: Limits<'_>,
) -> Result<Option<String>> {
    let began = Instant::now();
    let mut explanation = Explanation::new(name);
    let mut watch = Watch::new(executor, service, awaited_kind(condition));
    let mut is_first_look = true;
    loop {
        let container = executor.client.containers().inspect(name).await?;
        let is_late = limits.is_late();
        let failure = watch.as_mut().and_then(|it| it.failure(&container));
        let state = container.state;
        // A release's verdict can end a wait that would go on. Past the deadline, the timeout is
        // reported instead.
        let progress = match (meets(&state, condition, watch.is_some()), failure) {
            (Ok(None), Some(problem)) if !is_late => Err(problem),
            (progress, _) => progress,
        };

        let may_yet_exit = state.running && state.health.is_none() && began.elapsed() < EXIT_GRACE;
        match progress {
            Ok(Some(status)) => {
                executor.status(Object::Container, name, status);
                return Ok(None);
            }
            Err(_) if may_yet_exit => {}
            Err(reason) => return Ok(Some(reason)),
            Ok(None) if limits.is_canceled() => return Err(Error::Canceled),
            Ok(None) if is_late => {
                return Err(Error::Failed(format!(
                    "{}timeout waiting for container {name}{}",
                    timeout_heading(executor),
                    last_check(&state)
                )));
            }
            Ok(None) if is_first_look => executor.reporter.report(Event::Waiting(name, condition)),
            Ok(None) => {}
        }
        is_first_look = false;

        explanation.give_if_due(executor, &state);
        pause(began).await;
    }
}

/// Sleeps between two looks at a container. A long wait leaves the processors to the services.
pub(crate) async fn pause(began: Instant) {
    tokio::time::sleep((began.elapsed() / 10).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX)).await;
}

/// Returns docker compose's prefix for the error of a failed dependency, which scripts search for.
/// A release on the server omits it, because its errors go into a table.
fn failure_heading(executor: &Executor<'_>, service: &str) -> &'static str {
    let mut dependencies = executor.project.services.values().flat_map(Service::dependencies);
    let is_awaited = dependencies.any(|dependency| {
        dependency.service == service && dependency.condition == Condition::Healthy
    });
    if is_awaited && !executor.supervision.is_on_server {
        "dependency failed to start: "
    } else {
        ""
    }
}

/// Like [`failure_heading`], for the error of `--wait-timeout`.
fn timeout_heading(executor: &Executor<'_>) -> String {
    match executor.wait_timeout {
        Some(timeout) if !executor.supervision.is_on_server => {
            format!("application not healthy after {}: ", go_duration(timeout))
        }
        _ => String::new(),
    }
}

/// Returns the status that meets the condition, `None` to keep waiting, or why it cannot be met.
/// An unhealthy container fails, as in Compose, unless `is_watched`: then a [`Watch`] decides.
pub(crate) fn meets(
    state: &ContainerState,
    condition: Condition,
    is_watched: bool,
) -> std::result::Result<Option<Status>, String> {
    let health = state
        .health
        .as_ref()
        .map(|health| health.status.as_str())
        .filter(|status| *status != "none");
    let exited = !state.running && !state.restarting && state.status != "created";
    match (condition, health) {
        (Condition::Completed, _) if exited && state.exit_code == 0 => Ok(Some(Status::Exited)),
        _ if exited => Err(format!("exited ({})", state.exit_code)),
        (Condition::Completed, _) => Ok(None),
        _ if !state.running || state.restarting => Ok(None),
        (_, Some("healthy")) => Ok(Some(Status::Healthy)),
        (_, Some("unhealthy")) if !is_watched => Err(format!("is unhealthy{}", last_check(state))),
        (_, Some(_)) => Ok(None),
        (Condition::Started, None) => Ok(Some(Status::Running)),
        (Condition::Healthy, None) => Err("has no healthcheck configured".to_owned()),
    }
}

/// Says why a container does not get ready, unless it is merely slow.
fn obstacle(state: &ContainerState) -> Option<String> {
    if state.restarting {
        return Some(format!("keeps restarting (last exit code {})", state.exit_code));
    }
    let check = state.health.as_ref()?.log.last()?;
    (check.exit_code != 0).then(|| format!("is not healthy yet{}", last_check(state)))
}

/// Describes the result of the last health check, if there was one.
#[must_use]
pub fn last_check(state: &ContainerState) -> String {
    let Some(check) = state.health.as_ref().and_then(|health| health.log.last()) else {
        return String::new();
    };
    let line =
        check.output.trim().lines().last().map(|line| format!(": {line}")).unwrap_or_default();
    format!(" (last health check exited with {}{line})", check.exit_code)
}
