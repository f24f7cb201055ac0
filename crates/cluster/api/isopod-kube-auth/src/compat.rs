//! Released functions whose errors are strings.

use serde_json::Value;

use crate::{AuditPolicy, Rbac};

impl AuditPolicy {
    /// Reads a Policy object. The error describes the first problem.
    #[deprecated(note = "use `AuditPolicy::parse`")]
    pub fn from_json(policy: Value) -> Result<Self, String> {
        Self::parse(policy).map_err(|error| error.to_string())
    }
}

impl Rbac<'_> {
    /// Checks that the user holds all of `rules`. The error is the cause for a 403.
    #[deprecated(note = "use `Rbac::check_held`")]
    pub fn confirm_held(&self, namespace: &str, rules: &[Value]) -> Result<(), String> {
        self.check_held(namespace, rules).map_err(|error| error.to_string())
    }
}
