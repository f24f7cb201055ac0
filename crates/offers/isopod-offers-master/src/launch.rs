//! ACCEPT: validates tasks against their offers, and turns them into workloads.

use isopod_kube_schema::Object;
use serde_json::{Value, json};

use crate::manifest::{Manifest, Process, Site};
use crate::message::{Fields, body, check_id, envelope, id, refusal_ms, slug};
use crate::offers::Offer;
use crate::records::{RecordId, check_size};
use crate::resources::Resources;
use crate::scheduler_api::REFUSAL_MIN_MS;
use crate::task::{Outcome, Task, TaskKey, TaskState};
use crate::workload::Workload;
use crate::{Master, Refusal};

const GROUP_TASKS_MAX: usize = 64;

/// Tasks that start together or not at all.
#[derive(Clone, Copy)]
struct Unit<'a> {
    tasks: &'a [Value],
    /// The ExecutorInfo, or null for a command task.
    executor: &'a Value,
    is_group: bool,
}

impl<'a> Unit<'a> {
    /// Returns the units of an operation. Only LAUNCH and LAUNCH_GROUP have any.
    fn all(operation: &'a Value) -> Vec<Self> {
        let group = &operation["launch_group"];
        let single = |task: &'a Value| Self {
            tasks: std::slice::from_ref(task),
            executor: &task["executor"],
            is_group: false,
        };
        match operation["type"].text() {
            "LAUNCH" => operation["launch"]["task_infos"].items().iter().map(single).collect(),
            "LAUNCH_GROUP" => vec![Self {
                tasks: group["task_group"]["tasks"].items(),
                executor: &group["executor"],
                is_group: true,
            }],
            _ => Vec::new(),
        }
    }

    fn is_custom(&self) -> bool {
        !self.executor.is_null() && self.executor["type"] != "DEFAULT"
    }
}

impl Master {
    pub(crate) fn accept(&mut self, framework: &str, call: &Value) -> Result<(), Refusal> {
        let operations = call["operations"].items();
        for (index, operation) in operations.iter().enumerate() {
            let invalid =
                |problem| Refusal::Invalid(format!("accept.operations[{index}].{problem}"));
            if matches!(operation["type"].text(), "" | "UNKNOWN") {
                return Err(invalid("type: a known type is required".into()));
            }
            body(operation).map_err(|refusal| invalid(refusal.to_string()))?;
        }
        // Offers that pods have overtaken since the last poll are rescinded first.
        self.settle();
        let offers = self.take_offers(framework, &call["offer_ids"]);
        let mut offer = match merge(offers, call["offer_ids"].items().len()) {
            Ok(offer) => offer,
            Err(problem) => {
                operations
                    .iter()
                    .for_each(|operation| self.drop_operation(framework, operation, problem));
                return Ok(());
            }
        };
        let offered = offer.resources.clone();
        for operation in operations {
            if !matches!(operation["type"].text(), "LAUNCH" | "LAUNCH_GROUP") {
                self.apply_for_framework(&mut offer, operation);
            }
            for unit in Unit::all(operation) {
                if let Err(outcome) = self.launch(&mut offer, unit) {
                    self.reject(framework, unit, &outcome);
                }
            }
        }
        let minimum_ms = if offer.resources == offered { REFUSAL_MIN_MS } else { 0 };
        self.refuse(&offer, refusal_ms(&call["filters"]).max(minimum_ms));
        Ok(())
    }

    fn drop_operation(&mut self, framework: &str, operation: &Value, problem: &str) {
        let outcome = Outcome::new(TaskState::Dropped, "REASON_INVALID_OFFERS", problem);
        Unit::all(operation).into_iter().for_each(|unit| self.reject(framework, unit, &outcome));
        self.reject_operation(framework, operation, problem);
    }

    fn reject(&mut self, framework: &str, unit: Unit<'_>, outcome: &Outcome) {
        for task in unit.tasks {
            self.report_once(
                &TaskKey::new(framework, task["task_id"].id()),
                &task["agent_id"],
                outcome,
            );
        }
    }

