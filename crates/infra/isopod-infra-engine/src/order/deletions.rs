//! The edges of an apply that come from the state.
//!
//! Deletions cannot follow the configuration, because it may no longer hold their blocks, so they
//! follow the dependencies that the state records. If A depends on B:
//!
//! | rule | reason |
//! | --- | --- |
//! | A is destroyed before B is destroyed | A uses B to the end |
//! | A is destroyed before B is created or updated | the change to B may need A out of the way |
//! | B is destroyed before A is created, updated or read | A must see B's final set of objects |
//! | an object is destroyed before its replacement is created | the two may not be able to coexist |
//!
//! `create_before_destroy` on the destroyed object reverses the last three, so that it serves until
//! everything has moved to its successor. A record names a block, and so means all of its instances,
//! apart from those in other instances of A's own module. The rules are those of OpenTofu's
//! `transform_destroy_edge.go` and `transform_destroy_cbd.go`.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use isopod_infra_model::{Change, ModulePath, ObjectId, State};

use super::edges::{Edges, Strength};
use super::{Builder, Operation, Role, Task};

/// The operations of a plan, gathered so that those with the same edges can share them.
#[derive(Default)]
pub(super) struct Cohorts<'a> {
    cohorts: Vec<(Cohort<'a>, Gates)>,
    /// The operations on each block, by its address.
    blocks: HashMap<String, Vec<Side<'a>>>,
}

/// All that decides the edges of an operation.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Cohort<'a> {
    block: String,
    role: Role,
    module: &'a ModulePath,
    node: Option<usize>,
    /// The dependencies that OpenTofu goes by.
    recorded: &'a [String],
    /// Those of a deposed object. OpenTofu takes its successor's, or none.
    deposed: &'a [String],
}

/// The operations of one role on one block.
struct Side<'a> {
    role: Role,
    all: Gates,
    by_module: BTreeMap<&'a ModulePath, Gates>,
}

/// Two tasks that stand for a set of operations: all wait for the entry, and the exit for all.
#[derive(Clone, Copy)]
struct Gates {
    entry: usize,
    exit: usize,
}

impl<'a> Cohorts<'a> {
    pub(super) fn new(builder: &mut Builder<'a>, state: &'a State) -> Self {
        // The names of all dependencies take quadratic space, and only deletions need them.
        if !builder.operations.iter().any(|operation| operation.role.is_deletion()) {
            return Self::default();
        }

        let mut members = BTreeMap::<Cohort<'a>, Vec<Gates>>::new();
        for operation in &builder.operations {
            if operation.role == Role::Write || operation.role.is_deletion() {
                let cohort = Cohort::of(operation, builder, state);
                members.entry(cohort).or_default().push(Gates::of(operation.task));
            }
        }
        let cohorts: Vec<_> =
            members.into_iter().map(|(cohort, all)| (cohort, builder.gates(&all))).collect();

        let mut blocks = HashMap::<_, Vec<_>>::new();
        for side in cohorts.chunk_by(|(a, _), (b, _)| a.block == b.block && a.role == b.role) {
            let mut by_module = BTreeMap::new();
            for same in side.chunk_by(|(a, _), (b, _)| a.module == b.module) {
                let gates: Vec<Gates> = same.iter().map(|(_, gates)| *gates).collect();
                by_module.insert(same[0].0.module, builder.gates(&gates));
            }

            let all = builder.gates(&Vec::from_iter(by_module.values().copied()));
            let Cohort { block, role, .. } = &side[0].0;
            blocks.entry(block.clone()).or_default().push(Side { role: *role, all, by_module });
        }
        Self { cohorts, blocks }
    }

    /// Adds the edges that OpenTofu has.
    pub(super) fn connect_recorded(&self, builder: &mut Builder<'_>) {
        builder.connect_replacements();

        let graph = builder.graph;
        for (cohort, gates) in &self.cohorts {
            let node = cohort.node.filter(|_| cohort.role.is_deletion());
            let configured = node.map_or(&[][..], |node| graph.recorded_dependencies(node));
            for needed in cohort.recorded {
                let strength = match configured.binary_search(needed) {
                    Ok(_) => Strength::Configured,
                    Err(_) => Strength::Recorded,
                };
                self.connect(&mut builder.edges, cohort, *gates, needed, strength);
            }
        }
    }

