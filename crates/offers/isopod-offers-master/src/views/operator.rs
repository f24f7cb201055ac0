//! The master's state as the messages of the operator API.

use std::collections::{BTreeMap, BTreeSet};

use isopod_offers_allocator::Quantities;
use isopod_offers_wire::VERSION;
use serde_json::Value;

use super::metrics::Metrics;
use super::{View, task_message};
use crate::messages::state::{
    Agent, Agents, DrainInfo, DrainState, DrainingMachine, Executor, Executors, Flag, Framework,
    Frameworks, MaintenanceStatus, Metric, QuotaConfig, QuotaInfo, QuotaStatus, Response, Role,
    Schedule, State, Tasks, Version, Weight,
};
use crate::messages::{Double, Id, MachineId, Nanos, Query, TaskState};
use crate::ports::Ports;
use crate::reservations::Operation;
use crate::resources::Resources;

/// The use of a role.
#[derive(Default)]
pub(super) struct RoleUsage<'a> {
    /// The resources of the tasks in its subtree.
    pub(super) used: Quantities,
    /// Its own frameworks.
    pub(super) frameworks: Vec<&'a str>,
}

impl<'a> View<'a> {
    pub(crate) fn answer(self, query: Query) -> Response<'a> {
        match query {
            Query::GetHealth => Response::GetHealth { healthy: true },
            Query::GetVersion => {
                Response::GetVersion { version_info: Version { version: VERSION } }
            }
            Query::GetLoggingLevel => Response::GetLoggingLevel { level: 0 },
            Query::GetFlags => {
                let flags = self.flags().into_iter().map(|(name, value)| Flag { name, value });
                Response::GetFlags { flags: flags.collect() }
            }
            Query::GetMetrics => Response::GetMetrics { metrics: metric_list(self.metrics()) },
            Query::GetMaster => Response::GetMaster {
                master_info: self.identity.master_info(),
                start_time: Double::seconds(self.identity.started_at),
                elected_time: Double::seconds(self.identity.started_at),
            },
            Query::GetState => Response::GetState(self.state_message()),
            Query::GetAgents => Response::GetAgents(self.agents()),
            Query::GetFrameworks => Response::GetFrameworks(self.frameworks()),
            Query::GetExecutors => Response::GetExecutors(self.executors()),
            Query::GetTasks => Response::GetTasks(self.tasks()),
            Query::GetOperations => {
                let operations = self.state.agents.values().flat_map(|it| &it.record.operations);
                Response::GetOperations { operations: operations.map(Operation::message).collect() }
            }
            Query::GetRoles => Response::GetRoles { roles: self.roles() },
            Query::GetWeights => Response::GetWeights { weight_infos: self.weights() },
            Query::GetQuota => Response::GetQuota { status: self.quota_status() },
            Query::GetMaintenanceStatus => {
                Response::GetMaintenanceStatus { status: self.maintenance_status() }
            }
            Query::GetMaintenanceSchedule => {
                Response::GetMaintenanceSchedule { schedule: self.schedule() }
            }
        }
    }

    pub(crate) fn state_message(self) -> State<'a> {
        State {
            get_tasks: self.tasks(),
            get_executors: self.executors(),
            get_frameworks: self.frameworks(),
            get_agents: self.agents(),
        }
    }

    pub(super) fn flags(self) -> BTreeMap<&'static str, String> {
        let settings = &self.identity.settings;
        BTreeMap::from([
            ("hostname", settings.host.clone()),
            ("port", settings.port.to_string()),
            ("offers-image", settings.default_image.clone().unwrap_or_default()),
            ("offers-host-path", settings.host_paths.join(",")),
        ])
    }

    fn agents(self) -> Agents<'a> {
        Agents { agents: self.agent_names().map(|name| self.agent(name)).collect() }
    }

    pub(crate) fn agent(self, name: &'a str) -> Agent<'a> {
        let agent = &self.state.agents[name];
        let workloads = self.state.workloads.on_agent(name);
        let offers = self.allocator.offers().on_agent(name);
        let is_drained = !self.state.workloads.is_any_on(name);
        let drain_info = agent.record.drain.map(|drain| DrainInfo {
            state: if is_drained { DrainState::Drained } else { DrainState::Draining },
            config: drain.config(),
        });

        Agent {
            agent_info: agent.info(name, true),
            active: agent.is_active(),
            deactivated: agent.record.is_deactivated,
            version: VERSION,
            registered_time: Nanos::from_milliseconds(agent.registered_at),
            drain_info,
            total_resources: agent.total().messages(true, None),
            allocated_resources: allocated(workloads.map(|(_, it)| (&it.role, &it.held))),
            offered_resources: allocated(offers.map(|(_, it)| (&it.role, &it.resources))),
        }
    }

    fn frameworks(self) -> Frameworks<'a> {
        let list = |is_removed: bool| {
            let listed =
                self.state.frameworks.iter().filter(|(_, it)| it.is_removed() == is_removed);
            listed.map(|(id, _)| self.framework(id)).collect()
        };
        Frameworks { frameworks: list(false), completed_frameworks: list(true) }
    }

    pub(crate) fn framework(self, id: &str) -> Framework<'a> {
        let framework = &self.state.frameworks[id];
        let workloads = self.state.workloads.values().filter(|workload| workload.framework == id);
        let offers = || self.allocator.offers().of_framework(id);

        Framework {
            framework_info: &framework.info,
            active: framework.is_connected(),
            connected: framework.is_connected(),
            recovered: framework.is_recovered,
            registered_time: Nanos::from_milliseconds(framework.registered_at),
            unregistered_time: framework.removed_at.map(Nanos::from_milliseconds),
            offers: offers().map(|(id, offer)| offer.message(id, self.state)).collect(),
            inverse_offers: self.inverse_offers.outstanding(id),
            allocated_resources: allocated(workloads.map(|it| (&it.role, &it.held))),
            offered_resources: allocated(offers().map(|(_, it)| (&it.role, &it.resources))),
        }
    }

    fn tasks(self) -> Tasks<'a> {
        let all = self.state.tasks.iter();
        let (unreachable_tasks, tasks) = all
            .map(|(key, task)| task_message(key, task, self.state.shown_state(task)))
            .partition(|task| task.state == TaskState::Unreachable);
        let completed_tasks = self.state.tasks.completed().map(|task| &task.message).collect();
        Tasks { tasks, unreachable_tasks, completed_tasks }
    }

    fn executors(self) -> Executors<'a> {
        // The groups of one default executor are several workloads.
        let mut seen = BTreeSet::new();
        let mut executors = Vec::new();
        for workload in self.state.workloads.values() {
            if let Some(executor_info) = &workload.executor
                && seen.insert((&workload.framework, &workload.agent, workload.executor_id()))
            {
                executors.push(Executor { executor_info, agent_id: Id::new(&workload.agent) });
            }
        }
        Executors { executors }
    }

    /// Returns each role that has a setting, a reservation or a framework, and its ancestors.
    pub(super) fn role_usage(self) -> BTreeMap<&'a str, RoleUsage<'a>> {
        let clients = self.allocator.clients(self.state);
        let configured = self.state.roles().into_iter().map(|role| role.name);
        let names = configured.chain(clients.keys().map(|(_, role)| *role));
        let mut roles: BTreeMap<_, _> =
            names.flat_map(lineage).map(|name| (name, RoleUsage::default())).collect();

        for (framework, role) in clients.into_keys() {
            roles.entry(role).or_default().frameworks.push(framework);
        }
        for workload in self.state.workloads.values() {
            for role in lineage(&workload.role) {
                roles.entry(role).or_default().used += workload.held.sum(|_| true);
            }
        }
        roles
    }

    fn roles(self) -> Vec<Role<'a>> {
        let roles = self.role_usage().into_iter().map(|(name, usage)| Role {
            name,
            weight: self.state.policy.weight(name),
            frameworks: usage.frameworks.into_iter().map(Id::new).collect(),
            resources: scalars(usage.used),
        });
        roles.collect()
    }

    pub(super) fn weights(self) -> Vec<Weight<'a>> {
        self.state.policy.weights.iter().map(|(role, &weight)| Weight { role, weight }).collect()
    }

    pub(super) fn quota_status(self) -> QuotaStatus<'a> {
        let mut status = QuotaStatus { infos: Vec::new(), configs: Vec::new() };
        for (role, quota) in &self.state.policy.quotas {
            status.infos.push(QuotaInfo { role, guarantee: scalars(quota.guarantee()) });
            let config = QuotaConfig { role, guarantees: &quota.guarantees, limits: &quota.limits };
            status.configs.push(config);
        }
        status
    }

    pub(super) fn schedule(self) -> Schedule<'a> {
        Schedule { windows: &self.state.policy.windows }
    }

    pub(super) fn maintenance_status(self) -> MaintenanceStatus<'a> {
        let draining = |id: &'a MachineId| {
            let agents = self.state.agents.iter().filter(|(name, agent)| id.is_agent(name, agent));
            let statuses =
                agents.flat_map(|(name, _)| self.inverse_offers.statuses(name)).collect();
            DrainingMachine { id, statuses }
        };
        MaintenanceStatus {
            draining_machines: self.state.policy.draining_machines().map(draining).collect(),
            down_machines: &self.state.policy.down,
        }
    }
}

pub(super) fn metric_list(metrics: Metrics) -> Vec<Metric> {
    metrics.into_iter().map(|(name, value)| Metric { name, value }).collect()
}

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
