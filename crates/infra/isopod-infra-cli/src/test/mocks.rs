//! `mock_provider` in tests: the real provider's schemas, with made-up values and no effects.

use std::collections::HashMap;
use std::sync::Arc;

use isopod_base::Digest;
use isopod_infra_config::{Config, Module};
use isopod_infra_language::{Diagnostic, Expr, ExprKind, Result};
use isopod_infra_model::{
    Address, ChangeRequest, Diagnostics, Key, Mode, Object, Provider, ProviderAddress,
    ProviderSchema, ProviderSource, Providers, Reply, Schema, Snapshot, Target,
};
use isopod_infra_values::{Name, Type, Value, convert};

/// The `defaults` of each mocked resource type.
pub(super) type Defaults = HashMap<(Mode, Name), Value>;

/// `override_resource` and `override_data` blocks: targets with their values.
pub(super) type Overrides = Vec<(Target, Value)>;

/// The mocks of a run, by provider and alias. They also replace such blocks in called modules.
pub(super) type Mocks = HashMap<(ProviderSource, Option<Name>), MockProvider>;

/// The contents of a `mock_provider` block.
#[derive(Clone)]
pub(super) struct MockProvider {
    pub defaults: Defaults,
    /// These count only for resources that use this mock.
    pub overrides: Overrides,
}

pub(super) struct Mocked<'a> {
    pub overrides: Overrides,
    pub real: &'a dyn Providers,
    pub mocks: Mocks,
}

/// The provider of one resource instance.
struct Mock {
    real: Arc<dyn Provider>,
    /// The values of computed attributes, or null.
    values: Value,
    /// The instance's address. Values are made up from it, so that a plan and its apply agree.
    seed: String,
}

impl Providers for Mocked<'_> {
    fn unconfigured(&self, source: &ProviderSource) -> Result<Arc<dyn Provider>> {
        self.real.unconfigured(source)
    }

    fn stand_in_for(
        &self,
        provider: &ProviderAddress,
        instance: &Address,
    ) -> Option<Arc<dyn Provider>> {
        // A test file names only the type, whose source may be known to a called module alone.
        let by_type = || {
            let mut mocks = self.mocks.iter().filter(|((_, alias), _)| *alias == provider.alias);
            let found =
                mocks.find(|((source, _), _)| source.parts()[2] == provider.source.parts()[2]);
            found.map(|(_, mock)| mock)
        };
        let mock =
            self.mocks.get(&(provider.source.clone(), provider.alias.clone())).or_else(by_type);
        // The other instances of an overridden block are made up too, so that a mistyped key
        // creates no real object.
        if mock.is_none() && of_block(&self.overrides, instance).next().is_none() {
            return None;
        }

        let kind = (instance.resource.mode, instance.resource.kind.clone());
        let of_mock = || best_match(&mock?.overrides, instance).or(mock?.defaults.get(&kind));
        let values = best_match(&self.overrides, instance).or_else(of_mock);
        let values = values.cloned().unwrap_or(Value::NULL);
        let real = self.real.unconfigured(&provider.source).ok()?;
        Some(Arc::new(Mock { real, values, seed: instance.to_string() }))
    }

    fn start(&self, source: &ProviderSource) -> Result<Arc<dyn Provider>> {
        self.real.start(source)
    }
}

/// Returns the overrides of any instances of the block that an instance belongs to.
fn of_block<'a>(
    overrides: &'a Overrides,
    instance: &Address,
) -> impl Iterator<Item = &'a (Target, Value)> + use<'a> {
    let block = instance.without_keys();
    overrides.iter().filter(move |(target, _)| target.without_keys().contains(&block))
}

/// Returns an instance's values. A key beats a wildcard, from the outermost module on, and the last
/// of equal targets wins.
fn best_match<'a>(overrides: &'a Overrides, instance: &Address) -> Option<&'a Value> {
    fn keys(target: &Target) -> impl Iterator<Item = &Key> {
        let of_modules = target.module.0.iter().map(|(_, key)| key);
        of_modules.chain(target.resource.iter().map(|(_, key)| key))
    }

    let matching = of_block(overrides, instance).filter(|(target, _)| {
        let own = instance.module.0.iter().map(|(_, key)| key).chain([&instance.key]);
        keys(target).zip(own).all(|(wanted, own)| wanted.is_none() || wanted == own)
    });
    let best =
        matching.max_by_key(|(target, _)| Vec::from_iter(keys(target).map(|key| !key.is_none())));
    best.map(|(_, values)| values)
}

impl Mock {
    /// Gives each computed attribute that has no value the test's, or a made-up one.
    fn fill(&self, mode: Mode, kind: &str, value: &Value) -> Reply {
        let Some(schema) = self.resource_schema(mode, kind) else { return value.clone().into() };
        let checked = check_values(&schema, &self.values);
        checked.map(|()| compose(&schema, value, &self.values, &self.seed)).into()
    }
}

/// Refuses values that could not take effect, so that no assertion passes or fails by accident.
fn check_values(schema: &Schema, values: &Value) -> Result<()> {
    for (name, value) in values.attributes().into_iter().flatten() {
        if let Some(block) = schema.blocks.get(name) {
            check_values(&block.schema, value)?;
            continue;
        }

        let problem = match schema.attributes.get(name) {
            None => "The resource type has no such attribute.".into(),
            Some(attribute) if !attribute.computed => "Only computed attributes can be set.".into(),
            Some(attribute) => match convert(value, &attribute.ty) {
                Ok(_) => continue,
                Err(error) => format!("The value has the wrong type: {error}."),
            },
        };
        return Err(Diagnostic::error(format!("Invalid mock/override field `{name}`"), problem));
    }
    Ok(())
}

