//! Warnings about resources that are deprecated, or that isopod stores but does not act on.

use crate::registry::Served;

/// Returns the warning for any request to a deprecated resource.
pub(crate) fn deprecation(served: &Served) -> Option<&'static str> {
    match served.builtin?.kind {
        "ComponentStatus" => Some("v1 ComponentStatus is deprecated in v1.19+"),
        "Endpoints" => {
            Some("v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice")
        }
        _ => None,
    }
}

/// Returns the warning for a write of an object that will have no effect.
pub(crate) fn no_effect(served: &Served) -> Option<&'static str> {
    match served.builtin?.kind {
        "FlowSchema" | "PriorityLevelConfiguration" => {
            Some("isopod limits requests by user: this object is stored but has no effect")
        }
        _ => None,
    }
}
