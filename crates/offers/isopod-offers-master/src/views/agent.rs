//! The answers of an agent's read-only API. A node keeps no state, so it asks the master for them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use isopod_kube_types::Meta;
use isopod_kube_types::core::Pod;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::endpoints::{merged, model};
use super::operator::metric_list;
use super::{View, seconds, task_message};
use crate::agents::Drain;
use crate::cluster::PodProgress;
use crate::messages::Id;
use crate::reservations::Operation;
use crate::sandboxes::{SandboxList, WORK_DIRECTORY, directory};
use crate::tasks::TaskKey;
use crate::workloads::Workload;
use crate::{Refusal, User};

/// A question about one agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[allow(missing_docs, reason = "`Get` names a call of the agent API, and the others an endpoint")]
pub enum AgentQuery {
    GetFlags,
    GetMetrics,
    GetState,
    GetContainers,
    GetFrameworks,
    GetExecutors,
    GetOperations,
    GetTasks,
    GetAgent,
    GetResourceProviders,
    State,
    Flags,
    Metrics,
    /// A list of [`crate::Sandbox`], the newest first.
    Sandboxes,
}

/// The caller of an agent's API, which decides whose frameworks it sees.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Viewer {
    /// It sees all.
    Operator,
    /// A pod at this address. A task or an executor sees its own framework, and others see none.
    Pod(IpAddr),
    /// It sees the frameworks of this user.
    Owner(User),
}

/// The part of the state that one viewer sees of one agent.
struct AgentView<'a> {
    view: View<'a>,
    name: &'a str,
    frameworks: BTreeSet<&'a str>,
}

impl<'a> View<'a> {
    pub(crate) fn agent_query(
        self,
        name: &'a str,
        viewer: &Viewer,
        query: AgentQuery,
    ) -> Result<Value, Refusal> {
        if !self.state.agents.exists(name) {
            return Err(Refusal::Unavailable(format!("the master does not know the node {name}")));
        }

        let frameworks = self.visible_frameworks(name, viewer);
        // A task can ask before its pod's status has arrived. The node then repeats the question.
        if frameworks.is_empty() && matches!(viewer, Viewer::Pod(_)) && self.awaits_address(name) {
            return Err(Refusal::Unavailable("a task's address is not known yet".into()));
        }
        Ok(AgentView { view: self, name, frameworks }.answer(query))
    }

    /// Returns whether a pod of an agent may be running without having reported its address.
    fn awaits_address(self, agent: &str) -> bool {
        let pods = &self.state.pods;
        let mut workloads = self.state.workloads.on_agent(agent);
        workloads.any(|(_, it)| !pods.has_ended(&it.pod) && pods.addresses(&it.pod).is_empty())
    }

    fn visible_frameworks(self, agent: &str, viewer: &Viewer) -> BTreeSet<&'a str> {
        let all = self.state.frameworks.iter();
        match viewer {
            Viewer::Operator => all.map(|(key, _)| key.as_str()).collect(),
            Viewer::Owner(user) => {
                let own =
                    all.filter(|(_, it)| it.user.name == user.name && it.user.uid() == user.uid());
                own.map(|(key, _)| key.as_str()).collect()
            }
            Viewer::Pod(address) => {
                let pods = &self.state.pods;
                // An ended pod's address may be another's by now, and the host's address is shared.
                let has_own_address = |pod: &Pod| !pod.has_ended() && !pod.spec.host_network;
                let own = self.state.workloads.on_agent(agent).filter(|(_, workload)| {
                    pods.get(&workload.pod).is_some_and(has_own_address)
                        && pods.addresses(&workload.pod).contains(address)
                });
                own.map(|(_, workload)| workload.framework.as_str()).collect()
            }
        }
    }
}

impl<'a> AgentView<'a> {
    fn answer(&self, query: AgentQuery) -> Value {
        let view = self.view;
        let agent = &view.state.agents[self.name];
        match query {
            AgentQuery::GetFlags => {
                json!({"flags": [{"name": "work_dir", "value": WORK_DIRECTORY}]})
            }
            AgentQuery::GetMetrics => {
                json!({"metrics": metric_list(view.agent_metrics(self.name))})
            }
            AgentQuery::GetState => json!({
                "get_tasks": self.answer(AgentQuery::GetTasks),
                "get_executors": self.answer(AgentQuery::GetExecutors),
                "get_frameworks": self.answer(AgentQuery::GetFrameworks),
            }),
            AgentQuery::GetContainers => {
                let containers = self.workloads().map(|(name, it)| self.container(name, it));
                json!({"containers": containers.collect::<Value>()})
            }
            AgentQuery::GetFrameworks => {
                let info = |key| json!({"framework_info": view.state.frameworks[key].info});
                let frameworks: Value = self.present_frameworks().into_iter().map(info).collect();
                json!({"frameworks": frameworks})
            }
            AgentQuery::GetExecutors => {
                let infos = self.workloads().filter_map(|(_, it)| it.executor.as_ref());
                let executors: Value = infos.map(|info| json!({"executor_info": info})).collect();
                json!({"executors": executors})
            }
            AgentQuery::GetOperations => {
                let operations = agent.record.operations.iter();
                let visible = operations.filter(|it| self.frameworks.contains(&*it.framework));
                json!({"operations": visible.map(Operation::message).collect::<Vec<_>>()})
            }
            AgentQuery::GetTasks => self.tasks(),
            AgentQuery::GetAgent => {
                let drain = agent.record.drain.map(Drain::config);
                json!({"agent_info": agent.info(self.name, true), "drain_config": drain})
            }
            AgentQuery::GetResourceProviders => json!({}),
            AgentQuery::State => self.state(),
            AgentQuery::Flags => json!({"flags": {"work_dir": WORK_DIRECTORY}}),
            AgentQuery::Metrics => json!(view.agent_metrics(self.name)),
            AgentQuery::Sandboxes => self.sandboxes(),
        }
    }

