//! Plans, state and values as text and as JSON, in the formats of OpenTofu.
//!
//! ```
//! use isopod_infra_values::Value;
//!
//! assert_eq!(isopod_infra_render::format_value(&Value::strings(["a"])), "tolist([\n  \"a\",\n])");
//! ```

mod config_json;
mod diff;
mod diff_text;
mod graph;
mod json;
mod text;
mod value;

use std::sync::Arc;

use isopod_infra_model::{ProviderSource, Providers, Resource, Schema};

pub use config_json::schema_json;
pub use graph::{dot, svg};
pub use json::{change_json, outputs_json, plan_json, state_json, value_json};
pub use text::{Counts, line_difference, object_text, plan_text, state_difference, state_text};
pub use value::format_value;

fn schema_of(
    providers: &dyn Providers,
    source: &ProviderSource,
    resource: &Resource,
) -> Option<Arc<Schema>> {
    providers.unconfigured(source).ok()?.resource_schema(resource.mode, &resource.kind)
}
