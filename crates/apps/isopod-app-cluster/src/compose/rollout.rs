//! Applies a project's services in the order of `depends_on`, and waits for them.

mod apply;
mod lost;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_app_service::Guidance;
use isopod_command::output::{align, sanitize};
use isopod_compose::{Condition, Dependency};
use isopod_kube_client::{Client, Key, Object, Query, Resource};
use isopod_kube_compose::{Application, Component, PROJECT_LABEL};
use isopod_kube_diagnosis::Finding;
use isopod_kube_workload::WORKLOAD_LABEL;
use isopod_kube_workload::extension::RUN_ONCE;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(crate) use self::apply::apply_object;
pub(super) use self::apply::apply_stopped;
use self::apply::{Applied, apply, apply_and_compare};
pub(super) use self::lost::lost_run;
use self::watch::Watch;
use super::{resource_of, warn};
use crate::causes::{self, Kubectl};
use crate::console::stdout;
use crate::lifecycle::{Controller, view};
use crate::manifests::label;
use crate::{Address, logs, readiness};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The time for which a service must stay ready. A program that fails at once is ready for a moment.
const SETTLING_TIME: Duration = Duration::from_secs(1);
/// The restarts that a service gets outside a release. The fourth comes after about 70 s.
const RESTARTS_MAX: u32 = 4;
/// The time for which a published port may stay unavailable, or outside a release an image.
const PATIENCE: Duration = Duration::from_secs(30);

/// The time for which a container may run without opening its domain's port, unless the user has
/// chosen a time-out.
const PORT_PATIENCE: Duration = Duration::from_secs(120);

/// The settings of a rollout.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Options {
    pub(crate) timeout: Duration,
    /// Whether the user has chosen the time-out.
    #[serde(default)]
    pub(crate) is_timeout_given: bool,
    pub(super) port_patience: Duration,
    pub(super) restarts_max: u32,
    pub(crate) kubectl: Kubectl,
    /// Whether the pods of a failed service stay, so that the user can ask for their logs.
    pub(crate) keeps_failed_pods: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self::new(&Address::default(), None)
    }
}

impl Options {
    /// `timeout` is the user's `--wait-timeout`.
    pub(crate) fn new(address: &Address, timeout: Option<Duration>) -> Self {
        Self {
            timeout: timeout.unwrap_or(crate::DEFAULT_WAIT_TIMEOUT),
            is_timeout_given: timeout.is_some(),
            port_patience: timeout.unwrap_or(PORT_PATIENCE),
            restarts_max: RESTARTS_MAX,
            kubectl: Kubectl::of(address),
            keeps_failed_pods: true,
        }
    }

    /// Returns the settings of the return after a failure. Its pods stay if they fail.
    pub(super) fn for_return(&self) -> Self {
        Self { kubectl: self.kubectl.clone(), ..Self::default() }
    }
}

/// Creates the namespace and the claims, after checking that nothing is in the way.
pub(crate) async fn prepare(
    client: &Client,
    namespace: &Value,
    application: &Application,
    query: &Query,
) -> Result<()> {
    for (kind, name) in &application.external {
        let resource = resource_of(&json!({"apiVersion": "v1", "kind": kind}))?;
        ensure!(
            client.find(&resource, &Key::new(&query.namespace, name)).await?.is_some(),
            "the external {kind} {name} does not exist in the namespace {}",
            query.namespace
        );
    }
    let objects = application.services.iter().flat_map(|component| &component.objects);
    for object in objects.chain(application.claims.values()) {
        let existing = client.find(&resource_of(object)?, &object.key()).await?;
        ensure!(
            existing.is_none_or(|it| it.label(PROJECT_LABEL) == object.label(PROJECT_LABEL)),
            "{} in the namespace {} belongs to something else; choose another --namespace",
            label(object),
            query.namespace
        );
    }
    super::copies::check(client, application).await?;
    // A claim's spec cannot change, and a namespace may be somebody else's.
    for object in [namespace].into_iter().chain(application.claims.values()) {
        create_missing(client, object).await?;
    }
    Ok(())
}

