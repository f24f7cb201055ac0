//! Implements the `Store` and `Runtime` traits of `isopod-app-service` for an engine and its files.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use isopod_app::verdict::{Check, Instance, Observation, State};
use isopod_app::{
    Application, Inventory, PendingVariables, Plan, Source, StoredVariables, VariableChanges,
    Variables,
};
use isopod_app_service::checkpoint::{self, Capture, Order, Restorer};
use isopod_app_service::{
    Conclusion, Event, Guidance, Probe, Proposal, Revision, Runtime, StepResult, Store,
};
use isopod_client::api::optional;
use isopod_compose::Condition;
use isopod_compose_executor::{self as executor, Model, Object, Status, output_of, route_fault};
use isopod_transaction::baseline::RuntimeLimits;
use isopod_transaction::plan::EarlierJournal;

use crate::engine::PHASE_TIMEOUT;
use crate::error::{Error, Result};
use crate::operations::{Worker, add_missing_variables, goal_of};
use crate::store::{Goal, Task};

/// The times that a write gets a part of the engine's reserve. A container that fills the disk may
/// take the first, and removals need the rest.
const ROOM_ATTEMPTS: u32 = 2;

pub(crate) struct EngineSite<'a> {
    pub(crate) worker: &'a Worker<'a>,
    /// The work of the open transaction.
    pub(crate) task: Option<Task>,
    /// Whether a step that changes containers has begun.
    may_have_changed_containers: bool,
    created: Instant,
}

impl<'a> EngineSite<'a> {
    pub(crate) fn new(worker: &'a Worker<'a>) -> Self {
        Self { worker, task: None, may_have_changed_containers: false, created: Instant::now() }
    }

    pub(crate) fn task(&self) -> Result<&Task> {
        self.task.as_ref().ok_or_else(|| Error::Failed("the release has no task".to_owned()))
    }

    /// Sorts a step's error. The loss of the engine becomes the outer error, which interrupts the
    /// transaction. Any other becomes the inner error, which fails the release.
    pub(crate) async fn judge_step(&self, result: Result<()>) -> Result<StepResult> {
        let engine = &self.worker.engine;
        match result {
            Ok(()) => Ok(Ok(())),
            Err(error) if engine.was_lost(&error).await => {
                tracing::warn!("the engine was lost: {}", error.summary());
                Err(Error::Interrupted)
            }
            Err(error) => Ok(Err(engine.explain(&error).await)),
        }
    }

    /// Returns a function that reports whether the release under way has been canceled.
    fn cancellation(&self, application: &Application) -> impl Fn() -> bool {
        let request_id = application.releases.last().map(|release| release.request_id.clone());
        move || request_id.as_ref().is_some_and(|id| self.worker.locks.is_canceled(id))
    }

    /// Returns the goal that undoes the open transaction's release.
    fn return_goal(&self, fallback: u64, plan: &Plan) -> Result<Goal> {
        let attempt = &self.task()?.goal;
        let mut goal = goal_of(self.worker.store.model(fallback)?, plan);
        goal.is_return = true;
        goal.options.stop_timeout_s = attempt.options.stop_timeout_s;
        add_missing_variables(&mut goal.model, &attempt.model);
        Ok(goal)
    }
}

