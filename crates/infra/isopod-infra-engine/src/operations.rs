//! The public operations: each sets up a walk and turns its outcome into data.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::atomic::Ordering::Relaxed;

use isopod_infra_config::Repetition;
use isopod_infra_language::{Diagnostic, ExprKind, Scope};
use isopod_infra_model::{
    Action, Address, Diagnostics, Key, Output, OutputChange, Plan, PlanMode, PlanOptions, State,
    Target,
};
use isopod_infra_values::{Marks, Name, Path, Step, Value};

use crate::graph::{Graph, Item, Referent};
use crate::schedule::{reachable, reversed};
use crate::scope::ModuleScope;
use crate::walk::{Phase, Walk};
use crate::{Context, Journal, lock, moves};

/// Receives the scope of the root module, and its outputs, once a walk is over.
pub type Inspector<'a> = &'a mut dyn FnMut(&dyn Scope, &BTreeMap<Name, Value>);

impl Context<'_> {
    /// Checks the configuration for all possible values of its variables.
    pub fn validate(&self) -> Diagnostics {
        let graph = match Graph::new(self.config, &State::default()) {
            Ok(graph) => graph,
            Err(errors) => return errors,
        };
        let options = PlanOptions::default();
        let walk = Walk::new(*self, &graph, Phase::Validate, &options, State::default());
        walk.run_graph();
        walk.close()
    }

    /// Plans the changes from `state` to the configuration. The plan is incomplete if there are errors.
    pub fn plan(&self, state: &State, options: PlanOptions) -> (Plan, Diagnostics) {
        self.plan_and_inspect(state, options, None, &mut |_, _| {})
    }

    /// Imports one object into a copy of the state, which is the `prior_state` of the result.
    pub fn import(
        &self,
        state: &State,
        mut options: PlanOptions,
        address: &Address,
        id: &str,
    ) -> (Plan, Diagnostics) {
        options.targets = vec![Target {
            module: address.module.clone(),
            resource: Some((address.resource.clone(), address.key.clone())),
        }];
        (options.mode, options.skip_refresh) = (PlanMode::RefreshOnly, true);
        self.plan_and_inspect(state, options, Some((address, id)), &mut |_, _| {})
    }

    /// Like [`Context::plan`], and shows the planned values to `inspect`.
    pub fn plan_and_inspect(
        &self,
        state: &State,
        options: PlanOptions,
        import: Option<(&Address, &str)>,
        inspect: Inspector<'_>,
    ) -> (Plan, Diagnostics) {
        let (mut moved, mut early) = (state.clone(), Vec::new());
        let moves = moves::apply(self.config, &mut moved, &mut early);
        let graph = match Graph::new(self.config, state) {
            Ok(graph) if early.iter().all(|diagnostic| diagnostic.is_warning) => graph,
            other => {
                return (
                    Plan { errored: true, options, ..Plan::default() },
                    [early, other.err().unwrap_or_default()].concat(),
                );
            }
        };
        let mut walk = Walk {
            moves,
            diagnostics: early.into(),
            ..Walk::new(*self, &graph, Phase::Plan, &options, moved)
        };
        walk.select();
        if let Some((address, id)) = import {
            // Import blocks are left for the next plan.
            graph
                .nodes
                .iter()
                .zip(&mut walk.selected)
                .for_each(|(node, selected)| *selected &= !matches!(node.item, Item::Import(_)));
            let block = self
                .config
                .descendant(&address.module)
                .and_then(|config| config.module.resources.get(&address.resource));
            lock(&walk.imports)
                .extend(block.map(|block| (address.clone(), (id.to_owned(), block.span.clone()))));
        }
        walk.run_graph();
        if !walk.failed() {
            walk.check_imports();
            walk.plan_orphans();
            walk.inspect(inspect);
        }
        let diagnostics = walk.close();
        let deferred = graph.resources.iter().filter(|(_, node)| {
            options.mode == PlanMode::Normal
                && walk.selected[**node]
                && walk.deferred[**node].load(Relaxed)
        });
        let deferred: BTreeSet<&Address> = deferred.map(|(address, _)| address).collect();
        let outputs = walk.output_changes(state);
        let mut plan = Plan {
            relevant: walk.relevant_attributes(&outputs),
            outputs,
            checks: walk.check_results(),
            deferred: deferred
                .into_iter()
                .map(|address| Target {
                    module: address.module.clone(),
                    resource: Some((address.resource.clone(), Key::None)),
                })
                .collect(),
            errored: diagnostics.iter().any(|diagnostic| !diagnostic.is_warning),
            ..Plan::default()
        };
        plan.changes = std::mem::take(&mut *lock(&walk.changes)).into_values().collect();
        plan.drift = std::mem::take(&mut *lock(&walk.drift));
        plan.drift.sort_by(|a, b| a.id.cmp(&b.id));
        plan.prior_state = std::mem::take(&mut *lock(&walk.state));
        plan.options = options.clone();
        (plan, diagnostics)
    }

    /// Applies a plan. The returned state holds all that was done, also if there are errors.
    pub fn apply(
        &self,
        plan: Plan,
        journal: Option<&dyn Journal>,
        inspect: Inspector<'_>,
    ) -> (State, Diagnostics) {
        let graph = match Graph::new(self.config, &plan.prior_state) {
            Ok(graph) => graph,
            Err(errors) => return (plan.prior_state, errors),
        };
        let changes: BTreeMap<_, _> =
            plan.changes.into_iter().map(|change| (change.id.clone(), change)).collect();
        let mut walk = Walk {
            journal,
            changes: changes.into(),
            ..Walk::new(*self, &graph, Phase::Apply, &plan.options, plan.prior_state)
        };
        walk.select();
        if plan.options.mode == PlanMode::Destroy {
            walk.selected = reachable(&graph.dependencies, graph.providers.values().copied());
        }
        for node in
            plan.deferred.iter().filter_map(|target| graph.resources.get(&target.address()?))
        {
            walk.deferred[*node].store(true, Relaxed);
        }
        walk.run_apply();
        if !walk.failed() {
            walk.inspect(inspect);
        }
        let (diagnostics, mut state) = (walk.close(), std::mem::take(&mut *lock(&walk.state)));
        state.checks = walk.check_results();
        for (name, value) in lock(&walk.outputs).iter().filter(|(_, value)| value.is_wholly_known())
        {
            if value.is_null() {
                state.outputs.remove(name);
            } else {
                state.outputs.insert(
                    name.clone(),
                    Output { value: value.deep_unmarked(), sensitive: value.is_sensitive() },
                );
            }
        }
        state.outputs.retain(|name, _| {
            plan.outputs.get(name).is_none_or(|change| change.action != Action::Delete)
        });
        (state, diagnostics)
    }

    /// Evaluates the configuration against a state, for `console`.
    pub fn inspect(
        &self,
        state: State,
        options: &PlanOptions,
        inspect: Inspector<'_>,
    ) -> Diagnostics {
        let graph = match Graph::new(self.config, &state) {
            Ok(graph) => graph,
            Err(errors) => return errors,
        };
        let walk = Walk::new(*self, &graph, Phase::Inspect, options, state);
        walk.run_graph();
        walk.inspect(inspect);
        walk.close()
    }

    /// Lists each resource block with the nearest resource blocks that it depends on.
    pub fn dependencies(&self) -> Result<BTreeMap<String, Vec<String>>, Diagnostics> {
        let graph = Graph::new(self.config, &State::default())?;
        Ok(graph
            .resources
            .values()
            .map(|node| (graph.name(*node), graph.nodes[*node].resources.to_vec()))
            .collect())
    }
}

