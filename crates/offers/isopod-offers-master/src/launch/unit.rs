//! The tasks of an ACCEPT that start together, and the checks that need no other workload.

use isopod_offers_allocator::Quantities;

use crate::allocator::Offer;
use crate::error::{Checked, FieldError, require};
use crate::messages::{
    ExecutorInfo, ExecutorType, OfferOperation, OperationAction, Reason, TaskInfo, TaskState,
    Verbatim,
};
use crate::names::{check_id, slug};
use crate::records::check_size;
use crate::resources::Resources;
use crate::tasks::{Outcome, TaskKey, Tasks};

const GROUP_TASKS_MAX: usize = 64;

/// Tasks that start together or not at all.
#[derive(Clone, Copy)]
pub(super) struct Unit<'a> {
    pub(super) tasks: &'a [Verbatim<TaskInfo>],
    /// A command task has none.
    pub(super) executor: Option<&'a Verbatim<ExecutorInfo>>,
    pub(super) is_group: bool,
}

/// A reason why a unit does not start.
pub(super) enum Rejection {
    Invalid(FieldError),
    NodeIsFull,
}

impl From<FieldError> for Rejection {
    fn from(error: FieldError) -> Self {
        Self::Invalid(error)
    }
}

impl<'a> Unit<'a> {
    /// Returns the units of an operation. Only LAUNCH and LAUNCH_GROUP have any.
    pub(super) fn all(operation: &'a OfferOperation) -> Vec<Self> {
        let single = |task: &'a Verbatim<TaskInfo>| Self {
            tasks: std::slice::from_ref(task),
            executor: task.executor.as_ref(),
            is_group: false,
        };
        match &operation.action {
            OperationAction::Launch(launch) => launch.task_infos.iter().map(single).collect(),
            OperationAction::LaunchGroup(group) => vec![Self {
                tasks: &group.task_group.tasks,
                executor: group.executor.as_ref(),
                is_group: true,
            }],
            OperationAction::Change(..) | OperationAction::Disk(_) => Vec::new(),
        }
    }

    pub(super) fn custom_executor(&self) -> Option<&'a Verbatim<ExecutorInfo>> {
        self.executor.filter(|executor| executor.r#type == ExecutorType::Custom)
    }

    pub(super) fn is_custom(&self) -> bool {
        self.custom_executor().is_some()
    }

    pub(super) fn container_name(&self, index: usize) -> String {
        if self.is_group {
            format!("{}-{index}", slug(&self.tasks[index].name, 40))
        } else {
            "task".into()
        }
    }

    pub(super) fn outcome(&self, rejection: Rejection) -> Outcome {
        let reason = if self.is_group { Reason::TaskGroupInvalid } else { Reason::TaskInvalid };
        match rejection {
            Rejection::Invalid(error) => Outcome::new(TaskState::Error, reason, error.to_string()),
            Rejection::NodeIsFull => dropped("the node can take no more pods"),
        }
    }

    /// Checks the tasks against their offer and the `known` tasks, and returns their resources.
    pub(super) fn check_tasks(&self, offer: &Offer, known: &Tasks) -> Checked<Vec<Resources>> {
        if self.tasks.is_empty() || self.tasks.len() > GROUP_TASKS_MAX {
            let problem = format!("a group has 1 to {GROUP_TASKS_MAX} tasks");
            return Err(FieldError::new("task_group.tasks", problem));
        }
        (0..self.tasks.len()).map(|index| self.check_task(index, offer, known)).collect()
    }

    fn check_task(&self, index: usize, offer: &Offer, known: &Tasks) -> Checked<Resources> {
        let task = &self.tasks[index];
        let key = TaskKey::new(&offer.framework, &task.task_id.value);
        check_id("task_id", &key.task)?;
        // Half of the record stays free for its updates.
        check_size("task", &(task, task))?;

        let is_repeated = self.tasks[..index].iter().any(|other| other.task_id == task.task_id);
        if is_repeated || known.contains_key(&key) {
            return Err(FieldError::new("task_id", format!("Task has duplicate ID: {}", key.task)));
        }
        if task.agent_id.value != offer.agent {
            let problem = format!("the offer is for the agent {}", offer.agent);
            return Err(FieldError::new("agent_id", problem));
        }
        let has_both = !self.is_group && self.executor.is_some() && task.command.is_some();
        require(!has_both, "command", "a task has either a command or an executor")?;

        let resources = Resources::parse("resources", &task.resources)?;
        require(!resources.is_empty(), "resources", "Task uses no resources")?;
        Ok(resources)
    }

    pub(super) fn check_executor(&self, framework: &str) -> Checked<()> {
        let Some(executor) = self.executor else {
            return Ok(());
        };
        check_id("executor.executor_id", &executor.executor_id.value)?;
        let is_own = executor.framework_id.as_ref().is_none_or(|id| id.value == framework);
        require(is_own, "executor.framework_id", "it is not the ID of this framework")?;
        let problem = "the DEFAULT executor needs LAUNCH_GROUP";
        require(self.is_custom() || self.is_group, "executor.type", problem)
    }
}

pub(super) fn dropped(message: &str) -> Outcome {
    Outcome::new(TaskState::Dropped, Reason::InvalidOffers, message)
}

/// Refuses the resources that a running pod cannot gain.
pub(super) fn check_joining(resources: &[Resources]) -> Checked<()> {
    let is_fixed = |it: &Resources| {
        !it.ports().is_empty()
            || it.volumes().next().is_some()
            || it.requests().0[Quantities::GPUS] > 0
    };
    let problem = "a running executor cannot gain ports, volumes or gpus; give them to the \
                   executor, or start another";
    require(!resources.iter().any(is_fixed), "resources", problem)
}
