//! The built-in Kubernetes resources: their table, defaults, validation, selectors and columns.
//!
//! Everything here is a pure function on normalized JSON objects. A write normalizes the
//! object, then calls `set_defaults`, `prepare_create` or `prepare_update`, and `validate`.
//!
//! ```
//! use isopod_kube_kinds::Resource;
//!
//! let deployments = Resource::find("apps", "v1", "deployments").expect("built in");
//! assert_eq!(deployments.short_names, ["deploy"]);
//! assert_eq!(deployments.subresource("scale").map(|scale| scale.kind), Some("Scale"));
//! ```

mod autoscaler_annotations;
mod columns;
mod convert;
mod defaults;
mod device_taints;
mod disabled_fields;
mod equality;
mod fields;
pub mod json_path;
mod metadata;
mod pod_strategy;
pub mod release;
mod resource;
mod scale;
mod strategy;
mod validation;
mod warnings;

pub use columns::mark_default_storage_class;
pub use columns::{Column, age};
pub use defaults::set_defaults;
use isopod_kube_schema::{IndexSet, LabelSelector, Schedule, names};
pub use metadata::{NameCheck, validate_annotations, validate_labels, validate_metadata};
pub use resource::{Resource, Subresource};
pub use scale::scale_of;
pub use strategy::qos_class;
pub use validation::{is_cidr, validate_conversion_webhook};

/// Splits a dotted path after its first step. On such short texts, which every write looks up by the
/// hundred, `split_once` takes several times as long.
fn split_path(path: &str) -> (&str, Option<&str>) {
    match path.bytes().position(|byte| byte == b'.') {
        Some(dot) => (&path[..dot], Some(&path[dot + 1..])),
        None => (path, None),
    }
}
