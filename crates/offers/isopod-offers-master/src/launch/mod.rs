//! ACCEPT: applies operations to their offers, and turns tasks into workloads.

mod unit;

use unit::{Rejection, Unit, check_joining, dropped};

use crate::Settings;
use crate::allocator::{Allocator, Offer, REFUSAL_MIN_MS};
use crate::context::Context;
use crate::error::{Checked, FieldError, require};
use crate::manifest::{Manifest, Process, Site};
use crate::messages::{Decline, OfferOperation, SchedulerEvent};
use crate::names::slug;
use crate::records::check_size;
use crate::reservations::Reservations;
use crate::resources::Resources;
use crate::state::State;
use crate::tasks::{Outcome, Task, TaskKey};
use crate::workloads::Workload;

/// One ACCEPT of a framework.
pub(crate) struct Launcher<'a> {
    pub(crate) framework: &'a str,
    pub(crate) settings: &'a Settings,
    pub(crate) prefers_host_network: bool,
    pub(crate) state: &'a mut State,
    pub(crate) context: &'a mut Context,
}

/// The part of the accepted offers that the operations so far have left.
struct Budget {
    offer: Offer,
    /// The number of further pods that fit the agent.
    slots: usize,
}

impl Launcher<'_> {
    /// Carries out the operations in order. One that fails does not stop the others.
    pub(crate) fn accept(
        mut self,
        allocator: &mut Allocator,
        body: &Decline,
        operations: &[OfferOperation],
    ) {
        let offer = match allocator.accept(self.framework, &body.offer_ids, self.context) {
            Ok(offer) => offer,
            Err(error) => return self.reject_all(operations, &error),
        };
        let offered = offer.resources.clone();
        let mut budget = Budget { slots: allocator.free_slots(&offer.agent), offer };

        for operation in operations {
            Reservations::new(self.state, self.context).apply(&mut budget.offer, operation);
            for unit in Unit::all(operation) {
                if let Err(rejection) = self.launch(&mut budget, unit) {
                    self.reject(unit, &unit.outcome(rejection));
                }
            }
        }

        // As in Mesos, the rest of the offers counts as declined.
        let minimum_ms = if budget.offer.resources == offered { REFUSAL_MIN_MS } else { 0 };
        allocator.refuse(
            &budget.offer,
            body.filters.refusal_ms().max(minimum_ms),
            self.context.now,
        );
    }

    fn reject_all(&mut self, operations: &[OfferOperation], error: &FieldError) {
        let outcome = dropped(&error.to_string());
        for operation in operations {
            for unit in Unit::all(operation) {
                self.reject(unit, &outcome);
            }
            Reservations::new(self.state, self.context).reject(self.framework, operation, error);
        }
    }

    /// Sends each task one status. The master does not keep such a task.
    fn reject(&mut self, unit: Unit<'_>, outcome: &Outcome) {
        let framework = &self.state.frameworks[self.framework];
        for task in unit.tasks {
            let key = TaskKey::new(self.framework, &task.task_id.value);
            key.span().in_scope(|| tracing::debug!(?outcome, "the task is refused"));
            self.state.tasks.count_ended(outcome.state, None);

            let agent_id = Some(task.agent_id.clone());
            let status = &outcome.status(&key, agent_id, framework, self.context.now);
            self.context.outbox.tell_scheduler(self.framework, &SchedulerEvent::Update { status });
        }
    }

    fn launch(&mut self, budget: &mut Budget, unit: Unit<'_>) -> Result<(), Rejection> {
        let offer = &mut budget.offer;
        let resources = unit.check_tasks(offer, &self.state.tasks)?;
        unit.check_executor(self.framework)?;
        let running = self.find_running(offer, unit)?;

        // An executor takes its own resources only once.
        let new_executor = unit.executor.filter(|_| running.is_none());
        let own =
            Resources::parse("executor.resources", new_executor.map_or(&[], |it| &it.resources))?;
        let left = remainder(&offer.resources, resources.iter().chain([&own]))?;

        // The default executor has no process, so each of its groups gets a pod.
        let is_joining = running.is_some() && unit.is_custom();
        let name = match running {
            Some(name) if is_joining => check_joining(&resources).map(|()| name)?,
            _ if budget.slots == 0 => return Err(Rejection::NodeIsFull),
            _ => self.create_workload(offer, unit, &resources, own, running.as_deref())?,
        };
        budget.slots -= usize::from(!is_joining);
        offer.resources = left;

        let State { workloads, tasks, .. } = &mut *self.state;
        for (index, (info, resources)) in unit.tasks.iter().zip(resources).enumerate() {
            let executor_id = unit.executor.map_or(&info.task_id, |it| &it.executor_id);
            let task = Task {
                info: info.clone(),
                role: offer.role.clone(),
                resources,
                workload: name.clone(),
                container: (!unit.is_custom()).then(|| unit.container_name(index)),
                group: unit.is_group.then(|| unit.tasks[0].task_id.value.clone()),
                executor_id: executor_id.value.clone(),
                is_admitted: !is_joining,
                created_at: self.context.now,
                ..Task::default()
            };
            workloads.transient(&name).tasks.insert(info.task_id.value.clone());
            tasks.add(TaskKey::new(self.framework, &info.task_id.value), task, self.context);
        }
        workloads.recount(&name, tasks, self.context);
        Ok(())
    }

    /// Returns the workload of a unit's executor, if that is running.
    fn find_running(&self, offer: &Offer, unit: Unit<'_>) -> Checked<Option<String>> {
        let Some(executor) = unit.executor else {
            return Ok(None);
        };
        let is_same = |(_, it): &(&String, &Workload)| {
            it.framework == self.framework && it.executor_id() == Some(&executor.executor_id.value)
        };
        if !unit.is_custom() {
            let running = self.state.workloads.on_agent(&offer.agent).find(is_same);
            return Ok(running.map(|(name, _)| name.clone()));
        }

        let mut executors = self.state.running_executors(self.framework, &offer.agent);
        let Some((name, running)) = executors.find(is_same) else {
            return Ok(None);
        };
        let is_equal = running.executor.as_ref().is_some_and(|own| {
            own.command == executor.command && own.container == executor.container
        });
        let problem = "it differs from the running executor with the same ID";
        require(is_equal && running.role == offer.role, "executor", problem)?;
        Ok(Some(name.clone()))
    }

    /// Translates a unit into a pod, and returns the pod's name. `own` belongs to the executor, and
    /// `sibling` is the workload of an earlier group on it.
    fn create_workload(
        &mut self,
        offer: &Offer,
        unit: Unit<'_>,
        resources: &[Resources],
        own: Resources,
        sibling: Option<&str>,
    ) -> Checked<String> {
        let custom = unit.custom_executor();
        let title = custom.map_or(&unit.tasks[0].name, |executor| &executor.executor_id.value);
        let name = format!("{}-{}", slug(title, 40), &self.context.ids.hex()[..10]);

        let mut all = own.clone();
        resources.iter().for_each(|part| all.add(part));
        let task = |index| {
            Process::task(unit.container_name(index), &unit.tasks[index], &resources[index])
        };
        let processes = match custom {
            Some(executor) => vec![Process::executor(executor, &all)],
            None => (0..unit.tasks.len()).map(task).collect(),
        };

        let framework = &self.state.frameworks[self.framework];
        let agent = &self.state.agents[&offer.agent];
        let can_share = unit.is_group && custom.is_none() && agent.node.features.has_pod_groups;
        let pod_group = match sibling {
            Some(sibling) => self.state.workloads[sibling].pod_group.clone(),
            None => can_share.then(|| name.clone()),
        };
        let site = Site {
            settings: self.settings,
            prefers_host_network: self.prefers_host_network,
            framework,
            rights: framework.user.rights(),
            allows_host_access: self.state.namespaces.allows_host_access(&framework.namespace),
            node: &agent.node,
            record: &agent.record,
            role: &offer.role,
            executor: unit.executor.map(|executor| &**executor),
            is_executor_running: sibling.is_some(),
            pod_group: pod_group.as_deref(),
            resources: &all,
        };
        let manifest = Manifest::new(&site, &name, &processes)?;
        let executor = unit.executor.map(|it| it.clone().with_framework(self.framework));
        check_size("executor", &(&manifest, &executor))?;

        // DESTROY must find the claims of persistent volumes.
        for claim in &manifest.persistent_claims {
            let record = self.state.agents.edit_record(&offer.agent, self.context);
            record.claims.insert(claim.clone(), framework.namespace.clone());
        }

        let workload = Workload {
            namespace: framework.namespace.clone(),
            framework: offer.framework.clone(),
            agent: offer.agent.clone(),
            role: offer.role.clone(),
            executor,
            is_custom: unit.is_custom(),
            pod_group,
            resources: own,
            ignored: manifest.ignored.clone(),
            manifest: Some(manifest),
            ..Workload::default()
        };
        self.state.workloads.insert(name.clone(), workload);
        Ok(name)
    }
}

/// Returns the rest of an offer, if it has all the parts.
fn remainder<'a>(
    offered: &Resources,
    parts: impl Iterator<Item = &'a Resources>,
) -> Checked<Resources> {
    let mut left = offered.clone();
    for part in parts {
        if !left.contains(part) {
            let problem = format!("the task needs {part}, and the offer has {left}");
            return Err(FieldError::new("resources", problem));
        }
        left.subtract(part);
    }
    Ok(left)
}
