//! A task: one pod, which runs its container once.

use isopod_base::times::Timestamp;
use isopod_kube_schema::Object;
use isopod_kube_types::Meta;
use isopod_kube_types::core::Pod;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::json::{edit, edit_metadata, read_object, view, without_nulls};
use crate::leases::{Holder, Table};
use crate::plugins::Shortage;
use crate::pod::TaskPod;
use crate::spec::{Availability, NetworkAttachment, TaskSpec};
use crate::status::{self, State, TaskStatus};
use crate::{Kind, Mode, Node, Record, Service, labels, network, node_id, placement, subnets};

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

/// The `State` of a task's status alone, as a [`State`] or as text.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct StateOnly<T: Default> {
    state: T,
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
        let pods = this.task_pods().zip(&this.pods).filter(|(pod, _)| !this.is_archived(pod));
        let live =
            pods.filter_map(|(pod, json)| this.task_of(&pod, &read_object(json), &revision, now));
        this.live = live.collect();
        this
    }

    /// Returns all of its tasks.
    pub fn tasks(&self) -> impl Iterator<Item = &Task> {
        self.live.iter().chain(&self.history)
    }

    /// Returns [`Self::pods`] as types.
    pub(crate) fn task_pods(&self) -> impl Iterator<Item = TaskPod> {
        self.pods.iter().map(|pod| read_object(pod))
    }

    /// Returns whether a pod's task is in the history, or has been.
    pub(crate) fn is_archived(&self, pod: &TaskPod) -> bool {
        let Some(id) = pod.label(labels::TASK) else { return false };
        !pod.is_gated() && !pod.has_finalizer(labels::FINALIZER)
            || self.history.iter().any(|task| task.id == id)
    }

    /// Returns the nodes on which a global service should have a task.
    pub fn eligible_nodes(&self) -> Vec<&Node> {
        let mut placement = placement::of(&self.service.spec().task_template).unwrap_or_default();
        placement.constraints.extend(self.service.homes().iter().map(placement::at_home));

        let is_usable =
            |node: &&Node| !node.is_down() && node.spec().availability != Some(Availability::Drain);
        let is_admitted = |node: &&Node| placement.admits_labels(&node.labels());
        self.nodes.iter().filter(is_usable).filter(is_admitted).collect()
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
        let running = self.live.iter().filter(|task| task.is(State::Running)).count();
        let is_job = self.service.mode().is_job();
        let is_done =
            |task: &&Task| is_job && task.revision == revision && task.is(State::Complete);
        let completed = self.tasks().filter(is_done).count();
        let desired = match self.service.mode() {
            Mode::ReplicatedJob { concurrency, .. } => concurrency as usize,
            Mode::GlobalJob => self.desired_count().saturating_sub(completed),
            Mode::Replicated(_) | Mode::Global => self.desired_count(),
        };
        json!({"RunningTasks": running, "DesiredTasks": desired, "CompletedTasks": completed})
    }

    /// Returns a pod's slot, if it has one.
    pub(crate) fn slot_of<'p>(&self, pod: &'p TaskPod) -> Option<&'p str> {
        if self.service.mode().is_global() { pod.target_node() } else { pod.label(labels::SLOT) }
    }

    /// Returns whether a Node is down or has been removed.
    pub(crate) fn is_lost(&self, node: &str) -> bool {
        !node.is_empty() && !self.nodes.iter().any(|it| it.name() == node && !it.is_down())
    }

    /// Returns the task of a pod that has become one. `whole` is the same pod with its containers.
    fn task_of(&self, pod: &TaskPod, whole: &Pod, revision: &str, now: Timestamp) -> Option<Task> {
        let annotation = |name| pod.annotation(name).unwrap_or_default();
        let terminated = status::terminated(whole);
        let mut status = TaskStatus::of(whole);
        let mut task = Task {
            id: pod.label(labels::TASK)?.to_owned(),
            pod: pod.name().to_owned(),
            slot: self.slot_of(pod)?.to_owned(),
            revision: pod.label(labels::REVISION)?.to_owned(),
            spec: serde_json::from_str(annotation(labels::TASK_SPEC)).ok()?,
            iteration: annotation(labels::ITERATION).parse().ok(),
            node: pod.spec.node_name.clone(),
            address: whole.status.pod_ip.clone(),
            status: Value::Null,
            desired: if self.service.mode().is_job() { "complete" } else { "running" }.to_owned(),
            created: Timestamp::parse(annotation(labels::CREATED)).ok()?,
            started: status::started(whole),
            ended: None,
            restarts: serde_json::from_str(annotation(labels::RESTARTS)).unwrap_or_default(),
            output: terminated.map(|end| end.message.clone()).unwrap_or_default(),
        };

        let is_over = status.state.is_over();
        // The DaemonSet controller deletes a pod that has ended by itself.
        let has_ended_first = is_over
            && self.service.mode() == Mode::Global
            && task.revision == revision
            && self.eligible_nodes().iter().any(|node| node.name() == task.slot);
        if pod.is_terminating() && !has_ended_first {
            "shutdown".clone_into(&mut task.desired);
            if is_over
                || task.node.is_empty()
                || pod.metadata.deletion_grace_period_seconds == Some(0)
            {
                status.shut_down();
                task.ended = Some(now);
            }
        } else if is_over {
            let finished = terminated.and_then(|end| status::timestamp(end.finished_at));
            task.ended = finished.or(Some(now));
            if status.state != State::Complete || !self.service.mode().is_job() {
                "shutdown".clone_into(&mut task.desired);
            }
        } else if pod.is_gated() {
            match Shortage::of(pod, self).obstacle() {
                Some(obstacle) => status.err = Some(obstacle),
                None => "ready".clone_into(&mut task.desired),
            }
        }

        if task.ended.is_none() && self.is_lost(&task.node) {
            "shutdown".clone_into(&mut task.desired);
            task.ended = Some(now);
        }
        task.status = json!(status);
        Some(task)
    }
}