/// Fills the null computed attributes of an object. The values for a block count for each instance of it.
fn compose(schema: &Schema, object: &Value, values: &Value, seed: &str) -> Value {
    object.map_children(&mut |step, child| {
        let name = step.name().map_or("", |name| name);
        let given = values.get(name);
        let seed = format!("{seed}.{name}");

        if let Some(attribute) = schema.attributes.get(name).filter(|attribute| attribute.computed)
            && child.is_null()
        {
            let given = convert(given, &attribute.ty).ok().filter(|value| !value.is_null());
            return given.unwrap_or_else(|| made_up(&attribute.ty, &seed));
        }
        match schema.nested(name) {
            Some(nested) => {
                nested.map_objects(child, &|object| compose(&nested.schema, object, given, &seed))
            }
            None => child.clone(),
        }
    })
}

fn made_up(ty: &Type, seed: &str) -> Value {
    match ty {
        Type::String => Digest::sha256(seed.as_bytes()).hex()[..8].into(),
        Type::Number => 0.into(),
        Type::Bool => false.into(),
        Type::List(element) => Value::list(element, Vec::new()),
        Type::Set(element) => Value::set(element, Vec::new()),
        Type::Map(element) => Value::map(element, [].into()),
        Type::Object(object) => {
            let fields = object.attributes.iter();
            Value::object(
                fields.map(|(name, ty)| (name.clone(), made_up(ty, &format!("{seed}.{name}")))),
            )
        }
        other => Value::Null(other.clone()),
    }
}

impl Provider for Mock {
    fn schema(&self) -> &ProviderSchema {
        self.real.schema()
    }

    fn resource_schema(&self, mode: Mode, kind: &str) -> Option<Arc<Schema>> {
        self.real.resource_schema(mode, kind)
    }

    fn resource_types(&self, mode: Mode) -> Vec<String> {
        self.real.resource_types(mode)
    }

    fn validate_resource(&self, mode: Mode, kind: &str, config: &Value) -> Reply {
        self.real.validate_resource(mode, kind, config)
    }

    fn upgrade(&self, kind: &str, stored: &Object) -> Reply {
        self.resource_schema(Mode::Managed, kind)
            .map_or(Ok(Value::NULL), |schema| {
                stored.value(&schema).map(|value| value.deep_unmarked())
            })
            .into()
    }

    fn read(&self, _: &str, current: &Snapshot) -> Reply {
        current.value.clone().into()
    }

    /// It starts from the configuration, since a later run may override other values than the state
    /// has. `legacy` allows that.
    fn plan(&self, request: ChangeRequest<'_>) -> Reply {
        let object = if request.next.is_null() { request.next } else { request.config };
        Reply { legacy: true, ..self.fill(Mode::Managed, request.kind, object) }
    }

    fn apply(&self, request: ChangeRequest<'_>) -> Reply {
        request.next.clone().into()
    }

    fn import(&self, kind: &str, _: &str) -> Reply {
        self.fill(
            Mode::Managed,
            kind,
            &self
                .resource_schema(Mode::Managed, kind)
                .map_or(Value::NULL, |schema| schema.empty_value()),
        )
    }

    fn open(&self, mode: Mode, kind: &str, config: &Value) -> Reply {
        self.fill(mode, kind, config)
    }

    fn close(&self, _: &str, _: &[u8]) -> Reply {
        Value::NULL.into()
    }
}

/// Fails if the target of an `override_resource` or `override_data` block is not in the configuration.
/// A mistyped one would let the test create the real object.
pub(super) fn check_target(root: &Config, target: &Target) -> Result<()> {
    let mut calls = target.module.0.iter();
    let config = calls.try_fold(root, |config, (name, _)| config.children.get(name));
    let is_declared = |config: &Config| {
        let mut blocks = config.module.resources.values();
        target
            .resource
            .as_ref()
            .is_none_or(|(resource, _)| blocks.any(|block| block.resource == *resource))
    };

    if config.is_some_and(is_declared) {
        return Ok(());
    }
    let detail = "The target of an override must be in the module under test.";
    Err(Diagnostic::error(format!("Resource not found: {target}"), detail))
}

/// Empties a called module, and gives its outputs the values in `outputs`, or null. Returns a
/// warning for each value without an output.
pub(super) fn override_module(
    root: &mut Config,
    target: &Target,
    outputs: &Value,
) -> Result<Diagnostics> {
    let mut calls = target.module.0.iter();
    let Some(config) = calls.try_fold(root, |config, (name, _)| config.children.get_mut(name))
    else {
        let detail = "The target of an override must be called by the module under test.";
        return Err(Diagnostic::error(format!("Module not found: {target}"), detail));
    };

    let old = std::mem::take(&mut config.module);
    config.children.clear();
    config.module = Module {
        directory: old.directory,
        variables: old.variables,
        outputs: old.outputs,
        ..Module::default()
    };
    config.module.variables.values_mut().for_each(|variable| variable.validations.clear());
    for output in config.module.outputs.values_mut() {
        output.value =
            Expr::new(output.span.clone(), ExprKind::Literal(outputs.get(&output.name).clone()));
        (output.depends_on, output.preconditions) = (Vec::new(), Vec::new());
    }

    let names = outputs.attributes().into_iter().flatten().map(|(name, _)| name);
    let unknown = names.filter(|name| !config.module.outputs.contains_key(*name));
    let detail = format!("{target} has no such output, so the value has no effect.");
    Ok(unknown
        .map(|name| Diagnostic::warning(format!("Output not found: {name}"), &detail))
        .collect())
}
