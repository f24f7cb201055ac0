//! OpenAPI v2 and v3 documents for built-in and custom Kubernetes resources.
//!
//! Built-in types come from the type table, and the most used ones have descriptions. This crate
//! does no IO and caches no document.
//!
//! ```
//! use isopod_kube_openapi::{Dialect, Resource, document};
//!
//! let secrets = Resource {
//!     api_version: "v1", kind: "Secret", list_kind: "SecretList", plural: "secrets",
//!     namespaced: true, verbs: &["get"], ..Resource::default()
//! };
//! let v3 = document(Dialect::V3, "v1.34.3", &[secrets]);
//! let secret = &v3["components"]["schemas"]["io.k8s.api.core.v1.Secret"];
//! assert_eq!(secret["properties"]["immutable"]["type"], "boolean");
//! ```

mod builtin;
mod custom;
mod definitions;
mod descriptions;
mod paths;
mod protobuf;

use serde_json::{Map, Value, json};

use crate::definitions::Definitions;
pub use crate::protobuf::{PROTOBUF_MEDIA_TYPE, encode_v2};

/// The version of the OpenAPI specification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// Swagger 2.0.
    V2,
    /// OpenAPI 3.0.
    V3,
}

/// A resource in one API version.
#[derive(Debug, Clone, Default)]
pub struct Resource<'a> {
    /// The `apiVersion`: `v1`, `apps/v1`.
    pub api_version: &'a str,
    /// The kind of its objects.
    pub kind: &'a str,
    /// The kind of its lists.
    pub list_kind: &'a str,
    /// The name in URLs.
    pub plural: &'a str,
    /// Whether its objects live in namespaces.
    pub namespaced: bool,
    /// The verbs that it serves.
    pub verbs: &'a [&'a str],
    /// The media types of the patches that it accepts.
    pub patch_types: &'a [&'a str],
    /// Its subresources.
    pub subresources: Vec<Subresource<'a>>,
    /// The `openAPIV3Schema` of a custom resource.
    pub schema: Option<&'a Value>,
}

/// A subresource.
#[derive(Debug, Clone, Copy)]
pub struct Subresource<'a> {
    /// The name in URLs.
    pub name: &'a str,
    /// The `apiVersion` of its bodies.
    pub api_version: &'a str,
    /// The kind of its bodies.
    pub kind: &'a str,
    /// The verbs that it serves.
    pub verbs: &'a [&'a str],
}

/// Returns the document for these resources, with every type that they refer to.
pub fn document(dialect: Dialect, release: &str, resources: &[Resource<'_>]) -> Value {
    let mut definitions = Definitions::new(dialect);
    let mut paths = Map::new();
    for resource in resources {
        paths::add(resource, &mut definitions, &mut paths);
    }
    let mut document = json!({"info": {"title": "Kubernetes", "version": release}});
    document["paths"] = paths.into();
    match dialect {
        Dialect::V2 => {
            document["swagger"] = "2.0".into();
            document["definitions"] = definitions.finish();
        }
        Dialect::V3 => {
            document["openapi"] = "3.0.0".into();
            document["components"]["schemas"] = definitions.finish();
        }
    }
    document
}

/// The extension by which clients find the schema and the operations of a kind.
const KIND_EXTENSION: &str = "x-kubernetes-group-version-kind";

fn group_version_kind(api_version: &str, kind: &str) -> Value {
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    json!({"group": group, "version": version, "kind": kind})
}
