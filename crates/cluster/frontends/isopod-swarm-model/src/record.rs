//! Swarm's objects, stored as an annotation of a ConfigMap or Secret.
//!
//! The swarm's own record has the join tokens and the unlock key. It is in its Secret's data, since
//! tools that hide a Secret's values still show its annotations.
//!
//! The Kubernetes name derives from the swarm name, so the API server keeps names unique.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_base::times::Timestamp;
use isopod_kube_schema::Object;
use isopod_kube_workload::object_name;
use serde_json::{Value, json};

use crate::labels::{self, NAMESPACE};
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
        let time = now.rfc3339_nanos();
        let document = json!({
            "ID": id, "Version": {"Index": 1}, "CreatedAt": time, "UpdatedAt": time, "Spec": spec,
        });
        let object = json!({
            "apiVersion": "v1",
            "kind": if kind.is_secret() { "Secret" } else { "ConfigMap" },
            "metadata": {
                "namespace": NAMESPACE,
                "name": kind.object_name(key),
                "labels": {labels::KIND: kind.name()},
            },
        });
        Self { kind, document, object }
    }

    /// Reads the record in a Kubernetes object.
    pub fn decode(kind: Kind, object: Value) -> Result<Self> {
        let action = format!("read {} {NAMESPACE}/{}", object["kind"].text(), object.name());
        let text = match object.annotation(labels::FORMAT) {
            Some(IN_ANNOTATION) => object.annotation(labels::RECORD).unwrap_or_default().into(),
            Some(IN_DATA) => (STANDARD.decode(object["data"][DOCUMENT_KEY].text()))
                .map_err(|error| Error::internal(&action, &error))?,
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
        let annotations = &mut object["metadata"]["annotations"];
        if self.kind == Kind::Cluster {
            annotations[labels::FORMAT] = IN_DATA.into();
            annotations.as_object_mut().map(|pairs| pairs.remove(labels::RECORD));
            object["data"][DOCUMENT_KEY] = STANDARD.encode(text).into();
        } else {
            annotations[labels::FORMAT] = IN_ANNOTATION.into();
            annotations[labels::RECORD] = text.into();
        }
        object
    }

    /// Returns whether it was read in an earlier format than [`Self::encode`] writes.
    #[doc(hidden)]
    pub fn needs_migration(&self) -> bool {
        self.kind == Kind::Cluster && self.object.annotation(labels::FORMAT) == Some(IN_ANNOTATION)
    }

    /// Returns its ID.
    pub fn id(&self) -> &str {
        self.document["ID"].text()
    }

    /// Returns its spec.
    pub fn spec(&self) -> &Value {
        &self.document["Spec"]
    }

    /// Returns the name in its spec.
    pub fn name(&self) -> &str {
        self.spec()["Name"].text()
    }

    /// Returns its version.
    pub fn version(&self) -> i64 {
        self.document["Version"]["Index"].int()
    }

    /// Replaces the spec, as a new version.
    pub fn revise(&mut self, spec: Value, now: Timestamp) {
        self.document["Version"]["Index"] = (self.version() + 1).into();
        self.document["UpdatedAt"] = now.rfc3339_nanos().into();
        self.document["Spec"] = spec;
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
