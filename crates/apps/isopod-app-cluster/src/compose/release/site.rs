//! The cluster and its Secrets as a site of the application service.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use isopod_app::verdict::{Instance, Observation};
use isopod_app_service::checkpoint::{Capture, Order};
use isopod_app_service::{
    self as service, Conclusion, Event, Guidance, Probe, Proposal, Revision, Runtime, StepResult,
    Store,
};
use isopod_client::api::apps::{
    Action, Application, Origin, PendingVariables, Plan, Source, StoredVariables, VariableChanges,
    Variables,
};
use isopod_command::output::is_broken_pipe;
use isopod_kube_client::{Client, Object, Resource};
use isopod_kube_compose::Component;
use isopod_kube_workload::object_name;
use isopod_transaction::baseline::RuntimeLimits;
use isopod_transaction::machine::{Return, Verdict};
use isopod_transaction::plan::EarlierJournal;
use serde_json::json;
use tracing::Instrument;

use super::super::history::{History, Services};
use super::super::rollout::{self, Options};
use super::super::volumes::Deployed;
use super::super::{Interrupted, of_services, placement, removal, status_of, variables, warn};
use super::observe::{self, Observer};
use super::planning::{Planner, objects_with, scaled};
use super::task::{self, Step, Task};
use super::{Change, domains};
use crate::console::{stderr, stdout};
use crate::manifests::label;

const CANCEL_POLL: Duration = Duration::from_secs(1);

/// One project on a cluster, whose lock the caller holds.
pub(super) struct ClusterSite<'a> {
    client: &'a Client,
    pub(super) history: &'a mut History,
    /// The settings of the command that plans a release.
    options: Options,
    /// Whether `up` has made the last release. The record cannot tell this after the commit, which
    /// merges a release without changes into its predecessor.
    comes_from_up: bool,
    observer: Observer,
    created: Instant,
}

/// Runs the record's transaction to its end. Fails unless it commits.
pub(super) async fn finish(client: &Client, history: &mut History) -> Result<()> {
    let span = tracing::info_span!("project", namespace = %history.query.namespace);
    let mut application = history.application.clone();
    let mut site = ClusterSite::resuming(client, history);
    let result = service::finish(&mut site, &mut application).instrument(span).await;
    result.context(Interrupted)?.map_err(|text| anyhow!(text))
}

impl Store for ClusterSite<'_> {
    type Error = anyhow::Error;
    type Model = Services;
    type Work = Task;

    /// A Secret holds 1 MiB, and has the values twice while their release is under way.
    const VARIABLES_BYTES_MAX: usize = 480 << 10;

    async fn save(&mut self, application: &Application) -> Result<()> {
        let before = std::mem::replace(&mut self.history.application, application.clone());
        let saved = self.history.save(self.client).await;
        saved.inspect_err(|_| self.history.application = before)
    }

    fn model(&self, number: u64) -> Result<Services> {
        self.history.model(number).cloned()
    }

    fn set_model(&mut self, number: u64, services: Services) -> Result<()> {
        self.history.set_model(number, services);
        Ok(())
    }

    fn set_work(&mut self, task: Task) -> Result<()> {
        self.history.task = Some(task);
        Ok(())
    }

    fn earlier_journal(&self) -> EarlierJournal {
        let replicas = self.history.task.as_ref().map(|task| self.by_service(&task.replicas));
        EarlierJournal { replicas: replicas.unwrap_or_default(), ..EarlierJournal::default() }
    }

    async fn source(&self, id: &str) -> Result<Option<Source>> {
        self.history.source(self.client, id).await
    }

    async fn add_source(&mut self, id: &str, source: &Source) -> Result<bool> {
        let is_stored = self.history.add_source(self.client, id, source).await?;
        if !is_stored {
            let now_s = isopod_base::times::Timestamp::now().seconds();
            self.history.retired.add(source.stored.clone(), now_s);
        }
        Ok(is_stored)
    }

    async fn variables(&self) -> Result<Variables> {
        Ok(self.variable_store().read().await?.variables)
    }

    async fn inherited_variables(&self) -> Result<StoredVariables> {
        Ok(self.variable_store().read().await?.inherited)
    }

    async fn change_variables(&mut self, changes: &VariableChanges) -> Result<()> {
        self.variable_store().update(true, |it| it.change(changes.clone())).await.map(drop)
    }

    async fn pending(&self) -> Result<Option<PendingVariables>> {
        Ok(self.variable_store().read().await?.pending)
    }

    async fn set_pending(&mut self, pending: Option<PendingVariables>) -> Result<()> {
        self.variable_store().update(true, |it| it.pending.clone_from(&pending)).await.map(drop)
    }
}

