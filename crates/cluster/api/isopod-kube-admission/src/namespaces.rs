//! The NamespaceLifecycle plugin.

use isopod_kube_types::core::{Namespace, NamespacePhase};

use crate::object::{Draft, decode, metadata};
use crate::{Operation, Refusal, Request, Verdict, require};

const PERMANENT: [&str; 3] = ["default", "kube-system", "kube-public"];

/// Keeps objects out of missing and terminating namespaces, and the system namespaces in place.
pub(crate) fn check_lifecycle(request: &Request<'_>, _: &mut Draft<'_>) -> Verdict {
    // Any other deletion is admitted, so that a terminating namespace can be emptied.
    if request.operation == Operation::Delete {
        let is_permanent = request.kind == "Namespace"
            && PERMANENT.contains(&metadata(request.old)?.name.as_str());
        return require(!is_permanent, || "this namespace may not be deleted");
    }

    // Updates remove finalizers, even from an object that has outlived its namespace.
    if request.namespace.is_empty() || request.operation == Operation::Update {
        return Ok(());
    }

    let namespace = request.context.get("Namespace", "", request.namespace);
    let namespace =
        namespace.ok_or_else(|| Refusal::NotFound("namespaces", request.namespace.into()))?;

    if request.operation == Operation::Create
        && decode::<Namespace>(&namespace)?.status.phase == Some(NamespacePhase::Terminating)
    {
        return Err(Refusal::Terminating(request.namespace.into()));
    }
    Ok(())
}
