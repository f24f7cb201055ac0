//! The planner's state, and how it follows the cluster.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use isopod_base::Backoff;
use isopod_kube_types::core::{Namespace, Node, PersistentVolume, PersistentVolumeClaim};
use isopod_kube_types::policy::PodDisruptionBudget;
use isopod_kube_types::storage::{CSIDriver, CSINode, StorageClass};
use isopod_kube_types::{Key, Kind, Meta, lean};

use crate::cluster::Cluster;
use crate::csi::{Driver, StorageCapacity, attach_limits, installed_drivers};
use crate::devices::DeviceClass;
use crate::observed::{ObjectState, Observed, PodGroup};
use crate::pod::{Pod, State};
use crate::shares::Queue;
use crate::volumes::{Progress, VolumeWrite, Volumes};
use crate::{Decision, WatchedPod};

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(10);

/// A scheduler without IO. Times are milliseconds on any monotonic clock.
#[derive(Debug, Default)]
pub struct Planner {
    name: String,
    pub(crate) cluster: Cluster,
    pub(crate) volumes: Volumes,
    pub(crate) budgets: BTreeMap<Key, Box<PodDisruptionBudget>>,
    /// The `minMember` of each `PodGroup`.
    pub(crate) group_sizes: BTreeMap<Key, usize>,
    /// The `extendedResourceName` of each DeviceClass that has one.
    pub(crate) device_classes: BTreeMap<String, String>,
    pub(crate) pods: HashMap<Rc<Key>, Pod>,
    pub(crate) gangs: HashMap<Key, BTreeSet<Rc<Key>>>,
    /// The number of placed pods that mount each claim.
    pub(crate) claim_users: HashMap<Key, usize>,
    /// The nodes on which pending pods have preempted others.
    pub(crate) nominations: BTreeMap<Rc<Key>, String>,
    pub(crate) decisions: VecDeque<Decision>,
    /// The position in the list of nodes at which the next search starts.
    pub(crate) cursor: usize,
    queue: Queue,
    timers: BTreeSet<(i64, Rc<Key>)>,
    parked: BTreeSet<Rc<Key>>,
    awaiting_volumes: BTreeSet<Rc<Key>>,
    /// Whether a node has changed or a pod has left since the last poll. That may help any pod.
    has_more_room: bool,
    /// Whether something has changed that affinity, spread constraints or gangs depend on.
    has_new_neighbors: bool,
    /// Whether something has changed that claims depend on.
    has_new_volumes: bool,
    /// The counter that orders the pods of one priority by their arrival.
    arrivals: u64,
}

impl Planner {
    /// Returns a planner for the pods whose `schedulerName` is `name`.
    pub fn new(name: &str) -> Self {
        Self { name: name.into(), ..Self::default() }
    }

    /// Takes a new version of an object.
    pub fn apply(&mut self, Observed { key, state }: Observed) {
        let Some(state) = state else { return };
        match state {
            ObjectState::Pod(pod) => self.set_pod(&key, pod.as_deref()),
            ObjectState::Node(node) => {
                self.has_more_room |= self.cluster.set_node(&key.name, node.as_deref());
                // The pods that wait for volumes on a deleted node must look for another.
                self.has_new_volumes |= node.is_none();
            }
            ObjectState::Namespace(namespace) => {
                self.cluster.shares.set_weight(&key.name, namespace.as_deref());
                let labels = namespace.map(|own| own.metadata.labels);
                store(&mut self.cluster.namespaces, key.name, labels);
                self.has_new_neighbors = true;
            }
            ObjectState::Claim(claim) => {
                store(&mut self.volumes.claims, key, claim.map(Rc::from));
                self.has_new_volumes = true;
            }
            ObjectState::Volume(volume) => {
                store(&mut self.volumes.volumes, key.name, volume.map(Rc::from));
                self.has_new_volumes = true;
            }
            ObjectState::StorageClass(class) => {
                store(&mut self.volumes.classes, key.name, class.map(Rc::from));
                self.has_new_volumes = true;
            }
            ObjectState::CsiNode(node) => {
                let installed = node.as_deref().and_then(installed_drivers);
                store(&mut self.volumes.drivers.installed, key.name.clone(), installed);
                let limits = node.as_deref().and_then(attach_limits);
                store(&mut self.volumes.drivers.attach_limits, key.name, limits);
                self.has_new_volumes = true;
            }
            ObjectState::CsiDriver(driver) => {
                let driver = driver.as_deref().map(Driver::of);
                store(&mut self.volumes.drivers.settings, key.name, driver);
                self.has_new_volumes = true;
            }
            ObjectState::Capacity(capacity) => {
                store(&mut self.volumes.drivers.capacities, key, capacity.map(Rc::from));
                self.has_new_volumes = true;
            }
            ObjectState::Budget(budget) => store(&mut self.budgets, key, budget),
            ObjectState::DeviceClass(class) => {
                let resource = class.and_then(|own| own.spec.extended_resource_name);
                self.has_more_room |= self.device_classes.get(&key.name) != resource.as_ref();
                store(&mut self.device_classes, key.name, resource);
            }
            ObjectState::PodGroup(group) => {
                let size = group.map(|own| own.spec.min_member.max(0) as usize);
                store(&mut self.group_sizes, key, size);
                self.has_new_neighbors = true;
            }
        }
    }

