//! The controller: it places groups, gives claims their volumes, and makes pods follow the primary.
//!
//! It runs beside the other controllers, under their lease. It never decides which copy may write.

mod claims;
mod cordon;
mod objects;
mod pods;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use isopod_base::chain;
use isopod_kube_client::{Client, Key, Query, Recorder, Resource, TypedInformer};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{Node, PersistentVolume, PersistentVolumeClaim};
use isopod_kube_types::lean::Pod;
use isopod_replication::{Health, State, Survey, supervise};
use serde_json::json;
use tokio::sync::Notify;

pub use self::objects::storage_class;
use crate::failover::excluded;
use crate::group::{self, Groups, Record};
use crate::report::{health, obstacle};
use crate::{Error, Group, Result, decode, is_replicated, shutdown};

const PASS_INTERVAL: Duration = Duration::from_millis(500);

struct Controller<'a> {
    client: &'a Client,
    recorder: &'a Recorder,
    groups: Groups,
    claims: TypedInformer<PersistentVolumeClaim>,
    volumes: TypedInformer<PersistentVolume>,
    nodes: TypedInformer<Node>,
    pods: TypedInformer<Pod>,
    /// The shortcoming of each group's standby, by the group's ID, and the time at which it began.
    degraded_since: BTreeMap<String, (Degradation, Instant)>,
    /// The time at which each singleton on a former primary, by UID, was told to stop.
    stopping_since: BTreeMap<String, Instant>,
    /// The last warning of each waiting claim, by the claim's UID, so that none is repeated.
    warnings: BTreeMap<String, String>,
    has_namespace: bool,
}

/// A reason to replace a standby if it lasts. Each has the standby's seat.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Degradation {
    /// It is neither current nor catching up.
    OutOfTouch(u64),
    /// It is current, but could not run the pods.
    Unfit(u64),
}

/// Runs the controller. It is idle until the cluster has a record or a replicated claim.
pub async fn run(client: &Client, recorder: &Recorder) -> Infallible {
    let all = Query::default;
    let groups = group::watch(client);
    let claims = TypedInformer::start(client, &Resource::PERSISTENT_VOLUME_CLAIMS, all(), decode);
    await_work(&groups, &claims).await;

    let mut controller = Controller {
        client,
        recorder,
        groups,
        claims,
        volumes: TypedInformer::start(client, &Resource::PERSISTENT_VOLUMES, all(), decode),
        nodes: TypedInformer::start(client, &Resource::NODES, all(), decode),
        pods: TypedInformer::start(client, &Resource::PODS, all(), decode),
        degraded_since: BTreeMap::new(),
        stopping_since: BTreeMap::new(),
        warnings: BTreeMap::new(),
        has_namespace: false,
    };
    controller.groups.synced().await;
    controller.claims.synced().await;
    controller.volumes.synced().await;
    controller.nodes.synced().await;
    controller.pods.synced().await;

    // The pods are down from a claim until the next pass.
    let changed = Arc::new(Notify::new());
    let notifier = Arc::clone(&changed);
    controller.groups.on_change(move |_| notifier.notify_one());
    loop {
        controller.pass().await;
        tokio::time::timeout(PASS_INTERVAL, changed.notified()).await.ok();
    }
}

async fn await_work(groups: &Groups, claims: &TypedInformer<PersistentVolumeClaim>) {
    let needed = Arc::new(Notify::new());
    let on_group = Arc::clone(&needed);
    groups.on_change(move |_| on_group.notify_one());
    let on_claim = Arc::clone(&needed);
    claims.on_change(move |change| {
        let claim: &PersistentVolumeClaim = change.object();
        if is_replicated(claim) {
            on_claim.notify_one();
        }
    });
    needed.notified().await;
}

/// Logs a failure, unless it only means that a cache was behind. The next pass tries again.
fn log(action: &str, result: Result<()>) {
    match result {
        Err(Error::Api(error)) if error.is_conflict() || error.is_not_found() => {}
        Err(error) => tracing::warn!("cannot {action}: {}", chain(&error)),
        Ok(()) => {}
    }
}

