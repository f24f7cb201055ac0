//! Plans the removal of the objects that the configuration no longer declares, or of all objects.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use isopod_infra_config::{Removed, Repetition};
use isopod_infra_language::{Constants, Diagnostic};
use isopod_infra_model::{
    Action, Address, Change, ChangeRequest, Diagnostics, Key, Mode, ModulePath, Object, ObjectId,
    PlanMode, PlanOptions, ProviderAddress, Reason, State,
};
use isopod_infra_values::Value;

use crate::ancestry::transitive_closure;
use crate::graph::Item;
use crate::plan::check_prevent_destroy;
use crate::schedule::{self, Work, sorted};
use crate::scope::{ModuleInstance, ModuleScope};
use crate::walk::Walk;
use crate::{Context, lock, targets};

struct Orphans<'a> {
    walk: &'a Walk<'a>,
    ids: Vec<ObjectId>,
    modules: HashMap<&'a ModulePath, &'a ModuleInstance>,
}

impl<'a> Walk<'a> {
    /// Groups the stored objects by their block. Those whose block is gone belong to the end of
    /// their module, if that is still there.
    pub(crate) fn index_stored_objects(&mut self, state: &State) {
        for id in state.objects.keys() {
            let node = self.graph.node_of(&id.address).or_else(|| self.note_removed(&id.address));
            if let Some(node) = node
                && id.address.resource.mode == Mode::Managed
                && self.options.mode == PlanMode::Normal
            {
                self.stored_by_node.entry(node).or_default().push(id.clone());
            }
        }
    }

    /// Notes that an instance's block is no longer declared, and returns the end of its module.
    pub(crate) fn note_removed(&mut self, address: &Address) -> Option<usize> {
        let end = self.graph.module_at(&address.module)?.close();
        self.removed_by_node.entry(end).or_default().insert(address.without_keys().to_string());
        Some(end)
    }

    /// Plans every stored object that the walk over the configuration left without a change.
    /// `unrefreshed` is the state from before that walk.
    pub(crate) fn plan_orphans(&'a self, unrefreshed: &State) {
        let state = lock(&self.state).clone();
        let ids: Vec<ObjectId> = if self.options.mode == PlanMode::Destroy {
            let destroyed = targets::destroyed(&state, self.options);
            state.objects.keys().filter(|id| destroyed.contains(id)).cloned().collect()
        } else {
            state.objects.keys().filter(|id| self.is_orphan(id)).cloned().collect()
        };
        if ids.is_empty() {
            return;
        }
        self.complete_dependencies(&ids, unrefreshed);

        let modules = (0..self.graph.modules.len())
            .flat_map(|module| self.instances_of(module))
            .map(|instance| (&instance.path, &**instance))
            .collect();
        let orphans = Orphans { walk: self, ids, modules };
        schedule::run(&[Vec::new()], self.context.parallelism, &orphans);
    }