impl Store for EngineSite<'_> {
    type Error = Error;
    type Model = Model;
    type Work = Task;

    const VARIABLES_BYTES_MAX: usize = 4 << 20;

    async fn save(&mut self, application: &Application) -> Result<()> {
        let mut saved = self.worker.store.save(application);
        for _ in 0..ROOM_ATTEMPTS {
            if saved.as_ref().is_err_and(Error::is_disk_full) {
                self.worker.engine.client.apps().make_room().await?;
                saved = self.worker.store.save(application);
            }
        }

        let Err(error) = saved else { return Ok(()) };
        if !self.may_have_changed_containers {
            return Err(error);
        }
        self.worker.peer.warn(isopod_base::chain(&error).to_string());
        // Stopping in the middle would leave the application half replaced. But a verdict that is
        // not stored must not be reported either, since the next worker would reach its own.
        if application.transaction.is_some() { Ok(()) } else { Err(Error::Interrupted) }
    }

    fn model(&self, number: u64) -> Result<Model> {
        self.worker.store.model(number)
    }

    fn set_model(&mut self, number: u64, model: Model) -> Result<()> {
        self.worker.store.save_model(number, &model)
    }

    fn set_work(&mut self, task: Task) -> Result<()> {
        self.worker.store.save_task(&task)?;
        self.task = Some(task);
        Ok(())
    }

    fn earlier_journal(&self) -> EarlierJournal {
        let Some(Task { present, completed, .. }) = self.task.clone() else {
            return EarlierJournal::default();
        };
        EarlierJournal { present, completed, ..EarlierJournal::default() }
    }

    async fn source(&self, id: &str) -> Result<Option<Source>> {
        self.worker.store.source(id)
    }

    async fn add_source(&mut self, id: &str, source: &Source) -> Result<bool> {
        self.worker.store.save_source(id, source).map(|()| true)
    }

    // Variables go through the engine's API, and not through `store`. A cluster's copy and registry
    // logins are written there, so that process must stay their only writer.
    async fn variables(&self) -> Result<Variables> {
        let engine = &self.worker.engine;
        Ok(engine.client.apps().variables(engine.name).await?.unwrap_or_default())
    }

    async fn inherited_variables(&self) -> Result<StoredVariables> {
        let engine = &self.worker.engine;
        Ok(engine.client.apps().inherited_variables(engine.name).await?)
    }

    async fn change_variables(&mut self, changes: &VariableChanges) -> Result<()> {
        let engine = &self.worker.engine;
        engine.client.apps().change_variables(engine.name, changes).await?;
        Ok(())
    }

    async fn pending(&self) -> Result<Option<PendingVariables>> {
        self.worker.store.pending()
    }

    async fn set_pending(&mut self, pending: Option<PendingVariables>) -> Result<()> {
        self.worker.store.set_pending(pending.as_ref())
    }
}

