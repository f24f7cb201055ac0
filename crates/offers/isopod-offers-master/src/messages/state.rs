//! The messages that describe the master's state, in events and in the operator API's responses.

use std::net::IpAddr;

use serde::Serialize;
use serde_json::Value;

use super::outline::{Attribute, Offer};
use super::{
    Double, ExecutorInfo, FrameworkInfo, Id, Labels, MachineId, Nanos, OperationStatus, Scalars,
    TaskState, TaskStatus, Unavailability, Unread, Verbatim, Window,
};

/// Resource messages, as `Resources::messages` encodes them.
type ResourceList = Vec<Value>;

/// The answer to a query of the operator API.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
#[allow(clippy::enum_variant_names, reason = "these are the names of Mesos' calls")]
pub(crate) enum Response<'a> {
    GetHealth { healthy: bool },
    GetVersion { version_info: Version },
    GetLoggingLevel { level: u32 },
    GetFlags { flags: Vec<Flag> },
    GetMetrics { metrics: Vec<Metric> },
    GetMaster { master_info: MasterInfo<'a>, start_time: Double, elected_time: Double },
    GetState(State<'a>),
    GetAgents(Agents<'a>),
    GetFrameworks(Frameworks<'a>),
    GetExecutors(Executors<'a>),
    GetTasks(Tasks<'a>),
    GetOperations { operations: Vec<Operation<'a>> },
    GetRoles { roles: Vec<Role<'a>> },
    GetWeights { weight_infos: Vec<Weight<'a>> },
    GetQuota { status: QuotaStatus<'a> },
    GetMaintenanceStatus { status: MaintenanceStatus<'a> },
    GetMaintenanceSchedule { schedule: Schedule<'a> },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum InverseVerdict {
    Unknown,
    Accept,
    Decline,
}

#[derive(Serialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum DrainState {
    Draining,
    Drained,
}

sent_messages! {
    struct Version = "Version" {
        version: &'static str,
    }

    struct Flag = "Flag" {
        name: &'static str,
        value: String,
    }

    struct Metric = "Metric" {
        name: String,
        value: f64,
    }

    struct MasterInfo<'a> = "MasterInfo" {
        id: &'a str,
        /// An IPv4 address in network order, read as a little-endian number.
        ip: u32,
        port: u16,
        hostname: &'a str,
        version: &'static str,
        address: MasterAddress<'a>,
    }

    struct MasterAddress<'a> = "Address" {
        hostname: &'a str,
        ip: Option<IpAddr>,
        port: u16,
    }

    struct State<'a> = "State" {
        get_tasks: Tasks<'a>,
        get_executors: Executors<'a>,
        get_frameworks: Frameworks<'a>,
        get_agents: Agents<'a>,
    }

    struct Tasks<'a> = "Tasks" {
        tasks: Vec<Task<'a>>,
        unreachable_tasks: Vec<Task<'a>>,
        /// Task messages, which were encoded when the master forgot their tasks.
        completed_tasks: Vec<&'a Value>,
    }

    struct Task<'a> = "Task" {
        name: &'a str,
        task_id: &'a Id,
        framework_id: Id,
        executor_id: Option<Id>,
        agent_id: &'a Id,
        state: TaskState,
        resources: ResourceList,
        statuses: Option<[&'a TaskStatus; 1]>,
        /// The state and the UUID of the update that the framework was sent last.
        status_update_state: Option<TaskState>,
        status_update_uuid: Option<&'a str>,
        labels: Option<Labels>,
        discovery: Unread,
        container: Unread,
        health_check: Unread,
        kill_policy: Unread,
        limits: Unread,
    }

    struct Executors<'a> = "Executors" {
        executors: Vec<Executor<'a>>,
    }

    struct Executor<'a> = "Executor" {
        executor_info: &'a Verbatim<ExecutorInfo>,
        agent_id: Id,
    }

    struct Frameworks<'a> = "Frameworks" {
        frameworks: Vec<Framework<'a>>,
        completed_frameworks: Vec<Framework<'a>>,
    }

    struct Framework<'a> = "Framework" {
        framework_info: &'a Verbatim<FrameworkInfo>,
        active: bool,
        connected: bool,
        recovered: bool,
        registered_time: Nanos,
        unregistered_time: Option<Nanos>,
        offers: Vec<Offer<'a>>,
        inverse_offers: Vec<&'a InverseOffer>,
        allocated_resources: ResourceList,
        offered_resources: ResourceList,
    }

    struct Agents<'a> = "Agents" {
        agents: Vec<Agent<'a>>,
    }

    struct Agent<'a> = "Agent" {
        agent_info: AgentInfo<'a>,
        active: bool,
        deactivated: bool,
        version: &'static str,
        registered_time: Nanos,
        drain_info: Option<DrainInfo>,
        total_resources: ResourceList,
        allocated_resources: ResourceList,
        offered_resources: ResourceList,
    }

    struct AgentInfo<'a> = "AgentInfo" {
        id: Id,
        hostname: &'a str,
        port: u16,
        attributes: Vec<Attribute<'a>>,
        resources: ResourceList,
    }

    struct DrainInfo = "DrainInfo" {
        state: DrainState,
        config: DrainConfig,
    }

    struct DrainConfig = "DrainConfig" {
        max_grace_period: Option<Nanos>,
        mark_gone: bool,
    }

    struct Operation<'a> = "Operation" {
        framework_id: Id,
        agent_id: Option<&'a Id>,
        /// The Offer.Operation, as the framework has sent it.
        info: &'a Value,
        latest_status: &'a OperationStatus,
        uuid: Option<&'a Id>,
    }

    struct Role<'a> = "Role" {
        name: &'a str,
        weight: f64,
        frameworks: Vec<Id>,
        resources: ResourceList,
    }

    struct Weight<'a> = "Weight" {
        role: &'a str,
        weight: f64,
    }

    struct QuotaStatus<'a> = "QuotaStatus" {
        infos: Vec<QuotaInfo<'a>>,
        configs: Vec<QuotaConfig<'a>>,
    }

    struct QuotaInfo<'a> = "QuotaInfo" {
        role: &'a str,
        guarantee: ResourceList,
    }

    struct QuotaConfig<'a> = "QuotaConfig" {
        role: &'a str,
        guarantees: &'a Verbatim<Scalars>,
        limits: &'a Verbatim<Scalars>,
    }

    struct Schedule<'a> = "Schedule" {
        windows: &'a [Window],
    }

    struct MaintenanceStatus<'a> = "MaintenanceStatus" {
        draining_machines: Vec<DrainingMachine<'a>>,
        down_machines: &'a [MachineId],
    }

    struct DrainingMachine<'a> = "DrainingMachine" {
        id: &'a MachineId,
        statuses: Vec<&'a InverseOfferStatus>,
    }

    #[derive(Debug)]
    struct InverseOffer = "InverseOffer" {
        id: Id,
        framework_id: Id,
        agent_id: Id,
        unavailability: Unavailability,
    }

    #[derive(Debug)]
    struct InverseOfferStatus = "InverseOfferStatus" {
        status: InverseVerdict,
        framework_id: Id,
        timestamp: Nanos,
    }
}
