//! Plans the removal of the objects that the configuration no longer declares, or of all objects.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::Ordering::Relaxed;

use isopod_infra_config::{Removed, Repetition};
use isopod_infra_language::Constants;
use isopod_infra_model::{
    Action, Address, Change, ChangeRequest, Diagnostics, Key, Mode, ModulePath, ObjectId, PlanMode,
    ProviderAddress, Reason, State, Target,
};
use isopod_infra_values::Value;

use crate::graph::Item;
use crate::lock;
use crate::plan::check_prevent_destroy;
use crate::schedule::{self, Work, reachable, reversed};
use crate::scope::{ModuleInstance, ModuleScope};
use crate::walk::Walk;

/// The resource blocks of a state, with the dependencies that their objects record.
pub(crate) struct StoredGraph {
    pub blocks: Vec<Address>,
    pub index: HashMap<String, usize>,
    pub dependencies: Vec<Vec<usize>>,
}

impl StoredGraph {
    pub(crate) fn new(state: &State) -> Self {
        let (mut blocks, mut index, mut owners) = (Vec::new(), HashMap::new(), Vec::new());
        for id in state.objects.keys() {
            let block = id.address.without_keys();
            owners.push(*index.entry(block.to_string()).or_insert_with(|| {
                blocks.push(block);
                blocks.len() - 1
            }));
        }
        let mut dependencies = vec![Vec::new(); blocks.len()];
        for (object, owner) in state.objects.values().zip(owners) {
            dependencies[owner]
                .extend(object.dependencies.iter().filter_map(|name| index.get(name)));
        }
        for edges in &mut dependencies {
            edges.sort_unstable();
            edges.dedup();
        }
        Self { blocks, index, dependencies }
    }

    pub(crate) fn block_of(&self, address: &Address) -> Option<usize> {
        self.index.get(&address.without_keys().to_string()).copied()
    }
}

struct Orphans<'a> {
    walk: &'a Walk<'a>,
    ids: Vec<ObjectId>,
    modules: HashMap<&'a ModulePath, &'a ModuleInstance>,
}

impl<'a> Walk<'a> {
    /// Plans every stored object that the walk over the configuration left without a change.
    pub(crate) fn plan_orphans(&'a self) {
        let (state, visited) =
            (lock(&self.state).clone(), std::mem::take(&mut *lock(&self.visited)));
        let destroy = self.options.mode == PlanMode::Destroy;
        let affected = self.affected_by_targets(&state);
        let wanted = |id: &&ObjectId| {
            let node = self.graph.resources.get(&id.address.without_keys()).copied();
            if destroy {
                return affected(&id.address);
            }
            let in_scope = self.is_targeted(&id.address)
                || node.is_some_and(|node| self.selected[node] && self.whole[node]);
            in_scope
                && (id.deposed.is_some() || !visited.contains(&id.address))
                && node.is_none_or(|node| self.selected[node] && !self.deferred[node].load(Relaxed))
        };
        let modules = (0..self.graph.modules.len())
            .flat_map(|module| self.instances_of(module))
            .map(|instance| (&instance.path, &**instance))
            .collect();
        let orphans = Orphans {
            walk: self,
            ids: state.objects.keys().filter(wanted).cloned().collect(),
            modules,
        };
        if !orphans.ids.is_empty() {
            schedule::run(&[Vec::new()], self.context.parallelism, &orphans);
        }
    }

    /// Destroying a target destroys its dependents, and excluding one spares its dependencies.
    fn affected_by_targets(&self, state: &State) -> impl Fn(&Address) -> bool {
        let stored = StoredGraph::new(state);
        let closure = |targets: &[Target], edges: &[Vec<usize>]| {
            let named: HashSet<usize> = state
                .objects
                .keys()
                .filter(|id| targets.iter().any(|target| target.contains(&id.address)))
                .filter_map(|id| stored.block_of(&id.address))
                .collect();
            reachable(edges, named.iter().flat_map(|block| edges[*block].iter().copied()))
        };
        let (dependents, spared) = (
            closure(&self.options.targets, &reversed(&stored.dependencies)),
            closure(&self.options.excludes, &stored.dependencies),
        );
        move |address| {
            stored.block_of(address).is_some_and(|block| {
                (self.is_targeted(address) || dependents[block]) && !spared[block]
            })
        }
    }

    /// Finds the `removed` block that covers an address.
    pub(crate) fn removed_block(&self, address: &Address) -> Option<&'a Removed> {
        (0..=address.module.0.len()).find_map(|depth| {
            let (outer, inner) = address.module.0.split_at(depth);
            let removed =
                &self.context.config.descendant(&ModulePath(outer.to_vec()))?.module.removed;
            removed.iter().find(|removed| {
                removed
                    .from
                    .contains(&Address { module: ModulePath(inner.to_vec()), ..address.clone() })
            })
        })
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
        let (walk, address) = (self.walk, &id.address);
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
        let action = if walk.removed_block(address).is_some_and(|removed| !removed.destroy) {
            Action::Forget
        } else {
            Action::Delete
        };
        let (null, mut private) = (Value::Null(handle.schema.ty.clone()), stored.private.clone());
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
        let block = node.and_then(|node| match walk.graph.nodes[node].item {
            Item::Resource(block) => Some(block),
            _ => None,
        });
        let reason = (walk.options.mode == PlanMode::Normal && id.deposed.is_none())
            .then(|| self.reason(address, block.map(|block| &block.repetition)));
        let change = Change {
            reason,
            private,
            previous_address: walk.moves.get(address).cloned(),
            ..Change::new(id.clone(), handle.address, action, before, null)
        };
        lock(&walk.changes).insert(id.clone(), change);
        match (block.filter(|_| id.deposed.is_none()), self.modules.get(&address.module)) {
            (Some(block), Some(module)) => {
                Ok(check_prevent_destroy(block, id, &ModuleScope(walk, module))?)
            }
            (Some(block), None) => Ok(check_prevent_destroy(block, id, &Constants)?),
            (None, _) => Ok(()),
        }
    }

    fn reason(&self, address: &Address, repetition: Option<&Repetition>) -> Reason {
        match (repetition, &address.key) {
            (None, _) if self.walk.moves.contains_key(address) => Reason::DeleteBecauseNoMoveTarget,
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