    /// Takes the deletion of an object.
    pub fn forget(&mut self, kind: &str, key: Key) {
        self.apply(Observed::deleted(kind, key));
    }

    /// Replaces all objects of a kind. Pending pods are queued in the order of the list.
    pub fn replace(&mut self, kind: &str, objects: impl IntoIterator<Item = Observed>) {
        let named = |name: &String| Key::new("", name);
        let mut unlisted: BTreeSet<Key> = match kind {
            lean::Pod::KIND => self.pods.keys().map(|key| Key::clone(key)).collect(),
            Node::KIND => self.cluster.node_ids.keys().map(named).collect(),
            Namespace::KIND => self.cluster.namespaces.keys().map(named).collect(),
            PersistentVolumeClaim::KIND => self.volumes.claims.keys().cloned().collect(),
            PersistentVolume::KIND => self.volumes.volumes.keys().map(named).collect(),
            StorageClass::KIND => self.volumes.classes.keys().map(named).collect(),
            CSINode::KIND => self.volumes.drivers.installed.keys().map(named).collect(),
            CSIDriver::KIND => self.volumes.drivers.settings.keys().map(named).collect(),
            StorageCapacity::KIND => self.volumes.drivers.capacities.keys().cloned().collect(),
            PodDisruptionBudget::KIND => self.budgets.keys().cloned().collect(),
            DeviceClass::KIND => self.device_classes.keys().map(named).collect(),
            PodGroup::KIND => self.group_sizes.keys().cloned().collect(),
            _ => BTreeSet::new(),
        };

        for object in objects {
            unlisted.remove(&object.key);
            self.apply(object);
        }
        for key in unlisted {
            self.forget(kind, key);
        }
    }

    /// Returns the next thing to do, or `None` until something changes or the deadline comes.
    pub fn poll(&mut self, now: i64) -> Option<Decision> {
        self.wake(now);
        while self.decisions.is_empty() {
            let key = self.queue.next(&self.cluster.shares)?;
            self.schedule(&key, now);
        }
        self.decisions.pop_front()
    }

    /// Returns the time at which [`Self::poll`] has work even if nothing changes.
    pub fn next_deadline(&self) -> Option<i64> {
        self.timers.first().map(|(time, _)| *time)
    }

    /// Returns the node on which a pod holds room while its claims are being bound.
    pub fn expected_node(&self, pod: &Key) -> Option<&str> {
        match self.pods.get(pod)?.state {
            State::AwaitingVolumes(node, _) => Some(&self.cluster.nodes[node].name),
            _ => None,
        }
    }

    /// Reports that a decision could not be carried out. The pod is tried again later.
    pub fn fail(&mut self, key: &Key, uid: &str, unwritten: &[VolumeWrite], now: i64) {
        unwritten.iter().for_each(|write| self.volumes.undo(write));
        let is_open =
            |pod: &Pod| *pod.uid == *uid && !matches!(pod.state, State::Bound(_) | State::Ignored);
        if self.pods.get(key).is_some_and(is_open) {
            self.back_off(key, now);
        }
    }

    fn back_off(&mut self, key: &Key, now: i64) {
        self.has_more_room |= self.pods[key].node().is_some();
        let time = self.count_attempt(key, now);
        self.set_state(key, State::BackingOff(time));
    }

    /// Counts a failed attempt, and returns the earliest time of the pod's next attempt.
    pub(crate) fn count_attempt(&mut self, key: &Key, now: i64) -> i64 {
        let pod = self.pods.get_mut(key).expect("the caller has the pod");
        let wait = Backoff::doubled(BACKOFF_MIN, BACKOFF_MAX, pod.attempts);
        pod.retry_at = now + wait.as_millis() as i64;
        pod.attempts += 1;
        pod.retry_at
    }

