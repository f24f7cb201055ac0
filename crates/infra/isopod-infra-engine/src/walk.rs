//! One pass over the graph. Variables, locals, outputs and modules are the same in every phase;
//! resources go on to `plan` or `apply`.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed, Ordering::Release};
use std::sync::{Arc, Mutex, OnceLock, Weak};

use isopod_infra_config::{Import, Output, Repetition, ResourceBlock, Variable};
use isopod_infra_functions::Functions;
use isopod_infra_language::{Bindings, Diagnostic, Span, evaluate};
use isopod_infra_model::{
    Address, Change, Diagnostics, ImportKey, Key, ModulePath, ObjectId, PlanOptions,
    ProviderAddress, State, Target,
};
use isopod_infra_values::{Marks, Name, Type, Value, convert};

use crate::checks::Checks;
use crate::ephemeral::{EphemeralUsers, OpenResource};
use crate::graph::{Graph, Item};
use crate::instances::{Instance, expand, expand_import};
use crate::moves::Moves;
use crate::providers::ProviderSlot;
use crate::schedule::{self, Work};
use crate::scope::{ModuleInstance, ModuleScope};
use crate::{Context, Journal, lock};

/// The purpose of a walk.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Phase {
    /// Each block is evaluated once, with all inputs unknown.
    Validate,
    Plan,
    Apply,
    /// Resources have the values that the state holds, and no provider is configured.
    Inspect,
}

/// The state of one walk, which its worker threads share. A `usize` is an index into the graph.
pub(crate) struct Walk<'a> {
    pub context: Context<'a>,
    pub graph: &'a Graph<'a>,
    pub phase: Phase,
    pub options: &'a PlanOptions,
    pub functions: Functions,
    /// The nodes to visit; the others succeed without a value.
    pub selected: Vec<bool>,
    /// The resources whose instances are all planned, whatever `-target` says of their keys.
    pub whole: Vec<bool>,
    /// The instances of each module, once it has been expanded.
    pub instances: Vec<OnceLock<Vec<Arc<ModuleInstance>>>>,
    /// The number of each module's output nodes that have finished.
    pub outputs_done: Vec<AtomicUsize>,
    /// The nodes that wait for a later round.
    pub deferred: Vec<AtomicBool>,
    /// The nodes with planned changes, each with the module instances that these are in.
    pub changing: Mutex<HashMap<usize, HashSet<ModulePath>>>,
    /// The stored objects by the node after which it is known whether they will be deleted.
    pub stored_by_node: HashMap<usize, Vec<ObjectId>>,
    /// The stored blocks that are no longer declared, by the node that ends their module.
    pub removed_by_node: HashMap<usize, BTreeSet<String>>,
    /// The deposed objects, and those of undeclared blocks, that `-target` or `-exclude` spare.
    pub spared: HashSet<ObjectId>,
    /// The resources that are not visited, and take their values from the state.
    pub from_state: HashSet<usize>,
    /// The blocks whose objects are planned with `create_before_destroy`.
    pub create_before_destroy: Vec<bool>,
    /// The instances whose objects an apply stores with `create_before_destroy`.
    pub creates_first: HashSet<Address>,
    /// A destroy plan first reads the objects and data sources, as a normal plan does.
    pub refreshes_before_destroy: bool,
    pub providers: Mutex<HashMap<ProviderAddress, Arc<ProviderSlot>>>,
    pub state: Mutex<State>,
    pub changes: Mutex<BTreeMap<ObjectId, Change>>,
    /// The changes that were made outside the configuration.
    pub drift: Mutex<Vec<Change>>,
    /// The root module's outputs.
    pub outputs: Mutex<BTreeMap<Name, Value>>,
    /// The ID to import for an address, and the `import` block that gives it.
    pub imports: Mutex<HashMap<Address, (ImportKey, Span)>>,
    /// The value of each object after its refresh.
    pub refreshed: Mutex<HashMap<ObjectId, Value>>,
    /// The instances that the configuration declares, as far as they have been planned.
    pub visited: Mutex<HashSet<Address>>,
    pub checks: Mutex<Checks>,
    /// The ephemeral resources that have not been closed yet.
    pub open: Mutex<Vec<OpenResource>>,
    pub ephemeral_users: EphemeralUsers,
    pub diagnostics: Mutex<Diagnostics>,
    pub moves: Moves,
    pub journal: Option<&'a dyn Journal>,
    /// Set when the journal fails: nothing may be changed that cannot be recorded.
    pub halted: AtomicBool,
}

