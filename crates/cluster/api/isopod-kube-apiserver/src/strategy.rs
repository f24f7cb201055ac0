//! The behaviour that differs between resources. Built-in kinds implement it here, and custom
//! resources from their CRD.

use isopod_base::times::Timestamp;
use isopod_kube_crd::{definition_warnings, record_stored_version, validate_definition};
use isopod_kube_kinds::{Resource, scale_of};
use isopod_kube_patch::Schema;
use isopod_kube_schema::{DecodeError, FieldError, normalize};
use serde_json::{Value, json};

use crate::Result;
use crate::custom::DEFINITION;

/// The rules of one resource in one version. Objects are in that version unless stated otherwise.
/// `subresource` is empty for the object itself.
pub(crate) trait Strategy: Send + Sync {
    /// Returns the schema for patches and field ownership.
    fn schema(&self) -> Schema<'_>;

    /// Checks types and prunes an object whose `metadata` is already normalized. Returns the
    /// paths of the unknown fields.
    fn normalize(&self, object: &mut Value) -> std::result::Result<Vec<String>, DecodeError>;

    /// Like [`Self::normalize`], but leaves a custom object's nulls for validation to refuse. That
    /// is Kubernetes' treatment of what an apply or a webhook produces.
    fn prune_unknown(&self, object: &mut Value) -> std::result::Result<Vec<String>, DecodeError> {
        self.normalize(object)
    }

    fn set_defaults(&self, object: &mut Value);

    /// Resets the status and sets the generation of a new object. `now` is in RFC 3339.
    fn prepare_create(&self, object: &mut Value, now: &str);

    /// Restores what this request may not change, and advances the generation.
    fn prepare_update(&self, subresource: &str, new: &mut Value, old: &Value);

    /// Returns the dotted paths whose changes [`Self::prepare_update`] discards.
    fn reset_fields(&self, subresource: &str) -> &[&str];

    /// Validates a prepared object, with its metadata.
    fn validate(&self, subresource: &str, new: &Value, old: Option<&Value>) -> Vec<FieldError>;

    /// Returns the warnings for a valid object.
    fn warnings(&self, _new: &Value, _old: Option<&Value>) -> Vec<String> {
        Vec::new()
    }

    /// Returns the warnings for a valid write to the status.
    fn status_warnings(&self, _new: &Value) -> Vec<String> {
        Vec::new()
    }

    /// Returns the warning for every request to a deprecated version.
    fn deprecation_warning(&self) -> Option<String> {
        None
    }

    /// Whether [`Self::read_stored`] would leave every stored object as it is. If so, stored
    /// bytes go to clients without being parsed.
    fn serves_stored_form(&self) -> bool;

    /// Converts an object to its stored form.
    fn write_stored(&self, object: &mut Value);

    /// Converts a stored object to this version.
    fn read_stored(&self, object: &mut Value);

    /// Returns the name in [`Self::selectable_fields`] of a selector's field, if it is supported.
    /// It is not asked about `metadata.name` and `metadata.namespace`.
    fn selectable_name(&self, field: &str) -> Option<String>;

    /// Returns the selectable fields of a stored object, with their values.
    fn selectable_fields(&self, stored: &Value) -> Vec<(String, String)>;

    /// Returns a Table's `columnDefinitions`.
    fn columns(&self) -> Value;

    /// Returns an object's cells in a Table.
    fn cells(&self, object: &Value, now_seconds: i64) -> Vec<Value>;

    /// Returns the `autoscaling/v1` Scale of an object with that subresource.
    fn scale(&self, object: &Value) -> Result<Value>;

    /// Returns the path of the field that a Scale's `spec.replicas` stands for, if the object lacks it.
    fn missing_replicas(&self, _object: &Value) -> Option<&str> {
        None
    }

    /// Sets the field that a Scale's `spec.replicas` stands for.
    fn set_replicas(&self, object: &mut Value, replicas: i64);
}

/// The strategy of a built-in resource.
pub(crate) struct Builtin(pub(crate) &'static Resource);

impl Strategy for Builtin {
    fn schema(&self) -> Schema<'_> {
        Schema::Builtin(self.0.message())
    }

    fn normalize(&self, object: &mut Value) -> std::result::Result<Vec<String>, DecodeError> {
        normalize(self.0.message(), object)
    }

    fn set_defaults(&self, object: &mut Value) {
        self.0.set_defaults(object);
    }

    fn prepare_create(&self, object: &mut Value, now: &str) {
        self.0.prepare_create(object, now);
        if self.0.kind == DEFINITION {
            record_stored_version(object);
        }
    }

    fn prepare_update(&self, subresource: &str, new: &mut Value, old: &Value) {
        self.0.stamp_taints(new, Some(old), Timestamp::now().seconds());
        self.0.prepare_update(subresource, new, old);
        if self.0.kind == DEFINITION && subresource.is_empty() {
            record_stored_version(new);
        }
    }

    fn reset_fields(&self, subresource: &str) -> &[&str] {
        self.0.reset_fields(subresource)
    }

    fn validate(&self, subresource: &str, new: &Value, old: Option<&Value>) -> Vec<FieldError> {
        // The annotations of this version hold metrics, which only the stored version can check.
        if self.0.api_version == "autoscaling/v1" {
            let stored = |object: &Value| {
                let mut object = object.clone();
                self.0.to_storage(&mut object);
                object
            };
            return self.0.storage().validate(subresource, &stored(new), old.map(stored).as_ref());
        }

        let mut errors = self.0.validate(subresource, new, old);
        if errors.is_empty() {
            errors.extend(self.0.validate_issue_time(new, old, Timestamp::now().seconds()));
        }
        if self.0.kind == DEFINITION {
            errors.extend(validate_definition(new, old));
        }
        errors
    }

    fn warnings(&self, new: &Value, old: Option<&Value>) -> Vec<String> {
        if self.0.kind == DEFINITION {
            // Controllers update their definitions often, so only what is new gets a warning.
            let known = old.map(definition_warnings).unwrap_or_default();
            let mut warnings = definition_warnings(new);
            warnings.retain(|warning| !known.contains(warning));
            return warnings;
        }
        [self.0.warnings(new, old), self.0.conversion_warnings(new)].concat()
    }

    fn status_warnings(&self, new: &Value) -> Vec<String> {
        self.0.status_warnings(new)
    }

    fn serves_stored_form(&self) -> bool {
        self.0.is_stored_as_served()
    }

    fn write_stored(&self, object: &mut Value) {
        self.0.to_storage(object);
    }

    fn read_stored(&self, object: &mut Value) {
        self.0.from_storage(object);
    }

    fn selectable_name(&self, field: &str) -> Option<String> {
        self.0.selectable_name(field).map(str::to_owned)
    }

    fn selectable_fields(&self, stored: &Value) -> Vec<(String, String)> {
        let fields = self.0.selectable_fields(stored).into_iter();
        fields.map(|(name, value)| (name.to_owned(), value)).collect()
    }

    fn columns(&self) -> Value {
        (self.0.columns().iter())
            .map(|column| {
                json!({"name": column.name, "type": column.cell_type, "format": column.format,
                    "description": "", "priority": column.priority})
            })
            .collect()
    }

    fn cells(&self, object: &Value, now_seconds: i64) -> Vec<Value> {
        self.0.cells(object, now_seconds)
    }

    fn scale(&self, object: &Value) -> Result<Value> {
        Ok(scale_of(object))
    }

    fn set_replicas(&self, object: &mut Value, replicas: i64) {
        object["spec"]["replicas"] = replicas.into();
    }
}
