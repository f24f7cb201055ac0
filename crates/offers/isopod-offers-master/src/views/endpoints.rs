//! The master's older read-only endpoints, such as `/state`, which dashboards and monitors read.
//!
//! They have a JSON model of their own (Mesos' `src/common/http.cpp`): IDs are strings, resources
//! are one object, and agents are called slaves.

use std::collections::{BTreeMap, BTreeSet};

use isopod_offers_allocator::Quantities;
use isopod_offers_wire::VERSION;
use serde_json::{Map, Value, json};

use super::metrics::STATES;
use super::task::task_model;
use super::{View, seconds};
use crate::Refusal;
use crate::agents::EXECUTOR_PORT;
use crate::allocator::Offer;
use crate::messages::TaskState;
use crate::resources::Resources;
use crate::tasks::{Task, TaskCounts, TaskKey};
use crate::workloads::Workload;

/// The parameters of a request.
type Parameters = BTreeMap<String, String>;

const TASKS_LIMIT: usize = 100;

pub(crate) const ENDPOINTS: [&str; 13] = [
    "/state",
    "/state-summary",
    "/slaves",
    "/frameworks",
    "/tasks",
    "/roles",
    "/flags",
    "/weights",
    "/quota",
    "/maintenance/status",
    "/maintenance/schedule",
    "/metrics/snapshot",
    "/files/debug",
];

