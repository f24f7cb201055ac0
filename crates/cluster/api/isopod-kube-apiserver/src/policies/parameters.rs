//! The objects that a binding gives its policy as `params`.

use std::sync::Arc;

use serde_json::Value;

use super::Policies;
use super::spec::{NotFoundAction, ParamKind, ParamRef};
use crate::ApiError;
use crate::registry::Served;

/// A binding whose `paramRef` cannot be resolved.
#[derive(Debug, thiserror::Error)]
pub(super) enum ParameterError {
    #[error("failed to find resource referenced by paramKind: {0:?}")]
    UnknownKind(String),
    #[error(
        "cannot use namespaced paramRef in policy binding that matches cluster-scoped resources"
    )]
    NoNamespace,
    #[error("paramRef.namespace must not be provided for a cluster-scoped `paramKind`")]
    NeedlessNamespace,
    #[error("paramRef.name and paramRef.selector are mutually exclusive")]
    NameAndSelector,
    #[error("one of name or selector must be provided")]
    NoNameOrSelector,
    #[error(transparent)]
    Selector(#[from] isopod_kube_schema::SelectorError),
    #[error("no params found for policy binding with `Deny` parameterNotFoundAction")]
    NotFound,
    #[error(transparent)]
    Conversion(#[from] ApiError),
}

impl Policies {
    /// Returns the resource of a `paramKind`.
    pub(super) fn parameter_resource(&self, kind: &ParamKind) -> Option<Arc<Served>> {
        let is_named = |served: &&Arc<Served>| {
            kind.api_version == served.api_version && kind.kind == served.kind
        };
        self.objects.registry.all().iter().find(is_named).cloned()
    }

    /// Returns the objects that a binding's `paramRef` selects.
    pub(super) async fn parameters(
        &self,
        kind: &ParamKind,
        reference: &ParamRef,
        request_namespace: &str,
    ) -> Result<Vec<Value>, ParameterError> {
        let ParamRef { name, namespace, selector, parameter_not_found_action } = reference;
        let served = self.parameter_resource(kind);
        let served = served.ok_or_else(|| ParameterError::UnknownKind(kind.kind.clone()))?;

        let namespace = match namespace {
            Some(_) if !served.namespaced => return Err(ParameterError::NeedlessNamespace),
            Some(namespace) => namespace.as_str(),
            None if served.namespaced => request_namespace,
            None => "",
        };
        if served.namespaced && namespace.is_empty() {
            return Err(ParameterError::NoNamespace);
        }

        let mut objects = self.objects.storage.all(&served.collection, namespace);
        match (name, selector) {
            (Some(name), None) => objects.retain(|object| object.name() == name),
            (None, Some(selector)) => {
                let selector = selector.parsed.as_ref().map_err(Clone::clone)?;
                objects.retain(|object| selector.matches(|key| object.label(key)));
            }
            (Some(_), Some(_)) => return Err(ParameterError::NameAndSelector),
            (None, None) => return Err(ParameterError::NoNameOrSelector),
        }
        if objects.is_empty() && *parameter_not_found_action == NotFoundAction::Deny {
            return Err(ParameterError::NotFound);
        }

        self.converter.convert_stored(&served, objects.iter_mut().collect()).await?;
        Ok(objects.iter().map(|object| served.view(object)).collect())
    }
}