/// Creates a namespace or a claim, unless it exists or the user may not see it.
pub(crate) async fn create_missing(client: &Client, object: &Value) -> Result<()> {
    let resource = resource_of(object)?;
    match client.find(&resource, &object.key()).await {
        Ok(Some(it)) if it.is_terminating() => {
            bail!("{} is still being deleted; try again when it is gone", label(object))
        }
        Ok(Some(_)) => Ok(()),
        Err(error) if error.code() == 403 => Ok(()),
        // After a failed read, the creation either works or reports the fault.
        Ok(None) | Err(_) => {
            let created = client.create(&resource, object).await;
            created.with_context(|| format!("cannot create {}", label(object)))?;
            Ok(writeln!(stdout(), "{} created", label(object))?)
        }
    }
}

/// The progress of a service whose objects are applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Applied,
    Started,
    Ready,
    /// Ready, and the rollout has changed nothing that could still fail.
    Settled,
    Completed,
    Failed,
}

impl Stage {
    /// Returns false while a service has only just become ready, and tracks since when it is.
    fn is_settled(self, ready_since: &mut Option<Instant>, now: Instant) -> bool {
        *ready_since = (self == Self::Ready).then(|| ready_since.unwrap_or(now));
        ready_since.is_none_or(|since| now - since >= SETTLING_TIME)
    }

    fn meets(self, condition: Condition) -> bool {
        self >= match condition {
            Condition::Started => Self::Started,
            Condition::Healthy => Self::Ready,
            Condition::Completed => Self::Completed,
        }
    }
}

/// The state of [`deploy`]. The maps are by the names of the services.
struct Rollout<'a> {
    client: &'a Client,
    application: &'a Application,
    query: &'a Query,
    options: &'a Options,
    guidance: &'a Guidance,
    watch: Watch<'a>,
    began: Instant,
    timeout: Duration,
    /// A service has none while it waits for its dependencies.
    stages: BTreeMap<&'a str, Stage>,
    ready_since: BTreeMap<&'a str, Option<Instant>>,
    /// The objects that are applied once a service's new pods are ready.
    withheld: BTreeMap<&'a str, Vec<&'a Value>>,
    /// The services whose objects and pods the rollout has left as they were.
    unchanged: BTreeSet<&'a str>,
    /// The services that are no longer waited for.
    finished: BTreeSet<&'a str>,
    /// The first failure to apply a service, if the others go on in spite of it.
    apply_error: Option<anyhow::Error>,
}

/// Applies services, and returns when all are ready or have completed.
pub(super) async fn deploy(
    client: &Client,
    application: &Application,
    query: &Query,
    options: &Options,
    guidance: &Guidance,
) -> Result<()> {
    let began = Instant::now();
    let timeout = guidance.timeout.unwrap_or(options.timeout);
    let mut narrator = causes::Narrator::new(options.kubectl.clone());
    let mut rollout = Rollout {
        client,
        application,
        query,
        options,
        guidance,
        watch: Watch::new(application, options, guidance),
        began,
        timeout,
        stages: BTreeMap::new(),
        ready_since: BTreeMap::new(),
        withheld: BTreeMap::new(),
        unchanged: BTreeSet::new(),
        finished: BTreeSet::new(),
        apply_error: None,
    };

    while let Some(awaited) = rollout.advance().await? {
        if began.elapsed() > timeout {
            let cause = explain(client, awaited, query, options).await;
            bail!("{} is not ready after {} s{cause}", awaited.name, timeout.as_secs());
        }
        if narrator.is_due() {
            let unready = rollout.unready_controllers().await;
            narrator.narrate(client, &Vec::from_iter(&unready)).await;
        }
        tokio::time::sleep((began.elapsed() / 20).clamp(POLL_INTERVAL, SETTLING_TIME / 2)).await;
    }
    rollout.apply_error.map_or(Ok(()), Err)
}

