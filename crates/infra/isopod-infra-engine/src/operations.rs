//! The public operations: each sets up a walk and turns its outcome into data.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;

use isopod_infra_language::{Diagnostic, Scope};
use isopod_infra_model::{
    Action, Address, Diagnostics, ImportKey, Key, Output, OutputChange, Plan, PlanMode,
    PlanOptions, State, Target,
};
use isopod_infra_values::{Marks, Name, Value};

use crate::graph::{Graph, Item};
use crate::moves::{Moves, check_removed};
use crate::order::ApplyGraph;
use crate::scope::ModuleScope;
use crate::walk::{Phase, Walk};
use crate::{Context, Journal, lock, targets};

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
        key: &ImportKey,
    ) -> (Plan, Diagnostics) {
        options.targets = vec![Target {
            module: address.module.clone(),
            resource: Some((address.resource.clone(), address.key.clone())),
        }];
        (options.mode, options.skip_refresh) = (PlanMode::RefreshOnly, true);
        self.plan_and_inspect(state, options, Some((address, key)), &mut |_, _| {})
    }

    /// Like [`Context::plan`], and shows the planned values to `inspect`.
    pub fn plan_and_inspect(
        &self,
        state: &State,
        options: PlanOptions,
        import: Option<(&Address, &ImportKey)>,
        inspect: Inspector<'_>,
    ) -> (Plan, Diagnostics) {
        // The import command adds one object to the state as it is.
        let mut moved = state.clone();
        let moves =
            if import.is_some() { Moves::default() } else { Moves::apply(self.config, &mut moved) };

        let refused =
            |options, errors| (Plan { errored: true, options, ..Plan::default() }, errors);
        let mut errors = check_removed(self.config);
        errors.extend(moves.check_targets(&options));
        let graph = match Graph::new(self.config, state) {
            Ok(graph) if errors.is_empty() => graph,
            other => return refused(options, [errors, other.err().unwrap_or_default()].concat()),
        };

        let mut walk = Walk {
            diagnostics: moves.blocked.clone().into(),
            moves,
            ..Walk::new(*self, &graph, Phase::Plan, &options, moved.clone())
        };
        walk.index_stored_objects(&moved);
        walk.warn_of_ineffective_excludes(&moved);
        if options.mode == PlanMode::Destroy {
            walk.select_for_destroy();
        } else {
            walk.select();
        }
        walk.create_before_destroy = graph.spread_create_before_destroy(&walk.selected);
        if let Some((address, key)) = import {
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
                .extend(block.map(|block| (address.clone(), (key.clone(), block.span.clone()))));
        }
        walk.run_graph();

        // The changes that follow from invalid moves would only mislead.
        let errors = walk.check_moves();
        if !errors.is_empty() {
            walk.close();
            return refused(options.clone(), errors);
        }

        if !walk.failed() {
            walk.check_imports();
            if options.mode == PlanMode::Destroy && walk.refreshes_before_destroy {
                walk.settle_before_destroy(&mut moved);
            }
            walk.plan_orphans(&moved);
        }
        if !walk.failed()
            && options.mode == PlanMode::Normal
            && let Err(errors) = walk.check_deferral()
        {
            walk.close();
            return refused(options.clone(), errors);
        }
        if options.mode == PlanMode::RefreshOnly && import.is_none() {
            walk.warn_of_unrefreshed_objects();
        }
        // A test that expects a failure still has assertions.
        walk.inspect(inspect);

        let diagnostics = walk.close();
        let deferred = graph
            .resources
            .iter()
            .filter(|(_, node)| options.mode == PlanMode::Normal && walk.is_deferred(**node));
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
        if options.mode == PlanMode::Destroy && targets::is_narrowed(&options) {
            // The outputs stay, so they take what the refresh found.
            let refreshed = lock(&walk.outputs);
            for (name, value) in
                refreshed.iter().filter(|(_, value)| value.is_wholly_known() && !value.is_null())
            {
                plan.prior_state.outputs.insert(name.clone(), self.stored_output(name, value));
            }
        }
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
        let mut order = match ApplyGraph::new(&graph, &plan.prior_state, &changes, &plan.options) {
            Ok(order) => order,
            Err(cycle) => return (plan.prior_state, cycle.into()),
        };

        // As in OpenTofu, an output that the plan knows is stored even if the apply then fails.
        let known = plan.outputs.iter().filter(|(_, change)| {
            change.action != Action::Delete && change.after.is_wholly_known()
        });
        let known: BTreeMap<_, _> =
            known.map(|(name, change)| (name.clone(), change.after.clone())).collect();

        let mut walk = Walk {
            journal,
            creates_first: std::mem::take(&mut order.creates_first),
            from_state: std::mem::take(&mut order.from_state),
            outputs: known.into(),
            diagnostics: Vec::from_iter(order.warning.take()).into(),
            ..Walk::new(*self, &graph, Phase::Apply, &plan.options, plan.prior_state)
        };
        for change in changes.values().filter(|change| change.action == Action::Forget) {
            // With `destroy = false`, a block that is still declared forgets objects too.
            if graph.node_of(&change.id.address).is_none() {
                walk.note_removed(&change.id.address);
            }
        }
        walk.changes = changes.into();

        match &order.narrowing {
            Some(narrowing) => {
                walk.select_for_apply(narrowing);
                lock(&walk.diagnostics).extend(narrowing.warning.clone());
            }
            None if plan.options.mode == PlanMode::Destroy => {
                walk.selected = graph.provider_inputs()
            }
            None => walk.select(),
        }
        for node in
            plan.deferred.iter().filter_map(|target| graph.resources.get(&target.address()?))
        {
            walk.deferred[*node].store(true, Relaxed);
        }

        walk.run_apply(&order);
        if !walk.failed() {
            walk.inspect(inspect);
        }
        if plan.options.mode == PlanMode::RefreshOnly {
            walk.warn_of_stale_outputs();
        }
        let diagnostics = walk.close();
        let mut state = std::mem::take(&mut *lock(&walk.state));
        state.checks = walk.check_results();

        // An output is unknown if it names objects that do not exist. After a targeted apply those
        // parts are null. After a refresh, or with blocks deferred, the stored value is the better one.
        let is_final = plan.options.mode == PlanMode::Normal && plan.deferred.is_empty();
        for (name, value) in
            lock(&walk.outputs).iter().filter(|(_, value)| is_final || value.is_wholly_known())
        {
            let value = value.unknown_as_null();
            if value.is_null() {
                state.outputs.remove(name);
            } else {
                state.outputs.insert(name.clone(), self.stored_output(name, &value));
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
        let nearest = graph.nearest_resources();
        let entry = |node: &usize| (graph.name(*node), nearest[*node].iter().cloned().collect());
        Ok(graph.resources.values().map(entry).collect())
    }

    fn stored_output(&self, name: &str, value: &Value) -> Output {
        let block = self.config.module.outputs.get(name);
        Output {
            value: value.deep_unmarked(),
            sensitive: value.is_sensitive(),
            deprecated: block.and_then(|block| block.deprecated.clone()),
        }
    }
}

impl Walk<'_> {
    fn inspect(&self, inspect: Inspector<'_>) {
        if let Some(root) = self.instances_of(0).first() {
            inspect(&ModuleScope(self, root), &lock(&self.outputs).clone());
        }
    }

    /// Names the outputs that keep their stored values in a refresh, where OpenTofu stores nulls.
    fn warn_of_stale_outputs(&self) {
        let outputs = lock(&self.outputs);
        for (name, _) in outputs.iter().filter(|(_, value)| !value.is_wholly_known()) {
            if lock(&self.state).outputs.contains_key(name) {
                let detail = format!(
                    "The output \"{name}\" keeps its stored value, because it depends on something \
                     that only an apply can tell."
                );
                self.report(Diagnostic::warning("Output not refreshed", detail));
            }
        }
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
        let planned = lock(&self.outputs);
        let destroy = self.options.mode == PlanMode::Destroy;
        let targeted = targets::is_narrowed(self.options);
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
                None if !destroy
                    && (targeted || self.context.config.module.outputs.contains_key(name)) =>
                {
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
}