    fn launch(&mut self, offer: &mut Offer, unit: Unit<'_>) -> Result<(), Outcome> {
        let reason =
            if unit.is_group { "REASON_TASK_GROUP_INVALID" } else { "REASON_TASK_INVALID" };
        let invalid = |problem: String| Outcome::new(TaskState::Error, reason, problem);
        let resources = self.check_tasks(offer, unit).map_err(invalid)?;
        let running = self.find_running(offer, unit).map_err(invalid)?;
        let mut own = Resources::default();
        if running.is_none() {
            own = Resources::parse("executor.resources", unit.executor["resources"].items())
                .map_err(invalid)?;
        }
        let mut left = offer.resources.clone();
        for part in resources.iter().chain([&own]) {
            if !left.contains(part) {
                return Err(invalid(format!(
                    "resources: the task needs {part}, and the offer has {left}"
                )));
            }
            left.subtract(part);
        }
        // The default executor has no process, so each of its groups gets a pod.
        let joined = running.filter(|_| unit.is_custom());
        let name = match &joined {
            Some(name) => check_joining(&resources).map(|()| name.clone()).map_err(invalid)?,
            None if self.agents[&offer.agent].free_slots == 0 => {
                return Err(Outcome::new(
                    TaskState::Dropped,
                    "REASON_INVALID_OFFERS",
                    "the node can take no more pods",
                ));
            }
            None => self.create_workload(offer, unit, &resources, own).map_err(invalid)?,
        };
        for (index, resources) in resources.into_iter().enumerate() {
            let info = &unit.tasks[index];
            let key = TaskKey::new(&offer.framework, info["task_id"].id());
            let mut task = Task::default();
            (task.info, task.role, task.resources) = (info.clone(), offer.role.clone(), resources);
            (task.workload, task.is_admitted, task.created_at) =
                (name.clone(), joined.is_none(), self.now);
            task.container = (!unit.is_custom()).then(|| container_name(unit, index));
            task.group = unit.is_group.then(|| unit.tasks[0]["task_id"].id().to_owned());
            task.executor_id =
                unit.executor["executor_id"]["value"].as_str().unwrap_or(&key.task).to_owned();
            self.tasks.insert(key.clone(), task);
            self.workload(&name).tasks.insert(key.task.clone());
            self.broadcast(|master| {
                envelope("TASK_ADDED", json!({"task": master.task_view(&key)}))
            });
            self.unsaved.insert(RecordId::Task(key));
        }
        self.recount_workload(&name);
        offer.resources = left;
        Ok(())
    }

    /// Returns each task's resources.
    fn check_tasks(&self, offer: &Offer, unit: Unit<'_>) -> Result<Vec<Resources>, String> {
        if unit.tasks.is_empty() || unit.tasks.len() > GROUP_TASKS_MAX {
            return Err(format!("task_group.tasks: a group has 1 to {GROUP_TASKS_MAX} tasks"));
        }
        let check = |(index, task): (usize, &Value)| {
            let key = TaskKey::new(&offer.framework, task["task_id"].id());
            check_id("task_id", &key.task)?;
            // Half of the record stays free for its updates.
            check_size("task", &(task, task))?;
            if self.tasks.contains_key(&key)
                || unit.tasks[..index].iter().any(|it| it["task_id"] == task["task_id"])
            {
                return Err(format!("task_id: Task has duplicate ID: {}", key.task));
            }
            if task["agent_id"].id() != offer.agent {
                return Err(format!("agent_id: the offer is for the agent {}", offer.agent));
            }
            if !unit.is_group && !unit.executor.is_null() && !task["command"].is_null() {
                return Err("command: a task has either a command or an executor".into());
            }
            let resources = Resources::parse("resources", task["resources"].items())?;
            if resources.is_empty() {
                Err("resources: Task uses no resources".into())
            } else {
                Ok(resources)
            }
        };
        unit.tasks.iter().enumerate().map(check).collect()
    }

