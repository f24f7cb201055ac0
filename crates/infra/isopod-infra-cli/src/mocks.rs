//! `mock_provider` in tests: the real provider's schemas, with made-up values and no effects.

use std::collections::HashMap;
use std::sync::Arc;

use isopod_infra_language::Result;
use isopod_infra_model::{
    ChangeRequest, Mode, Object, Provider, ProviderSchema, ProviderSource, Providers, Reply,
    Schema, Snapshot, random_uuid,
};
use isopod_infra_values::{Name, Type, Value, convert};

/// The `defaults` of each mocked resource type.
pub(crate) type Defaults = HashMap<(Mode, Name), Value>;

pub(crate) struct Mocked<'a> {
    pub real: &'a dyn Providers,
    pub mocks: HashMap<ProviderSource, Defaults>,
}

struct Mock {
    real: Arc<dyn Provider>,
    defaults: Defaults,
}

impl Providers for Mocked<'_> {
    fn unconfigured(&self, source: &ProviderSource) -> Result<Arc<dyn Provider>> {
        self.real.unconfigured(source)
    }

    fn start(&self, source: &ProviderSource) -> Result<Arc<dyn Provider>> {
        let Some(defaults) = self.mocks.get(source) else { return self.real.start(source) };
        Ok(Arc::new(Mock { real: self.real.unconfigured(source)?, defaults: defaults.clone() }))
    }
}

impl Mock {
    /// Gives each computed attribute that has no value its default, or a made-up one.
    fn fill(&self, mode: Mode, kind: &str, value: &Value) -> Reply {
        let Some(schema) = self.resource_schema(mode, kind) else { return value.clone().into() };
        let defaults = self.defaults.get(&(mode, kind.into())).unwrap_or(&Value::NULL);
        let given = value.map_children(&mut |step, value| match defaults
            .get(step.name().map_or("", |name| name))
        {
            default if value.is_null() && !default.is_null() => {
                convert(default, &value.ty()).unwrap_or_else(|_| value.clone())
            }
            _ => value.clone(),
        });
        schema
            .rewrite(&given, &|attribute, value| {
                (attribute.computed && value.is_null()).then(|| made_up(&attribute.ty))
            })
            .into()
    }
}

fn made_up(ty: &Type) -> Value {
    match ty {
        Type::String => random_uuid()[..8].into(),
        Type::Number => 0.into(),
        Type::Bool => false.into(),
        Type::List(element) => Value::list(element, Vec::new()),
        Type::Set(element) => Value::set(element, Vec::new()),
        Type::Map(element) => Value::map(element, [].into()),
        Type::Object(object) => {
            Value::object(object.attributes.iter().map(|(name, ty)| (name.clone(), made_up(ty))))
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

    /// Values are made up again during apply, which `legacy` allows.
    fn plan(&self, request: ChangeRequest<'_>) -> Reply {
        Reply { legacy: true, ..self.fill(Mode::Managed, request.kind, request.next) }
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
