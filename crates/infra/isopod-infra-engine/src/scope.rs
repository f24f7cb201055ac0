//! Module instances with the values computed so far, and the scope that reads them.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};

use isopod_infra_config::{Repetition, ResourceBlock};
use isopod_infra_language::{Cache, CallError, Result, Scope, Traversal, get_attribute};
use isopod_infra_model::{Address, Mode, ModulePath};
use isopod_infra_values::{Value, convert};

use crate::graph::{Graph, Item, Node, Referent, instance_key};
use crate::instances::{Instance, assemble};
use crate::lock;
use crate::walk::{Phase, Walk};

/// One instance of a module.
pub(crate) struct ModuleInstance {
    pub module: usize,
    pub path: ModulePath,
    pub parent: Weak<ModuleInstance>,
    pub instance: Instance,
    first_node: usize,
    values: Vec<OnceLock<Value>>,
    calls: Mutex<HashMap<usize, Call>>,
    splats: Cache,
}

/// The instances of a module call. Its value is rebuilt only when a further output is done, so
/// that many references to it cost no more than one.
struct Call {
    instances: Vec<Arc<ModuleInstance>>,
    cached: Option<(usize, Value)>,
}

impl ModuleInstance {
    pub(crate) fn new(
        graph: &Graph<'_>,
        module: usize,
        path: ModulePath,
        parent: Weak<Self>,
        instance: Instance,
    ) -> Arc<Self> {
        let nodes = graph.modules[module].nodes.clone();
        Arc::new(Self {
            module,
            path,
            parent,
            instance,
            first_node: nodes.start,
            values: nodes.map(|_| OnceLock::new()).collect(),
            calls: Mutex::default(),
            splats: Cache::default(),
        })
    }

    pub(crate) fn set(&self, node: usize, value: Value) {
        // A node's first value is final.
        self.values[node - self.first_node].set(value).ok();
    }

    /// Returns the value of a node, which is unknown if the walk has not computed it.
    pub(crate) fn get(&self, node: usize) -> Value {
        self.values[node - self.first_node].get().cloned().unwrap_or(Value::UNKNOWN)
    }

    pub(crate) fn set_children(&self, module: usize, instances: Vec<Arc<Self>>) {
        lock(&self.calls).insert(module, Call { instances, cached: None });
    }

    fn call_value(&self, walk: &Walk<'_>, child: usize, outputs_done: &AtomicUsize) -> Value {
        let module = &walk.graph.modules[child];
        let mut calls = lock(&self.calls);
        let (Some(call), Some((_, block))) = (calls.get_mut(&child), module.parent) else {
            return Value::UNKNOWN;
        };
        if walk.phase == Phase::Validate && !matches!(block.repetition, Repetition::Single) {
            return Value::UNKNOWN;
        }
        let done = outputs_done.load(Ordering::Acquire);
        if let Some((_, value)) = call.cached.as_ref().filter(|(seen, _)| *seen == done) {
            return value.clone();
        }
        let outputs =
            |instance: &Self| {
                Value::object(
                    module.config.module.outputs.keys().map(|name| {
                        (name.clone(), instance.get(module.names[&["output", "", name]]))
                    }),
                )
            };
        let value = assemble(
            &block.repetition,
            call.instances.iter().map(|instance| (&instance.instance.key, outputs(instance))),
        );
        call.cached.insert((done, value)).1.clone()
    }
}

/// The names of one module instance.
pub(crate) struct ModuleScope<'a>(pub &'a Walk<'a>, pub &'a ModuleInstance);

impl ModuleScope<'_> {
    /// Returns the value of a reference to a node, and the number of its steps that this has used.
    ///
    /// An apply lets a reference by a constant key wait only for the writes to that instance, so its
    /// block may have no value yet. The state then has the answer.
    fn node_value(
        &self,
        node: usize,
        reference: &Traversal,
        steps: usize,
    ) -> Result<(Value, usize)> {
        let Self(walk, module) = self;
        if walk.phase == Phase::Validate {
            self.check_instance_attribute(node, reference, steps)?;
        }
        let (Some(block), Some(key)) =
            (self.unfinished_block(node), instance_key(reference, steps))
        else {
            return Ok((module.get(node), steps));
        };

        let address =
            Address { module: module.path.clone(), resource: block.resource.clone(), key };
        if walk.remains(&address.clone().into()) {
            return Ok((walk.stored_value(&address)?, steps + 1));
        }
        // Only other instances of the module have this key. The index must fail, for `try` and `can`.
        Ok((walk.stored_block_value(&module.path, block)?, steps))
    }

    /// Checks the attribute in `TYPE.NAME[KEY].ATTRIBUTE`. Validation knows no instances, but their schema.
    fn check_instance_attribute(
        &self,
        node: usize,
        reference: &Traversal,
        steps: usize,
    ) -> Result<()> {
        let Self(walk, _) = self;
        let Node { item: Item::Resource(block), provider: Some(provider), .. } =
            &walk.graph.nodes[node]
        else {
            return Ok(());
        };
        let is_repeated = matches!(block.repetition, Repetition::Count(_) | Repetition::ForEach(_));
        let has_key = is_repeated && instance_key(reference, steps).is_some();
        let Some(name) = reference.name(steps + 1).filter(|_| has_key) else { return Ok(()) };

        let provider = walk.context.providers.unconfigured(&provider.address.source)?;
        let schema = provider.resource_schema(block.resource.mode, &block.resource.kind);
        let instance = schema.map_or(Value::UNKNOWN, |schema| Value::unknown(schema.ty.clone()));
        get_attribute(&instance, name).map(drop).map_err(|error| error.at(&reference.span))
    }

    /// Returns the block of a node whose objects are stored, if the apply has not given it a value.
    fn unfinished_block(&self, node: usize) -> Option<&ResourceBlock> {
        let Self(walk, module) = self;
        let Item::Resource(block) = walk.graph.nodes[node].item else { return None };
        let is_unfinished = walk.phase == Phase::Apply
            && block.resource.mode != Mode::Ephemeral
            && module.values[node - module.first_node].get().is_none()
            && !walk.deferred[node].load(Ordering::Relaxed);
        is_unfinished.then_some(block)
    }
}

