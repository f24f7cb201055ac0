//! Admission: the steps between decoding and storage that may change or refuse a write.
//!
//! Every write calls both phases, again for each retry after a conflict.

use serde_json::Value;

use crate::call::Call;
use crate::{ApiError, Result, Server};

/// The operation that is admitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Create,
    Update,
    Delete,
}

impl Server {
    /// Runs mutating admission on a defaulted object, which is null for a deletion. For a
    /// subresource with a kind of its own, such as Scale, the objects are of that kind. The object
    /// must be left normalized and defaulted: see [`Call::canonicalize`].
    pub(crate) async fn mutate(
        &self,
        call: &Call,
        operation: Operation,
        _object: &mut Value,
        _old: Option<&Value>,
    ) -> Result<()> {
        let needs_namespace = operation == Operation::Create && call.served.namespaced;
        if needs_namespace
            && self
                .storage
                .get(&isopod_kube_storage::Key::new("namespaces", "", &call.namespace))
                .is_none()
        {
            return Err(ApiError::not_found("", "namespaces", &call.namespace));
        }
        Ok(())
    }

    /// Runs validating admission on a valid object, just before it is stored.
    pub(crate) async fn admit(
        &self,
        call: &Call,
        operation: Operation,
        _object: &Value,
        _old: Option<&Value>,
    ) -> Result<()> {
        let is_permanent = matches!(call.name.as_str(), "default" | "kube-system" | "kube-public");
        if operation == Operation::Delete && call.served.is("Namespace") && is_permanent {
            return Err(ApiError::forbidden(
                "",
                "namespaces",
                &call.name,
                "this namespace may not be deleted",
            ));
        }
        Ok(())
    }
}
