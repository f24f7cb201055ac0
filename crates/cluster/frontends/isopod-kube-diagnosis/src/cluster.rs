//! The objects and the evidence that a diagnosis works on, and its entry points.
//!
//! A diagnosis runs twice. The first run notes which containers it would like to look into. The
//! caller fetches that evidence, and the second run uses it. Without evidence, the first run's
//! result is a complete diagnosis from the API alone.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::{Mutex, MutexGuard};

use isopod_diagnosis::{Observation, Problem, Report};
use serde_json::Value;

use crate::model::{Event, Object, Pod, Typed};
use crate::{IngressFault, VariableSource};

/// The label of the pods through which isopod makes a node fetch an image. They are never ready.
const IMAGE_PROBE_LABEL: &str = "isopod.io/image-probe";

/// The namespaces from which a kind is needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// Those of the examined objects.
    Own,
    /// All, because traffic crosses namespaces.
    All,
}

/// The `apiVersion` and kind of the objects that a [`Cluster`] should hold.
pub const ALL_KINDS: [(&str, &str, Reach); 17] = [
    ("v1", "Pod", Reach::Own),
    ("v1", "Event", Reach::Own),
    ("v1", "PersistentVolumeClaim", Reach::Own),
    ("apps/v1", "Deployment", Reach::Own),
    ("apps/v1", "ReplicaSet", Reach::Own),
    ("apps/v1", "StatefulSet", Reach::Own),
    ("apps/v1", "DaemonSet", Reach::Own),
    ("batch/v1", "Job", Reach::Own),
    ("batch/v1", "CronJob", Reach::Own),
    ("discovery.k8s.io/v1", "EndpointSlice", Reach::Own),
    ("networking.k8s.io/v1", "Ingress", Reach::Own),
    ("v1", "Node", Reach::All),
    ("v1", "Namespace", Reach::All),
    ("v1", "Service", Reach::All),
    ("networking.k8s.io/v1", "NetworkPolicy", Reach::All),
    ("networking.k8s.io/v1", "IngressClass", Reach::All),
    ("storage.k8s.io/v1", "StorageClass", Reach::All),
];

/// The objects that a survey begins with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Coverage {
    /// Workloads, Ingresses, the pods that should be running, and Services that lead nowhere.
    Availability,
    /// Also nodes, Services, claims, and pods and Jobs that have failed.
    Everything,
}

/// The name of a container in the cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContainerKey {
    /// The pod's namespace.
    pub namespace: String,
    /// The pod.
    pub pod: String,
    /// The container.
    pub container: String,
}

/// A request for the evidence from a container. The urgent ones sort first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Inspection {
    /// Whether the API shows nothing wrong with the container.
    pub seems_healthy: bool,
    /// The container.
    pub key: ContainerKey,
    /// Whether the log of its previous run is wanted.
    pub is_previous: bool,
    /// The runtime's ID of the container, if it is running.
    pub running_id: Option<String>,
    /// The paths whose space is wanted.
    pub mounts: Vec<String>,
    /// The objects whose variables are wanted.
    pub sources: Vec<VariableSource>,
}

/// The objects of a cluster, indexed, with the evidence that has been fetched.
#[derive(Debug, Default)]
pub struct Cluster {
    /// The time of the diagnosis, in seconds since the epoch.
    pub now_s: i64,
    /// Flags that advised commands need to reach this cluster, each after a space.
    pub connection_flags: String,
    /// The kinds that were listed in all namespaces. Only for these kinds does an object that is
    /// not here certainly not exist.
    pub complete_kinds: BTreeSet<String>,
    /// The kinds that the user may not list. An object of such a kind is never reported as missing.
    pub forbidden_kinds: BTreeSet<String>,
    /// Whether no evidence will be fetched, and mere suspicions are left out.
    pub is_brief: bool,
    /// The evidence from containers.
    pub observations: BTreeMap<ContainerKey, Observation>,
    /// The namespace and name of each Ingress that the built-in controller is responsible for.
    pub built_in_ingresses: BTreeSet<(String, String)>,
    /// The verdicts of the built-in Ingress controller.
    pub ingress_faults: Vec<IngressFault>,
    objects: Vec<Object>,
    by_kind: HashMap<String, Vec<usize>>,
    by_name: HashMap<(String, String, String), usize>,
    by_controller: HashMap<String, Vec<usize>>,
    events: HashMap<String, Vec<Event>>,
    unreadable: Vec<String>,
    notes: Mutex<Notes>,
}

