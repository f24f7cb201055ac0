//! The parts of a pod's status that describe its resource claims and the health of its devices.

use std::collections::HashSet;

use isopod_kube_schema::Object;
use serde_json::Value;

use crate::names;
use crate::validation::cursor::Cursor;

const MESSAGE_MAX_BYTES: usize = 1024;

pub(super) fn claims(status: &Cursor<'_>, spec: &Value) {
    let mut seen = HashSet::new();
    for claim in status.get("resourceClaimStatuses").items() {
        let name = claim.get("name");
        if named(&spec["resourceClaims"], name.value).is_none() {
            name.invalid("must match the name of an entry in `spec.resourceClaims`");
        }
        if !seen.insert(name.text()) {
            name.report([name.path.duplicate(name.text())]);
        }
        let object = claim.get("resourceClaimName");
        if !object.value.is_null() {
            object.check(names::dns_subdomain);
        }
    }
    status.find("extendedResourceClaimStatus").inspect(|claim| extended_claim(claim, spec));
}

/// Checks the claim that the scheduler made for a pod's extended resources.
fn extended_claim(claim: &Cursor<'_>, spec: &Value) {
    let mappings = claim.get("requestMappings");
    mappings.need("at least one request mapping is required");

    let mut seen = HashSet::new();
    for mapping in mappings.items() {
        let fields = ["containerName", "resourceName", "requestName"].map(|name| mapping.get(name));
        let [name, resource, request] = &fields;
        let lists = ["containers", "initContainers"];
        match lists.iter().find_map(|list| named(&spec[list], name.value)) {
            None => name.invalid(
                "must match the name of an entry in spec.initContainers.name or spec.containers.name",
            ),
            Some(container) if requested(container, resource.text()).is_none() => resource.invalid(
                "must match the extended resource name of an entry in \
                 spec.initContainers.resources.requests or spec.containers.resources.requests",
            ),
            Some(_) => {}
        }
        // Kubernetes reports this without the mapping's path.
        request.clone().moved(claim.path.child("requestName")).check(names::dns_label);
        if !seen.insert(mapping.value) {
            mapping.report(fields.iter().map(|field| field.path.duplicate(field.text())));
        }
    }
    claim.get("resourceClaimName").required_name(names::dns_subdomain);
}

/// Checks the `allocatedResourcesStatus` of each container.
pub(super) fn health(status: &Cursor<'_>, spec: &Value) {
    const FIELD: &str = "allocatedResourcesStatus";
    let extended = &status.value["extendedResourceClaimStatus"];
    for (statuses, list) in
        [("containerStatuses", "containers"), ("initContainerStatuses", "initContainers")]
    {
        for own in status.get(statuses).items() {
            let Some(resources) = own.find(FIELD) else { continue };
            let container = named(&spec[list], &own.value["name"]);
            for resource in resources.items() {
                container.inspect(|own| resource_name(&resource.get("name"), own, extended));
                devices(&resource.get("resources"));
            }
        }
    }
    for own in status.get("ephemeralContainerStatuses").items() {
        own.find(FIELD).inspect(|own| own.forbidden("must not be specified in container status"));
    }
}

fn resource_name(name: &Cursor<'_>, container: &Value, extended: &Value) {
    match name.text().strip_prefix("claim:") {
        Some(reference) if !uses_claim(container, reference, extended) => name.invalid(
            "must match one of the container's resource claims as 'claim:<claimName>/<requestName>' \
             when container.resources.claims[*].request is set or 'claim:<claimName>' when it is empty",
        ),
        None if requested(container, name.text()).is_none() => {
            name.invalid("must match one of the container's resource requests");
        }
        _ => {}
    }
}

/// Returns whether a container uses `CLAIM` or `CLAIM/REQUEST`, by name or as an extended resource.
fn uses_claim(container: &Value, reference: &str, extended: &Value) -> bool {
    let (claim, request) = match reference.split_once('/') {
        Some((claim, request)) => (claim, Some(request)),
        None => (reference, None),
    };
    let is_named = |own: &Value| own["name"] == claim && own["request"].as_str() == request;
    let is_mapped = |mapping: &Value| {
        extended["resourceClaimName"] == claim
            && mapping["containerName"] == container["name"]
            && mapping["requestName"].as_str() == request
            && requested(container, mapping["resourceName"].text()).is_some_and(|own| own != "0")
    };
    container["resources"]["claims"].items().iter().any(is_named)
        || extended["requestMappings"].items().iter().any(is_mapped)
}

fn devices(list: &Cursor<'_>) {
    let mut seen = HashSet::new();
    for device in list.items() {
        device.get("health").required_one_of("Healthy Unhealthy Unknown");

        let message = device.get("message");
        if message.value == "" {
            message.missing("must be non-empty if specified");
        }
        message.no_longer_than(MESSAGE_MAX_BYTES);

        let id = device.get("resourceID");
        if !seen.insert(id.text()) {
            id.report([id.path.duplicate(id.text())]);
        }
    }
}

fn named<'a>(list: &'a Value, name: &Value) -> Option<&'a Value> {
    list.items().iter().find(|item| item["name"] == *name)
}

fn requested<'a>(container: &'a Value, resource: &str) -> Option<&'a str> {
    container["resources"]["requests"][resource].as_str()
}