impl Walk<'_> {
    fn inspect(&self, inspect: Inspector<'_>) {
        if let Some(root) = self.instances_of(0).first() {
            inspect(&ModuleScope(self, root), &lock(&self.outputs).clone());
        }
    }

    /// Narrows the walk to the targets with their dependencies, or to all but the excluded resources
    /// and their dependents.
    fn select(&mut self) {
        let (graph, options) = (self.graph, self.options);
        if (options.targets.is_empty() && options.excludes.is_empty())
            || options.mode == PlanMode::Destroy
        {
            return;
        }
        let named = |targets: &[Target]| -> Vec<usize> {
            let blocks: Vec<Target> = targets.iter().map(Target::without_keys).collect();
            graph
                .resources
                .iter()
                .filter(|(address, _)| blocks.iter().any(|target| target.contains(address)))
                .map(|(_, node)| *node)
                .collect()
        };
        let dependents = reversed(&graph.dependencies);
        let beyond = |edges: &[Vec<usize>], nodes: &[usize]| {
            reachable(edges, nodes.iter().flat_map(|node| edges[*node].iter().copied()))
        };
        let skipped = if options.targets.is_empty() {
            let excluded = named(&options.excludes);
            excluded.iter().for_each(|node| self.whole[*node] = false);
            beyond(&dependents, &excluded)
        } else {
            let targets = named(&options.targets);
            self.whole = beyond(&graph.dependencies, &targets);
            let targets: HashSet<usize> = targets.into_iter().collect();
            reachable(
                &dependents,
                graph
                    .resources
                    .values()
                    .copied()
                    .filter(|node| !self.whole[*node] && !targets.contains(node)),
            )
        };
        self.selected = skipped.into_iter().map(|skipped| !skipped).collect();
    }

    fn check_imports(&self) {
        let visited = lock(&self.visited);
        for (address, (_, span)) in lock(&self.imports).iter() {
            let skipped =
                self.graph.resources.get(&address.without_keys()).is_some_and(|node| {
                    !self.selected[*node] || self.deferred[*node].load(Relaxed)
                });
            if !visited.contains(address) && !skipped {
                self.report(
                    Diagnostic::error(
                        "Configuration for import target does not exist",
                        format!("The configuration does not declare the instance {address}."),
                    )
                    .at(span),
                );
            }
        }
    }

    fn output_changes(&self, state: &State) -> BTreeMap<Name, OutputChange> {
        let (planned, destroy) = (lock(&self.outputs), self.options.mode == PlanMode::Destroy);
        let targeted = !self.options.targets.is_empty() || !self.options.excludes.is_empty();
        let change = |name: &Name| {
            let stored = state.outputs.get(name).map(|output| {
                output.value.clone().marked(if output.sensitive {
                    Marks::SENSITIVE
                } else {
                    Marks::NONE
                })
            });
            let before = stored.clone().unwrap_or(Value::NULL);
            let (action, after) = match planned.get(name).cloned() {
                _ if destroy && (targeted || stored.is_none()) => return None,
                None if !destroy && self.context.config.module.outputs.contains_key(name) => {
                    return None;
                }
                Some(after)
                    if self.options.mode == PlanMode::RefreshOnly && !after.is_wholly_known() =>
                {
                    return None;
                }
                Some(after) if !destroy => (
                    match before.equals(&after) {
                        Some(true) if after.is_null() || before.marks() == after.marks() => {
                            Action::NoOp
                        }
                        _ if stored.is_none() => Action::Create,
                        _ => Action::Update,
                    },
                    after,
                ),
                _ => (Action::Delete, Value::NULL),
            };
            Some((name.clone(), OutputChange { action, before, after }))
        };
        state.outputs.keys().chain(planned.keys()).filter_map(change).collect()
    }

    /// Lists the attributes of drifted resources that changing resources and outputs refer to.
    fn relevant_attributes(&self, outputs: &BTreeMap<Name, OutputChange>) -> Vec<(Address, Path)> {
        let (graph, mut found) = (self.graph, BTreeSet::new());
        if lock(&self.drift).is_empty() {
            return Vec::new();
        }
        let changing = (0..graph.nodes.len()).filter(|node| match graph.nodes[*node].item {
            Item::Resource(_) => self.pending[*node].load(Relaxed),
            Item::Output(output) if graph.nodes[*node].module == 0 => {
                outputs.get(&output.name).is_some_and(|change| change.action != Action::NoOp)
            }
            _ => false,
        });
        for (node, _) in reachable(&graph.dependencies, changing)
            .into_iter()
            .enumerate()
            .filter(|(_, reached)| *reached)
        {
            let (mut module, mut references) = (graph.nodes[node].module, Vec::new());
            match graph.nodes[node].item {
                Item::Resource(block) => block.body.walk(&mut |expr| {
                    if let ExprKind::Traversal(traversal) = &*expr.kind {
                        references.push(traversal);
                    }
                }),
                Item::Local(_, expr) => references = expr.references(),
                Item::Output(output) => references = output.value.references(),
                Item::Variable(variable) => {
                    if let Some((parent, call)) = graph.modules[module].parent {
                        (module, references) = (
                            parent,
                            call.arguments
                                .get(&variable.name)
                                .map(|expr| expr.references())
                                .unwrap_or_default(),
                        );
                    }
                }
                _ => {}
            }
            for traversal in references {
                let Ok(Referent::Node(target, used)) = graph.resolve(module, traversal) else {
                    continue;
                };
                let Item::Resource(block) = graph.nodes[target].item else { continue };
                let attribute = traversal
                    .steps
                    .iter()
                    .skip(used)
                    .find(|step| step.is_attribute)
                    .and_then(|step| step.key.as_str());
                // A splat or a computed index does not say which instances and attributes matter.
                if attribute.is_none()
                    && matches!(block.repetition, Repetition::Count(_) | Repetition::ForEach(_))
                {
                    continue;
                }
                found.insert((
                    Address {
                        module: graph.modules[module].config.path.clone(),
                        resource: block.resource.clone(),
                        key: Key::None,
                    },
                    Vec::from_iter(attribute.map(|name| Step::Attribute(name.into()))),
                ));
            }
        }
        found.into_iter().collect()
    }
}
