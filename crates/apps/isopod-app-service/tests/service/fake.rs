//! A runtime in memory, with a virtual clock. It can lose the site before or after any effect.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use isopod_app::verdict::{Check, Instance, Observation, State};
use isopod_app::{
    Action, Application, Checkpoint, CheckpointReason, PendingVariables, Plan, Release,
    ServiceSummary, Source, StoredVariables, VariableChanges, Variables,
};
use isopod_app_service::checkpoint::{self, Capture, Order, Restorer};
use isopod_app_service::{
    Conclusion, Error, Event, Guidance, Probe, Proposal, Revision, Runtime, StepResult, Store,
};
use isopod_compose::{Node, Project};
use isopod_transaction::baseline::RuntimeLimits;
use isopod_transaction::plan::EarlierJournal;

/// The time after which a `slow` program is healthy, and a `glacial` one.
const SLOW_START: Duration = Duration::from_secs(40);
pub(crate) const GLACIAL_START: Duration = Duration::from_secs(300);

/// A service, as far as the fake runs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Definition {
    pub(crate) image: String,
    /// Its behaviour, which the compose file sets through the variable `MODE`:
    ///
    /// - `ok`: healthy at once.
    /// - `crash`: keeps restarting. As a job, it exits with 1.
    /// - `exit`: exits with 1, and is not restarted.
    /// - `slow`, `glacial`: healthy after [`SLOW_START`] or [`GLACIAL_START`].
    /// - `stuck`: runs, and never becomes healthy.
    /// - `mute`: healthy, but its route answers 502.
    /// - `retrying`: healthy after five restarts.
    /// - `harmful`: a job that succeeds, and deletes all rows.
    pub(crate) mode: String,
    pub(crate) greeting: String,
    /// The volume or path of its data, as the review names it.
    pub(crate) storage: Option<String>,
    pub(crate) is_job: bool,
}

pub(crate) type Model = BTreeMap<String, Definition>;

#[derive(Clone, Debug)]
pub(crate) struct Container {
    pub(crate) id: u32,
    pub(crate) definition: Definition,
    started: Duration,
    /// Whether something outside the release makes it crash.
    pub(crate) is_sabotaged: bool,
    pub(crate) is_stopped: bool,
}

/// A checkpoint with all that it holds.
#[derive(Clone)]
pub(crate) struct Saved {
    pub(crate) checkpoint: Checkpoint,
    pub(crate) state: checkpoint::State<Model>,
    pub(crate) rows: Vec<u32>,
}

#[derive(Debug)]
pub(crate) enum Fault {
    Lost,
    Refused(Error),
}

#[derive(Clone, Default)]
pub(crate) struct Fake {
    pub(crate) record: Application,
    pub(crate) models: BTreeMap<u64, Model>,
    pub(crate) variables: Variables,
    pub(crate) pending: Option<PendingVariables>,
    sources: BTreeMap<String, Source>,
    /// The services that the open transaction starts.
    work: BTreeSet<String>,

    pub(crate) containers: BTreeMap<String, Container>,
    /// The application's data.
    pub(crate) rows: Vec<u32>,
    /// Whether a restore has written a part of the rows.
    pub(crate) is_half_restored: bool,
    pub(crate) checkpoints: Vec<Saved>,
    /// Whether checkpoints fail. One that stops the services fails only after that.
    pub(crate) is_disk_full: bool,
    pub(crate) created: u32,
    pub(crate) job_runs: u32,
    /// The services whose running containers a return has replaced on their data.
    pub(crate) interrupted_holders: Vec<String>,
    pub(crate) clock: Cell<Duration>,
    /// The number of steps after which the site is lost.
    pub(crate) steps_left: Cell<Option<u32>>,
    pub(crate) is_canceling: bool,
    /// Whether a cancellation arrives while a release returns.
    pub(crate) is_canceled_in_return: bool,
    pub(crate) fails_to_remove: bool,
    pub(crate) fails_to_restore: bool,
    /// The number of times that the steps after a success were done.
    pub(crate) completions: u32,
    /// The end of the last transaction.
    pub(crate) conclusion: Option<Conclusion>,
}

impl Definition {
    pub(crate) fn hash(&self) -> String {
        format!("{} {} {:?}", self.mode, self.greeting, self.storage)
    }
}

