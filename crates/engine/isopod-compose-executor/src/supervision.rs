//! The parts of an executor that only a server's release transaction uses.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use isopod_client::api::{RemoveOptions, optional};
use isopod_compose::Service;

use crate::error::{Error, Result};
use crate::execute::Executor;
use crate::observe::{Labeled, containers};
use crate::probe::await_reachable;
use crate::rollout::{last_output, output_of};
use crate::wait::{Limits, POLL_INTERVAL};

/// The time that a container without a health check must have run to count as working.
pub const SETTLE_TIME: Duration = Duration::from_secs(3);
/// The restarts after which a container may count as crashing.
const CRASH_LOOP_RESTARTS: i64 = 3;

/// Options that make an executor stricter than Compose.
#[derive(Clone, Debug, Default)]
pub struct Supervision {
    /// Whether it runs on the engine's machine, for a caller that keeps the history itself.
    pub is_on_server: bool,
    /// The images of services by ID, whatever their names mean by now.
    pub image_ids: BTreeMap<String, String>,
    /// Leaves out `pre_start` hooks, which may be migrations.
    pub skips_pre_start: bool,
    /// Recreates containers that never started, since an interrupted plan may not have finished them.
    pub renews_unstarted: bool,
    /// The time after which a wait for a container that keeps restarting fails.
    pub crash_loop_limit: Option<Duration>,
}

/// Tells a container that keeps crashing from one that waits for its database by restarting.
pub(crate) struct CrashLoop {
    began: Instant,
    first_count: Option<i64>,
    limit: Option<Duration>,
}

impl CrashLoop {
    pub(crate) fn new(executor: &Executor<'_>) -> Self {
        let limit = executor.supervision.crash_loop_limit;
        Self { began: Instant::now(), first_count: None, limit }
    }

    /// Notes a container's restart count, and reports whether to give up on it.
    pub(crate) fn is_hopeless(&mut self, count: i64) -> bool {
        let restarts = count - *self.first_count.get_or_insert(count);
        restarts >= CRASH_LOOP_RESTARTS && self.limit.is_some_and(|it| self.began.elapsed() > it)
    }
}

impl Executor<'_> {
    /// Returns the reference by which a service's containers get their image.
    pub(crate) fn image_reference(&self, service: &Service) -> String {
        let pinned = self.supervision.image_ids.get(&service.name);
        pinned.cloned().unwrap_or_else(|| self.project.image_of(service))
    }

    /// Fails if the engine lacks a service's image, and gives it the service's copies of files.
    #[doc(hidden)]
    pub async fn provide(&self, service: &Service) -> Result<String> {
        let reference = self.image_reference(service);
        let Some(image) = optional(self.client.images().inspect(&reference).await)? else {
            let name = &service.name;
            return Err(Error::Failed(format!(
                "service {name}: its image {reference} was deleted"
            )));
        };
        self.uploads.provide(self, service, &image.id).await?;
        Ok(image.id)
    }

    /// Checks that the containers of services stay up, and that their domains answer.
    #[doc(hidden)]
    pub async fn verify(&self, services: &[&Service]) -> Result<()> {
        let limits = self.limits();
        let all = containers(self.client, &self.project.name).await?;
        let own = Vec::from_iter(all.iter().filter_map(|container| {
            Some((*services.iter().find(|it| it.name == container.service())?, container))
        }));

        // A crash is the better explanation, also for a front that answers 502 because of it.
        let mut running = Vec::new();
        for (service, container) in own {
            if self.await_settled(container.name(), limits).await? {
                running.push((service, container));
            }
        }
        for (service, container) in running {
            let name = container.name();
            if let Some(fault) = await_reachable(self, service, name, None, limits).await? {
                let output = output_of(self, name).await;
                return Err(Error::Failed(format!("container {name} {fault}{output}")));
            }
        }
        Ok(())
    }

    /// Waits until a container has run for a while. Returns `false` if it has completed instead.
    async fn await_settled(&self, name: &str, limits: Limits<'_>) -> Result<bool> {
        let mut crash_loop = CrashLoop::new(self);
        let reason = loop {
            let container = self.client.containers().inspect(name).await?;
            let state = &container.state;
            let is_healthy = state.health.as_ref().is_some_and(|it| it.status == "healthy");
            let started = isopod_base::times::Timestamp::parse(&state.started_at).ok();
            let age = started.map(|time| time.elapsed_at(isopod_base::times::Timestamp::now()));
            let is_late = limits.deadline.is_some_and(|deadline| Instant::now() > deadline);
            let has_settled = is_healthy
                || age.is_none_or(|age| age >= SETTLE_TIME)
                || is_late && container.restart_count == 0;

            match (state.running || state.restarting, state.exit_code) {
                (false, 0) => return Ok(false),
                (false, code) => break format!("exited ({code})"),
                _ if !state.restarting && has_settled => return Ok(true),
                _ if is_late || crash_loop.is_hopeless(container.restart_count) => {
                    break "keeps restarting".to_owned();
                }
                _ if limits.is_canceled() => return Err(Error::Canceled),
                _ => tokio::time::sleep(POLL_INTERVAL).await,
            }
        };
        Err(Error::Failed(format!("container {name} {reason}{}", output_of(self, name).await)))
    }

    /// Returns the last lines of a container's log.
    #[doc(hidden)]
    pub async fn last_output(&self, container: &str) -> Result<String> {
        last_output(self, container).await
    }

    /// Undoes the replacements that were interrupted while the old container had its interim name.
    ///
    /// The old one still has the anonymous volumes, and the new one has never run.
    #[doc(hidden)]
    pub async fn undo_interrupted_replacements(&self) -> Result<()> {
        let calls = self.client.containers();
        let all = containers(self.client, &self.project.name).await?;
        for old in &all {
            let prefix = format!("{}_", old.id.get(..12).unwrap_or(&old.id));
            let Some(name) = old.name().strip_prefix(&prefix) else { continue };
            match all.iter().find(|new| new.name() == name) {
                Some(new) if new.state != "created" => continue,
                Some(new) => calls.remove(&new.id, RemoveOptions::default()).await?,
                None => {}
            }
            calls.rename(&old.id, name).await?;
        }
        Ok(())
    }
}
