//! The maintenance schedule, and the machines that are down.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::agents::Agent;
use crate::error::{Checked, FieldError};
use crate::messages::{MachineId, Unavailability, Window};
use crate::policy::Policy;

impl MachineId {
    /// Returns whether it stands for an agent. A host name decides if there is one.
    pub(crate) fn is_agent(&self, name: &str, agent: &Agent) -> bool {
        match self.hostname.as_str() {
            "" => agent.node.address.as_ref() == Some(&self.ip),
            hostname => hostname.eq_ignore_ascii_case(name),
        }
    }

    fn is_same(&self, other: &Self) -> bool {
        self.hostname.eq_ignore_ascii_case(&other.hostname) && self.ip == other.ip
    }
}

impl Policy {
    pub(crate) fn is_down(&self, name: &str, agent: &Agent) -> bool {
        self.down.iter().any(|machine| machine.is_agent(name, agent))
    }

    pub(crate) fn scheduled_unavailability(
        &self,
        name: &str,
        agent: &Agent,
    ) -> Option<Unavailability> {
        let covers =
            |it: &&Window| it.machine_ids.iter().any(|machine| machine.is_agent(name, agent));
        self.windows.iter().find(covers).map(|window| window.unavailability)
    }

    /// Returns the machines that are in the schedule, and not yet down.
    pub(crate) fn draining_machines(&self) -> impl Iterator<Item = &MachineId> {
        self.machines().filter(|machine| !self.down.iter().any(|down| machine.is_same(down)))
    }

    fn machines(&self) -> impl Iterator<Item = &MachineId> {
        self.windows.iter().flat_map(|window| &window.machine_ids)
    }

    pub(crate) fn with_schedule(&self, windows: Vec<Window>) -> Checked<Self> {
        let invalid = |machine: &MachineId, problem: &str| {
            let problem = format!("the machine {machine} {problem}");
            Err(FieldError::new("update_maintenance_schedule.schedule", problem))
        };
        let policy = Self { windows, ..self.clone() };

        let mut seen = BTreeSet::new();
        for machine in policy.machines() {
            let MachineId { hostname, ip } = machine;
            if (hostname.is_empty() || !ip.is_empty()) && ip.parse::<IpAddr>().is_err() {
                return invalid(machine, "needs a hostname or a valid ip");
            }
            if !seen.insert((hostname.to_lowercase(), ip)) {
                return invalid(machine, "appears twice");
            }
        }

        for down in &policy.down {
            if !policy.machines().any(|machine| machine.is_same(down)) {
                return invalid(down, "is down, so it must stay in the schedule");
            }
        }
        Ok(policy)
    }

    /// Takes scheduled machines down, or brings them up and removes them from the schedule.
    pub(crate) fn with_down(&self, machines: &[MachineId], is_down: bool) -> Checked<Self> {
        let mut policy = self.clone();
        for machine in machines {
            let invalid = |state| Err(FieldError::new("machines", format!("{machine} is {state}")));
            let is_it = |other: &MachineId| machine.is_same(other);
            if !policy.machines().any(is_it) {
                return invalid("not in the maintenance schedule");
            }
            if policy.down.iter().any(is_it) == is_down {
                return invalid(if is_down { "down already" } else { "not down" });
            }

            if is_down {
                policy.down.push(machine.clone());
                continue;
            }
            policy.down.retain(|other| !is_it(other));
            policy.windows.retain_mut(|window| {
                window.machine_ids.retain(|other| !is_it(other));
                !window.machine_ids.is_empty()
            });
        }
        Ok(policy)
    }
}
