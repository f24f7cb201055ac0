//! The resources that each block depends on, directly or through other blocks.
//!
//! The state records all of them with every object. The nearest ones would not do: the block in the
//! middle of a chain may have no instance, or be gone by the time both ends are destroyed, and
//! OpenTofu orders two deletions only if one object names the other's block
//! (`AttachDependenciesTransformer` in its `transform_reference.go`).

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use crate::graph::{Graph, Item};

/// The transitive dependencies of a graph. A chain of n blocks has n²/2 of them, so they are
/// computed on first use, and turned into names only for the blocks that need those.
pub(crate) struct Ancestry {
    /// For each node, the resources and the ends of modules that it depends on.
    ancestors: Vec<Vec<usize>>,
    /// The addresses of all resource blocks, sorted.
    names: Vec<String>,
    /// The position of each node in `names`.
    ranks: Vec<Option<usize>>,
    recorded: Vec<OnceLock<Arc<Vec<String>>>>,
}

impl Graph<'_> {
    fn ancestry(&self) -> &Ancestry {
        self.ancestry.get_or_init(|| {
            let mut named: Vec<(String, usize)> = (0..self.nodes.len())
                .filter(|node| self.mode(*node).is_some())
                .map(|node| (self.name(node), node))
                .collect();
            named.sort();

            let mut ranks = vec![None; self.nodes.len()];
            for (rank, (_, node)) in named.iter().enumerate() {
                ranks[*node] = Some(rank);
            }

            let listed =
                |node: usize| matches!(self.nodes[node].item, Item::Resource(_) | Item::Close);
            Ancestry {
                ancestors: transitive_closure(&self.dependencies, &self.order, listed),
                names: named.into_iter().map(|(name, _)| name).collect(),
                ranks,
                recorded: self.nodes.iter().map(|_| OnceLock::new()).collect(),
            }
        })
    }

    /// Returns the resources and the ends of modules that a node depends on.
    pub(crate) fn ancestors(&self, node: usize) -> &[usize] {
        &self.ancestry().ancestors[node]
    }

    /// Returns the sorted addresses that the state records as the dependencies of a block's objects.
    pub(crate) fn recorded_dependencies(&self, node: usize) -> &Arc<Vec<String>> {
        let ancestry = self.ancestry();
        ancestry.recorded[node].get_or_init(|| {
            let mut ranks: Vec<usize> =
                self.ancestors(node).iter().filter_map(|other| ancestry.ranks[*other]).collect();
            ranks.sort_unstable();
            Arc::new(ranks.into_iter().map(|rank| ancestry.names[rank].clone()).collect())
        })
    }

    /// Returns, for each node, its dependencies up to the first managed resource on each path.
    pub(crate) fn nearest_resources(&self) -> Vec<BTreeSet<String>> {
        let mut nearest = vec![BTreeSet::new(); self.nodes.len()];
        for &node in &self.order {
            let mut found = BTreeSet::new();
            for &other in &self.dependencies[node] {
                if self.mode(other).is_some() {
                    found.insert(self.name(other));
                }
                if !self.is_managed(other) {
                    found.extend(nearest[other].iter().cloned());
                }
            }
            nearest[node] = found;
        }
        nearest
    }

    /// Returns the nodes whose planned changes put off reading a data source until the apply.
    ///
    /// The rules are those of OpenTofu's `dependenciesHavePendingChanges`. Each one that is too wide
    /// makes values unknown, and so replaces objects for no reason.
    pub(crate) fn read_blockers(&self, node: usize) -> Vec<usize> {
        let Item::Resource(block) = self.nodes[node].item else { return Vec::new() };
        let mut blockers = Vec::new();

        // A condition may test the effect of anything upstream.
        if self.has_conditions(node) {
            blockers.extend(self.ancestors(node));
        }

        // A resource stands for itself, and a module for all that it contains or depends on.
        for &other in &self.nodes[node].waits_for {
            blockers.push(other);
            if self.mode(other).is_none() {
                blockers.extend(self.ancestors(other));
            }
        }

        // The `depends_on` of an enclosing module counts with everything behind it.
        let expansion = self.modules[self.nodes[node].module].nodes.start;
        for &other in &self.nodes[expansion].waits_for {
            blockers.push(other);
            blockers.extend(self.ancestors(other));
        }

        // Reading one data source has no effect that another could see.
        blockers.retain(|other| self.mode(*other) != Some(block.resource.mode));
        blockers
    }
}

/// Returns, for each node, the `listed` nodes that it reaches. `order` puts dependencies first.
pub(crate) fn transitive_closure(
    edges: &[Vec<usize>],
    order: &[usize],
    listed: impl Fn(usize) -> bool,
) -> Vec<Vec<usize>> {
    let mut position = vec![0; edges.len()];
    for (index, node) in order.iter().enumerate() {
        position[*node] = index;
    }

    let mut closure = vec![Vec::new(); edges.len()];
    let mut seen_by = vec![usize::MAX; edges.len()];
    for &node in order {
        // The latest dependency usually covers the earlier ones, which are then skipped.
        let mut direct = edges[node].clone();
        direct.sort_unstable_by_key(|other| Reverse(position[*other]));

        let mut found = Vec::new();
        seen_by[node] = node;
        for other in direct {
            if seen_by[other] == node {
                continue;
            }
            for &reached in closure[other].iter().chain([&other]) {
                if std::mem::replace(&mut seen_by[reached], node) != node && listed(reached) {
                    found.push(reached);
                }
            }
        }
        closure[node] = found;
    }
    closure
}
