//! Validates and plans the instances that the configuration declares.

use std::sync::Arc;

use isopod_infra_config::{Repetition, ResourceBlock};
use isopod_infra_language::{
    Bindings, Diagnostic, Expr, ExprKind, Scope, evaluate, evaluate_as, get_attribute,
};
use isopod_infra_model::{
    Action, Address, Change, Diagnostics, ImportKey, Key, Mode, Object, ObjectId, PlanMode, Reason,
    Snapshot,
};
use isopod_infra_values::{Marks, Step, Type, Value, format_path};

use crate::ephemeral::OpenResource;
use crate::graph::{Item, Referent};
use crate::proposed::proposed;
use crate::providers::Handle;
use crate::scope::ModuleScope;
use crate::walk::{Job, Walk};
use crate::{Event, Operation, lock};

impl Walk<'_> {
    /// Validates an instance's arguments and conditions. Its value is unknown.
    pub(crate) fn validate_instance(
        &self,
        node: usize,
        job: &Job,
        block: &ResourceBlock,
    ) -> Result<Value, Diagnostics> {
        let outer = ModuleScope(self, &job.module);
        let handle = self.handle_for(node, job, &block.resource)?;
        let scope = Bindings(&outer, &job.instance.binding);
        let config = self.configuration(block, &handle, &scope)?;
        self.validate_config(block, &handle, &job.address(block), &config)?;

        self.warn_of_ignored_map_attributes(block, &config);
        // Each entry of `ignore_changes` must start with an attribute of the schema.
        for name in block.ignore_changes.iter().filter_map(|path| path.first()?.name()) {
            get_attribute(&Value::unknown(handle.schema.ty.clone()), name)?;
        }

        let value = Value::unknown(handle.schema.ty.clone());
        self.validate_provisioners(block, &scope, &value)?;
        self.preconditions(node, job, block, &scope)?;
        let is_ephemeral = block.resource.mode == Mode::Ephemeral;
        let marks = if is_ephemeral { Marks::EPHEMERAL } else { Marks::NONE };
        self.postconditions(node, job, block, &scope, value.marked(marks))
    }

    /// Warns of `ignore_changes = [tags.Name]`, which OpenTofu accepts although it has no effect.
    fn warn_of_ignored_map_attributes(&self, block: &ResourceBlock, config: &Value) {
        for path in &block.ignore_changes {
            let Some((Step::Attribute(key), parent)) = path.split_last() else { continue };
            let is_map = config.at(parent).is_some_and(|value| matches!(value.ty(), Type::Map(_)));
            // `at` stops at an unknown value, whose type is not that of the parts inside it.
            let owner = parent.split_last().and_then(|(_, owner)| config.at(owner));
            if !is_map || !owner.is_some_and(Value::is_known) {
                continue;
            }

            let map = format_path(parent);
            let map = map.trim_start_matches('.');
            let detail = format!(
                "{map} is a map, so {map}.{key} names nothing and changes to that key are applied. \
                 Write {map}[\"{key}\"]."
            );
            self.report(
                block.span.error("Ineffective ignore_changes entry", detail).into_warning(),
            );
        }
    }

    /// Checks an instance's preconditions.
    pub(crate) fn preconditions(
        &self,
        node: usize,
        job: &Job,
        block: &ResourceBlock,
        scope: &dyn Scope,
    ) -> Result<(), Diagnostics> {
        self.check(
            node,
            &|| job.address(block).to_string(),
            &block.preconditions,
            "Resource precondition failed",
            scope,
        )
    }

    /// Checks the postconditions against `value` and passes it on.
    pub(crate) fn postconditions(
        &self,
        node: usize,
        job: &Job,
        block: &ResourceBlock,
        scope: &dyn Scope,
        value: Value,
    ) -> Result<Value, Diagnostics> {
        self.check(
            node,
            &|| job.address(block).to_string(),
            &block.postconditions,
            "Resource postcondition failed",
            &Bindings(scope, &[("self", value.clone())]),
        )
        .map(|()| value)
    }

    /// Returns an object of the walk's current state.
    pub(crate) fn stored(&self, id: &ObjectId) -> Option<Arc<Object>> {
        lock(&self.state).objects.get(id).cloned()
    }

    pub(crate) fn is_targeted(&self, address: &Address) -> bool {
        crate::targets::is_targeted(self.options, address)
    }

    /// Plans one instance, and returns its planned value.
    pub(crate) fn plan_instance(
        &self,
        node: usize,
        job: &Job,
        block: &ResourceBlock,
    ) -> Result<Value, Diagnostics> {
        let address = job.address(block);
        lock(&self.visited).insert(address.clone());

        // An instance that the plan leaves out keeps its stored value.
        let unread = self.options.mode == PlanMode::Destroy
            && !self.refreshes_before_destroy
            && block.resource.mode == Mode::Data;
        if unread || (!self.whole[node] && !self.is_targeted(&address)) {
            return Ok(self.stored_value(&address)?);
        }

        self.warn_of_deprecated(node, &job.module, &job.instance);
        let outer = ModuleScope(self, &job.module);
        let handle = self.handle_for(node, job, &block.resource)?;
        let scope = Bindings(&outer, &job.instance.binding);
        self.preconditions(node, job, block, &scope)?;

        let value = match block.resource.mode {
            Mode::Managed => self.plan_managed(node, job, block, &handle, &scope)?,
            _ => self.plan_read(node, block, &handle, address, &scope)?,
        };
        self.postconditions(node, job, block, &scope, value)
    }

    /// Refreshes or imports a managed resource's instance, and records its planned change.
    fn plan_managed(
        &self,
        node: usize,
        job: &Job,
        block: &ResourceBlock,
        handle: &Handle,
        scope: &dyn Scope,
    ) -> Result<Value, Diagnostics> {
        let id = ObjectId::from(job.address(block));

        // An `import` block has no effect on an object that is already in the state.
        let import = lock(&self.imports)
            .get(&id.address)
            .map(|(key, _)| key.clone())
            .filter(|_| self.options.mode != PlanMode::Destroy && self.stored(&id).is_none());
        let mut prior = match &import {
            Some(key) => self.import_object(&id, key, handle)?,
            None => self.refresh(&id, handle)?,
        };
        let stored = self.stored(&id);
        self.update_lifecycle(node, block, &id, true);

        // A destroy plan and a refresh-only plan propose no change here.
        if self.options.mode != PlanMode::Normal {
            return Ok(if prior.value.is_null() {
                Value::unknown(handle.schema.ty.clone())
            } else {
                prior.value
            });
        }

        let before = prior.value.clone();
        let tainted = stored.is_some_and(|object| object.tainted);
        if tainted {
            // Its replacement is planned as a creation.
            prior = Value::Null(handle.schema.ty.clone()).into();
        }

        let is_triggered = self.is_triggered(job, block, scope, !before.is_null())?;
        let triggered = is_triggered.then_some(Reason::ReplaceByTriggers);
        let requested =
            self.options.replace.contains(&id.address).then_some(Reason::ReplaceByRequest);
        let forced = triggered.or(requested);

        let config = self.configuration(block, handle, scope)?;
        self.warn_of_ignored_map_attributes(block, &config);
        let diff = self.diff(block, handle, &id.address, &prior, &config, forced)?;

        // Decide on the action, and on the reason to show for it.
        let replace = if !block.destroy {
            Action::ForgetThenCreate
        } else if self.create_before_destroy[node] {
            Action::CreateThenDelete
        } else {
            Action::DeleteThenCreate
        };
        let action = if tainted || diff.action.is_replace() { replace } else { diff.action };
        let reason = triggered.or(tainted.then_some(Reason::ReplaceBecauseTainted)).or(diff.reason);
        let previous_address = self.moves.previous.get(&id.address).cloned();
        let after = diff.planned.value;

        if action == Action::NoOp {
            self.update_lifecycle(node, block, &id, false);
        } else {
            self.note_change(node, &id.address);
        }

        let change = Change {
            reason,
            previous_address,
            import,
            replace_paths: diff.replace_paths,
            ..Change::new(id.clone(), handle.address.clone(), action, before, after.clone())
        };
        lock(&self.changes).insert(id.clone(), change);

        if action.is_replace() {
            check_prevent_destroy(block, &id, scope)?;
        }
        if action.creates() {
            self.plan_provisioners(block, scope, &after)?;
        }
        Ok(after)
    }

    /// Records a block's `create_before_destroy`, `destroy` and dependencies with its object.
    ///
    /// An object that may change keeps its old dependencies too, because it uses them until then.
    /// As in OpenTofu, it gains the new ones only if it is refreshed.
    fn update_lifecycle(
        &self,
        node: usize,
        block: &ResourceBlock,
        id: &ObjectId,
        may_change: bool,
    ) {
        // The names of all dependencies take quadratic space, and a new object needs none yet.
        if self.stored(id).is_none() {
            return;
        }
        let configured = self.dependencies_to_record(node);
        let is_refreshed = !self.options.skip_refresh || self.options.mode != PlanMode::Normal;

        let mut state = lock(&self.state);
        let Some(object) = state.objects.get_mut(id).map(Arc::make_mut) else { return };
        object.create_before_destroy = self.create_before_destroy[node];
        object.skip_destroy = !block.destroy;
        if !may_change || object.dependencies == configured {
            object.dependencies = configured;
        } else if is_refreshed {
            drop(state);
            self.add_dependencies(id, configured.iter());
        }
    }

    /// Returns the dependencies of a block's objects. To depend on a whole module is also to depend
    /// on the stored blocks that it no longer declares.
    pub(crate) fn dependencies_to_record(&self, node: usize) -> Arc<Vec<String>> {
        let declared = self.graph.recorded_dependencies(node);
        if self.removed_by_node.is_empty() {
            return declared.clone();
        }

        let ancestors = self.graph.ancestors(node).iter();
        let mut names: Vec<String> =
            ancestors.filter_map(|end| self.removed_by_node.get(end)).flatten().cloned().collect();
        if names.is_empty() {
            return declared.clone();
        }
        names.extend(declared.iter().cloned());
        names.sort();
        Arc::new(names)
    }

    /// Notes that the plan changes an instance, for the data sources that depend on the node.
    pub(crate) fn note_change(&self, node: usize, address: &Address) {
        lock(&self.changing).entry(node).or_default().insert(address.module.clone());
    }

    /// Returns whether a data source must wait for the apply, because that may change its result.
    fn has_pending_dependency(&self, node: usize, address: &Address) -> bool {
        let blockers = self.graph.read_blockers(node);
        let changing = lock(&self.changing);
        blockers.iter().any(|other| {
            // Within its own module, a block can depend only on the same instance of the module.
            let same_module = self.graph.nodes[*other].module == self.graph.nodes[node].module;
            changing
                .get(other)
                .is_some_and(|modules| !same_module || modules.contains(&address.module))
        })
    }

    /// Upgrades and reads a stored object, records any drift, and updates the state.
    pub(crate) fn refresh(&self, id: &ObjectId, handle: &Handle) -> Result<Snapshot, Diagnostics> {
        let kind = &id.address.resource.kind;
        let schema = &handle.schema;
        let Some(stored) = self.stored(id) else {
            return Ok(Value::Null(schema.ty.clone()).into());
        };

        // Convert the stored object to the current schema. A `moved` block may have changed its
        // type.
        let previous_address = self.moves.previous.get(&id.address).cloned();
        let upgraded = match previous_address
            .as_ref()
            .map(|address| &address.resource.kind)
            .filter(|old| *old != kind)
        {
            Some(old) => handle.provider.move_from(kind, old, &stored),
            None if stored.schema_version > schema.version => Err(Diagnostic::error(
                "Resource instance managed by newer provider version",
                format!(
                    "The current state of {id} was created by a newer provider version than is \
                     currently selected. Upgrade the provider to work with this state."
                ),
            ))
            .into(),
            None => handle.provider.upgrade(kind, &stored),
        };
        let mut upgraded = self.accept(upgraded, id, None)?.object;
        if upgraded.private.is_empty() {
            upgraded.private.clone_from(&stored.private);
        }

        let mut current = upgraded.clone();
        if !self.options.skip_refresh {
            (self.context.progress)(
                id,
                Event::Started(
                    Operation::Refresh,
                    &schema.mark_sensitive(
                        &upgraded.value.mark_paths(&stored.sensitive, Marks::SENSITIVE),
                    ),
                ),
            );
            current = self.accept(handle.provider.read(kind, &upgraded), id, None)?.object;
        }

        let marked = |value: &Value| {
            if value.is_null() {
                value.clone()
            } else {
                schema.mark_sensitive(&value.mark_paths(&stored.sensitive, Marks::SENSITIVE))
            }
        };
        let before = marked(&upgraded.value);
        let exists = !current.value.is_null();
        current.value = marked(&current.value);
        if !self.options.skip_refresh {
            (self.context.progress)(id, Event::Finished(Operation::Refresh, Some(&current.value)));
        }

        // Report any change that was made outside the configuration.
        let drift = if !exists {
            Action::Delete
        } else if before == current.value {
            Action::NoOp
        } else {
            Action::Update
        };
        if id.deposed.is_none()
            && (drift != Action::NoOp
                || (previous_address.is_some() && self.options.mode == PlanMode::RefreshOnly))
        {
            lock(&self.drift).push(Change {
                previous_address,
                ..Change::new(
                    id.clone(),
                    handle.address.clone(),
                    drift,
                    before,
                    current.value.clone(),
                )
            });
        }

        // The provider knows nothing of the lifecycle's fields, so they carry over.
        let fresh = Object::new(handle.address.clone(), schema, &current);
        let object = Object {
            dependencies: stored.dependencies.clone(),
            create_before_destroy: stored.create_before_destroy,
            skip_destroy: stored.skip_destroy,
            tainted: stored.tainted,
            other: stored.other.clone(),
            ..fresh
        };
        lock(&self.state).set(id.clone(), exists.then(|| Arc::new(object)));
        lock(&self.refreshed).insert(id.clone(), current.value.clone());
        Ok(current)
    }

    /// Imports an existing object into the state, and reads it.
    fn import_object(
        &self,
        id: &ObjectId,
        key: &ImportKey,
        handle: &Handle,
    ) -> Result<Snapshot, Diagnostics> {
        let kind = &id.address.resource.kind;
        (self.context.progress)(
            id,
            Event::Started(Operation::Import, &Value::object([("id", key.to_string().into())])),
        );
        let reply = match key {
            ImportKey::Id(import_id) => handle.provider.import(kind, import_id),
            ImportKey::Identity(identity) => handle.provider.import_by_identity(kind, identity),
        };
        let imported = self.accept(reply, id, None)?.object;

        (self.context.progress)(
            id,
            Event::Started(Operation::Refresh, &handle.schema.mark_sensitive(&imported.value)),
        );
        let mut current = if imported.value.is_null() {
            imported
        } else {
            self.accept(handle.provider.read(kind, &imported), id, None)?.object
        };

        if current.value.is_null() {
            return Err(Diagnostic::error(
                "Cannot import non-existent remote object",
                format!(
                    "While attempting to import an existing object to {id}, the provider detected \
                     that no object exists with the given id."
                ),
            )
            .into());
        }

        current.value = handle.schema.mark_sensitive(&current.value);
        lock(&self.state).set(
            id.clone(),
            Some(Arc::new(Object::new(handle.address.clone(), &handle.schema, &current))),
        );
        Ok(current)
    }

    /// Returns whether anything in `replace_triggered_by` is planned to change.
    fn is_triggered(
        &self,
        job: &Job,
        block: &ResourceBlock,
        scope: &dyn Scope,
        has_object: bool,
    ) -> Result<bool, Diagnostics> {
        for expr in &block.replace_triggered_by {
            let invalid = || {
                expr.span.error(
                    "Invalid replace_triggered_by expression",
                    "Only references to managed resources, their instances and their attributes \
                     are allowed here.",
                )
            };

            // Split the reference into a resource, an instance key and an attribute path.
            let root = *expr.references().first().ok_or_else(invalid)?;
            let Referent::Node(node, used) = self.graph.resolve(job.module.module, root)? else {
                return Err(invalid().into());
            };
            let Item::Resource(other) = self.graph.nodes[node].item else {
                return Err(invalid().into());
            };

            let keys = keys_of(expr, scope)?.ok_or_else(invalid)?;
            let repeated =
                matches!(other.repetition, Repetition::Count(_) | Repetition::ForEach(_));
            let (key, path) = match &keys[used..] {
                [key, rest @ ..] if repeated => (key.clone(), rest),
                rest => (Key::None, rest),
            };
            let path: Vec<Step> = path
                .iter()
                .map(|key| match key {
                    Key::Name(name) => Step::Attribute(name.clone()),
                    Key::Index(index) => Step::Index(*index as usize),
                    Key::None => Step::Index(0),
                })
                .collect();

            // Without a key, a change to any instance of the resource counts.
            let first = ObjectId::from(Address {
                module: job.module.path.clone(),
                resource: other.resource.clone(),
                key: key.clone(),
            });

            let changes = lock(&self.changes);
            let related = changes.range(&first..).take_while(|(id, _)| {
                id.address.module == first.address.module
                    && id.address.resource == other.resource
                    && (key.is_none() || id.address.key == key)
            });
            let differs = |change: &Change| {
                let before = change.before.at(&path).unwrap_or(&Value::NULL);
                let after = change.after.at(&path).unwrap_or(&Value::NULL);
                path.is_empty() || before.equals(after) != Some(true)
            };
            for (_, change) in related {
                // A misspelt attribute would never change.
                if let Some(Step::Attribute(name)) = path.first() {
                    let object = Value::unknown(change.after.ty());
                    get_attribute(&object, name).map_err(|error| error.at(&expr.span))?;
                }
                let is_trigger = match change.action {
                    // Two blocks that are both new need no explanation in the plan.
                    Action::Create => has_object && change.after.at(&path).is_some(),
                    action => (action == Action::Update || action.creates()) && differs(change),
                };
                if is_trigger {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Reads a data source or opens an ephemeral resource now if it can, and else plans to.
    pub(crate) fn plan_read(
        &self,
        node: usize,
        block: &ResourceBlock,
        handle: &Handle,
        address: Address,
        scope: &dyn Scope,
    ) -> Result<Value, Diagnostics> {
        let config = self.configuration(block, handle, scope)?;
        let id = ObjectId::from(address);
        if block.resource.mode == Mode::Ephemeral && self.options.mode == PlanMode::Normal {
            // The plan lists it, without its values.
            let change = Change::new(
                id.clone(),
                handle.address.clone(),
                Action::NoOp,
                Value::NULL,
                Value::NULL,
            );
            lock(&self.changes).insert(id.clone(), change);
        }

        let reason = if !config.is_wholly_known() {
            Reason::ReadBecauseConfigUnknown
        } else if self.has_pending_dependency(node, &id.address) {
            Reason::ReadBecauseDependencyPending
        } else {
            let value = self.read(node, block, handle, &id, &config)?;
            if !block.in_check || self.options.mode != PlanMode::Normal {
                return Ok(value);
            }

            // A data source in a `check` block is read again during the apply.
            let change = Change::new(
                id.clone(),
                handle.address.clone(),
                Action::Read,
                Value::NULL,
                value.clone(),
            );
            lock(&self.changes)
                .insert(id, Change { reason: Some(Reason::ReadBecauseCheckNested), ..change });
            return Ok(value);
        };

        let schema = &handle.schema;
        let planned = proposed(schema, &Value::UNKNOWN, &config.deep_unmarked());
        let value = schema.mark_sensitive(
            &planned.mark_paths(&config.marked_paths(Marks::SENSITIVE), Marks::SENSITIVE),
        );
        if block.resource.mode == Mode::Ephemeral {
            return Ok(value.marked(Marks::EPHEMERAL));
        }
        if self.options.mode != PlanMode::Normal {
            return Ok(self.stored_value(&id.address)?);
        }

        self.note_change(node, &id.address);
        lock(&self.state).set(id.clone(), None);
        lock(&self.changes).insert(
            id.clone(),
            Change {
                reason: Some(reason),
                previous_address: self.moves.previous.get(&id.address).cloned(),
                ..Change::new(id, handle.address.clone(), Action::Read, Value::NULL, value.clone())
            },
        );
        Ok(value)
    }

    /// Reads a data source or opens an ephemeral resource.
    pub(crate) fn read(
        &self,
        node: usize,
        block: &ResourceBlock,
        handle: &Handle,
        id: &ObjectId,
        config: &Value,
    ) -> Result<Value, Diagnostics> {
        let mode = block.resource.mode;
        let schema = &handle.schema;
        let operation = if mode == Mode::Data { Operation::Read } else { Operation::Open };

        self.validate_config(block, handle, &id.address, config)?;
        (self.context.progress)(id, Event::Started(operation, &Value::NULL));
        let (reply, renew_at) = match mode {
            Mode::Ephemeral => {
                handle.provider.open_ephemeral(&block.resource.kind, &config.deep_unmarked())
            }
            _ => (handle.provider.open(mode, &block.resource.kind, &config.deep_unmarked()), None),
        };
        let reply = self.accept(reply, id, Some((&block.span, &block.body)));
        let Snapshot { value, private } = reply
            .inspect_err(|_| (self.context.progress)(id, Event::Finished(operation, None)))?
            .object;

        let mut value = schema.mark_sensitive(
            &value
                .unknown_as_null()
                .mark_paths(&config.marked_paths(Marks::SENSITIVE), Marks::SENSITIVE),
        );

        if mode == Mode::Data {
            let object = Object {
                dependencies: if block.in_check {
                    self.graph.recorded_dependencies(node).clone()
                } else {
                    Arc::default()
                },
                ..Object::new(handle.address.clone(), schema, &value.clone().into())
            };
            lock(&self.state).set(id.clone(), Some(Arc::new(object)));
        } else {
            // It stays open until its last user has finished.
            lock(&self.open).push(OpenResource::new(
                id.clone(),
                handle.provider.clone(),
                private,
                renew_at,
            ));
            value = value.marked(Marks::EPHEMERAL);
        }

        (self.context.progress)(id, Event::Finished(operation, Some(&value)));
        Ok(value)
    }
}

/// Lists the attribute names and indexes after the root of a reference, evaluating the indexes.
fn keys_of(expr: &Expr, scope: &dyn Scope) -> Result<Option<Vec<Key>>, Diagnostic> {
    let (source, key) = match &*expr.kind {
        ExprKind::Traversal(traversal) => {
            return Ok(traversal.steps.iter().map(|step| Key::from_value(&step.key)).collect());
        }
        ExprKind::Attribute(source, name, _) => (source, Some(Key::Name(name.clone()))),
        ExprKind::Index(source, key, _) => (source, Key::from_value(&evaluate(key, scope)?)),
        _ => return Ok(None),
    };
    Ok(keys_of(source, scope)?.zip(key).map(|(keys, key)| [keys, vec![key]].concat()))
}

/// Refuses to destroy an object unless `prevent_destroy` is absent or false.
pub(crate) fn check_prevent_destroy(
    block: &ResourceBlock,
    id: &ObjectId,
    scope: &dyn Scope,
) -> Result<(), Diagnostic> {
    let Some(expr) = &block.prevent_destroy else { return Ok(()) };
    let is_protected = evaluate_as(expr, &Type::Bool, "Invalid value for prevent_destroy", scope)?;
    if is_protected.as_bool() == Some(false) {
        return Ok(());
    }

    Err(block.span.error(
        "Instance cannot be destroyed",
        format!(
            "Resource {id} has lifecycle.prevent_destroy set, but the plan calls for this \
             resource to be destroyed. To avoid this error and continue with the plan, either \
             disable lifecycle.prevent_destroy or reduce the scope of the plan using the -target \
             flag."
        ),
    ))
}
