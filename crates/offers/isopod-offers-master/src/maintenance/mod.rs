//! Maintenance: schedules, draining and lost agents. A cordoned node counts as unavailable.

mod inverse_offers;
mod schedule;

pub(crate) use inverse_offers::InverseOffers;

use crate::Refusal;
use crate::agents::{AgentRecord, Drain, announce_failure};
use crate::allocator::Allocator;
use crate::context::Context;
use crate::error::Checked;
use crate::messages::{AgentChange, AgentMode};
use crate::policy::Policy;
use crate::state::State;
use crate::supervisor::Supervisor;

/// The job of taking agents out of service, and back in.
pub(crate) struct Maintenance<'a> {
    pub(crate) state: &'a mut State,
    pub(crate) allocator: &'a mut Allocator,
    pub(crate) inverse_offers: &'a mut InverseOffers,
    pub(crate) context: &'a mut Context,
}

impl Maintenance<'_> {
    /// Reports the tasks of a node that has been silent for long, or that is back.
    pub(crate) fn check_reachability(&mut self, name: &str) {
        if !self.state.agents.update_reachability(name, self.context.now) {
            return;
        }
        Supervisor::new(self.state, self.context).report_reachability(name);
        if self.state.agents[name].is_unreachable {
            tracing::warn!(agent = name, "the agent is unreachable");
            announce_failure(name, self.context);
        }
    }

    /// Stops the tasks of an agent that is drained or down, and keeps its inverse offers current.
    pub(crate) fn maintain(&mut self, name: &str) {
        let drain = self.state.agents[name].record.drain;
        if drain.is_some_and(|drain| drain.mark_gone) && !self.state.workloads.is_any_on(name) {
            self.mark_gone(name);
        }
        Supervisor::new(self.state, self.context).vacate(name);
        self.inverse_offers.update(name, self.state, self.allocator.offers(), self.context);
    }

    /// Puts a policy with another schedule, or with other machines down, into force.
    pub(crate) fn apply_schedule(&mut self, policy: Policy) -> Checked<()> {
        let names = self.state.agents.names();
        let before: Vec<_> = names.iter().map(|name| self.state.unavailability(name)).collect();
        self.state.policy.replace(policy)?;

        for (name, unavailability) in names.iter().zip(before) {
            let has_switched = self.state.agents.update_down(name, &self.state.policy);
            if has_switched || unavailability != self.state.unavailability(name) {
                // An offer carries its agent's unavailability.
                self.allocator.reoffer(name, self.context);
                self.maintain(name);
            }
        }
        Ok(())
    }

    pub(crate) fn set_agent_mode(
        &mut self,
        mode: AgentMode,
        body: &AgentChange,
    ) -> Result<(), Refusal> {
        let AgentChange { agent_id, max_grace_period, mark_gone } = body;
        self.state.agents.named(agent_id)?;
        let name = &agent_id.value;

        let record = self.state.agents.edit_record(name, self.context);
        record.is_deactivated = mode != AgentMode::Reactivate;
        match mode {
            AgentMode::Drain => {
                let max_grace_ms = max_grace_period.map(|period| {
                    period.seconds.clamp(0, 1 << 32) * 1000 + period.nanos / 1_000_000
                });
                record.drain = Some(Drain { max_grace_ms, mark_gone: *mark_gone });
            }
            AgentMode::Reactivate => record.drain = None,
            AgentMode::MarkGone => self.mark_gone(name),
            AgentMode::Deactivate => {}
        }
        self.maintain(name);
        Ok(())
    }

    /// Gives up an agent's tasks and reservations. The claims of its volumes stay.
    fn mark_gone(&mut self, name: &str) {
        Supervisor::new(self.state, self.context).give_up(name);

        let record = self.state.agents.edit_record(name, self.context);
        let drain = record.drain.map(|drain| Drain { mark_gone: false, ..drain });
        *record = AgentRecord { is_deactivated: true, drain, ..AgentRecord::default() };
        announce_failure(name, self.context);
    }
}
