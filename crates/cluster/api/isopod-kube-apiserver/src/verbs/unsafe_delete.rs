//! The deletion option for objects that cannot be read from storage (KEP-3926).
//!
//! A server serves only objects that it has read, so the option never applies. It is
//! refused as kube-apiserver refuses it for a readable object.

use isopod_kube_auth::Attributes;
use isopod_kube_schema::FieldPath;

use super::Writer;
use crate::call::Call;
use crate::{ApiError, Result};

pub(super) const OPTION: &str = "ignoreStoreReadErrorWithClusterBreakingPotential";
const VERB: &str = "unsafe-delete-ignore-read-errors";

impl Writer {
    /// Fails if the call's DeleteOptions ask for an unsafe deletion.
    pub(super) async fn refuse_unsafe_deletion(&self, call: &Call) -> Result<()> {
        if call.options.get(OPTION).is_none_or(|value| *value != true) {
            return Ok(());
        }
        check_options(call)?;
        call.warnings.annotate("apiserver.k8s.io/unsafe-delete-ignore-read-error", "");

        let action = Attributes {
            verb: VERB,
            group: &call.served.group,
            resource: &call.served.plural,
            namespace: &call.namespace,
            name: &call.name,
            ..Attributes::default()
        };
        let decision = self.authorizer.decide(&call.user, &action);
        if !decision.allowed {
            let cause = format!("not permitted to do {VERB:?}, reason: {}", decision.reason);
            return Err(ApiError::forbidden(action.group, action.resource, action.name, &cause));
        }

        self.objects.storage.sync().await?;
        self.objects.storage.get(&call.key()).ok_or_else(|| call.not_found())?;
        let cause = "unsafe deletion is not allowed because the object is decodable from storage";
        Err(call.conflict(cause))
    }
}

fn check_options(call: &Call) -> Result<()> {
    let path = FieldPath::new(OPTION);
    let mut errors = Vec::new();
    for other in ["propagationPolicy", "orphanDependents", "gracePeriodSeconds", "preconditions"] {
        if call.options.get(other).is_some_and(|value| !value.is_null()) {
            errors.push(path.invalid(true, format!("cannot be set together with .{other}")));
        }
    }
    if errors.is_empty() && call.name.is_empty() {
        let detail = "is not allowed with DELETECOLLECTION, try again after removing the option";
        errors.push(path.invalid(true, detail));
    }

    if errors.is_empty() {
        return Ok(());
    }
    Err(ApiError::invalid("meta.k8s.io", "DeleteOptions", "", &errors))
}
