//! The EndpointSlices of each Service with a selector.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{address, backends, families, has_selector, hostname, inherited_labels, ports, target};
use crate::controller::{Change, Controller};
use crate::object::Object;
use crate::plan::Plan;
use crate::{Cache, Key, pods};

pub(crate) const SLICES: Controller =
    Controller::new("endpoint-slice-controller", "Service", reconcile).triggered_by(triggers);

pub(super) const SERVICE_LABEL: &str = "kubernetes.io/service-name";
pub(super) const MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";
const MANAGER: &str = "endpointslice-controller.k8s.io";
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
const ENDPOINTS_MAX: usize = 100;

/// Endpoints that can share slices, by their identity.
#[derive(Default)]
pub(super) struct Group {
    pub(super) family: String,
    pub(super) ports: Value,
    pub(super) endpoints: BTreeMap<String, Value>,
}

/// The endpoints that an owner should publish, by address family and ports.
#[derive(Default)]
pub(super) struct Groups(BTreeMap<String, Group>);

impl Groups {
    pub(super) fn entry(&mut self, family: &str, ports: Value) -> &mut Group {
        let group =
            || Group { family: family.into(), ports: ports.clone(), endpoints: BTreeMap::new() };
        self.0.entry(group_key(family, &ports)).or_insert_with(group)
    }

    pub(super) fn add(&mut self, family: &str, ports: Value, endpoint: Value) {
        self.entry(family, ports).endpoints.insert(identity(&endpoint), endpoint);
    }
}

/// Returns the Services whose backends a change of a pod affects.
pub(super) fn services_of_pod(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    let has_address = change
        .versions()
        .any(|pod| !pod["status"]["podIP"].is_null() || !pod["status"]["podIPs"].is_null());
    if has_address { change.selected_by(cache, "Service") } else { Vec::new() }
}

fn triggers(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    match change.kind() {
        "Pod" => services_of_pod(cache, change),
        "EndpointSlice" => change.owners("Service"),
        "Node" if change.old.label(ZONE_LABEL) != change.new.label(ZONE_LABEL) => {
            let pods = cache.pods_on(&change.key.name).into_iter();
            let services =
                |pod| services_of_pod(cache, &Change { key: &Key::of(pod), old: pod, new: pod });
            pods.flat_map(services).collect()
        }
        _ => Vec::new(),
    }
}

fn reconcile<'a>(plan: &mut Plan<'a>, service: &'a Value) {
    let mut groups = Groups::default();
    let backends = backends(plan.cache, service);
    for family in families(service).into_iter().filter(|_| has_selector(service)) {
        let mut is_empty = true;
        for pod in &backends {
            if let Some(address) = address(pod, family) {
                groups.add(
                    family,
                    ports(service, pod).into(),
                    endpoint(plan.cache, service, pod, address),
                );
                is_empty = false;
            }
        }
        // An empty slice tells clients that the Service was seen and has no backends.
        if is_empty {
            groups.entry(family, Value::Null);
        }
    }
    publish(plan, service, MANAGER, inherited_labels(service), groups);
}

fn endpoint(cache: &Cache, service: &Value, pod: &Value, address: &str) -> Value {
    let (is_serving, node) = (pods::is_ready(pod), pod["spec"]["nodeName"].as_str());
    let is_ready = service["spec"]["publishNotReadyAddresses"] == true
        || (is_serving && !pod.is_terminating());
    let zone = node.and_then(|node| cache.get("Node", "", node)?.label(ZONE_LABEL));
    let mut endpoint = json!({"addresses": [address], "hostname": hostname(service, pod), "nodeName": node,
        "conditions": {"ready": is_ready, "serving": is_serving, "terminating": pod.is_terminating()},
        "zone": zone, "targetRef": target(pod)});
    let distribution = service["spec"]["trafficDistribution"].text();
    if let Some(zone) = zone.filter(|_| is_ready && !distribution.is_empty()) {
        endpoint["hints"]["forZones"] = json!([{"name": zone}]);
    }
    if let Some(node) = node.filter(|_| is_ready && distribution == "PreferSameNode") {
        endpoint["hints"]["forNodes"] = json!([{"name": node}]);
    }
    endpoint
}

/// Makes the owner's slices hold these groups. An endpoint stays in its slice, so that one change
/// rewrites one slice. Slices are deleted last, so that no endpoint is missing meanwhile.
pub(super) fn publish(
    plan: &mut Plan<'_>,
    owner: &Value,
    manager: &str,
    mut labels: Value,
    groups: Groups,
) {
    if owner.is_terminating() {
        return;
    }
    labels[SERVICE_LABEL] = owner.name().into();
    labels[MANAGED_BY] = manager.into();
    let mut unused = plan.cache.controlled(owner, "EndpointSlice");
    unused.retain(|slice| slice.label(MANAGED_BY) == Some(manager) && !slice.is_terminating());
    let mut wanted = Vec::new();
    for (key, mut group) in groups.0 {
        let mut slices: Vec<(Option<&Value>, Vec<Value>)> = Vec::new();
        unused.retain(|slice| {
            if group_key(slice["addressType"].text(), &slice["ports"]) != key {
                return true;
            }
            let listed = slice["endpoints"].items().iter();
            let kept: Vec<_> =
                listed.filter_map(|own| group.endpoints.remove(&identity(own))).collect();
            let is_unused = kept.is_empty();
            slices.extend((!is_unused).then_some((Some(*slice), kept)));
            is_unused
        });
        for endpoint in std::mem::take(&mut group.endpoints).into_values() {
            match slices.iter_mut().find(|(_, endpoints)| endpoints.len() < ENDPOINTS_MAX) {
                Some((_, endpoints)) => endpoints.push(endpoint),
                None => slices.push((None, vec![endpoint])),
            }
        }
        if slices.is_empty() {
            slices.push((None, Vec::new()));
        }
        wanted.push((group, slices));
    }
    for (group, slices) in wanted {
        for (existing, endpoints) in slices {
            let fill = |slice: &mut Value| {
                slice["metadata"]["labels"] = labels.clone();
                slice["ports"] =
                    if group.ports.items().is_empty() { Value::Null } else { group.ports.clone() };
                slice["endpoints"] =
                    if endpoints.is_empty() { Value::Null } else { endpoints.into() };
            };
            let reusable = || {
                unused
                    .iter()
                    .position(|own| own["addressType"] == group.family)
                    .map(|index| unused.remove(index))
            };
            let write = if let Some(existing) = existing.or_else(reusable) {
                plan.update(existing, fill)
            } else {
                let metadata = json!({"generateName": format!("{}-", owner.name()), "namespace": owner.namespace(),
                    "ownerReferences": [owner.as_controller()]});
                let mut slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
                    "metadata": metadata, "addressType": group.family});
                fill(&mut slice);
                plan.create(slice)
            };
            let message = format!(
                "Error updating Endpoint Slices for Service {}/{}: {{}}",
                owner.namespace(),
                owner.name()
            );
            write.or_warn("FailedToUpdateEndpointSlices", message);
        }
    }
    for slice in unused {
        plan.delete(slice);
    }
}

fn group_key(family: &str, ports: &Value) -> String {
    let port = |own: &Value| {
        format!(
            " {}/{}/{}/{}",
            own["name"].text(),
            own["port"],
            own["protocol"],
            own["appProtocol"]
        )
    };
    ports.items().iter().map(port).fold(family.to_owned(), |key, port| key + &port)
}

fn identity(endpoint: &Value) -> String {
    format!("{} {}", endpoint["addresses"][0].text(), endpoint["targetRef"]["uid"].text())
}
