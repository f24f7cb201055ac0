//! Deployments: finds or creates the ReplicaSet of the current template, and keeps revisions.

mod rollout;
mod status;

use isopod_kube_types::apps::{Deployment, DeploymentStrategyType, ReplicaSet, ReplicaSetSpec};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::meta::{DeletionPropagation, ObjectMeta};
use isopod_kube_types::{Json, Kind, Meta, Rounding};

use super::{beyond_limit, name_hash};
use crate::change::Change;
use crate::controller::Controller;
use crate::object::Object;
use crate::plan::Plan;
use crate::selector::claim;
use crate::{Cache, Key};

pub(crate) const DEPLOYMENT: Controller<Deployment> =
    Controller::new("deployment-controller", reconcile).triggered_by(triggers);

const HASH_LABEL: &str = "pod-template-hash";
const REVISION: &str = "deployment.kubernetes.io/revision";
const REVISION_HISTORY: &str = "deployment.kubernetes.io/revision-history";
const DESIRED_REPLICAS: &str = "deployment.kubernetes.io/desired-replicas";
const MAX_REPLICAS: &str = "deployment.kubernetes.io/max-replicas";
/// Swarm services set this to `true`. Scaling down in a rollout then keeps the ready pods.
const KEEP_READY: &str = "isopod.io/keep-ready-pods";
/// The annotations that a ReplicaSet does not inherit.
const NOT_INHERITED: [&str; 7] = [
    KEEP_READY,
    REVISION,
    REVISION_HISTORY,
    DESIRED_REPLICAS,
    MAX_REPLICAS,
    "kubectl.kubernetes.io/last-applied-configuration",
    "deprecated.deployment.rollback.to",
];
const REVISION_HISTORY_BYTES_MAX: usize = 2000;

/// A Deployment's strategy, with its limits as numbers of pods.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Strategy {
    Recreate,
    RollingUpdate { max_surge: i64, max_unavailable: i64 },
}

/// A Deployment with its ReplicaSets.
struct Family<'a> {
    deployment: &'a Deployment,
    desired: i64,
    strategy: Strategy,
    /// The ReplicaSet of the current template.
    new: Option<&'a ReplicaSet>,
    /// The others, oldest first.
    old: Vec<&'a ReplicaSet>,
}

fn triggers(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    if change.is::<ReplicaSet>() {
        return change.controllers::<Deployment>(cache);
    }

    // The strategy Recreate waits for old pods to end.
    let has_ended = change.is::<Pod>() && change.current().is_none_or(Pod::is_terminal);
    let owner = |pod: &dyn Object| {
        let set = cache.controller_of::<ReplicaSet>(pod)?;
        Some(cache.controller_of::<Deployment>(set)?.cache_key())
    };
    Vec::from_iter(change.old.filter(|_| has_ended).and_then(owner))
}

fn reconcile<'a>(plan: &mut Plan<'a>, deployment: &'a Deployment) {
    let Some(sets) = claim::<ReplicaSet>(plan, deployment) else {
        return;
    };
    let family = Family::new(deployment, sets);
    if deployment.is_terminating() {
        return status::update(plan, &family);
    }
    if let Some(new) = family.new
        && plan.update(new, |set| family.annotate_new(set)).is_needed()
    {
        return;
    }

    if deployment.spec.paused || rollout::is_resized(&family) {
        rollout::resize(plan, &family);
    } else if family.strategy != Strategy::Recreate || rollout::stop_old(plan, &family) {
        match family.new {
            Some(new) => rollout::advance(plan, &family, new),
            None => return create_replica_set(plan, &family),
        }
    }
    if deployment.spec.paused || status::is_complete(&family) {
        delete_old_revisions(plan, &family);
    }

    match family.new.and_then(|new| new.annotation(REVISION)) {
        Some(latest) if deployment.annotation(REVISION) != Some(latest) => {
            plan.annotate_through_status(deployment, REVISION, latest);
        }
        _ => status::update(plan, &family),
    }
}

impl Strategy {
    fn new(deployment: &Deployment, desired: i64) -> Self {
        let strategy = &deployment.spec.strategy;
        if strategy.r#type == Some(DeploymentStrategyType::Recreate) {
            return Self::Recreate;
        }

        // Each limit is rounded towards more availability. With both at zero, a rollout could never
        // start, so one pod may then be unavailable.
        let limits = strategy.rolling_update.as_deref().cloned().unwrap_or_default();
        let max_surge = limits.max_surge.unwrap_or_default().scaled(desired, Rounding::Up);
        let unavailable =
            limits.max_unavailable.unwrap_or_default().scaled(desired, Rounding::Down);
        let max_unavailable = unavailable.max(i64::from(max_surge == 0)).min(desired);
        Self::RollingUpdate { max_surge, max_unavailable }
    }
}

impl<'a> Family<'a> {
    fn new(deployment: &'a Deployment, mut old: Vec<&'a ReplicaSet>) -> Self {
        old.sort_by_key(|&set| (set.created(), revision(set), set.name()));
        let new = old.iter().position(|set| has_template(set, deployment));
        let new = new.map(|index| old.remove(index));
        let desired = deployment.spec.replicas.unwrap_or_default();
        Self { deployment, desired, strategy: Strategy::new(deployment, desired), new, old }
    }

