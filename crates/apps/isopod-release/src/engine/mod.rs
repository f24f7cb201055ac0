//! The engine's side of a release. Its plans are those of `compose up`.

mod apply;
mod checks;
mod mounts;
mod pause;
mod survey;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use isopod_app::ServiceSummary;
use isopod_app_service::data_in_layer;
use isopod_client::{Client, ClientError};
use isopod_compose::{Plan, Project, Service, Step, UpOptions, ordered};
use isopod_compose_executor::{
    self as executor, Executor, Labeled, Model, containers, output_of, plan_up,
};

pub(crate) use self::pause::end_abandoned_pause;
pub(crate) use self::survey::{Survey, describes};
pub(crate) use self::volumes::{Data, resolve};
use crate::client::{Peer, Progress};
use crate::error::{Error, Result};
use crate::store::Goal;

/// The time limit of a phase without `--wait-timeout`, so that no release holds the lock forever.
pub(crate) const PHASE_TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// One application's view of the engine that runs it.
pub(crate) struct Engine<'a> {
    pub(crate) client: &'a Client,
    /// The application's name.
    pub(crate) name: &'a str,
    pub(crate) data_root: &'a Path,
    pub(crate) peer: &'a Peer<'a>,
}

impl<'a> Engine<'a> {
    /// Returns the services that a goal brings up, with their numbers of containers.
    pub(crate) fn replicas(&self, goal: &Goal) -> BTreeMap<String, u32> {
        let project = self.project(goal);
        let services = selected(&project, goal).into_iter();
        services.map(|service| (service.name.clone(), scale(goal, service))).collect()
    }

    /// Fails if a goal lacks an image, a file or a secret, or cannot be planned.
    pub(crate) async fn check_goal(&self, goal: &Goal) -> Result<()> {
        let project = self.project(goal);
        let progress = self.quiet_progress(goal);
        let executor = self.executor(&project, goal, &progress);

        for service in services_to_run(&project, goal) {
            executor.provide(service).await?;
            executor.mounted_images(service).await?;
            let mut needed = goal.model.services[&service.name].needed_variables();
            if let Some(name) = needed.find(|name| !goal.model.variables.contains_key(name)) {
                let service = &service.name;
                return Err(Error::Failed(format!(
                    "service {service}: the variable {name:?} is not set"
                )));
            }
        }
        plan(&executor, &project, goal).await?;
        tracing::debug!("checked the images, files and secrets, and found a plan");
        Ok(())
    }

    /// Returns the steps to a goal, for people.
    pub(crate) async fn plan(&self, goal: &Goal) -> Result<String> {
        let project = self.project(goal);
        let progress = self.progress(goal);
        let executor = self.executor(&project, goal, &progress);

        let removals = self.removals(&goal.removed).await?.steps.into_iter();
        let mut text = String::from_iter(removals.map(|(step, _)| format!("  -  {step}\n")));
        text += &plan(&executor, &project, goal).await?.to_string();
        Ok(text)
    }

    /// Returns the data outside any volume of each container that a goal replaces or removes.
    pub(crate) async fn unmounted_data(
        &self,
        goal: &Goal,
    ) -> Result<BTreeMap<String, BTreeSet<PathBuf>>> {
        let mut holders = Vec::new();
        for container in self.members().await? {
            let data = data_in_layer(self.client, &container).await?;
            if !data.is_empty() {
                holders.push((container, data));
            }
        }
        if holders.is_empty() {
            return Ok(BTreeMap::new());
        }

        let project = self.project(goal);
        let quiet = self.quiet_progress(goal);
        let plan = plan(&self.executor(&project, goal, &quiet), &project, goal).await?;
        holders.retain(|(container, _)| {
            let ends_it = |(step, _): &(Step, _)| match step {
                Step::Recreate { id, .. } => *id == container.id,
                Step::Remove { name, .. } => name == container.name(),
                _ => false,
            };
            goal.removed.contains(container.service()) || plan.steps.iter().any(ends_it)
        });
        Ok(holders.into_iter().map(|(it, data)| (it.name().to_owned(), data)).collect())
    }

    /// Reports whether a failure comes from the loss of the engine. Such a failure is not the
    /// release's fault.
    pub(crate) async fn was_lost(&self, error: &Error) -> bool {
        let mut cause = match error {
            Error::Client(error) => return is_transport(error),
            Error::Executor(error) => error,
            _ => return false,
        };
        while let executor::Error::Step { source, .. } = cause {
            cause = source;
        }
        match cause {
            executor::Error::Client(error) if is_transport(error) => true,
            // An engine that is shutting down refuses work before it closes its socket.
            _ => self.client.version().await.is_err(),
        }
    }