/// One resource instance to be validated, planned or applied.
#[derive(Clone)]
pub(crate) struct Job {
    pub module: Arc<ModuleInstance>,
    pub instance: Instance,
    pub result: OnceLock<Value>,
}

impl Job {
    pub(crate) fn address(&self, block: &ResourceBlock) -> Address {
        Address {
            module: self.module.path.clone(),
            resource: block.resource.clone(),
            key: self.instance.key.clone(),
        }
    }
}

impl<'a> Walk<'a> {
    /// Prepares a walk that visits every node.
    pub(crate) fn new(
        context: Context<'a>,
        graph: &'a Graph<'a>,
        phase: Phase,
        options: &'a PlanOptions,
        state: State,
    ) -> Self {
        let plan_timestamp = Some(options.timestamp.clone()).filter(|time| !time.is_empty());
        Self {
            context,
            graph,
            phase,
            options,
            functions: Functions {
                planning: matches!(phase, Phase::Validate | Phase::Plan),
                plan_timestamp,
                ..Functions::default()
            },
            selected: vec![true; graph.nodes.len()],
            whole: vec![true; graph.nodes.len()],
            instances: graph.modules.iter().map(|_| OnceLock::new()).collect(),
            outputs_done: graph.modules.iter().map(|_| 0.into()).collect(),
            deferred: graph.nodes.iter().map(|_| AtomicBool::new(false)).collect(),
            changing: Mutex::default(),
            stored_by_node: HashMap::new(),
            removed_by_node: HashMap::new(),
            spared: HashSet::new(),
            from_state: HashSet::new(),
            create_before_destroy: Vec::new(),
            creates_first: HashSet::new(),
            refreshes_before_destroy: !options.skip_refresh && !state.objects.is_empty(),
            state: state.into(),
            providers: Mutex::default(),
            changes: Mutex::default(),
            drift: Mutex::default(),
            outputs: Mutex::default(),
            imports: Mutex::default(),
            refreshed: Mutex::default(),
            visited: Mutex::default(),
            checks: Mutex::default(),
            open: Mutex::default(),
            ephemeral_users: EphemeralUsers::new(graph),
            diagnostics: Mutex::default(),
            moves: Moves::default(),
            journal: None,
            halted: false.into(),
        }
    }

    /// Visits the nodes in dependency order, in parallel.
    pub(crate) fn run_graph(&self) {
        schedule::run(&self.graph.dependencies, self.context.parallelism, self);
    }

    pub(crate) fn report(&self, diagnostic: Diagnostic) {
        lock(&self.diagnostics).push(diagnostic);
    }

    /// Keeps the errors of a step and returns its value if there were none.
    pub(crate) fn attempt<T>(&self, step: impl FnOnce() -> Result<T, Diagnostics>) -> Option<T> {
        if self.context.interrupted.load(Relaxed) || self.halted.load(Relaxed) {
            return None;
        }
        step().map_err(|errors| lock(&self.diagnostics).extend(errors)).ok()
    }

    /// Returns whether the walk was interrupted or has reported an error.
    pub(crate) fn failed(&self) -> bool {
        self.context.interrupted.load(Relaxed)
            || lock(&self.diagnostics).iter().any(|diagnostic| !diagnostic.is_warning)
    }

    /// Closes ephemeral resources and returns the diagnostics in source order, without repeats.
    pub(crate) fn close(&self) -> Diagnostics {
        self.close_ephemeral(|_| true);

        let mut diagnostics = std::mem::take(&mut *lock(&self.diagnostics));
        if matches!(self.phase, Phase::Validate | Phase::Plan) {
            diagnostics.extend(self.graph.warnings.iter().cloned());
        }
        if self.context.interrupted.load(Relaxed) {
            diagnostics.push(Diagnostic::error(
                "Operation interrupted",
                "The operations that had begun were finished; no further ones were started.",
            ));
        }

        // Warnings come first.
        diagnostics.sort_by_cached_key(|diagnostic| {
            let span = diagnostic.span.as_ref();
            let position = span.map(|span| (span.file().to_owned(), span.range().start));
            (!diagnostic.is_warning, position, diagnostic.address.clone())
        });
        diagnostics.dedup_by(|a, b| {
            a.span.as_ref().map(Span::range) == b.span.as_ref().map(Span::range)
                && (&a.summary, &a.detail, &a.address, &a.values)
                    == (&b.summary, &b.detail, &b.address, &b.values)
        });
        diagnostics
    }

    pub(crate) fn instances_of(&self, module: usize) -> &[Arc<ModuleInstance>] {
        self.instances[module].get().map_or(&[], Vec::as_slice)
    }

