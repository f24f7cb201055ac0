//! Validation of built-in kinds.

use isopod_kube_schema::FieldError;
use serde_json::Value;

use crate::{NameCheck, Resource, names, validate_metadata};

impl Resource {
    /// Validates a prepared object. `old` is the stored object, for an update through
    /// `subresource`, which is empty for the object itself.
    pub fn validate(
        &self,
        _subresource: &str,
        new: &Value,
        old: Option<&Value>,
    ) -> Vec<FieldError> {
        validate_metadata(new, old, self.namespaced, self.name_check())
    }

    fn name_check(&self) -> NameCheck {
        match (self.group, self.kind) {
            (_, "Namespace" | "StatefulSet") => names::dns_label,
            (_, "Service") => names::dns_1035_label,
            ("rbac.authorization.k8s.io", _)
            | ("", "Event")
            | (
                _,
                "IPAddress" | "APIService" | "CertificateSigningRequest" | "PodDisruptionBudget",
            ) => names::path_segment,
            _ => names::dns_subdomain,
        }
    }
}
