//! Runs the tasks of an apply, in the order that [`crate::order`] gives.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, OnceLock};

use isopod_infra_language::Diagnostic;
use isopod_infra_model::{Key, ModulePath};

use crate::order::{ApplyGraph, Group, Task};
use crate::schedule::{self, Work};
use crate::scope::ModuleInstance;
use crate::walk::{Job, Walk};

struct Execution<'a> {
    walk: &'a Walk<'a>,
    order: &'a ApplyGraph,
    /// The module instances that each node leaves to its groups.
    grouped: HashMap<usize, HashSet<&'a ModulePath>>,
    /// The instances of each module by their path, once it is expanded.
    modules: Vec<OnceLock<HashMap<&'a ModulePath, &'a Arc<ModuleInstance>>>>,
    expansions: Vec<OnceLock<Expansion>>,
}

/// The instances of a group.
struct Expansion {
    jobs: Vec<Job>,
    positions: HashMap<Key, usize>,
}

impl<'a> Walk<'a> {
    pub(crate) fn run_apply(&'a self, order: &'a ApplyGraph) {
        let mut grouped = HashMap::<_, HashSet<_>>::new();
        for group in &order.groups {
            grouped.entry(group.node).or_default().insert(&group.module);
        }

        let execution = Execution {
            walk: self,
            order,
            grouped,
            modules: self.graph.modules.iter().map(|_| OnceLock::new()).collect(),
            expansions: order.groups.iter().map(|_| OnceLock::new()).collect(),
        };
        schedule::run(&order.dependencies, self.context.parallelism, &execution);
    }
}

impl Execution<'_> {
    fn start_node(&self, node: usize) -> Option<Vec<Job>> {
        let Some(grouped) = self.grouped.get(&node) else { return self.walk.start(node) };
        let modules = self.walk.instances_of(self.walk.graph.nodes[node].module);
        self.walk
            .start_in(node, modules.iter().filter(|instance| !grouped.contains(&instance.path)))
    }

    fn expand(&self, index: usize) -> Option<()> {
        let Group { node, module: path, .. } = &self.order.groups[index];
        let module = self.walk.graph.nodes[*node].module;
        let instances = self.modules[module].get_or_init(|| {
            self.walk
                .instances_of(module)
                .iter()
                .map(|instance| (&instance.path, instance))
                .collect()
        });

        let jobs = self.walk.start_in(*node, instances.get(path).copied().into_iter())?;
        let positions = jobs.iter().map(|job| job.instance.key.clone()).zip(0..).collect();
        self.expansions[index].set(Expansion { jobs, positions }).ok()
    }

    fn write(&self, index: usize, key: &Key) -> Option<()> {
        let Group { node, module, .. } = &self.order.groups[index];
        let Expansion { jobs, positions } = self.expansions[index].get()?;
        let Some(position) = positions.get(key) else {
            let block = self.walk.graph.nodes[*node].item.local_name();
            let detail = format!(
                "The plan changes {}{block}{key}, but the configuration no longer declares this \
                 instance. A function such as file() may have returned another result than during \
                 the plan. Plan again.",
                module.prefix()
            );
            self.walk.report(Diagnostic::error("Instances differ from the plan", detail));
            return None;
        };
        self.run_job(*node, &jobs[*position])
    }

    fn assemble(&self, index: usize) -> Option<()> {
        let Group { node, writes, .. } = &self.order.groups[index];
        let jobs = &self.expansions[index].get()?.jobs;
        for job in jobs.iter().filter(|job| !writes.contains_key(&job.instance.key)) {
            self.run_job(*node, job)?;
        }
        self.walk.set_block_values(*node, jobs)
    }

    fn run_job(&self, node: usize, job: &Job) -> Option<()> {
        self.walk.run(node, job);
        job.result.get().map(drop)
    }
}

impl Work for Execution<'_> {
    type Job = Job;

    fn start(&self, task: usize) -> Option<Vec<Job>> {
        match &self.order.tasks[task] {
            Task::Node => return self.start_node(task),
            Task::Expand(group) => self.expand(*group)?,
            Task::Write(group, key) => self.write(*group, key)?,
            Task::Assemble(group) => self.assemble(*group)?,
            Task::Finish(node) => self.walk.close_unused_after(*node),
            Task::Remove(id) => self.walk.attempt(|| self.walk.delete(id))?,
            Task::Join => {}
        }
        Some(Vec::new())
    }

    fn run(&self, node: usize, job: &Job) {
        self.walk.run(node, job);
    }

    fn finish(&self, task: usize, jobs: &[Job]) -> bool {
        match self.order.tasks[task] {
            // Its groups may still need the ephemeral resources that it uses.
            Task::Node if self.grouped.contains_key(&task) => self.walk.conclude(task, jobs),
            Task::Node => self.walk.finish(task, jobs),
            _ => true,
        }
    }
}
