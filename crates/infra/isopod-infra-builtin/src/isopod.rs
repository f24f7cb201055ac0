//! The `isopod` provider: containers, images, networks and volumes of an engine. Any change replaces
//! the object, as the engine's objects are immutable.

use std::sync::{Arc, OnceLock};

use isopod_client::{Client, Endpoint, PLAIN_PORT};
use isopod_infra_language::Diagnostic;
use isopod_infra_model::{
    AttributeSchema, ChangeRequest, Mode, Object, Provider, ProviderSchema, Reply, Schema, Snapshot,
};
use isopod_infra_values::{Step, Type, Value};

use crate::engine_objects::{self, Engine};
use crate::{Failure, Schemas};

/// The provider `terraform.io/builtin/isopod`.
pub struct IsopodProvider {
    schemas: Schemas,
    engine: OnceLock<Engine>,
}

impl Default for IsopodProvider {
    fn default() -> Self {
        let provider = ProviderSchema {
            config: Schema::new([("host", AttributeSchema::optional(Type::String))], []),
            functions: [].into(),
            plans_destroy: false,
        };
        let resources = engine_objects::schemas()
            .into_iter()
            .map(|(kind, schema)| ((Mode::Managed, kind), Arc::new(schema)))
            .collect();
        Self { schemas: Schemas { provider, resources }, engine: OnceLock::new() }
    }
}

impl IsopodProvider {
    fn with_engine(
        &self,
        kind: &str,
        action: impl FnOnce(&Engine, &Schema) -> Result<Value, Failure>,
    ) -> Reply {
        let result = self
            .engine
            .get()
            .zip(self.schemas.get(Mode::Managed, kind))
            .ok_or_else(|| "the provider is not configured".into())
            .and_then(|(engine, schema)| action(engine, &schema));
        result.map_err(|why| failure(&why)).into()
    }
}

fn failure(why: &Failure) -> Diagnostic {
    Diagnostic::error("Engine request failed", isopod_base::chain(&**why).to_string())
}

impl Provider for IsopodProvider {
    fn schema(&self) -> &ProviderSchema {
        &self.schemas.provider
    }

    fn resource_schema(&self, mode: Mode, kind: &str) -> Option<Arc<Schema>> {
        self.schemas.get(mode, kind)
    }

    fn resource_types(&self, mode: Mode) -> Vec<String> {
        self.schemas.types(mode)
    }

    fn configure(&self, config: &Value) -> Reply {
        let connect = || -> Result<Value, Failure> {
            if !config.is_wholly_known() {
                return Err("the host must be known during the plan".into());
            }
            let host = config.get("host").as_str().map(str::to_owned).or_else(|| {
                ["ISOPOD_HOST", "DOCKER_HOST"]
                    .iter()
                    .find_map(|name| std::env::var(name).ok().filter(|host| !host.is_empty()))
            });
            // As on the command line, only isopod's own engine is started on demand.
            let is_own = host.is_none() || host == std::env::var("ISOPOD_HOST").ok();
            let endpoint = host.as_deref().map_or_else(
                || Ok(Endpoint::default_socket()),
                |host| Endpoint::parse(host, PLAIN_PORT),
            )?;
            let runtime = tokio::runtime::Builder::new_multi_thread()
                .worker_threads(1)
                .enable_all()
                .build()?;
            self.engine.set(Engine { client: Client::new(endpoint, is_own, None), runtime }).ok();
            Ok(Value::NULL)
        };
        connect().map_err(|why| failure(&why)).into()
    }

    fn upgrade(&self, kind: &str, stored: &Object) -> Reply {
        self.schemas.upgrade(kind, stored)
    }

    fn read(&self, kind: &str, current: &Snapshot) -> Reply {
        self.with_engine(kind, |engine, _| engine.read(kind, &current.value))
    }

    fn plan(&self, ChangeRequest { kind, prior, next, config, .. }: ChangeRequest<'_>) -> Reply {
        let mut requires_replace = Vec::new();
        let mut reply = self.with_engine(kind, |_, schema| {
            Ok(next.map_children(&mut |step, value| {
                let name = step.name().cloned().unwrap_or_default();
                let planned = match &*name {
                    "running" if config.get("running").is_null() => true.into(),
                    _ if prior.is_null()
                        && value.is_null()
                        && schema.attributes[&name].computed =>
                    {
                        Value::unknown_not_null(value.ty())
                    }
                    _ => value.clone(),
                };
                if &*name != "running" && planned.equals(prior.get(&name)) != Some(true) {
                    requires_replace.push(vec![Step::Attribute(name)]);
                }
                planned
            }))
        });
        reply.requires_replace = requires_replace;
        reply
    }

    fn apply(&self, ChangeRequest { kind, prior, next, .. }: ChangeRequest<'_>) -> Reply {
        if next.is_null() {
            return self
                .with_engine(kind, |engine, _| engine.delete(kind, prior).map(|()| next.clone()));
        }
        let created = self.with_engine(kind, |engine, _| {
            if prior.is_null() { engine.create(kind, next) } else { Ok(next.clone()) }
        });
        if kind != "isopod_container" || !created.problems.is_empty() {
            return created;
        }
        // A container that fails to start exists all the same, so it is returned with the error.
        Reply {
            problems: self
                .with_engine(kind, |engine, _| {
                    engine.set_running(&created.object.value).map(|()| Value::NULL)
                })
                .problems,
            ..created
        }
    }

    fn import(&self, kind: &str, id: &str) -> Reply {
        self.with_engine(kind, |engine, schema| engine.import(kind, id, &schema.empty_value()))
    }
}
