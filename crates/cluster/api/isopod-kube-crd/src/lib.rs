//! CustomResourceDefinitions: their validation and status, and the schemas of custom resources.
//!
//! Everything here is a pure function on JSON objects. The server calls conversion webhooks.
//!
//! ```
//! use isopod_kube_crd::Version;
//! use serde_json::json;
//!
//! let schema = json!({"type": "object", "properties": {"size": {"type": "integer", "default": 1}}});
//! let definition = json!({"spec": {"group": "example.com", "names": {"kind": "Widget"},
//!     "versions": [{"name": "v1", "storage": true, "schema": {"openAPIV3Schema": schema}}]}});
//! let mut widget = json!({"typo": true});
//! let v1 = &Version::all(&definition)[0];
//! assert_eq!(v1.prune(&mut widget)?, ["typo"]);
//! v1.set_defaults(&mut widget);
//! assert_eq!(widget, json!({"size": 1}));
//! # Ok::<(), isopod_kube_schema::DecodeError>(())
//! ```

mod columns;
mod definition;
mod formats;

mod pattern;
mod prune;
mod rules;
mod scale;
mod status;
mod structural;
mod validate;
mod version;
mod warnings;

pub use definition::validate_definition;
use isopod_yaml::lenient::{items, members, text};
use serde_json::Value;
pub use status::{
    CLEANUP_FINALIZER, has_condition, mark_terminating, next_status, record_stored_version,
};
pub use version::finalizer_warnings;
pub use version::{Version, version_priority};
pub use warnings::definition_warnings;

const EMBEDDED: &str = "x-kubernetes-embedded-resource";
const INT_OR_STRING: &str = "x-kubernetes-int-or-string";
const LIST_KEYS: &str = "x-kubernetes-list-map-keys";
const LIST_TYPE: &str = "x-kubernetes-list-type";
const MAP_TYPE: &str = "x-kubernetes-map-type";
const PRESERVE: &str = "x-kubernetes-preserve-unknown-fields";
const RULES: &str = "x-kubernetes-validations";

/// Returns the schema of an object's member.
fn member_schema<'a>(schema: &'a Value, name: &str) -> Option<&'a Value> {
    schema["properties"].get(name).or(schema.get("additionalProperties").filter(|s| s.is_object()))
}

/// Returns the value at a path of field names such as `.spec.size`, or null.
fn field<'a>(object: &'a Value, path: &str) -> &'a Value {
    path.trim_start_matches('.').split('.').fold(object, |value, name| &value[name])
}
