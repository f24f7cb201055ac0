//! The parts of an executor that only a server's release transaction uses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use isopod_base::times::Timestamp;
use isopod_client::api::apps::verdict::{Check, Judgement, State};
use isopod_client::api::apps::{Patience, ServiceKind};
use isopod_client::api::{RemoveOptions, optional};
use isopod_compose::{Condition, Service, Step, service_of};
use isopod_docker_types::ContainerInspect;
use isopod_engine_diagnosis::instance_of;

use crate::error::{Error, Result};
use crate::execute::Executor;
use crate::observe::{Labeled, containers, text};
use crate::wait::last_check;

/// Options that make an executor stricter than Compose.
#[derive(Clone, Debug, Default)]
pub struct Supervision {
    /// Whether it runs on the engine's machine, for a caller that keeps the history itself.
    pub is_on_server: bool,
    /// The images of services by ID, whatever their names mean by now.
    pub image_ids: BTreeMap<String, String>,
    /// For each service, the IDs of the images that it mounts, by their names.
    pub mounted_images: BTreeMap<String, BTreeMap<String, String>>,
    /// Leaves out `pre_start` hooks, which may be migrations.
    pub skips_pre_start: bool,
    /// Recreates containers that never started, since an interrupted plan may not have finished them.
    pub renews_unstarted: bool,
    /// The time that each service gets to become ready. Compose's own rules hold for any other.
    pub patience: BTreeMap<String, Patience>,
    /// The services whose containers are not created, replaced, started or waited for.
    pub untouched: BTreeSet<String>,
    /// Whether the caller undoes a plan that fails. A new container is then better left unstarted,
    /// since it may migrate the data.
    pub is_undone_on_failure: bool,
    /// Does every step that does not need a failed one. A wait that fails is only a warning.
    pub outlasts_failures: bool,
}

/// Returns the kind as which a service is judged while others wait for it to meet a condition.
#[must_use]
pub fn awaited_kind(condition: Condition) -> ServiceKind {
    match condition {
        Condition::Completed => ServiceKind::Job,
        Condition::Started | Condition::Healthy => ServiceKind::Server,
    }
}

/// Judges a container that a plan waits for by the rules of a release.
pub(crate) struct Watch {
    kind: ServiceKind,
    patience: Patience,
    began: Instant,
    /// The restarts before the wait, which do not count.
    earlier_restarts: Option<u32>,
    /// The restarts during the wait, as of the last call of `failure`.
    restarts: u32,
}

impl Watch {
    /// Returns `None` outside a release.
    pub(crate) fn new(executor: &Executor<'_>, service: &str, kind: ServiceKind) -> Option<Self> {
        Some(Self {
            kind,
            patience: executor.patience(service)?,
            began: Instant::now(),
            earlier_restarts: None,
            restarts: 0,
        })
    }

    /// Returns the problem of a container that has failed.
    pub(crate) fn failure(&mut self, container: &ContainerInspect) -> Option<String> {
        let mut instance = instance_of(container, &BTreeSet::new(), Timestamp::now());
        if let Check::Failing(last) | Check::Starting(last) = &mut instance.check {
            *last = last_check(&container.state);
        }

        let earlier = *self.earlier_restarts.get_or_insert(instance.restarts);
        instance.restarts = instance.restarts.saturating_sub(earlier);
        let has_restarted = instance.restarts > self.restarts;
        self.restarts = instance.restarts;

        // A container may crash and run again between two polls. It is judged as restarting.
        let was_missed = has_restarted && matches!(instance.state, State::Running(_));
        if was_missed {
            instance.state = State::Restarting(container.state.exit_code);
        } else if instance.state == State::Stopped(None) {
            // A container that was never started gets time to start, and does not fail at once.
            instance.state = State::Pending;
        }

        match instance.judge(self.kind, &self.patience, self.began.elapsed()) {
            // The verdict's text would quote the exit code, which the new run has reset.
            Judgement::Failed(_) if was_missed => Some("keeps restarting".to_owned()),
            Judgement::Failed(problem) => Some(problem),
            _ => None,
        }
    }
}

impl Executor<'_> {
    /// Returns the time limits that a release gives a service, or `None` outside a release.
    pub(crate) fn patience(&self, service: &str) -> Option<Patience> {
        self.supervision.patience.get(service).copied()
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

    /// Returns the reference by which a service's containers get an image that they mount.
    pub(crate) fn mounted_reference<'a>(&'a self, service: &Service, name: &'a str) -> &'a str {
        let pinned = self.supervision.mounted_images.get(&service.name);
        pinned.and_then(|ids| ids.get(name)).map_or(name, String::as_str)
    }

    /// Returns the IDs of the images that a service mounts, by their names. Fails if the engine lacks one.
    pub async fn mounted_images(&self, service: &Service) -> Result<BTreeMap<String, String>> {
        let mut ids = BTreeMap::new();
        for mount in service.items("volumes").iter().filter(|it| text(it, "type") == "image") {
            let name = text(mount, "source");
            let image =
                self.client.images().inspect(self.mounted_reference(service, &name)).await?;
            ids.insert(name, image.id);
        }
        Ok(ids)
    }

    /// Uploads a service's copies of files, and returns the ID of its image. Fails if the engine
    /// lacks that image.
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
    /// That name is `SHORTID_NAME`. The old container still has the anonymous volumes, so it gets its
    /// name back, unless the new container has already run.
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
