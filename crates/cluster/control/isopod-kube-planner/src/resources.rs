//! Amounts of resources, and the amounts that a pod requests.

use std::collections::BTreeMap;

use isopod_kube_types::core::Node;
use isopod_kube_types::lean::{Container, Pod};
use isopod_kube_types::{ConditionType, Json, Map, Meta, Quantity};

use crate::watched::Granted;

/// The resources that every node has, in the order of [`Resources::standard`].
pub(crate) const STANDARD: [&str; 4] = ["cpu", "memory", "ephemeral-storage", "pods"];
/// The index of `pods` in [`STANDARD`].
pub(crate) const PODS: usize = 3;
/// The annotation with a ResourceList as JSON. On a Node, it is the amount that is reserved for
/// frameworks of `isopod offers`. On a Pod, it is the part of the requests that draws on that.
pub const RESERVED_ANNOTATION: &str = "scheduling.isopod.io/reserved";
/// The CPU and memory that scores assume for a container without a request.
const ASSUMED: [i64; 2] = [100, 200 << 20];
/// A bound on each amount, which keeps the sums of a node from overflowing.
const AMOUNT_MAX: i64 = 1 << 53;

/// CPU is in millicores, and the rest in whole units.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Resources {
    pub(crate) standard: [i64; 4],
    /// The CPU and memory for scores.
    pub(crate) assumed: [i64; 2],
    pub(crate) extended: BTreeMap<String, i64>,
    /// The part of `standard` that [`RESERVED_ANNOTATION`] names.
    pub(crate) reserved: [i64; 4],
}

/// Returns a pod's effective requests: CPU in millicores, and the rest in whole units.
pub fn effective_requests(pod: &Pod) -> BTreeMap<String, i64> {
    let Resources { standard, mut extended, .. } = Resources::total_of(pod, &Granted::default());
    extended.extend(STANDARD.map(String::from).into_iter().zip(standard));
    extended
}

impl Resources {
    fn from_list(list: &Map<Quantity>) -> Self {
        let mut resources = Self::default();
        resources.override_with(list);
        resources
    }

    pub(crate) fn of_node(node: &Node) -> Self {
        Self::from_list(&node.status.allocatable).with_reservation(node)
    }

    /// Reads [`RESERVED_ANNOTATION`]. A malformed one reserves nothing.
    fn with_reservation(mut self, object: &dyn Meta) -> Self {
        let Some(text) = object.annotation(RESERVED_ANNOTATION) else { return self };
        let parse = |text| Map::from_json(&serde_json::from_str(text).ok()?).ok();
        let Some(list) = parse(text) else {
            let name = object.name();
            tracing::warn!("the scheduler ignores the malformed {RESERVED_ANNOTATION} of {name}");
            return self;
        };

        let reserved = Self::from_list(&list).standard;
        self.reserved = std::array::from_fn(|index| reserved[index].min(self.standard[index]));
        self
    }

    /// Returns the room that a pod takes on its node, and the part that draws on a reservation.
    pub(crate) fn of_pod(pod: &Pod, granted: &Granted) -> Self {
        Self::total_of(pod, granted).with_reservation(pod)
    }

    /// Returns the room that a pod takes on its node.
    ///
    /// A request of the pod itself replaces that of its containers, and the runtime's overhead comes
    /// on top. During a resize, the pod holds the larger of its old and its new total. If the node
    /// has refused the resize, only the old one counts.
    fn total_of(pod: &Pod, granted: &Granted) -> Self {
        let mut desired = Self::of_containers(pod, &Self::of_container);
        let mut total = Self::of_containers(pod, &|own| Self::of_running_container(pod, own));
        if let Some(resources) = &pod.spec.resources {
            desired.override_with(&resources.requests);
            total.override_with(&granted.applied.as_ref().unwrap_or(resources).requests);
        }

        let pending = pod.status.conditions.get(ConditionType::PodResizePending);
        if pending.is_none_or(|condition| condition.reason != "Infeasible") {
            total.raise_to(&desired);
        }

        total.add(&Self::from_list(&pod.spec.overhead), 1);
        // The node may have allocated a size that it has not applied yet, while the spec has already
        // changed again.
        total.raise_to(&Self::from_list(&granted.allocated));
        total.standard[PODS] = 1;
        total
    }

    /// Returns the most that a pod's containers request at any time of its life.
    ///
    /// Init containers run one at a time, each beside the sidecars that started before it. Then the
    /// regular containers run beside all sidecars.
    fn of_containers(pod: &Pod, request: &dyn Fn(&Container) -> Self) -> Self {
        let mut total = Self::default();
        let mut peak = Self::default();
        for container in &pod.spec.init_containers {
            let mut running = total.clone();
            running.add(&request(container), 1);
            peak.raise_to(&running);
            if container.is_sidecar() {
                total = running;
            }
        }
        for container in &pod.spec.containers {
            total.add(&request(container), 1);
        }
        total.raise_to(&peak);
        total
    }

    fn of_container(container: &Container) -> Self {
        let mut resources = Self { assumed: ASSUMED, ..Self::default() };
        resources.override_with(&container.resources.requests);
        resources
    }

    /// Returns the requests that the node has applied, or else those of the spec.
    fn of_running_container(pod: &Pod, container: &Container) -> Self {
        let mut statuses =
            pod.status.container_statuses.iter().chain(&pod.status.init_container_statuses);
        let status = statuses.find(|own| own.name == container.name);

        let mut resources = Self::of_container(container);
        if let Some(applied) = status.and_then(|status| status.resources.as_ref()) {
            resources.override_with(&applied.requests);
        }
        resources
    }

    fn override_with(&mut self, list: &Map<Quantity>) {
        for (name, quantity) in list.iter() {
            let amount = if name == "cpu" { quantity.millis() } else { quantity.units() };
            let amount = amount.clamp(0, AMOUNT_MAX.into()) as i64;
            let Some(index) = STANDARD.iter().position(|own| *own == name) else {
                self.extended.insert(name.to_owned(), amount);
                continue;
            };
            self.standard[index] = amount;
            if let Some(assumed) = self.assumed.get_mut(index) {
                *assumed = amount;
            }
        }
    }

    /// Adds `other`, or subtracts it if `sign` is -1.
    pub(crate) fn add(&mut self, other: &Self, sign: i64) {
        self.combine(other, |own, other| own.saturating_add(other * sign));
    }

    fn raise_to(&mut self, other: &Self) {
        self.combine(other, i64::max);
    }

    fn combine(&mut self, other: &Self, operation: impl Fn(i64, i64) -> i64) {
        let own = self.standard.iter_mut().chain(&mut self.assumed).chain(&mut self.reserved);
        for (own, other) in
            own.zip(other.standard.iter().chain(&other.assumed).chain(&other.reserved))
        {
            *own = operation(*own, *other);
        }
        for (name, amount) in &other.extended {
            let own = self.extended.entry(name.clone()).or_default();
            *own = operation(*own, *amount);
        }
    }

    pub(crate) fn extended(&self, name: &str) -> i64 {
        self.extended.get(name).copied().unwrap_or_default()
    }
}