/// What a run records besides problems.
#[derive(Debug, Default)]
struct Notes {
    /// The evidence that was asked for, and has not been fetched.
    wanted: BTreeSet<Inspection>,
    /// What was checked, and what could not be.
    coverage: Report,
}

impl Cluster {
    /// Returns an empty cluster.
    pub fn new(now_s: i64) -> Self {
        Self { now_s, ..Self::default() }
    }

    /// Adds objects, each with its `kind`.
    pub fn add(&mut self, values: &[Value]) {
        for value in values {
            let added = match value["kind"].as_str() {
                Some("Event") => Event::parse(value).map(|event| self.add_event(event)),
                _ => Object::parse(value).map(|object| self.add_object(object)),
            };
            self.unreadable.extend(added.err().map(|error| unreadable(value, &error)));
        }
    }

    fn add_event(&mut self, mut event: Event) {
        // A recorder marks the latest of many similar Events in this way.
        if let Some(message) = event.message.strip_prefix("(combined from similar events): ") {
            event.message = message.to_owned();
        }
        self.events.entry(event.involved_object.uid.clone()).or_default().push(event);
    }

    fn add_object(&mut self, object: Object) {
        let index = self.objects.len();
        let key = (object.kind.clone(), object.namespace().to_owned(), object.name().to_owned());
        self.by_name.insert(key, index);
        self.by_kind.entry(object.kind.clone()).or_default().push(index);
        if let Some(uid) = object.controller() {
            self.by_controller.entry(uid.to_owned()).or_default().push(index);
        }
        self.objects.push(object);
    }

    /// Returns the problems of an object and of those that it depends on.
    pub fn diagnose(&self, value: &Value) -> Report {
        match Object::parse(value) {
            Ok(object) => self.report(self.problems_of(&object)),
            Err(error) => {
                Report { unchecked: vec![unreadable(value, &error)], ..Report::default() }
            }
        }
    }

    /// Returns the problems in one namespace, or in all.
    pub fn survey(&self, namespace: Option<&str>, coverage: Coverage) -> Report {
        let uids = HashSet::<&str>::from_iter(self.objects.iter().map(|it| &*it.metadata.uid));
        let is_root = |object: &&Object| {
            // An owned object is examined through its owner. If the owner is not listed, as with an
            // operator's pods, the object is a root itself.
            let is_owned = object.controller().is_some_and(|uid| uids.contains(uid));
            let is_in_scope = namespace.is_none_or(|name| ["", name].contains(&object.namespace()));
            is_in_scope && !is_owned && self.is_covered(object, coverage)
        };
        let roots = self.objects.iter().filter(is_root);
        self.report(roots.flat_map(|root| self.problems_of(root)).collect())
    }

    fn is_covered(&self, object: &Object, coverage: Coverage) -> bool {
        let is_thorough = coverage == Coverage::Everything;
        match object.kind.as_str() {
            _ if object.is_terminating() => is_thorough && self.is_stuck(object),
            "Pod" if object.metadata.labels.contains_key(IMAGE_PROBE_LABEL) => false,
            "Pod" => is_thorough || object.pod().is_some_and(|pod| !pod.has_ended()),
            "Job" => is_thorough || !object.is("Failed"),
            "Service" => is_thorough || object.service().is_some_and(|it| self.is_stray(it)),
            "Node" | "PersistentVolumeClaim" => is_thorough,
            _ => object.workload().is_some() || object.ingress().is_some(),
        }
    }

    /// Examines an object. Of several objects with the same problem, only the first is named.
    pub(crate) fn problems_of(&self, object: &Object) -> Vec<Problem> {
        let mut problems = distinct(self.examine(object, 0));
        problems.iter_mut().for_each(|problem| problem.subject = object.label());
        problems
    }

