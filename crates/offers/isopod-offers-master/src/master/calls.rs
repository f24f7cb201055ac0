//! Routes the calls of schedulers, executors and operators.

use serde_json::Value;

use super::Master;
use crate::launch::Launcher;
use crate::messages::state::InverseVerdict;
use crate::messages::{
    ExecutorCall, OperatorCall, QuotaConfig, SchedulerAction, SchedulerCall, envelope,
};
use crate::policy::{Policy, quota_config};
use crate::reservations::Reservations;
use crate::tasks::TaskKey;
use crate::{Peer, Refusal, Reply, User, subscriptions};

impl Master {
    /// Takes a decoded call of a scheduler, with its `Mesos-Stream-Id`.
    ///
    /// The caller has checked [`crate::scheduler_permissions`].
    pub fn scheduler_call(
        &mut self,
        user: &User,
        stream: Option<&str>,
        call: &Value,
    ) -> Result<Reply, Refusal> {
        use SchedulerAction as Action;

        let SchedulerCall { framework_id, action } = SchedulerCall::parse(call)?;
        let id = framework_id.as_ref().map_or("", |id| &id.value);
        let now = self.context.now;
        let _span = if matches!(action, Action::Subscribe(_)) {
            None
        } else {
            self.state.frameworks.check_subscription(id, user, stream, &self.context.outbox)?;
            // Offers that pods have overtaken since the last poll are rescinded first.
            if matches!(action, Action::Accept { .. }) {
                self.settle();
            }
            Some(subscriptions::span(id).entered())
        };

        match action {
            Action::Subscribe(body) => {
                return self.subscriptions().subscribe(user, framework_id.as_ref(), body);
            }
            Action::UpdateFramework(body) => {
                self.subscriptions().update(id, body)?;
                return Ok(Reply::Response(Value::Null));
            }
            Action::Teardown => self.subscriptions().remove(id, "its scheduler has torn it down"),

            Action::Accept { offers, operations } => {
                let launcher = Launcher {
                    framework: id,
                    settings: &self.identity.settings,
                    prefers_host_network: self.prefers_host_network,
                    state: &mut self.state,
                    context: &mut self.context,
                };
                launcher.accept(&mut self.allocator, &offers, &operations);
            }
            Action::Decline(body) => self.allocator.decline(id, &body, &mut self.context),
            Action::Revive(body) => self.allocator.set_suppressed(id, &body.roles, false)?,
            Action::Suppress(body) => self.allocator.set_suppressed(id, &body.roles, true)?,
            // Mesos' own allocator ignores it too.
            Action::Request => {}

            Action::AcceptInverseOffers(body) => {
                self.inverse_offers.answer(id, &body, InverseVerdict::Accept, now);
            }
            Action::DeclineInverseOffers(body) => {
                self.inverse_offers.answer(id, &body, InverseVerdict::Decline, now);
            }

            Action::Kill(body) => self.supervisor().kill(id, body),
            Action::Shutdown(body) => self.supervisor().shut_down(id, &body),
            Action::Message(body) => self.supervisor().pass_message(id, &body),
            Action::Reconcile(body) => self.supervisor().reconcile(id, &body.tasks),
            Action::Acknowledge(body) => {
                let key = TaskKey::new(id, &body.task_id.value);
                self.state.tasks.acknowledge(&key, &body.uuid, &mut self.context);
            }

            Action::AcknowledgeOperation(body) => self.reservations().acknowledge(id, &body.uuid),
            Action::ReconcileOperations(body) => {
                self.reservations().reconcile(id, &body.operations)
            }
        }
        Ok(Reply::Accepted)
    }

    /// Takes a decoded call of an executor.
    pub fn executor_call(&mut self, peer: &Peer, call: &Value) -> Result<Reply, Refusal> {
        let call = ExecutorCall::parse(call)?;
        self.supervisor().executor_call(peer, call)
    }

    /// Takes a decoded call of an operator. The caller has checked [`crate::operator_permissions`].
    pub fn operator_call(&mut self, call: &Value) -> Result<Reply, Refusal> {
        use OperatorCall as Call;

        let call = OperatorCall::parse(call)?;
        self.settle();
        match call {
            Call::Query(query) => return Ok(Reply::Response(envelope(&self.view().answer(query)))),
            Call::Subscribe => return Ok(self.subscriptions().subscribe_operator()),
            Call::Teardown(body) => {
                self.subscriptions().remove_for_operator(&body.framework_id.value)?;
            }
            Call::Change(kind, body) => {
                Reservations::apply_for_operator(&mut self.state, &mut self.context, kind, &body)?;
                self.allocator.reoffer(&body.agent_id.value, &mut self.context);
                return Ok(Reply::Accepted);
            }

            Call::UpdateWeights(body) => {
                self.set_shares(self.state.policy.with_weights(&body.weight_infos)?)?;
            }
            Call::UpdateQuota(body) => self.set_quotas(&body.quota_configs, body.force)?,
            Call::SetQuota(body) => {
                self.set_quotas(&[quota_config(&body.quota_request)?], body.quota_request.force)?;
            }
            Call::RemoveQuota(config) => self.set_quotas(&[config], true)?,

            Call::UpdateSchedule(body) => {
                let policy = self.state.policy.with_schedule(body.schedule.windows)?;
                self.maintenance().apply_schedule(policy)?;
            }
            Call::StartMaintenance(body) => {
                let policy = self.state.policy.with_down(&body.machines, true)?;
                self.maintenance().apply_schedule(policy)?;
            }
            Call::StopMaintenance(body) => {
                let policy = self.state.policy.with_down(&body.machines, false)?;
                self.maintenance().apply_schedule(policy)?;
            }
            Call::SetAgentMode(mode, body) => self.maintenance().set_agent_mode(mode, &body)?,

            Call::Unsupported(kind) => {
                return Err(Refusal::Unsupported(format!(
                    "{kind} is not supported; the master has no files, and each agent serves \
                     those of its tasks"
                )));
            }
        }
        Ok(Reply::Response(Value::Null))
    }

    fn set_quotas(&mut self, configs: &[QuotaConfig], is_forced: bool) -> Result<(), Refusal> {
        self.set_shares(self.state.policy.with_quotas(configs, is_forced, &self.state)?)
    }

    /// Puts a policy with other weights or quotas into force.
    fn set_shares(&mut self, policy: Policy) -> Result<(), Refusal> {
        self.state.policy.replace(policy)?;
        self.allocator.rescind_all(&mut self.context);
        Ok(())
    }
}