    /// Checks a unit's executor, and returns its workload if it is running.
    fn find_running(&self, offer: &Offer, unit: Unit<'_>) -> Result<Option<String>, String> {
        let executor = unit.executor;
        if executor.is_null() {
            return Ok(None);
        }
        check_id("executor.executor_id", executor["executor_id"].id())?;
        if executor["framework_id"]["value"].as_str().is_some_and(|id| id != offer.framework) {
            return Err("executor.framework_id: it is not the ID of this framework".into());
        }
        if !unit.is_custom() && !unit.is_group {
            return Err("executor.type: the DEFAULT executor needs LAUNCH_GROUP".into());
        }
        let is_same = |it: &Workload| {
            it.framework == offer.framework && it.executor["executor_id"] == executor["executor_id"]
        };
        if !unit.is_custom() {
            let mut names = self.agents[&offer.agent].workloads.iter();
            return Ok(names.find(|name| is_same(&self.workloads[*name])).cloned());
        }
        let Some((name, running)) =
            self.running_executors(&offer.framework, &offer.agent).find(|(_, it)| is_same(it))
        else {
            return Ok(None);
        };
        if running.role != offer.role
            || ["command", "container"].iter().any(|it| running.executor[it] != executor[it])
        {
            return Err("executor: it differs from the running executor with the same ID".into());
        }
        Ok(Some(name.clone()))
    }

    fn create_workload(
        &mut self,
        offer: &Offer,
        unit: Unit<'_>,
        resources: &[Resources],
        own: Resources,
    ) -> Result<String, String> {
        let mut executor = unit.executor.clone();
        if !executor.is_null() {
            executor["framework_id"] = id(&offer.framework);
        }
        let title = executor["executor_id"]["value"].as_str().filter(|_| unit.is_custom());
        let title = title.unwrap_or(unit.tasks[0]["name"].text());
        let name = format!("{}-{}", slug(title, 40), &self.random_hex()[..10]);
        let mut all = own.clone();
        resources.iter().for_each(|part| all.add(part));
        let processes: Vec<_> = if unit.is_custom() {
            vec![Process::executor(&executor, &all)]
        } else {
            let tasks = unit.tasks.iter().zip(resources).enumerate();
            tasks
                .map(|(index, (task, resources))| {
                    Process::task(container_name(unit, index), task, resources)
                })
                .collect()
        };
        let framework = &self.frameworks[&offer.framework];
        let site = Site {
            settings: &self.settings,
            framework,
            namespace: self.cluster.namespaces.get(&framework.namespace).unwrap_or(&Value::Null),
            agent: &self.agents[&offer.agent],
            role: &offer.role,
            executor: &executor,
            resources: &all,
        };
        let manifest = Manifest::new(&site, &name, &processes)?;
        check_size("executor", &(&manifest, &executor))?;
        let namespace = framework.namespace.clone();
        for claim in &manifest.claims {
            self.agent(&offer.agent)
                .record
                .claims
                .insert(claim.name().to_owned(), namespace.clone());
            self.save_agent(&offer.agent);
        }
        self.agent(&offer.agent).free_slots -= 1;
        let mut workload = Workload {
            namespace,
            executor,
            is_custom: unit.is_custom(),
            resources: own,
            ..Workload::default()
        };
        (workload.framework, workload.agent, workload.role) =
            (offer.framework.clone(), offer.agent.clone(), offer.role.clone());
        workload.manifest = Some(manifest);
        self.insert_workload(name.clone(), workload);
        self.unsaved.insert(RecordId::Workload(name.clone()));
        Ok(name)
    }
}

/// Joins the offers of one ACCEPT, of which `listed` were named.
fn merge(mut offers: Vec<Offer>, listed: usize) -> Result<Offer, &'static str> {
    let is_complete = offers.len() == listed;
    let mut merged = offers.pop().filter(|_| is_complete).ok_or("an offer is no longer valid")?;
    for offer in offers {
        if (&offer.agent, &offer.role) != (&merged.agent, &merged.role) {
            return Err("the offers of one ACCEPT must have one agent and one role");
        }
        merged.resources.add(&offer.resources);
    }
    Ok(merged)
}

/// Refuses the resources that a running pod cannot gain.
fn check_joining(resources: &[Resources]) -> Result<(), String> {
    let is_fixed = |it: &Resources| {
        !it.ports().is_empty()
            || it.volumes().next().is_some()
            || it.requests().0[isopod_offers_allocator::Quantities::GPUS] > 0
    };
    if resources.iter().any(is_fixed) {
        return Err("resources: a running executor cannot gain ports, volumes or gpus; give them to the executor, or start another".into());
    }
    Ok(())
}

fn container_name(unit: Unit<'_>, index: usize) -> String {
    if unit.is_group {
        format!("{}-{index}", slug(unit.tasks[index]["name"].text(), 40))
    } else {
        "task".into()
    }
}