    fn workloads(&self) -> impl Iterator<Item = (&'a String, &'a Workload)> {
        let workloads = self.view.state.workloads.on_agent(self.name);
        workloads.filter(|(_, workload)| self.frameworks.contains(&*workload.framework))
    }

    fn present_frameworks(&self) -> BTreeSet<&'a String> {
        self.workloads().map(|(_, workload)| &workload.framework).collect()
    }

    fn is_visible(&self, key: &TaskKey, agent: &str) -> bool {
        agent == self.name && self.frameworks.contains(&*key.framework)
    }

    fn tasks(&self) -> Value {
        let view = self.view;
        let list = |is_terminal: bool| -> Vec<_> {
            let listed = view.state.tasks.iter().filter(|(key, task)| {
                task.state.is_terminal() == is_terminal
                    && self.is_visible(key, &task.info.agent_id.value)
            });
            listed.map(|(key, task)| task_message(key, task, task.state)).collect()
        };
        let completed =
            view.state.tasks.completed().filter(|it| self.is_visible(&it.key, &it.agent));
        json!({
            "launched_tasks": list(false),
            "terminated_tasks": list(true),
            "completed_tasks": completed.map(|task| &task.message).collect::<Vec<_>>(),
        })
    }

    fn container(&self, name: &str, workload: &Workload) -> Value {
        let state = self.view.state;
        let first = state.workloads.live_tasks(name).into_iter().next();
        let container = first.and_then(|key| state.tasks[&key].container.as_deref());
        let status = workload.container_status(container, state.pods.addresses(&workload.pod));
        json!({
            "framework_id": Id::new(&workload.framework),
            "executor_id": Id::new(executor_id(workload)),
            "executor_name": workload.executor.as_ref().map(|executor| &executor.name),
            "container_id": status.container_id,
            "container_status": status,
        })
    }

    fn state(&self) -> Value {
        let view = self.view;
        let framework = |key: &String| {
            let own = self.workloads().filter(|(_, workload)| workload.framework == *key);
            let executors: Value =
                own.map(|(name, workload)| self.executor(name, workload)).collect();
            let lists = json!({"executors": executors, "completed_executors": []});
            merged(view.framework_info_model(key), lists)
        };
        let state = json!({
            "start_time": seconds(view.state.agents[self.name].registered_at),
            "master_hostname": view.identity.settings.host,
            "flags": {"work_dir": WORK_DIRECTORY},
            "frameworks": self.present_frameworks().into_iter().map(framework).collect::<Value>(),
            "completed_frameworks": [],
        });
        merged(view.slave(self.name), state)
    }

    fn executor(&self, name: &str, workload: &Workload) -> Value {
        let info = workload.executor.as_ref();
        let keys = self.view.state.workloads.live_tasks(name);
        let tasks = keys.iter().map(|key| self.view.task_model(key, &self.view.state.tasks[key]));
        json!({
            "id": executor_id(workload),
            "name": info.map_or("", |executor| &executor.name),
            "source": info.map_or("", |executor| &executor.source),
            "container": name,
            "directory": directory(self.name, &workload.framework, executor_id(workload), name),
            "role": workload.role,
            "resources": model([&workload.held]),
            "tasks": tasks.collect::<Value>(),
            "queued_tasks": [],
            "completed_tasks": [],
        })
    }

    fn sandboxes(&self) -> Value {
        let pods = self.view.state.pods.all();
        let mut pods: Vec<_> = pods.filter(|pod| pod.spec.node_name == self.name).collect();
        pods.sort_by_key(|pod| std::cmp::Reverse(pod.created()));

        let mut sandboxes = Vec::new();
        for pod in pods {
            let list = SandboxList::of(pod).filter(|it| self.frameworks.contains(&*it.framework));
            sandboxes.extend(list.iter().flat_map(|list| list.sandboxes(self.name, pod)));
        }
        json!(sandboxes)
    }
}

/// A command task is its own executor.
fn executor_id(workload: &Workload) -> &str {
    workload.executor_id().or(workload.tasks.first()).map_or("", String::as_str)
}
