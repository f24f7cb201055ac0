//! Workloads: each is one pod, with a command task, a task group or a custom executor in it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Deref;

use isopod_kube_types::Key;
use isopod_offers_allocator::Quantities;
use serde::{Deserialize, Serialize};

use crate::Batch;
use crate::context::Context;
use crate::manifest::{EXECUTOR_CONTAINER, Manifest};
use crate::messages::{ContainerStatus, ExecutorInfo, Id, NetworkStatus, Verbatim};
use crate::records::{RecordId, Table};
use crate::resources::Resources;
use crate::tasks::{Outcome, TaskKey, Tasks};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Workload {
    pub(crate) namespace: String,
    pub(crate) framework: String,
    pub(crate) agent: String,
    pub(crate) role: String,
    /// A command task has none.
    pub(crate) executor: Option<Verbatim<ExecutorInfo>>,
    /// Whether the pod runs a custom executor, as opposed to one container for each task.
    pub(crate) is_custom: bool,
    /// The pod group that the task groups of one default executor form, if the node has those.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pod_group: Option<String>,
    /// The executor's own resources.
    pub(crate) resources: Resources,
    /// The objects to create, until the pod has been seen.
    pub(crate) manifest: Option<Manifest>,
    /// The settings that have no effect, each with its reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) ignored: Vec<String>,
    pub(crate) stop: Option<Stop>,
    pub(crate) has_subscribed: bool,
    /// The namespace and the name of its pod.
    #[serde(skip)]
    pub(crate) pod: Key,
    /// The IDs of its tasks that have not ended.
    #[serde(skip)]
    pub(crate) tasks: BTreeSet<String>,
    /// The resources of the executor and those tasks.
    #[serde(skip)]
    pub(crate) held: Resources,
    #[serde(skip)]
    pub(crate) progress: Progress,
    #[serde(skip)]
    pub(crate) unschedulable_since: Option<i64>,
    #[serde(skip)]
    pub(crate) running_since: Option<i64>,
    /// The revision of the pod for which a resize was last requested.
    #[serde(skip)]
    pub(crate) resized_revision: u64,
    /// The most that was requested for that revision. It may yet be granted, so it is not offered.
    #[serde(skip)]
    pub(crate) pending_size: Quantities,
}

impl Workload {
    pub(crate) fn executor_id(&self) -> Option<&String> {
        self.executor.as_ref().map(|executor| &executor.executor_id.value)
    }

    /// Returns the message that tells a framework of the ignored settings, or nothing.
    pub(crate) fn notice(&self) -> String {
        if self.ignored.is_empty() {
            String::new()
        } else {
            format!("Ignored: {}", self.ignored.join("; "))
        }
    }

    /// Returns `NAMESPACE.POD.CONTAINER`, for a task's container or else for the executor's.
    pub(crate) fn container_id(&self, container: Option<&str>) -> Id {
        let container = container.unwrap_or(EXECUTOR_CONTAINER);
        Id { value: format!("{}.{}.{container}", self.namespace, self.pod.name) }
    }

    pub(crate) fn container_status(
        &self,
        container: Option<&str>,
        addresses: Vec<IpAddr>,
    ) -> ContainerStatus {
        let network =
            NetworkStatus { ip_addresses: addresses.into_iter().map(Into::into).collect() };
        ContainerStatus {
            container_id: self.container_id(container),
            network_infos: (!network.ip_addresses.is_empty()).then(|| vec![network]),
            executor_pid: None,
        }
    }
}

/// The decision to end a workload.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Stop {
    /// The result of the tasks that this ends.
    pub(crate) outcome: Outcome,
    /// The grace period, if it is not the pod's own.
    pub(crate) grace_ms: Option<i64>,
    /// The time at which the pod is deleted. An executor gets time to exit by itself.
    pub(crate) delete_at: i64,
}

/// The state of the request that creates the pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    DueAt(i64),
    Running,
    DoneAt(i64),
}

impl Default for Progress {
    fn default() -> Self {
        Self::DueAt(0)
    }
}

/// All workloads, by the name of their pod, which is unique across namespaces.
#[derive(Debug, Default)]
pub(crate) struct Workloads {
    table: Table<String, Workload>,
    by_agent: BTreeMap<String, BTreeSet<String>>,
}

impl Deref for Workloads {
    type Target = BTreeMap<String, Workload>;

    fn deref(&self) -> &Self::Target {
        &self.table
    }
}

impl Workloads {
    pub(crate) fn restore(&mut self, name: String, mut workload: Workload) {
        self.link(&name, &mut workload);
        self.table.unstored().insert(name, workload);
    }

    pub(crate) fn save(&mut self, batch: &mut Batch) {
        for (name, workload) in self.table.take_changes() {
            RecordId::Workload(name).write(workload, batch);
        }
    }

    pub(crate) fn insert(&mut self, name: String, mut workload: Workload) {
        self.link(&name, &mut workload);
        self.table.insert(name, workload);
    }

    fn link(&mut self, name: &str, workload: &mut Workload) {
        workload.pod = Key::new(&workload.namespace, name);
        self.by_agent.entry(workload.agent.clone()).or_default().insert(name.to_owned());
    }

    /// Forgets a workload, and ends the stream of its executor.
    pub(crate) fn remove(&mut self, name: &str, context: &mut Context) {
        let Some(workload) = self.table.remove(name) else {
            return;
        };
        let names = self.by_agent.entry(workload.agent.clone()).or_default();
        names.remove(name);
        if names.is_empty() {
            self.by_agent.remove(&workload.agent);
        }

        context.queue_agent(&workload.agent);
        context.outbox.close_executor(name);
    }

    /// Returns a workload to change, and stores it with the next batch.
    pub(crate) fn edit(&mut self, name: &str) -> &mut Workload {
        self.table.edit(name)
    }

    /// Returns a workload for a change to the fields that are not stored.
    pub(crate) fn transient(&mut self, name: &str) -> &mut Workload {
        self.table.unstored().get_mut(name).expect("the caller has the workload")
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.keys().cloned().collect()
    }

    pub(crate) fn of_pod(&self, pod: &Key) -> Option<&Workload> {
        self.get(&pod.name).filter(|workload| workload.namespace == pod.namespace)
    }

    pub(crate) fn on_agent<'a>(
        &'a self,
        agent: &str,
    ) -> impl Iterator<Item = (&'a String, &'a Workload)> + use<'a> {
        self.by_agent.get(agent).into_iter().flatten().map(|name| (name, &self.table[name]))
    }

    pub(crate) fn names_on(&self, agent: &str) -> Vec<String> {
        self.on_agent(agent).map(|(name, _)| name.clone()).collect()
    }

    pub(crate) fn is_any_on(&self, agent: &str) -> bool {
        self.by_agent.contains_key(agent)
    }

    /// Returns the tasks of a workload that have not ended.
    pub(crate) fn live_tasks(&self, name: &str) -> Vec<TaskKey> {
        let Some(workload) = self.get(name) else {
            return Vec::new();
        };
        workload.tasks.iter().map(|task| TaskKey::new(&workload.framework, task)).collect()
    }

    /// Sums a workload's resources again, after a task has joined or left it.
    pub(crate) fn recount(&mut self, name: &str, tasks: &Tasks, context: &mut Context) {
        let mut held = self[name].resources.clone();
        for key in self.live_tasks(name) {
            held.add(&tasks[&key].resources);
        }
        self.transient(name).held = held;

        context.queue_agent(&self[name].agent);
        context.queue_workload(name);
    }
}
