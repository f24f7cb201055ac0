//! The graph of an apply: the configuration's graph, with a task for each change of the plan.
//!
//! The tasks wait for each other as the nodes of OpenTofu's `graph_builder_apply.go` do. That
//! decides the order of provider calls, what a failure holds back, and what `-target` applies.
//! The steps are those of its transformers, and their order matters:
//!
//! 1. Creations, updates and reads follow the references of the configuration ([`references`]).
//! 2. `create_before_destroy` spreads along these edges.
//! 3. Blocks that no change needs stop holding anything back ([`references`]).
//! 4. Deletions follow the dependencies that the state records ([`deletions`]).
//! 5. `-target` and `-exclude` select among the tasks ([`narrowing`]).
//! 6. isopod adds the order that OpenTofu's records have lost, and breaks cycles ([`edges`]).
//!
//! OpenTofu links each instance to each instance that it depends on, which takes m × n edges for
//! two blocks. Here such edges pass through a task that does nothing, which takes m + n.

mod deletions;
mod edges;
mod narrowing;
mod references;

use std::collections::{BTreeMap, HashMap, HashSet};

use isopod_infra_language::{Diagnostic, Result};
use isopod_infra_model::{
    Action, Address, Change, Key, Mode, ModulePath, ObjectId, PlanMode, PlanOptions, State,
};

use self::deletions::Cohorts;
use self::edges::{Acyclic, Edges};
pub(crate) use self::narrowing::Narrowing;
use crate::graph::{Graph, Item};
use crate::schedule::reachable;
use crate::targets;

/// The tasks of an apply. The first ones are the nodes of the configuration, with their numbers.
pub(crate) struct ApplyGraph {
    pub tasks: Vec<Task>,
    pub dependencies: Vec<Vec<usize>>,
    pub groups: Vec<Group>,
    /// The instances whose new objects are stored with `create_before_destroy`.
    pub creates_first: HashSet<Address>,
    /// The blocks that take their values from the state, without waiting for anything.
    pub from_state: HashSet<usize>,
    pub narrowing: Option<Narrowing>,
    /// Names a cycle that was broken.
    pub warning: Option<Diagnostic>,
}

pub(crate) enum Task {
    /// Evaluates the node with this number. A resource leaves out the module instances of its groups.
    Node,
    /// Evaluates `count` or `for_each` for a group.
    Expand(usize),
    /// Creates, updates, reads or checks one instance of a group.
    Write(usize, Key),
    /// Makes the value of a group's block from its instances.
    Assemble(usize),
    /// Follows a resource node and all of its groups.
    Finish(usize),
    /// Destroys or forgets an object.
    Remove(ObjectId),
    /// Does nothing, and so only passes on edges.
    Join,
}

/// The instances of one block in one instance of its module, if any of them is written.
pub(crate) struct Group {
    pub node: usize,
    pub module: ModulePath,
    /// The task of each instance that is written.
    pub writes: HashMap<Key, usize>,
    expand: usize,
    assemble: usize,
}

/// One half of a replacement, or the whole of any other change.
struct Operation<'a> {
    task: usize,
    role: Role,
    change: &'a Change,
    /// The block's node, if the configuration still has it.
    node: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    /// Creates, updates or reads.
    Write,
    /// Evaluates the conditions of an instance that does not change.
    Check,
    /// Destroys before the writes around it.
    EarlyDeletion,
    /// Destroys after the writes around it, for `create_before_destroy`.
    LateDeletion,
    /// Changes only the state.
    Forget,
}

struct Builder<'a> {
    graph: &'a Graph<'a>,
    tasks: Vec<Task>,
    edges: Edges,
    operations: Vec<Operation<'a>>,
    groups: Vec<Group>,
    /// The groups of each node, by their module instance.
    groups_of: Vec<BTreeMap<&'a ModulePath, usize>>,
}

impl ApplyGraph {
    pub(crate) fn new(
        graph: &Graph<'_>,
        state: &State,
        changes: &BTreeMap<ObjectId, Change>,
        options: &PlanOptions,
    ) -> Result<Self> {
        let mut builder = Builder::new(graph);
        for change in changes.values() {
            builder.add_write(change);
            builder.add_removal(change, state);
        }

        builder.connect_references();
        let creates_first = builder.spread_create_before_destroy();
        let is_used = builder.prune();
        let is_normal = options.mode == PlanMode::Normal;
        let from_state = if is_normal { builder.detach_outputs(&is_used) } else { HashSet::new() };

        let cohorts = Cohorts::new(&mut builder, state);
        cohorts.connect_recorded(&mut builder);
        // A destroy has planned only what it applies, and a refresh has no operations.
        let is_narrowed = is_normal && targets::is_narrowed(options);
        let narrowing = is_narrowed.then(|| builder.narrow(&is_used, options));

        cohorts.connect_inferred(&mut builder, changes);
        if options.mode == PlanMode::Destroy {
            builder.evaluate_before_removal();
        }
        let Acyclic { dependencies, first_cycle } =
            builder.edges.without_cycles().map_err(|cycle| {
                let summary = format!("Cycle: {}", builder.names(&cycle));
                Diagnostic::error(summary, "Apply these changes in separate runs with -target.")
            })?;
        let warning = first_cycle.map(|cycle| {
            let detail = format!(
                "The dependencies in the state allow no order for {}. OpenTofu refuses most such \
                 plans. isopod applies this one, and keeps the recorded order of deletions where it can.",
                builder.names(&cycle)
            );
            Diagnostic::warning("Recorded dependencies form a cycle", detail)
        });

        let Builder { tasks, groups, .. } = builder;
        Ok(Self { tasks, dependencies, groups, creates_first, from_state, narrowing, warning })
    }
}

