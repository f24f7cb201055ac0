//! Narrows a walk to what `-target` and `-exclude` leave of it.
//!
//! The rules follow OpenTofu's `transform_targets.go`. They first select blocks, ignoring instance
//! keys, and then the instances of the blocks that an option names.

use std::collections::{HashMap, HashSet};

use isopod_infra_language::{Diagnostic, ExprKind};
use isopod_infra_model::{Address, ObjectId, PlanOptions, State, Target};

use crate::graph::{Graph, Item, ModuleNode};
use crate::lock;
use crate::order::Narrowing;
use crate::schedule::{reachable, reversed};
use crate::walk::Walk;

/// A stored object that no block plans: it is deposed, or its block is gone.
///
/// In OpenTofu's graph it is a node of its own, between the expansion and the end of its module. So
/// the options select it by its address, or with the whole module, but not with its block.
struct Stray {
    id: ObjectId,
    /// Its provider, and the expansion of its module.
    needs: Vec<usize>,
    /// The end of its module, if that is still called.
    close: Option<usize>,
}

impl Stray {
    fn list(graph: &Graph<'_>, state: &State) -> Vec<Self> {
        let mut strays = Vec::new();
        for (id, object) in &state.objects {
            if id.deposed.is_none() && graph.node_of(&id.address).is_some() {
                continue;
            }
            let module = graph.module_at(&id.address.module);
            let provider = graph.provider_node(&object.provider);
            let needs = module.map(ModuleNode::expansion).into_iter().chain(provider).collect();
            strays.push(Self { id: id.clone(), needs, close: module.map(ModuleNode::close) });
        }
        strays
    }
}

pub(crate) fn is_narrowed(options: &PlanOptions) -> bool {
    !options.targets.is_empty() || !options.excludes.is_empty()
}

/// Tells whether the options themselves, without regard to dependencies, cover an instance.
pub(crate) fn is_targeted(options: &PlanOptions, address: &Address) -> bool {
    let named_by = |targets: &[Target]| targets.iter().any(|target| target.contains(address));
    (options.targets.is_empty() || named_by(&options.targets)) && !named_by(&options.excludes)
}

impl Graph<'_> {
    /// Lists the resource nodes that some of the addresses lead into.
    pub(crate) fn named<'t>(&self, targets: impl IntoIterator<Item = &'t Target>) -> Vec<usize> {
        let blocks: Vec<Target> = targets.into_iter().map(Target::without_keys).collect();
        self.resources
            .iter()
            .filter(|(address, _)| blocks.iter().any(|target| target.contains(address)))
            .map(|(_, node)| *node)
            .collect()
    }

    /// Returns the blocks and the strays that are neither targets nor dependencies of targets.
    fn untargeted<'s>(
        &self,
        options: &PlanOptions,
        named: &[usize],
        strays: &'s [Stray],
    ) -> (Vec<usize>, Vec<&'s Stray>) {
        let mut origins = named.to_vec();
        let mut spared: Vec<&Stray> = strays.iter().collect();
        loop {
            let is_needed = reachable(&self.dependencies, origins.iter().copied());
            let is_selected = |stray: &mut &Stray| {
                is_targeted(options, &stray.id.address)
                    || stray.close.is_some_and(|node| is_needed[node])
            };
            let selected: Vec<&Stray> = spared.extract_if(.., is_selected).collect();
            if selected.is_empty() {
                let blocks = self.resources.values().copied();
                return (blocks.filter(|node| !is_needed[*node]).collect(), spared);
            }
            origins.extend(selected.iter().flat_map(|stray| &stray.needs));
        }
    }

    /// Returns the blocks and the strays that are excluded or depend on something that is. A block
    /// that loses only some instances stays, but its dependents go.
    fn excluded<'s>(
        &self,
        options: &PlanOptions,
        named: &[usize],
        strays: &'s [Stray],
        dependents: &[Vec<usize>],
    ) -> (Vec<usize>, Vec<&'s Stray>) {
        let is_named = |stray: &Stray| !is_targeted(options, &stray.id.address);
        let closes = strays.iter().filter(|stray| is_named(stray)).filter_map(|stray| stray.close);
        let users = named.iter().flat_map(|node| dependents[*node].iter().copied());
        let is_downstream = reachable(dependents, users.chain(closes));

        let keyless = options.excludes.iter().filter(|target| **target == target.without_keys());
        let blocks = self.resources.values().copied().filter(|node| is_downstream[*node]);
        let spared = strays
            .iter()
            .filter(|stray| is_named(stray) || stray.needs.iter().any(|node| is_downstream[*node]));
        (blocks.chain(self.named(keyless)).collect(), spared.collect())
    }

    /// Marks the provider configurations and all that they refer to.
    pub(crate) fn provider_inputs(&self) -> Vec<bool> {
        reachable(&self.dependencies, self.providers.values().copied())
    }
}

