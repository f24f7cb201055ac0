//! The `isopod` provider: objects of an engine, objects of a cluster, and virtual machines.
//!
//! A manifest and `running` change in place. Any other change replaces the object.

use std::sync::{Arc, OnceLock};

use isopod_client::{Client, Endpoint, PLAIN_PORT};
use isopod_infra_language::Diagnostic;
use isopod_infra_model::{
    AttributeSchema, ChangeRequest, Mode, Object, Provider, ProviderSchema, Reply, Schema, Snapshot,
};
use isopod_infra_values::{Step, Type, Value};

use crate::engine_objects::{self, Engine};
use crate::{BuiltinError, Schemas, cluster_objects, machines, with};

const ENGINE_FAILURE: &str = "Engine request failed";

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
            .chain([
                (cluster_objects::KIND, cluster_objects::schema()),
                (machines::KIND, machines::schema()),
            ])
            .map(|(kind, schema)| ((Mode::Managed, kind), Arc::new(schema)))
            .collect();
        Self { schemas: Schemas { provider, resources }, engine: OnceLock::new() }
    }
}

impl IsopodProvider {
    /// Runs `action` with the engine and the schema of `kind`, and turns its error into a diagnostic.
    fn with_engine(
        &self,
        kind: &str,
        action: impl FnOnce(&Engine, &Schema) -> Result<Value, BuiltinError>,
    ) -> Reply {
        let result = match (self.engine.get(), self.schemas.get(Mode::Managed, kind)) {
            (Some(engine), Some(schema)) => action(engine, &schema),
            _ => Err(BuiltinError::NotConfigured),
        };
        result.map_err(|why| failure(kind, &why)).into()
    }

    fn delete(&self, kind: &str, prior: &Value, next: &Value) -> Reply {
        self.with_engine(kind, |engine, _| {
            match kind {
                cluster_objects::KIND => engine.runtime.block_on(cluster_objects::delete(prior))?,
                machines::KIND => machines::delete(prior)?,
                _ => engine.delete(kind, prior)?,
            }
            Ok(next.clone())
        })
    }

    /// Creates or updates an object, without starting or stopping it.
    fn create_or_update(&self, kind: &str, prior: &Value, next: &Value) -> Reply {
        let is_new = prior.is_null();
        self.with_engine(kind, |engine, _| match (kind, is_new) {
            (cluster_objects::KIND, _) => {
                engine.runtime.block_on(cluster_objects::apply(prior, next))
            }
            (machines::KIND, true) => machines::create(&machines::without_address(next)),
            (machines::KIND, false) => Ok(machines::without_address(next)),
            (_, true) => engine.create(kind, next),
            // Only `running` changes in place, and the caller applies it.
            (_, false) => Ok(next.clone()),
        })
    }
}

fn failure(kind: &str, why: &BuiltinError) -> Diagnostic {
    let summary = match kind {
        cluster_objects::KIND => "Cluster request failed",
        machines::KIND => "Machine operation failed",
        _ => ENGINE_FAILURE,
    };
    Diagnostic::error(summary, isopod_base::chain(why).to_string())
}

/// Plans a manifest. It is applied again if it has changed or if the object has drifted.
fn plan_manifest(prior: &Value, next: &Value) -> Reply {
    let mut planned = with(next, [("in_sync", true.into())]);
    // The path has the API version, which an update may change.
    if prior.is_null() || next.get("manifest").equals(prior.get("manifest")) != Some(true) {
        planned = with(&planned, [("id", Value::unknown_not_null(Type::String))]);
    }
    let mut reply = Reply::from(planned);
    if cluster_objects::changes_identity(prior.get("manifest"), next.get("manifest")) {
        reply.requires_replace.push(vec![Step::Attribute("manifest".into())]);
    }
    reply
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
        let connect = || -> Result<Value, BuiltinError> {
            if !config.is_wholly_known() {
                return Err(BuiltinError::InvalidArgument(
                    "the host must be known during the plan",
                ));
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
            // A provider that is configured again keeps its first client.
            self.engine.set(Engine { client: Client::new(endpoint, is_own, None), runtime }).ok();
            Ok(Value::NULL)
        };
        connect()
            .map_err(|why| Diagnostic::error(ENGINE_FAILURE, isopod_base::chain(&why).to_string()))
            .into()
    }

    fn validate_resource(&self, _mode: Mode, kind: &str, config: &Value) -> Reply {
        match config.get("manifest").as_str().map(cluster_objects::parse) {
            Some(Err(why)) if kind == cluster_objects::KIND => {
                Err(Diagnostic::error("Invalid manifest", why.to_string())).into()
            }
            _ => config.clone().into(),
        }
    }

    fn upgrade(&self, kind: &str, stored: &Object) -> Reply {
        self.schemas.upgrade(kind, stored)
    }

    fn read(&self, kind: &str, current: &Snapshot) -> Reply {
        self.with_engine(kind, |engine, _| match kind {
            cluster_objects::KIND => engine.runtime.block_on(cluster_objects::read(&current.value)),
            machines::KIND => machines::read(&current.value),
            _ => engine.read(kind, &current.value),
        })
    }

    fn plan(&self, ChangeRequest { kind, prior, next, config, .. }: ChangeRequest<'_>) -> Reply {
        if kind == cluster_objects::KIND {
            return plan_manifest(prior, next);
        }
        let mut requires_replace = Vec::new();
        let mut reply = self.with_engine(kind, |_, schema| {
            let object = next.map_children(&mut |step, value| {
                let name = step.name().cloned().unwrap_or_default();
                let is_power_state = &*name == "running";
                let is_computed_on_creation =
                    || prior.is_null() && value.is_null() && schema.attributes[&name].computed;
                let planned: Value = if is_power_state && config.get("running").is_null() {
                    // An object runs unless the configuration says otherwise.
                    true.into()
                } else if is_computed_on_creation() {
                    Value::unknown_not_null(value.ty())
                } else {
                    value.clone()
                };

                let may_change = planned.equals(prior.get(&name)) != Some(true);
                if may_change && !is_power_state {
                    requires_replace.push(vec![Step::Attribute(name)]);
                }
                planned
            });
            Ok(if kind == machines::KIND { machines::plan_address(prior, &object) } else { object })
        });
        reply.requires_replace = requires_replace;
        reply
    }

    fn apply(&self, ChangeRequest { kind, prior, next, .. }: ChangeRequest<'_>) -> Reply {
        if next.is_null() {
            return self.delete(kind, prior, next);
        }

        let created = self.create_or_update(kind, prior, next);
        let can_run = matches!(kind, "isopod_container" | machines::KIND);
        if !can_run || !created.problems.is_empty() {
            return created;
        }

        // An object that fails to start exists all the same, so it is returned with the error.
        let object = &created.object.value;
        let started = self.with_engine(kind, |engine, _| match kind {
            machines::KIND => machines::set_running(object, prior.is_null()),
            _ => engine.set_running(object).map(|()| object.clone()),
        });
        if started.problems.is_empty() {
            started
        } else {
            Reply { problems: started.problems, ..created }
        }
    }

    fn import(&self, kind: &str, id: &str) -> Reply {
        self.with_engine(kind, |engine, schema| match kind {
            cluster_objects::KIND => Ok(with(&schema.empty_value(), [("id", id.into())])),
            machines::KIND => Err(BuiltinError::Unsupported("machines cannot be imported")),
            _ => engine.import(kind, id, &schema.empty_value()),
        })
    }
}