    /// Adds the edges that OpenTofu loses, so that it may destroy what is still in use: those that a
    /// deposed object records, and those to blocks that this plan renames.
    pub(super) fn connect_inferred(
        &self,
        builder: &mut Builder<'_>,
        changes: &BTreeMap<ObjectId, Change>,
    ) {
        if self.cohorts.is_empty() {
            return;
        }

        let renames = renamed_blocks(changes);
        for (cohort, gates) in self.cohorts.iter().filter(|(cohort, _)| cohort.role.is_deletion()) {
            let old = cohort.recorded.iter().chain(cohort.deposed);
            let renamed = old.filter_map(|name| renames.get(name)).flatten();
            for needed in renamed.chain(cohort.deposed) {
                self.connect(&mut builder.edges, cohort, *gates, needed, Strength::Inferred);
            }
        }
    }

    /// Orders a cohort and the operations on a block that it depends on.
    fn connect(
        &self,
        edges: &mut Edges,
        cohort: &Cohort<'_>,
        own: Gates,
        needed: &str,
        strength: Strength,
    ) {
        let Some(sides) = self.blocks.get(needed).filter(|_| needed != cohort.block) else {
            return;
        };
        let against_write = strength.min(Strength::Preferred);
        for side in sides {
            let Some(other) = side.seen_from(cohort.module) else { continue };
            match (cohort.role.is_deletion(), side.role.is_deletion()) {
                (true, true) => edges.add(other.entry, own.exit, strength),
                (true, false) => order(edges, (own, cohort.role), other, against_write),
                (false, true) => order(edges, (other, side.role), own, against_write),
                (false, false) => {}
            }
        }
    }
}

impl<'a> Cohort<'a> {
    fn of(operation: &Operation<'a>, builder: &Builder<'a>, state: &'a State) -> Self {
        let id = &operation.change.id;
        let stored =
            |id: &ObjectId| state.objects.get(id).map(|object| object.dependencies.as_slice());

        // The refresh has added the configured dependencies to those of a stored object.
        let recorded = stored(&id.address.clone().into()).or_else(|| {
            let node = operation.node.filter(|_| operation.role == Role::Write)?;
            Some(builder.graph.recorded_dependencies(node))
        });
        Self {
            block: id.address.without_keys().to_string(),
            role: operation.role,
            module: &id.address.module,
            node: operation.node,
            recorded: recorded.unwrap_or_default(),
            deposed: id.deposed.as_ref().and_then(|_| stored(id)).unwrap_or_default(),
        }
    }
}

impl Side<'_> {
    /// Returns the operations that a dependency means if an object in `module` records it.
    fn seen_from(&self, module: &ModulePath) -> Option<Gates> {
        let (own, _) = self.by_module.first_key_value()?;
        let is_same_call =
            own.0.iter().map(|(name, _)| name).eq(module.0.iter().map(|step| &step.0));
        if is_same_call { self.by_module.get(module).copied() } else { Some(self.all) }
    }
}

impl Gates {
    fn of(task: usize) -> Self {
        Self { entry: task, exit: task }
    }
}

impl Role {
    fn is_deletion(self) -> bool {
        matches!(self, Self::EarlyDeletion | Self::LateDeletion)
    }
}

impl Builder<'_> {
    /// Returns gates around several sets of operations.
    fn gates(&mut self, members: &[Gates]) -> Gates {
        if let [only] = members {
            return *only;
        }

        let entry = self.add_task(Task::Join);
        let exit = self.add_task(Task::Join);
        for member in members {
            self.edges.require(member.entry, entry);
            self.edges.require(exit, member.exit);
        }
        Gates { entry, exit }
    }

    /// Orders each deletion and the write to the same instance.
    fn connect_replacements(&mut self) {
        for deletion in self.operations.iter().filter(|operation| operation.role.is_deletion()) {
            let address = &deletion.change.id.address;
            let Some(write) = self.write_to(deletion.node, address) else { continue };

            let replaces = deletion.change.action.is_replace();
            let strength = if replaces { Strength::Required } else { Strength::Preferred };
            let own = (Gates::of(deletion.task), deletion.role);
            order(&mut self.edges, own, Gates::of(write), strength);
        }
    }
}

/// Puts deletions before or after writes, as their role says.
fn order(edges: &mut Edges, (deletions, role): (Gates, Role), writes: Gates, strength: Strength) {
    match role {
        Role::LateDeletion => edges.add(deletions.entry, writes.exit, strength),
        _ => edges.add(writes.entry, deletions.exit, strength),
    }
}

/// Lists the new addresses of moved blocks by their old ones, which the records still have.
fn renamed_blocks(changes: &BTreeMap<ObjectId, Change>) -> HashMap<String, BTreeSet<String>> {
    let mut renames = HashMap::<_, BTreeSet<_>>::new();
    for change in changes.values() {
        if let Some(old) = &change.previous_address {
            let new = change.id.address.without_keys().to_string();
            renames.entry(old.without_keys().to_string()).or_default().insert(new);
        }
    }
    renames
}