    /// Describes a failure, with the output of the containers that were waited for in vain.
    pub(crate) async fn explain(&self, error: &Error) -> String {
        let mut text = isopod_base::chain(error).to_string();
        let Error::Executor(executor::Error::Step { step, .. }) = error else { return text };
        let Step::Wait { containers, .. } = &**step else { return text };

        // The executor's message names the container at fault. This only picks the log to show.
        let named = containers.iter().find(|name| text.contains(&format!("container {name} ")));
        if let Some(name) = named.or(containers.first()) {
            text += &output_of(self.client, name, Some(self.name)).await;
        }
        text
    }

    /// Returns the plan that removes all containers of these services.
    async fn removals(&self, services: &BTreeSet<String>) -> Result<Plan> {
        if services.is_empty() {
            return Ok(Plan::default());
        }
        let mut all = containers(self.client, self.name).await?;
        all.retain(|container| services.contains(container.service()));

        let why = "the release to return to lacks its service";
        let steps = all
            .iter()
            .map(|container| (Step::Remove { name: container.name().to_owned(), why }, vec![]));
        Ok(Plan { steps: steps.collect() })
    }

    fn project(&self, goal: &Goal) -> Project {
        goal.model.project(self.name, &goal.options.services)
    }

    fn progress(&self, goal: &'a Goal) -> Progress<'a> {
        Progress { peer: Some(self.peer), recreate_volumes: &goal.options.recreate_volumes }
    }

    /// Returns a reporter for a plan whose warnings are printed another time.
    fn quiet_progress(&self, goal: &'a Goal) -> Progress<'a> {
        Progress { peer: None, ..self.progress(goal) }
    }

    fn executor(
        &self,
        project: &'a Project,
        goal: &Goal,
        progress: &'a Progress<'a>,
    ) -> Executor<'a> {
        let Goal { model, options, .. } = goal;
        let mut executor = Executor::new(self.client, project, progress);
        executor.stop_timeout_s = options.stop_timeout_s;
        executor.renew_volumes = options.renew_volumes;
        executor.default_environment.clone_from(&model.default_environment);
        executor.wait_timeout =
            Some(options.wait_timeout_s.map_or(PHASE_TIMEOUT, Duration::from_secs));

        let pinned = model.services.iter().filter(|(_, service)| !service.image_id.is_empty());
        executor.supervision.image_ids =
            pinned.map(|(name, service)| (name.clone(), service.image_id.clone())).collect();
        let mounted =
            model.services.iter().map(|(name, it)| (name.clone(), it.mounted_images.clone()));
        executor.supervision.mounted_images = mounted.collect();
        executor.supervision.is_on_server = true;
        executor.supervision.skips_pre_start = goal.is_return;
        executor
    }
}

/// Returns the entries of a release's record for the services in `replicas`.
pub(crate) fn summarize(
    name: &str,
    model: &Model,
    replicas: &BTreeMap<String, u32>,
) -> BTreeMap<String, ServiceSummary> {
    let project = model.project(name, &[]);
    let summaries = model.services.iter().filter_map(|(name, service)| {
        let summary = ServiceSummary {
            image: service.image.clone(),
            image_id: service.image_id.clone(),
            mounted_image_ids: Vec::from_iter(service.mounted_images.values().cloned()).join(" "),
            config_hash: service.config_hash.clone(),
            replicas: *replicas.get(name)?,
            is_job: project.is_job(name),
            ..ServiceSummary::default()
        };
        Some((name.clone(), summary))
    });
    summaries.collect()
}

/// Returns the services that a goal selects. If it names no service, `up` selects all, and a return
/// to an earlier release selects none.
fn selected<'p>(project: &'p Project, goal: &Goal) -> Vec<&'p Service> {
    if goal.is_return && goal.options.services.is_empty() {
        return Vec::new();
    }
    ordered(project, &goal.options.services, goal.options.no_deps)
}

/// Returns the selected services that get at least one container.
fn services_to_run<'p>(project: &'p Project, goal: &Goal) -> impl Iterator<Item = &'p Service> {
    selected(project, goal).into_iter().filter(move |service| scale(goal, service) > 0)
}

fn scale(goal: &Goal, service: &Service) -> u32 {
    goal.options.scale.get(&service.name).copied().unwrap_or_else(|| service.scale())
}

async fn plan(executor: &Executor<'_>, project: &Project, goal: &Goal) -> Result<Plan> {
    if selected(project, goal).is_empty() && goal.is_return {
        return Ok(Plan::default());
    }

    let options = &goal.options;
    let up = UpOptions {
        services: options.services.clone(),
        scale: options.scale.clone(),
        force_recreate: options.force_recreate,
        no_recreate: options.no_recreate,
        remove_orphans: options.remove_orphans,
        no_deps: options.no_deps,
        no_start: false,
        // `isopod-app-service` does the waiting, since it knows which services were broken before.
        wait: false,
        prepare: false,
    };
    Ok(plan_up(executor, &up, options.recreate_dependencies).await?)
}

fn is_transport(error: &ClientError) -> bool {
    use ClientError::{Broken, Cut, Handshake, HungUp, Unreachable};
    matches!(error, Unreachable { .. } | Handshake(_) | HungUp { .. } | Broken(_) | Cut)
}