    /// Takes over, here and in `unrefreshed`, the effects of the normal plan that OpenTofu runs
    /// before every destroy. That plan is skipped where it can have none.
    ///
    /// An object without changes keeps only the dependencies of its block. A data source that is
    /// no longer declared, or could be read only after a change, is forgotten, so a destroy that
    /// targets it takes nothing along.
    /// The outputs, which a narrowed destroy leaves, take the planned values.
    pub(crate) fn settle_before_destroy(&self, unrefreshed: &mut State) {
        let state = lock(&self.state).clone();
        let is_outdated = |(id, object): (&ObjectId, &Arc<Object>)| {
            let node = self.graph.resources.get(&id.address.without_keys());
            let configured = node.map(|node| self.graph.recorded_dependencies(*node));
            configured.is_some_and(|names| {
                object.dependencies.iter().any(|name| names.binary_search(name).is_err())
            })
        };
        if !targets::is_narrowed(self.options) && !state.objects.iter().any(is_outdated) {
            return;
        }

        // If this plan fails, the objects that it did not reach keep all their dependencies.
        let quiet = Context { progress: &|_, _| {}, ..self.context };
        let options =
            PlanOptions { mode: PlanMode::Normal, skip_refresh: true, ..self.options.clone() };
        let (normal, _) = quiet.plan(&state, options);

        let outputs = normal.outputs.into_iter().map(|(name, change)| (name, change.after));
        *lock(&self.outputs) = outputs.collect();

        // Without its data source, the apply would configure a provider with an unknown value.
        let provider_inputs = self.graph.provider_inputs();
        let is_dropped = |id: &ObjectId| {
            id.address.resource.mode == Mode::Data
                && !normal.errored
                && !normal.prior_state.objects.contains_key(id)
                && !self.graph.node_of(&id.address).is_some_and(|node| provider_inputs[node])
        };
        lock(&self.state).objects.retain(|id, _| !is_dropped(id));

        for change in normal.changes.iter().filter(|change| change.action == Action::NoOp) {
            let Some(settled) = normal.prior_state.objects.get(&change.id) else { continue };
            for state in [&mut *lock(&self.state), &mut *unrefreshed] {
                if let Some(object) = state.objects.get_mut(&change.id) {
                    Arc::make_mut(object).dependencies = settled.dependencies.clone();
                }
            }
        }
    }

    /// Tells whether this plan is to delete an object. The object's block must have been visited.
    pub(crate) fn is_orphan(&self, id: &ObjectId) -> bool {
        let node = self.graph.node_of(&id.address);
        // A deposed object may still serve, until the round that plans its successor.
        if node.is_some_and(|node| self.is_deferred(node)) {
            return false;
        }
        let Some(node) = node.filter(|_| id.deposed.is_none()) else {
            return !self.spared.contains(id);
        };

        let is_visited = lock(&self.visited).contains(&id.address);
        if is_visited || !self.selected[node] {
            return false;
        }
        // OpenTofu compares the options only with the objects in module instances that exist. The
        // apply compares them with the others (see `order::narrowing`).
        let modules = self.instances_of(self.graph.nodes[node].module);
        self.whole[node]
            || self.is_targeted(&id.address)
            || modules.iter().all(|module| module.path != id.address.module)
    }

    /// Adds the dependencies of their dependencies to objects that are about to be deleted.
    ///
    /// The first release of isopod recorded only the nearest ones. Objects that the walk visits get
    /// the rest from the configuration, and these have to get it from the state. Only blocks that
    /// the plan changes are added, as no others can order anything.
    fn complete_dependencies(&self, ids: &[ObjectId], state: &State) {
        let block_name = |id: &ObjectId| id.address.without_keys().to_string();
        let names = Vec::from_iter(state.objects.keys().map(block_name).collect::<BTreeSet<_>>());
        let index: HashMap<&String, usize> = names.iter().zip(0..).collect();

        let mut edges = vec![Vec::new(); names.len()];
        let is_superseded = |id: &ObjectId| {
            id.deposed.is_some() && state.objects.contains_key(&id.address.clone().into())
        };
        for (id, object) in state.objects.iter().filter(|(id, _)| !is_superseded(id)) {
            let needed = object.dependencies.iter().filter_map(|name| index.get(name));
            edges[index[&block_name(id)]].extend(needed);
        }
        let closure = transitive_closure(&edges, &sorted(&edges).0, |_| true);

        let mut changing: HashSet<String> = ids.iter().map(block_name).collect();
        for change in lock(&self.changes).values().filter(|change| change.action != Action::NoOp) {
            changing.insert(block_name(&change.id));
        }

        for id in ids.iter().filter(|id| id.address.resource.mode == Mode::Managed) {
            // A destroy without a refresh visits no block.
            if self.options.mode == PlanMode::Destroy
                && !self.refreshes_before_destroy
                && let Some(node) = self.graph.resources.get(&id.address.without_keys())
            {
                self.add_dependencies(id, self.graph.recorded_dependencies(*node).iter());
            }

            let Some(&block) = index.get(&block_name(id)) else { continue };
            let direct: BTreeSet<usize> = edges[block].iter().copied().collect();
            let missing = closure[block].iter().filter(|other| !direct.contains(other));
            let missing = missing.map(|other| &names[*other]);
            self.add_dependencies(id, missing.filter(|name| changing.contains(*name)));
        }
    }

