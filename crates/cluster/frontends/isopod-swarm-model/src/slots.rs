//! Plans which pods may start, and which tasks enter or leave the history.
//!
//! Kubernetes' controllers create and delete the pods. Each new pod waits behind a scheduling gate
//! until it has a slot, the slot's last task has ended, and the restart policy allows another.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_kube_types::{Json, Meta};
use serde_json::{Value, json};

use crate::json::{read_object, view};
use crate::plugins::Shortage;
use crate::pod::{PodPatch, TaskPod};
use crate::spec::{RestartCondition, RestartPolicy, TaskSpec, UpdateOrder, duration};
use crate::status::State;
use crate::{Mode, Observed, Task, derive_id, labels, placement};

/// A ReplicaSet removes the pods with the lowest cost first.
const DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";
/// The label by which a Deployment tells its ReplicaSets apart.
const TEMPLATE_HASH: &str = "pod-template-hash";

/// A change to carry out.
#[derive(Debug, Clone)]
pub enum Step {
    /// Stores a task in the history.
    Archive(Box<Task>),
    /// Removes the task with this ID from the history.
    Forget(String),
    /// Applies a strategic merge patch to a pod.
    PatchPod(String, Value),
    /// Deletes a pod.
    DeletePod(String),
}

/// The steps for one service.
#[derive(Debug, Default)]
pub struct Plan {
    /// The steps, in order.
    pub steps: Vec<Step>,
    /// The time after which a restart delay ends.
    pub wake: Option<Duration>,
}

/// Returns the step that lets a pod go once its task has left the history, or its service is gone.
pub fn release(pod: &Value) -> Option<Step> {
    remove_finalizer(&read_object(pod))
}

fn remove_finalizer(pod: &TaskPod) -> Option<Step> {
    let mut patch = PodPatch::default();
    patch.remove_finalizer(labels::FINALIZER);
    pod.has_finalizer(labels::FINALIZER).then(|| Step::PatchPod(pod.name().into(), patch.to_json()))
}

/// Plans a service's next steps. `history_limit` is the number of tasks to keep for each slot.
pub fn plan(observed: &Observed<'_>, history_limit: usize, now: Timestamp) -> Plan {
    let mut plan = Plan::default();
    let ended = observed.live.iter().filter(|task| task.ended.is_some());
    plan.steps.extend(ended.map(|task| Step::Archive(Box::new(task.clone()))));
    if !plan.steps.is_empty() {
        return plan;
    }

    let pods = Vec::from_iter(observed.task_pods());
    let mut planner = Planner::new(observed, &pods, now);
    let is_settled = planner.admit(&pods, &mut plan);
    let forgotten = planner.expired(history_limit, is_settled);

    for pod in pods.iter().filter(|pod| observed.is_archived(pod)) {
        // A pod stays for its log and its anonymous volumes, as long as its task is in the history.
        // If a controller deletes it meanwhile, the finalizer makes its node keep the container.
        let has_ended = pod.has_ended();
        let is_own = |task: &Task| task.pod == pod.name() && !forgotten.contains(&task.id);
        let is_kept = observed.history.iter().any(is_own);
        if !(pod.is_terminating() || has_ended && is_kept) {
            plan.steps.push(Step::DeletePod(pod.name().to_owned()));
        }

        let node = &pod.spec.node_name;
        let is_unreachable = node.is_empty() || !has_ended && observed.is_lost(node);
        if !is_kept || is_unreachable {
            plan.steps.extend(remove_finalizer(pod));
        }
    }
    plan.steps.extend(forgotten.into_iter().map(Step::Forget));
    plan.steps.extend(misplaced(observed, &pods));
    plan
}

/// Returns the steps that stop the replicas whose nodes no longer meet their constraints, as Docker's
/// constraint enforcer does. Kubernetes checks those only when it places a pod.
fn misplaced(observed: &Observed<'_>, pods: &[TaskPod]) -> Vec<Step> {
    if !matches!(observed.service.mode(), Mode::Replicated(_)) {
        return Vec::new();
    }

    let mut specs = BTreeMap::new();
    let mut steps = Vec::new();
    for task in &observed.live {
        let spec: &TaskSpec = specs.entry(&task.revision).or_insert_with(|| view(&task.spec));
        let node = observed.nodes.iter().find(|node| node.name() == task.node);
        if node.is_some_and(|node| placement::is_violated(spec, node))
            && pods.iter().any(|pod| pod.name() == task.pod && !pod.is_terminating())
        {
            steps.push(Step::DeletePod(task.pod.clone()));
        }
    }
    steps
}