impl Task {
    /// Returns Docker's word for its state.
    pub fn state(&self) -> &str {
        view::<StateOnly<&str>>(&self.status).state
    }

    pub(crate) fn is(&self, state: State) -> bool {
        view::<StateOnly<State>>(&self.status).state == state
    }

    /// Returns whether it ended by itself.
    pub fn is_over(&self) -> bool {
        view::<StateOnly<State>>(&self.status).state.is_over()
    }

    /// Returns the ID of its container, once it has one.
    pub fn container_id(&self) -> Option<String> {
        Some(view::<TaskStatus>(&self.status).container_status?.container_id)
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
        edit_metadata(&mut record.object, |it| it.labels.insert(labels::SERVICE, service.id()));
        record
    }

    /// Returns the document that clients see, with the task's addresses in its networks' subnets.
    pub fn describe(&self, service: Service<'_>, networks: &[Record], leases: &Table) -> Value {
        let changed = self.ended.or(self.started).map_or(self.created, |it| it.max(self.created));
        let mut status = self.status.clone();
        let holder = Holder::task(&self.id);
        edit(&mut status, |status: &mut TaskStatus| {
            status.timestamp = Some(changed.rfc3339_nanos());
            // A pod's status does not say why it has no sandbox.
            status.err = status.err.take().or_else(|| leases.refusal(&holder).cloned());
        });

        let attachment = |attachment: &NetworkAttachment| {
            let network = network::resolve(networks, &attachment.target).ok()?;
            let address = match subnets::has_leases(&network) {
                true => leases.address(network.id(), &holder),
                false => (!self.address.is_empty()).then(|| format!("{}/32", self.address)),
            };
            let addresses = address.map(|address| [address]);
            let spec = json!({
                "Name": network.name(),
                "Labels": view::<network::Verbatim>(network.spec()).labels,
                "Scope": "swarm",
                "DriverConfiguration": {"Name": network::spec_of(&network).driver},
            });
            Some(json!({"Network": {"ID": network.id(), "Spec": spec}, "Addresses": addresses}))
        };
        let joined = view::<TaskSpec>(&self.spec).networks;
        let attachments = Vec::from_iter(joined.iter().filter_map(attachment));

        without_nulls(json!({
            "ID": self.id,
            "Version": {"Index": 1 + u8::from(self.started.is_some()) + u8::from(self.ended.is_some())},
            "CreatedAt": self.created.rfc3339_nanos(),
            "UpdatedAt": changed.rfc3339_nanos(),
            "Labels": {},
            "Spec": self.spec,
            "ServiceID": service.0.id(),
            "Slot": self.slot.parse::<u64>().ok().filter(|slot| *slot > 0),
            "NodeID": Some(self.node_id(service)).filter(|id| !id.is_empty()),
            "Status": status,
            "DesiredState": self.desired,
            "JobIteration": self.iteration.map(|index| json!({"Index": index})),
            "NetworksAttachments": (!joined.is_empty()).then_some(attachments),
        }))
    }
}