impl<'a> Builder<'a> {
    fn new(graph: &'a Graph<'a>) -> Self {
        Self {
            graph,
            tasks: graph.nodes.iter().map(|_| Task::Node).collect(),
            edges: Edges::new(graph.nodes.len()),
            operations: Vec::new(),
            groups: Vec::new(),
            groups_of: vec![BTreeMap::new(); graph.nodes.len()],
        }
    }

    fn add_task(&mut self, task: Task) -> usize {
        self.tasks.push(task);
        self.edges.add_task();
        self.tasks.len() - 1
    }

    fn add_write(&mut self, change: &'a Change) {
        let address = &change.id.address;
        let Some(node) = self.graph.node_of(address) else { return };
        let role = match change.action {
            Action::Delete | Action::Forget => return,
            // An ephemeral resource is opened by its node.
            _ if address.resource.mode == Mode::Ephemeral => return,
            Action::NoOp if self.graph.has_conditions(node) => Role::Check,
            Action::NoOp => return,
            _ => Role::Write,
        };

        let group = self.group(node, &address.module);
        let task = self.add_task(Task::Write(group, address.key.clone()));
        let group = &mut self.groups[group];
        group.writes.insert(address.key.clone(), task);
        self.edges.require(task, group.expand);
        self.edges.require(group.assemble, task);
        self.operations.push(Operation { task, role, change, node: Some(node) });
    }

    /// Returns the group of a block in a module instance, which it adds if need be.
    fn group(&mut self, node: usize, module: &'a ModulePath) -> usize {
        if let Some(group) = self.groups_of[node].get(module) {
            return *group;
        }

        let group = self.groups.len();
        let expand = self.add_task(Task::Expand(group));
        let assemble = self.add_task(Task::Assemble(group));
        self.edges.require(assemble, expand);
        let writes = HashMap::new();
        self.groups.push(Group { node, module: module.clone(), writes, expand, assemble });
        self.groups_of[node].insert(module, group);
        group
    }

    fn add_removal(&mut self, change: &'a Change, state: &State) {
        let id = &change.id;
        let Some(object) = state.objects.get(id) else { return };
        let role = match change.action {
            Action::Forget | Action::ForgetThenCreate => Role::Forget,
            // The block may be gone, so the object has to know.
            Action::Delete if object.create_before_destroy => Role::LateDeletion,
            Action::Delete if id.deposed.is_some() => Role::LateDeletion,
            Action::Delete | Action::DeleteThenCreate => Role::EarlyDeletion,
            Action::CreateThenDelete => Role::LateDeletion,
            Action::NoOp | Action::Create | Action::Read | Action::Update => return,
        };

        let task = self.add_task(Task::Remove(id.clone()));
        if let Some(provider) = self.graph.provider_node(&change.provider) {
            self.edges.require(task, provider);
        }
        let node = self.graph.node_of(&id.address);
        // The new object would otherwise depose the old one, which the next plan might destroy.
        if change.action == Action::ForgetThenCreate
            && let Some(write) = self.write_to(node, &id.address)
        {
            self.edges.require(write, task);
        }
        self.operations.push(Operation { task, role, change, node });
    }

    /// Returns the task that writes an instance, if there is one.
    fn write_to(&self, node: Option<usize>, address: &Address) -> Option<usize> {
        let group = self.groups_of[node?].get(&address.module)?;
        self.groups[*group].writes.get(&address.key).copied()
    }

    /// Returns the instances whose new objects are stored with `create_before_destroy`.
    ///
    /// The plan spreads the setting from every block that has it. OpenTofu's apply spreads it only
    /// from the instances that change (`ForcedCBDTransformer`), and its next refresh adds the rest.
    fn spread_create_before_destroy(&self) -> HashSet<Address> {
        let is_declared = |node: usize| matches!(self.graph.nodes[node].item, Item::Resource(it) if it.create_before_destroy);
        let origins = self.operations.iter().filter(|operation| match operation.role {
            Role::Write | Role::Check => {
                operation.change.action == Action::CreateThenDelete
                    || operation.node.is_some_and(is_declared)
            }
            Role::LateDeletion => true,
            Role::EarlyDeletion | Role::Forget => false,
        });
        let is_reached = reachable(&self.edges.required, origins.map(|origin| origin.task));

        let writes = self.operations.iter().filter(|operation| operation.role == Role::Write);
        writes
            .filter(|write| is_reached[write.task])
            .map(|write| write.change.id.address.clone())
            .collect()
    }

    /// A destroy configures its providers from stored values, which must be read before they go.
    fn evaluate_before_removal(&mut self) {
        for operation in &self.operations {
            if let Some(node) = operation.node {
                self.edges.require(operation.task, node);
            }
        }
    }

    /// Lists the blocks and deletions in a cycle.
    fn names(&self, cycle: &[usize]) -> String {
        let name = |task: &usize| match &self.tasks[*task] {
            Task::Node => Some(self.graph.name(*task)),
            Task::Expand(group) | Task::Write(group, _) => {
                Some(self.graph.name(self.groups[*group].node))
            }
            Task::Remove(id) => Some(format!("{id} (destroy)")),
            Task::Assemble(_) | Task::Finish(_) | Task::Join => None,
        };
        let mut names: Vec<String> = cycle.iter().filter_map(name).collect();
        names.dedup();
        names.join(", ")
    }
}
