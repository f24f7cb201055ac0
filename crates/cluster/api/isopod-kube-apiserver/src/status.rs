//! Errors as the API reports them: `Status` objects.

use isopod_kube_patch::PatchError;
use isopod_kube_schema::FieldError;
use isopod_kube_storage::StorageError;
use serde_json::{Value, json};

use crate::registry::Served;

/// A failed request.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// The HTTP status code.
    pub code: u16,
    /// The machine-readable reason: `NotFound`.
    pub reason: &'static str,
    /// The message that clients show.
    pub message: String,
    /// The Status's `details`, or null.
    pub details: Value,
}

impl ApiError {
    /// Returns an error without details.
    pub fn new(code: u16, reason: &'static str, message: impl Into<String>) -> Self {
        Self { code, reason, message: message.into(), details: Value::Null }
    }

    pub(crate) fn with_details(self, details: Value) -> Self {
        Self { details, ..self }
    }

    /// Returns a 400.
    pub fn bad_request(message: impl ToString) -> Self {
        Self::new(400, "BadRequest", message.to_string())
    }

    pub(crate) fn unauthorized() -> Self {
        Self::new(401, "Unauthorized", "Unauthorized")
    }

    /// Returns a 500.
    pub fn internal(cause: impl ToString) -> Self {
        let cause = cause.to_string();
        Self::new(500, "InternalError", format!("Internal error occurred: {cause}"))
            .with_details(json!({"causes": [{"message": cause}]}))
    }

    /// Reports a setting with which the server cannot start.
    pub(crate) fn bad_setting(message: impl ToString) -> Self {
        Self::new(500, "", message.to_string())
    }

    pub(crate) fn no_route() -> Self {
        Self::new(404, "NotFound", "the server could not find the requested resource")
            .with_details(json!({}))
    }

    pub(crate) fn method_not_allowed() -> Self {
        let message = "the server does not allow this method on the requested resource";
        Self::new(405, "MethodNotAllowed", message).with_details(json!({}))
    }

    pub(crate) fn not_implemented(feature: &str) -> Self {
        Self::new(501, "NotImplemented", format!("isopod does not implement {feature} yet"))
    }

    pub(crate) fn expired(message: impl Into<String>) -> Self {
        Self::new(410, "Expired", message)
    }

    pub(crate) fn not_found(group: &str, plural: &str, name: &str) -> Self {
        Self::new(404, "NotFound", format!("{} {name:?} not found", qualified(plural, group)))
            .with_details(details(group, plural, name))
    }

    /// Refuses a request. `name` is empty for a collection, and `plural` for a non-resource URL.
    pub(crate) fn forbidden(group: &str, plural: &str, name: &str, cause: &str) -> Self {
        let message = match (plural, name) {
            ("", _) => format!("forbidden: {cause}"),
            (_, "") => format!("{} is forbidden: {cause}", qualified(plural, group)),
            _ => format!("{} {name:?} is forbidden: {cause}", qualified(plural, group)),
        };
        Self::new(403, "Forbidden", message).with_details(details(group, plural, name))
    }

    pub(crate) fn already_exists(served: &Served, name: &str) -> Self {
        let message =
            format!("{} {name:?} already exists", qualified(&served.plural, &served.group));
        Self::new(409, "AlreadyExists", message).with_details(details(
            &served.group,
            &served.plural,
            name,
        ))
    }

    pub(crate) fn conflict(group: &str, plural: &str, name: &str, cause: &str) -> Self {
        let message = format!(
            "Operation cannot be fulfilled on {} {name:?}: {cause}",
            qualified(plural, group)
        );
        Self::new(409, "Conflict", message).with_details(details(group, plural, name))
    }

    pub(crate) fn invalid(group: &str, kind: &str, name: &str, errors: &[FieldError]) -> Self {
        let mut seen = std::collections::HashSet::new();
        let texts: Vec<_> = errors
            .iter()
            .map(ToString::to_string)
            .filter(|text| seen.insert(text.clone()))
            .collect();
        let summary =
            if texts.len() == 1 { texts.concat() } else { format!("[{}]", texts.join(", ")) };
        let mut details = details(group, kind, name);
        details["causes"] = errors.iter().map(FieldError::cause).collect();
        let message = format!("{} {name:?} is invalid: {summary}", qualified(kind, group));
        Self::new(422, "Invalid", message).with_details(details)
    }

    /// Reports a bad query parameter. `kind` is `CreateOptions`, `ListOptions` and so on.
    pub(crate) fn invalid_option(kind: &str, error: FieldError) -> Self {
        Self::invalid("meta.k8s.io", kind, "", &[error])
    }

    /// Returns the Status object.
    pub fn status(&self) -> Value {
        let mut status = json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
            "message": self.message, "code": self.code});
        if !self.reason.is_empty() {
            status["reason"] = self.reason.into();
        }
        if !self.details.is_null() {
            status["details"] = self.details.clone();
        }
        status
    }
}

/// Returns a successful Status.
pub(crate) fn success() -> Value {
    json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success"})
}

pub(crate) fn details(group: &str, kind: &str, name: &str) -> Value {
    [("name", name), ("group", group), ("kind", kind)]
        .into_iter()
        .filter(|(_, text)| !text.is_empty())
        .collect()
}

/// Returns `deployments.apps`, or `pods` for the core group.
pub(crate) fn qualified(name: &str, group: &str) -> String {
    if group.is_empty() { name.to_owned() } else { format!("{name}.{group}") }
}

impl From<StorageError> for ApiError {
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::Conflict => Self::new(409, "Conflict", error.to_string()),
            StorageError::Compacted => {
                Self::expired("The resourceVersion for the provided list is too old.")
            }
            StorageError::TooLarge => Self::new(500, "", error.to_string()),
            StorageError::Unavailable(_) | StorageError::Unreadable { .. } => Self::internal(error),
        }
    }
}

impl From<PatchError> for ApiError {
    fn from(error: PatchError) -> Self {
        let message = error.to_string();
        match error {
            PatchError::Malformed(_) => Self::bad_request(message),
            PatchError::Failed(_) | PatchError::TestFailed { .. } | PatchError::Schema(_) => {
                Self::new(500, "", message)
            }
            PatchError::TooLarge(_) => Self::new(
                413,
                "RequestEntityTooLarge",
                format!("Request entity too large: {message}"),
            ),
            PatchError::Conflicts(conflicts) => {
                let causes = conflicts.iter().map(|conflict| {
                    json!({"reason": "FieldManagerConflict", "field": conflict.field,
                        "message": format!("conflict with {}", conflict.manager)})
                });
                Self::new(409, "Conflict", message)
                    .with_details(json!({"causes": causes.collect::<Value>()}))
            }
        }
    }
}