impl<'a> Rollout<'a> {
    /// Takes one step for each service, and returns the first that is still waited for.
    async fn advance(&mut self) -> Result<Option<&'a Component>> {
        let pods = self.client.list(&Resource::PODS, self.query).await?;
        let mut awaited = None;
        for component in &self.application.services {
            let name = component.name.as_str();
            if self.finished.contains(name) {
                continue;
            }

            if !self.stages.contains_key(name) {
                self.apply_if_due(component).await?;
                // `pods` is older than any change.
                if !self.unchanged.contains(name) {
                    awaited.get_or_insert(component);
                    continue;
                }
            }
            if self.follow(component, &pods).await? {
                self.finished.insert(name);
            } else {
                awaited.get_or_insert(component);
            }
        }
        Ok(awaited)
    }

    /// Applies a service if its dependencies meet their conditions.
    async fn apply_if_due(&mut self, component: &'a Component) -> Result<()> {
        let name = component.name.as_str();
        if self.guidance.finished.contains(name) {
            self.stages.insert(name, Stage::Completed);
            self.finished.insert(name);
            return Ok(());
        }
        let is_met = |it: &Dependency| {
            self.stages.get(it.service.as_str()).is_some_and(|stage| stage.meets(it.condition))
        };
        if !component.dependencies.iter().all(is_met) {
            return Ok(());
        }

        match apply(self.client, component, self.query).await {
            Ok(Applied { withheld, is_unchanged }) => {
                self.withheld.insert(name, withheld);
                if is_unchanged || is_scheduled(component) {
                    self.unchanged.insert(name);
                }
                self.stages.insert(name, Stage::Applied);
            }
            Err(error) if self.guidance.outlasts_failures => {
                self.apply_error.get_or_insert(error);
                self.stages.insert(name, Stage::Failed);
                self.finished.insert(name);
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Updates the stage of an applied service, and returns whether the wait for it has ended.
    async fn follow(&mut self, component: &'a Component, pods: &[Value]) -> Result<bool> {
        let name = component.name.as_str();
        // The verdict comes later. Waiting here would let it hold up the repair of the others.
        let is_needed =
            dependents(self.application, component).any(|it| it.condition != Condition::Started);
        if self.guidance.broken.contains(name) && !is_needed {
            self.apply_withheld(name).await?;
            self.stages.insert(name, Stage::Started);
            return Ok(true);
        }

        let is_unchanged = self.unchanged.contains(name);
        let mut stage = self.watch.stage(self.client, component, pods, is_unchanged).await?;
        if self.stages.insert(name, stage) != Some(stage) {
            tracing::debug!(service = name, ?stage, "a service has reached a stage");
        }
        let is_outlasted = stage == Stage::Failed && self.guidance.outlasts_failures;
        if matches!(stage, Stage::Ready | Stage::Settled | Stage::Completed) || is_outlasted {
            self.apply_withheld(name).await?;
        }
        // A changed route needs time to reach the proxies, which the verification then asks.
        if stage == Stage::Settled && !self.unchanged.contains(name) {
            stage = Stage::Ready;
        }

        let is_settled =
            stage.is_settled(self.ready_since.entry(name).or_default(), Instant::now());
        if stage == Stage::Failed {
            self.report_failure(component).await?;
            return Ok(true);
        }
        let has_arrived = stage.meets(goal(self.application, component)) && is_settled;
        if has_arrived {
            writeln!(stdout(), "{name} {}", describe_success(component, stage))?;
        }
        Ok(has_arrived)
    }

    async fn apply_withheld(&mut self, name: &str) -> Result<()> {
        for object in self.withheld.remove(name).unwrap_or_default() {
            if apply_and_compare(self.client, object).await? {
                self.unchanged.remove(name);
            }
        }
        Ok(())
    }

    /// Fails with the cause of a service's failure, or only warns if the others can go on.
    async fn report_failure(&self, component: &Component) -> Result<()> {
        let name = component.name.as_str();
        let cause = explain(self.client, component, self.query, self.options).await;
        let brief = self.brief_cause(component).await;
        let message = match self.began.elapsed() > self.timeout {
            true => format!("{name} is not ready after {} s{cause}", self.timeout.as_secs()),
            false => format!("{name} failed{brief}{cause}"),
        };

        let is_optional = self.guidance.policies.get(name).is_some_and(|it| it.is_optional);
        // Its dependents may start without it, and the verification then judges it.
        let blocks_nobody =
            Dependency::are_optional(dependents(self.application, component).cloned());
        ensure!(self.guidance.outlasts_failures || is_optional || blocks_nobody, "{message}");
        warn(message);
        Ok(())
    }

    /// Returns the end of a failure's first line, which is all that the release's record keeps.
    async fn brief_cause(&self, component: &Component) -> String {
        // Without the cause, the failure is still worth reporting.
        let Some(object) = current(self.client, component).await else { return String::new() };
        let pods = self.client.list(&Resource::PODS, self.query).await.unwrap_or_default();

        let loss = lost_run(self.client, &object, &pods).await.unwrap_or_default();
        let mut own = pods.iter().filter(|pod| is_current(pod, &object));
        let problem = loss.or_else(|| own.find_map(pod_problem));
        problem.map(|problem| format!(": {problem}")).unwrap_or_default()
    }

    /// Returns the controllers of the services that are applied, and still waited for.
    async fn unready_controllers(&self) -> Vec<Value> {
        let mut unready = Vec::new();
        for component in &self.application.services {
            let name = component.name.as_str();
            if self.stages.contains_key(name) && !self.finished.contains(name) {
                unready.extend(current(self.client, component).await);
            }
        }
        unready
    }
}

fn describe_success(component: &Component, stage: Stage) -> &'static str {
    match stage {
        Stage::Completed => "has completed",
        _ if is_scheduled(component) => "is scheduled",
        _ if view::<Controller>(controller(component)).spec.replicas == Some(0) => {
            "has no replicas"
        }
        _ => "is ready",
    }
}

fn dependents<'a>(
    application: &'a Application,
    component: &'a Component,
) -> impl Iterator<Item = &'a Dependency> {
    let all = application.services.iter().flat_map(|other| &other.dependencies);
    all.filter(|dependency| dependency.service == component.name)
}