impl Runtime for ClusterSite<'_> {
    const INSTANCE: &'static str = "pod";
    const TELLS_EXIT_FROM_STOP: bool = true;
    const LIMITS: RuntimeLimits = RuntimeLimits {
        starting: Duration::from_secs(300),
        unhealthy: Duration::from_secs(60),
        first_check: Duration::from_secs(300),
        first_start: Duration::from_secs(60),
        restart_times: &[
            Duration::ZERO,
            Duration::from_secs(10),
            Duration::from_secs(30),
            Duration::from_secs(70),
        ],
    };

    async fn observe(&self) -> Result<Observation> {
        self.observer.observe(self.client, self.history).await
    }

    async fn replicas(&self) -> Result<BTreeMap<String, u32>> {
        let counts = Planner::new(self.client, self.history, &self.options).await?.replicas();
        Ok(self.by_service(&counts))
    }

    async fn probe(&self, service: &str, instances: &[Instance]) -> Result<Probe> {
        observe::probe(self.client, &self.history.query, service, instances).await
    }

    async fn explain(&self, service: &str, _: &Instance) -> String {
        let own = of_services(&self.history.query, [object_name(service)]);
        // Without the diagnosis, the cause is still worth reporting.
        let Ok(Deployed { controllers, .. }) = Deployed::read(self.client, &own).await else {
            return String::new();
        };
        let component = Component {
            name: service.to_owned(),
            object_name: object_name(service),
            objects: controllers,
            dependencies: Vec::new(),
        };
        rollout::explain(self.client, &component, &self.history.query, &self.options).await
    }

    fn is_verified(&self) -> bool {
        true
    }

    async fn take_checkpoint(&mut self, _: &Application, _: &Order<'_>) -> Result<Capture> {
        Ok(Capture::Unsupported("a cluster takes none"))
    }

    async fn restore_data(&mut self, application: &mut Application) -> Result<StepResult> {
        super::data::restore(self.client, self, application).await
    }

    async fn apply(
        &mut self,
        application: &Application,
        guidance: &Guidance,
    ) -> Result<StepResult> {
        let release = application.releases.last().context("the transaction has no release")?;
        let work = self.apply_release(release.number, guidance);
        judge_step(self.cancelable(&release.request_id, work).await)
    }

    async fn complete(&mut self, application: &Application) -> Result<StepResult> {
        let release = application.releases.last().context("the transaction has no release")?;
        let work = self.complete_release(release.number);
        judge_step(self.cancelable(&release.request_id, work).await)
    }

    async fn remove(&mut self, services: &BTreeSet<String>) -> Result<StepResult> {
        let names = Vec::from_iter(services.iter().map(|name| object_name(name)));
        judge_step(self.remove_controllers(&names).await)
    }

    async fn revert(
        &mut self,
        fallback: u64,
        plan: &Plan,
        guidance: &Guidance,
    ) -> Result<StepResult> {
        judge_step(self.return_to(fallback, plan, guidance).await)
    }

    fn mix(mut model: Services, other: &Services, services: &BTreeSet<String>) -> Services {
        let spared = other.iter().filter(|(_, it)| services.contains(&it.service));
        model.extend(spared.map(|(name, service)| (name.clone(), service.clone())));
        model
    }

    async fn translate(
        &mut self,
        _: &Application,
        current: u64,
        revisions: &[Revision],
        plan: &Plan,
    ) -> Result<Proposal<Services, Task>> {
        Planner::new(self.client, self.history, &self.options)
            .await?
            .translate(current, revisions, plan)
            .await
    }

    fn commit(&self, application: &mut Application) {
        if let Some(named) = self.history.task.as_ref().and_then(|task| task.named_files.clone()) {
            application.inventory.named_files = named;
        }
    }

    async fn clean_up(&mut self, _: &Application, conclusion: &Conclusion) {
        let spared = match conclusion.verdict {
            Verdict::Committed(_) if self.comes_from_up => &[][..],
            // A Job that did not run again stays for its log.
            Verdict::Committed(_) | Verdict::Returned { result: Return::Works, .. } => {
                &[Resource::JOBS][..]
            }
            // The next release deletes what stays.
            Verdict::Returned { .. } | Verdict::Stayed | Verdict::Failed => return,
        };
        if let Err(error) = removal::prune(self.client, self.history, spared).await {
            warn(format!("cannot delete the objects of older releases: {error:#}"));
        }
    }

    async fn is_canceled(&self, request_id: &str) -> bool {
        // A failed read must not cancel a release. The next poll asks again, and a lasting outage
        // also fails the release's own requests, which report it.
        let answer = self.history.is_canceled(self.client, request_id).await;
        answer
            .inspect_err(|error| tracing::debug!("cannot check for a cancellation: {error:#}"))
            .unwrap_or(false)
    }

    fn now(&self) -> Duration {
        self.created.elapsed()
    }

    async fn sleep(&self, duration: Duration) {
        // Each look at the pods is several requests to the API.
        tokio::time::sleep(duration.max(Duration::from_millis(250))).await;
    }

    fn report(&self, event: Event<'_>) {
        match event {
            // Applying has reported each service.
            Event::Waiting(_) | Event::Ready(_) => {}
            Event::Returning { to, .. } => {
                tracing::info!(to, "returning to the last good release");
                // The return must go on even if standard error is closed.
                writeln!(stderr(), "The release has failed; returning to release {to}").ok();
            }
            Event::Note(text) => drop(writeln!(stderr(), "{text}")),
            Event::Committed(text) => drop(writeln!(stdout(), "{text}")),
            Event::Warning(text) => warn(text),
        }
    }
}