    /// Returns the report of a run, and clears the notes of what was checked.
    pub(crate) fn report(&self, problems: Vec<Problem>) -> Report {
        let mut report = std::mem::take(&mut self.notes().coverage);
        problems.into_iter().for_each(|problem| report.add(problem));
        self.unreadable.iter().for_each(|what| report.skip(what));
        report
    }

    /// Returns the evidence that the runs so far have lacked, the most urgent first.
    pub fn take_inspections(&self) -> Vec<Inspection> {
        std::mem::take(&mut self.notes().wanted).into_iter().collect()
    }

    fn notes(&self) -> MutexGuard<'_, Notes> {
        isopod_base::lock(&self.notes)
    }

    /// Notes for the report that these things were checked.
    pub(crate) fn checks(&self, what: &[&str]) {
        what.iter().for_each(|what| self.notes().coverage.check(what));
    }

    /// Notes for the report that something could not be checked.
    pub(crate) fn skips(&self, what: impl Into<String>) {
        self.notes().coverage.skip(what);
    }

    /// Returns the evidence from a container, or notes that it is wanted.
    pub(crate) fn observe(&self, inspection: Inspection) -> Option<&Observation> {
        let found = self.observations.get(&inspection.key);
        if found.is_none() {
            self.notes().wanted.insert(inspection);
        }
        found
    }

    pub(crate) fn is_forbidden(&self, kind: &str) -> bool {
        self.forbidden_kinds.contains(kind)
    }

    pub(crate) fn all(&self, kind: &str) -> impl Iterator<Item = &Object> + use<'_> {
        self.by_kind.get(kind).into_iter().flatten().map(|index| &self.objects[*index])
    }

    pub(crate) fn all_in(&self, kind: &str, namespace: &str) -> Vec<&Object> {
        self.all(kind).filter(|object| object.namespace() == namespace).collect()
    }

    pub(crate) fn pods_in(&self, namespace: &str) -> Vec<Typed<'_, Pod>> {
        self.all_in("Pod", namespace).into_iter().filter_map(Object::pod).collect()
    }

    pub(crate) fn workloads_in(&self, namespace: &str) -> Vec<&Object> {
        let kinds = ["Deployment", "StatefulSet", "DaemonSet", "CronJob", "Job"];
        kinds.into_iter().flat_map(|kind| self.all_in(kind, namespace)).collect()
    }

    pub(crate) fn find(&self, kind: &str, namespace: &str, name: &str) -> Option<&Object> {
        let key = (kind.to_owned(), namespace.to_owned(), name.to_owned());
        self.by_name.get(&key).map(|index| &self.objects[*index])
    }

    pub(crate) fn dependents(&self, owner: &Object) -> Vec<&Object> {
        let indexes = self.by_controller.get(&owner.metadata.uid).into_iter().flatten();
        indexes.map(|index| &self.objects[*index]).collect()
    }

    /// Returns an object's latest Event that passes a test.
    pub(crate) fn last_event(
        &self,
        object: &Object,
        test: impl Fn(&Event) -> bool,
    ) -> Option<&Event> {
        let events = self.events.get(&object.metadata.uid)?.iter().filter(|event| test(event));
        // An Event without a numeric resource version counts as the oldest.
        events.max_by_key(|event| event.metadata.resource_version.parse::<u64>().unwrap_or(0))
    }

    pub(crate) fn last_event_s(&self) -> i64 {
        self.events.values().flatten().map(|event| event.last_timestamp.0).max().unwrap_or(0)
    }

    /// Returns a command in backticks that reaches an object's cluster and namespace.
    pub(crate) fn kubectl(&self, object: &Object, words: &str) -> String {
        let namespace = match object.namespace() {
            "" => String::new(),
            name => format!(" -n {name}"),
        };
        format!("`isopod kubectl{}{namespace} {words}`", self.connection_flags)
    }
}

/// Drops the problems whose text an earlier one has.
pub(crate) fn distinct(mut problems: Vec<Problem>) -> Vec<Problem> {
    let mut seen = HashSet::new();
    problems.retain(|problem| seen.insert(problem.problem.clone()));
    problems
}

fn unreadable(value: &Value, error: &serde_json::Error) -> String {
    format!("the {} {}, which cannot be read: {error}", value["kind"], value["metadata"]["name"])
}
