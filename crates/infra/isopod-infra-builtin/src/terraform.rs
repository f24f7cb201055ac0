//! The `terraform` provider: `terraform_data`, `terraform_remote_state` and three functions.

use std::sync::Arc;

use isopod_infra_backend::{DEFAULT_WORKSPACE, Encryption};
use isopod_infra_language::{
    Constants, Diagnostic, Result, Source, evaluate, is_identifier, parse_file,
};
use isopod_infra_model::{
    AttributeSchema as Attribute, ChangeRequest, Function, Mode, Object, Provider, ProviderSchema,
    Reply, Schema, Snapshot, State, random_uuid,
};
use isopod_infra_values::{Step, Type, Value, json, quote};

use crate::{Schemas, with};

/// The provider `terraform.io/builtin/terraform`.
pub struct TerraformProvider {
    schemas: Schemas,
    data: Arc<Schema>,
    encryption: Encryption,
}

impl TerraformProvider {
    /// Returns the provider. `encryption` decrypts remote states.
    pub fn new(encryption: Encryption) -> Self {
        let any = || Attribute::optional(Type::Dynamic);
        let data = Arc::new(Schema::new(
            [
                ("id", Attribute::computed(Type::String)),
                ("input", any()),
                ("output", Attribute::computed(Type::Dynamic)),
                ("triggers_replace", any()),
            ],
            [],
        ));
        let remote = Schema::new(
            [
                ("backend", Attribute::required(Type::String)),
                ("config", any()),
                ("defaults", any()),
                ("outputs", Attribute::computed(Type::Dynamic)),
                ("workspace", Attribute::optional(Type::String)),
            ],
            [],
        );
        let function = |(name, parameter, returns): (&str, Type, Type)| {
            (
                name.into(),
                Function {
                    parameters: vec![("input".into(), parameter)],
                    variadic: false,
                    returns,
                },
            )
        };
        let functions = [
            ("encode_expr", Type::Dynamic, Type::String),
            ("encode_tfvars", Type::Dynamic, Type::String),
            ("decode_tfvars", Type::String, Type::Dynamic),
        ]
        .map(function)
        .into();
        let provider =
            ProviderSchema { config: Schema::new::<&str>([], []), functions, plans_destroy: false };
        Self {
            schemas: Schemas {
                provider,
                resources: [
                    ((Mode::Managed, "terraform_data"), data.clone()),
                    ((Mode::Data, "terraform_remote_state"), remote.into()),
                ]
                .into(),
            },
            data,
            encryption,
        }
    }

    fn remote_state(&self, config: &Value) -> Result<Value> {
        let backend = isopod_infra_backend::open(
            config.get("backend").as_str().unwrap_or_default(),
            config.get("config"),
        )?;
        let bytes = backend
            .get(config.get("workspace").as_str().unwrap_or(DEFAULT_WORKSPACE))
            .map_err(|why| Diagnostic::error("Error loading state", why.to_string()))?;
        let bytes = bytes.ok_or_else(|| {
            Diagnostic::error(
                "Unable to find remote state",
                "No stored state was found for the given workspace in the given backend.",
            )
        })?;
        let mut outputs = config.get("defaults").attributes().cloned().unwrap_or_default();
        let (plain, _) = self.encryption.open(bytes)?;
        let text = isopod_base::text::decode(&plain)
            .map_err(|error| Diagnostic::error("Error loading state", error.to_string()))?;
        outputs.extend(State::parse_outputs(&text)?);
        Ok(with(config, [("outputs", Value::Object(outputs.into()))]))
    }
}

impl Provider for TerraformProvider {
    fn schema(&self) -> &ProviderSchema {
        &self.schemas.provider
    }

    fn resource_schema(&self, mode: Mode, kind: &str) -> Option<Arc<Schema>> {
        self.schemas.get(mode, kind)
    }

    fn resource_types(&self, mode: Mode) -> Vec<String> {
        self.schemas.types(mode)
    }

    fn has_side_effects(&self) -> bool {
        false
    }

    fn upgrade(&self, kind: &str, stored: &Object) -> Reply {
        self.schemas.upgrade(kind, stored)
    }

