//! The parts of an executor that only a server's release transaction uses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use isopod_client::api::apps::Patience;
use isopod_client::api::{RemoveOptions, optional};
use isopod_compose::{Service, Step, service_of};

use crate::error::{Error, Result};
use crate::execute::Executor;
use crate::observe::{Labeled, containers};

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
    /// The time that each service gets to become ready, where that is longer than Compose's.
    pub patience: BTreeMap<String, Patience>,
    /// The services whose containers are not created, replaced, started or waited for.
    pub untouched: BTreeSet<String>,
    /// Whether the caller undoes a plan that fails. A new container is then better left unstarted,
    /// since it may migrate the data.
    pub is_undone_on_failure: bool,
    /// Does every step that does not need a failed one. A wait that fails is only a warning.
    pub outlasts_failures: bool,
}

/// Tells a container that keeps crashing from one that waits for its database by restarting.
pub(crate) struct CrashLoop {
    began: Instant,
    first_count: Option<i64>,
    limit: Option<Duration>,
}

impl CrashLoop {
    pub(crate) fn new(executor: &Executor<'_>, service: &str) -> Self {
        let patience = executor.patience(service).crashing;
        let limit = executor.supervision.crash_loop_limit.map(|limit| limit.max(patience));
        Self { began: Instant::now(), first_count: None, limit }
    }

    /// Notes a container's restart count, and reports whether to give up on it.
    pub(crate) fn is_hopeless(&mut self, count: i64) -> bool {
        let restarts = count - *self.first_count.get_or_insert(count);
        restarts >= CRASH_LOOP_RESTARTS && self.limit.is_some_and(|it| self.began.elapsed() > it)
    }
}

impl Executor<'_> {
    /// Returns the patience that a release has with a service. Compose has none.
    pub(crate) fn patience(&self, service: &str) -> Patience {
        self.supervision.patience.get(service).copied().unwrap_or_default()
    }

    /// Reports whether a step would bring up or wait for a container of [`Supervision::untouched`].
    pub(crate) fn is_left_out(&self, step: &Step) -> bool {
        let service = match step {
            Step::Create { service, .. }
            | Step::Recreate { service, .. }
            | Step::Wait { service, .. } => Some(service),
            Step::Start(name) | Step::Restart(name) => {
                service_of(self.project, name).map(|service| &service.name)
            }
            _ => None,
        };
        service.is_some_and(|name| self.supervision.untouched.contains(name))
    }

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
