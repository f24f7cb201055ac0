//! Carries out the changes to single objects, and records their results.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use isopod_infra_config::{Provisioner, ResourceBlock};
use isopod_infra_language::{Bindings, Diagnostic, Scope};
use isopod_infra_model::{
    Action, Change, ChangeRequest, Diagnostics, Mode, ModulePath, Object, ObjectId, Snapshot,
    random_uuid,
};
use isopod_infra_values::{Marks, Step, Value, format_path};

use crate::graph::Item;
use crate::instances::Instance;
use crate::proposed::inconsistency;
use crate::providers::Handle;
use crate::scope::{ModuleInstance, ModuleScope};
use crate::walk::{Job, Walk};
use crate::{Event, Operation, lock};

impl Walk<'_> {
    /// Applies the planned change of one instance, and returns its value. Deletions are separate
    /// steps: see [`Walk::delete`].
    pub(crate) fn apply_instance(
        &self,
        node: usize,
        job: &Job,
        block: &ResourceBlock,
    ) -> Result<Value, Diagnostics> {
        let id = ObjectId::from(job.address(block));
        let outer = ModuleScope(self, &job.module);
        let scope = Bindings(&outer, &job.instance.binding);

        let change = lock(&self.changes)
            .get(&id)
            .filter(|change| !matches!(change.action, Action::Delete | Action::Forget))
            .filter(|_| block.resource.mode != Mode::Ephemeral)
            .cloned();
        if change.is_none() && block.resource.mode == Mode::Managed {
            return Ok(self.stored_value(&id.address)?);
        }

        self.preconditions(node, job, block, &scope)?;
        let value = match change {
            None if block.resource.mode == Mode::Data => self.stored_value(&id.address)?,
            Some(change) if change.action == Action::NoOp => change.after,
            change => {
                let handle = self.handle_for(node, job, &block.resource)?;
                let config = self.configuration(block, &handle, &scope)?;
                match change.filter(|change| change.action != Action::Read) {
                    _ if !config.is_wholly_known() && block.resource.mode == Mode::Ephemeral => {
                        Value::UNKNOWN.marked(Marks::EPHEMERAL)
                    }
                    _ if !config.is_wholly_known() => {
                        return Err(Diagnostic::error(
                            "Configuration contains unknown value",
                            format!(
                                "The arguments of {id} depend on something that this plan does \
                                 not create."
                            ),
                        )
                        .into());
                    }
                    None => self.read(node, block, &handle, &id, &config)?,
                    Some(change) => {
                        self.create_or_update(node, block, &handle, &change, &config, &scope)?
                    }
                }
            }
        };

        self.postconditions(node, job, block, &scope, value)
    }

    /// Plans again now that all is known, and makes the change.
    fn create_or_update(
        &self,
        node: usize,
        block: &ResourceBlock,
        handle: &Handle,
        change: &Change,
        config: &Value,
        scope: &dyn Scope,
    ) -> Result<Value, Diagnostics> {
        let id = &change.id;
        let schema = &handle.schema;
        let creating = change.action != Action::Update;
        let old = self.stored(id);

        // A replacement starts from nothing, like any other creation.
        let prior = match old.as_ref().filter(|_| !creating) {
            Some(old) => Snapshot { value: change.before.clone(), private: old.private.clone() },
            None => Value::Null(schema.ty.clone()).into(),
        };

        let diff = self.diff(block, handle, &id.address, &prior, config, None)?;
        let before = prior.value.deep_unmarked();
        let planned = diff.planned.value.deep_unmarked();

        // The final plan may fill in unknown values, but must not contradict the approved plan.
        // Providers on the legacy SDK are excused from the comparison of values.
        let inconsistent = |summary, path: &[_]| inconsistent(summary, id, handle, path);
        let replaced = diff.action.is_replace().then(|| diff.replace_paths.concat());
        if let Some(path) = replaced.or_else(|| {
            inconsistency(&change.after.deep_unmarked(), &planned).filter(|_| !diff.legacy)
        }) {
            return Err(inconsistent("Provider produced inconsistent final plan", &path).into());
        }

        // The unknown arguments have turned out to be the old ones, so the object stays as it is.
        if diff.action == Action::NoOp {
            return Ok(prior.value);
        }

        let operation = if creating { Operation::Create } else { Operation::Update };
        self.begin(id, operation, handle, &prior.value)?;
        // If only the sensitivity changes, the provider has nothing to do.
        let mut reply = if planned == before {
            isopod_infra_model::Reply {
                object: Snapshot { value: planned.clone(), private: prior.private },
                ..Value::NULL.into()
            }
        } else {
            handle.provider.apply(ChangeRequest {
                kind: &block.resource.kind,
                prior: &before,
                next: &planned,
                config: &diff.config,
                private: &diff.planned.private,
            })
        };

        let result = std::mem::replace(&mut reply.object, Value::NULL.into());
        let uncertain = reply.uncertain;
        let legacy = reply.legacy;
        let mut outcome = self.accept(reply, id, Some((&block.span, &block.body))).map(drop);

        // Check the result against the plan. The object is recorded even if this fails, because it
        // may exist.
        let value = schema.without_write_only(&result.value.unknown_as_null());
        if outcome.is_ok()
            && let Some(path) =
                inconsistency(&planned, &value).filter(|_| !legacy || value.is_null())
        {
            outcome = Err(
                inconsistent("Provider produced inconsistent result after apply", &path).into()
            );
        }
        if outcome.is_ok() && !result.value.is_wholly_known() {
            outcome = Err(Diagnostic::error(
                "Provider returned invalid result object after apply",
                format!(
                    "{} left values of {id} unknown. They are stored as null. This is a bug in \
                     the provider.",
                    handle.address
                ),
            )
            .into());
        }

        // Only a creation runs provisioners.
        let provisioners: Vec<&Provisioner> = block
            .provisioners
            .iter()
            .filter(|provisioner| creating && !provisioner.on_destroy)
            .collect();

        let value = if value.is_null() {
            value
        } else {
            value.mark_paths(&diff.planned.value.marked_paths(Marks::SENSITIVE), Marks::SENSITIVE)
        };
        let value = schema.mark_sensitive(&value);
        let object = |tainted| {
            Some(Arc::new(Object {
                dependencies: self.dependencies_to_record(node),
                create_before_destroy: self.creates_first.contains(&id.address),
                skip_destroy: !block.destroy,
                tainted,
                other: old
                    .as_ref()
                    .filter(|_| !creating)
                    .map(|old| old.other.clone())
                    .unwrap_or_default(),
                ..Object::new(
                    handle.address.clone(),
                    schema,
                    &Snapshot { value: value.clone(), private: result.private.clone() },
                )
            }))
        };

        if !value.is_null() {
            // The object counts as tainted until its provisioners have run.
            let mut records = vec![(
                id.clone(),
                object(creating && (outcome.is_err() || !provisioners.is_empty())),
            )];
            // With `create_before_destroy`, the old object is still there.
            if creating && old.is_some() {
                records.push((self.depose(id), old.clone()));
            }
            self.record(records, handle)?;
        } else if !uncertain {
            // No object came of it, so the state keeps what it had.
            self.record(vec![(id.clone(), old.clone())], handle)?;
        }

        if outcome.is_ok() && !provisioners.is_empty() {
            outcome = self
                .provision(id, &provisioners, scope, &value)
                .and_then(|()| self.record(vec![(id.clone(), object(false))], handle));
        }

        (self.context.progress)(id, Event::Finished(operation, outcome.is_ok().then_some(&value)));
        outcome.map(|()| value)
    }

    /// Gives the object being replaced a deposed key, and notes it for its deletion.
    fn depose(&self, id: &ObjectId) -> ObjectId {
        let deposed = ObjectId { deposed: Some(random_uuid()[..8].into()), ..id.clone() };
        lock(&self.changes).entry(id.clone()).and_modify(|change| change.id = deposed.clone());
        deposed
    }

    /// Runs an object's destroy-time provisioners and deletes it, or only forgets it.
    pub(crate) fn delete(&self, planned_id: &ObjectId) -> Result<(), Diagnostics> {
        let Some(change) = lock(&self.changes).get(planned_id).cloned() else { return Ok(()) };
        let id = &change.id;
        // With `create_before_destroy`, the old object must stay unless a new one has deposed it.
        let replacement_missing = change.action == Action::CreateThenDelete && id.deposed.is_none();
        let Some(stored) = self.stored(id).filter(|_| !replacement_missing) else { return Ok(()) };
        if change.action.forgets() || id.address.resource.mode == Mode::Data {
            return self.store(vec![(id.clone(), None)], false);
        }

        let handle = self.handle(change.provider.clone(), &id.address)?;
        self.begin(id, Operation::Delete, &handle, &change.before)?;

        // The provisioners come from the resource's block, or else from a `removed` block. Tainted
        // and deposed objects run none.
        let node = self
            .graph
            .resources
            .get(&id.address.without_keys())
            .map(|node| &self.graph.nodes[*node]);
        let block = node.and_then(|node| match node.item {
            Item::Resource(block) => Some(block),
            _ => None,
        });
        let removed = self.removed_blocks(&id.address).first().copied();
        let declared = block
            .map(|block| &block.provisioners)
            .or(removed.map(|(_, removed)| &removed.provisioners));
        let provisioners: Vec<_> = declared
            .into_iter()
            .flatten()
            .filter(|provisioner| provisioner.on_destroy && !stored.tainted && id.deposed.is_none())
            .collect();

        let mut outcome = Ok(());
        if !provisioners.is_empty() {
            // `path.module` is the object's own module, or else that of its `removed` block.
            let steps = &id.address.module.0;
            let declaring = ModulePath(steps[..removed.map_or(0, |(depth, _)| depth)].to_vec());
            let module = self.graph.module_at(&id.address.module);
            let module = module.or_else(|| self.graph.module_at(&declaring));
            let module = ModuleInstance::new(
                self.graph,
                module.map_or(0, |module| self.graph.nodes[module.expansion()].module),
                id.address.module.clone(),
                std::sync::Weak::new(),
                Instance::single(),
            );
            outcome = self.provision(
                id,
                &provisioners,
                &Bindings(
                    &ModuleScope(self, &module),
                    &Instance::new(id.address.key.clone(), Value::UNKNOWN).binding,
                ),
                &change.before,
            );
        }

        let mut uncertain = false;
        let outcome = outcome.and_then(|()| {
            let null = Value::Null(handle.schema.ty.clone());
            let private =
                if change.action == Action::Delete { &change.private } else { &stored.private };
            let reply = handle.provider.apply(ChangeRequest {
                kind: &id.address.resource.kind,
                prior: &change.before.deep_unmarked(),
                next: &null,
                config: &null,
                private,
            });
            uncertain = reply.uncertain;
            self.accept(reply, id, None).map(drop)
        });

        // An object whose deletion failed stays in the state.
        if !uncertain {
            self.record(vec![(id.clone(), outcome.is_err().then_some(stored))], &handle)?;
        }

        (self.context.progress)(
            id,
            Event::Finished(Operation::Delete, outcome.is_ok().then_some(&Value::NULL)),
        );
        outcome
    }

    /// Runs provisioners in order, with `self` bound to `value`.
    fn provision(
        &self,
        id: &ObjectId,
        provisioners: &[&Provisioner],
        outer: &dyn Scope,
        value: &Value,
    ) -> Result<(), Diagnostics> {
        let names = [("self", value.clone())];
        for provisioner in provisioners {
            let kind = &*provisioner.kind;
            let (config, connection) =
                self.decode_provisioner(provisioner, &Bindings(outer, &names))?;

            // A command's output could repeat a sensitive argument.
            let shown = if self.context.shows_sensitive { Marks::SENSITIVE } else { Marks::NONE };
            let hidden = config.deep_marks().without(shown) != Marks::NONE;
            (self.context.progress)(id, Event::Provisioning(kind));
            if hidden {
                (self.context.progress)(
                    id,
                    Event::Output(kind, "(output suppressed due to sensitive value in config)"),
                );
            }

            let output = |line: &str| {
                if !hidden {
                    (self.context.progress)(id, Event::Output(kind, line));
                }
            };

            if let Err(why) = self.context.provisioners.run(
                kind,
                &config.deep_unmarked(),
                &connection.deep_unmarked(),
                &output,
            ) && (!provisioner.continue_on_failure
                // `on_failure` excuses a command that fails, not one that was cut short.
                || self.context.interrupted.load(Relaxed))
            {
                let detail = if hidden {
                    "The details are hidden because the provisioner's arguments are sensitive."
                        .into()
                } else {
                    why
                };
                return Err(provisioner
                    .span
                    .error(format!("{kind} provisioner error"), detail)
                    .with_address(id)
                    .into());
            }
        }
        Ok(())
    }

    /// Journals and announces an operation, before the provider is called.
    fn begin(
        &self,
        id: &ObjectId,
        operation: Operation,
        handle: &Handle,
        prior: &Value,
    ) -> Result<(), Diagnostics> {
        if let Some(journal) = self.journal {
            journal
                .begin(id, operation, handle.provider.has_side_effects())
                .inspect_err(|_| self.halted.store(true, Relaxed))?;
        }
        (self.context.progress)(id, Event::Started(operation, prior));
        Ok(())
    }

    /// Stores the results of an operation, durably if its provider has side effects.
    fn record(
        &self,
        objects: Vec<(ObjectId, Option<Arc<Object>>)>,
        handle: &Handle,
    ) -> Result<(), Diagnostics> {
        self.store(objects, handle.provider.has_side_effects())
    }

    /// Writes objects to the journal and the state. `None` removes an object.
    fn store(
        &self,
        objects: Vec<(ObjectId, Option<Arc<Object>>)>,
        sync: bool,
    ) -> Result<(), Diagnostics> {
        let recorded = self
            .journal
            .map_or(Ok(()), |journal| journal.record(&objects, sync))
            .inspect_err(|_| self.halted.store(true, Relaxed));

        // The state in memory gets the objects even if the journal has failed.
        let mut state = lock(&self.state);
        objects.into_iter().for_each(|(id, object)| state.set(id, object));
        Ok(recorded?)
    }
}

/// Returns the error for a value at `path` that contradicts the plan.
fn inconsistent(summary: &str, id: &ObjectId, handle: &Handle, path: &[Step]) -> Diagnostic {
    let provider = &handle.address;
    let path = format_path(path);
    Diagnostic::error(
        summary,
        format!(
            "For {id}, {provider} produced a value for {path} that differs from the planned one. \
             This is a bug in the provider, or a function such as file() returned another result \
             than during the plan."
        ),
    )
}