    fn set_pod(&mut self, key: &Key, object: Option<&WatchedPod>) {
        // An ended pod holds no room. The new class is acquired before the old one is released, so
        // that an unchanged pod keeps its class.
        let object = object.filter(|own| !own.pod.is_terminal());
        self.arrivals += 1;
        let new =
            object.map(|own| Pod::new(&own.pod, self.cluster.acquire_class(own), self.arrivals));
        let old = self.remove_pod(key);

        // A pod with another UID is a new pod that reuses the name.
        let (previous, is_unchanged) = match (&old, &new) {
            (Some(old), Some(new)) if old.uid == new.uid => (Some(old), old.class == new.class),
            _ => (None, false),
        };
        let old_node = old.as_ref().and_then(Pod::node);
        let held_room = old_node.is_some() || self.nominations.contains_key(key);
        self.has_more_room |= held_room && !is_unchanged;
        if previous.is_none() {
            self.nominations.remove(key);
        }

        if let (Some(new), Some(object)) = (new, object) {
            self.insert_pod(new, &object.pod, previous, is_unchanged);
        }
        if let Some(old) = old {
            self.cluster.release_class(old.class);
        }
        if let Some(node) = old_node {
            self.cluster.release_node(node);
        }
    }

    fn insert_pod(
        &mut self,
        mut pod: Pod,
        object: &lean::Pod,
        previous: Option<&Pod>,
        is_unchanged: bool,
    ) {
        let scheduler = match object.spec.scheduler_name.as_str() {
            "" => "default-scheduler",
            name => name,
        };
        let is_ours = scheduler == self.name
            && object.spec.scheduling_gates.is_empty()
            && !object.is_terminating();
        let state = match (object.node_name(), previous.map(|own| own.state)) {
            (Some(node), _) => State::Bound(self.cluster.node_id(node)),
            _ if !is_ours => State::Ignored,
            (_, Some(held @ (State::Assumed(_) | State::AwaitingVolumes(..)))) => held,
            (_, Some(waiting @ (State::Parked | State::BackingOff(_)))) if is_unchanged => waiting,
            _ => State::Queued,
        };

        let key = pod.key.clone();
        if let Some(previous) = previous {
            pod.arrival = previous.arrival;
            pod.attempts = previous.attempts;
            pod.retry_at = previous.retry_at;
        } else if !object.status.nominated_node_name.is_empty() {
            // The nomination was made before a restart.
            self.nominations.insert(key.clone(), object.status.nominated_node_name.clone());
        }
        if matches!(state, State::Bound(_) | State::Ignored) {
            self.nominations.remove(&key);
        }

        let is_known = is_unchanged && previous.is_some_and(|own| own.state == state);
        self.has_new_neighbors |= matches!(state, State::Bound(_)) && !is_known;
        let was_placed = previous.is_some_and(|own| own.node().is_some());
        self.has_more_room |= state == State::Ignored && was_placed;

        if let Some(gang) = &pod.gang {
            self.gangs.entry(gang.key.clone()).or_default().insert(key.clone());
        }
        self.pods.insert(key.clone(), pod);
        self.set_state(&key, state);
    }

    /// Returns the pod with the state that it had. The caller releases its class.
    fn remove_pod(&mut self, key: &Key) -> Option<Pod> {
        let state = self.pods.get(key)?.state;
        self.set_state(key, State::Ignored);
        let pod = self.pods.remove(key)?;
        if let Some(gang) = &pod.gang
            && let Some(members) = self.gangs.get_mut(&gang.key)
        {
            members.remove(key);
            if members.is_empty() {
                self.gangs.remove(&gang.key);
            }
        }
        Some(Pod { state, ..pod })
    }

    /// Moves a pod between the queue, the waiting sets and the nodes.
    pub(crate) fn set_state(&mut self, key: &Key, state: State) {
        self.index_state(key, false);
        self.count_on_node(key, false);
        self.pods.get_mut(key).expect("the caller has the pod").state = state;
        self.index_state(key, true);
        self.count_on_node(key, true);
    }

    /// Adds a pod to the queue or the waiting sets of its current state, or removes it from them.
    fn index_state(&mut self, key: &Key, is_entered: bool) {
        let pod = &self.pods[key];
        let key = pod.key.clone();
        match pod.state {
            State::Queued => {
                let priority = self.cluster.class(pod.class).priority;
                self.queue.mark((Reverse(priority), pod.arrival, key), is_entered);
            }
            State::BackingOff(time) => mark(&mut self.timers, (time, key), is_entered),
            State::Parked => mark(&mut self.parked, key, is_entered),
            State::AwaitingVolumes(_, time) => {
                mark(&mut self.timers, (time, key.clone()), is_entered);
                mark(&mut self.awaiting_volumes, key, is_entered);
            }
            State::Ignored | State::Assumed(_) | State::Bound(_) => {}
        }
    }

