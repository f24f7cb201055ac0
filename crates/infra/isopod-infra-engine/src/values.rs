//! The values of resource blocks, from the results of a walk or from the state.

use std::collections::BTreeMap;
use std::sync::Arc;

use isopod_infra_config::{Repetition, ResourceBlock};
use isopod_infra_language::Result;
use isopod_infra_model::{Action, Address, Key, Mode, ModulePath, ObjectId, PlanMode};
use isopod_infra_values::Value;

use crate::graph::Item;
use crate::instances::{assemble, assemble_sparse};
use crate::walk::{Job, Phase, Walk};
use crate::{lock, targets};

impl Walk<'_> {
    /// Sets the value of a block in each module instance that some of the jobs are in.
    pub(crate) fn set_block_values(&self, node: usize, jobs: &[Job]) -> Option<()> {
        let Item::Resource(block) = self.graph.nodes[node].item else { return Some(()) };
        // Validation has one job for any number of instances.
        if self.phase == Phase::Validate && !matches!(block.repetition, Repetition::Single) {
            return Some(());
        }

        for jobs in jobs.chunk_by(|a, b| Arc::ptr_eq(&a.module, &b.module)) {
            let module = &jobs[0].module;
            let value =
                self.attempt(|| Ok(self.block_value(node, block, &module.path, jobs)?))?;
            module.set(node, value);
        }
        Some(())
    }

    /// Returns the value of a block in one module instance.
    ///
    /// Where `-target` or `-exclude` leave instances alone, it shows the objects that exist and not
    /// those that are declared, as OpenTofu's `GetResource` does.
    pub(crate) fn block_value(
        &self,
        node: usize,
        block: &ResourceBlock,
        module: &ModulePath,
        jobs: &[Job],
    ) -> Result<Value> {
        let may_be_partial = match self.phase {
            Phase::Plan => !self.whole[node],
            Phase::Apply => targets::is_narrowed(self.options),
            Phase::Validate | Phase::Inspect => false,
        };
        let is_stored = block.resource.mode != Mode::Ephemeral;
        if !may_be_partial || !is_stored || self.options.mode != PlanMode::Normal {
            let results =
                jobs.iter().filter_map(|job| Some((&job.instance.key, job.result.get()?.clone())));
            return Ok(assemble(&block.repetition, results));
        }

        let mut instances = self.remaining_instances(module, block)?;
        if self.phase == Phase::Plan {
            let planned = jobs.iter().filter(|job| self.is_targeted(&job.address(block)));
            let result = |job: &Job| Some((job.instance.key.clone(), job.result.get()?.clone()));
            instances.extend(planned.filter_map(result));
        }
        Ok(assemble_sparse(&block.repetition, instances))
    }

    /// Returns the value of a block that the walk leaves out, from the instances that are stored.
    pub(crate) fn stored_block_value(
        &self,
        module: &ModulePath,
        block: &ResourceBlock,
    ) -> Result<Value> {
        Ok(assemble_sparse(&block.repetition, self.remaining_instances(module, block)?))
    }

    /// Returns the value that the state holds for an instance, or unknown.
    pub(crate) fn stored_value(&self, address: &Address) -> Result<Value> {
        let Some(object) = self.stored(&address.clone().into()) else { return Ok(Value::UNKNOWN) };
        let provider = self.context.providers.unconfigured(&object.provider.source)?;
        let schema = provider.resource_schema(address.resource.mode, &address.resource.kind);
        schema.map_or(Ok(Value::UNKNOWN), |schema| object.value(&schema))
    }

    /// Tells whether the state has a current object that the plan neither deletes nor forgets.
    pub(crate) fn remains(&self, id: &ObjectId) -> bool {
        let is_removed = match self.phase {
            Phase::Plan => self.is_orphan(id),
            _ => lock(&self.changes)
                .get(id)
                .is_some_and(|change| matches!(change.action, Action::Delete | Action::Forget)),
        };
        !is_removed && id.deposed.is_none() && self.stored(id).is_some()
    }

    /// Returns the stored instances of a block that the plan does not delete.
    fn remaining_instances(
        &self,
        module: &ModulePath,
        block: &ResourceBlock,
    ) -> Result<BTreeMap<Key, Value>> {
        let resource = block.resource.clone();
        let first = Address { module: module.clone(), resource, key: Key::None };
        let mut ids: Vec<ObjectId> =
            lock(&self.state).instances(&first).map(|(id, _)| id.clone()).collect();

        ids.retain(|id| self.remains(id));
        ids.into_iter()
            .map(|id| Ok((id.address.key.clone(), self.stored_value(&id.address)?)))
            .collect()
    }
}
