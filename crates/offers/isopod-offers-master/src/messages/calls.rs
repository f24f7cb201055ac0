//! The calls of schedulers and executors.

use serde_json::Value;

use super::{
    ChangeKind, Double, ExecutorInfo, Id, KillPolicy, Opaque, ResourceChange, Subscription,
    TaskInfo, TaskStatus, Union, Verbatim,
};
use crate::error::{Checked, FieldError};

const REFUSAL_SECONDS: f64 = 5.0;
const YEAR_SECONDS: f64 = 365.0 * 86_400.0;

pub(crate) struct SchedulerCall {
    pub(crate) framework_id: Option<Id>,
    pub(crate) action: SchedulerAction,
}

pub(crate) enum SchedulerAction {
    Subscribe(Subscription),
    UpdateFramework(Subscription),
    Teardown,
    Accept { offers: Decline, operations: Vec<OfferOperation> },
    Decline(Decline),
    AcceptInverseOffers(InverseAnswer),
    DeclineInverseOffers(InverseAnswer),
    Revive(Roles),
    Suppress(Roles),
    Kill(Kill),
    Shutdown(ExecutorMessage),
    Message(ExecutorMessage),
    Acknowledge(Acknowledge),
    AcknowledgeOperation(AcknowledgeOperation),
    Reconcile(Reconcile),
    ReconcileOperations(ReconcileOperations),
    Request,
}

pub(crate) struct OfferOperation {
    /// The ID by which the framework asks for feedback.
    pub(crate) id: Option<Id>,
    pub(crate) action: OperationAction,
    /// The whole message, which the operator API shows.
    pub(crate) raw: Value,
}

pub(crate) enum OperationAction {
    Launch(Launch),
    LaunchGroup(Box<LaunchGroup>),
    Change(ChangeKind, Box<ResourceChange>),
    /// CREATE_DISK or DESTROY_DISK, by name.
    Disk(String),
}

pub(crate) struct ExecutorCall {
    pub(crate) framework_id: Id,
    pub(crate) executor_id: Id,
    pub(crate) action: ExecutorAction,
}

pub(crate) enum ExecutorAction {
    Subscribe(ExecutorSubscription),
    Update(Box<Update>),
    Message(Data),
    Heartbeat,
}

/// The fields beside the body of a call or an operation.
#[derive(Default, serde::Deserialize)]
#[serde(default)]
struct Header {
    id: Option<Id>,
    framework_id: Option<Id>,
    executor_id: Id,
}

messages! {
    struct Accept = "scheduler.Accept" {
        offer_ids: Vec<Id>,
        /// Each is a union, which [`OfferOperation`] reads.
        operations: Vec<Value>,
        filters: Filters,
    }

    /// The offers that DECLINE or ACCEPT returns.
    struct Decline = "scheduler.Decline" {
        offer_ids: Vec<Id>,
        filters: Filters,
    }

    struct Filters = "Filters" {
        refuse_seconds: Option<Double>,
    }

    struct InverseAnswer = "scheduler.InverseAnswer" {
        inverse_offer_ids: Vec<Id>,
        filters: Filters,
    }

    struct Roles = "scheduler.Roles" {
        roles: Vec<String>,
    }

    struct Kill = "scheduler.Kill" {
        task_id: Id,
        agent_id: Option<Id>,
        kill_policy: Verbatim<KillPolicy>,
    }

    /// The body of MESSAGE, or without `data` that of SHUTDOWN.
    struct ExecutorMessage = "scheduler.Message" {
        agent_id: Id,
        executor_id: Id,
        data: String,
    }

    struct Acknowledge = "scheduler.Acknowledge" {
        agent_id: Opaque,
        task_id: Id,
        uuid: String,
    }

    struct AcknowledgeOperation = "scheduler.AcknowledgeOperation" {
        agent_id: Opaque,
        uuid: String,
        operation_id: Opaque,
    }

    struct Reconcile = "scheduler.Reconcile" {
        tasks: Vec<TaskQuery>,
    }

    struct TaskQuery = "scheduler.TaskQuery" {
        task_id: Id,
        agent_id: Option<Id>,
    }

    struct ReconcileOperations = "scheduler.ReconcileOperations" {
        operations: Vec<OperationQuery>,
    }

    struct OperationQuery = "scheduler.OperationQuery" {
        operation_id: Id,
        agent_id: Option<Id>,
    }

    struct Launch = "Launch" {
        task_infos: Vec<Verbatim<TaskInfo>>,
    }

    struct LaunchGroup = "LaunchGroup" {
        executor: Option<Verbatim<ExecutorInfo>>,
        task_group: TaskGroup,
    }

    struct TaskGroup = "TaskGroup" {
        tasks: Vec<Verbatim<TaskInfo>>,
    }

    struct ExecutorSubscription = "executor.Subscribe" {
        unacknowledged_tasks: Vec<TaskInfo>,
        unacknowledged_updates: Vec<Update>,
    }

    struct Update = "Update" {
        status: TaskStatus,
    }

    struct Data = "executor.CallMessage" {
        data: String,
    }
}

