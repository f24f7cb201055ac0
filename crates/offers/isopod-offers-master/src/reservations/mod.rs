//! Reservations and persistent volumes, and the feedback on these operations.
//!
//! All of them live in the records of agents, so an operation and its status are stored at once.

mod conversion;

pub(crate) use conversion::Conversion;
use isopod_kube_types::Key;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::agents::{AgentRecord, Agents};
use crate::allocator::Offer;
use crate::context::Context;
use crate::error::{Checked, FieldError, require};
use crate::frameworks::Frameworks;
use crate::messages::{
    ChangeKind, Id, OfferOperation, OperationAction, OperationQuery, OperationState,
    OperationStatus, ResourceChange, SchedulerEvent, state,
};
use crate::names::check_id;
use crate::records::check_size;
use crate::state::State;
use crate::{Refusal, Request};

const RESEND_MS: i64 = 10_000;

/// An operation whose result its framework has yet to acknowledge.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Operation {
    pub(crate) framework: String,
    /// The Offer.Operation.
    info: Value,
    status: OperationStatus,
    #[serde(skip)]
    resend_at: i64,
}

impl Operation {
    pub(crate) fn message(&self) -> state::Operation<'_> {
        state::Operation {
            framework_id: Id::new(&self.framework),
            agent_id: self.status.agent_id.as_ref(),
            info: &self.info,
            latest_status: &self.status,
            uuid: self.status.uuid.as_ref(),
        }
    }
}

/// The job of changing the reservations, volumes and operations in the records of agents.
pub(crate) struct Reservations<'a> {
    agents: &'a mut Agents,
    frameworks: &'a Frameworks,
    context: &'a mut Context,
}

impl<'a> Reservations<'a> {
    pub(crate) fn new(state: &'a mut State, context: &'a mut Context) -> Self {
        Self { agents: &mut state.agents, frameworks: &state.frameworks, context }
    }

    /// Applies an operator's call to an agent's unused resources, whether they are offered or not.
    pub(crate) fn apply_for_operator(
        state: &'a mut State,
        context: &'a mut Context,
        kind: ChangeKind,
        body: &ResourceChange,
    ) -> Result<(), Refusal> {
        let name = &body.agent_id.value;
        let agent = state.agents.named(&body.agent_id)?;
        let conversion = Conversion::parse(kind, body)?;

        let conflict = |error: FieldError| Refusal::Conflict(error.to_string());
        let unused = state.vacancy(name, agent).resources;
        let record = conversion.apply(name, &agent.record, &unused).map_err(conflict)?;
        Self::new(state, context).replace_record(name, record).map_err(conflict)
    }

    /// Applies a framework's operation to the resources of an offer, unless it is a launch.
    pub(crate) fn apply(&mut self, offer: &mut Offer, operation: &OfferOperation) {
        if let Err(error) = self.convert_offer(offer, operation) {
            self.reject(&offer.framework, operation, &error);
        }
    }

    fn convert_offer(&mut self, offer: &mut Offer, operation: &OfferOperation) -> Checked<()> {
        let conversion = match &operation.action {
            OperationAction::Change(kind, body) => Conversion::parse(*kind, body)?,
            OperationAction::Disk(kind) => {
                let problem = format!("{kind} needs a resource provider, and there is none");
                return Err(FieldError::new("type", problem));
            }
            OperationAction::Launch(_) | OperationAction::LaunchGroup(_) => return Ok(()),
        };

        let framework = &self.frameworks[&offer.framework];
        let problem = "changing reservations and volumes needs credentials";
        require(!framework.user.is_unprivileged(), "", problem)?;
        if let Some(role) = conversion.roles().find(|role| *role != offer.role) {
            let own = &offer.role;
            let problem =
                format!("the resources are reserved for {role}, and the offer is for {own}");
            return Err(FieldError::new("", problem));
        }

        let mut record =
            conversion.apply(&offer.agent, &self.agents[&offer.agent].record, &offer.resources)?;
        if let Some(id) = &operation.id {
            check_id("id", &id.value)?;
            let converted = conversion.to.messages(framework.is_refined(), Some(&offer.role));
            let status = OperationStatus {
                operation_id: id.clone(),
                state: OperationState::Finished,
                message: None,
                converted_resources: Some(converted),
                uuid: Some(Id { value: self.context.ids.binary_uuid() }),
                agent_id: Some(Id::new(&offer.agent)),
            };
            let framework = offer.framework.clone();
            let info = operation.raw.clone();
            record.operations.push(Operation { framework, info, status, resend_at: 0 });
        }

        self.replace_record(&offer.agent, record)?;
        offer.resources.subtract(&conversion.from);
        offer.resources.add(&conversion.to);
        Ok(())
    }

