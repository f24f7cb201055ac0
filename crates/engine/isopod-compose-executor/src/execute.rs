//! Executes a plan: each step as soon as its predecessors are done, several at once.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use isopod_client::api::{RemoveOptions, optional};
use isopod_client::{Client, ClientError};
use isopod_compose::{Plan, Project, SCALED_DOWN, Step};

use crate::container::{container_spec, create_container, recreate, start_container};
use crate::copies::{self, Uploads};
use crate::error::{Error, Result};
use crate::event::{Event, Object, Reporter, Status};
use crate::network::{create_network, volume_request};
use crate::pre_start::PreStart;
use crate::rollout::{Replica, Rollouts, drain_surplus};
use crate::supervision::Supervision;
use crate::wait::{Limits, wait};
use crate::{hooks, jobs};

/// The number of steps that run concurrently. Waits do not count.
const MAX_CONCURRENT_STEPS: usize = 16;

/// A project on an engine, with the options for executing its plans.
pub struct Executor<'a> {
    pub(crate) client: &'a Client,
    pub(crate) project: &'a Project,
    pub(crate) reporter: &'a dyn Reporter,
    pub(crate) uploads: Uploads,
    canceled: AtomicBool,
    /// The time that marks the containers of one `up` as one release.
    pub(crate) deployed_at_ns: u64,
    /// Seconds until a container that is stopped is killed, in place of `stop_grace_period`.
    pub stop_timeout_s: Option<i64>,
    /// Removes anonymous volumes with their containers.
    pub remove_volumes: bool,
    /// Gives recreated containers new anonymous volumes.
    pub renew_volumes: bool,
    /// Variables (`NAME=VALUE`) for new containers that do not set them, such as proxies.
    pub default_environment: Vec<String>,
    /// The time after the start of a plan at which its waits fail.
    pub wait_timeout: Option<Duration>,
    /// The options of a server's release transaction.
    pub supervision: Supervision,
}