struct Planner<'a> {
    observed: &'a Observed<'a>,
    now: Timestamp,
    revision: String,
    starts_first: bool,
    restart_policy: RestartPolicy,
    /// The pods in each slot whose tasks have not ended.
    occupants: BTreeMap<String, Vec<&'a TaskPod>>,
    /// The history of each slot, the oldest task first.
    history: BTreeMap<&'a str, Vec<&'a Task>>,
}

/// The restart policy's decision on a slot's next task.
enum Restart {
    Never,
    /// At this time, with these restarts counted.
    At(Timestamp, Vec<Timestamp>),
}

impl<'a> Planner<'a> {
    fn new(observed: &'a Observed<'a>, pods: &'a [TaskPod], now: Timestamp) -> Self {
        let mut occupants = BTreeMap::<_, Vec<_>>::new();
        for pod in pods.iter().filter(|pod| !observed.is_archived(pod)) {
            if let Some(slot) = observed.slot_of(pod) {
                occupants.entry(slot.to_owned()).or_default().push(pod);
            }
        }

        let mut history = BTreeMap::<_, Vec<_>>::new();
        for task in &observed.history {
            history.entry(task.slot.as_str()).or_default().push(task);
        }
        history.values_mut().for_each(|tasks| tasks.sort_by_key(|task| task.created));

        let starts_first = observed.service.update_config().order == UpdateOrder::StartFirst;
        Self {
            observed,
            now,
            revision: observed.service.revision(),
            starts_first,
            restart_policy: observed.service.spec().task_template.restart_policy,
            occupants,
            history,
        }
    }

    fn is_current(&self, pod: &TaskPod) -> bool {
        pod.label(labels::REVISION) == Some(&self.revision)
    }

