//! The edges of an apply that come from the configuration.
//!
//! The rules are those of OpenTofu's `transform_reference.go`:
//!
//! | reference | waits for |
//! | --- | --- |
//! | to a block | its node, and all writes to it |
//! | to one instance by a constant key, if that is written | this write alone |
//! | from an instance, in a module with `count` or `for_each` | only the writes in the same module instance |
//!
//! Nodes stand for all instances of their module, so a chain that passes through a variable, a local
//! value or another block's node joins the module's instances again.

use std::collections::{HashMap, HashSet};

use isopod_infra_model::{Key, Mode, ModulePath};

use super::{Builder, Role, Task};
use crate::graph::{Item, ModuleNode};
use crate::schedule::reachable;

/// The tasks that a reference can wait for.
struct Referents {
    /// For each node, the task after which its value is complete in all module instances.
    finished: Vec<usize>,
    /// The writes to a block's instance with some key, in all module instances.
    writes: HashMap<(usize, Key), Vec<usize>>,
}

impl Builder<'_> {
    pub(super) fn connect_references(&mut self) {
        let graph = self.graph;
        let referents = self.add_referents();
        for node in 0..graph.nodes.len() {
            self.edges.required[node] = match graph.nodes[node].item {
                Item::Close => self.contents(node),
                _ => self.awaited(node, None, &referents),
            };
        }

        for group in &self.groups {
            let mut awaited = self.awaited(group.node, Some(&group.module), &referents);
            // `DiffTransformer` finds an instance's own block only by an address without keys.
            if group.module.0.iter().all(|(_, key)| key.is_none()) {
                awaited.push(group.node);
            }
            self.edges.required[group.expand] = awaited;
        }

        // Unlike a deletion, forgetting an object is a part of its module.
        for operation in self.operations.iter().filter(|operation| operation.role == Role::Forget) {
            if let Some(module) = graph.module_at(&operation.change.id.address.module) {
                self.edges.require(operation.task, module.expansion());
                self.edges.require(module.close(), operation.task);
            }
        }
    }

    fn add_referents(&mut self) -> Referents {
        let mut finished = Vec::from_iter(0..self.graph.nodes.len());
        for (node, finish) in finished.iter_mut().enumerate() {
            if !self.groups_of[node].is_empty() {
                *finish = self.add_task(Task::Finish(node));
                self.edges.required[*finish] = self.node_and_groups(node).collect();
            }
        }

        let mut writes = HashMap::<_, Vec<usize>>::new();
        for group in &self.groups {
            for (key, task) in group.writes.iter().filter(|(key, _)| !key.is_none()) {
                writes.entry((group.node, key.clone())).or_default().push(*task);
            }
        }
        Referents { finished, writes }
    }

    fn node_and_groups(&self, node: usize) -> impl Iterator<Item = usize> {
        self.groups_of[node].values().map(|group| self.groups[*group].assemble).chain([node])
    }

    /// Lists the tasks that the end of a module waits for.
    fn contents(&self, close: usize) -> Vec<usize> {
        self.graph.dependencies[close].iter().flat_map(|node| self.node_and_groups(*node)).collect()
    }

    /// Lists the tasks that a node's references wait for, in one module instance or in all.
    fn awaited(
        &self,
        node: usize,
        module: Option<&ModulePath>,
        referents: &Referents,
    ) -> Vec<usize> {
        let graph = self.graph;
        let mut awaited = Vec::new();
        for &other in &graph.dependencies[node] {
            let sibling = module.and_then(|module| self.groups_of[other].get(module));
            let sibling = sibling.map(|group| &self.groups[*group]);

            let keys = graph.referenced_keys(node, other);
            let writes = |key: &Key| referents.writes.get(&(other, key.clone()));
            let names_only_writes =
                !keys.is_empty() && keys.iter().all(|key| writes(key).is_some());

            match (names_only_writes, module) {
                (true, Some(_)) => {
                    awaited.extend(keys.iter().filter_map(|key| sibling?.writes.get(key)));
                }
                (true, None) => awaited.extend(keys.iter().filter_map(writes).flatten()),
                (false, Some(_)) => {
                    awaited.push(other);
                    awaited.extend(sibling.map(|group| group.assemble));
                }
                (false, None) => awaited.push(referents.finished[other]),
            }

            // Pruning can take the outputs from the end of a module, but its value needs them.
            if matches!(graph.nodes[other].item, Item::Close) {
                awaited.extend(graph.outputs(graph.nodes[other].module));
            }
        }
        awaited
    }

    /// Marks the tasks that some change needs, and lets the ends of modules wait only for those.
    ///
    /// OpenTofu removes the others from its graph (`pruneUnusedNodesTransformer`), where neither the
    /// end of a module nor a root output keeps a block. Here they are still evaluated, because tests
    /// assert on any value, but nothing with an effect waits for them.
    pub(super) fn prune(&mut self) -> Vec<bool> {
        let graph = self.graph;
        let item = |task: usize| graph.nodes.get(task).map(|node| &node.item);

        let mut origins: Vec<usize> =
            self.operations.iter().map(|operation| operation.task).collect();
        origins.extend((0..graph.nodes.len()).filter(|node| {
            matches!(item(*node), Some(Item::Check(_)))
                || graph.mode(*node) == Some(Mode::Ephemeral)
        }));
        let shown = graph.outputs(0).flat_map(|output| &self.edges.required[output]);
        origins.extend(shown.filter(|task| !matches!(item(**task), Some(Item::Resource(_)))));

        let closes = graph.modules.iter().map(ModuleNode::close);
        let contents: Vec<Vec<usize>> =
            closes.map(|close| std::mem::take(&mut self.edges.required[close])).collect();
        let is_used = reachable(&self.edges.required, origins);

        for (module, mut tasks) in graph.modules.iter().zip(contents) {
            tasks.retain(|task| {
                is_used[*task] || matches!(item(*task), None | Some(Item::Expand | Item::Close))
            });
            self.edges.required[module.close()] = tasks;
        }
        is_used
    }

    /// Returns the unused blocks that root outputs name, and frees them of their dependencies.
    /// Their values come from the state, so a failure further up does not leave these outputs stale.
    pub(super) fn detach_outputs(&mut self, is_used: &[bool]) -> HashSet<usize> {
        let graph = self.graph;
        let named = graph.outputs(0).flat_map(|output| graph.dependencies[output].iter().copied());
        let blocks: HashSet<usize> = named
            .filter(|node| graph.mode(*node).is_some())
            .filter(|node| !is_used[*node] && !graph.has_conditions(*node))
            .collect();

        for node in &blocks {
            self.edges.required[*node] = vec![graph.modules[0].expansion()];
        }
        blocks
    }
}
