//! Administrative access to devices, which a namespace must allow by a label.

use isopod_kube_schema::FieldPath;
use serde_json::Value;

use crate::{Refusal, Request, Verdict, items};

const LABEL: &str = "resource.kubernetes.io/admin-access";

/// Refuses a claim, a template or an allocation that asks for `adminAccess` without the label.
pub(crate) fn check_admin_access(request: &Request<'_>, object: &Value) -> Verdict {
    let requested = |spec: &Value| {
        let mut requests = items(&spec["devices"]["requests"]).iter();
        let index = requests.position(|request| request["exactly"]["adminAccess"] == true)?;
        Some(FieldPath::new("spec.devices.requests").at(index))
    };
    let allocated = |claim: &Value| {
        let mut results = items(&claim["status"]["allocation"]["devices"]["results"]).iter();
        let index = results.position(|result| result["adminAccess"] == true)?;
        Some(FieldPath::new("status.allocation.devices.results").at(index))
    };
    let path = if request.creates("ResourceClaim") {
        requested(&object["spec"])
    } else if request.creates("ResourceClaimTemplate") {
        requested(&object["spec"]["spec"])
    } else if request.updates("ResourceClaim", "status") && allocated(request.old).is_none() {
        allocated(object)
    } else {
        None
    };
    let Some(path) = path else { return Ok(()) };
    let namespace = request.context.get("Namespace", "", request.namespace);
    if namespace.is_some_and(|namespace| namespace["metadata"]["labels"][LABEL] == "true") {
        return Ok(());
    }
    Err(Refusal::Invalid(vec![path.child("adminAccess").forbidden(format!(
        "admin access to devices requires the `{LABEL}: true` label on the containing namespace"
    ))]))
}
