//! YAML as Go's libraries read it: a tree with positions, serde support and an emitter.
//!
//! Compose files, Kubernetes manifests and LinuxKit files are written against go-yaml, which
//! accepts more than the specification does. `DESIGN.md` lists the differences.
//!
//! ```
//! use isopod_yaml::{Options, from_str, parse_with, to_string};
//!
//! #[derive(Debug, serde::Deserialize, serde::Serialize)]
//! struct Package {
//!     version: String,
//!     ports: Vec<u16>,
//! }
//!
//! let package: Package = from_str("version: 1.10\nports: [80]")?;
//! assert_eq!(to_string(&package)?, "version: \"1.10\"\nports:\n- 80\n");
//!
//! let error = from_str::<Package>("version: 1\nports: [80, http]").unwrap_err();
//! assert!(error.to_string().starts_with("line 2, column 13: ports[1]: invalid type"));
//!
//! let manifests = parse_with("a: yes\n---\nb: 0644\n", &Options::kubernetes())?;
//! assert_eq!(manifests[0].to_json()?, serde_json::json!({"a": true}));
//! assert_eq!(manifests[1].get("b").map(|node| node.position.line), Some(3));
//! # Ok::<(), isopod_yaml::Error>(())
//! ```

mod de;
mod emit;
mod error;
mod json;
pub mod lenient;
mod mapping;
mod node;
mod options;
mod parser;
mod scalar;
mod scanner;

pub use emit::{Style, emit};
pub use error::{Error, Position};
pub use json::to_node;
pub use node::{Node, Value};
pub use options::{Options, Schema};
pub use parser::parse_with;
pub use scalar::resolve;

/// Parses all documents of a stream with the default [`Options`].
pub fn parse(text: &str) -> Result<Vec<Node>, Error> {
    parse_with(text, &Options::default())
}

/// Parses a stream that has at most one document that is not null. Empty input is null.
pub fn parse_one(text: &str, options: &Options) -> Result<Node, Error> {
    let mut documents = parse_with(text, options)?.into_iter().filter(|node| !node.is_null());
    let first = documents.next().unwrap_or_default();
    match documents.next() {
        None => Ok(first),
        Some(second) => Err(Error::new(second.position, "expected one document, found a second")),
    }
}

/// Deserializes a single document with the default [`Options`].
pub fn from_str<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, Error> {
    parse_one(text, &Options::default())?.decode()
}

/// Serializes a value as one document in the default [`Style`].
pub fn to_string<T: serde::Serialize + ?Sized>(value: &T) -> Result<String, Error> {
    Ok(emit(&to_node(value)?, Style::default()))
}