impl View<'_> {
    /// Answers a GET of one of [`ENDPOINTS`].
    pub(crate) fn endpoint(&self, path: &str, parameters: &Parameters) -> Result<Value, Refusal> {
        let parameter = |name: &str| parameters.get(name).map(String::as_str);
        Ok(match path {
            "/state" => self.state_model(),
            "/state-summary" => self.summary(),
            "/slaves" => {
                json!({"slaves": self.slaves(parameter("slave_id")), "recovered_slaves": []})
            }
            "/frameworks" => self.framework_lists(parameter("framework_id")),
            "/tasks" => json!({"tasks": self.task_page(parameters)?}),
            "/roles" => self.role_models(),
            "/flags" => json!({"flags": self.flags()}),
            "/weights" => json!(self.weights()),
            "/quota" => json!(self.quota_status()),
            "/maintenance/status" => json!(self.maintenance_status()),
            "/maintenance/schedule" => json!(self.schedule()),
            "/metrics/snapshot" => json!(self.metrics()),
            "/files/debug" => json!({}),
            _ => return Err(Refusal::Unsupported(format!("there is no endpoint {path}"))),
        })
    }

    fn state_model(&self) -> Value {
        let agents = || self.state.agents.values().filter(|agent| agent.exists());
        let pid = format!("master@{}:{}", self.identity.settings.host, self.identity.settings.port);
        let state = json!({
            "version": VERSION,
            "id": self.identity.id,
            "pid": pid,
            "leader": pid,
            "leader_info": self.identity.master_info(),
            "hostname": self.identity.settings.host,
            "start_time": seconds(self.identity.started_at),
            "elected_time": seconds(self.identity.started_at),
            "flags": self.flags(),
            "capabilities": [],
            "activated_slaves": agents().filter(|agent| agent.is_activated()).count(),
            "deactivated_slaves": agents().filter(|agent| !agent.is_activated()).count(),
            "unreachable_slaves": agents().filter(|agent| agent.is_unreachable).count(),
            "slaves": self.slaves(None),
            "recovered_slaves": [],
            "orphan_tasks": [],
        });
        merged(state, self.framework_lists(None))
    }

    fn summary(&self) -> Value {
        let active =
            self.state.tasks.iter().map(|(key, it)| (key, &it.info.agent_id.value, it.state));
        let completed = self.state.tasks.completed().map(|it| (&it.key, &it.agent, it.state));
        let mut by_agent: BTreeMap<&str, Tally<'_>> = BTreeMap::new();
        let mut by_framework: BTreeMap<&str, Tally<'_>> = BTreeMap::new();
        for (key, agent, state) in active.chain(completed) {
            by_agent.entry(agent).or_default().add(state, &key.framework);
            by_framework.entry(&key.framework).or_default().add(state, agent);
        }

        let slave = |name| {
            let tally = by_agent.remove(name).unwrap_or_default();
            merged(self.slave(name), tally.model("framework_ids"))
        };
        let slaves: Value = self.agent_names().map(slave).collect();
        let registered = self.state.frameworks.iter().filter(|(_, it)| !it.is_removed());
        let frameworks = registered.map(|(key, _)| {
            let tally = by_framework.remove(key.as_str()).unwrap_or_default();
            merged(self.framework_summary(key), tally.model("slave_ids"))
        });
        let frameworks: Value = frameworks.collect();
        json!({"hostname": self.identity.settings.host, "slaves": slaves, "frameworks": frameworks})
    }

    fn slaves(&self, selected: Option<&str>) -> Value {
        let names = self.agent_names().filter(|name| selected.is_none_or(|own| own == *name));
        names.map(|name| self.slave(name)).collect()
    }

    pub(super) fn slave(&self, name: &str) -> Value {
        let agent = &self.state.agents[name];
        let total = agent.total();
        let mut reserved: BTreeMap<_, Resources> = BTreeMap::new();
        for (role, pool, amount) in total.reservations() {
            reserved.entry(role).or_default().add(&Resources::new(pool.clone(), amount.clone()));
        }
        let reserved: Value = reserved.iter().map(|(role, it)| (*role, model([it]))).collect();
        let unreserved = Resources::new(Default::default(), total.unreserved_part());
        let workloads = self.state.workloads.on_agent(name);
        let offers = self.allocator.offers().on_agent(name);
        let address = agent.node.address.as_deref().unwrap_or(name);
        let attributes: Value =
            agent.attributes().iter().map(|it| (it.name, it.text.value)).collect();

        json!({
            "id": name,
            "hostname": name,
            "port": EXECUTOR_PORT,
            "pid": format!("slave(1)@{address}:{EXECUTOR_PORT}"),
            "version": VERSION,
            "registered_time": seconds(agent.registered_at),
            "active": agent.is_activated(),
            "deactivated": agent.record.is_deactivated,
            "attributes": attributes,
            "capabilities": [],
            "resources": model([&total]),
            "used_resources": model(workloads.map(|(_, workload)| &workload.held)),
            "offered_resources": model(offers.map(|(_, offer)| &offer.resources)),
            "reserved_resources": reserved,
            "unreserved_resources": model([&unreserved]),
        })
    }

    fn framework_lists(&self, selected: Option<&str>) -> Value {
        let list = |is_removed: bool| -> Value {
            let listed = self.state.frameworks.iter().filter(|(key, framework)| {
                framework.is_removed() == is_removed && selected.is_none_or(|own| own == *key)
            });
            listed.map(|(key, _)| self.framework_model(key)).collect()
        };
        json!({
            "frameworks": list(false),
            "completed_frameworks": list(true),
            "unregistered_frameworks": [],
        })
    }

    /// Returns the fields that come from a FrameworkInfo.
    pub(super) fn framework_info_model(&self, key: &str) -> Value {
        let info = &self.state.frameworks[key].info;
        json!({
            "id": key,
            "name": info.name,
            "user": info.user,
            "hostname": info.hostname,
            "webui_url": info.webui_url,
            "principal": info.principal.as_deref().unwrap_or_default(),
            "role": info.role.as_deref().unwrap_or("*"),
            "roles": info.subscribed_roles(),
            "checkpoint": info.checkpoint,
            "failover_timeout": info.failover_timeout.0,
            "capabilities": info.capabilities.iter().map(|it| it.r#type).collect::<Vec<_>>(),
        })
    }

    fn framework_summary(&self, key: &str) -> Value {
        let framework = &self.state.frameworks[key];
        let used =
            || self.state.workloads.values().filter(|it| it.framework == key).map(|it| &it.held);
        let offered = || self.allocator.offers().of_framework(key).map(|(_, it)| &it.resources);
        let summary = json!({
            "active": framework.is_connected(),
            "connected": framework.is_connected(),
            "recovered": framework.is_recovered,
            "registered_time": seconds(framework.registered_at),
            "unregistered_time": seconds(framework.removed_at.unwrap_or_default()),
            "used_resources": model(used()),
            "offered_resources": model(offered()),
            "resources": model(used().chain(offered())),
        });
        merged(self.framework_info_model(key), summary)
    }

    fn framework_model(&self, key: &str) -> Value {
        let tasks = |is_unreachable: bool| -> Value {
            let listed = self.state.tasks.of_framework(key).filter(|(_, task)| {
                (self.state.shown_state(task) == TaskState::Unreachable) == is_unreachable
            });
            listed.map(|(key, task)| self.task_model(key, task)).collect()
        };
        let completed = self.state.tasks.completed().filter(|task| task.key.framework == key);
        let offer = |(id, offer): (&String, &Offer)| {
            json!({
                "id": id,
                "framework_id": key,
                "slave_id": offer.agent,
                "allocation_info": {"role": offer.role},
                "resources": model([&offer.resources]),
            })
        };
        let executors = self.state.workloads.values().filter(|it| it.framework == key);

        let lists = json!({
            "tasks": tasks(false),
            "unreachable_tasks": tasks(true),
            "completed_tasks": completed.map(|task| &task.model).collect::<Vec<_>>(),
            "offers": self.allocator.offers().of_framework(key).map(offer).collect::<Value>(),
            "executors": executors.filter_map(executor_model).collect::<Value>(),
        });
        merged(self.framework_summary(key), lists)
    }

    pub(super) fn task_model(&self, key: &TaskKey, task: &Task) -> Value {
        task_model(key, task, self.state.shown_state(task))
    }

    /// Returns the tasks that the parameters of `/tasks` select, by default the newest first.
    fn task_page(&self, parameters: &Parameters) -> Result<Vec<Value>, Refusal> {
        let number = |name: &str, default: usize| {
            let invalid = |_| Refusal::Invalid(format!("{name}: expected a number"));
            let Some(text) = parameters.get(name) else { return Ok(default) };
            // Mesos converts to an unsigned number, so clients send `limit=-1` for all tasks.
            let number = text.parse::<i64>().map_err(invalid);
            number.map(|number| usize::try_from(number).unwrap_or(usize::MAX))
        };
        let is_selected = |key: &TaskKey| {
            parameters.get("framework_id").is_none_or(|id| *id == key.framework)
                && parameters.get("task_id").is_none_or(|id| *id == key.task)
        };

        let active = self.state.tasks.iter().filter(|(key, _)| is_selected(key));
        let active = active.map(|(key, task)| (task.created_at, self.task_model(key, task)));
        let completed = self.state.tasks.completed().filter(|task| is_selected(&task.key));
        let completed = completed.map(|task| (task.created_at, task.model.clone()));
        let mut tasks: Vec<_> = completed.chain(active).collect();
        tasks.sort_by_key(|(created_at, _)| *created_at);
        if parameters.get("order").is_none_or(|order| order != "asc") {
            tasks.reverse();
        }

        let page = tasks.into_iter().skip(number("offset", 0)?).take(number("limit", TASKS_LIMIT)?);
        Ok(page.map(|(_, model)| model).collect())
    }

    fn role_models(&self) -> Value {
        let roles = self.role_usage().into_iter().map(|(name, usage)| {
            let used = Resources::unreserved(usage.used, Default::default());
            json!({
                "name": name,
                "weight": self.state.policy.weight(name),
                "frameworks": usage.frameworks,
                "resources": model([&used]),
                "allocated": model([&used]),
            })
        });
        json!({"roles": roles.collect::<Value>()})
    }
}

