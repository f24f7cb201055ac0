//! A version of a definition as a served resource.

use isopod_kube_crd::Version;
use isopod_kube_kinds::Subresource;
use isopod_kube_patch::Schema;
use isopod_kube_schema::{DecodeError, FieldError};
use serde_json::Value;

use super::Conversion;
use crate::Result;
use crate::decode::metadata_text;
use crate::registry::Served;
use crate::strategy::Strategy;

const VERBS: [&str; 8] =
    ["delete", "deletecollection", "get", "list", "patch", "create", "update", "watch"];
const SUBRESOURCE_VERBS: &[&str] = &["get", "patch", "update"];
const SUBRESOURCES: [Subresource; 2] = [
    Subresource { name: "status", api_version: "", kind: "", verbs: SUBRESOURCE_VERBS },
    Subresource {
        name: "scale",
        api_version: "autoscaling/v1",
        kind: "Scale",
        verbs: SUBRESOURCE_VERBS,
    },
];

/// Returns the resource under the definition's accepted names.
pub(super) fn served(definition: &Value, version: Version) -> Served {
    let spec = &definition["spec"];
    let names = &definition["status"]["acceptedNames"];
    let string = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let strings = |list: &Value| list.as_array().into_iter().flatten().map(string).collect();
    Served {
        api_version: version.api_version(),
        group: string(&spec["group"]),
        version: version.name().to_owned(),
        kind: string(&names["kind"]),
        list_kind: string(&names["listKind"]),
        plural: string(&names["plural"]),
        singular: string(&names["singular"]),
        namespaced: spec["scope"] == "Namespaced",
        short_names: strings(&names["shortNames"]),
        categories: strings(&names["categories"]),
        verbs: VERBS.into(),
        subresources: SUBRESOURCES
            .into_iter()
            .filter(|s| version.has_subresource(s.name))
            .collect(),
        collection: metadata_text(definition, "name").to_owned(),
        builtin: None,
        conversion: version
            .conversion_webhook()
            .map(|(webhook, stored_version)| Conversion { webhook, stored_version }),
        strategy: Box::new(Custom { version }),
    }
}

struct Custom {
    version: Version,
}

impl Strategy for Custom {
    fn schema(&self) -> Schema<'_> {
        Schema::Custom(self.version.schema())
    }

    fn normalize(&self, object: &mut Value) -> std::result::Result<Vec<String>, DecodeError> {
        self.version.prune(object)
    }

    fn prune_unknown(&self, object: &mut Value) -> std::result::Result<Vec<String>, DecodeError> {
        self.version.prune_unknown(object)
    }

    fn set_defaults(&self, object: &mut Value) {
        self.version.set_defaults(object);
    }

    fn prepare_create(&self, object: &mut Value, _now: &str) {
        self.version.prepare_create(object);
    }

    fn prepare_update(&self, subresource: &str, new: &mut Value, old: &Value) {
        self.version.prepare_update(subresource, new, old);
    }

    fn reset_fields(&self, subresource: &str) -> &[&str] {
        self.version.reset_fields(subresource)
    }

    fn validate(&self, _subresource: &str, new: &Value, old: Option<&Value>) -> Vec<FieldError> {
        self.version.validate(new, old)
    }

    fn warnings(&self, new: &Value, old: Option<&Value>) -> Vec<String> {
        isopod_kube_crd::finalizer_warnings(new, old)
    }

    fn deprecation_warning(&self) -> Option<String> {
        self.version.deprecation_warning()
    }

    fn serves_stored_form(&self) -> bool {
        false
    }

    fn write_stored(&self, object: &mut Value) {
        self.version.write_stored(object);
    }

    fn read_stored(&self, object: &mut Value) {
        self.version.read_stored(object);
    }

    fn selectable_name(&self, field: &str) -> Option<String> {
        self.version.selectable_names().find(|name| *name == field).map(str::to_owned)
    }

    fn selectable_fields(&self, stored: &Value) -> Vec<(String, String)> {
        let mut object = stored.clone();
        self.version.read_stored(&mut object);
        self.version.selectable_fields(&object)
    }

    fn columns(&self) -> Value {
        self.version.columns()
    }

    fn cells(&self, object: &Value, now_seconds: i64) -> Vec<Value> {
        self.version.cells(object, now_seconds)
    }

    fn scale(&self, object: &Value) -> Result<Value> {
        Ok(self.version.scale(object))
    }

    fn missing_replicas(&self, object: &Value) -> Option<&str> {
        self.version.missing_replicas(object)
    }

    fn set_replicas(&self, object: &mut Value, replicas: i64) {
        self.version.set_replicas(object, replicas);
    }
}
