//! The calls of the master's operator API.

use serde::Deserialize;
use serde_json::Value;

use super::{ChangeKind, Double, Id, Nanos, Resource, ResourceChange, Scalars, Union, Verbatim};
use crate::error::Checked;

pub(crate) enum OperatorCall {
    Query(Query),
    Subscribe,
    Change(ChangeKind, Box<ResourceChange>),
    UpdateWeights(Weights),
    UpdateQuota(UpdateQuota),
    SetQuota(SetQuota),
    /// The configuration has only its role.
    RemoveQuota(QuotaConfig),
    UpdateSchedule(UpdateSchedule),
    StartMaintenance(Machines),
    StopMaintenance(Machines),
    SetAgentMode(AgentMode, AgentChange),
    Teardown(Teardown),
    /// A call that this master does not implement, by name.
    Unsupported(String),
}

/// A call that reads the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[allow(clippy::enum_variant_names, reason = "these are the names of Mesos' calls")]
pub(crate) enum Query {
    GetHealth,
    GetVersion,
    GetLoggingLevel,
    GetFlags,
    GetMetrics,
    GetMaster,
    GetState,
    GetAgents,
    GetFrameworks,
    GetExecutors,
    GetTasks,
    GetOperations,
    GetRoles,
    GetWeights,
    GetQuota,
    GetMaintenanceStatus,
    GetMaintenanceSchedule,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AgentMode {
    Drain,
    Deactivate,
    Reactivate,
    MarkGone,
}

messages! {
    struct Weights = "Weights" {
        weight_infos: Vec<Weight>,
    }

    struct Weight = "Weight" {
        weight: Double,
        role: String,
    }

    struct UpdateQuota = "operator.UpdateQuota" {
        force: bool,
        quota_configs: Vec<QuotaConfig>,
    }

    struct QuotaConfig = "QuotaConfig" {
        role: String,
        guarantees: Verbatim<Scalars>,
        limits: Verbatim<Scalars>,
    }

    struct SetQuota = "operator.SetQuota" {
        quota_request: QuotaRequest,
    }

    struct QuotaRequest = "QuotaRequest" {
        force: bool,
        role: String,
        guarantee: Vec<Resource>,
    }

    struct UpdateSchedule = "ScheduleHolder" {
        schedule: Schedule,
    }

    struct Schedule = "Schedule" {
        windows: Vec<Window>,
    }

    #[derive(serde::Serialize)]
    struct Window = "Window" {
        machine_ids: Vec<MachineId>,
        unavailability: Unavailability,
    }

    #[derive(Copy, serde::Serialize)]
    struct Unavailability = "Unavailability" {
        start: Nanos,
        #[serde(skip_serializing_if = "Option::is_none")]
        duration: Option<Nanos>,
    }

    struct Machines = "Machines" {
        machines: Vec<MachineId>,
    }

    #[derive(serde::Serialize)]
    struct MachineId = "MachineId" {
        #[serde(skip_serializing_if = "String::is_empty")]
        hostname: String,
        #[serde(skip_serializing_if = "String::is_empty")]
        ip: String,
    }

    /// The body of DRAIN_AGENT, or with only its ID that of another [`AgentMode`].
    struct AgentChange = "operator.Drain" {
        agent_id: Id,
        max_grace_period: Option<Duration>,
        mark_gone: bool,
    }

    #[derive(Copy)]
    struct Duration = "Duration" {
        seconds: i64,
        nanos: i64,
    }

    struct Teardown = "operator.Teardown" {
        framework_id: Id,
    }
}

impl OperatorCall {
    pub(crate) fn parse(call: &Value) -> Checked<Self> {
        let call = Union::new(call);
        if let Ok(query) = Query::deserialize(Value::from(call.kind)) {
            return Ok(Self::Query(query));
        }

        let change = |kind| call.body().map(|body| Self::Change(kind, body));
        let mode = |mode| call.body().map(|body| Self::SetAgentMode(mode, body));
        match call.kind {
            "SUBSCRIBE" => Ok(Self::Subscribe),
            "RESERVE_RESOURCES" => change(ChangeKind::Reserve),
            "UNRESERVE_RESOURCES" => change(ChangeKind::Unreserve),
            "CREATE_VOLUMES" => change(ChangeKind::Create),
            "DESTROY_VOLUMES" => change(ChangeKind::Destroy),
            "GROW_VOLUME" => change(ChangeKind::GrowVolume),
            "SHRINK_VOLUME" => change(ChangeKind::ShrinkVolume),
            "UPDATE_WEIGHTS" => call.body().map(Self::UpdateWeights),
            "UPDATE_QUOTA" => call.body().map(Self::UpdateQuota),
            "SET_QUOTA" => call.body().map(Self::SetQuota),
            "REMOVE_QUOTA" => call.body().map(Self::RemoveQuota),
            "UPDATE_MAINTENANCE_SCHEDULE" => call.body().map(Self::UpdateSchedule),
            "START_MAINTENANCE" => call.body().map(Self::StartMaintenance),
            "STOP_MAINTENANCE" => call.body().map(Self::StopMaintenance),
            "DRAIN_AGENT" => mode(AgentMode::Drain),
            "DEACTIVATE_AGENT" => mode(AgentMode::Deactivate),
            "REACTIVATE_AGENT" => mode(AgentMode::Reactivate),
            "MARK_AGENT_GONE" => mode(AgentMode::MarkGone),
            "TEARDOWN" => call.body().map(Self::Teardown),
            kind => Ok(Self::Unsupported(kind.to_owned())),
        }
    }
}

impl std::fmt::Display for MachineId {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}", serde_json::json!(self))
    }
}
