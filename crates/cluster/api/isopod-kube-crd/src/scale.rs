//! The scale subresource of a custom resource.

use isopod_kube_kinds::scale_of;
use isopod_kube_schema::{FieldError, FieldPath};
use serde_json::{Value, json};

use crate::{Version, field, text};

impl Version {
    fn scale_path(&self, name: &str) -> Option<&str> {
        self.spec()["subresources"]["scale"][name].as_str().filter(|path| !path.is_empty())
    }

    /// Returns an object's `autoscaling/v1` Scale. Missing counts are zero.
    pub fn scale(&self, object: &Value) -> Value {
        let read = |name| self.scale_path(name).map_or(&Value::Null, |path| field(object, path));
        let mut scale = scale_of(&json!({"metadata": object["metadata"],
            "spec": {"replicas": read("specReplicasPath")}, "status": {"replicas": read("statusReplicasPath")}}));
        if !text(read("labelSelectorPath")).is_empty() {
            scale["status"]["selector"] = read("labelSelectorPath").clone();
        }
        scale
    }

    /// Returns the `specReplicasPath`, if an object has no value there.
    pub fn missing_replicas(&self, object: &Value) -> Option<&str> {
        self.scale_path("specReplicasPath").filter(|path| field(object, path).is_null())
    }

    /// Sets the field that `specReplicasPath` names.
    pub fn set_replicas(&self, object: &mut Value, replicas: i64) {
        let Some(path) = self.scale_path("specReplicasPath") else { return };
        let target = path.split('.').skip(1).fold(object, |parent, name| {
            if !parent.is_object() {
                *parent = json!({});
            }
            &mut parent[name]
        });
        *target = replicas.into();
    }

    pub(crate) fn validate_replicas(&self, object: &Value) -> Vec<FieldError> {
        let check = |name| {
            let path = self.scale_path(name)?;
            let value = Some(field(object, path)).filter(|value| !value.is_null())?;
            let detail = match value.as_i64() {
                None | Some(..0) => "should be a non-negative integer".to_owned(),
                Some(count) if count > i32::MAX.into() => {
                    format!("should be less than or equal to {}", i32::MAX)
                }
                Some(_) => return None,
            };
            Some(FieldPath::new(path).invalid(value.clone(), detail))
        };
        ["specReplicasPath", "statusReplicasPath"].into_iter().filter_map(check).collect()
    }
}
