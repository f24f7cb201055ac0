//! Gauges and counters under the names that Mesos gives them.

use std::collections::BTreeMap;

use isopod_offers_allocator::Quantities;

use super::{View, seconds};
use crate::messages::TaskState;

pub(super) type Metrics = BTreeMap<String, f64>;

/// The states of `tasks_NAME`. The terminal ones are counters, and the others are gauges.
pub(super) const STATES: [(&str, TaskState); 13] = [
    ("staging", TaskState::Staging),
    ("starting", TaskState::Starting),
    ("running", TaskState::Running),
    ("killing", TaskState::Killing),
    ("unreachable", TaskState::Unreachable),
    ("finished", TaskState::Finished),
    ("failed", TaskState::Failed),
    ("killed", TaskState::Killed),
    ("error", TaskState::Error),
    ("lost", TaskState::Lost),
    ("dropped", TaskState::Dropped),
    ("gone", TaskState::Gone),
    ("gone_by_operator", TaskState::GoneByOperator),
];

impl View<'_> {
    pub(super) fn metrics(&self) -> Metrics {
        let frameworks = || self.state.frameworks.values().filter(|it| !it.is_removed());
        let connected = frameworks().filter(|framework| framework.is_connected()).count();
        let disconnected = frameworks().count() - connected;
        let agents = || self.state.agents.values().filter(|agent| agent.exists());
        let counts = [
            ("elected", 1),
            ("outstanding_offers", self.allocator.offers().len()),
            ("frameworks_active", connected),
            ("frameworks_connected", connected),
            ("frameworks_inactive", disconnected),
            ("frameworks_disconnected", disconnected),
            ("slaves_active", agents().filter(|agent| agent.is_activated()).count()),
            ("slaves_inactive", agents().filter(|agent| !agent.is_activated()).count()),
            ("slaves_connected", agents().filter(|agent| agent.node.is_ready).count()),
            ("slaves_disconnected", agents().filter(|agent| !agent.node.is_ready).count()),
            ("slaves_unreachable", agents().filter(|agent| agent.is_unreachable).count()),
        ];

        let mut metrics = self.usage_metrics("master", None);
        metrics.extend(counts.map(|(name, count)| (format!("master/{name}"), count as f64)));
        metrics.insert("master/uptime_secs".into(), seconds(self.now - self.identity.started_at));
        metrics
    }

    pub(super) fn agent_metrics(&self, name: &str) -> Metrics {
        let agent = &self.state.agents[name];
        let mut frameworks: Vec<_> =
            self.state.workloads.on_agent(name).map(|(_, it)| &it.framework).collect();
        let executors = frameworks.len();
        frameworks.sort();
        frameworks.dedup();

        let mut metrics = self.usage_metrics("slave", Some(name));
        metrics.extend([
            ("slave/registered".into(), 1.0),
            ("slave/uptime_secs".into(), seconds(self.now - agent.registered_at)),
            ("slave/frameworks_active".into(), frameworks.len() as f64),
            ("slave/executors_running".into(), executors as f64),
        ]);
        metrics
    }

    /// Returns the resources and the tasks of one agent, or of the cluster.
    fn usage_metrics(&self, prefix: &str, agent: Option<&str>) -> Metrics {
        let is_selected = |name: &str| agent.is_none_or(|agent| agent == name);
        let total = agent.map_or_else(
            || self.state.agents.capacity(),
            |name| self.state.agents[name].node.capacity,
        );
        let workloads = self.state.workloads.values().filter(|it| is_selected(&it.agent));
        let used: Quantities = workloads.map(|workload| workload.held.sum(|_| true)).sum();

        let mut metrics = Metrics::new();
        for (index, name) in Quantities::NAMES.into_iter().enumerate() {
            let total = total.0[index] as f64 / 1e3;
            let used = used.0[index] as f64 / 1e3;
            // In spite of its name, Mesos' `percent` is a fraction.
            let fraction = if total > 0.0 { used / total } else { 0.0 };
            for (suffix, value) in [("total", total), ("used", used), ("percent", fraction)] {
                metrics.insert(format!("{prefix}/{name}_{suffix}"), value);
            }
        }

        let mut counts = self.state.tasks.ended(agent);
        for task in self.state.tasks.values() {
            if !task.state.is_terminal() && is_selected(&task.info.agent_id.value) {
                *counts.entry(self.state.shown_state(task)).or_default() += 1;
            }
        }
        for (name, state) in STATES {
            let count = counts.get(&state).copied().unwrap_or_default();
            metrics.insert(format!("{prefix}/tasks_{name}"), count as f64);
        }
        metrics
    }
}
