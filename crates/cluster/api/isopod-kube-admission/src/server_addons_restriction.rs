//! Confines the writes of a server's add-ons to the built-in objects.
//!
//! RBAC cannot do so: it sees no name in a `create`, and has no pattern for the names of private
//! Gateways' Services or of EndpointSlices.

use isopod_kube_types::{Meta, PartialObject};
use serde_json::Value;

use crate::object::decode;
use crate::{Refusal, Request, require};

const SERVICE_NAME_LABEL: &str = "kubernetes.io/service-name";

/// Checks a write by the user `system:isopod-addons`.
pub fn restrict_server_addons(request: &Request<'_>, object: &Value) -> Result<(), Refusal> {
    // A create has no old object, and a delete no new one.
    for version in [request.old, object].into_iter().filter(|version| !version.is_null()) {
        let version: PartialObject = decode(version)?;
        // The request names no kind for a custom resource.
        let kind = if request.kind.is_empty() { version.kind.as_str() } else { request.kind };
        let name = version.name();

        let is_built_in = match kind {
            "Service" => is_built_in_service(name),
            // A slice without the label belongs to no Service.
            "EndpointSlice" => version.label(SERVICE_NAME_LABEL).is_none_or(is_built_in_service),
            "IngressClass" | "GatewayClass" => name == "traefik",
            "StorageClass" => ["local-path", "local-sized", "replicated"].contains(&name),
            _ => true,
        };
        require(is_built_in, || {
            format!("the add-ons may write only their own objects, and not the {kind} {name:?}")
        })?;
    }
    Ok(())
}

fn is_built_in_service(name: &str) -> bool {
    let gateway_number = name.strip_prefix("isopod-gateway-");
    ["kube-dns", "metrics-server", "traefik"].contains(&name)
        || gateway_number.is_some_and(|number| number.parse::<u16>().is_ok())
}