    /// Expands a block. Instances that are unknown defer the node, and validation has one for all.
    fn expand(
        &self,
        node: usize,
        repetition: &Repetition,
        module: &ModuleInstance,
    ) -> Result<Option<Vec<Instance>>, Diagnostics> {
        let instances = expand(repetition, &ModuleScope(self, module))?;
        if self.phase == Phase::Validate {
            return Ok(Some(vec![Instance::placeholder(repetition)]));
        }
        self.deferred[node].fetch_or(instances.is_none(), Relaxed);
        Ok(instances)
    }

    /// Creates a module's instances, within each instance of its parent.
    fn expand_module(&self, node: usize, index: usize) -> Result<(), Diagnostics> {
        let mut all = Vec::new();
        // A module is expanded only once, so neither `set` below finds its cell filled.
        let Some((parent, call)) = self.graph.modules[index].parent else {
            self.instances[0]
                .set(vec![ModuleInstance::new(
                    self.graph,
                    0,
                    ModulePath::default(),
                    Weak::new(),
                    Instance::single(),
                )])
                .ok();
            return Ok(());
        };

        for parent in self.instances_of(parent) {
            let Some(instances) = self.expand(node, &call.repetition, parent)? else { continue };
            let child = |instance: Instance| {
                ModuleInstance::new(
                    self.graph,
                    index,
                    parent.path.child(&call.name, instance.key.clone()),
                    Arc::downgrade(parent),
                    instance,
                )
            };
            let children: Vec<_> = instances.into_iter().map(child).collect();
            all.extend(children.iter().cloned());
            parent.set_children(index, children);
        }

        self.instances[index].set(all).ok();
        Ok(())
    }

    /// Evaluates, converts and validates an input variable in one instance of its module.
    fn variable(
        &self,
        node: usize,
        module: &ModuleInstance,
        variable: &Variable,
    ) -> Result<(), Diagnostics> {
        let name = &variable.name;
        let ty = variable.ty.as_ref().unwrap_or(&Type::Dynamic);

        // A child module gets the value from its call, and the root module from the options.
        let argument =
            self.graph.modules[module.module].parent.and_then(|(_, call)| call.arguments.get(name));
        let given = match (module.parent.upgrade(), argument) {
            (Some(parent), Some(expr)) => Some(evaluate(
                expr,
                &Bindings(&ModuleScope(self, &parent), &module.instance.binding),
            )?),
            (Some(_), None) => None,
            (None, _) if self.phase == Phase::Validate => Some(Value::UNKNOWN),
            (None, _) => self.options.variables.get(name).cloned(),
        };

        let span = argument.map_or(&variable.span, |expr| &expr.span);
        let invalid = |why: &str| {
            span.error(
                "Invalid value for input variable",
                format!(
                    "The given value is not suitable for {}var.{name} declared at {}: {why}.",
                    module.path.prefix(),
                    variable.span
                ),
            )
        };

        if let Some(message) = variable.deprecated.as_ref().filter(|_| {
            self.phase == Phase::Plan && given.as_ref().is_some_and(|value| !value.is_null())
        }) {
            self.report(
                Diagnostic::warning(
                    "Variable marked as deprecated by the module author",
                    format!(
                        "Variable \"{name}\" is marked as deprecated with the following \
                         message:\n{message}"
                    ),
                )
                .at(span),
            );
        }

        // With `nullable = false`, a null argument selects the default.
        let value = given
            .filter(|value| variable.nullable || !value.is_null())
            .or_else(|| variable.default.clone())
            .or((self.phase == Phase::Inspect).then_some(Value::UNKNOWN));

        let value = value.ok_or_else(|| invalid("required variable may not be set to null"))?;
        let value = convert(&value, ty).map_err(|error| {
            invalid(&if variable.sensitive { error.message } else { error.to_string() })
        })?;

        if !variable.ephemeral && argument.is_some() && value.deep_marks().has(Marks::EPHEMERAL) {
            return Err(invalid(
                "it is ephemeral, and the variable does not have ephemeral = true",
            )
            .into());
        }

        // Validation sees the variable as unknown. Modules rely on this: a block with `count = 0`
        // may be invalid for the values that disable it.
        let marks = declared_marks(variable.sensitive, variable.ephemeral);
        let is_hidden = self.phase == Phase::Validate;
        let visible = if is_hidden { Value::unknown(ty.concrete()) } else { value.clone() };
        module.set(node, visible.marked(marks));

        // The variable's own conditions do see a constant argument.
        let mut own = Vec::new();
        if is_hidden && !variable.validations.is_empty() {
            let names = self.graph.modules[module.module].names.iter();
            let variables = names.filter(|(key, _)| key[0] == "var").map(|(key, other)| {
                (
                    key[2],
                    if *other == node { value.clone().marked(marks) } else { module.get(*other) },
                )
            });
            own.push(("var", Value::object(variables)));
        }
        self.check(
            node,
            &|| format!("{}var.{name}", module.path.prefix()),
            &variable.validations,
            "Invalid value for variable",
            &Bindings(&ModuleScope(self, module), &own),
        )
    }