pub(crate) fn model_of(project: &Project) -> Model {
    let define = |name: &String| {
        let service = &project.services[name];
        let text = |path| service.text(path).unwrap_or_default().to_owned();
        Definition {
            image: text("image"),
            mode: text("environment.MODE"),
            greeting: text("environment.GREETING"),
            storage: service.items("volumes").first().map(|mount| {
                let source = mount.get("source").and_then(Node::as_str).unwrap();
                let name = project.volumes.get(source).and_then(|it| it.get("name")?.as_str());
                name.map_or(source.to_owned(), |name| format!("the volume {name}"))
            }),
            is_job: project.is_job(name),
        }
    };
    project.services.keys().map(|name| (name.clone(), define(name))).collect()
}

pub(crate) fn propose(
    model: Model,
    applied: BTreeSet<String>,
) -> Proposal<Model, BTreeSet<String>> {
    let summarize = |definition: &Definition| ServiceSummary {
        image_id: definition.image.clone(),
        config_hash: definition.hash(),
        replicas: 1,
        is_job: definition.is_job,
        ..ServiceSummary::default()
    };
    let services = model.iter().map(|(name, it)| (name.clone(), summarize(it))).collect();
    Proposal {
        release: Release { services, ..Release::default() },
        model,
        work: applied.clone(),
        applied,
        deployments: Vec::new(),
        timeout_s: None,
        variables: None,
        data_return: None,
    }
}

impl Fake {
    /// Counts down `steps_left`, and loses the site once if that is zero.
    fn step(&self) -> Result<(), Fault> {
        let Some(left) = self.steps_left.get() else { return Ok(()) };
        self.steps_left.set(left.checked_sub(1));
        if left == 0 { Err(Fault::Lost) } else { Ok(()) }
    }

    /// Makes a change. The site may be lost just before it, or just after it.
    fn effect(&mut self, change: impl FnOnce(&mut Self)) -> Result<(), Fault> {
        self.step()?;
        change(self);
        self.step()
    }

    fn create(&mut self, name: &str, definition: &Definition) -> Result<(), Fault> {
        self.effect(|fake| drop(fake.containers.remove(name)))?;
        self.effect(|fake| {
            assert!(!fake.is_half_restored, "a container starts on half of the data");
            if definition.mode == "harmful" {
                fake.rows.clear();
            }
            fake.created += 1;
            fake.job_runs += u32::from(definition.is_job);
            let container = Container {
                id: fake.created,
                definition: definition.clone(),
                started: fake.clock.get(),
                is_sabotaged: false,
                is_stopped: false,
            };
            fake.containers.insert(name.to_owned(), container);
        })
    }

    fn stop_all(&mut self) -> Result<(), Fault> {
        self.effect(|fake| fake.containers.values_mut().for_each(|it| it.is_stopped = true))
    }

    fn has(&self, name: &str, definition: &Definition) -> bool {
        self.containers.get(name).is_some_and(|it| it.definition == *definition && !it.is_stopped)
    }

    fn instance(&self, name: &str, container: &Container) -> Instance {
        let Definition { mode, is_job, storage, .. } = &container.definition;
        let age = self.clock.get() - container.started;
        let healthy_after = |time| match age >= time {
            true => (State::Running(age), Check::Passing),
            false => (State::Running(age), Check::Failing(String::new())),
        };
        let (state, check) = match mode.as_str() {
            _ if *is_job => (State::Exited(i64::from(mode == "crash")), Check::Absent),
            _ if container.is_stopped => (State::Stopped(Some(0)), Check::Absent),
            _ if container.is_sabotaged => (State::Restarting(1), Check::Absent),
            "crash" => (State::Restarting(1), Check::Absent),
            "exit" => (State::Exited(1), Check::Absent),
            "slow" => healthy_after(SLOW_START),
            "glacial" => healthy_after(GLACIAL_START),
            "stuck" => healthy_after(Duration::MAX),
            _ => healthy_after(Duration::ZERO),
        };
        Instance {
            name: format!("shop-{name}-1"),
            id: container.id.to_string(),
            run: container.id.to_string(),
            restarts: if state == State::Restarting(1) || mode == "retrying" { 5 } else { 0 },
            state,
            check,
            writes_data: storage.is_some(),
            is_outdated: false,
        }
    }

    /// Returns whether a service is healthy and answers, by the fake's own account.
    pub(crate) fn works(&self, name: &str) -> bool {
        self.containers.get(name).is_some_and(|container| {
            self.instance(name, container).check == Check::Passing
                && container.definition.mode != "mute"
        })
    }
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}

