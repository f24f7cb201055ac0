//! The master's state as the messages of the operator API.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use isopod_offers_allocator::Quantities;
use isopod_offers_wire::VERSION;
use serde_json::{Value, json};

use crate::Master;
use crate::message::{id, nanos};
use crate::ports::Ports;
use crate::resources::Resources;
use crate::task::{TaskKey, TaskState};

/// Returns the Resource messages of several allocations, summed by role.
fn allocated<'a>(parts: impl Iterator<Item = (&'a String, &'a Resources)>) -> Vec<Value> {
    let mut by_role: BTreeMap<_, Resources> = BTreeMap::new();
    parts.for_each(|(role, resources)| by_role.entry(role).or_default().add(resources));
    by_role.iter().flat_map(|(role, resources)| resources.messages(true, Some(role))).collect()
}

fn scalars(amounts: Quantities) -> Vec<Value> {
    Resources::unreserved(amounts, Ports::default()).messages(true, None)
}

/// Returns a role's ancestors and the role itself.
fn lineage(role: &str) -> impl Iterator<Item = &str> {
    role.match_indices('/').map(|(index, _)| &role[..index]).chain([role])
}

impl Master {
    pub(crate) fn master_info(&self) -> Value {
        let (host, port) = (&self.settings.host, self.settings.port);
        let ip = host.parse::<IpAddr>().ok();
        let packed =
            if let Some(IpAddr::V4(ip)) = ip { u32::from_le_bytes(ip.octets()) } else { 0 };
        json!({"id": self.id, "ip": packed, "port": port, "hostname": host, "version": VERSION,
            "address": {"hostname": host, "ip": ip, "port": port}})
    }

    pub(crate) fn flags_view(&self) -> Value {
        let settings = &self.settings;
        let flags = [
            ("hostname", settings.host.clone()),
            ("port", settings.port.to_string()),
            ("offers-image", settings.default_image.clone().unwrap_or_default()),
            ("offers-host-path", settings.host_paths.join(",")),
        ];
        json!({"flags": flags.map(|(name, value)| json!({"name": name, "value": value}))})
    }

    pub(crate) fn agent_view(&self, name: &str) -> Value {
        let agent = &self.agents[name];
        let workloads = agent.workloads.iter().map(|name| &self.workloads[name]);
        let offers = agent.offers.iter().map(|key| &self.offers[key]);
        let drain = agent.record.drain.as_ref().map(|drain| {
            let state = if agent.workloads.is_empty() { "DRAINED" } else { "DRAINING" };
            json!({"state": state, "config": {"max_grace_period": drain.max_grace_ms.map(nanos), "mark_gone": drain.mark_gone}})
        });
        json!({
            "agent_info": agent.info(name, true), "active": agent.is_active(), "deactivated": agent.record.is_deactivated,
            "version": VERSION, "registered_time": nanos(agent.registered_at), "drain_info": drain,
            "total_resources": agent.total().messages(true, None),
            "allocated_resources": allocated(workloads.map(|it| (&it.role, &it.held))),
            "offered_resources": allocated(offers.map(|it| (&it.role, &it.resources))),
        })
    }

    pub(crate) fn framework_view(&self, key: &str) -> Value {
        let framework = &self.frameworks[key];
        let workloads = self.workloads.values().filter(|workload| workload.framework == key);
        let offers = framework.offers.iter().map(|key| &self.offers[key]);
        let inverse_offers = self.agents.values().filter_map(|agent| agent.inverse_offers.get(key));
        let inverse_offers = inverse_offers.filter(|offer| offer.repeat_at.is_none());
        json!({
            "framework_info": framework.info, "recovered": framework.is_recovered,
            "active": framework.stream.is_some(), "connected": framework.stream.is_some(),
            "registered_time": nanos(framework.registered_at), "unregistered_time": framework.removed_at.map(nanos),
            "offers": framework.offers.iter().map(|key| self.offer_message(key)).collect::<Value>(),
            "inverse_offers": inverse_offers.map(|offer| offer.message.clone()).collect::<Value>(),
            "allocated_resources": allocated(workloads.map(|it| (&it.role, &it.held))),
            "offered_resources": allocated(offers.map(|it| (&it.role, &it.resources))),
        })
    }

    pub(crate) fn frameworks_view(&self) -> Value {
        let views = |is_removed: bool| -> Value {
            let selected =
                self.frameworks.iter().filter(|(_, it)| it.removed_at.is_some() == is_removed);
            selected.map(|(key, _)| self.framework_view(key)).collect()
        };
        json!({"frameworks": views(false), "completed_frameworks": views(true)})
    }

    pub(crate) fn task_view(&self, key: &TaskKey) -> Value {
        let task = &self.tasks[key];
        let has_executor = task.container.is_none() || task.group.is_some();
        let sent = task.pending.front().unwrap_or(&task.latest);
        let mut view = json!({
            "framework_id": id(&key.framework), "executor_id": has_executor.then(|| id(&task.executor_id)), "state": task.state,
            "resources": task.resources.messages(true, Some(&task.role)), "statuses": (!task.latest.is_null()).then_some([&task.latest]),
            "status_update_state": sent["state"], "status_update_uuid": sent["uuid"],
        });
        for field in [
            "name",
            "task_id",
            "agent_id",
            "labels",
            "discovery",
            "container",
            "health_check",
            "kill_policy",
            "limits",
        ] {
            view[field] = task.info[field].clone();
        }
        view
    }