    fn replace_record(&mut self, name: &str, record: AgentRecord) -> Checked<()> {
        // Half of the record stays free for the claims of its volumes.
        check_size("the agent's reservations and operations", &(&record, &record))?;
        *self.agents.edit_record(name, self.context) = record;
        self.resend(name);
        Ok(())
    }

    /// Reports a failed operation, if the framework has asked for feedback by giving it an ID.
    pub(crate) fn reject(
        &mut self,
        framework: &str,
        operation: &OfferOperation,
        error: &FieldError,
    ) {
        let Some(id) = &operation.id else {
            // As in Mesos, only the log tells of it. A launch has the statuses of its tasks.
            if matches!(operation.action, OperationAction::Change(..) | OperationAction::Disk(_)) {
                tracing::warn!("an operation without an ID is dropped: {error}");
            }
            return;
        };
        let status = OperationStatus {
            operation_id: id.clone(),
            state: OperationState::Error,
            message: Some(error.to_string()),
            ..OperationStatus::default()
        };
        report(framework, &status, self.context);
    }

    /// Repeats the deletions of an agent's obsolete claims, and its unacknowledged results.
    pub(crate) fn resend(&mut self, name: &str) {
        let record = &self.agents[name].record;
        for (claim, namespace) in &record.obsolete_claims {
            self.context.request(Request::DeleteClaim(Key::new(namespace, claim)));
        }

        let frameworks = self.frameworks;
        let is_wanted = |operation: &Operation| frameworks.is_registered(&operation.framework);
        if !record.operations.iter().all(is_wanted) {
            self.agents.edit_record(name, self.context).operations.retain(is_wanted);
        }

        let now = self.context.now;
        for operation in self.agents.operations_mut(name) {
            if operation.resend_at <= now {
                operation.resend_at = now + RESEND_MS;
                report(&operation.framework, &operation.status, self.context);
            }
        }
    }

    /// Takes the news that the claim of a destroyed volume no longer exists.
    pub(crate) fn claim_deleted(&mut self, claim: &Key) {
        if let Some(record) = self.edit_owner(|it| it.obsolete_claims.contains_key(&claim.name)) {
            record.obsolete_claims.remove(&claim.name);
        }
    }

    pub(crate) fn acknowledge(&mut self, framework: &str, uuid: &str) {
        let is_meant = |it: &Operation| {
            it.framework == framework
                && it.status.uuid.as_ref().is_some_and(|own| own.value == uuid)
        };
        if let Some(record) = self.edit_owner(|record| record.operations.iter().any(is_meant)) {
            record.operations.retain(|operation| !is_meant(operation));
        }
    }

    /// Returns the first record that passes a test, to be changed.
    fn edit_owner(&mut self, owns: impl Fn(&AgentRecord) -> bool) -> Option<&mut AgentRecord> {
        let (name, _) = self.agents.iter().find(|(_, agent)| owns(&agent.record))?;
        let name = name.clone();
        Some(self.agents.edit_record(&name, self.context))
    }

    /// Sends the statuses of the named operations, or of all if none is named.
    pub(crate) fn reconcile(&mut self, framework: &str, queries: &[OperationQuery]) {
        let operations = self.agents.values().flat_map(|agent| &agent.record.operations);
        let own = operations.filter(|operation| operation.framework == framework);
        // Without a UUID, a status needs no acknowledgement.
        let known: Vec<_> =
            own.map(|it| OperationStatus { uuid: None, ..it.status.clone() }).collect();

        if queries.is_empty() {
            known.iter().for_each(|status| report(framework, status, self.context));
        }
        for OperationQuery { operation_id, agent_id } in queries {
            let unknown = OperationStatus {
                operation_id: operation_id.clone(),
                agent_id: agent_id.clone(),
                state: OperationState::Unknown,
                ..OperationStatus::default()
            };
            let status = known.iter().find(|status| status.operation_id == *operation_id);
            report(framework, status.unwrap_or(&unknown), self.context);
        }
    }
}

fn report(framework: &str, status: &OperationStatus, context: &mut Context) {
    context.outbox.tell_scheduler(framework, &SchedulerEvent::UpdateOperationStatus { status });
}