impl Scope for ModuleScope<'_> {
    fn resolve(&self, traversal: &Traversal) -> Result<(Value, usize)> {
        let Self(walk, instance) = self;
        let invalid = |summary: &str, detail: &str| Err(traversal.span.error(summary, detail));
        match walk.graph.resolve(instance.module, traversal)? {
            Referent::Node(node, steps) => self.node_value(node, traversal, steps),
            Referent::Module(child) => {
                Ok((instance.call_value(walk, child, &walk.outputs_done[child]), 1))
            }
            Referent::Contextual => match (
                &*traversal.root,
                walk.graph.modules[instance.module]
                    .config
                    .module
                    .constant(traversal, walk.context.workspace),
            ) {
                (_, Some(value)) => Ok((value, 1)),
                ("terraform" | "tofu", _) if traversal.name(0) == Some("applying") => Ok((
                    Value::Bool(walk.phase == Phase::Apply)
                        .marked(isopod_infra_values::Marks::EPHEMERAL),
                    1,
                )),
                ("count", _) => invalid(
                    "Reference to \"count\" in non-counted context",
                    "The \"count\" object can only be used in \"module\", \"resource\", and \
                     \"data\" blocks, and only when the \"count\" argument is set.",
                ),
                ("each", _) => invalid(
                    "Reference to \"each\" in context without for_each",
                    "The \"each\" object can be used only in \"module\" or \"resource\" blocks, \
                     and only when the \"for_each\" argument is set.",
                ),
                ("self", _) => invalid(
                    "Invalid \"self\" reference",
                    "The \"self\" object is not available in this context. This object can be \
                     used only in resource provisioner, connection, and postcondition blocks.",
                ),
                (root, _) => invalid(
                    &format!("Invalid \"{root}\" attribute"),
                    "The valid references are path.module, path.root, path.cwd and \
                     terraform.workspace.",
                ),
            },
        }
    }

    fn cache(&self, _: &str) -> Option<&Cache> {
        Some(&self.1.splats)
    }

    fn call(&self, name: &str, arguments: Vec<Value>) -> Result<Value, CallError> {
        let Self(walk, instance) = self;
        let Some(qualified) = name.strip_prefix("provider::") else {
            return walk.functions.call(name, arguments);
        };
        let parts: Vec<&str> = qualified.split("::").collect();
        let local = parts[0];
        let name = parts[parts.len() - 1];
        let requirement = walk.graph.modules[instance.module]
            .config
            .module
            .required_providers
            .get(local)
            .ok_or_else(|| {
                CallError::Unknown(format!(
                    " Add \"{local}\" to required_providers in this module."
                ))
            })?;
        let provider = walk
            .context
            .providers
            .unconfigured(&requirement.source)
            .map_err(|error| CallError::Failed(error.to_string()))?;
        let function = provider
            .schema()
            .functions
            .get(name)
            .ok_or_else(|| CallError::Unknown(String::new()))?;
        let required = function.parameters.len() - usize::from(function.variadic);
        if arguments.len() < required {
            return Err(CallError::TooFew(function.parameters[arguments.len()].0.clone()));
        }
        if arguments.len() > required && !function.variadic {
            return Err(CallError::TooMany(required));
        }
        let parameter = |index: usize| {
            function
                .parameters
                .get(index)
                .or(function.parameters.last())
                .cloned()
                .unwrap_or((String::new(), isopod_infra_values::Type::Dynamic))
        };
        let all = Value::tuple(arguments);
        let converted = all.children().enumerate().map(|(index, value)| {
            convert(&value.deep_unmarked(), &parameter(index).1)
                .map_err(|error| CallError::Argument(index, parameter(index).0, error.to_string()))
        });
        let converted = converted.collect::<Result<Vec<_>, _>>()?;
        let result = if all.is_wholly_known() {
            provider.call(name, &converted)
        } else {
            Ok(Value::unknown(function.returns.clone()))
        };
        Ok(result
            .map_err(|(index, why)| match index {
                Some(index) => CallError::Argument(index, parameter(index).0, why),
                None => CallError::Failed(why),
            })?
            .marked(all.deep_marks()))
    }
}
