//! The executor API: hands tasks to custom executors, and takes their updates.

use isopod_kube_types::core::Pod;

use super::Supervisor;
use super::resize::{refusal, resize};
use crate::messages::{
    Double, ExecutorAction, ExecutorCall, ExecutorEvent, ExecutorSubscription, Id, KillOrder,
    KillPolicy, Reason, SchedulerEvent, SentGroup, Source, TaskState, TaskStatus, Verbatim,
};
use crate::outbox::Subscriber;
use crate::records::check_size;
use crate::tasks::{Outcome, TaskKey};
use crate::{Peer, Refusal, Reply};

/// The time from the start of an executor's container within which it must subscribe.
const REGISTRATION_MS: i64 = 60_000;
/// The time within which an executor's pod must grow for a further task.
const RESIZE_MS: i64 = 30_000;
const RECEIVED_MAX: usize = 32;

impl Supervisor<'_> {
    pub(crate) fn executor_call(
        &mut self,
        peer: &Peer,
        call: ExecutorCall,
    ) -> Result<Reply, Refusal> {
        let ExecutorCall { framework_id, executor_id, action } = call;
        let name = self.find_executor(peer, &framework_id.value, &executor_id.value)?;
        match action {
            ExecutorAction::Subscribe(body) => return Ok(self.subscribe_executor(&name, body)),
            ExecutorAction::Update(body) => self.take_update(&name, body.status)?,
            ExecutorAction::Message(body) => {
                let message = SchedulerEvent::Message {
                    agent_id: Id::new(&peer.node),
                    executor_id: &executor_id,
                    data: &body.data,
                };
                self.context.outbox.tell_scheduler(&framework_id.value, &message);
            }
            ExecutorAction::Heartbeat => {}
        }
        Ok(Reply::Accepted)
    }

    /// Identifies the caller by the address of its pod.
    fn find_executor(
        &self,
        peer: &Peer,
        framework: &str,
        executor: &str,
    ) -> Result<String, Refusal> {
        let candidates = self.workloads.on_agent(&peer.node).filter(|(_, workload)| {
            workload.is_custom
                && workload.framework == framework
                && workload.executor_id().is_some_and(|id| id == executor)
        });

        let mut lacks_address = false;
        for (name, workload) in candidates {
            let addresses = self.pods.addresses(&workload.pod);
            if addresses.contains(&peer.address) {
                return Ok(name.clone());
            }
            lacks_address |= addresses.is_empty();
        }

        Err(if lacks_address {
            Refusal::Unavailable("the node has not yet reported the executor's address".into())
        } else {
            let address = peer.address;
            Refusal::Forbidden(format!(
                "no executor {executor:?} of this framework has the address {address}"
            ))
        })
    }

    fn subscribe_executor(&mut self, name: &str, body: ExecutorSubscription) -> Reply {
        let ExecutorSubscription { unacknowledged_tasks, unacknowledged_updates } = body;
        let stream = self.context.ids.uuid();
        self.context.outbox.open(&stream, Subscriber::Executor(name.to_owned()));
        if !self.workloads[name].has_subscribed {
            self.workloads.edit(name).has_subscribed = true;
        }

        let workload = &self.workloads[name];
        let framework = &self.frameworks[&workload.framework];
        let agent = self.agents.get(&workload.agent);
        let subscribed = ExecutorEvent::Subscribed {
            executor_info: workload.executor.as_ref(),
            framework_info: &framework.info,
            agent_info: agent.map(|agent| agent.info(&workload.agent, framework.is_refined())),
            container_id: workload.container_id(None),
        };
        self.context.outbox.tell_executor(name, &subscribed);

        for update in unacknowledged_updates {
            // One that is refused stays unacknowledged, and the executor keeps it.
            self.take_update(name, update.status).ok();
        }

        // The executor has each task that it lists or has reported on. Any other is sent again.
        for key in self.workloads.live_tasks(name) {
            let is_listed = unacknowledged_tasks.iter().any(|it| it.task_id.value == key.task);
            let task = self.tasks.transient(&key);
            task.is_launch_sent = is_listed || !task.received.is_empty();
            task.is_kill_sent = false;
        }
        if self.workloads[name].stop.is_some() {
            self.context.outbox.tell_executor(name, &ExecutorEvent::Shutdown);
        }
        self.context.queue_workload(name);
        Reply::Stream(stream)
    }

    /// Stores an executor's update unless it is a repetition, and acknowledges it.
    fn take_update(&mut self, name: &str, mut status: TaskStatus) -> Result<(), Refusal> {
        let invalid = |problem: &str| Refusal::Invalid(format!("update.status.{problem}"));
        let uuid = status.uuid.clone().unwrap_or_default();
        if isopod_offers_wire::decode_bytes(&uuid).is_none_or(|bytes| bytes.len() != 16) {
            return Err(invalid("uuid: 16 bytes are required"));
        }
        if matches!(status.state, TaskState::Staging | TaskState::Unreachable | TaskState::Unknown)
        {
            return Err(invalid("state: an executor cannot report this state"));
        }

        let key = TaskKey::new(&self.workloads[name].framework, &status.task_id.value);
        let task = self.tasks.get(&key).filter(|it| it.workload == name && !it.state.is_terminal());
        if let Some(task) = task.filter(|task| !task.received.contains(&uuid)) {
            // The status is stored twice: as the latest, and as pending.
            check_size("update.status", &(&task.info, &status, &status))?;
            check_size("", &(&task.info, &task.pending, &status, &status)).map_err(|_| {
                Refusal::Unavailable("the framework has too many updates to acknowledge".into())
            })?;

            let received = &mut self.tasks.edit(&key).received;
            received.push_front(uuid.clone());
            received.truncate(RECEIVED_MAX);

            status.source = Some(Source::Executor);
            status.timestamp.get_or_insert(Double::seconds(self.context.now));
            self.record_update(&key, status.state, status);
        }

        let acknowledged = ExecutorEvent::Acknowledged { task_id: Id::new(&key.task), uuid: &uuid };
        self.context.outbox.tell_executor(name, &acknowledged);
        Ok(())
    }

    /// Kills a custom executor's task, with its group.
    pub(super) fn kill_executor_task(&mut self, key: &TaskKey, policy: &Verbatim<KillPolicy>) {
        let name = self.tasks[key].workload.clone();
        let has_subscribed = self.workloads[&name].has_subscribed;
        for member in self.group_of(&name, key) {
            if has_subscribed && self.tasks[&member].is_admitted {
                let order =
                    KillOrder { task_id: Id::new(&member.task), kill_policy: policy.clone() };
                let task = self.tasks.edit(&member);
                task.kill = Some(order);
                task.is_kill_sent = false;
            } else {
                let message = "killed before its executor received it";
                let outcome =
                    Outcome::new(TaskState::Killed, Reason::TaskKilledDuringLaunch, message);
                self.transition(&member, &outcome);
            }
        }

        self.context.queue_workload(&name);
        if !has_subscribed && self.workloads[&name].tasks.is_empty() {
            self.stop(&name, Outcome::plain(TaskState::Killed), None);
        }
    }

    /// Returns a live task, and the others of its group.
    fn group_of(&self, workload: &str, key: &TaskKey) -> Vec<TaskKey> {
        let group = &self.tasks[key].group;
        let mut members = self.workloads.live_tasks(workload);
        members
            .retain(|other| other == key || (group.is_some() && self.tasks[other].group == *group));
        members
    }

    /// Sizes an executor's pod for its tasks, and sends the executor those that have room.
    pub(super) fn follow_executor(&mut self, name: &str, pod: &Pod) {
        let now = self.context.now;
        let workload = self.workloads.transient(name);
        let status = pod.status.container_statuses.first();
        if status.is_none_or(|status| status.state.running.is_none()) || workload.stop.is_some() {
            return;
        }
        if !workload.has_subscribed
            && now >= *workload.running_since.get_or_insert(now) + REGISTRATION_MS
        {
            let message = "the executor did not subscribe within a minute";
            let outcome =
                Outcome::new(TaskState::Failed, Reason::ExecutorRegistrationTimeout, message);
            return self.stop(name, outcome, None);
        }

        let has_room = resize(workload, pod, self.context);
        for key in self.workloads.live_tasks(name) {
            if !self.tasks[&key].is_admitted {
                self.admit(&key, pod, has_room);
            }
        }

        if self.context.outbox.has_executor(name) {
            for key in self.workloads.live_tasks(name) {
                self.deliver(name, &key);
            }
        }
    }

    /// Admits a task that waits for its executor's pod to grow, or drops it if the pod will not.
    fn admit(&mut self, key: &TaskKey, pod: &Pod, has_room: bool) {
        let refusal = refusal(pod);
        if has_room {
            self.tasks.edit(key).is_admitted = true;
        } else if refusal.is_some() || self.context.now >= self.tasks[key].created_at + RESIZE_MS {
            let cause = refusal.map_or("the resize was not granted", |it| &it.message);
            let message = format!("the executor's pod cannot grow: {cause}");
            let outcome = Outcome::new(TaskState::Dropped, Reason::ContainerUpdateFailed, message);
            self.transition(key, &outcome);
        }
    }

    /// Sends the executor the LAUNCH and the KILL of a task, each once for a stream.
    fn deliver(&mut self, name: &str, key: &TaskKey) {
        let task = &self.tasks[key];
        if task.is_admitted && !task.is_launch_sent {
            let members = self.group_of(name, key);
            let tasks = members.iter().map(|member| &self.tasks[member].info).collect();
            let event = match task.group {
                Some(_) => ExecutorEvent::LaunchGroup { task_group: SentGroup { tasks } },
                None => ExecutorEvent::Launch { task: &task.info },
            };
            self.context.outbox.tell_executor(name, &event);
            for member in &members {
                self.tasks.transient(member).is_launch_sent = true;
            }
        }

        let task = self.tasks.transient(key);
        if let Some(KillOrder { task_id, kill_policy }) = &task.kill
            && !std::mem::replace(&mut task.is_kill_sent, true)
        {
            self.context.outbox.tell_executor(name, &ExecutorEvent::Kill { task_id, kill_policy });
        }
    }
}