impl SchedulerCall {
    pub(crate) fn parse(call: &Value) -> Checked<Self> {
        use SchedulerAction as Action;

        let call = Union::new(call);
        let action = match call.kind {
            "SUBSCRIBE" => Action::Subscribe(call.body()?),
            "UPDATE_FRAMEWORK" => Action::UpdateFramework(call.body()?),
            "TEARDOWN" => Action::Teardown,
            "ACCEPT" => accept(call.body()?)?,
            "DECLINE" => Action::Decline(call.body()?),
            "ACCEPT_INVERSE_OFFERS" => Action::AcceptInverseOffers(call.body()?),
            "DECLINE_INVERSE_OFFERS" => Action::DeclineInverseOffers(call.body()?),
            "REVIVE" => Action::Revive(call.optional_body()?),
            "SUPPRESS" => Action::Suppress(call.optional_body()?),
            "KILL" => Action::Kill(call.body()?),
            "SHUTDOWN" => Action::Shutdown(call.body()?),
            "MESSAGE" => Action::Message(call.body()?),
            "ACKNOWLEDGE" => Action::Acknowledge(call.body()?),
            "ACKNOWLEDGE_OPERATION_STATUS" => Action::AcknowledgeOperation(call.body()?),
            "RECONCILE" => Action::Reconcile(call.body()?),
            "RECONCILE_OPERATIONS" => Action::ReconcileOperations(call.body()?),
            "REQUEST" => call.body::<Opaque>().map(|_| Action::Request)?,
            _ => return Err(unknown_type()),
        };
        Ok(Self { framework_id: call.header::<Header>()?.framework_id, action })
    }
}

fn accept(body: Accept) -> Checked<SchedulerAction> {
    let Accept { offer_ids, operations, filters } = body;
    let parse = |(index, message)| {
        OfferOperation::parse(message)
            .map_err(|error| error.within(&format!("accept.operations[{index}]")))
    };
    let operations = operations.into_iter().enumerate().map(parse).collect::<Checked<_>>()?;
    Ok(SchedulerAction::Accept { offers: Decline { offer_ids, filters }, operations })
}

impl OfferOperation {
    fn parse(raw: Value) -> Checked<Self> {
        let operation = Union::new(&raw);
        let change = |kind| operation.body().map(|body| OperationAction::Change(kind, body));
        let action = match operation.kind {
            "LAUNCH" => OperationAction::Launch(operation.body()?),
            "LAUNCH_GROUP" => OperationAction::LaunchGroup(operation.body()?),
            "RESERVE" => change(ChangeKind::Reserve)?,
            "UNRESERVE" => change(ChangeKind::Unreserve)?,
            "CREATE" => change(ChangeKind::Create)?,
            "DESTROY" => change(ChangeKind::Destroy)?,
            "GROW_VOLUME" => change(ChangeKind::GrowVolume)?,
            "SHRINK_VOLUME" => change(ChangeKind::ShrinkVolume)?,
            kind @ ("CREATE_DISK" | "DESTROY_DISK") => OperationAction::Disk(kind.to_owned()),
            _ => return Err(unknown_type()),
        };
        Ok(Self { id: operation.header::<Header>()?.id, action, raw })
    }
}

impl ExecutorCall {
    pub(crate) fn parse(call: &Value) -> Checked<Self> {
        let call = Union::new(call);
        let action = match call.kind {
            "SUBSCRIBE" => ExecutorAction::Subscribe(call.optional_body()?),
            "UPDATE" => ExecutorAction::Update(call.body()?),
            "MESSAGE" => ExecutorAction::Message(call.body()?),
            "HEARTBEAT" => ExecutorAction::Heartbeat,
            _ => return Err(unknown_type()),
        };
        let Header { framework_id, executor_id, .. } = call.header()?;
        Ok(Self { framework_id: framework_id.unwrap_or_default(), executor_id, action })
    }
}

impl Filters {
    /// Returns the time for which an offer is refused.
    pub(crate) fn refusal_ms(&self) -> i64 {
        let seconds = self.refuse_seconds.map(|it| it.0).filter(|seconds| *seconds >= 0.0);
        (seconds.unwrap_or(REFUSAL_SECONDS).min(YEAR_SECONDS) * 1e3) as i64
    }
}

fn unknown_type() -> FieldError {
    FieldError::new("type", "a known type is required")
}