    /// Evaluates an output in one instance of its module.
    fn output(
        &self,
        node: usize,
        module: &ModuleInstance,
        output: &Output,
    ) -> Result<(), Diagnostics> {
        let scope = ModuleScope(self, module);
        let is_root = module.module == 0;

        self.check(
            node,
            &|| format!("{}output.{}", module.path.prefix(), output.name),
            &output.preconditions,
            "Module output value precondition failed",
            &scope,
        )?;

        let value = evaluate(&output.value, &scope)?;
        if is_root {
            crate::diff::check_depth(&value, &output.span)?;
        }

        // The root's outputs are stored and printed, so they must not leak a marked value.
        let marks = value.deep_marks();
        if (is_root && output.ephemeral) || (marks.has(Marks::EPHEMERAL) && !output.ephemeral) {
            return Err(output
                .span
                .error(
                    "Output does not allow ephemeral value",
                    "Only an output of a child module that has ephemeral = true can hold an \
                     ephemeral value.",
                )
                .into());
        }
        if is_root && marks.has(Marks::SENSITIVE) && !output.sensitive {
            return Err(output
                .span
                .error(
                    "Output refers to sensitive values",
                    "To reduce the risk of accidentally exporting sensitive data that was \
                     intended to be only internal, any root module output containing sensitive \
                     data must be explicitly marked as sensitive.\n\nIf you do intend to export \
                     this data, annotate the output value as sensitive by adding the following \
                     argument:\n    sensitive = true",
                )
                .into());
        }

        let value = if is_root { value.deep_unmarked() } else { value }
            .marked(declared_marks(output.sensitive, output.ephemeral));
        if is_root {
            lock(&self.outputs).insert(output.name.clone(), value.clone());
        }
        module.set(node, if self.phase == Phase::Validate { Value::UNKNOWN } else { value });
        Ok(())
    }

    /// Evaluates an `import` block, and records the key for each address that it names.
    fn import(&self, module: &ModuleInstance, import: &Import) -> Result<(), Diagnostics> {
        let outer = ModuleScope(self, module);
        for instance in expand_import(import.repetition.expr(), &outer)? {
            let scope = Bindings(&outer, &instance.binding);

            let mut parts = Vec::new();
            for (name, key) in &import.to {
                let key = key
                    .as_ref()
                    .map(|expr| {
                        Key::from_value(&evaluate(expr, &scope)?).ok_or_else(|| {
                            expr.span.error(
                                "Invalid import address",
                                "An instance key must be a string or number that is known during \
                                 the plan.",
                            )
                        })
                    })
                    .transpose()?;
                parts.push((name.clone(), key.unwrap_or_default()));
            }

            let address = Target::from_parts(&parts)
                .and_then(|target| target.address())
                .ok_or_else(|| {
                    import.span.error(
                        "Invalid import address",
                        "The address must name a resource instance.",
                    )
                })?;

            let key = import.by.evaluate(&scope)?;
            if lock(&self.imports).insert(address.clone(), (key, import.span.clone())).is_some() {
                return Err(import
                    .span
                    .error(
                        format!("Duplicate import configuration for \"{address}\""),
                        "A resource instance can be imported only once.",
                    )
                    .into());
            }
        }
        Ok(())
    }