impl<'a> Executor<'a> {
    /// Creates an executor with default options.
    pub fn new(client: &'a Client, project: &'a Project, reporter: &'a dyn Reporter) -> Self {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Self {
            deployed_at_ns: now.as_nanos().try_into().unwrap_or(u64::MAX),
            client,
            project,
            reporter,
            uploads: Uploads::default(),
            canceled: AtomicBool::new(false),
            stop_timeout_s: None,
            remove_volumes: false,
            renew_volumes: false,
            default_environment: Vec::new(),
            wait_timeout: None,
            supervision: Supervision::default(),
        }
    }

    /// Ends the running [`execute`](Self::execute) once the steps in progress are done.
    ///
    /// Dropping its future instead could leave a container half replaced.
    pub fn cancel(&self) {
        self.canceled.store(true, Ordering::Relaxed);
    }

    /// Executes all steps, and returns the first error.
    ///
    /// A failure cancels the plan, so no new step starts. There are two exceptions:
    /// - A container whose predecessor is gone is still started, unless the caller undoes the plan.
    /// - With `supervision.outlasts_failures`, every step runs that does not need a failed one.
    pub async fn execute(&self, plan: &Plan) -> Result<()> {
        self.canceled.store(false, Ordering::Relaxed);
        let limits = self.limits();
        let pre_start = &PreStart::new(self);
        let rollouts = &Rollouts::new(self);
        let mut queue = StepQueue::new(plan);
        let mut running = FuturesUnordered::new();
        let mut failure: Option<Error> = None;

        loop {
            let ends_replacements = failure.is_some() && !self.supervision.is_undone_on_failure;
            let ready = queue.take_ready(|step, after| {
                let is_owed = ends_replacements && completes_replacement(plan, step, after);
                is_owed || !limits.is_canceled()
            });
            for index in ready {
                let step = &plan.steps[index].0;
                running.push(async move {
                    (index, self.perform(plan, step, pre_start, rollouts, limits).await)
                });
            }

            let Some((index, result)) = running.next().await else { break };
            let step = &plan.steps[index].0;
            let result = self.tolerate_failed_wait(step, result);
            queue.finish(index, result.is_ok());
            match result {
                Ok(()) | Err(Error::Canceled) => {}
                Err(error) => {
                    let error = Error::Step { step: step.clone().into(), source: error.into() };
                    failure.get_or_insert(error);
                    if !self.supervision.outlasts_failures {
                        self.cancel();
                    }
                }
            }
        }

        self.remove_unused_copies(plan).await;
        match failure {
            Some(error) => Err(error),
            None if queue.is_done() => Ok(()),
            None => Err(Error::Canceled),
        }
    }

    /// Turns the failure of a wait into a warning, if the plan is to outlast failures.
    fn tolerate_failed_wait(&self, step: &Step, result: Result<()>) -> Result<()> {
        match result {
            Err(Error::Failed(cause)) if self.supervision.outlasts_failures && is_wait(step) => {
                self.warn(cause);
                Ok(())
            }
            other => other,
        }
    }

    /// Removes the copies of files that went out of use with a plan's removed containers.
    async fn remove_unused_copies(&self, plan: &Plan) {
        let removes = |step: &Step| matches!(step, Step::Recreate { .. } | Step::Remove { .. });
        if !self.supervision.is_on_server && plan.steps.iter().any(|(step, _)| removes(step)) {
            // A limited socket may not list volumes, and the next plan tries again.
            copies::remove_unused(self.client, &self.project.name).await.ok();
        }
        // These hold secrets, and a server's record does not know them. A failure is as above.
        if !plan.steps.is_empty() {
            copies::remove_unused_texts(self.client, &self.project.name).await.ok();
        }
    }

    /// Returns the limits of waits that begin now.
    pub(crate) fn limits(&self) -> Limits<'_> {
        let deadline = self.wait_timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        Limits { deadline, canceled: &self.canceled }
    }

    async fn perform(
        &self,
        plan: &Plan,
        step: &Step,
        pre_start: &PreStart<'_>,
        rollouts: &Rollouts<'_>,
        limits: Limits<'_>,
    ) -> Result<()> {
        if self.is_left_out(step) || self.perform_on_schedule(step).await? {
            return Ok(());
        }

        let service = |name: &str| {
            self.project
                .service(name)
                .ok_or_else(|| Error::Failed(format!("no such service: {name}")))
        };
        match step {
            Step::CreateNetwork(key, name) => {
                create_network(self, key).await?;
                self.status(Object::Network, name, Status::Created);
            }
            Step::CreateVolume(key, name) => {
                self.client.volumes().create(&volume_request(self.project, key)).await?;
                self.status(Object::Volume, name, Status::Created);
            }
            Step::Create { service: key, number, name } => {
                let spec = container_spec(self, service(key)?, *number, &[]).await?;
                create_container(self, service(key)?, name, spec).await?;
                self.status(Object::Container, name, Status::Created);
            }
            Step::Recreate { service: key, number, name, id, .. } => {
                let replica = Replica { service: service(key)?, number: *number, name, id };
                self.replace_container(plan, &replica, pre_start, rollouts, limits).await?;
            }
            Step::Start(name) if rollouts.has_started(name) => {
                self.status(Object::Container, name, Status::Started);
            }
            Step::Start(name) => {
                pre_start.run(self, name, limits).await?;
                start_container(self, name).await?;
            }
            Step::Restart(name) => self.restart_container(name).await?,
            Step::Stop(name) => {
                self.stop(name).await?;
                self.status(Object::Container, name, Status::Stopped);
            }
            Step::Wait { service, containers, condition } => {
                wait(self, service, containers, *condition, limits).await?
            }
            Step::Remove { name, why } => self.remove_container(name, why).await?,
            Step::RemoveNetwork(name) => self.report_removal(
                plan,
                Object::Network,
                name,
                self.client.networks().remove(name).await,
            )?,
            Step::RemoveVolume(name) => self.report_removal(
                plan,
                Object::Volume,
                name,
                self.client.volumes().remove(name).await,
            )?,
        }
        Ok(())
    }

    /// Replaces a container: by a rollout if that is possible, and else by stopping it first.
    async fn replace_container(
        &self,
        plan: &Plan,
        replica: &Replica<'_>,
        pre_start: &PreStart<'_>,
        rollouts: &Rollouts<'_>,
        limits: Limits<'_>,
    ) -> Result<()> {
        let Replica { service, number, name, id } = *replica;
        let start = Step::Start(name.to_owned());
        let will_start = plan.steps.iter().any(|(step, _)| *step == start);
        let is_rolled_out =
            will_start && rollouts.replace(self, replica, pre_start, limits).await?;
        if !is_rolled_out {
            recreate(self, service, number, name, id).await?;
        }
        self.status(Object::Container, name, Status::Recreated);
        Ok(())
    }

    async fn restart_container(&self, name: &str) -> Result<()> {
        self.status(Object::Container, name, Status::Restarting);
        hooks::pre_stop(self, name).await?;
        self.client.containers().restart(name, self.stop_timeout_s).await?;
        self.status(Object::Container, name, Status::Restarted);
        hooks::post_start(self, name).await?;
        Ok(())
    }

    /// Stops and removes a container. A replica that is scaled away is drained first.
    async fn remove_container(&self, name: &str, why: &str) -> Result<()> {
        let id = if why == SCALED_DOWN { drain_surplus(self, name).await? } else { None };
        let container = id.as_deref().unwrap_or(name);
        self.stop(container).await?;

        let options = RemoveOptions { force: true, volumes: self.remove_volumes };
        match self.client.containers().remove(container, options).await {
            // A container of `run --rm` removes itself once it is stopped.
            Err(error) if !matches!(error.status(), Some(404 | 409)) => return Err(error.into()),
            _ => self.status(Object::Container, name, Status::Removed),
        }
        Ok(())
    }

    /// Starts or stops a schedule in place of its container. Returns `false` for any other step.
    async fn perform_on_schedule(&self, step: &Step) -> Result<bool> {
        let (name, status) = match step {
            Step::Start(name) => (name, Status::Started),
            Step::Restart(name) => (name, Status::Restarted),
            Step::Stop(name) => (name, Status::Stopped),
            _ => return Ok(false),
        };
        let Some(service) = jobs::scheduled_service(self.project, name) else { return Ok(false) };

        let project = &self.project.name;
        if !matches!(step, Step::Start(_)) {
            jobs::set_suspended(self.client, project, service, true).await?;
            self.stop(name).await?;
        }
        if !matches!(step, Step::Stop(_)) {
            jobs::set_suspended(self.client, project, service, false).await?;
        }
        self.status(Object::Container, name, status);
        Ok(true)
    }

    pub(crate) async fn stop(&self, container: &str) -> Result<()> {
        hooks::pre_stop(self, container).await?;
        optional(self.client.containers().stop(container, self.stop_timeout_s).await)?;
        Ok(())
    }

    /// Reports a removal. That the object is in use is an error only if the plan replaces it.
    fn report_removal(
        &self,
        plan: &Plan,
        object: Object,
        name: &str,
        result: std::result::Result<(), ClientError>,
    ) -> Result<()> {
        let replaced = plan.steps.iter().any(|(step, _)| match step {
            Step::CreateNetwork(_, new) | Step::CreateVolume(_, new) => new == name,
            _ => false,
        });
        match optional(result) {
            Ok(_) => self.status(object, name, Status::Removed),
            // A network or volume that is in use gives 403 or 409.
            Err(error) if !replaced && matches!(error.status(), Some(403 | 409)) => {
                self.warn(format!("{name} is still in use and was not removed"));
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    pub(crate) fn status(&self, object: Object, name: &str, status: Status) {
        self.reporter.report(Event::Status(object, name, status));
    }

    pub(crate) fn warn(&self, message: String) {
        self.reporter.report(Event::Warning(&message));
    }
}

/// The progress of a plan. Steps are named by their index in it.
struct StepQueue<'a> {
    plan: &'a Plan,
    /// The steps that have not started.
    pending: Vec<usize>,
    /// Whether each step has succeeded.
    done: Vec<bool>,
    /// The number of running steps that are not waits.
    running_changes: usize,
}

impl<'a> StepQueue<'a> {
    fn new(plan: &'a Plan) -> Self {
        let count = plan.steps.len();
        Self { plan, pending: (0..count).collect(), done: vec![false; count], running_changes: 0 }
    }

    /// Takes the steps to start now: those whose predecessors have succeeded and that `is_allowed`
    /// accepts, up to [`MAX_CONCURRENT_STEPS`]. `is_allowed` gets a step and its predecessors.
    fn take_ready(&mut self, is_allowed: impl Fn(&Step, &[usize]) -> bool) -> Vec<usize> {
        let plan = self.plan;
        let mut ready = Vec::new();
        for index in std::mem::take(&mut self.pending) {
            let (step, after) = &plan.steps[index];
            let has_room = is_wait(step) || self.running_changes < MAX_CONCURRENT_STEPS;
            let is_unblocked = after.iter().all(|before| self.done[*before]);
            if has_room && is_unblocked && is_allowed(step, after.as_slice()) {
                self.running_changes += usize::from(!is_wait(step));
                ready.push(index);
            } else {
                self.pending.push(index);
            }
        }
        ready
    }

    /// Records the end of a running step.
    fn finish(&mut self, index: usize, has_succeeded: bool) {
        self.running_changes -= usize::from(!is_wait(&self.plan.steps[index].0));
        self.done[index] = has_succeeded;
    }

    /// Reports whether all steps have succeeded.
    fn is_done(&self) -> bool {
        !self.done.contains(&false)
    }
}

fn is_wait(step: &Step) -> bool {
    matches!(step, Step::Wait { .. })
}

/// Reports whether a step starts a container that one of the steps `after` has put in another's place.
fn completes_replacement(plan: &Plan, step: &Step, after: &[usize]) -> bool {
    let Step::Start(started) = step else { return false };
    let mut earlier = after.iter().map(|index| &plan.steps[*index].0);
    earlier.any(|step| matches!(step, Step::Recreate { name, .. } if name == started))
}
