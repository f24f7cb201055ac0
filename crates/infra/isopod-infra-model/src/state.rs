//! The record of the objects that exist.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use isopod_infra_language::{Diagnostic, Result};
use isopod_infra_values::{Marks, Name, Path, Value, json};
use serde::{Deserialize, Serialize};

use crate::{Address, CheckResult, ProviderAddress, Schema, Snapshot};

/// The state of one workspace.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct State {
    /// Grows with each change.
    pub serial: u64,
    /// Identifies the history that this state belongs to; empty until it is first written.
    pub lineage: String,
    /// The outputs of the root module.
    pub outputs: BTreeMap<Name, Output>,
    /// The objects.
    pub objects: BTreeMap<ObjectId, Arc<Object>>,
    /// The results of conditions and checks.
    pub checks: Vec<CheckResult>,
}

/// An output value.
#[derive(Clone, Debug, PartialEq)]
pub struct Output {
    /// The value, without marks.
    pub value: Value,
    /// The output is declared sensitive.
    pub sensitive: bool,
    /// The message of its `deprecated` argument.
    pub deprecated: Option<String>,
}

/// The current object of a resource instance, or one that was replaced and awaits destruction.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ObjectId {
    /// The resource instance.
    pub address: Address,
    /// The key of a deposed object.
    pub deposed: Option<Name>,
}

/// A stored object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Object {
    /// The provider configuration that manages it.
    pub provider: ProviderAddress,
    /// The version of the schema that the attributes follow.
    pub schema_version: i64,
    /// The attributes as JSON.
    pub attributes: String,
    /// The attributes that are sensitive.
    pub sensitive: Vec<Path>,
    /// Data that only the provider reads.
    pub private: Vec<u8>,
    /// The resources that must outlive it.
    pub dependencies: Arc<Vec<String>>,
    /// Its replacement is created before it is destroyed.
    pub create_before_destroy: bool,
    /// Its block had `destroy = false`, so it is forgotten where another would be destroyed.
    #[serde(default)]
    pub skip_destroy: bool,
    /// It is damaged and will be replaced.
    pub tainted: bool,
    /// Fields of the state file that this program does not use, kept as they were.
    pub other: BTreeMap<String, serde_json::Value>,
}

impl Object {
    /// Encodes an object. Unknown parts are stored as null.
    pub fn new(provider: ProviderAddress, schema: &Schema, snapshot: &Snapshot) -> Self {
        Self {
            provider,
            schema_version: schema.version,
            attributes: json::encode_typed(&snapshot.value, &schema.ty),
            sensitive: snapshot.value.marked_paths(Marks::SENSITIVE),
            private: snapshot.private.clone(),
            dependencies: Arc::default(),
            create_before_destroy: false,
            skip_destroy: false,
            tainted: false,
            other: BTreeMap::new(),
        }
    }

    /// Decodes the attributes, with their marks, without asking the provider for an upgrade.
    pub fn value(&self, schema: &Schema) -> Result<Value> {
        let value = json::decode(&self.attributes, &schema.ty).map_err(|error| {
            Diagnostic::error(
                "Invalid resource instance data in state",
                format!("The stored attributes do not fit the provider's schema: {error}."),
            )
        })?;
        Ok(schema.mark_sensitive(&value.mark_paths(&self.sensitive, Marks::SENSITIVE)))
    }
}

impl State {
    /// Lists the current and deposed objects of all instances of the resource that `address` is in.
    pub fn instances<'a>(
        &'a self,
        address: &'a Address,
    ) -> impl Iterator<Item = (&'a ObjectId, &'a Arc<Object>)> {
        let first = ObjectId::from(Address { key: crate::Key::None, ..address.clone() });
        self.objects.range(first..).take_while(|(id, _)| {
            id.address.resource == address.resource && id.address.module == address.module
        })
    }

    /// Stores or removes an object.
    pub fn set(&mut self, id: ObjectId, object: Option<Arc<Object>>) {
        match object {
            Some(object) => self.objects.insert(id, object),
            None => self.objects.remove(&id),
        };
    }

    /// Tells whether two states differ only in serial and lineage.
    pub fn same_contents(&self, other: &Self) -> bool {
        self.objects == other.objects
            && self.outputs == other.outputs
            && self.checks == other.checks
    }
}

impl From<Address> for ObjectId {
    fn from(address: Address) -> Self {
        Self { address, deposed: None }
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)?;
        self.deposed.iter().try_for_each(|key| write!(f, " (deposed object {key})"))
    }
}
