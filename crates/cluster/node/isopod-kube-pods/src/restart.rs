//! Restart policies and rules, and the restart of all of a pod's containers.
//!
//! Each run records its epoch: the number of `RestartAllContainers` before it. An exit that matches
//! such a rule begins the next epoch, which supersedes all runs of earlier epochs. Those runs are
//! killed, and the pod starts again from its first init container. The exit code of a killed run
//! may match a rule too. That causes no second restart, because it leads to the same next epoch.

use isopod_kube_types::core::{ContainerRestartRule, RestartPolicy};

use crate::observation::{Container, Observation, State};
use crate::pod::{ContainerSpec, Pod, Role};

/// The effect of a restart rule.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Restart,
    RestartAllContainers,
}

/// An entry of `restartPolicyRules`.
pub(crate) struct Rule<'a> {
    action: Action,
    exit_codes: &'a [i64],
    /// The operator is `NotIn`.
    is_negated: bool,
}

impl<'a> Rule<'a> {
    /// Returns `None` for a rule with an action, operator or field that this node does not know.
    pub(crate) fn parse(rule: &'a ContainerRestartRule) -> Option<Self> {
        let ContainerRestartRule { action, exit_codes, other } = rule;
        let condition = exit_codes.as_deref()?;
        let action = match action.as_str() {
            "Restart" => Action::Restart,
            "RestartAllContainers" => Action::RestartAllContainers,
            _ => return None,
        };
        let is_negated = match condition.operator.as_str() {
            "In" => false,
            "NotIn" => true,
            _ => return None,
        };
        let is_known = other.is_empty() && condition.other.is_empty();
        is_known.then_some(Self { action, exit_codes: &condition.values, is_negated })
    }

    fn matches(&self, exit_code: i32) -> bool {
        self.exit_codes.contains(&exit_code.into()) != self.is_negated
    }
}

impl Pod {
    /// Returns a container's own restart policy, or else the pod's.
    pub fn restart_policy_of(&self, name: &str) -> RestartPolicy {
        match self.container(name).and_then(|(_, spec)| spec.restart_policy.clone()) {
            None | Some(RestartPolicy::Other(_)) => self.restart_policy(),
            Some(own) => own,
        }
    }

    /// Returns whether any container has a rule that restarts them all.
    pub(crate) fn can_restart_all(&self) -> bool {
        let mut all = self.containers().flat_map(|(_, spec)| rules(spec));
        all.any(|rule| rule.action == Action::RestartAllContainers)
    }
}

impl Container {
    /// Returns whether a rule or the restart policy starts it again after its exit.
    pub fn will_restart(&self, pod: &Pod, role: Role) -> bool {
        match (role, pod.restart_policy_of(&self.name)) {
            (Role::Ephemeral, _) => false,
            (Role::Sidecar, _) => true,
            _ if self.health.replace => true,
            // An init container that has succeeded is done, whatever its rules say.
            (Role::Init, _) if self.exit_code == 0 => false,
            _ if self.action(pod).is_some() => true,
            (_, RestartPolicy::Never) => false,
            (_, RestartPolicy::OnFailure) => self.exit_code != 0,
            _ => true,
        }
    }

    /// Returns whether this run's exit restarts all containers. A stop for a failed probe counts as
    /// the container's own exit. Other stops by the agent, as for a resize, do not.
    pub(crate) fn restarts_all(&self, pod: &Pod) -> bool {
        let is_own_exit = !self.health.replace || self.health.failed.is_some();
        self.state == State::Exited
            && is_own_exit
            && self.action(pod) == Some(Action::RestartAllContainers)
    }

    /// Returns the action of the first rule that its exit code matches.
    fn action(&self, pod: &Pod) -> Option<Action> {
        let (_, spec) = pod.container(&self.name)?;
        rules(spec).find(|rule| rule.matches(self.exit_code)).map(|rule| rule.action)
    }
}

impl Observation {
    /// Returns the epoch of the containers that start now.
    pub fn epoch(&self, pod: &Pod) -> u32 {
        let latest = pod.containers().filter_map(|(_, spec)| self.latest(&spec.name));
        let epoch_after = |run: &Container| {
            let epoch = run.epoch?;
            Some(if run.restarts_all(pod) { epoch.saturating_add(1) } else { epoch })
        };
        latest.filter_map(epoch_after).max().unwrap_or(0)
    }

    /// Returns whether a restart of all containers replaces this run. Ephemeral ones are left alone.
    pub fn is_superseded(&self, pod: &Pod, run: &Container) -> bool {
        pod.can_restart_all()
            && pod.container(&run.name).is_some_and(|(role, _)| role != Role::Ephemeral)
            && run.epoch.is_some_and(|epoch| epoch < self.epoch(pod))
    }

    /// Returns the runs that must be killed before the pod starts again.
    pub(crate) fn blocking_restart(&self, pod: &Pod) -> impl Iterator<Item = &Container> {
        self.containers.iter().filter(move |run| run.is_active() && self.is_superseded(pod, run))
    }
}

fn rules(spec: &ContainerSpec) -> impl Iterator<Item = Rule<'_>> {
    spec.restart_policy_rules.iter().filter_map(Rule::parse)
}
