//! Gathers the facts for the review of a release on the engine, and takes its safe course.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use isopod_app::{Application, Loss, Submission};
use isopod_app_service::{
    claimed_images, compare_inputs, consent, foreign_writers, idle_mounts, is_data_path,
    is_named_by_folder, new_sources, predecessors, prevailing_source_id, private_sources,
    pulled_images, sources_of,
};
use isopod_client::api::optional;
use isopod_compose::{Node, Project};
use isopod_compose_executor::data::has_data;
use isopod_compose_executor::{exposure, load_source};
use isopod_transaction::review::{self, Inputs, Mount, Present, Proposal};

use super::Worker;
use crate::error::{Error, Result};
use crate::store::Goal;

/// The hexadecimal digits in the name of an anonymous volume.
const ANONYMOUS_NAME_LENGTH: usize = 64;

impl Worker<'_> {
    /// Fails unless every loss of a release is accepted. Makes the goal stop each dropped service
    /// before a successor starts on its data.
    pub(super) async fn review_release(
        &self,
        goal: &mut Goal,
        submission: &Submission,
        accepted: &BTreeSet<String>,
    ) -> Result<()> {
        let application = self.store.load()?;
        let is_guarded = application.is_guarded() || submission.is_sent;
        if let Some(volume) = goal.options.recreate_volumes.first().filter(|_| is_guarded) {
            return Err(Error::Failed(format!(
                "the volume {volume} differs from its definition, and `up` deletes no data on a server: \
                 restore the definition, or first run `isopod down --volumes SERVICE`"
            )));
        }

        let project = goal.model.project(self.engine.name, &[]);
        let running = self.engine.running_mounts().await?;
        let mut planned = self.engine.planned_mounts(goal, &running).await?;
        if goal.options.no_recreate {
            planned.retain(|new| running.iter().all(|old| old.service != new.service));
        }
        let mut known = BTreeSet::from_iter(running.iter().map(|old| old.service.clone()));
        known.retain(|name| project.service(name).is_some());
        goal.removed.extend(predecessors(&known, &running, &planned));

        let mut sources = sources_of(&submission.inventory);
        // An anonymous volume passes from a container to its successor, except with `up -V`.
        let started = self.engine.replicas(goal);
        let is_passed_on = |old: &&Mount| {
            old.source.strip_prefix("the volume ").is_some_and(is_anonymous)
                && project.service(&old.service).is_some()
                && !(goal.options.renew_volumes && started.contains_key(&old.service))
        };
        sources.extend(running.iter().filter(is_passed_on).map(|old| old.source.clone()));

        // The model has no builds, and the inventory only the volumes of enabled services. A developer's
        // project need not load here.
        let written = match submission.source.as_ref().map(load_source).transpose() {
            Err(_) if !is_guarded => None,
            loaded => loaded?,
        };
        if let Some(written) = written.as_ref().filter(|_| is_guarded) {
            let names = written.disabled_volumes.values();
            sources.extend(names.map(|name| format!("the volume {name}")));
        }

        let (old_inputs, inputs) =
            if is_guarded { self.inputs(&application, submission)? } else { Default::default() };
        let foreign =
            self.foreign_writers(&new_sources(&submission.inventory, &running, &planned)).await?;
        let unmounted =
            if is_guarded { self.engine.unmounted_data(goal).await? } else { BTreeMap::new() };
        let neighbours = Vec::new();
        let mut present =
            Present { inputs: old_inputs, foreign, mounts: running, unmounted, neighbours };
        for idle in idle_mounts(&application, &sources) {
            present.mounts.push(Mount { has_data: self.has_data(&idle.source).await?, ..idle });
        }
        let written = written.as_ref().unwrap_or(&project);
        let proposal = Proposal {
            is_sent: submission.is_sent,
            services: goal.model.services.keys().cloned().collect(),
            domains: submission.inventory.domains.clone(),
            commit: submission.commit.clone(),
            ancestors: submission.ancestors.clone(),
            inputs,
            contested: contested_mounts(&project, goal, &planned),
            mounts: planned,
            sources,
            unsent: submission.unsent.iter().map(|path| path.display().to_string()).collect(),
            exposed_ports: exposure::exposed_ports(&project),
            private_sources: private_sources(&submission.inventory),
            installers: exposure::open_installers(&project)?,
            pulled_images: pulled_images(written),
            claimed_images: claimed_images(self.engine.client, written, &goal.model.planned_builds)
                .await?,
            // A push names its application, and the folder is named after that.
            is_named_by_folder: submission.inventory.is_remote
                && submission.source.as_ref().is_some_and(is_named_by_folder),
        };
        if proposal.concerns_neighbours(&application) {
            present.neighbours = self.engine.client.apps().list_readable().await?.records;
        }
        Ok(consent(review::release(&application, &present, &proposal), accepted)?)
    }

    /// Fails if `scale` would start a second database server on its data. That takes no consent.
    pub(super) async fn review_scale(&self, goal: &Goal) -> Result<()> {
        let project = goal.model.project(self.engine.name, &[]);
        let running = self.engine.running_mounts().await?;
        let planned = self.engine.planned_mounts(goal, &running).await?;

        let contested = contested_mounts(&project, goal, &planned);
        review::competing_replicas(&running, &contested).next().map_or(Ok(()), |loss| {
            Err(Error::Failed(format!("{}: use `up --scale` with --accept {}", loss.text, loss.id)))
        })
    }

    /// Returns the losses of the data that a goal discards with the containers that it replaces.
    pub(super) async fn discarded_data(
        &self,
        application: &Application,
        goal: &Goal,
    ) -> Result<BTreeSet<Loss>> {
        if !application.is_guarded() {
            return Ok(BTreeSet::new());
        }
        Ok(self.engine.unmounted_data(goal).await?.iter().map(review::unmounted_data).collect())
    }

    /// Fails if a command that takes no consent would discard such data. `alternative` takes one.
    pub(super) async fn check_no_discard(
        &self,
        application: &Application,
        goal: &Goal,
        alternative: &str,
    ) -> Result<()> {
        self.discarded_data(application, goal)
            .await?
            .first()
            .map_or(Ok(()), |loss| Err(Error::Failed(review::refusal(loss, alternative))))
    }

    /// Returns the inputs of the last deployment that runs, and those of a submission.
    fn inputs(
        &self,
        application: &Application,
        submission: &Submission,
    ) -> Result<(Option<Inputs>, Inputs)> {
        let Some(new) = &submission.source else { return Ok(Default::default()) };
        let old = prevailing_source_id(application).map(|id| self.store.source(id)).transpose()?;
        Ok(compare_inputs(old.flatten().as_ref(), new)?)
    }

    /// Returns the other applications that write to some of the sources.
    async fn foreign_writers(
        &self,
        sources: &BTreeSet<String>,
    ) -> Result<BTreeMap<String, Application>> {
        if sources.is_empty() {
            return Ok(BTreeMap::new());
        }
        let all = self.engine.client.apps().list_readable().await?.records;
        Ok(foreign_writers(self.engine.name, sources, all))
    }

    /// Reports whether a source, as a [`Mount`] names it, holds data.
    async fn has_data(&self, source: &str) -> Result<bool> {
        let Some(name) = source.strip_prefix("the volume ") else {
            return Ok(has_data(source.as_ref()));
        };
        let volume = optional(self.engine.client.volumes().inspect(name).await)?;
        // A volume with a driver or options shows its files only while it is mounted.
        Ok(volume.is_some_and(|it| {
            it.driver != "local" || !it.options.is_empty() || has_data(it.mountpoint.as_ref())
        }))
    }
}

/// Returns the planned mounts of data to which several replicas of a database server write.
fn contested_mounts(project: &Project, goal: &Goal, planned: &[Mount]) -> Vec<Mount> {
    let is_contested = |mount: &&Mount| {
        let Some(service) = project.service(&mount.service) else { return false };
        let replicas = goal.options.scale.get(&service.name).copied().unwrap_or(service.scale());
        let is_read_only = service.items("volumes").iter().any(|node| {
            node.get("target").and_then(Node::as_str) == mount.target.to_str()
                && node.get("read_only").and_then(Node::as_bool) == Some(true)
        });
        replicas > 1
            && service.text("image").is_some_and(exposure::is_data_image)
            && !is_read_only
            && is_data_path(Path::new(&mount.source))
    };
    planned.iter().filter(is_contested).cloned().collect()
}

/// Reports whether a volume has a name that the engine has made up.
#[must_use]
pub fn is_anonymous(name: &str) -> bool {
    name.len() == ANONYMOUS_NAME_LENGTH && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}