/// Returns the `depends_on` condition at which the wait for a service ends.
fn goal(application: &Application, component: &Component) -> Condition {
    let is_awaited =
        dependents(application, component).any(|it| it.condition == Condition::Completed);
    if is_awaited && controller(component)["kind"] == "Job" {
        Condition::Completed
    } else {
        Condition::Healthy
    }
}

pub(crate) fn controller(component: &Component) -> &Value {
    component.objects.last().unwrap_or(&Value::Null)
}

/// Returns the part of a controller that has its pod template.
pub(super) fn pod_owner(controller: &Value) -> &Value {
    controller.pointer("/spec/jobTemplate").unwrap_or(controller)
}

pub(crate) fn is_scheduled(component: &Component) -> bool {
    controller(component)["kind"] == "CronJob"
}

/// Returns the exit code of a pod that runs once, if it has ended.
pub(super) fn final_exit_code(pod: &Value) -> Option<i64> {
    pod.annotation(RUN_ONCE)?;
    pod["status"]["containerStatuses"][0]["state"]["terminated"]["exitCode"].as_i64()
}

/// Returns whether a pod was made from a controller's present template.
pub(super) fn is_current(pod: &Value, controller: &Value) -> bool {
    let template = &controller["spec"]["template"];
    let is_own = match controller["kind"].text() {
        "Job" => pod.controller().is_some_and(|owner| owner["uid"] == controller.uid()),
        _ => pod.label(WORKLOAD_LABEL) == controller.label(WORKLOAD_LABEL),
    };
    let is_same = |field: &str| pod["spec"][field] == template["spec"][field];
    let in_container = |field: &&str| {
        pod["spec"]["containers"][0][field] == template["spec"]["containers"][0][field]
    };
    let fields =
        ["image", "command", "args", "env", "resources", "securityContext", "volumeMounts"];
    let port = "/spec/containers/0/startupProbe/tcpSocket/port";
    let is_own = is_own && pod.pointer(port) == template.pointer(port);
    is_own && !pod.is_terminating() && is_same("volumes") && fields.iter().all(in_container)
}

/// Returns the port of a pod's domain if its container runs and has not opened it, and for how long.
fn closed_port(pod: &Value) -> Option<(i64, Duration)> {
    let port = pod["spec"]["containers"][0]["startupProbe"]["tcpSocket"]["port"].as_i64()?;
    let status = &pod["status"]["containerStatuses"][0];
    let started = status["state"]["running"]["startedAt"].seconds()?;
    let seconds = isopod_base::times::Timestamp::now().seconds().saturating_sub(started).max(0);
    (status["started"] != true).then(|| (port, Duration::from_secs(seconds.unsigned_abs())))
}

/// Describes a pod's problem in a few words. Unlike a finding, they never quote the container's
/// output, which may hold secrets.
fn pod_problem(pod: &Value) -> Option<String> {
    if pod.is_condition_true("Ready") {
        return None;
    }

    let status = &pod["status"]["containerStatuses"][0];
    let runs = [&status["state"]["terminated"], &status["lastState"]["terminated"]];
    if let Some(run) = runs.into_iter().find(|run| run.is_object()) {
        return Some(match run["reason"].text() {
            "OOMKilled" => "its container ran out of memory".to_owned(),
            _ => format!("its container exited with code {}", run["exitCode"].int()),
        });
    }
    if let Some(reason) = status["state"]["waiting"]["reason"].as_str() {
        return Some(format!("its container cannot start ({})", sanitize(reason)));
    }
    if let Some((port, _)) = closed_port(pod) {
        return Some(format!("its port {port} is closed"));
    }
    status["state"]["running"].is_object().then(|| "its container is not ready".to_owned())
}

