//! Administrative access to devices, which a namespace must allow by a label.

use isopod_kube_schema::FieldPath;
use isopod_kube_types::Meta;
use isopod_kube_types::core::Namespace;
use serde_json::Value;

use crate::kinds::{DeviceRequest, ResourceClaim, ResourceClaimTemplate};
use crate::object::decode;
use crate::{Refusal, Request, Verdict};

const LABEL: &str = "resource.kubernetes.io/admin-access";

/// Refuses a claim, a template or an allocation that asks for `adminAccess` without the label.
pub(crate) fn check_admin_access(request: &Request<'_>, object: &Value) -> Verdict {
    let path = if request.creates("ResourceClaim") {
        admin_request(&decode(object)?)
    } else if request.creates("ResourceClaimTemplate") {
        admin_request(&decode::<ResourceClaimTemplate>(object)?.claim)
    } else if request.updates("ResourceClaim", "status")
        && admin_allocation(&decode(request.old)?).is_none()
    {
        admin_allocation(&decode(object)?)
    } else {
        None
    };
    let Some(path) = path else { return Ok(()) };

    let namespace: Option<Namespace> = request.get("", request.namespace)?;
    if namespace.is_some_and(|namespace| namespace.label(LABEL) == Some("true")) {
        return Ok(());
    }
    Err(Refusal::Invalid(vec![path.child("adminAccess").forbidden(format!(
        "admin access to devices requires the `{LABEL}: true` label on the containing namespace"
    ))]))
}

/// Returns the path of the first request for administrative access.
fn admin_request(claim: &ResourceClaim) -> Option<FieldPath> {
    let is_admin =
        |request: &DeviceRequest| request.exactly.as_ref().is_some_and(|exact| exact.admin_access);
    let index = claim.spec.devices.requests.iter().position(is_admin)?;
    Some(FieldPath::new("spec.devices.requests").at(index))
}

/// Returns the path of the first device that is allocated with administrative access.
fn admin_allocation(claim: &ResourceClaim) -> Option<FieldPath> {
    let devices = &claim.status.allocation.devices.results;
    let index = devices.iter().position(|device| device.admin_access)?;
    Some(FieldPath::new("status.allocation.devices.results").at(index))
}