    /// Adds to the dependencies that are recorded with an object.
    pub(crate) fn add_dependencies<'n>(
        &self,
        id: &ObjectId,
        names: impl Iterator<Item = &'n String>,
    ) {
        let mut state = lock(&self.state);
        let Some(object) = state.objects.get_mut(id) else { return };
        let missing: Vec<&String> =
            names.filter(|name| object.dependencies.binary_search(name).is_err()).collect();
        if !missing.is_empty() {
            let all: BTreeSet<&String> = object.dependencies.iter().chain(missing).collect();
            let all = Arc::new(all.into_iter().cloned().collect());
            Arc::make_mut(object).dependencies = all;
        }
    }

    /// Lists the `removed` blocks that cover an address, from the root module down, and within a
    /// module in the order of its files. Each comes with the depth of the module that declares it.
    pub(crate) fn removed_blocks(&self, address: &Address) -> Vec<(usize, &'a Removed)> {
        let block = address.without_keys();
        let mut found = Vec::new();
        for depth in 0..=block.module.0.len() {
            let (outer, inner) = block.module.0.split_at(depth);
            let Some(config) = self.context.config.descendant(&ModulePath(outer.to_vec())) else {
                break;
            };
            let relative = Address { module: ModulePath(inner.to_vec()), ..block.clone() };
            let covering =
                config.module.removed.iter().filter(|removed| removed.from.contains(&relative));
            found.extend(covering.map(|removed| (depth, removed)));
        }
        found
    }

    /// Returns the provider configuration for a stored object: the recorded one if it still exists,
    /// and else that of its resource block.
    fn provider_of_stored(
        &self,
        recorded: &ProviderAddress,
        node: Option<usize>,
    ) -> ProviderAddress {
        let declared = node
            .and_then(|node| self.graph.nodes[node].provider.as_ref())
            .filter(|_| !lock(&self.providers).contains_key(recorded));
        declared.map_or(recorded, |used| &used.address).clone()
    }
}