impl Store for Fake {
    type Error = Fault;
    type Model = Model;
    type Work = BTreeSet<String>;

    const VARIABLES_BYTES_MAX: usize = 200 << 10;

    async fn save(&mut self, application: &Application) -> Result<(), Fault> {
        // The record goes through its stored form, as on a real site.
        let stored = serde_json::to_string(application).unwrap();
        self.effect(|fake| {
            fake.record = serde_json::from_str(&stored).unwrap();
            let is_kept = |number: &u64| application.release(*number).is_some_and(|it| it.is_kept);
            fake.models.retain(|number, _| is_kept(number));
        })
    }

    fn model(&self, number: u64) -> Result<Model, Fault> {
        Ok(self.models[&number].clone())
    }

    fn set_model(&mut self, number: u64, model: Model) -> Result<(), Fault> {
        self.effect(|fake| drop(fake.models.insert(number, model)))
    }

    fn set_work(&mut self, work: Self::Work) -> Result<(), Fault> {
        self.effect(|fake| fake.work = work)
    }

    fn earlier_journal(&self) -> EarlierJournal {
        EarlierJournal::default()
    }

    async fn source(&self, id: &str) -> Result<Option<Source>, Fault> {
        Ok(self.sources.get(id).cloned())
    }

    async fn add_source(&mut self, id: &str, source: &Source) -> Result<bool, Fault> {
        self.effect(|fake| drop(fake.sources.insert(id.to_owned(), source.clone())))?;
        Ok(true)
    }

    async fn variables(&self) -> Result<Variables, Fault> {
        Ok(self.variables.clone())
    }

    async fn inherited_variables(&self) -> Result<StoredVariables, Fault> {
        Ok(StoredVariables::new())
    }

    async fn change_variables(&mut self, changes: &VariableChanges) -> Result<(), Fault> {
        self.effect(|fake| drop(fake.variables.change(changes.clone())))
    }

    async fn pending(&self) -> Result<Option<PendingVariables>, Fault> {
        Ok(self.pending.clone())
    }

    async fn set_pending(&mut self, pending: Option<PendingVariables>) -> Result<(), Fault> {
        self.effect(|fake| fake.pending = pending)
    }
}

impl Runtime for Fake {
    const INSTANCE: &'static str = "container";
    const TELLS_EXIT_FROM_STOP: bool = false;
    const LIMITS: RuntimeLimits = RuntimeLimits {
        starting: Duration::from_secs(600),
        unhealthy: Duration::ZERO,
        first_check: Duration::ZERO,
        first_start: Duration::ZERO,
        restart_times: &[],
    };

    async fn observe(&self) -> Result<Observation, Fault> {
        self.step()?;
        let all = self.containers.iter();
        Ok(all.map(|(name, it)| (name.clone(), vec![self.instance(name, it)])).collect())
    }

    async fn replicas(&self) -> Result<BTreeMap<String, u32>, Fault> {
        Ok(self.containers.keys().map(|name| (name.clone(), 1)).collect())
    }

    fn is_verified(&self) -> bool {
        true
    }

    async fn take_checkpoint(
        &mut self,
        application: &Application,
        order: &Order<'_>,
    ) -> Result<Capture, Fault> {
        if order.reason == CheckpointReason::SetAside {
            self.stop_all()?;
        }
        if self.is_disk_full {
            return Ok(Capture::Missed("the disk is short of space".to_owned()));
        }

        let state = checkpoint::State::read(self, application).await?;
        let checkpoint = Checkpoint {
            id: self.checkpoints.len().to_string(),
            reason: order.reason,
            release: state.release.as_ref().map(|(release, _)| release.number),
            ..Checkpoint::default()
        };
        let saved = Saved { checkpoint: checkpoint.clone(), state, rows: self.rows.clone() };
        self.effect(|fake| fake.checkpoints.push(saved))?;
        Ok(Capture::Taken(checkpoint))
    }

    async fn restore_data(&mut self, application: &mut Application) -> Result<StepResult, Fault> {
        if application.transaction.as_ref().is_some_and(|open| open.data_return.is_some()) {
            return checkpoint::restore(self, application).await;
        }
        Ok(if self.fails_to_restore { Err("cannot restore".to_owned()) } else { Ok(()) })
    }

    async fn clean_up(&mut self, _: &Application, conclusion: &Conclusion) {
        self.conclusion = Some(conclusion.clone());
    }

