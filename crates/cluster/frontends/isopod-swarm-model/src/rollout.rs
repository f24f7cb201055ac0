//! The course of an update or rollback: its start, its failure action and its completion.
//!
//! The rules are those of swarmkit's updater (`manager/orchestrator/update`):
//!
//! - Only the first task that the update puts into a slot is monitored, not its restarts.
//! - That task is a failure if it ends before it was running, however long that takes, or within
//!   `Monitor` after. A task with a health check is running only once it is healthy.
//! - The failure action starts when the failures exceed `MaxFailureRatio` of the slots that the
//!   update has to replace. Replicas that the same change adds are neither counted nor monitored.
//! - The update is complete when `Monitor` has passed since the last task was running.
//! - A rollback that has no slot to replace, such as that of a scale, is complete at once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_kube_types::Meta;

use crate::document::{DIRTY_SLOTS, PREVIOUS_SPEC};
use crate::service::{UpdateState, UpdateStatus, roll_back};
use crate::spec::{FailureAction, UpdateConfig, UpdateOrder};
use crate::status::State;
use crate::{Observed, Record, Service, Task, labels};

/// The state of a service's update.
#[derive(Debug, Default)]
pub struct Rollout {
    /// The service's new record, if its status or spec must change.
    pub record: Option<Record>,
    /// The number of slots whose new task has failed without stopping the update.
    pub tolerated: usize,
    /// The time after which the monitoring of the last task ends.
    pub wake: Option<Duration>,
}

/// Decides how a service's update goes on.
pub fn advance(observed: &Observed<'_>, now: Timestamp) -> Rollout {
    let service = observed.service;
    let status = service.update_status();
    let update = Update {
        observed,
        config: service.update_config(),
        revision: service.revision(),
        dirty: DIRTY_SLOTS.get(&service.0.document),
        began: status.began().unwrap_or(now),
        status,
        now,
    };

    // Tasks that a scale to zero removes need no update.
    let keeps_tasks = !service.mode().is_job() && observed.desired_count() > 0;
    match update.status.state {
        UpdateState::None if keeps_tasks && !update.outdated_slots().is_empty() => {
            update.begin(&UpdateStatus::new(UpdateState::Updating, "update in progress", now))
        }
        UpdateState::RollbackStarted if update.has_nothing_to_replace() => {
            update.with_status(&update.completed())
        }
        // A rollback gets its status where the pods are not known.
        UpdateState::RollbackStarted if update.is_about_to_begin() => update.begin(&update.status),
        UpdateState::Updating | UpdateState::RollbackStarted => match update.culprit() {
            Some(task) => update.stop(task),
            None => update.progress(),
        },
        _ => Rollout::default(),
    }
}

struct Update<'a> {
    observed: &'a Observed<'a>,
    config: UpdateConfig,
    status: UpdateStatus,
    revision: String,
    /// The slots to replace. If they are not known, every slot that is not clean is one.
    dirty: Option<BTreeSet<String>>,
    began: Timestamp,
    now: Timestamp,
}

impl<'a> Update<'a> {
    fn is_rollback(&self) -> bool {
        self.status.state == UpdateState::RollbackStarted
    }