    fn all(&self) -> impl Iterator<Item = &'a ReplicaSet> {
        self.old.iter().copied().chain(self.new)
    }

    fn total(&self, count: impl Fn(&ReplicaSet) -> i64) -> i64 {
        self.all().map(count).sum()
    }

    /// Returns the most pods that all ReplicaSets together may ask for.
    fn most_pods(&self) -> i64 {
        match self.strategy {
            Strategy::Recreate => self.desired,
            Strategy::RollingUpdate { max_surge, .. } => self.desired + max_surge,
        }
    }

    /// Returns the number of pods that must stay available.
    fn least_available(&self) -> i64 {
        match self.strategy {
            Strategy::Recreate => self.desired,
            Strategy::RollingUpdate { max_unavailable, .. } => self.desired - max_unavailable,
        }
    }

    /// Records the Deployment's size in a ReplicaSet, by which a later change of it is noticed.
    fn annotate_size(&self, set: &mut ReplicaSet) {
        let annotations = &mut set.metadata.annotations;
        annotations.insert(DESIRED_REPLICAS, self.desired.to_string());
        annotations.insert(MAX_REPLICAS, self.most_pods().to_string());
    }

    /// Copies the Deployment's annotations to the new ReplicaSet, and makes it the latest revision.
    fn annotate_new(&self, set: &mut ReplicaSet) {
        let current = revision(set);
        let next = self.old.iter().map(|own| revision(own)).max().unwrap_or(0).saturating_add(1);
        set.spec.min_ready_seconds = self.deployment.spec.min_ready_seconds;

        let annotations = &mut set.metadata.annotations;
        let inherited = self.deployment.metadata.annotations.iter();
        annotations.extend(inherited.filter(|(key, _)| !NOT_INHERITED.contains(key)));
        if current < next {
            annotations.insert(REVISION, next.to_string());
        }

        // After a rollback, the ReplicaSet lists the numbers that it had before.
        if current < next && current > 0 {
            let earlier = annotations.get_str(REVISION_HISTORY).unwrap_or_default();
            let mut history = format!("{earlier},{current}");
            while history.starts_with(',') || history.len() > REVISION_HISTORY_BYTES_MAX {
                history = history.split_once(',').unwrap_or_default().1.to_owned();
            }
            annotations.insert(REVISION_HISTORY, history);
        }
    }
}

fn create_replica_set(plan: &mut Plan<'_>, family: &Family<'_>) {
    let deployment = family.deployment;
    let collisions = deployment.status.collision_count.unwrap_or_default();
    let hash = name_hash(&deployment.spec.template.to_json(), collisions);
    let name = format!("{:.*}-{hash}", 252 - hash.len(), deployment.name());
    if plan.cache.has::<ReplicaSet>(deployment.namespace(), &name) {
        // The name belongs to another template. The count changes the next hash.
        let mut status = deployment.status.clone();
        status.collision_count = Some(collisions + 1);
        plan.set_status(deployment, &status);
        return;
    }

    let size = rollout::size_of_new(family, 0);
    let mut spec = ReplicaSetSpec {
        replicas: Some(size),
        selector: deployment.spec.selector.clone(),
        template: deployment.spec.template.clone(),
        ..ReplicaSetSpec::default()
    };
    spec.selector.get_or_insert_default().match_labels.insert(HASH_LABEL, &hash);
    spec.template.metadata.labels.insert(HASH_LABEL, hash);
    let metadata = ObjectMeta {
        labels: spec.template.metadata.labels.clone(),
        owner_references: vec![deployment.as_controller()],
        ..ObjectMeta::named(deployment.namespace(), &name)
    };
    let mut set = ReplicaSet { metadata, spec, ..ReplicaSet::default() };
    family.annotate_new(&mut set);
    family.annotate_size(&mut set);

    let failed = format!("Failed to create new replica set {name:?}: {{}}");
    let creation = plan.create(&set).or_warn("ReplicaSetCreateError", &failed);
    if size > 0 {
        let message = format!("Scaled up replica set {name} from 0 to {size}");
        creation.report("ScalingReplicaSet", message);
    }
    status::record_creation(plan, deployment, &name, &failed);
}

fn delete_old_revisions(plan: &mut Plan<'_>, family: &Family<'_>) {
    let mut old = family.old.clone();
    old.retain(|set| !set.is_terminating());
    old.sort_by_key(|set| revision(set));
    for &set in beyond_limit(&old, family.deployment.spec.revision_history_limit) {
        if is_empty(set) {
            plan.delete_unchanged(set, DeletionPropagation::Background);
        }
    }
}

/// Compares the templates, apart from the label that the ReplicaSet adds.
fn has_template(set: &ReplicaSet, deployment: &Deployment) -> bool {
    let without_hash = |metadata: &ObjectMeta| {
        let mut metadata = metadata.clone();
        metadata.labels.remove(HASH_LABEL);
        metadata
    };
    let own = &set.spec.template;
    let wanted = &deployment.spec.template;
    own.spec == wanted.spec && without_hash(&own.metadata) == without_hash(&wanted.metadata)
}

/// Returns whether a ReplicaSet wants no pods, and its controller has confirmed that it has none.
fn is_empty(set: &ReplicaSet) -> bool {
    size(set) == 0
        && set.status.replicas == 0
        && set.status.observed_generation >= set.metadata.generation
}

fn size(set: &ReplicaSet) -> i64 {
    set.spec.replicas.unwrap_or_default()
}

fn revision(set: &ReplicaSet) -> i64 {
    set.annotation(REVISION).and_then(|text| text.parse().ok()).unwrap_or_default()
}