/// The tasks of an agent or a framework by state, and the frameworks or agents that they are of.
#[derive(Default)]
struct Tally<'a> {
    counts: TaskCounts,
    others: BTreeSet<&'a str>,
}

impl<'a> Tally<'a> {
    fn add(&mut self, state: TaskState, other: &'a str) {
        *self.counts.entry(state).or_default() += 1;
        self.others.insert(other);
    }

    fn model(&self, others_field: &str) -> Value {
        let mut fields = Map::from_iter([(others_field.to_owned(), json!(self.others))]);
        for (name, state) in STATES {
            let count = self.counts.get(&state).copied().unwrap_or_default();
            fields.insert(format!("TASK_{}", name.to_uppercase()), count.into());
        }
        fields.into()
    }
}

fn executor_model(workload: &Workload) -> Option<Value> {
    let executor = workload.executor.as_ref()?;
    Some(json!({
        "executor_id": executor.executor_id.value,
        "name": executor.name,
        "framework_id": workload.framework,
        "slave_id": workload.agent,
        "role": workload.role,
        "command": executor.details().command.unwrap_or(json!({})),
        "resources": model([&workload.resources]),
    }))
}

/// Returns a sum of resources as `{"cpus": 1.0, ..., "ports": "[31000-32000]"}`.
pub(super) fn model<'a>(parts: impl IntoIterator<Item = &'a Resources>) -> Value {
    let mut all = Resources::default();
    parts.into_iter().for_each(|part| all.add(part));
    let scalars = Quantities::NAMES.into_iter().zip(all.sum(|_| true).0);
    let mut fields: Map<_, _> =
        scalars.map(|(name, amount)| (name.to_owned(), json!(amount as f64 / 1e3))).collect();

    let ports = all.ports();
    if !ports.is_empty() {
        let ranges: Vec<_> = ports.ranges().iter().map(|it| format!("{}-{}", it.0, it.1)).collect();
        fields.insert("ports".into(), format!("[{}]", ranges.join(", ")).into());
    }
    fields.into()
}

/// Returns an object with the fields of two.
pub(super) fn merged(mut first: Value, second: Value) -> Value {
    if let (Value::Object(first), Value::Object(second)) = (&mut first, second) {
        first.extend(second);
    }
    first
}