    fn current_tasks(&self) -> impl Iterator<Item = &'a Task> {
        self.observed.tasks().filter(|task| task.revision == self.revision)
    }

    /// Returns the slots of the pods that run another revision. A pod without a slot gives `None`.
    fn outdated_slots(&self) -> BTreeSet<Option<String>> {
        let pods = self.observed.task_pods().filter(|pod| !self.observed.is_archived(pod));
        let outdated = pods.filter(|pod| pod.label(labels::REVISION) != Some(&self.revision));
        outdated.map(|pod| self.observed.slot_of(&pod).map(str::to_owned)).collect()
    }

    /// Returns the outdated slots, unless there is none or an outdated pod still lacks its slot.
    fn find_dirty_slots(&self) -> Option<BTreeSet<String>> {
        let slots: Option<BTreeSet<String>> = self.outdated_slots().into_iter().collect();
        slots.filter(|slots| !slots.is_empty())
    }

    fn is_about_to_begin(&self) -> bool {
        self.dirty.is_none()
            && self.current_tasks().all(|task| task.created < self.began)
            && self.find_dirty_slots().is_some()
    }

    /// Stores the status and the slots to replace. The reconciler does this before it changes the
    /// workload. Later, the history may no longer tell a replaced slot from an added one.
    fn begin(&self, status: &UpdateStatus) -> Rollout {
        let mut rollout = self.with_status(status);
        if let Some((record, slots)) = rollout.record.as_mut().zip(self.find_dirty_slots()) {
            DIRTY_SLOTS.set(&mut record.document, slots);
        }
        rollout
    }

    /// Returns whether a rollback keeps the tasks' revision, and finds no slot with another.
    fn has_nothing_to_replace(&self) -> bool {
        let record = self.observed.service.0;
        let Some(previous) = PREVIOUS_SPEC.get(&record.document) else { return false };
        let mut before = record.clone();
        before.revise(previous, self.now);

        // Between the end of a slot's old task and the start of its new one, no pod is outdated.
        let is_part_of_rollback = |task: &Task| {
            task.created >= self.began
                || task.revision != self.revision && task.ended >= Some(self.began)
        };
        Service(&before).revision() == self.revision
            && self.outdated_slots().is_empty()
            && !self.observed.tasks().any(is_part_of_rollback)
    }

    /// Returns the slots that had a task of this revision from the start, as after a rollback or
    /// when a paused update resumes. The update neither monitors them nor waits for them.
    fn clean_slots(&self) -> BTreeSet<&'a str> {
        let was_there = |task: &&Task| match task.ended {
            Some(ended) => task.is_over() && ended >= self.began,
            None => task.desired != "shutdown",
        };
        let earlier = self.current_tasks().filter(|task| task.created < self.began);
        let mut slots = BTreeSet::from_iter(earlier.filter(was_there).map(|task| &*task.slot));

        // After a paused start-first update, a slot still has its old task beside the new one.
        let is_old = |task: &&Task| task.revision != self.revision && task.desired == "running";
        for task in self.observed.live.iter().filter(is_old) {
            slots.remove(&*task.slot);
        }
        slots
    }

    /// Returns the tasks of this revision that were created, or ended by themselves, in the update.
    fn recent_tasks(&self) -> impl Iterator<Item = &'a Task> {
        self.current_tasks().filter(|task| {
            task.created >= self.began || task.is_over() && task.ended >= Some(self.began)
        })
    }

    /// Returns the task whose failure calls for the failure action.
    fn culprit(&self) -> Option<&'a Task> {
        if self.config.failure_action == FailureAction::Continue {
            return None;
        }

        let clean = self.clean_slots();
        let is_dirty = |slot: &str| {
            !clean.contains(slot) && self.dirty.as_ref().is_none_or(|dirty| dirty.contains(slot))
        };
        let mut monitored = BTreeMap::<&String, &Task>::new();
        for task in self.recent_tasks().filter(|task| is_dirty(&task.slot)) {
            let first = monitored.entry(&task.slot).or_insert(task);
            if task.created < first.created {
                *first = task;
            }
        }
        let failures = Vec::from_iter(monitored.into_values().filter(|task| self.has_failed(task)));

        // A change that also scales down removes some dirty slots in place of updating them.
        let kept = self.observed.desired_count().saturating_sub(clean.len());
        let updated = self.dirty.as_ref().map_or(kept, |dirty| dirty.len().min(kept)).max(1);
        let ratio = failures.len() as f32 / updated as f32;
        let is_exceeded = ratio > self.config.max_failure_ratio as f32;
        failures.into_iter().max_by_key(|task| task.ended).filter(|_| is_exceeded)
    }

    fn has_failed(&self, task: &Task) -> bool {
        let lifetime = task.started.zip(task.ended).map(|(start, end)| start.elapsed_at(end));
        task.is_over() && lifetime.is_none_or(|lifetime| lifetime <= self.config.monitor())
    }

    /// Carries out the failure action. A rollback is never rolled back.
    fn stop(&self, culprit: &Task) -> Rollout {
        let cause = format!("due to failure or early termination of task {}", culprit.id);
        if !self.is_rollback() && self.config.failure_action == FailureAction::Rollback {
            let mut record = self.observed.service.0.clone();
            if roll_back(&mut record, &format!("update rolled back {cause}"), self.now).is_ok() {
                PREVIOUS_SPEC.remove(&mut record.document);
                return Rollout { record: Some(record), ..Rollout::default() };
            }
        }

        let (state, word) = match self.is_rollback() {
            true => (UpdateState::RollbackPaused, "rollback"),
            false => (UpdateState::Paused, "update"),
        };
        let message = format!("{word} paused {cause}");
        self.with_status(&UpdateStatus { state, message, ..self.status.clone() })
    }

    /// Lets the update pass the slots that have failed, and completes it after the last slot.
    fn progress(&self) -> Rollout {
        let is_running = |task: &&Task| task.is(State::Running) && task.desired == "running";
        let running = Vec::from_iter(self.current_tasks().filter(is_running));
        let up = BTreeSet::from_iter(running.iter().map(|task| task.slot.as_str()));
        let ended = self.recent_tasks().filter(|task| task.is_over());
        let mut down = BTreeSet::from_iter(ended.map(|task| task.slot.as_str()));
        down.extend(self.clean_slots());
        down.retain(|slot| !up.contains(slot));

        // With `start-first`, an old task stays for as long as its successor does not run.
        let mut outdated = self.outdated_slots();
        if self.config.order == UpdateOrder::StartFirst {
            outdated.retain(|slot| slot.as_deref().is_none_or(|slot| !down.contains(slot)));
        }
        let is_job = self.observed.service.mode().is_job();
        let lacks_tasks = !is_job && up.len() + down.len() < self.observed.desired_count();

        // A change that also scales down removes the failed slots first. They need no passing.
        let mut others = BTreeSet::from_iter(outdated.iter().flatten().map(String::as_str));
        others.extend(&up);
        let room = self.observed.desired_count().saturating_sub(others.difference(&down).count());
        let tolerated = if is_job { down.len() } else { down.len().min(room) };

        let mut rollout = Rollout { tolerated, ..Rollout::default() };
        if !outdated.is_empty() || lacks_tasks {
            return rollout;
        }

        let last_start = running.iter().filter_map(|task| task.started).max();
        let age = last_start.map(|start| start.elapsed_at(self.now));
        rollout.wake = age.and_then(|age| self.config.monitor().checked_sub(age));
        if rollout.wake.is_none() {
            rollout.record = self.with_status(&self.completed()).record;
        }
        rollout
    }

    fn completed(&self) -> UpdateStatus {
        let (state, message) = match self.is_rollback() {
            true => (UpdateState::RollbackCompleted, "rollback completed"),
            false => (UpdateState::Completed, "update completed"),
        };
        UpdateStatus {
            state,
            message: message.to_owned(),
            completed_at: Some(self.now.rfc3339_nanos()),
            ..self.status.clone()
        }
    }

    fn with_status(&self, status: &UpdateStatus) -> Rollout {
        let mut record = self.observed.service.0.clone();
        status.store(&mut record);
        Rollout { record: Some(record), ..Rollout::default() }
    }
}