impl Walk<'_> {
    /// Warns of an `-exclude` that lacks a module's instance key. As in OpenTofu it excludes
    /// nothing, although its user expects it to protect the objects in that module.
    pub(crate) fn warn_of_ineffective_excludes(&self, state: &State) {
        let stored = || state.objects.keys().map(|id| &id.address);

        for exclude in &self.options.excludes {
            let has_no_key = *exclude == exclude.without_keys();
            if !has_no_key || stored().any(|address| exclude.contains(address)) {
                continue;
            }
            if let Some(meant) = stored().find(|address| exclude.contains(&address.without_keys()))
            {
                let detail = format!(
                    "-exclude={exclude} does not match {meant}, because it lacks the module's \
                     instance key. Add the key, or exclude the whole module."
                );
                self.report(Diagnostic::warning("Ineffective -exclude option", detail));
            }
        }
    }

    /// Selects the targets with their dependencies, or all but the excluded resources and their
    /// dependents. Other nodes are visited unless they need a resource that is left out.
    pub(crate) fn select(&mut self) {
        let graph = self.graph;
        let options = self.options;
        if !is_narrowed(options) {
            return;
        }

        let dependents = reversed(&graph.dependencies);
        let named = graph.named(options.targets.iter().chain(&options.excludes));
        let strays = Stray::list(graph, &lock(&self.state));
        let (mut left_out, spared) = match options.targets.is_empty() {
            true => graph.excluded(options, &named, &strays, &dependents),
            false => graph.untargeted(options, &named, &strays),
        };

        // A module is not complete while one of its objects is left alone.
        left_out.extend(spared.iter().filter_map(|stray| stray.close));
        self.spared = spared.into_iter().map(|stray| stray.id.clone()).collect();
        self.selected =
            reachable(&dependents, left_out).into_iter().map(|skipped| !skipped).collect();
        for node in named {
            self.whole[node] = false;
        }

        // An output that no resource feeds has nothing to do with any target.
        for output in graph.outputs(0) {
            self.selected[output] &=
                graph.ancestors(output).iter().any(|node| graph.mode(*node).is_some());
        }
        self.deselect_unused_module_outputs();
    }

    /// Leaves out the outputs of child modules that no selected node uses, as OpenTofu's
    /// `TargetingTransformer` does. One that names an excluded instance would fail the plan.
    fn deselect_unused_module_outputs(&mut self) {
        let graph = self.graph;
        let is_module_output = |node: usize| {
            graph.nodes[node].module != 0 && matches!(graph.nodes[node].item, Item::Output(..))
        };
        let only_passes_on = |node: usize| {
            is_module_output(node)
                || matches!(
                    graph.nodes[node].item,
                    Item::Close | Item::Local(..) | Item::Variable(..)
                )
        };

        let nodes = 0..graph.nodes.len();
        let users = nodes.clone().filter(|node| self.selected[*node] && !only_passes_on(*node));
        let is_used = reachable(&graph.dependencies, users);
        for output in nodes.filter(|node| is_module_output(*node)) {
            self.selected[output] &= is_used[output];
        }
    }

    /// Selects the nodes for planning a destroy. Any stored object may turn out to be affected, so
    /// every provider and each `prevent_destroy` must be known. The rest only serves the refresh.
    pub(crate) fn select_for_destroy(&mut self) {
        let graph = self.graph;
        if self.refreshes_before_destroy {
            self.select();
        } else {
            self.selected.fill(false);
        }

        let is_computed = |node: &usize| match graph.nodes[*node].item {
            Item::Resource(block) => block
                .prevent_destroy
                .as_ref()
                .is_some_and(|expr| !matches!(*expr.kind, ExprKind::Literal(_))),
            _ => false,
        };
        let guarded = graph.resources.values().copied().filter(is_computed);
        let needed =
            reachable(&graph.dependencies, graph.providers.values().copied().chain(guarded));
        for (selected, needed) in self.selected.iter_mut().zip(needed) {
            *selected |= needed;
        }
    }

    /// Selects the nodes that a narrowed apply needs, and those of its plan that can be evaluated.
    pub(crate) fn select_for_apply(&mut self, narrowing: &Narrowing) {
        self.select();
        for (node, selected) in self.selected.iter_mut().enumerate() {
            *selected = narrowing.is_needed[node] || (*selected && !narrowing.is_stale[node]);
        }
        for output in self.graph.outputs(0) {
            self.selected[output] = narrowing.is_needed[output];
        }
    }
}

/// Returns the objects that a destroy removes: the targets and all that depend on them, or all but
/// the excluded objects and those that they depend on. A deposed object goes by its address alone.
pub(crate) fn destroyed<'a>(state: &'a State, options: &PlanOptions) -> HashSet<&'a ObjectId> {
    if !is_narrowed(options) {
        return state.objects.keys().collect();
    }

    let mut instances = HashMap::<String, Vec<&ObjectId>>::new();
    let mut dependents = HashMap::<&str, Vec<&ObjectId>>::new();
    for (id, object) in state.objects.iter().filter(|(id, _)| id.deposed.is_none()) {
        instances.entry(id.address.without_keys().to_string()).or_default().push(id);
        for name in object.dependencies.iter() {
            dependents.entry(name).or_default().push(id);
        }
    }

    let excluding = options.targets.is_empty();
    let mut pending: Vec<&ObjectId> =
        state.objects.keys().filter(|id| is_targeted(options, &id.address) != excluding).collect();
    let mut reached: HashSet<&ObjectId> = pending.iter().copied().collect();
    pending.retain(|id| id.deposed.is_none());
    while let Some(id) = pending.pop() {
        let neighbours: Vec<&Vec<&ObjectId>> = if excluding {
            state.objects[id].dependencies.iter().filter_map(|name| instances.get(name)).collect()
        } else {
            dependents.get(id.address.without_keys().to_string().as_str()).into_iter().collect()
        };
        for &other in neighbours.into_iter().flatten() {
            if !in_sibling_modules(&id.address, &other.address) && reached.insert(other) {
                pending.push(other);
            }
        }
    }

    state.objects.keys().filter(|id| reached.contains(id) != excluding).collect()
}

/// Tells whether two objects are in different instances of one module. Recorded dependencies have
/// no keys, but within a module they can only mean the same instance.
fn in_sibling_modules(a: &Address, b: &Address) -> bool {
    a.module != b.module && a.module.without_keys() == b.module.without_keys()
}
