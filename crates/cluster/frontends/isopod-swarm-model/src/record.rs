//! Swarm's objects, stored as an annotation of a ConfigMap or Secret.
//!
//! The swarm's own record has the join tokens and the unlock key. It is in its Secret's data, since
//! tools that hide a Secret's values still show its annotations.
//!
//! The Kubernetes name derives from the swarm name, so the API server keeps names unique.

use isopod_base::times::Timestamp;
use isopod_kube_schema::Object;
use isopod_kube_types::core::{ConfigMap, Secret};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, Meta, PartialObject};
use isopod_kube_workload::object_name;
use serde::Deserialize;
use serde_json::Value;

use crate::document::{CREATED_AT, ID, SPEC, UPDATED_AT, VERSION, Version};
use crate::json::{edit_metadata, edit_object, read_object, view};
use crate::labels::{self, NAMESPACE};
use crate::spec::Pairs;
use crate::{Error, Result};

/// The format whose document is an annotation.
const IN_ANNOTATION: &str = "1";
/// The format whose document is the key [`DOCUMENT_KEY`] of a Secret.
const IN_DATA: &str = "2";
const DOCUMENT_KEY: &str = "record";
const ID_DIGITS: usize = 25;

/// The kind of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The swarm itself, with its tokens.
    Cluster,
    /// A config.
    Config,
    /// An overlay network.
    Network,
    /// The spec of a node, once it was updated.
    Node,
    /// A secret.
    Secret,
    /// A service.
    Service,
    /// A task that has ended.
    Task,
}

/// A stored object.
#[derive(Debug, Clone)]
pub struct Record {
    /// Its kind.
    pub kind: Kind,
    /// Its content, with Docker's `ID`, `Version`, `CreatedAt`, `UpdatedAt` and `Spec`.
    pub document: Value,
    /// The Kubernetes object that holds it.
    pub object: Value,
}

/// The name that every kind of spec may have.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Named<'a> {
    name: &'a str,
}

/// The labels that every kind of spec may have.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Labelled {
    labels: Pairs,
}

impl Kind {
    /// Returns Docker's word for it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Config => "config",
            Self::Network => "network",
            Self::Node => "node",
            Self::Secret => "secret",
            Self::Service => "service",
            Self::Task => "task",
        }
    }

    /// Returns whether Secrets hold it.
    pub fn is_secret(self) -> bool {
        matches!(self, Self::Cluster | Self::Secret)
    }

    /// Returns the name of the Kubernetes object for a swarm name.
    pub fn object_name(self, name: &str) -> String {
        format!("{}-{}", self.name(), object_name(&name.to_lowercase()))
    }
}

impl Record {
    /// Creates the first version of an object. `key` is its name, or its ID if it has no name.
    pub fn new(kind: Kind, key: &str, id: &str, spec: Value, now: Timestamp) -> Self {
        let mut document = Value::Null;
        ID.set(&mut document, id);
        VERSION.set(&mut document, Version { index: 1 });
        CREATED_AT.set(&mut document, now.rfc3339_nanos());
        UPDATED_AT.set(&mut document, now.rfc3339_nanos());
        SPEC.set(&mut document, spec);

        let mut metadata = ObjectMeta::named(NAMESPACE, &kind.object_name(key));
        metadata.labels.insert(labels::KIND, kind.name());
        let object = match kind.is_secret() {
            true => Secret { metadata, ..Default::default() }.to_json(),
            false => ConfigMap { metadata, ..Default::default() }.to_json(),
        };
        Self { kind, document, object }
    }

    /// Reads the record in a Kubernetes object.
    pub fn decode(kind: Kind, object: Value) -> Result<Self> {
        let header: PartialObject = read_object(&object);
        let action = format!("read {} {NAMESPACE}/{}", header.kind, header.name());
        let text = match header.annotation(labels::FORMAT) {
            Some(IN_ANNOTATION) => header.annotation(labels::RECORD).unwrap_or_default().into(),
            Some(IN_DATA) => {
                let secret = Secret::from_json(&object);
                let mut secret = secret.map_err(|error| Error::internal(&action, &error))?;
                secret.data.remove(DOCUMENT_KEY).unwrap_or_default().0
            }
            _ => {
                let message = format!("cannot {action}: it needs a newer isopod");
                return Err(Error::new(500, message));
            }
        };

        let document = serde_json::from_slice(&text);
        let document: serde_json::Map<_, _> = document.map_err(|e| Error::internal(action, &e))?;
        Ok(Self { kind, document: document.into(), object })
    }

