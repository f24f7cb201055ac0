//! Brings an application's containers to a goal.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use isopod_app_service::Guidance;
use isopod_compose::jobs::{Outcome, is_scheduled};
use isopod_compose::{Project, UpOptions};
use isopod_compose_executor::{Executor, Labeled, jobs, plan_up};

use super::{Engine, PHASE_TIMEOUT, plan, services_to_run};
use crate::error::Result;
use crate::store::Goal;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Engine<'_> {
    /// Brings the containers to a goal, apart from those of scheduled runs that are under way.
    pub(crate) async fn apply(
        &self,
        goal: &Goal,
        guidance: &Guidance,
        is_canceled: &dyn Fn() -> bool,
    ) -> Result<()> {
        let project = self.project(goal);
        let progress = self.progress(goal);
        let mut executor = self.executor(&project, goal, &progress);
        executor.wait_timeout = guidance.timeout.or(executor.wait_timeout);

        let supervision = &mut executor.supervision;
        supervision.renews_unstarted = guidance.is_resumed;
        supervision.patience.clone_from(&guidance.patience);
        supervision.is_undone_on_failure = guidance.is_undone_on_failure;
        supervision.outlasts_failures = guidance.outlasts_failures;

        supervision.untouched.clone_from(&guidance.finished);
        if !goal.options.force_recreate {
            supervision.untouched.extend(self.runs_under_way().await?);
        }

        let work = async {
            executor.undo_interrupted_replacements().await?;
            executor.execute(&self.removals(&goal.removed).await?).await?;

            let plan = plan(&executor, &project, goal).await?;
            for (step, _) in &plan.steps {
                tracing::debug!("planned: {step}");
            }
            executor.execute(&plan).await?;
            self.replace_idle(&executor, &project, goal).await
        };
        cancelable(&executor, work, is_canceled).await
    }

    /// Removes the containers of services that a goal has added.
    pub(crate) async fn remove(&self, goal: &Goal, services: &BTreeSet<String>) -> Result<()> {
        let project = self.project(goal);
        let progress = self.progress(goal);
        let mut executor = self.executor(&project, goal, &progress);
        executor.supervision.outlasts_failures = true;
        Ok(executor.execute(&self.removals(services).await?).await?)
    }

    /// Gives the stopped services of a goal their new definitions, and starts none of them.
    async fn replace_idle(
        &self,
        executor: &Executor<'_>,
        project: &Project,
        goal: &Goal,
    ) -> Result<()> {
        if goal.idle.is_empty() {
            return Ok(());
        }

        let options = UpOptions {
            services: goal.idle.keys().cloned().collect(),
            scale: goal.idle.clone(),
            no_deps: true,
            no_start: true,
            ..UpOptions::default()
        };
        executor.execute(&plan_up(executor, &options, false).await?).await?;

        // The schedule of a new container is active from its creation.
        for name in goal.idle.keys().filter(|name| project.service(name).is_some_and(is_scheduled))
        {
            jobs::set_suspended(self.client, self.name, name, true).await?;
        }
        Ok(())
    }

    /// Updates the scheduled services that [`Self::apply`] has skipped, once their runs have ended.
    pub(crate) async fn update_schedules(
        &self,
        goal: &Goal,
        is_canceled: &dyn Fn() -> bool,
    ) -> Result<()> {
        let project = self.project(goal);
        let scheduled = services_to_run(&project, goal).filter(|service| is_scheduled(service));
        let services = Vec::from_iter(scheduled.map(|service| service.name.clone()));
        if services.is_empty() {
            return Ok(());
        }

        let quiet = self.quiet_progress(goal);
        let options = UpOptions {
            services,
            scale: goal.options.scale.clone(),
            no_recreate: goal.options.no_recreate,
            no_deps: true,
            ..UpOptions::default()
        };
        let plan = plan_up(&self.executor(&project, goal, &quiet), &options, false).await?;

        let replaced = plan.steps.iter().filter_map(|(step, _)| match step {
            isopod_compose::Step::Recreate { service, .. } => Some(service),
            _ => None,
        });
        // A short --wait-timeout is meant for the services, and must not kill a run.
        let limit =
            PHASE_TIMEOUT.max(Duration::from_secs(goal.options.wait_timeout_s.unwrap_or(0)));
        let began = Instant::now();
        for service in replaced {
            self.await_run(service, began, limit, is_canceled).await?;
        }

        let progress = self.progress(goal);
        Ok(self.executor(&project, goal, &progress).execute(&plan).await?)
    }

    /// Waits for the end of a scheduled service's run, but no longer than `limit` after `began`.
    async fn await_run(
        &self,
        service: &str,
        began: Instant,
        limit: Duration,
        is_canceled: &dyn Fn() -> bool,
    ) -> Result<()> {
        if self.runs_under_way().await?.contains(service) {
            self.peer.note(format_args!("Job {service}  Waiting for its run to end"));
        }
        while self.runs_under_way().await?.contains(service) {
            if is_canceled() {
                return Err(isopod_compose_executor::Error::Canceled.into());
            }
            if began.elapsed() > limit {
                self.peer
                    .warn(format!("the run of {service} has not ended in time, and is stopped"));
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns the scheduled services that run at this moment.
    async fn runs_under_way(&self) -> Result<BTreeSet<String>> {
        let mut all = self.members().await?;
        all.retain(jobs::is_scheduled);
        if all.is_empty() {
            return Ok(BTreeSet::new());
        }

        // Only the scheduler knows of a run whose container is slow to start.
        let histories = jobs::list(self.client, self.name).await?.unwrap_or_default();
        let begun = histories
            .into_iter()
            .filter(|it| it.runs.iter().any(|run| run.outcome == Outcome::Running));
        let running = all.iter().filter(|container| container.state == "running");
        let running = running.map(|container| container.service().to_owned());
        Ok(running.chain(begun.map(|history| history.job.service)).collect())
    }
}

/// Runs `work`, and stops its executor between two steps once `is_canceled` returns true.
async fn cancelable(
    executor: &Executor<'_>,
    work: impl Future<Output = Result<()>>,
    is_canceled: &dyn Fn() -> bool,
) -> Result<()> {
    let watch = async {
        // The executor forgets a cancellation when it begins its next plan, so keep repeating it.
        loop {
            if is_canceled() {
                executor.cancel();
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        result = work => result,
        never = watch => never,
    }
}
