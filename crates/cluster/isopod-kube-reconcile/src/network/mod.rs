//! The controllers that publish the backends of Services.

pub(crate) mod endpoints;
pub(crate) mod mirroring;
pub(crate) mod slices;

use serde_json::{Value, json};

use crate::object::{Fields, Object, selector};
use crate::{Cache, pods};

const HEADLESS_LABEL: &str = "service.kubernetes.io/headless";

/// Whether the controllers manage a Service's backends.
fn has_selector(service: &Value) -> bool {
    !service["spec"]["selector"].is_null() && service["spec"]["type"] != "ExternalName"
}

fn is_headless(service: &Value) -> bool {
    service["spec"]["clusterIP"] == "None"
}

/// Returns the pods that a Service selects and that have not ended.
fn backends<'a>(cache: &'a Cache, service: &Value) -> Vec<&'a Value> {
    let Some(selector) = selector(service).filter(|_| has_selector(service)) else {
        return Vec::new();
    };
    let pods = cache.list("Pod", service.namespace());
    pods.filter(|pod| selector.matches_json(pod.metadata("labels")) && !pods::is_terminal(pod))
        .collect()
}

/// Returns the Service's address families, the primary one first.
fn families(service: &Value) -> Vec<&str> {
    let listed: Vec<_> = service["spec"]["ipFamilies"].items().iter().map(Object::text).collect();
    if listed.is_empty() { vec!["IPv4"] } else { listed }
}

fn family_of(address: &str) -> &'static str {
    if address.contains(':') { "IPv6" } else { "IPv4" }
}

fn address<'a>(pod: &'a Value, family: &str) -> Option<&'a str> {
    let listed = pod["status"]["podIPs"].items().iter().map(|entry| &entry["ip"]);
    listed
        .chain([&pod["status"]["podIP"]])
        .filter_map(Value::as_str)
        .find(|ip| family_of(ip) == family)
}

/// Returns the Service's ports with this pod's numbers. A name that the pod lacks is left out.
fn ports(service: &Value, pod: &Value) -> Vec<Value> {
    let resolve = |port: &Value| {
        let target = &port["targetPort"];
        let number = target.as_i64().or_else(|| {
            let spec = &pod["spec"];
            let sidecars = spec["initContainers"].items().iter().filter(|own| own["restartPolicy"] == "Always");
            let mut declared = spec["containers"].items().iter().chain(sidecars).flat_map(|own| own["ports"].items());
            declared.find(|own| own["name"] == *target && own["protocol"] == port["protocol"])?["containerPort"].as_i64()
        })?;
        Some(
            json!({"name": port["name"].text(), "port": number, "protocol": port["protocol"], "appProtocol": port["appProtocol"]}),
        )
    };
    service["spec"]["ports"].items().iter().filter_map(resolve).collect()
}

fn hostname<'a>(service: &Value, pod: &'a Value) -> Option<&'a str> {
    pod["spec"]["hostname"].as_str().filter(|_| pod["spec"]["subdomain"] == service.name())
}

fn target(pod: &Value) -> Value {
    json!({"kind": "Pod", "namespace": pod.namespace(), "name": pod.name(), "uid": pod.uid()})
}

/// Returns the labels that a Service passes on.
fn inherited_labels(service: &Value) -> Value {
    let mut labels = service.metadata("labels").clone();
    crate::object::remove(&mut labels, HEADLESS_LABEL);
    if is_headless(service) {
        labels[HEADLESS_LABEL] = "".into();
    }
    labels
}
