//! A task: one pod, which runs its container once.

use isopod_base::times::Timestamp;
use isopod_kube_schema::Object;
use isopod_kube_types::Json;
use isopod_kube_types::core::Pod;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::engine_settings::without_nulls;
use crate::labels::{self, GATE};
use crate::{Kind, Mode, Node, Record, Service, network, node_id, placement, status};

/// A task, from its pod or from the history.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Task {
    /// Its ID.
    pub id: String,
    /// Its pod's name.
    pub pod: String,
    /// Its slot's number or, in a global service, its Node's name.
    pub slot: String,
    /// The revision of the service that it runs.
    pub revision: String,
    /// Its `TaskTemplate`.
    pub spec: Value,
    /// Its job's iteration.
    pub iteration: Option<u64>,
    /// Its Node's name, once it has one.
    pub node: String,
    /// Its IP address.
    pub address: String,
    /// Docker's `Status`, without the timestamp.
    pub status: Value,
    /// Docker's `DesiredState`.
    pub desired: String,
    /// The time of its creation.
    pub created: Timestamp,
    /// The time at which it was first running and healthy.
    pub started: Option<Timestamp>,
    /// The time at which it ended, or was given up.
    pub ended: Option<Timestamp>,
    /// The earlier restarts in its slot that count towards `MaxAttempts`.
    pub restarts: Vec<Timestamp>,
    /// The end of a failed container's output, which outlives the pod.
    pub output: String,
}

/// A service with its pods and tasks.
#[derive(Debug)]
pub struct Observed<'a> {
    /// The service.
    pub service: Service<'a>,
    /// All members of the swarm.
    pub nodes: &'a [Node],
    /// Its pods.
    pub pods: Vec<&'a Value>,
    /// The tasks in its history.
    pub history: Vec<Task>,
    /// The tasks that are not in its history yet.
    pub live: Vec<Task>,
}

impl<'a> Observed<'a> {
    /// Selects a service's part of the pods and the task records.
    pub fn new(
        service: &'a Record,
        nodes: &'a [Node],
        pods: &'a [Value],
        history: &[Record],
        now: Timestamp,
    ) -> Self {
        let is_own = |object: &Value| object.label(labels::SERVICE) == Some(service.id());
        let records = history.iter().filter(|record| is_own(&record.object));
        let history = records.filter_map(|record| Task::deserialize(record.spec()).ok()).collect();
        let pods = pods.iter().filter(|pod| is_own(pod)).collect();
        let mut this = Self { service: Service(service), nodes, pods, history, live: Vec::new() };
        let revision = this.service.revision();
        let live = this.pods.iter().filter(|pod| !this.is_archived(pod));
        this.live = live.filter_map(|pod| this.task_of(pod, &revision, now)).collect();
        this
    }

    /// Returns all of its tasks.
    pub fn tasks(&self) -> impl Iterator<Item = &Task> {
        self.live.iter().chain(&self.history)
    }

    /// Returns whether a pod's task is in the history, or has been.
    pub(crate) fn is_archived(&self, pod: &Value) -> bool {
        let Some(id) = pod.label(labels::TASK) else { return false };
        !is_gated(pod) && !pod.has_finalizer(labels::FINALIZER)
            || self.history.iter().any(|task| task.id == id)
    }

    /// Returns the nodes on which a global service should have a task.
    pub fn eligible_nodes(&self) -> Vec<&Node> {
        let mut placement = placement::of(&self.service.spec().task_template).unwrap_or_default();
        placement.constraints.extend(self.service.homes().into_iter().map(placement::on_node));
        let is_usable = |node: &&Node| !node.is_down() && node.availability() != "drain";
        self.nodes.iter().filter(is_usable).filter(|node| placement.admits(&node.object)).collect()
    }

    /// Returns the number of slots that should have a task.
    pub fn desired_count(&self) -> usize {
        match self.service.mode() {
            Mode::Replicated(count) | Mode::ReplicatedJob { completions: count, .. } => {
                count as usize
            }
            Mode::Global | Mode::GlobalJob => self.eligible_nodes().len(),
        }
    }

    /// Returns Docker's `ServiceStatus`.
    pub fn status(&self) -> Value {
        let revision = self.service.revision();
        let running = self.live.iter().filter(|task| task.state() == "running").count();
        let is_job = self.service.mode().is_job();
        let is_done =
            |task: &&Task| is_job && task.revision == revision && task.state() == "complete";
        let completed = self.tasks().filter(is_done).count();
        let desired = match self.service.mode() {
            Mode::ReplicatedJob { concurrency, .. } => concurrency as usize,
            Mode::GlobalJob => self.desired_count().saturating_sub(completed),
            Mode::Replicated(_) | Mode::Global => self.desired_count(),
        };
        json!({"RunningTasks": running, "DesiredTasks": desired, "CompletedTasks": completed})
    }

