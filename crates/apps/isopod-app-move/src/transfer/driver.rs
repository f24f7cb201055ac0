//! Carries out transfers inside a server: it observes, asks the protocol, and acts.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::Method;
use isopod_kube_client::{Client, Config, Informer, Key, Patch, Query, Resource};
use isopod_kube_operations::objects;
use isopod_kube_operations::relocation::{ScheduledRuns, evict, is_up, only};
use isopod_kube_operations::routes::{MEMBERS, PREFIX};
use isopod_kube_operations::status::Members;
use isopod_kube_planner::SELECTED_NODE;
use isopod_kube_types::core::{
    Node, NodeSelector, NodeSelectorOperator, NodeSelectorRequirement, NodeSelectorTerm,
    PersistentVolume, PersistentVolumeClaim, PodPhase, VolumeNodeAffinity,
};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::meta::{DeleteOptions, ObjectMeta};
use isopod_kube_types::{Json, Meta};
use isopod_kube_volumes::old_copy;
use isopod_kube_volumes::provisioned::DATA;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::copies;
use super::paths::{self, Fence, ProjectPaths};
use super::plan::{HOSTNAME_LABEL, VOLUME_NODE};
use super::protocol::{self, Abort, Action, Binding, NodeState, Observation, Side};
use super::record::{Transfer, Volume};
use super::{Error, Result};
use crate::mirror::Pass;
use crate::mover::{self, Progress, RETRY_DELAY, Sides, Step};
use crate::{Kind, Phase};

/// The annotation of a volume object, with the ID of the transfer that has created it.
const CREATED_BY: &str = "isopod.io/transfer";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time for which a step that can be undone is tried again, as while the source restarts.
const PATIENCE: Duration = Duration::from_secs(60);
/// The time for which a drain waits for a scheduled run that has begun during the copy.
const RUN_PATIENCE: Duration = Duration::from_secs(600);

/// A server's settings.
pub struct Options {
    /// Its node's name.
    pub name: String,
    /// The directory of its local volumes.
    pub storage: PathBuf,
    /// Returns the current credentials for the other servers.
    pub access: Box<dyn Fn() -> Config + Send + Sync>,
}

/// The knowledge of compose projects that a transfer of their directories needs.
pub trait Projects {
    /// Waits for a release that is under way, and reports whether the project is still as planned.
    fn is_current(&self, paths: &ProjectPaths) -> impl Future<Output = anyhow::Result<bool>>;

    /// Returns the reason why one of the directories must not get its path on this machine.
    fn obstacle(
        &self,
        paths: &ProjectPaths,
        path: &Path,
    ) -> impl Future<Output = anyhow::Result<Option<String>>>;

    /// Ties the services that mount the directories to another node, also in the kept releases.
    fn tie(&self, paths: &ProjectPaths, hostname: &str)
    -> impl Future<Output = anyhow::Result<()>>;
}

struct Driver<P> {
    projects: P,
    client: Client,
    options: Options,
    session: Option<Session>,
    failing: Option<Failing>,
    stopping: Option<Stopping>,
    /// The time since which the target's server has not answered.
    target_lost: Option<Instant>,
    /// The ID of the drain that this server has seen under way as its source.
    draining: Option<String>,
}

/// The session under which the source remembers what it has sent for a transfer.
struct Session {
    transfer_id: String,
    id: String,
}

/// A phase whose steps keep failing.
struct Failing {
    transfer_id: String,
    phase: Phase,
    since: Instant,
}

/// The eviction of the pods of one [`DEPENDENCY_DEPTH`].
struct Stopping {
    transfer_id: String,
    depth: u32,
    since: Instant,
}

/// The objects behind an [`Observation`].
#[derive(Default)]
struct Objects {
    members: Members,
    source: Option<Node>,
    target: Option<Node>,
    /// Whether the target has no server, though its Node is ready.
    is_target_lost: bool,
    volumes: Vec<Option<PersistentVolume>>,
    pods: Vec<Pod>,
}

/// On a pod: the length of the chain of services that it depends on. A drain stops the deepest pods
/// first, so that an application does not answer without its database.
pub const DEPENDENCY_DEPTH: &str = "isopod.io/dependency-depth";

