//! The statuses of tasks and operations, which the master both stores and sends.

use std::net::IpAddr;

use isopod_kube_types::string_enum;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Double, Id, IpProtocol, Labels, Nanos, Unread};

messages! {
    #[derive(Serialize)]
    struct TaskStatus = "TaskStatus" {
        task_id: Id,
        state: TaskState,
        data: Option<String>,
        message: Option<String>,
        agent_id: Option<Id>,
        /// In seconds.
        timestamp: Option<Double>,
        executor_id: Option<Id>,
        healthy: Option<bool>,
        source: Option<Source>,
        reason: Option<Reason>,
        /// Only an update that needs an acknowledgement has one.
        uuid: Option<String>,
        labels: Option<Labels>,
        container_status: Option<ContainerStatus>,
        unreachable_time: Option<Nanos>,
        check_status: Unread,
        limitation: Unread,
    }

    #[derive(Serialize)]
    struct ContainerStatus = "ContainerStatus" {
        network_infos: Option<Vec<NetworkStatus>>,
        executor_pid: Option<u32>,
        container_id: Id,
    }

    #[derive(Serialize)]
    struct AddressStatus = "IpAddress" {
        protocol: IpProtocol,
        ip_address: String,
    }

    #[derive(Serialize)]
    struct OperationStatus = "OperationStatus" {
        operation_id: Id,
        state: OperationState,
        #[serde(skip_serializing_if = "Option::is_none")]
        message: Option<String>,
        /// Resource messages.
        converted_resources: Option<Vec<Value>>,
        /// Only a status that needs an acknowledgement has one.
        uuid: Option<Id>,
        agent_id: Option<Id>,
    }
}

/// The part of a NetworkInfo that a status reports.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NetworkStatus {
    pub(crate) ip_addresses: Vec<AddressStatus>,
}

impl From<IpAddr> for AddressStatus {
    fn from(address: IpAddr) -> Self {
        let protocol = if address.is_ipv6() { IpProtocol::V6 } else { IpProtocol::V4 };
        Self { protocol, ip_address: address.to_string() }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum TaskState {
    #[default]
    #[serde(rename = "TASK_STAGING")]
    Staging,
    #[serde(rename = "TASK_STARTING")]
    Starting,
    #[serde(rename = "TASK_RUNNING")]
    Running,
    #[serde(rename = "TASK_KILLING")]
    Killing,
    #[serde(rename = "TASK_UNREACHABLE")]
    Unreachable,
    #[serde(rename = "TASK_UNKNOWN")]
    Unknown,
    #[serde(rename = "TASK_FINISHED")]
    Finished,
    #[serde(rename = "TASK_FAILED")]
    Failed,
    #[serde(rename = "TASK_KILLED")]
    Killed,
    #[serde(rename = "TASK_ERROR")]
    Error,
    #[serde(rename = "TASK_LOST")]
    Lost,
    #[serde(rename = "TASK_DROPPED")]
    Dropped,
    #[serde(rename = "TASK_GONE")]
    Gone,
    #[serde(rename = "TASK_GONE_BY_OPERATOR")]
    GoneByOperator,
}

impl TaskState {
    pub(crate) fn is_terminal(self) -> bool {
        use TaskState::*;
        !matches!(self, Staging | Starting | Running | Killing | Unreachable | Unknown)
    }

    /// Returns the state as a framework without the capability `PARTITION_AWARE` knows it.
    pub(crate) fn without_partitions(self) -> Self {
        use TaskState::*;
        if matches!(self, Unreachable | Unknown | Dropped | Gone | GoneByOperator) {
            Lost
        } else {
            self
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Source {
    #[serde(rename = "SOURCE_MASTER")]
    Master,
    #[serde(rename = "SOURCE_AGENT")]
    Agent,
    #[serde(rename = "SOURCE_EXECUTOR")]
    Executor,
}

string_enum! {
    /// The reasons that the master gives. An executor may give others.
    pub(crate) enum Reason {
        Unspecified = "",
        AgentDraining = "REASON_AGENT_DRAINING",
        AgentRemoved = "REASON_AGENT_REMOVED",
        AgentRemovedByOperator = "REASON_AGENT_REMOVED_BY_OPERATOR",
        AgentReregistered = "REASON_AGENT_REREGISTERED",
        AgentRestarted = "REASON_AGENT_RESTARTED",
        ContainerLaunchFailed = "REASON_CONTAINER_LAUNCH_FAILED",
        ContainerLimitation = "REASON_CONTAINER_LIMITATION",
        ContainerLimitationMemory = "REASON_CONTAINER_LIMITATION_MEMORY",
        ContainerPreempted = "REASON_CONTAINER_PREEMPTED",
        ContainerUpdateFailed = "REASON_CONTAINER_UPDATE_FAILED",
        ExecutorRegistrationTimeout = "REASON_EXECUTOR_REGISTRATION_TIMEOUT",
        ExecutorTerminated = "REASON_EXECUTOR_TERMINATED",
        FrameworkRemoved = "REASON_FRAMEWORK_REMOVED",
        InvalidOffers = "REASON_INVALID_OFFERS",
        MasterDisconnected = "REASON_MASTER_DISCONNECTED",
        MaxCompletionTimeReached = "REASON_MAX_COMPLETION_TIME_REACHED",
        Reconciliation = "REASON_RECONCILIATION",
        TaskGroupInvalid = "REASON_TASK_GROUP_INVALID",
        TaskHealthCheckStatusUpdated = "REASON_TASK_HEALTH_CHECK_STATUS_UPDATED",
        TaskInvalid = "REASON_TASK_INVALID",
        TaskKilledDuringLaunch = "REASON_TASK_KILLED_DURING_LAUNCH",
        TaskUnauthorized = "REASON_TASK_UNAUTHORIZED",
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum OperationState {
    #[serde(rename = "OPERATION_FINISHED")]
    Finished,
    #[serde(rename = "OPERATION_ERROR")]
    Error,
    #[default]
    #[serde(rename = "OPERATION_UNKNOWN")]
    Unknown,
}
