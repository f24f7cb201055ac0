//! The NamespaceLifecycle plugin.

use serde_json::Value;

use crate::{Operation, Refusal, Request, Verdict, forbid, name};

/// Keeps objects out of missing and terminating namespaces, and the system namespaces in place.
pub(crate) fn check_lifecycle(request: &Request<'_>, _: &mut Value) -> Verdict {
    if request.operation == Operation::Delete {
        let is_permanent = request.kind == "Namespace"
            && matches!(name(request.old), "default" | "kube-system" | "kube-public");
        return if is_permanent { forbid("this namespace may not be deleted") } else { Ok(()) };
    }
    if request.namespace.is_empty() {
        return Ok(());
    }
    let namespace = request
        .context
        .get("Namespace", "", request.namespace)
        .ok_or(Refusal::NotFound("namespaces", request.namespace.into()))?;
    if request.operation == Operation::Create && namespace["status"]["phase"] == "Terminating" {
        return Err(Refusal::Terminating(request.namespace.into()));
    }
    Ok(())
}