    /// Returns the Kubernetes object with the current document.
    pub fn encode(&self) -> Value {
        let mut object = self.object.clone();
        let text = self.document.to_string();
        if self.kind == Kind::Cluster {
            edit_object(&mut object, |secret: &mut Secret| {
                secret.metadata.annotations.insert(labels::FORMAT, IN_DATA);
                secret.metadata.annotations.remove(labels::RECORD);
                secret.data.insert(DOCUMENT_KEY, text.into_bytes());
            });
        } else {
            edit_metadata(&mut object, |metadata| {
                metadata.annotations.insert(labels::FORMAT, IN_ANNOTATION);
                metadata.annotations.insert(labels::RECORD, text);
            });
        }
        object
    }

    /// Returns whether it was read in an earlier format than [`Self::encode`] writes.
    pub fn needs_migration(&self) -> bool {
        self.kind == Kind::Cluster && self.object.annotation(labels::FORMAT) == Some(IN_ANNOTATION)
    }

    /// Returns its ID.
    pub fn id(&self) -> &str {
        ID.json(&self.document).text()
    }

    /// Returns its spec.
    pub fn spec(&self) -> &Value {
        SPEC.json(&self.document)
    }

    /// Returns the name in its spec.
    pub fn name(&self) -> &str {
        view::<Named<'_>>(self.spec()).name
    }

    /// Returns the labels in its spec.
    pub fn labels(&self) -> Pairs {
        view::<Labelled>(self.spec()).labels
    }

    /// Returns its version.
    pub fn version(&self) -> i64 {
        VERSION.get(&self.document).unwrap_or_default().index
    }

    /// Replaces the spec, as a new version.
    pub fn revise(&mut self, spec: Value, now: Timestamp) {
        let index = self.version() + 1;
        VERSION.set(&mut self.document, Version { index });
        UPDATED_AT.set(&mut self.document, now.rfc3339_nanos());
        SPEC.set(&mut self.document, spec);
    }
}

/// Returns the ID, in Docker's 25 digits of base 36, that follows from a unique seed.
pub fn derive_id(seed: &[u8]) -> String {
    let digest = isopod_base::Digest::sha256(seed);
    let mut number = u128::from_str_radix(&digest.hex()[..32], 16).unwrap_or_default();
    let next_digit = |_| {
        let digit = char::from_digit((number % 36) as u32, 36);
        number /= 36;
        digit
    };
    (0..ID_DIGITS).filter_map(next_digit).collect()
}

/// Selects an object by its ID, its name, or a unique prefix of its ID, in that order.
pub fn select<T>(
    kind: Kind,
    mut all: Vec<T>,
    term: &str,
    id_and_name: impl Fn(&T) -> (&str, &str),
) -> Result<T> {
    type Test = fn((&str, &str), &str) -> bool;
    let tests: [Test; 3] = [
        |(id, _), term| id == term,
        |(_, name), term| name.eq_ignore_ascii_case(term),
        |(id, _), term| id.starts_with(term),
    ];
    for test in tests.into_iter().filter(|_| !term.is_empty()) {
        let found =
            Vec::from_iter((0..all.len()).filter(|&index| test(id_and_name(&all[index]), term)));
        match found[..] {
            [] => {}
            [index] => return Ok(all.swap_remove(index)),
            _ => {
                let kind = kind.name();
                let count = found.len();
                let message = format!("{kind} {term} is ambiguous ({count} matches found)");
                return Err(Error::new(400, message));
            }
        }
    }
    Err(Error::new(404, format_args!("{} {term} not found", kind.name())))
}