impl Orphans<'_> {
    fn plan(&self, id: &ObjectId) -> Result<(), Diagnostics> {
        let walk = self.walk;
        let address = &id.address;
        let Some(stored) = walk.stored(id) else { return Ok(()) };
        if address.resource.mode != Mode::Managed {
            if walk.options.mode == PlanMode::Destroy {
                lock(&walk.changes).insert(
                    id.clone(),
                    Change::new(
                        id.clone(),
                        stored.provider.clone(),
                        Action::Delete,
                        Value::NULL,
                        Value::NULL,
                    ),
                );
            } else {
                lock(&walk.state).set(id.clone(), None);
            }
            return Ok(());
        }
        let node = walk.graph.resources.get(&address.without_keys()).copied();
        let handle = walk.handle(walk.provider_of_stored(&stored.provider, node), address)?;
        let refreshed = lock(&walk.refreshed).get(id).cloned();
        let before = match refreshed {
            Some(value) => value,
            None => walk.refresh(id, &handle)?.value,
        };
        let Some(stored) = walk.stored(id).filter(|_| walk.options.mode != PlanMode::RefreshOnly)
        else {
            return Ok(());
        };
        let block = node.and_then(|node| match walk.graph.nodes[node].item {
            Item::Resource(block) => Some(block),
            _ => None,
        });
        let kept_because = if block.is_some_and(|block| !block.destroy) {
            Some(Reason::ForgotBecauseLifecycleDestroyInConfig)
        } else {
            stored.skip_destroy.then_some(Reason::ForgotBecauseLifecycleDestroyInState)
        };
        let action = if !self.may_destroy(address, kept_because.is_some()) {
            walk.report(Diagnostic::warning(
                "Resource going to be removed from the state",
                format!("After this plan is applied, {id} is no longer managed. To manage it again, import it."),
            ));
            Action::Forget
        } else {
            Action::Delete
        };
        let null = Value::Null(handle.schema.ty.clone());
        let mut private = stored.private.clone();
        if action == Action::Delete && handle.provider.schema().plans_destroy {
            let request = ChangeRequest {
                kind: &address.resource.kind,
                prior: &before.deep_unmarked(),
                next: &null,
                config: &null,
                private: &private,
            };
            private = walk.accept(handle.provider.plan(request), id, None)?.object.private;
        }
        let reason = (walk.options.mode == PlanMode::Normal && id.deposed.is_none())
            .then(|| self.reason(address, block.map(|block| &block.repetition)));
        let reason = kept_because.filter(|_| action == Action::Forget).or(reason);
        // The refresh before a destroy has settled the moves.
        let is_settled = walk.options.mode == PlanMode::Destroy && walk.refreshes_before_destroy;
        let change = Change {
            reason,
            private,
            previous_address: walk.moves.previous.get(address).filter(|_| !is_settled).cloned(),
            ..Change::new(id.clone(), handle.address, action, before, null)
        };
        lock(&walk.changes).insert(id.clone(), change);
        let guard = block.filter(|_| id.deposed.is_none() && action == Action::Delete);
        match (guard, self.modules.get(&address.module)) {
            (Some(block), Some(module)) => {
                Ok(check_prevent_destroy(block, id, &ModuleScope(walk, module))?)
            }
            (Some(block), None) => Ok(check_prevent_destroy(block, id, &Constants)?),
            (None, _) => Ok(()),
        }
    }

    /// Decides between destroying and forgetting. `is_kept` stands for `destroy = false` in the
    /// object's block, now or when it was last applied.
    fn may_destroy(&self, address: &Address, is_kept: bool) -> bool {
        // As in OpenTofu the last block decides, so one can make an exception from an earlier one.
        match self.walk.removed_blocks(address).last() {
            // OpenTofu's `destroy` does not read `removed` blocks, so it spares a kept object.
            Some(_) if is_kept && self.walk.options.mode == PlanMode::Destroy => false,
            // A `removed` block is a later decision than the lifecycle that it replaces.
            Some((_, removed)) => removed.destroy,
            None => !is_kept,
        }
    }

    fn reason(&self, address: &Address, repetition: Option<&Repetition>) -> Reason {
        match (repetition, &address.key) {
            (None, _) if self.walk.moves.previous.contains_key(address) => {
                Reason::DeleteBecauseNoMoveTarget
            }
            (None, _) => Reason::DeleteBecauseNoResourceConfig,
            _ if !self.modules.contains_key(&address.module) => Reason::DeleteBecauseNoModule,
            (Some(Repetition::Count(_)), Key::Index(_)) => Reason::DeleteBecauseCountIndex,
            (Some(Repetition::ForEach(_)), Key::Name(_)) => Reason::DeleteBecauseEachKey,
            (Some(Repetition::Enabled(_)), Key::None) => Reason::DeleteBecauseEnabledFalse,
            _ => Reason::DeleteBecauseWrongRepetition,
        }
    }
}

impl Work for Orphans<'_> {
    type Job = usize;

    fn start(&self, _: usize) -> Option<Vec<usize>> {
        Some((0..self.ids.len()).collect())
    }

    fn run(&self, _: usize, job: &usize) {
        self.walk.attempt(|| self.plan(&self.ids[*job]));
    }

    fn finish(&self, _: usize, _: &[usize]) -> bool {
        true
    }
}