    fn last_task(&self, slot: &str) -> Option<&'a Task> {
        self.history.get(slot)?.last().copied()
    }

    /// Returns the pods that keep a slot: all but those that are stopping.
    fn holders(&self, slot: &str) -> impl Iterator<Item = &'a TaskPod> {
        self.occupants.get(slot).into_iter().flatten().copied().filter(|pod| !pod.is_terminating())
    }

    fn is_held(&self, slot: &str) -> bool {
        self.holders(slot).next().is_some()
    }

    fn held_count(&self) -> usize {
        self.occupants.keys().filter(|slot| self.is_held(slot)).count()
    }

    /// Plans the gated pods. Returns whether each of them has a slot.
    fn admit(&mut self, pods: &'a [TaskPod], plan: &mut Plan) -> bool {
        let is_job = self.observed.service.mode().is_job();
        let mut gated = Vec::from_iter(pods);
        gated.retain(|pod| {
            pod.is_gated() && !pod.is_terminating() && (!is_job || self.is_current(pod))
        });
        gated.sort_by_key(|pod| !self.is_current(pod));

        let mut is_settled = true;
        for pod in gated {
            let mut patch = PodPatch::default();
            let slot = if let Some(slot) = self.observed.slot_of(pod) {
                slot.to_owned()
            } else if let Some(slot) = self.choose_slot(pod) {
                patch.metadata.labels.insert(labels::SLOT, &slot);
                // Scaling down then removes the highest slots.
                patch.metadata.annotations.insert(DELETION_COST, (-number(&slot)).to_string());
                self.occupants.entry(slot.clone()).or_default().push(pod);
                slot
            } else {
                is_settled = false;
                continue;
            };

            if let Some(wait) = self.start(pod, &slot, &mut patch) {
                plan.wake = Some(plan.wake.map_or(wait, |earlier| earlier.min(wait)));
            }
            if patch != PodPatch::default() {
                // The decision holds only for the pod as it was read.
                patch.metadata.resource_version.clone_from(&pod.metadata.resource_version);
                plan.steps.push(Step::PatchPod(pod.name().to_owned(), patch.to_json()));
            }
        }
        is_settled
    }

    fn choose_slot(&self, pod: &TaskPod) -> Option<String> {
        let mode = self.observed.service.mode();
        if !mode.is_job() && self.held_count() >= self.observed.desired_count() {
            // In a start-first update, the new pod joins the old one that will be removed next.
            let is_older = |other: &TaskPod| other.label(TEMPLATE_HASH) != pod.label(TEMPLATE_HASH);
            let slots = self.occupants.keys().filter(|slot| self.is_held(slot));
            let outdated = slots.filter(|slot| self.holders(slot).all(is_older));
            let is_update = self.starts_first && self.is_current(pod);
            return outdated.max_by_key(|slot| number(slot)).filter(|_| is_update).cloned();
        }

        let is_vacant = |slot: &String| {
            let is_done = |task: &Task| task.revision == self.revision && task.is(State::Complete);
            let is_taken = self.holders(slot).any(|other| !mode.is_job() || self.is_current(other));
            !(is_taken || mode.is_job() && self.last_task(slot).is_some_and(is_done))
        };
        // A slot that has just lost its task comes before one that was never used.
        let known =
            self.occupants.keys().cloned().chain(self.history.keys().map(|it| (*it).to_owned()));
        let mut known = Vec::from_iter(known.filter(|_| !mode.is_job()));
        known.sort_by_key(|slot| number(slot));
        let first = u32::from(!mode.is_job());
        known.into_iter().chain((first..).map(|slot| slot.to_string())).find(is_vacant)
    }

    /// Makes a pod a task and opens its gate, as far as both are due. Returns the time to wait.
    fn start(&self, pod: &TaskPod, slot: &str, patch: &mut PodPatch) -> Option<Duration> {
        let is_global = self.observed.service.mode().is_global();
        let Restart::At(due, restarts) = self.restart(pod, slot) else { return None };
        if is_global && self.observed.is_lost(slot) {
            return None;
        }

        if pod.label(labels::TASK).is_none() {
            let metadata = &mut patch.metadata;
            metadata.labels.insert(labels::TASK, derive_id(pod.uid().as_bytes()));
            metadata.annotations.insert(labels::CREATED, self.now.rfc3339_nanos());
            metadata.annotations.insert(labels::RESTARTS, json!(restarts).to_string());
        }

        let is_in_the_way = |other: &&TaskPod| other.uid() != pod.uid() && !other.is_gated();
        if !self.starts_first && self.occupants.get(slot)?.iter().any(is_in_the_way) {
            return None;
        }
        if due > self.now {
            return Some(self.now.elapsed_at(due));
        }

        // A change of a node's plugins makes a new plan.
        let shortage = Shortage::of(pod, self.observed);
        if shortage.blocked_nodes.is_some() {
            return None;
        }

        patch.metadata.finalizers.push(labels::FINALIZER.to_owned());
        patch.open_gate(shortage.narrow(pod));
        None
    }

    /// Applies the restart policy as swarmkit's supervisor does (`manager/orchestrator/restart`): the
    /// restarts of a slot count within `Window`, and start again from zero with each revision.
    fn restart(&self, pod: &TaskPod, slot: &str) -> Restart {
        let is_same = |task: &&Task| pod.label(labels::REVISION) == Some(&task.revision);
        let last = self.last_task(slot).filter(is_same).filter(|task| task.is_over());
        let last = last.filter(|task| !self.is_tried_again(task));
        let Some((last, ended)) = last.and_then(|task| Some((task, task.ended?))) else {
            return Restart::At(self.now, Vec::new());
        };

        let policy = &self.restart_policy;
        let RestartPolicy { condition, delay: _, max_attempts, window } = *policy;
        let window = duration(window);
        let mut restarts = last.restarts.clone();
        restarts.retain(|time| window.is_zero() || time.elapsed_at(ended) < window);

        let is_due = match condition {
            RestartCondition::None => false,
            RestartCondition::OnFailure => !last.is(State::Complete),
            RestartCondition::Any => true,
        };
        if !is_due || max_attempts > 0 && restarts.len() as u64 >= max_attempts {
            return Restart::Never;
        }

        restarts.extend((max_attempts > 0).then_some(ended));
        let delay = policy.delay().as_nanos().cast_signed();
        Restart::At(Timestamp::from_nanos(ended.nanos() + delay), restarts)
    }

    /// Returns whether a new update brings an ended task's revision back to a slot that runs
    /// another. The next task then belongs to that update, and is not a restart.
    fn is_tried_again(&self, task: &Task) -> bool {
        let began = self.observed.service.update_status().began();
        let is_other = |pod: &TaskPod| !pod.is_gated() && !self.is_current(pod);
        task.revision == self.revision
            && began.is_some_and(|began| task.ended < Some(began))
            && self.holders(&task.slot).any(is_other)
    }

    /// Returns the IDs of the tasks beyond the limit, and of those whose slot no longer exists.
    fn expired(&self, limit: usize, is_settled: bool) -> BTreeSet<String> {
        let is_full = is_settled && self.held_count() >= self.observed.desired_count();
        let mut expired = BTreeSet::new();
        for (&slot, tasks) in &self.history {
            let is_gone = match self.observed.service.mode() {
                Mode::Replicated(_) => is_full && !self.is_held(slot),
                Mode::Global | Mode::GlobalJob => {
                    self.observed.nodes.iter().all(|it| it.name() != slot)
                }
                Mode::ReplicatedJob { .. } => false,
            };
            let live = self.observed.live.iter().filter(|task| task.slot == slot).count();
            // The restart policy needs the last task.
            let kept = if is_gone { 0 } else { limit.saturating_sub(live).max(1) };
            expired.extend(tasks.iter().rev().skip(kept).map(|task| task.id.clone()));
        }
        expired
    }
}

fn number(slot: &str) -> i64 {
    slot.parse().unwrap_or(0)
}
