//! The objects that a binding gives its policy as `params`.

use std::sync::Arc;

use isopod_kube_kinds::LabelSelector;
use serde_json::Value;

use super::Policies;
use crate::ApiError;
use crate::registry::Served;

/// A binding whose `paramRef` cannot be resolved.
#[derive(Debug, thiserror::Error)]
pub(super) enum ParameterError {
    #[error("failed to find resource referenced by paramKind: {0}")]
    UnknownKind(Value),
    #[error(
        "cannot use namespaced paramRef in policy binding that matches cluster-scoped resources"
    )]
    NoNamespace,
    #[error("paramRef.namespace must not be provided for a cluster-scoped `paramKind`")]
    NeedlessNamespace,
    #[error(transparent)]
    Selector(#[from] isopod_kube_kinds::SelectorError),
    #[error("no params found for policy binding with `Deny` parameterNotFoundAction")]
    NotFound,
    #[error(transparent)]
    Conversion(#[from] ApiError),
}

impl Policies {
    /// Returns the resource of a `paramKind`.
    pub(super) fn parameter_resource(&self, kind: &Value) -> Option<Arc<Served>> {
        let is_named = |served: &&Arc<Served>| {
            kind["apiVersion"] == served.api_version && kind["kind"] == served.kind
        };
        self.objects.registry.all().iter().find(is_named).cloned()
    }

    /// Returns the objects that a binding's `paramRef` selects; one null if there is none to select.
    pub(super) async fn parameters(
        &self,
        kind: &Value,
        reference: &Value,
        request_namespace: &str,
    ) -> Result<Vec<Value>, ParameterError> {
        if kind.is_null() || reference.is_null() {
            return Ok(vec![Value::Null]);
        }

        let served = self.parameter_resource(kind);
        let served = served.ok_or_else(|| ParameterError::UnknownKind(kind["kind"].clone()))?;
        let namespace = if served.namespaced {
            reference["namespace"].as_str().unwrap_or(request_namespace)
        } else {
            ""
        };

        if served.namespaced && namespace.is_empty() {
            return Err(ParameterError::NoNamespace);
        }
        if !served.namespaced && reference["namespace"].is_string() {
            return Err(ParameterError::NeedlessNamespace);
        }

        let selector = LabelSelector::from_json(&reference["selector"])?;
        let mut objects = self.objects.storage.all(&served.collection, namespace);
        objects.retain(|object| {
            reference["name"].as_str().map_or_else(
                || selector.matches(|key| object.label(key)),
                |name| name == object.name(),
            )
        });
        if objects.is_empty() && reference["parameterNotFoundAction"] == "Deny" {
            return Err(ParameterError::NotFound);
        }
        self.converter.convert_stored(&served, objects.iter_mut().collect()).await?;
        Ok(objects.iter().map(|object| served.view(object)).collect())
    }
}
