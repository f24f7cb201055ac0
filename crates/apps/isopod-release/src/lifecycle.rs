//! `start`, `stop`, `restart` and `down`, as Compose does them.
//!
//! This module knows no record, so it also serves an engine that keeps none.

use std::collections::BTreeSet;
use std::time::Duration;

use isopod_client::Client;
use isopod_client::api::optional;
use isopod_compose::{Observed, Plan, Project, Step, ordered};
use isopod_compose_executor::{
    Event, Executor, Object, Reporter, Status, WholeModel, adopt, observe, plan_down,
};

use crate::error::{Error, Result};

/// A change of the state of existing containers.
pub struct Lifecycle {
    /// The change.
    pub verb: Verb,
    /// The project as the caller's files define it, which may be empty.
    pub project: WholeModel,
    /// Whether everything with the project's label belongs to it too.
    pub is_by_name: bool,
    /// The selected services, or none for all.
    pub services: Vec<String>,
    /// `--timeout`
    pub stop_timeout_s: Option<i64>,
    /// Whether the plan is only returned.
    pub is_dry_run: bool,
}

/// A command, with the flags that only it has.
#[derive(Clone, Copy)]
#[allow(missing_docs, reason = "they are named after the commands and their flags")]
pub enum Verb {
    Start { wait: bool, wait_timeout: Option<Duration> },
    Stop,
    Restart { no_deps: bool },
    Down { volumes: bool, remove_orphans: bool, images: Images, now: bool },
}

/// The images that `down` removes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Images {
    /// None.
    Keep,
    /// Those that were built, and have no name of their own.
    Local,
    /// Those of all services.
    All,
}

/// The result of a [`Lifecycle`].
pub enum Outcome {
    /// The plan of a dry run.
    Planned(String),
    /// It was executed, and has stopped running containers of these services.
    Executed(BTreeSet<String>),
}

impl Lifecycle {
    /// Plans the change for an application, and executes that if `review` passes the plan.
    pub async fn run(
        &self,
        client: &Client,
        name: &str,
        reporter: &dyn Reporter,
        review: impl AsyncFnOnce(&Plan) -> Result<()>,
    ) -> Result<Outcome> {
        let mut project = self.project.project(name);
        if self.is_by_name {
            adopt(client, &mut project).await?;
        }
        if let Some(unknown) = self.services.iter().find(|it| project.service(it).is_none()) {
            return Err(Error::Failed(format!("no such service: {unknown}")));
        }

        let mut executor = Executor::new(client, &project, reporter);
        executor.stop_timeout_s = self.stop_timeout_s;
        executor.default_environment.clone_from(&self.project.model.default_environment);
        let mut stopped = BTreeSet::new();
        let plan = match self.verb {
            Verb::Start { wait, wait_timeout } => {
                executor.wait_timeout = wait_timeout;
                self.plan_start(&project, &observe(client, &project).await?, wait)?
            }
            Verb::Stop => {
                let observed = observe(client, &project).await?;
                if !self.is_dry_run {
                    report_stopped(&project, &observed, &self.services, reporter);
                }
                let plan = isopod_compose::stop(&project, &observed, &self.services);
                stopped = stopped_by(&plan, &observed);
                plan
            }
            Verb::Restart { no_deps } => {
                let observed = observe(client, &project).await?;
                isopod_compose::restart(&project, &observed, &self.services, no_deps)
            }
            Verb::Down { volumes, remove_orphans, images, now: _ } => {
                executor.remove_volumes = volumes;
                let plan = plan_down(&executor, &self.services, volumes, remove_orphans).await?;
                if plan.is_empty() && images == Images::Keep {
                    reporter.report(Event::Warning(&format!(
                        "project {name:?} has nothing to remove here; for another machine's \
                         cluster, use `down --cluster`"
                    )));
                }
                plan
            }
        };
        review(&plan).await?;
        if self.is_dry_run {
            return Ok(Outcome::Planned(plan.to_string()));
        }

        executor.execute(&plan).await?;
        self.remove_images(client, &project, reporter).await;
        Ok(Outcome::Executed(stopped))
    }

    /// Removes the images of `down --rmi`. Another project may use one, so a failure is a warning.
    async fn remove_images(&self, client: &Client, project: &Project, reporter: &dyn Reporter) {
        let Verb::Down { images, .. } = self.verb else { return };
        for service in ordered(project, &self.services, true) {
            let is_local = service.text("image").is_none();
            if images == Images::Keep || (images == Images::Local && !is_local) {
                continue;
            }

            let image = &project.image_of(service);
            match optional(client.images().remove(image, false).await) {
                Ok(None) => {}
                Ok(Some(_)) => {
                    reporter.report(Event::Status(Object::Image, image, Status::Removed))
                }
                Err(error) => {
                    let text = format!("image {image}: {}", isopod_base::chain(&error));
                    reporter.report(Event::Warning(&text));
                }
            }
        }
    }

    fn plan_start(&self, project: &Project, observed: &Observed, wait: bool) -> Result<Plan> {
        let selected = ordered(project, &self.services, true);
        if let Some(service) = selected.iter().find(|service| service.scale() > 0)
            && selected.iter().all(|service| observed.of(service).next().is_none())
        {
            return Err(Error::Failed(format!(
                "service {:?} has no container to start: create it with `up`",
                service.name
            )));
        }
        Ok(isopod_compose::start(project, observed, &self.services, wait))
    }
}

/// Reports the containers that a plan to stop services leaves out, since they have stopped already.
pub fn report_stopped(
    project: &Project,
    observed: &Observed,
    named: &[String],
    reporter: &dyn Reporter,
) {
    for service in ordered(project, named, true) {
        for container in observed.of(service).filter(|container| !container.running) {
            reporter.report(Event::Status(Object::Container, &container.name, Status::Stopped));
        }
    }
}

/// Returns the services of the running containers that a plan stops.
fn stopped_by(plan: &Plan, observed: &Observed) -> BTreeSet<String> {
    let stops =
        |name: &String| plan.steps.iter().any(|(step, _)| *step == Step::Stop(name.clone()));
    let running = observed.containers.iter().filter(|it| it.running && stops(&it.name));
    running.map(|container| container.service.clone()).collect()
}