    pub(crate) fn tasks_view(&self) -> Value {
        let (mut tasks, mut unreachable) = (Vec::new(), Vec::new());
        for (key, task) in &self.tasks {
            let mut view = self.task_view(key);
            let agent =
                self.workloads.get(&task.workload).map(|workload| &self.agents[&workload.agent]);
            if !task.state.is_terminal() && agent.is_some_and(|agent| agent.is_unreachable) {
                view["state"] = json!(TaskState::Unreachable);
                unreachable.push(view);
            } else {
                tasks.push(view);
            }
        }
        json!({"tasks": tasks, "unreachable_tasks": unreachable, "completed_tasks": self.completed_tasks})
    }

    pub(crate) fn executors_view(&self) -> Value {
        let mut seen = BTreeSet::new();
        let executors = self.workloads.values().filter(|it| {
            !it.executor.is_null()
                && seen.insert((&it.framework, &it.agent, it.executor["executor_id"].to_string()))
        });
        json!({"executors": executors.map(|it| json!({"executor_info": it.executor, "agent_id": id(&it.agent)})).collect::<Value>()})
    }

    pub(crate) fn operations_view(&self) -> Value {
        let operations = self.agents.values().flat_map(|agent| &agent.record.operations).map(|it| {
            json!({"framework_id": id(&it.framework), "agent_id": it.status["agent_id"], "info": it.info,
                "latest_status": it.status, "uuid": it.status["uuid"]})
        });
        json!({"operations": operations.collect::<Value>()})
    }

    /// Lists each role with the resources that the tasks and executors of its subtree use.
    pub(crate) fn roles_view(&self) -> Value {
        let mut roles: BTreeMap<&str, (Quantities, Vec<Value>)> = BTreeMap::new();
        let clients = self.clients();
        let names = self
            .roles()
            .into_iter()
            .map(|role| role.name)
            .chain(clients.keys().map(|(_, role)| *role));
        roles.extend(names.flat_map(lineage).map(|name| (name, Default::default())));
        for (framework, role) in clients.keys() {
            roles.entry(role).or_default().1.push(id(framework));
        }
        for workload in self.workloads.values() {
            lineage(&workload.role)
                .for_each(|role| roles.entry(role).or_default().0 += workload.held.sum(|_| true));
        }
        let view = |(name, (used, frameworks)): (&str, (Quantities, Vec<Value>))| {
            let weight = self.policy.weights.get(name).copied().unwrap_or(1.0);
            json!({"name": name, "weight": weight, "frameworks": frameworks, "resources": scalars(used)})
        };
        json!({"roles": roles.into_iter().map(view).collect::<Value>()})
    }

    pub(crate) fn quota_view(&self) -> Value {
        let quotas = || self.policy.quotas.iter();
        let infos = quotas()
            .map(|(role, quota)| json!({"role": role, "guarantee": scalars(quota.guarantee())}));
        let configs = quotas().map(|(role, quota)| json!({"role": role, "guarantees": quota.guarantees, "limits": quota.limits}));
        json!({"status": {"infos": infos.collect::<Value>(), "configs": configs.collect::<Value>()}})
    }

    /// Returns gauges under the names that Mesos gives them.
    pub(crate) fn metrics(&self) -> Vec<(String, f64)> {
        let frameworks =
            || self.frameworks.values().filter(|framework| framework.removed_at.is_none());
        let agents = || self.agents.values().filter(|agent| agent.exists());
        let tasks = |state| self.tasks.values().filter(|task| task.state == state).count();
        let counts = [
            ("elected", 1),
            ("uptime_secs", ((self.now - self.started_at) / 1000) as usize),
            ("outstanding_offers", self.offers.len()),
            ("frameworks_connected", frameworks().filter(|it| it.stream.is_some()).count()),
            ("frameworks_disconnected", frameworks().filter(|it| it.stream.is_none()).count()),
            ("slaves_active", agents().filter(|agent| agent.is_active()).count()),
            ("slaves_inactive", agents().filter(|agent| !agent.is_active()).count()),
            ("slaves_unreachable", agents().filter(|agent| agent.is_unreachable).count()),
            ("tasks_staging", tasks(TaskState::Staging)),
            ("tasks_starting", tasks(TaskState::Starting)),
            ("tasks_running", tasks(TaskState::Running)),
            ("tasks_killing", tasks(TaskState::Killing)),
        ];
        let mut metrics =
            Vec::from(counts.map(|(name, count)| (format!("master/{name}"), count as f64)));
        let used: Quantities =
            self.workloads.values().map(|workload| workload.held.sum(|_| true)).sum();
        for (suffix, amounts) in [("total", self.capacity()), ("used", used)] {
            let named = Quantities::NAMES.iter().zip(amounts.0);
            metrics
                .extend(named.map(|(name, amount)| {
                    (format!("master/{name}_{suffix}"), amount as f64 / 1e3)
                }));
        }
        metrics
    }
}