impl Controller<'_> {
    async fn pass(&mut self) {
        if !self.has_namespace {
            let created = objects::create_namespace(self.client).await;
            self.has_namespace = created.is_ok();
            log("create the namespace of replicated volumes", created);
        }

        let groups = self.readable_groups();
        self.degraded_since.retain(|id, _| groups.iter().any(|group| group.id() == id));
        self.forget_stopped_singletons();
        log("label the primaries of replicated volumes", self.label_nodes().await);
        for group in &groups {
            log("move the pods of replicated volumes", self.move_pods(group).await);
            log("update a group of replicated volumes", self.update(group).await);
            log("admit pods to a cordoned primary", self.override_cordon(group).await);
            log("update replicated volumes", self.update_volumes(group).await);
        }
        log("delete replicated volumes", self.delete_volumes().await);
        self.admit_claims().await;
    }

    /// Returns the time for which a group's standby has had its present shortcoming.
    fn track_standby(&mut self, group: &Group, health: Health) -> Duration {
        let roles = &group.record.roles;
        let degradation = match (roles.state, health) {
            (State::Blank | State::Stale, _) => Degradation::OutOfTouch(roles.standby.seat),
            (State::Current, Health::Cordoned) => Degradation::Unfit(roles.standby.seat),
            (State::Current | State::Syncing, _) => {
                self.degraded_since.remove(group.id());
                return Duration::ZERO;
            }
        };

        let known = self.degraded_since.get(group.id()).filter(|(old, _)| *old == degradation);
        let since = known.map_or_else(Instant::now, |(_, since)| *since);
        self.degraded_since.insert(group.id().to_owned(), (degradation, since));
        since.elapsed()
    }

    /// Returns the groups whose records could be decoded. The watch has logged the others.
    fn readable_groups(&self) -> Vec<Group> {
        self.groups
            .list()
            .iter()
            .filter_map(|group| group.as_ref().as_ref().ok().cloned())
            .collect()
    }

    /// Updates a group's roles, size and volumes in its record.
    async fn update(&mut self, group: &Group) -> Result<()> {
        let mut record = group.record.clone();
        if record.is_deleted {
            return self.delete_record_if_unused(group).await;
        }

        let pods = self.pods_of(group);
        let mut spares = self.candidates(&pods);
        spares.retain(|node| record.roles.member(node).is_none());
        let report = record.reports.get(group.primary());
        let primary = self.health_for(group.primary(), &pods);
        let standby = match primary {
            // One pod that cannot follow must not keep the others down.
            Health::Down | Health::Removed => self.health(group.standby()),
            _ if group.is_failing(group.primary()) => self.health(group.standby()),
            Health::Open | Health::Cordoned => self.health_for(group.standby(), &pods),
        };
        // Without two current copies, any node is better than none.
        let is_current = record.roles.state == State::Current;
        let standby = match group.standby_obstacle().filter(|_| is_current) {
            Some(obstacle) if standby == Health::Open && primary == Health::Open => {
                // Any other node may lack the same, and the copy would wander for ever.
                spares.retain(|node| Some(node) == obstacle.replacement.as_ref());
                Health::Cordoned
            }
            _ => standby,
        };
        let primary_node = self.nodes.get(&Key::new("", group.primary()));
        let is_shutting_down = primary_node.is_some_and(|node| shutdown::is_announced(&node));
        let survey = Survey {
            primary,
            is_primary_sound: report.is_some_and(|it| it.is_complete && it.problem.is_none()),
            is_primary_failing: group.is_failing(group.primary()),
            standby,
            is_standby_failing: group.is_failing(group.standby()),
            spare: spares.first().map(String::as_str),
            is_spare_fit: spares.first().is_some_and(|node| self.can_run(node, &pods)),
            are_pods_settled: self.are_pods_settled(group) && !is_shutting_down,
            degraded_for: self.track_standby(group, standby),
        };
        record.roles = supervise(&record.roles, &survey);
        record.reports.retain(|node, _| record.roles.member(node).is_some());

        self.follow_claims(&mut record).await?;
        self.swap(group, record).await
    }

    /// Deletes the record of a deleted group, once no node of the cluster reports a copy.
    async fn delete_record_if_unused(&self, group: &Group) -> Result<()> {
        if group.record.reports.keys().all(|node| self.health(node) == Health::Removed) {
            let version = &group.metadata.resource_version;
            let options = json!({"preconditions": {"resourceVersion": version}});
            self.client.delete(&Resource::SECRETS, &group::key(group.id()), &options).await?;
        }
        Ok(())
    }

    /// Stores a record if it differs, on condition that nobody else has changed the group.
    async fn swap(&self, group: &Group, record: Record) -> Result<()> {
        if record != group.record {
            tracing::debug!(group = group.title(), roles = ?record.roles, volumes = ?record.volumes);
            self.groups.observe(group.swap(self.client, record).await?);
        }
        Ok(())
    }

    fn health(&self, node: &str) -> Health {
        health(self.nodes.get(&Key::new("", node)).as_deref())
    }

    /// A node on which the pods may not run counts as cordoned. So no drain hands the volumes to
    /// it, and they leave it when the other node can run the pods.
    fn health_for(&self, node: &str, pods: &[Arc<Pod>]) -> Health {
        match self.health(node) {
            Health::Open if !self.can_run(node, pods) => Health::Cordoned,
            health => health,
        }
    }

    fn can_run(&self, node: &str, pods: &[Arc<Pod>]) -> bool {
        self.nodes.get(&Key::new("", node)).is_some_and(|node| excluded(&node, pods).is_none())
    }

    /// Returns the nodes that can take a copy: first those that can run the pods, and among them
    /// those with the least replicated data. A copy elsewhere still keeps the data safe.
    fn candidates(&self, pods: &[Arc<Pod>]) -> Vec<String> {
        let groups = self.readable_groups();
        let load = |node: &String| {
            let own = groups.iter().filter(|group| group.record.roles.member(node).is_some());
            (!self.can_run(node, pods), own.map(Group::size_bytes).sum::<u64>(), node.clone())
        };
        let nodes = self.nodes.list().into_iter().filter(|node| obstacle(node).is_none());
        let mut names = Vec::from_iter(nodes.map(|node| node.name().to_owned()));
        names.sort_by_cached_key(load);
        names
    }
}
