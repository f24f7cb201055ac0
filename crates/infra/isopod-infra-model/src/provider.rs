//! The interfaces through which the engine reaches providers and provisioners.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use isopod_infra_language::{Diagnostic, Result};
use isopod_infra_values::{Path, Type, Value};
use serde::{Deserialize, Serialize};

use crate::{Address, Mode, Object, ProviderSource, Schema};

/// Errors and warnings.
pub type Diagnostics = Vec<Diagnostic>;

/// An error or warning from a provider, and the attribute that it concerns.
#[derive(Clone, Debug)]
pub struct Problem(pub Diagnostic, pub Path);

/// An object as a provider sees it.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The attributes, or null if the object does not exist.
    pub value: Value,
    /// Data that only the provider reads.
    pub private: Vec<u8>,
}

impl From<Value> for Snapshot {
    fn from(value: Value) -> Self {
        Self { value, private: Vec::new() }
    }
}

/// The answer to a call. An object and errors may come together, as when a creation fails half-way.
#[derive(Clone, Debug)]
pub struct Reply {
    /// The resulting object.
    pub object: Snapshot,
    /// The attributes that cannot change in place.
    pub requires_replace: Vec<Path>,
    /// The provider is built on the old SDK, whose results may differ from its plans.
    pub legacy: bool,
    /// The call broke off, so nobody knows whether it had its effect.
    pub uncertain: bool,
    /// Errors and warnings.
    pub problems: Vec<Problem>,
}

impl From<Value> for Reply {
    fn from(value: Value) -> Self {
        Self {
            object: value.into(),
            requires_replace: Vec::new(),
            legacy: false,
            uncertain: false,
            problems: Vec::new(),
        }
    }
}

impl From<Result<Value>> for Reply {
    fn from(result: Result<Value>) -> Self {
        result.map_or_else(
            |error| Self { problems: vec![Problem(error, Vec::new())], ..Value::NULL.into() },
            Self::from,
        )
    }
}

/// The arguments of planning or applying a change.
#[derive(Clone, Copy)]
pub struct ChangeRequest<'a> {
    /// The resource type.
    pub kind: &'a str,
    /// The object before the change, or null.
    pub prior: &'a Value,
    /// The proposed or planned object, or null to destroy it.
    pub next: &'a Value,
    /// The configuration.
    pub config: &'a Value,
    /// The private data of the prior object or of the plan.
    pub private: &'a [u8],
}

/// The signature of a provider function.
#[derive(Clone, Debug)]
pub struct Function {
    /// The name and type of each parameter.
    pub parameters: Vec<(String, Type)>,
    /// The last parameter takes any number of arguments.
    pub variadic: bool,
    /// The type of the result.
    pub returns: Type,
}

/// A provider's description of itself, without the resource types, which are loaded on demand.
#[derive(Clone, Debug)]
pub struct ProviderSchema {
    /// The schema of the `provider` block.
    pub config: Schema,
    /// The functions.
    pub functions: BTreeMap<String, Function>,
    /// The provider wants to plan the destruction of its objects.
    pub plans_destroy: bool,
}

/// The name by which a provider finds an object to import.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum ImportKey {
    /// The `id` of an `import` block, or the operand of the command.
    Id(String),
    /// An object that follows the identity schema of the resource type.
    Identity(Value),
}

impl fmt::Display for ImportKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => f.write_str(id),
            Self::Identity(identity) => f.write_str(&isopod_infra_values::json::encode(identity)),
        }
    }
}

/// One running provider. Values that go in carry no marks.
pub trait Provider: Send + Sync {
    /// Describes the provider.
    fn schema(&self) -> &ProviderSchema;

    /// Returns the schema of a resource type.
    fn resource_schema(&self, mode: Mode, kind: &str) -> Option<Arc<Schema>>;

    /// Lists the resource types.
    fn resource_types(&self, mode: Mode) -> Vec<String>;

    /// Returns the schema of the `provider_meta` block, if the provider takes one.
    fn meta_schema(&self) -> Option<Arc<Schema>> {
        None
    }

    /// Returns the same running provider, sending a module's `provider_meta` with each call.
    fn with_meta(&self, _meta: &Value) -> Option<Arc<dyn Provider>> {
        None
    }