    fn move_from(&self, kind: &str, from_kind: &str, stored: &Object) -> Reply {
        let old =
            json::decode_untyped(&stored.attributes).ok().filter(|_| from_kind == "null_resource");
        let moved = old.map(|old| {
            with(
                &self.data.empty_value(),
                [("id", old.get("id").clone()), ("triggers_replace", old.get("triggers").clone())],
            )
        });
        moved
            .ok_or_else(|| {
                Diagnostic::error(
                    "Unsupported move",
                    format!("Only a null_resource can be moved to a {kind}."),
                )
            })
            .into()
    }

    fn read(&self, _: &str, current: &Snapshot) -> Reply {
        current.value.clone().into()
    }

    fn plan(&self, ChangeRequest { prior, next, .. }: ChangeRequest<'_>) -> Reply {
        let changed = |name| {
            prior.get(name).equals(next.get(name)) != Some(true)
                || prior.get(name).ty() != next.get(name).ty()
        };
        let input = next.get("input");
        let replace = !prior.is_null() && changed("triggers_replace");
        let output = if input.is_null() && (prior.is_null() || replace) {
            Value::NULL
        } else {
            Value::unknown(input.ty())
        };
        let planned = if prior.is_null() || replace {
            with(next, [("id", Value::unknown_not_null(Type::String)), ("output", output)])
        } else if changed("input") {
            with(next, [("output", output)])
        } else {
            next.clone()
        };
        Reply {
            requires_replace: Vec::from_iter(
                replace.then(|| vec![Step::Attribute("triggers_replace".into())]),
            ),
            ..planned.into()
        }
    }

    fn apply(&self, ChangeRequest { next, .. }: ChangeRequest<'_>) -> Reply {
        if next.is_null() {
            return next.clone().into();
        }
        let unknown = |name: &'static str, value: Value| {
            (!next.get(name).is_known()).then_some((name, value))
        };
        with(
            next,
            unknown("id", random_uuid().into())
                .into_iter()
                .chain(unknown("output", next.get("input").clone())),
        )
        .into()
    }

    fn import(&self, _: &str, id: &str) -> Reply {
        with(&self.data.empty_value(), [("id", id.into())]).into()
    }

    fn open(&self, _: Mode, _: &str, config: &Value) -> Reply {
        self.remote_state(config).into()
    }

    fn call(&self, name: &str, arguments: &[Value]) -> Result<Value, (Option<usize>, String)> {
        let argument = &arguments[0];
        let invalid = |why: &dyn std::fmt::Display| (Some(0), why.to_string());
        let formatted = |text: String| {
            isopod_infra_language::format(&Source::new("<input>", text))
                .map_err(|error| invalid(&error))
        };
        match name {
            "encode_expr" => Ok(formatted(format!("x = {}", literal(argument)))?[4..].into()),
            "encode_tfvars" => {
                let entries = argument
                    .attributes()
                    .filter(|entries| entries.keys().all(|name| is_identifier(name)))
                    .ok_or_else(|| {
                        invalid(&"an object whose keys are variable names is required")
                    })?;
                Ok(formatted(
                    entries
                        .iter()
                        .map(|(name, value)| format!("{name} = {}\n", literal(value)))
                        .collect(),
                )?
                .into())
            }
            _ => {
                let body =
                    parse_file(&Source::new("<input>", argument.as_str().unwrap_or_default()))
                        .map_err(|error| invalid(&error))?;
                let values = body
                    .attributes
                    .iter()
                    .map(|attribute| {
                        Ok((attribute.name.clone(), evaluate(&attribute.expr, &Constants)?))
                    })
                    .collect::<Result<Vec<_>>>();
                values.map(Value::object).map_err(|error| invalid(&error))
            }
        }
    }
}

/// Writes a value in the language's syntax.
pub fn literal(value: &Value) -> String {
    let text = |text: &str| quote(text).replace("${", "$${").replace("%{", "%%{");
    match (value.items(), value.attributes(), value.as_str()) {
        (Some(items), ..) => {
            format!("[{}]", items.iter().map(literal).collect::<Vec<_>>().join(", "))
        }
        (_, Some(entries), _) if !entries.is_empty() => format!(
            "{{\n{}}}",
            entries
                .iter()
                .map(|(key, item)| format!(
                    "{} = {}\n",
                    if is_identifier(key) && &**key != "for" { key.to_string() } else { text(key) },
                    literal(item)
                ))
                .collect::<String>()
        ),
        (.., Some(string)) => text(string),
        _ => json::encode(value),
    }
}
