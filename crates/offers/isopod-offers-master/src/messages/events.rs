//! The events that the master sends to schedulers, executors and operators.

use serde::{Deserialize, Serialize};

use super::state::{self, AgentInfo, InverseOffer, MasterInfo};
use super::{
    ExecutorInfo, FrameworkInfo, Id, KillPolicy, OperationStatus, TaskInfo, TaskState, TaskStatus,
    Verbatim, outline,
};

events! {
    enum SchedulerEvent<'a>, tested by a_scheduler_knows_every_field {
        Subscribed = "scheduler.Subscribed" {
            framework_id: Id,
            heartbeat_interval_seconds: f64,
            master_info: MasterInfo<'a>,
        },
        Rescind = "scheduler.Rescind" { offer_id: Id },
        InverseOffers = "scheduler.InverseOffers" { inverse_offers: [&'a InverseOffer; 1] },
        RescindInverseOffer = "scheduler.RescindInverse" { inverse_offer_id: &'a Id },
        Update = "Update" { status: &'a TaskStatus },
        UpdateOperationStatus = "scheduler.OperationUpdate" { status: &'a OperationStatus },
        Message = "scheduler.Message" { agent_id: Id, executor_id: &'a Id, data: &'a str },
        Failure = "scheduler.Failure" {
            agent_id: Id,
            /// The executor that has ended. Without one, the agent is lost.
            executor_id: Option<&'a Id>,
            /// The executor's status, as `waitpid` returns it.
            status: Option<i64>,
        },
        Error = "Error" { message: &'a str },
    }
}

events! {
    enum ExecutorEvent<'a>, tested by an_executor_knows_every_field {
        Subscribed = "executor.Subscribed" {
            executor_info: Option<&'a Verbatim<ExecutorInfo>>,
            framework_info: &'a Verbatim<FrameworkInfo>,
            agent_info: Option<AgentInfo<'a>>,
            container_id: Id,
        },
        Launch = "executor.Launch" { task: &'a Verbatim<TaskInfo> },
        LaunchGroup = "executor.LaunchGroup" { task_group: SentGroup<'a> },
        Kill = "executor.Kill" { task_id: &'a Id, kill_policy: &'a Verbatim<KillPolicy> },
        Acknowledged = "executor.Acknowledged" { task_id: Id, uuid: &'a str },
        Message = "executor.EventMessage" { data: &'a str },
        Shutdown,
    }
}

events! {
    enum OperatorEvent<'a>, tested by an_operator_knows_every_field {
        Subscribed = "operator.Subscribed" {
            get_state: state::State<'a>,
            heartbeat_interval_seconds: f64,
        },
        TaskAdded = "operator.TaskAdded" { task: state::Task<'a> },
        TaskUpdated = "operator.TaskUpdated" {
            framework_id: Id,
            status: &'a TaskStatus,
            state: TaskState,
        },
        AgentAdded = "operator.AgentAdded" { agent: state::Agent<'a> },
        AgentRemoved = "AgentHolder" { agent_id: Id },
        FrameworkAdded = "operator.FrameworkChanged" { framework: state::Framework<'a> },
        FrameworkUpdated = "operator.FrameworkChanged" { framework: state::Framework<'a> },
        FrameworkRemoved = "operator.FrameworkRemoved" {
            framework_info: &'a Verbatim<FrameworkInfo>,
        },
    }
}

sent_messages! {
    /// The event OFFERS. Unlike the others, it is written as JSON text without becoming a `Value`.
    struct OffersEvent<'a> = "scheduler.Event" {
        r#type: &'static str,
        offers: OfferList<'a>,
    }

    struct OfferList<'a> = "scheduler.Offers" {
        offers: Vec<outline::Offer<'a>>,
    }

    struct SentGroup<'a> = "TaskGroup" {
        tasks: Vec<&'a Verbatim<TaskInfo>>,
    }
}

/// The body of an executor's KILL, which is stored until the task has ended.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct KillOrder {
    pub(crate) task_id: Id,
    #[serde(default)]
    pub(crate) kill_policy: Verbatim<KillPolicy>,
}

impl<'a> OffersEvent<'a> {
    pub(crate) fn new(offers: Vec<outline::Offer<'a>>) -> Self {
        Self { r#type: "OFFERS", offers: OfferList { offers } }
    }
}