/// Returns a service's controller for a diagnosis, which does without one that cannot be read.
async fn current(client: &Client, component: &Component) -> Option<Value> {
    let applied = controller(component);
    client.get(&resource_of(applied).ok()?, &applied.key()).await.ok()
}

/// Returns the lines of `isopod explain` for a service, each after a line break.
pub(super) async fn explain(
    client: &Client,
    component: &Component,
    query: &Query,
    options: &Options,
) -> String {
    let kubectl = &options.kubectl;
    let applied = controller(component);
    let snapshot = causes::snapshot(client, &query.namespace).await;
    let findings = current(client, component).await.map(|object| snapshot.diagnose(&object));
    // The pods of a release that is withdrawn are gone before the user can ask for their logs.
    let keeps_logs = options.keeps_failed_pods || applied["kind"] == "Job";
    let describe = |finding: &Finding| match keeps_logs || !finding.advice.contains(" logs ") {
        true => kubectl.describe(finding),
        false => format!("\n  {}: {}", finding.object, sanitize(&finding.problem)),
    };
    let mut text = String::from_iter(findings.iter().flatten().map(describe));
    let exits_cleanly = |pod: &Value| {
        pod.label(WORKLOAD_LABEL) == Some(&component.object_name)
            && pod["status"]["containerStatuses"][0]["lastState"]["terminated"]["exitCode"] == 0
    };
    if snapshot.0.iter().any(exits_cleanly) {
        text += "\n  If the service is meant to end, give it `restart: \"no\"`.";
    }

    let is_unready = |pod: &&Value| {
        pod["kind"] == "Pod"
            && pod.label(WORKLOAD_LABEL) == Some(&component.object_name)
            && !pod.is_terminating()
            && !pod.is_condition_true("Ready")
    };
    let newest = |pod: &&Value| pod["metadata"]["creationTimestamp"].seconds();
    let unready = snapshot.0.iter().filter(is_unready).max_by_key(newest);
    if let Some(pod) = unready {
        log_unready(component, pod);
    }
    if let Some((port, _)) = unready.and_then(closed_port) {
        text += &format!(
            "\n  Nothing accepts connections on port {port}, which is its x-isopod.port. It must \
             listen there, and not only on 127.0.0.1. If it needs longer, add --wait-timeout."
        );
    }
    if let Some(pod) = unready
        && let Some(output) = logs::last_lines(client, &pod.key()).await
    {
        text += "\n  Its last output:";
        text.extend(output.lines().map(|line| format!("\n    {}", sanitize(line))));
    }
    if keeps_logs {
        write!(text, "\n  Its log: {kubectl} logs -n {} {}", query.namespace, label(applied)).ok();
    }
    crate::conceal::conceal_text(client, &query.namespace, text).await
}

/// Logs the state of a pod that holds a release up. Its findings may quote its output, so they go
/// only to the user.
fn log_unready(component: &Component, pod: &Value) {
    let status = &pod["status"]["containerStatuses"][0];
    let ended = [&status["state"], &status["lastState"]].map(|state| &state["terminated"]);
    tracing::warn!(
        service = component.name,
        pod = %format_args!("{}/{}", pod.namespace(), pod.name()),
        node = pod["spec"]["nodeName"].as_str().unwrap_or("none: it is not scheduled"),
        waiting = status["state"]["waiting"]["reason"].as_str(),
        exit_code = ended.iter().find_map(|run| run["exitCode"].as_i64()),
        restarts = status["restartCount"].as_i64(),
        closed_port = closed_port(pod).map(|(port, _)| port),
        "a pod is not ready"
    );
}

/// Waits until the services' published ports are open.
pub(super) async fn await_published_ports(
    client: &Client,
    application: &Application,
) -> Result<()> {
    for service in application.services.iter().flat_map(published) {
        await_ports(client, service).await?;
    }
    Ok(())
}

fn published(component: &Component) -> impl Iterator<Item = &Value> {
    component.objects.iter().filter(|it| it["spec"]["type"].is_string())
}