    /// Starts a node in some instances of its module.
    pub(crate) fn start_in<'m>(
        &self,
        node: usize,
        mut modules: impl Iterator<Item = &'m Arc<ModuleInstance>>,
    ) -> Option<Vec<Job>> {
        let item = &self.graph.nodes[node].item;
        let is_resource = matches!(item, Item::Resource(_));
        let mut jobs = Vec::new();

        if let Item::Resource(block) = item
            && self.from_state.contains(&node)
            && !self.deferred[node].load(Relaxed)
        {
            for module in modules {
                let value = self.attempt(|| Ok(self.stored_block_value(&module.path, block)?))?;
                module.set(node, value);
            }
            return Some(jobs);
        }

        let inherited =
            self.graph.dependencies[node].iter().any(|other| self.deferred[*other].load(Relaxed));
        let deferred = self.deferred[node].fetch_or(inherited, Relaxed) || inherited;
        if !self.selected[node] || (is_resource && deferred) {
            return Some(jobs);
        }

        let visited = self.attempt(|| match item {
            Item::Expand => self.expand_module(node, self.graph.nodes[node].module),
            _ => modules.try_for_each(|module| self.visit(node, module, &mut jobs)),
        });
        if is_resource && self.deferred[node].load(Relaxed) {
            jobs.clear();
        }
        visited.map(|()| jobs)
    }

    /// Takes the results of a node's jobs, and returns whether all succeeded.
    pub(crate) fn conclude(&self, node: usize, jobs: &[Job]) -> bool {
        if jobs.iter().any(|job| job.result.get().is_none()) {
            return false;
        }

        // Deletions are planned after the walk, but data sources have to know of them now.
        for id in self.stored_by_node.get(&node).into_iter().flatten() {
            if id.deposed.is_none() && self.is_orphan(id) {
                self.note_change(node, &id.address);
            }
        }

        if matches!(self.graph.nodes[node].item, Item::Output(_)) {
            self.outputs_done[self.graph.nodes[node].module].fetch_add(1, Release);
        }
        self.set_block_values(node, jobs).is_some()
    }

    /// Evaluates a node in one instance of its module. A resource adds a job for each of its
    /// instances.
    fn visit(
        &self,
        node: usize,
        module: &Arc<ModuleInstance>,
        jobs: &mut Vec<Job>,
    ) -> Result<(), Diagnostics> {
        let scope = ModuleScope(self, module);
        if self.graph.mode(node).is_none() {
            self.warn_of_deprecated(node, module, &Instance::single());
        }

        match &self.graph.nodes[node].item {
            Item::Variable(variable) => self.variable(node, module, variable)?,
            Item::Local(_, expr) => module.set(node, evaluate(expr, &scope)?),
            Item::Output(output) => self.output(node, module, output)?,
            Item::Provider(address, block) => self.prepare_provider(module, address, *block)?,
            Item::Import(import) if self.phase == Phase::Plan => self.import(module, import)?,
            Item::Check(check) => self.check(
                node,
                &|| format!("{}check.{}", module.path.prefix(), check.name),
                &check.assertions,
                "Check block assertion failed",
                &scope,
            )?,
            Item::Resource(block) => {
                let instances = self.expand(node, &block.repetition, module)?;
                if instances.as_ref().is_some_and(Vec::is_empty) {
                    module.set(node, self.block_value(node, block, &module.path, &[])?);
                }
                jobs.extend(instances.into_iter().flatten().map(|instance| Job {
                    module: module.clone(),
                    instance,
                    result: OnceLock::new(),
                }));
            }
            Item::Import(_) | Item::Expand | Item::Close => {}
        }
        Ok(())
    }
}

/// Returns the marks that a variable's or an output's declaration gives its value.
fn declared_marks(sensitive: bool, ephemeral: bool) -> Marks {
    (if sensitive { Marks::SENSITIVE } else { Marks::NONE })
        | if ephemeral { Marks::EPHEMERAL } else { Marks::NONE }
}

impl Work for Walk<'_> {
    type Job = Job;

    fn start(&self, node: usize) -> Option<Vec<Job>> {
        self.start_in(node, self.instances_of(self.graph.nodes[node].module).iter())
    }

    fn run(&self, node: usize, job: &Job) {
        let Item::Resource(block) = self.graph.nodes[node].item else { return };
        let value = self.attempt(|| {
            let result = match self.phase {
                Phase::Validate => self.validate_instance(node, job, block),
                Phase::Plan => self.plan_instance(node, job, block),
                Phase::Apply => self.apply_instance(node, job, block),
                Phase::Inspect => self.stored_value(&job.address(block)).map_err(Into::into),
            };

            let placed =
                |errors: Diagnostics| errors.into_iter().map(|error| error.at(&block.span));
            match result {
                // A failure inside a `check` block is only a warning.
                Err(errors) if block.in_check && self.phase != Phase::Validate => {
                    placed(errors).for_each(|error| self.report(error.into_warning()));
                    Ok(Value::UNKNOWN)
                }
                other => other.map_err(|errors| placed(errors).collect()),
            }
        });

        if let Some(value) = value {
            // Each job runs once, so its cell is empty.
            job.result.set(value).ok();
        }
    }

    fn finish(&self, node: usize, jobs: &[Job]) -> bool {
        let has_succeeded = self.conclude(node, jobs);
        if has_succeeded {
            self.close_unused_after(node);
        }
        has_succeeded
    }
}