impl Runtime for EngineSite<'_> {
    const INSTANCE: &'static str = "container";
    const TELLS_EXIT_FROM_STOP: bool = false;
    const LIMITS: RuntimeLimits = RuntimeLimits {
        starting: PHASE_TIMEOUT,
        unhealthy: Duration::ZERO,
        first_check: Duration::ZERO,
        first_start: PHASE_TIMEOUT,
        restart_times: &[],
    };

    async fn observe(&self) -> Result<Observation> {
        self.worker.engine.observe(&self.worker.store.stops()).await
    }

    async fn replicas(&self) -> Result<BTreeMap<String, u32>> {
        let survey = self.worker.engine.survey().await?;
        Ok(survey.into_iter().map(|(name, deployed)| (name, deployed.replicas)).collect())
    }

    async fn probe(&self, _service: &str, instances: &[Instance]) -> Result<Probe> {
        let client = self.worker.engine.client;
        for (index, instance) in instances.iter().enumerate() {
            if !matches!(instance.state, State::Running(_)) {
                continue;
            }
            let Some(container) = optional(client.containers().inspect(&instance.id).await)? else {
                return Ok(Probe::Fault(index, "was removed".to_owned()));
            };

            match route_fault(client, &container).await.map_err(Error::from) {
                Ok(None) => {}
                Ok(Some(fault)) => return Ok(Probe::Fault(index, fault)),
                Err(error) if self.worker.engine.was_lost(&error).await => return Err(error),
                Err(error) => {
                    let problem = format!("cannot be asked: {}", isopod_base::chain(&error));
                    return Ok(Probe::Fault(index, problem));
                }
            }
        }
        Ok(Probe::Answers)
    }

    async fn explain(&self, _service: &str, instance: &Instance) -> String {
        let engine = &self.worker.engine;
        output_of(engine.client, &instance.id, Some(engine.name)).await
    }

    fn is_verified(&self) -> bool {
        self.task.as_ref().is_some_and(|task| task.goal.options.wait)
    }

    async fn take_checkpoint(
        &mut self,
        application: &Application,
        order: &Order<'_>,
    ) -> Result<Capture> {
        Box::pin(self.worker.take_checkpoint(application, order)).await
    }

    async fn restore_data(&mut self, application: &mut Application) -> Result<StepResult> {
        if application.transaction.as_ref().is_some_and(|open| open.data_return.is_some()) {
            // If this return is given up, no release may start on what a failed one has left.
            if self.worker.store.is_incomplete() {
                application.transaction.iter_mut().for_each(|open| open.fallback = None);
            }
            return checkpoint::restore(self, application).await;
        }
        if !self.task()?.upgrades.is_empty() {
            return Box::pin(crate::operations::upgrade(self, application)).await;
        }
        self.worker.restore(application, self.task()?).await
    }

    async fn apply(
        &mut self,
        application: &Application,
        guidance: &Guidance,
    ) -> Result<StepResult> {
        self.may_have_changed_containers = true;

        let is_canceled = self.cancellation(application);
        let applied = self.worker.engine.apply(&self.task()?.goal, guidance, &is_canceled);
        self.judge_step(applied.await).await
    }

    async fn complete(&mut self, application: &Application) -> Result<StepResult> {
        let is_canceled = self.cancellation(application);
        let updated = self.worker.engine.update_schedules(&self.task()?.goal, &is_canceled);
        self.judge_step(updated.await).await
    }

    async fn remove(&mut self, services: &BTreeSet<String>) -> Result<StepResult> {
        self.may_have_changed_containers = true;
        self.judge_step(self.worker.engine.remove(&self.task()?.goal, services).await).await
    }

    async fn revert(
        &mut self,
        fallback: u64,
        plan: &Plan,
        guidance: &Guidance,
    ) -> Result<StepResult> {
        self.may_have_changed_containers = true;
        let reverted = match self.return_goal(fallback, plan) {
            // A return cannot be canceled.
            Ok(goal) => self.worker.engine.apply(&goal, guidance, &|| false).await,
            Err(error) => Err(error),
        };
        self.judge_step(reverted).await
    }

    fn mix(mut model: Model, other: &Model, services: &BTreeSet<String>) -> Model {
        for (name, service) in other.services.iter().filter(|(name, _)| services.contains(*name)) {
            model.services.insert(name.clone(), service.clone());
            let values =
                service.needed_variables().filter_map(|it| other.variables.get_key_value(&it));
            model.variables.extend(values.map(|(name, value)| (name.clone(), value.clone())));
        }
        model
    }

    async fn translate(
        &mut self,
        application: &Application,
        current: u64,
        revisions: &[Revision],
        plan: &Plan,
    ) -> Result<Proposal<Model, Task>> {
        self.worker.translate(application, current, revisions, plan).await
    }

    fn commit(&self, application: &mut Application) {
        if let Some(inventory) = self.task.as_ref().and_then(|task| task.inventory.as_ref()) {
            update_inventory(&mut application.inventory, inventory.clone());
        }
    }

    async fn clean_up(&mut self, application: &Application, conclusion: &Conclusion) {
        self.worker.store.end_halt();
        let (Ok(ending) | Err(ending)) = conclusion.message();
        if let Err(error) = self.worker.keep_output(application, &ending) {
            self.worker.peer.warn(format!("the release's output is not kept: {}", error.summary()));
        }
        self.worker.remove_copies(conclusion.unused_copies.clone()).await;
    }

    async fn is_canceled(&self, request_id: &str) -> bool {
        self.worker.locks.is_canceled(request_id)
    }

    fn now(&self) -> Duration {
        self.created.elapsed()
    }

    async fn sleep(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }

    fn report(&self, event: Event<'_>) {
        let peer = self.worker.peer;
        match event {
            Event::Waiting(instance) => {
                let has_check = instance.check != Check::Absent;
                let condition = if has_check { Condition::Healthy } else { Condition::Started };
                peer.progress(executor::Event::Waiting(&instance.name, condition));
            }
            Event::Ready(instance) => {
                let status = match (&instance.state, &instance.check) {
                    (State::Scheduled, _) => return,
                    (State::Exited(_), _) => Status::Exited,
                    (_, Check::Passing) => Status::Healthy,
                    _ => Status::Running,
                };
                peer.progress(executor::Event::Status(Object::Container, &instance.name, status));
            }
            Event::Returning { from, to } => {
                tracing::info!(to, "returning to the last good release");
                peer.note(format_args!("Release {from}  Failed: returning to {to}"));
            }
            Event::Note(text) | Event::Committed(text) => peer.note(text),
            Event::Warning(text) => peer.warn(text),
        }
    }
}

impl Restorer for EngineSite<'_> {
    async fn restore_checkpoint(&mut self, id: &str) -> Result<StepResult> {
        self.judge_step(Box::pin(self.worker.restore_checkpoint(id)).await).await
    }
}

/// Changes to a later project's inventory. A path which that project drops keeps its location, in
/// case it is mounted again.
pub(crate) fn update_inventory(inventory: &mut Inventory, later: Inventory) {
    let mut data = inventory.data_paths();
    data.extend(later.data_paths());
    *inventory = Inventory { data, ..later };
}