/// Returns a table of the domains and the published ports.
pub(super) async fn addresses(
    client: &Client,
    application: &Application,
    query: &Query,
) -> Result<String> {
    // A user who may not list nodes still gets the other addresses.
    let nodes = client.list(&Resource::NODES, &Query::default()).await.unwrap_or_default();
    let node = nodes.first().map_or("NODE", |it| it["status"]["addresses"][0]["address"].text());
    let pods = client.list(&Resource::PODS, query).await?;
    let mut lines = String::new();
    for component in &application.services {
        let mut addresses = Vec::new();
        for ingress in component.objects.iter().filter(|it| it["kind"] == "Ingress") {
            addresses.extend(readiness::urls(ingress, node));
            warn_about_entrance(client, ingress).await;
        }
        for service in published(component) {
            let current = client.get(&Resource::SERVICES, &service.key()).await?;
            addresses.extend(readiness::urls(&current, node));
        }
        for pod in pods.iter().filter(|pod| {
            pod.label(WORKLOAD_LABEL) == Some(&component.object_name) && !pod.is_terminating()
        }) {
            addresses.extend(pod["spec"]["containers"][0]["ports"].items().iter().map(|port| {
                let host = port["hostIP"].as_str().unwrap_or(pod["status"]["hostIP"].text());
                let (number, suffix) = (&port["hostPort"], readiness::protocol_suffix(port));
                format!("{host}:{number}{suffix} (on node {})", pod["spec"]["nodeName"].text())
            }));
        }
        addresses.iter().try_for_each(|it| writeln!(lines, "  {}\t{it}", component.name))?;
    }
    Ok(align(&lines))
}

/// Warns if an Ingress's URLs will not work, because a node lacks a port or a host its certificate.
async fn warn_about_entrance(client: &Client, applied: &Value) {
    let Ok(ingress) = client.get(&Resource::INGRESSES, &applied.key()).await else { return };
    let snapshot = causes::snapshot(client, ingress.namespace()).await;
    for Finding { object, problem, advice } in snapshot.diagnose_entrance(&ingress) {
        warn(format!("{object}: {problem}. {advice}"));
    }
}

/// Waits until a Service's load balancer has an address, or has had the time to get one.
async fn await_ports(client: &Client, service: &Value) -> Result<()> {
    let began = Instant::now();
    loop {
        let current = client.get(&Resource::SERVICES, &service.key()).await?;
        let has_address = !current["status"]["loadBalancer"]["ingress"].items().is_empty();
        if has_address || current["spec"]["type"] != "LoadBalancer" {
            return Ok(());
        }
        let about = format!("involvedObject.uid={},reason=SyncLoadBalancerFailed", current.uid());
        let query = Query { fields: about, ..Query::in_namespace(service.namespace()) };
        // Without the events, the wait ends with a warning in place of their message.
        let events = client.list(&Resource::EVENTS, &query).await.unwrap_or_default();
        // An event may be left from an earlier attempt, which the add-on repeats.
        if let Some(event) = events.last().filter(|_| began.elapsed() > PATIENCE / 10) {
            bail!("{}: {}", label(service), sanitize(event["message"].text()));
        }
        if began.elapsed() > PATIENCE {
            warn(format!(
                "{} has no address yet: the cluster may lack a load balancer",
                label(service)
            ));
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pods_problem_quotes_no_output() {
        let crash = json!({"terminated": {"exitCode": 1, "message": "password=secret"}});
        let waiting = |reason: &str| json!({"waiting": {"reason": reason}});
        for (status, expected) in [
            (
                json!({"state": waiting("CrashLoopBackOff"), "lastState": crash}),
                Some("its container exited with code 1"),
            ),
            (
                json!({"state": waiting("ErrImagePull")}),
                Some("its container cannot start (ErrImagePull)"),
            ),
            (json!({"state": {"running": {}}}), Some("its container is not ready")),
            (json!({}), None),
        ] {
            let pod = json!({"status": {"containerStatuses": [status]}});
            assert_eq!(pod_problem(&pod).as_deref(), expected, "{pod}");
        }
    }

    #[test]
    fn readiness_counts_only_without_interruption() {
        let (start, mut since) = (Instant::now(), None);
        for (stage, steps, expected) in [
            (Stage::Ready, 0, false),
            (Stage::Applied, 1, true),
            (Stage::Ready, 2, false),
            (Stage::Ready, 3, false),
            (Stage::Ready, 4, true),
        ] {
            let now = start + SETTLING_TIME / 2 * steps;
            assert_eq!(stage.is_settled(&mut since, now), expected, "step {steps}");
        }
    }
}
