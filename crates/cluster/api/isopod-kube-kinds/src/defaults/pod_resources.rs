//! The defaults of a pod's own `resources`, which follow from those of its containers.
//!
//! They are set after admission, when a pod is created or resized, so that they count the
//! containers that a webhook adds and the amounts that a LimitRange fills in.

use isopod_kube_schema::{Object, Quantity};
use serde_json::{Map, Value};

use super::fill;

/// Completes the resources of a pod that has any. Each step reads the results of the one before.
pub(crate) fn pod_resources(spec: &mut Value) {
    if has_pod_resources(spec) {
        huge_page_limits(spec);
        requests(spec);
        limits(spec);
    }
}

/// Returns whether a pod has requests or limits of its own.
pub(crate) fn has_pod_resources(spec: &Value) -> bool {
    ["requests", "limits"].iter().any(|list| !spec["resources"][list].is_null())
}

/// Limits each size of huge pages to the containers' total, unless the pod has its own request or
/// limit for that size.
fn huge_page_limits(spec: &mut Value) {
    let sizes = containers(spec).flat_map(|own| huge_pages(&own["resources"]["limits"]));
    for name in Vec::from_iter(sizes) {
        if spec["resources"]["requests"][&name].is_null()
            && let Some(total) = container_total(spec, "limits", &name)
        {
            fill(&mut spec["resources"]["limits"], &name, total.to_string());
        }
    }
}

/// A pod requests what its containers do, or else its limits. Huge pages cannot be overcommitted,
/// so their request is always the limit.
fn requests(spec: &mut Value) {
    let limits = spec["resources"]["limits"].clone();
    for name in ["cpu", "memory"] {
        let total = container_total(spec, "requests", name).map(|total| total.to_string().into());
        if let Some(request) = total.or_else(|| limits.get(name).cloned()) {
            fill(&mut spec["resources"]["requests"], name, request);
        }
    }
    for name in huge_pages(&limits) {
        fill(&mut spec["resources"]["requests"], &name, limits[&name].clone());
    }
}

/// If every container has a limit, the pod's is their total, or its own request if that is more.
fn limits(spec: &mut Value) {
    let requests = spec["resources"]["requests"].clone();
    for name in huge_pages(&requests).chain(["cpu", "memory"].map(String::from)) {
        let Ok(request) = requests[&name].text().parse::<Quantity>() else { continue };
        let is_limited = containers(spec).all(|own| !own["resources"]["limits"][&name].is_null());
        if is_limited && let Some(total) = container_total(spec, "limits", &name) {
            fill(&mut spec["resources"]["limits"], &name, request.max(total).to_string());
        }
    }
}

fn containers(spec: &Value) -> impl Iterator<Item = &Value> {
    let lists = ["containers", "initContainers", "ephemeralContainers"];
    lists.into_iter().flat_map(|list| spec[list].items())
}

/// Returns the names in a resource list that are sizes of huge pages.
fn huge_pages(amounts: &Value) -> impl Iterator<Item = String> {
    let names = amounts.as_object().into_iter().flat_map(Map::keys);
    names.filter(|name| name.starts_with("hugepages-")).cloned()
}

/// Returns the most of a resource that a pod's containers have at one time, or `None` if no
/// container names the resource. `amounts` is `requests` or `limits`.
///
/// Init containers run one at a time, each beside the sidecars that started before it. The regular
/// containers then run beside all sidecars.
pub(crate) fn container_total(spec: &Value, amounts: &str, name: &str) -> Option<Quantity> {
    let add = |sum: Option<Quantity>, container: &Value| {
        // Normalization has refused malformed quantities.
        let amount = container["resources"][amounts][name].text().parse::<Quantity>().ok();
        match (sum, amount) {
            (Some(sum), Some(amount)) => Some(sum + amount),
            _ => sum.or(amount),
        }
    };

    let mut running: Option<Quantity> = None;
    let mut peak: Option<Quantity> = None;
    for container in spec["initContainers"].items() {
        let total = add(running, container);
        peak = peak.max(total);
        let is_sidecar = container["restartPolicy"] == "Always";
        if is_sidecar {
            running = total;
        }
    }
    for container in spec["containers"].items() {
        running = add(running, container);
        peak = peak.max(running);
    }
    peak
}