    /// Counts a pod and its claims on the node of its current state, or takes that back.
    fn count_on_node(&mut self, key: &Key, is_entered: bool) {
        let pod = &self.pods[key];
        let Some(node) = pod.node() else { return };
        if is_entered {
            self.cluster.place(&pod.key, pod.class, node);
        } else {
            self.cluster.unplace(&pod.key, pod.class, node);
        }

        for claim in &pod.claims {
            let claim = Key::new(&pod.key.namespace, &claim.name);
            self.volumes.drivers.count_use(node, claim.clone(), is_entered);
            let users = self.claim_users.remove(&claim).unwrap_or(0);
            let users = if is_entered { users + 1 } else { users - 1 };
            if users > 0 {
                self.claim_users.insert(claim, users);
            }
        }
    }

    /// Requeues the pods that a change or the time may have helped.
    fn wake(&mut self, now: i64) {
        let has_new_volumes = std::mem::take(&mut self.has_new_volumes);
        if has_new_volumes {
            self.awaiting_volumes.clone().iter().for_each(|key| self.check_volumes(key, now));
        }

        // A pod whose volumes are overdue backs off, so that parked pods can take the room it held.
        let due = self.timers.iter().take_while(|(time, _)| *time <= now).map(|(_, key)| key);
        let overdue: Vec<_> =
            due.filter(|key| self.awaiting_volumes.contains(*key)).cloned().collect();
        for key in overdue {
            self.back_off(&key, now);
        }

        let has_more_room = std::mem::take(&mut self.has_more_room);
        let has_new_neighbors = std::mem::take(&mut self.has_new_neighbors);
        if has_more_room || has_new_neighbors || has_new_volumes {
            let is_helped = |key: &&Rc<Key>| {
                let pod = &self.pods[*key];
                let class = self.cluster.class(pod.class);
                let has_relations = pod.gang.is_some()
                    || !class.terms.is_empty()
                    || class.spreads.iter().any(|own| own.is_required);
                has_more_room
                    || (has_new_neighbors && has_relations)
                    || (has_new_volumes && !pod.claims.is_empty())
            };
            let helped: Vec<_> = self.parked.iter().filter(is_helped).cloned().collect();
            self.unpark(helped, now);
        }

        while let Some((_, key)) = self.timers.first().filter(|(time, _)| *time <= now).cloned() {
            self.set_state(&key, State::Queued);
        }
    }

    /// Gives parked pods the time of their next attempt.
    fn unpark(&mut self, keys: Vec<Rc<Key>>, now: i64) {
        // Fair shares can order only the pods that are in the queue at the same time, so with shares
        // all pods return at the earliest of their times.
        let together = if self.cluster.shares.is_enabled() {
            keys.iter().map(|key| self.pods[key].retry_at).min()
        } else {
            None
        };
        for key in keys {
            // A pod that has preempted others must not wait while its room stands empty.
            let time = if self.nominations.contains_key(&key) {
                now
            } else {
                together.unwrap_or(self.pods[&key].retry_at)
            };
            self.set_state(&key, State::BackingOff(time));
        }
    }

    /// Binds a pod that holds room on a node once its claims are bound.
    pub(crate) fn check_volumes(&mut self, key: &Key, now: i64) {
        let pod = &self.pods[key];
        let Some(id) = pod.node() else { return };
        let node = &self.cluster.nodes[id];
        if !node.exists {
            return self.back_off(key, now);
        }
        match self.volumes.progress(&key.namespace, &pod.claims, &node.traits.metadata) {
            Progress::Waiting => {}
            Progress::Failed => self.back_off(key, now),
            Progress::Bound => {
                let action = crate::Action::Bind { node: node.name.clone() };
                self.decide(key, action);
                self.set_state(key, State::Assumed(id));
            }
        }
    }

    pub(crate) fn decide(&mut self, key: &Key, action: crate::Action) {
        self.decisions.push_back(Decision {
            pod: key.clone(),
            uid: self.pods[key].uid.to_string(),
            action,
        });
    }
}

fn mark<T: Ord>(set: &mut BTreeSet<T>, item: T, is_present: bool) {
    if is_present {
        set.insert(item);
    } else {
        set.remove(&item);
    }
}

/// Inserts a value, or removes the key if there is none.
fn store<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}