    async fn probe(&self, service: &str, _: &[Instance]) -> Result<Probe, Fault> {
        Ok(match self.containers.get(service).is_some_and(|it| it.definition.mode == "mute") {
            true => Probe::Fault(0, "answers 502".to_owned()),
            false => Probe::Answers,
        })
    }

    async fn explain(&self, _: &str, _: &Instance) -> String {
        ". Its last output:\npassword=hunter2".to_owned()
    }

    async fn apply(
        &mut self,
        application: &Application,
        guidance: &Guidance,
    ) -> Result<StepResult, Fault> {
        let mut model = self.model(application.releases.last().unwrap().number)?;
        model.retain(|name, _| self.work.contains(name));

        for (name, job) in model.iter().filter(|(_, it)| it.is_job) {
            if !guidance.finished.contains(name) {
                self.create(name, job)?;
            }
            if job.mode == "crash" {
                return Ok(Err(format!("job {name} has failed")));
            }
        }
        for (name, service) in model.iter().filter(|(_, it)| !it.is_job) {
            if !self.has(name, service) && !guidance.finished.contains(name) {
                self.create(name, service)?;
            }
        }
        Ok(Ok(()))
    }

    async fn complete(&mut self, _: &Application) -> Result<StepResult, Fault> {
        self.completions += 1;
        self.step().map(Ok)
    }

    async fn remove(&mut self, services: &BTreeSet<String>) -> Result<StepResult, Fault> {
        if self.fails_to_remove {
            return Ok(Err("cannot remove".to_owned()));
        }
        self.effect(|fake| fake.containers.retain(|name, _| !services.contains(name))).map(Ok)
    }

    async fn revert(
        &mut self,
        fallback: u64,
        plan: &Plan,
        guidance: &Guidance,
    ) -> Result<StepResult, Fault> {
        self.is_canceling |= self.is_canceled_in_return;
        let mut running = plan.with(&[Action::Run]);
        // As on an engine, a service that keeps its definition is started if it has stopped meanwhile.
        let is_stopped = |name: &String| self.containers.get(name).is_none_or(|it| it.is_stopped);
        running.extend(plan.with(&[Action::Keep]).into_iter().filter(|(name, _)| is_stopped(name)));
        running.retain(|name, _| !guidance.finished.contains(name));
        for (name, service) in &self.model(fallback)? {
            if !running.contains_key(name) || self.has(name, service) {
                continue;
            }
            let holder = self.containers.get(name).filter(|it| it.definition.storage.is_some());
            if holder.is_some_and(|it| matches!(self.instance(name, it).state, State::Running(_))) {
                self.interrupted_holders.push(name.clone());
            }
            self.create(name, service)?;
        }
        Ok(Ok(()))
    }

    fn mix(mut model: Model, other: &Model, services: &BTreeSet<String>) -> Model {
        model.extend(services.iter().map(|name| (name.clone(), other[name].clone())));
        model
    }

    async fn translate(
        &mut self,
        _: &Application,
        current: u64,
        revisions: &[Revision],
        plan: &Plan,
    ) -> Result<Proposal<Model, Self::Work>, Fault> {
        let mut model = self.model(current)?;
        for revision in revisions {
            model = Self::mix(model, &model_of(&revision.after), &revision.changed);
        }
        Ok(propose(model, plan.with(&[Action::Run, Action::Keep]).into_keys().collect()))
    }

    fn commit(&self, _: &mut Application) {}

    async fn is_canceled(&self, _: &str) -> bool {
        self.is_canceling
    }

    fn now(&self) -> Duration {
        self.clock.get()
    }

    async fn sleep(&self, duration: Duration) {
        // Longer steps keep a minute's patience cheap.
        self.clock.set(self.clock.get() + duration.max(Duration::from_secs(2)));
    }

    fn report(&self, _: Event<'_>) {}
}

impl Restorer for Fake {
    async fn restore_checkpoint(&mut self, id: &str) -> Result<StepResult, Fault> {
        self.stop_all()?;
        self.effect(|fake| {
            fake.rows.clear();
            fake.is_half_restored = true;
        })?;
        if self.fails_to_restore {
            return Ok(Err("cannot restore".to_owned()));
        }
        self.effect(|fake| {
            fake.rows = fake.checkpoints[id.parse::<usize>().unwrap()].rows.clone();
            fake.is_half_restored = false;
        })
        .map(Ok)
    }
}