/// Takes this server's part in every transfer.
pub async fn run(client: Client, options: Options, projects: impl Projects) -> Infallible {
    let secrets = Informer::start(&client, &Resource::SECRETS, Query::named(&Transfer::key()));
    let changed = Arc::new(Notify::new());
    let notifier = Arc::clone(&changed);
    secrets.on_change(move |_| notifier.notify_one());

    let mut driver = Driver {
        projects,
        client,
        options,
        session: None,
        failing: None,
        stopping: None,
        target_lost: None,
        draining: None,
    };
    loop {
        changed.notified().await;
        loop {
            match Box::pin(driver.step()).await {
                Ok(Some(pause)) => drop(timeout(pause, changed.notified()).await),
                Ok(None) => break,
                Err(error) => {
                    tracing::warn!("cannot go on with a transfer of volumes: {error:#}");
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }
}

/// The two nodes for one action. Any server may take the next, so each reads the record again.
struct Turn<'a, P> {
    driver: &'a mut Driver<P>,
    transfer: Transfer,
    objects: Objects,
    action: Action,
}

impl<P: Projects> Sides for Turn<'_, P> {
    fn kind(&self) -> Kind {
        self.transfer.kind
    }

    fn subject(&self) -> &str {
        &self.transfer.source
    }

    fn progress(&mut self) -> &mut Progress {
        &mut self.transfer.progress
    }

    async fn step(&mut self, phase: Phase) -> anyhow::Result<Step> {
        let action = self.action;
        tracing::debug!(source = self.transfer.source, ?phase, ?action, "transferring volumes");
        self.driver.act(action, &mut self.transfer, &self.objects).await?;
        self.driver.failing = None;

        Ok(match action {
            _ if action.completes_phase() => Step::Complete,
            Action::EvictPods => Step::Partial(POLL_INTERVAL),
            _ => Step::Partial(Duration::ZERO),
        })
    }

    fn tries_again(&mut self, error: &anyhow::Error) -> bool {
        let Transfer { id, progress, .. } = &self.transfer;
        let failing = &mut self.driver.failing;
        failing.take_if(|it| it.transfer_id != *id || it.phase != progress.phase);
        let first =
            Failing { transfer_id: id.clone(), phase: progress.phase, since: Instant::now() };
        let since = failing.get_or_insert(first).since;

        let is_permanent = error.downcast_ref().is_some_and(Error::is_permanent);
        !is_permanent && since.elapsed() <= PATIENCE
    }

    async fn save(&mut self) -> anyhow::Result<()> {
        Ok(self.transfer.save(&self.driver.client).await?)
    }
}

impl<P: Projects> Driver<P> {
    /// Takes one step. Returns the pause before the next, unless the transfer has ended.
    async fn step(&mut self) -> anyhow::Result<Option<Duration>> {
        let Some(mut transfer) = Transfer::read(&self.client).await? else { return Ok(None) };
        let is_given = matches!(transfer.progress.phase, Phase::Attaching | Phase::Done);
        if is_given && transfer.target == self.options.name {
            copies::mark_given(&transfer.volumes)?;
            let notes = paths::mark_given(&transfer)?;
            transfer.progress.notes.extend(notes);
        }
        if transfer.kind == Kind::Drain && transfer.source == self.options.name {
            // A full disk must not keep this server from standing in for the target.
            if let Err(error) = self.mark_old_copies(&transfer, is_given) {
                tracing::warn!("an old copy is not marked: {}", isopod_base::chain(&error));
            }
        }
        if transfer.progress.phase.is_final() {
            // The others may have given up on this server while it was setting the taint.
            if transfer.progress.phase == Phase::Failed && transfer.target == self.options.name {
                paths::set_fence(&self.client, &transfer, Fence::Lifted).await?;
            }
            return Ok(None);
        }

        let objects = self.observe(&transfer).await?;
        // A volume object that a later phase has created must not be taken for an old one.
        if Transfer::read(&self.client).await?.is_none_or(|now| now.revision != transfer.revision) {
            return Ok(Some(Duration::ZERO));
        }

        let action = protocol::next(&objects.summary(&transfer, &self.options.name));
        if action == Action::Wait {
            return Ok(Some(RETRY_DELAY));
        }
        mover::advance(&mut Turn { driver: self, transfer, objects, action }).await.map(Some)
    }

    /// Marks the source's directories once the target has their data. The record of a drain that had ended
    /// before this process began marks nothing: the data may have returned since.
    fn mark_old_copies(&mut self, transfer: &Transfer, is_given: bool) -> Result<()> {
        if !transfer.progress.phase.is_final() {
            self.draining = Some(transfer.id.clone());
        }
        if is_given && self.draining.as_ref() == Some(&transfer.id) {
            let volumes = transfer.volumes.iter().map(|it| Path::new(it.source_path()));
            let copied = transfer.directories().filter(|it| it.copy.is_some());
            volumes.chain(copied.map(|it| it.path.as_path())).try_for_each(old_copy::mark)?;
        }
        if transfer.progress.phase.is_final() {
            self.draining = None;
        }
        Ok(())
    }

    /// Returns whether the target's server has been silent for long. Its agent outlives it, and keeps
    /// the Node ready.
    async fn has_lost_server(&mut self, target: &str) -> Result<bool> {
        let servers = Members::fetch(&self.client).await?.servers;
        let answers = servers.iter().any(|server| server.name == target && server.healthy);
        self.target_lost = (!answers).then(|| self.target_lost.unwrap_or_else(Instant::now));
        Ok(self.target_lost.is_some_and(|since| since.elapsed() > PATIENCE))
    }

    async fn observe(&mut self, transfer: &Transfer) -> Result<Objects> {
        let key = Key::new("", &transfer.target);
        let target: Option<Node> = objects::find(&self.client, &key).await?;
        let mut is_target_lost = false;
        if transfer.target != self.options.name && target.as_ref().is_some_and(is_up) {
            is_target_lost = self.has_lost_server(&transfer.target).await?;
            if !is_target_lost {
                return Ok(Objects { target, ..Objects::default() });
            }
        }
        let client = &self.client;

        // Asking for the members probes them, which takes seconds while one is down.
        let needs_members = match transfer.kind {
            Kind::Drain | Kind::Move => {
                matches!(
                    transfer.progress.phase,
                    Phase::Preparing | Phase::Copying | Phase::Finishing
                )
            }
            // Only the members tell whether a server without a node is up.
            Kind::Replace => transfer.progress.phase == Phase::Stopping || target.is_none(),
        };
        let members =
            if needs_members { Members::fetch(client).await? } else { Members::default() };
        let source = objects::find(client, &Key::new("", &transfer.source)).await?;

        let mut volumes = Vec::new();
        for volume in &transfer.volumes {
            volumes.push(objects::find(client, &volume.object.key()).await?);
        }

        let on_source = Query::with_fields(format!("spec.nodeName={}", transfer.source));
        let mut pods: Vec<Pod> = objects::list(client, &on_source).await?;
        pods.retain(|pod| transfer.kind == Kind::Replace || transfer.is_used_by(pod));
        Ok(Objects { members, source, target, is_target_lost, volumes, pods })
    }

    async fn act(
        &mut self,
        action: Action,
        transfer: &mut Transfer,
        seen: &Objects,
    ) -> anyhow::Result<()> {
        let client = &self.client;
        match action {
            Action::Wait => {}
            Action::Advance => self.switch_paths(transfer, seen).await?,
            Action::Abort(reason) => anyhow::bail!(Error::Refused(match reason {
                Abort::TargetIsDown => format!("{} is down", transfer.target),
                Abort::SourceIsDown => format!("{} is down", transfer.source),
                Abort::SourceIsBack => format!("{} has come back", transfer.source),
            })),
            Action::Prepare => self.prepare(transfer, seen).await?,
            Action::Copy => {
                if transfer.kind == Kind::Replace {
                    copies::restore(&transfer.volumes).await?;
                    paths::restore(transfer).await?;
                } else {
                    self.pull(transfer, seen, Pass::Live).await?;
                }
                refresh(&self.client, &mut transfer.volumes).await?;
            }
            Action::Finish => self.pull(transfer, seen, Pass::Final).await?,
            Action::Discard => {
                copies::discard(&transfer.volumes).await?;
                paths::discard(transfer).await?;
            }
            Action::Detach(index) => {
                if let Some(volume) = &seen.volumes[index] {
                    detach(client, volume).await?;
                }
            }
            Action::Attach(index, side) => {
                attach(client, transfer, &transfer.volumes[index], side, seen.target.as_ref())
                    .await?;
            }
            Action::EvictPods => self.stop_pods(transfer, &seen.pods).await?,
            Action::RemoveMember => {
                let path = format!("{PREFIX}{MEMBERS}/{}", isopod_http::encode(&transfer.source));
                client.send(Method::DELETE, &path, &Value::Null).await?;
            }
            Action::DeleteNode => {
                let Some(node) = &seen.source else { return Ok(()) };
                let options = only(node).to_json();
                unless_gone(client.delete(&Resource::NODES, &node.key(), &options).await)?;
            }
            Action::DeletePods => delete_all(client, &seen.pods).await?,
        }
        Ok(())
    }

    async fn prepare(&self, transfer: &mut Transfer, seen: &Objects) -> anyhow::Result<()> {
        let source = (transfer.kind == Kind::Drain).then(|| self.source_client(transfer, seen));
        let source = source.transpose()?;

        paths::prepare(source.as_ref(), transfer).await?;
        for project in &transfer.paths {
            let changed =
                format!("{} has changed since the plan; run the command again", project.project);
            anyhow::ensure!(self.projects.is_current(project).await?, Error::Refused(changed));
            for directory in project.directories.iter().filter(|it| it.copy.is_some()) {
                if let Some(reason) = self.projects.obstacle(project, &directory.path).await? {
                    let (path, target) = (directory.path.display(), &transfer.target);
                    anyhow::bail!(Error::Refused(format!("{target} cannot take {path}: {reason}")));
                }
            }
        }
        Ok(copies::prepare(&self.options.storage, source.as_ref(), transfer).await?)
    }

    /// Does for the projects' directories what the phase has done for the volumes.
    async fn switch_paths(&self, transfer: &Transfer, seen: &Objects) -> anyhow::Result<()> {
        let fence = match transfer.progress.phase {
            Phase::Detaching => Fence::Taint,
            Phase::Returning => Fence::Lifted,
            Phase::Attaching => {
                let hostname = seen.target.as_ref().and_then(|node| node.label(HOSTNAME_LABEL));
                for project in &transfer.paths {
                    self.projects.tie(project, hostname.unwrap_or(&transfer.target)).await?;
                }
                Fence::Cordon
            }
            _ => return Ok(()),
        };
        paths::set_fence(&self.client, transfer, fence).await
    }

    /// Evicts pods, and gives up if one outlasts its grace period by far. All volumes are detached
    /// meanwhile, so one such pod would keep every application of the node down.
    async fn stop_pods(&mut self, transfer: &Transfer, pods: &[Pod]) -> Result<()> {
        let run = scheduled_run(&self.client, pods).await?;
        // A run comes before all others, which it may need. No new one can mount the volumes.
        let (depth, pods) = if run.is_some() { (u32::MAX, Vec::new()) } else { deepest(pods) };
        self.stopping.take_if(|it| it.transfer_id != transfer.id || it.depth > depth);
        let first = Stopping { transfer_id: transfer.id.clone(), depth, since: Instant::now() };
        let since = self.stopping.get_or_insert(first).since;
        if let Some(run) = run.filter(|_| since.elapsed() > RUN_PATIENCE) {
            return Err(Error::Refused(format!("the scheduled run {run} has not ended")));
        }

        let periods = pods.iter().filter_map(|pod| pod.metadata.deletion_grace_period_seconds);
        let grace = Duration::from_secs(periods.max().unwrap_or(0).unsigned_abs());
        if let Some(pod) = pods.first().filter(|_| since.elapsed() > grace + PATIENCE * 2) {
            let (pod, node) = (pod.key(), &transfer.source);
            return Err(Error::Refused(format!(
                "the pod {pod} does not end, or comes back to {node}"
            )));
        }
        evict_all(&self.client, &pods).await
    }

    async fn pull(
        &mut self,
        transfer: &Transfer,
        seen: &Objects,
        pass: Pass,
    ) -> anyhow::Result<()> {
        let source = self.source_client(transfer, seen)?;
        // Only a success puts the session back, since a failure invalidates the source's baselines.
        let earlier = self.session.take().filter(|it| it.transfer_id == transfer.id);
        let session = earlier.map_or_else(isopod_base::id::full, |it| it.id);

        copies::pull(&source, &session, &transfer.volumes, pass).await?;
        paths::pull(&source, &session, transfer, pass).await?;
        self.session = Some(Session { transfer_id: transfer.id.clone(), id: session });
        Ok(())
    }

    /// Returns a client that talks to the source's server, and never fails over to another.
    fn source_client(&self, transfer: &Transfer, seen: &Objects) -> Result<Client> {
        let name = &transfer.source;
        let server = seen.members.servers.iter().find(|server| server.name == *name);
        let server = server.ok_or_else(|| Error::Refused(format!("{name} is no server")))?;
        let config = Config { server: server.address.clone(), ..(self.options.access)() };
        Ok(Client::new(&config, "isopod-transfer")?)
    }
}

impl Objects {
    fn summary(&self, transfer: &Transfer, own_name: &str) -> Observation {
        let state = |node: &Option<Node>| match node {
            Some(node) if is_up(node) => NodeState::Ready,
            Some(_) => NodeState::Down,
            None => NodeState::Deleted,
        };
        let binding = |volume: &Option<PersistentVolume>| match volume {
            Some(it) if it.annotation(CREATED_BY) == Some(&transfer.id) => Binding::New,
            Some(_) => Binding::Old,
            None => Binding::Absent,
        };

        let has_data = !transfer.volumes.is_empty() || transfer.directories().next().is_some();
        let is_target_healthy =
            self.members.servers.iter().any(|it| it.name == transfer.target && it.healthy);
        let target = match self.target {
            _ if self.is_target_lost => NodeState::Down,
            // A server without a node can drive a transfer that has no data.
            None if is_target_healthy && !has_data => NodeState::Ready,
            _ => state(&self.target),
        };

        Observation {
            kind: transfer.kind,
            phase: transfer.progress.phase,
            is_target: transfer.target == own_name,
            target,
            source: state(&self.source),
            source_is_member: self.members.servers.iter().any(|it| it.name == transfer.source),
            bindings: self.volumes.iter().map(binding).collect(),
            // A finalizer can keep the pod of a lost node for ever.
            has_pods: self.pods.iter().any(|pod| transfer.kind == Kind::Drain || !is_deleted(pod)),
        }
    }
}

/// Takes over what has changed in the volume objects during the copy, such as a reclaim policy.
async fn refresh(client: &Client, volumes: &mut [Volume]) -> Result<()> {
    for volume in volumes {
        let old = &volume.object;
        let is_same = |now: &PersistentVolume| {
            now.uid() == old.uid()
                && now.status.phase == old.status.phase
                && !now.is_terminating()
                && now.spec.capacity == old.spec.capacity
        };
        let now = objects::find(client, &old.key()).await?.filter(is_same);
        let changed =
            || Error::Refused(format!("the claim {} has changed meanwhile", volume.claim()));
        volume.object = now.ok_or_else(changed)?;
    }
    Ok(())
}

/// Deletes a volume's object, and not its data: the provisioner deletes only released volumes.
async fn detach(client: &Client, volume: &PersistentVolume) -> Result<()> {
    let volumes = Resource::PERSISTENT_VOLUMES;
    unless_gone(client.delete(&volumes, &volume.key(), &only(volume).to_json()).await)?;

    // Its finalizers would keep it for as long as its claim exists.
    let patch = json!({"metadata": {"uid": volume.uid(), "finalizers": null}});
    unless_gone(client.patch(&volumes.path(&volume.key()), Patch::Merge, &patch).await)
}

async fn attach(
    client: &Client,
    transfer: &Transfer,
    volume: &Volume,
    side: Side,
    target: Option<&Node>,
) -> Result<()> {
    let old = &volume.object;
    let mut new = PersistentVolume {
        metadata: ObjectMeta {
            labels: old.metadata.labels.clone(),
            annotations: old.metadata.annotations.clone(),
            ..ObjectMeta::named("", old.name())
        },
        spec: old.spec.clone(),
        ..PersistentVolume::default()
    };
    new.metadata.annotations.insert(CREATED_BY, &transfer.id);

    if side == Side::Target {
        let name = &transfer.target;
        let directory = volume.directory.as_deref();
        let directory =
            directory.ok_or_else(|| Error::Refused("a volume has no directory".into()))?;
        new.spec.local.get_or_insert_default().path = directory.join(DATA).to_string_lossy().into();
        let hostname = target.and_then(|node| node.label(HOSTNAME_LABEL)).unwrap_or(name);
        new.spec.node_affinity = Some(Box::new(affinity(hostname)));
        new.metadata.annotations.insert(VOLUME_NODE, name);

        // A project's later volumes go to the node that its claims name.
        if let Some(claim) = objects::find::<PersistentVolumeClaim>(client, &volume.claim()).await?
        {
            objects::patch(client, &claim, |it| {
                it.metadata.annotations.insert(SELECTED_NODE, name)
            })
            .await?;
        }
    }

    match objects::create(client, &new).await {
        Err(error) if error.code() != 409 => Err(error.into()),
        _ => Ok(()),
    }
}

fn affinity(hostname: &str) -> VolumeNodeAffinity {
    let host = NodeSelectorRequirement {
        key: HOSTNAME_LABEL.into(),
        operator: Some(NodeSelectorOperator::In),
        values: vec![hostname.into()],
        ..Default::default()
    };
    let term = NodeSelectorTerm { match_expressions: vec![host], ..Default::default() };
    let nodes = NodeSelector { node_selector_terms: vec![term], ..Default::default() };
    VolumeNodeAffinity { required: Some(Box::new(nodes)), ..Default::default() }
}

/// Returns one of the pods that is in the middle of a scheduled run.
async fn scheduled_run(client: &Client, pods: &[Pod]) -> Result<Option<Key>> {
    let is_running_job = |pod: &&Pod| {
        pod.is_in(PodPhase::Running) && pod.controller().is_some_and(|it| it.kind == "Job")
    };
    let jobs = Vec::from_iter(pods.iter().filter(is_running_job));
    if jobs.is_empty() {
        return Ok(None);
    }
    let runs = ScheduledRuns::read(client).await?;
    Ok(jobs.into_iter().find(|pod| runs.includes(pod)).map(Meta::key))
}

/// Returns the greatest [`DEPENDENCY_DEPTH`], and the pods that have it.
fn deepest(pods: &[Pod]) -> (u32, Vec<&Pod>) {
    let depth_of = |pod: &Pod| -> u32 {
        pod.annotation(DEPENDENCY_DEPTH).and_then(|depth| depth.parse().ok()).unwrap_or(0)
    };
    let depth = pods.iter().map(depth_of).max().unwrap_or(0);
    (depth, pods.iter().filter(|pod| depth_of(pod) == depth).collect())
}

async fn evict_all(client: &Client, pods: &[&Pod]) -> Result<()> {
    for pod in pods {
        if !pod.is_terminating() && !evict(client, pod).await? {
            return Err(Error::Budget(pod.key()));
        }
    }
    Ok(())
}

async fn delete_all(client: &Client, pods: &[Pod]) -> Result<()> {
    for pod in pods {
        let options = DeleteOptions { grace_period_seconds: Some(0), ..only(pod) };
        unless_gone(client.delete(&Resource::PODS, &pod.key(), &options.to_json()).await)?;
    }
    Ok(())
}

fn is_deleted(pod: &Pod) -> bool {
    pod.metadata.deletion_grace_period_seconds == Some(0)
}

/// Accepts the refusal of a request whose object is gone, or has been replaced by another.
fn unless_gone(outcome: std::result::Result<Value, isopod_kube_client::Error>) -> Result<()> {
    match outcome {
        Err(error) if !matches!(error.code(), 404 | 409) => Err(error.into()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dependents_stop_before_what_they_depend_on() {
        let pod = |(name, depth): (&str, &str)| {
            let mut metadata = ObjectMeta::named("shop", name);
            metadata.annotations.insert(DEPENDENCY_DEPTH, depth);
            Pod { metadata, ..Pod::default() }
        };
        let all = [("db", ""), ("web", "2"), ("nginx", "10"), ("worker", "2"), ("redis", "0")];
        let mut pods = Vec::from(all.map(pod));

        for expected in [&["nginx"][..], &["web", "worker"], &["db", "redis"]] {
            assert_eq!(Vec::from_iter(deepest(&pods).1.iter().map(|pod| pod.name())), expected);
            pods.retain(|pod| !expected.contains(&pod.name()));
        }
    }
}