    /// Tells whether changes reach anything outside the state. If not, nothing need be synced early.
    fn has_side_effects(&self) -> bool {
        true
    }

    /// Checks the provider's configuration.
    fn validate(&self, config: &Value) -> Reply {
        config.clone().into()
    }

    /// Configures the provider, once.
    fn configure(&self, config: &Value) -> Reply {
        config.clone().into()
    }

    /// Checks a resource's configuration.
    fn validate_resource(&self, _mode: Mode, _kind: &str, config: &Value) -> Reply {
        config.clone().into()
    }

    /// Decodes a stored object, upgrading it to the current schema.
    fn upgrade(&self, kind: &str, stored: &Object) -> Reply;

    /// Converts a stored object of another resource type.
    fn move_from(&self, kind: &str, from_kind: &str, _stored: &Object) -> Reply {
        unsupported(&format!("Moving {from_kind} to {kind}"))
    }

    /// Reads the current condition of an object.
    fn read(&self, kind: &str, current: &Snapshot) -> Reply;

    /// Plans a change.
    fn plan(&self, request: ChangeRequest<'_>) -> Reply;

    /// Makes a change.
    fn apply(&self, request: ChangeRequest<'_>) -> Reply;

    /// Finds an existing object by its identifier.
    fn import(&self, kind: &str, id: &str) -> Reply;

    /// Finds an existing object by its identity.
    fn import_by_identity(&self, kind: &str, _identity: &Value) -> Reply {
        unsupported(&format!("Importing {kind} by its identity"))
    }

    /// Reads a data source or opens an ephemeral resource.
    fn open(&self, _mode: Mode, kind: &str, _config: &Value) -> Reply {
        unsupported(kind)
    }

    /// Opens an ephemeral resource, and also returns the time at which to renew it, if any.
    fn open_ephemeral(&self, kind: &str, config: &Value) -> (Reply, Option<SystemTime>) {
        (self.open(Mode::Ephemeral, kind, config), None)
    }

    /// Renews an ephemeral resource. Returns its new private data and the time of the next renewal.
    fn renew(&self, kind: &str, _private: &[u8]) -> (Reply, Option<SystemTime>) {
        (unsupported(kind), None)
    }

    /// Closes an ephemeral resource.
    fn close(&self, kind: &str, _private: &[u8]) -> Reply {
        unsupported(kind)
    }

    /// Calls a function. An error may name the argument at fault.
    fn call(&self, name: &str, arguments: &[Value]) -> Result<Value, (Option<usize>, String)> {
        Err((None, format!("{name} with {} arguments is not supported", arguments.len())))
    }
}

fn unsupported(operation: &str) -> Reply {
    Err(Diagnostic::error(
        "Unsupported operation",
        format!("{operation} is not supported by this provider."),
    ))
    .into()
}

/// Starts providers.
pub trait Providers: Sync {
    /// Returns a shared instance, for schemas and validation.
    fn unconfigured(&self, source: &ProviderSource) -> Result<Arc<dyn Provider>>;

    /// Returns the provider that a test substitutes for one resource instance.
    fn stand_in(&self, _source: &ProviderSource, _instance: &Address) -> Option<Arc<dyn Provider>> {
        None
    }

    /// Like [`Providers::stand_in`], for tests that tell the configurations of a provider apart.
    fn stand_in_for(
        &self,
        provider: &crate::ProviderAddress,
        instance: &Address,
    ) -> Option<Arc<dyn Provider>> {
        self.stand_in(&provider.source, instance)
    }

    /// Returns an instance that nobody has configured yet.
    fn start(&self, source: &ProviderSource) -> Result<Arc<dyn Provider>>;
}

/// Runs provisioners.
pub trait Provisioners: Sync {
    /// Returns the schema of a provisioner, or of the `connection` block.
    fn schema(&self, kind: &str) -> Option<Schema>;

    /// Checks the arguments before any object is created. Some of them may be unknown.
    fn check(&self, _kind: &str, _config: &Value, _connection: &Value) -> crate::Diagnostics {
        Vec::new()
    }

    /// Runs a provisioner and passes on each line that it prints.
    fn run(
        &self,
        kind: &str,
        config: &Value,
        connection: &Value,
        output: &(dyn Fn(&str) + Sync),
    ) -> Result<(), String>;
}
