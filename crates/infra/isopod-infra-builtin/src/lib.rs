//! The built-in providers and provisioners, which need no download.
//!
//! ```
//! use isopod_infra_model::{Mode, Provider};
//!
//! let provider = isopod_infra_builtin::TerraformProvider::new(Default::default());
//! assert_eq!(provider.resource_types(Mode::Managed), ["terraform_data"]);
//! ```

mod cluster_objects;
mod connection;
mod engine_objects;
mod error;
mod isopod;
mod machines;
mod provisioners;
mod ssh;
mod terraform;

use std::collections::BTreeMap;
use std::sync::Arc;

use isopod_infra_model::{Mode, ProviderSchema, Schema};

use error::BuiltinError;
pub use isopod::IsopodProvider;
pub use provisioners::{BuiltinProvisioners, InterruptibleProvisioners, UNUSABLE_CONNECTION};
pub use terraform::{TerraformProvider, literal};

/// The schemas of a built-in provider.
struct Schemas {
    provider: ProviderSchema,
    resources: BTreeMap<(Mode, &'static str), Arc<Schema>>,
}

impl Schemas {
    fn get(&self, mode: Mode, kind: &str) -> Option<Arc<Schema>> {
        self.resources
            .iter()
            .find(|(key, _)| **key == (mode, kind))
            .map(|(_, schema)| schema.clone())
    }

    fn types(&self, mode: Mode) -> Vec<String> {
        self.resources
            .keys()
            .filter(|(other, _)| *other == mode)
            .map(|(_, kind)| (*kind).into())
            .collect()
    }

    fn upgrade(
        &self,
        kind: &str,
        stored: &isopod_infra_model::Object,
    ) -> isopod_infra_model::Reply {
        self.get(Mode::Managed, kind)
            .map_or(Ok(isopod_infra_values::Value::NULL), |schema| {
                stored.value(&schema).map(|value| value.deep_unmarked())
            })
            .into()
    }
}

/// Returns a string attribute, which is empty if it is null.
fn text<'a>(object: &'a isopod_infra_values::Value, name: &str) -> &'a str {
    object.get(name).as_str().unwrap_or_default()
}

/// Returns an object with some attributes replaced.
fn with(
    object: &isopod_infra_values::Value,
    changes: impl IntoIterator<Item = (&'static str, isopod_infra_values::Value)>,
) -> isopod_infra_values::Value {
    let mut attributes = object.attributes().cloned().unwrap_or_default();
    for (name, value) in changes {
        attributes.get_mut(name).into_iter().for_each(|slot| *slot = value.clone());
    }
    isopod_infra_values::Value::Object(attributes.into())
}