impl<'a> ClusterSite<'a> {
    pub(super) fn new(client: &'a Client, history: &'a mut History, options: &Options) -> Self {
        let options = options.clone();
        let comes_from_up =
            history.application.releases.last().is_some_and(|it| it.origin == Origin::Up);
        Self {
            client,
            history,
            options,
            comes_from_up,
            observer: Observer::default(),
            created: Instant::now(),
        }
    }

    /// Returns the site with the settings of the open transaction.
    pub(super) fn resuming(client: &'a Client, history: &'a mut History) -> Self {
        let options = history.task.as_ref().map(|task| task.options.clone()).unwrap_or_default();
        Self::new(client, history, &options)
    }

    /// Turns numbers by the names of objects into numbers by the names of services.
    fn by_service(&self, counts: &BTreeMap<String, u32>) -> BTreeMap<String, u32> {
        let with_count = |name: &String| Some((name.clone(), *counts.get(&object_name(name))?));
        self.history.services().filter_map(with_count).collect()
    }

    fn variable_store(&self) -> variables::Store<'_> {
        variables::Store::new(
            self.client,
            &self.history.application.name,
            &self.history.query.namespace,
        )
    }

    fn task(&self) -> Result<&Task> {
        self.history.task.as_ref().context("the transaction has no task")
    }

    async fn apply_release(&self, number: u64, guidance: &Guidance) -> Result<()> {
        let task = self.task()?;
        let query = &self.history.query;
        let services = self.history.model(number)?;
        let application =
            task::assemble(self.client, &query.namespace, services, &task.steps).await?;

        self.remove_controllers(&task.removed_first).await?;
        self.replace_idle(services, &task.idle).await?;
        rollout::deploy(self.client, &application, query, &task.options, guidance).await
    }

    /// Gives stopped services their definitions in a model, and starts none of them.
    async fn replace_idle(&self, services: &Services, names: &BTreeSet<String>) -> Result<()> {
        let idle = names.iter().filter(|name| services.contains_key(*name));
        let steps = Vec::from_iter(idle.map(|name| Step::new(name)));
        let namespace = &self.history.query.namespace;
        for component in task::assemble(self.client, namespace, services, &steps).await?.services {
            rollout::apply_stopped(self.client, &component).await?;
        }
        Ok(())
    }

    /// Checks the ports and domains of an applied release, copies its images, and removes the
    /// services that go last.
    async fn complete_release(&self, number: u64) -> Result<()> {
        let Self { client, history, .. } = self;
        let task = self.task()?;
        let query = &history.query;
        let services = history.model(number)?;
        let application = task::assemble(client, &query.namespace, services, &task.steps).await?;
        rollout::await_published_ports(client, &application).await?;
        domains::check_race(client, query, &task.new_hosts).await?;

        let mut change = Change::new(application);
        change.built_images.clone_from(&task.built_images);
        change.image_node.clone_from(&task.image_node);
        placement::copy_images(client, query, &change).await;

        self.remove_controllers(&task.removed_last).await?;
        // Pruning knows only the services of recorded releases. An orphan that an earlier isopod
        // deployed is in none, so its objects are deleted here.
        let is_recorded =
            |name: &&String| history.services().any(|service| object_name(service) == **name);
        for name in task.removed_last.iter().filter(|name| !is_recorded(name)) {
            removal::remove_objects(client, &of_services(query, [name])).await?;
        }
        Ok(())
    }

    /// Applies the release `fallback` again, as far as the plan of the return says.
    async fn return_to(&self, fallback: u64, plan: &Plan, guidance: &Guidance) -> Result<()> {
        let task = self.task()?;
        let query = &self.history.query;

        let services = scaled(self.history.model(fallback)?, plan);
        let steps =
            Vec::from_iter(objects_with(plan, Action::Run).iter().map(|name| Step::new(name)));
        let earlier = task::assemble(self.client, &query.namespace, &services, &steps).await?;

        // A failure with a stopped service must not keep the running ones from returning, so it is
        // reported last.
        let replaced = self.replace_idle(&services, &objects_with(plan, Action::Redefine)).await;
        rollout::deploy(self.client, &earlier, query, &task.options.for_return(), guidance).await?;
        replaced
    }

    /// Runs `work` until `rollback --cancel` names its request.
    async fn cancelable(
        &self,
        request_id: &str,
        work: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let watch = async || -> Result<Infallible> {
            loop {
                tokio::time::sleep(CANCEL_POLL).await;
                if self.is_canceled(request_id).await {
                    bail!(service::CANCELED);
                }
            }
        };
        tokio::select! {
            result = Box::pin(work) => result,
            Err(error) = watch() => Err(error),
        }
    }

    /// Deletes the controllers of services, and waits until their pods have ended. Their Secrets
    /// stay, since an earlier release may need them.
    async fn remove_controllers(&self, names: &[String]) -> Result<()> {
        if names.is_empty() {
            return Ok(());
        }

        let own = of_services(&self.history.query, names);
        for resource in removal::CONTROLLERS {
            for controller in removal::list(self.client, &resource, &own).await? {
                let options = json!({"propagationPolicy": "Background"});
                self.client.delete(&resource, &controller.key(), &options).await?;
                tracing::debug!(object = %label(&controller), "deleted a controller");
                writeln!(stdout(), "{} deleted", label(&controller))?;
            }
        }
        removal::await_absence(self.client, &Resource::PODS, &own).await
    }
}

/// Tells the failure of a step from the loss of the API.
fn judge_step(result: Result<()>) -> Result<StepResult> {
    match result {
        Ok(()) => Ok(Ok(())),
        Err(error) if is_loss(&error) => Err(error),
        Err(error) => Ok(Err(format!("{error:#}"))),
    }
}

/// Reports whether a failure comes from the loss of the API or of the reader of the output, and so
/// says nothing of the release. The status of a request without an answer is 0.
pub(super) fn is_loss(error: &anyhow::Error) -> bool {
    matches!(status_of(error), Some(0 | 429 | 503 | 504)) || is_broken_pipe(error.as_ref())
}
