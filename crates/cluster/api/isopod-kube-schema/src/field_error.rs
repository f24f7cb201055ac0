//! Validation errors: a field's path, a reason and a detail, worded as Kubernetes words them.

use std::fmt::{self, Write};

use serde_json::{Value, json};

/// The path of a field, such as `spec.containers[0].name` or `metadata.labels[app]`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FieldPath(String);

impl FieldPath {
    /// Returns a path that begins at the object's root. `path` may hold dots.
    pub fn new(path: &str) -> Self {
        Self(path.to_owned())
    }

    /// Returns the path of a field below this one.
    #[must_use]
    pub fn child(&self, name: &str) -> Self {
        // Validation builds hundreds of paths for a pod, and this is faster than `concat`.
        let mut path = String::with_capacity(self.0.len() + 1 + name.len());
        if !self.0.is_empty() {
            path.push_str(&self.0);
            path.push('.');
        }
        path.push_str(name);
        Self(path)
    }

    /// Returns the path of a list's element or a map's entry.
    #[must_use]
    pub fn at(&self, index: impl fmt::Display) -> Self {
        const USUAL_INDEX_BYTES: usize = 16;
        let mut path = String::with_capacity(self.0.len() + USUAL_INDEX_BYTES);
        path.push_str(&self.0);
        write!(path, "[{index}]").expect("a string takes every write");
        Self(path)
    }

    /// Returns an error for this field that shows no value.
    pub fn error(&self, reason: Reason, detail: impl Into<String>) -> FieldError {
        FieldError { field: self.clone(), reason, value: None, detail: detail.into() }
    }

    /// Reports a missing value.
    pub fn required(&self, detail: impl Into<String>) -> FieldError {
        self.error(Reason::Required, detail)
    }

    /// Reports a field that must not be set or changed.
    pub fn forbidden(&self, detail: impl Into<String>) -> FieldError {
        self.error(Reason::Forbidden, detail)
    }

    /// Reports a malformed value.
    pub fn invalid(&self, value: impl Into<Value>, detail: impl Into<String>) -> FieldError {
        self.error(Reason::Invalid, detail).with_value(value)
    }

    /// Reports a value that must be unique.
    pub fn duplicate(&self, value: impl Into<Value>) -> FieldError {
        self.error(Reason::Duplicate, "").with_value(value)
    }

    /// Reports a reference to something that does not exist.
    pub fn not_found(&self, value: impl Into<Value>) -> FieldError {
        self.error(Reason::NotFound, "").with_value(value)
    }

    /// Reports a value outside an enumeration.
    pub fn not_supported(&self, value: impl Into<Value>, supported: &[&str]) -> FieldError {
        let quoted: Vec<String> = supported.iter().map(|value| json!(value).to_string()).collect();
        let detail = format!("supported values: {}", quoted.join(", "));
        self.error(Reason::NotSupported, detail).with_value(value)
    }

    /// Reports a value longer than `max` bytes.
    pub fn too_long(&self, max: usize) -> FieldError {
        let unit = if max == 1 { "byte" } else { "bytes" };
        self.error(Reason::TooLong, format!("may not be more than {max} {unit}"))
    }

    /// Reports a list or map with `count` entries, where `max` are allowed.
    pub fn too_many(&self, count: usize, max: usize) -> FieldError {
        let unit = if max == 1 { "item" } else { "items" };
        self.error(Reason::TooMany, format!("must have at most {max} {unit}")).with_value(count)
    }
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "<nil>" } else { &self.0 })
    }
}

/// The reason for a [`FieldError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// A referenced value does not exist.
    NotFound,
    /// A value is missing.
    Required,
    /// A value occurs twice.
    Duplicate,
    /// A value is malformed.
    Invalid,
    /// A value has the wrong type.
    TypeInvalid,
    /// A value is outside an enumeration.
    NotSupported,
    /// A value is not allowed here.
    Forbidden,
    /// A value is too long.
    TooLong,
    /// A list or map has too many entries.
    TooMany,
    /// The check itself failed.
    Internal,
}

impl Reason {
    /// Returns the `reason` of a Status cause, and the words that begin its message.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::NotFound => ("FieldValueNotFound", "Not found"),
            Self::Required => ("FieldValueRequired", "Required value"),
            Self::Duplicate => ("FieldValueDuplicate", "Duplicate value"),
            Self::Invalid => ("FieldValueInvalid", "Invalid value"),
            Self::TypeInvalid => ("FieldValueTypeInvalid", "Invalid value"),
            Self::NotSupported => ("FieldValueNotSupported", "Unsupported value"),
            Self::Forbidden => ("FieldValueForbidden", "Forbidden"),
            Self::TooLong => ("FieldValueTooLong", "Too long"),
            Self::TooMany => ("FieldValueTooMany", "Too many"),
            Self::Internal => ("InternalError", "Internal error"),
        }
    }
}

/// One cause of a 422 response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldError {
    /// The field.
    pub field: FieldPath,
    /// The reason.
    pub reason: Reason,
    /// The offending value, if the message shows it.
    pub value: Option<Value>,
    /// The explanation; it may be empty.
    pub detail: String,
}

impl FieldError {
    /// Makes the message show the offending value.
    #[must_use]
    pub fn with_value(self, value: impl Into<Value>) -> Self {
        Self { value: Some(value.into()), ..self }
    }

    /// Returns the message without the field: `Invalid value: -1: must be positive`.
    pub fn message(&self) -> String {
        let value = self.value.as_ref().map(Value::to_string);
        let detail = Some(self.detail.clone()).filter(|detail| !detail.is_empty());
        let parts = [Some(self.reason.names().1.to_owned()), value, detail];
        parts.into_iter().flatten().collect::<Vec<_>>().join(": ")
    }

    /// Returns the entry for a Status's `details.causes`.
    pub fn cause(&self) -> Value {
        let reason = self.reason.names().0;
        let field = self.field.to_string();
        json!({"reason": reason, "message": self.message(), "field": field})
    }
}

impl fmt::Display for FieldError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.field, self.message())
    }
}