    /// Returns a pod's slot, if it has one.
    pub(crate) fn slot_of(&self, pod: &'a Value) -> Option<&'a str> {
        if !self.service.mode().is_global() {
            return pod.label(labels::SLOT);
        }
        let affinity = &pod["spec"]["affinity"]["nodeAffinity"];
        let terms =
            &affinity["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"];
        terms[0]["matchFields"][0]["values"][0].as_str()
    }

    /// Returns whether a Node is down or has been removed.
    pub(crate) fn is_lost(&self, node: &str) -> bool {
        !node.is_empty() && !self.nodes.iter().any(|it| it.name() == node && !it.is_down())
    }

    fn task_of(&self, pod: &'a Value, revision: &str, now: Timestamp) -> Option<Task> {
        let annotation = |name| pod.annotation(name).unwrap_or_default();
        let typed = Pod::from_json(pod).ok()?;
        let terminated = status::terminated(&typed);
        let mut task = Task {
            id: pod.label(labels::TASK)?.to_owned(),
            pod: pod.name().to_owned(),
            slot: self.slot_of(pod)?.to_owned(),
            revision: pod.label(labels::REVISION)?.to_owned(),
            spec: serde_json::from_str(annotation(labels::TASK_SPEC)).ok()?,
            iteration: annotation(labels::ITERATION).parse().ok(),
            node: typed.spec.node_name.clone(),
            address: typed.status.pod_ip.clone(),
            status: status::describe(&typed),
            desired: if self.service.mode().is_job() { "complete" } else { "running" }.to_owned(),
            created: Timestamp::parse(annotation(labels::CREATED)).ok()?,
            started: status::started(&typed),
            ended: None,
            restarts: serde_json::from_str(annotation(labels::RESTARTS)).unwrap_or_default(),
            output: terminated.map(|end| end.message.clone()).unwrap_or_default(),
        };

        let is_over = task.is_over();
        // The DaemonSet controller deletes a pod that has ended by itself.
        let has_ended_first = is_over
            && self.service.mode() == Mode::Global
            && task.revision == revision
            && self.eligible_nodes().iter().any(|node| node.name() == task.slot);
        if pod.is_terminating() && !has_ended_first {
            "shutdown".clone_into(&mut task.desired);
            if is_over
                || task.node.is_empty()
                || typed.metadata.deletion_grace_period_seconds == Some(0)
            {
                task.status["State"] = "shutdown".into();
                task.status["Message"] = "shutdown".into();
                task.status["Err"] = Value::Null;
                task.ended = Some(now);
            }
        } else if is_over {
            let finished = terminated.and_then(|end| status::timestamp(end.finished_at));
            task.ended = finished.or(Some(now));
            if task.state() != "complete" || !self.service.mode().is_job() {
                "shutdown".clone_into(&mut task.desired);
            }
        } else if is_gated(pod) {
            "ready".clone_into(&mut task.desired);
        }

        if task.ended.is_none() && self.is_lost(&task.node) {
            "shutdown".clone_into(&mut task.desired);
            task.ended = Some(now);
        }
        Some(task)
    }
}

pub(crate) fn is_gated(pod: &Value) -> bool {
    pod["spec"]["schedulingGates"].items().iter().any(|gate| gate["name"] == GATE)
}

impl Task {
    /// Returns Docker's word for its state.
    pub fn state(&self) -> &str {
        self.status["State"].text()
    }

    /// Returns whether it ended by itself.
    pub fn is_over(&self) -> bool {
        ["complete", "failed", "rejected"].contains(&self.state())
    }

    /// Returns its node's ID, or an empty string.
    pub fn node_id(&self, service: Service<'_>) -> String {
        let name = if service.mode().is_global() { &self.slot } else { &self.node };
        if name.is_empty() { String::new() } else { node_id(name) }
    }

    /// Returns its name: `SERVICE.SLOT.ID`.
    pub fn name(&self, service: Service<'_>) -> String {
        let slot =
            if service.mode().is_global() { self.node_id(service) } else { self.slot.clone() };
        format!("{}.{slot}.{}", service.0.name(), self.id)
    }

    /// Returns its record for the history of a service.
    pub fn record(&self, service: &Record) -> Record {
        let mut record = Record::new(Kind::Task, &self.id, &self.id, json!(self), self.created);
        record.object["metadata"]["labels"][labels::SERVICE] = service.id().into();
        record
    }

    /// Returns the document that clients see.
    pub fn describe(&self, service: Service<'_>, networks: &[Record]) -> Value {
        let changed = self.ended.or(self.started).map_or(self.created, |it| it.max(self.created));
        let attachment = |attachment: &Value| {
            let network = network::resolve(networks, attachment["Target"].text()).ok()?;
            let addresses = (!self.address.is_empty()).then(|| [format!("{}/32", self.address)]);
            let spec = json!({"Name": network.name(), "Labels": network.spec()["Labels"], "Scope": "swarm",
                "DriverConfiguration": {"Name": network.spec()["Driver"]}});
            Some(json!({"Network": {"ID": network.id(), "Spec": spec}, "Addresses": addresses}))
        };
        let attachments = self.spec["Networks"].as_array();
        let mut document = json!({
            "ID": self.id,
            "Version": {"Index": 1 + u8::from(self.started.is_some()) + u8::from(self.ended.is_some())},
            "CreatedAt": self.created.rfc3339_nanos(),
            "UpdatedAt": changed.rfc3339_nanos(),
            "Labels": {},
            "Spec": self.spec,
            "ServiceID": service.0.id(),
            "Slot": self.slot.parse::<u64>().ok().filter(|slot| *slot > 0),
            "NodeID": Some(self.node_id(service)).filter(|id| !id.is_empty()),
            "Status": self.status,
            "DesiredState": self.desired,
            "JobIteration": self.iteration.map(|index| json!({"Index": index})),
            "NetworksAttachments": attachments.map(|all| Value::from_iter(all.iter().filter_map(attachment))),
        });
        document["Status"]["Timestamp"] = changed.rfc3339_nanos().into();
        without_nulls(document)
    }
}
