//! Overlay networks. One is a label of pods and a DNS domain, so its record has no addresses.

use isopod_base::times::Timestamp;
use isopod_kube_schema::Object;
use serde_json::{Value, json};

use crate::validation::check_name;
use crate::{Error, Kind, Record, Result, derive_id, select};

/// Returns the networks `host` and `bridge`, which services may name though no list shows them.
pub fn predefined() -> [Record; 2] {
    ["host", "bridge"].map(|name| {
        let spec = json!({"Name": name, "Driver": name});
        Record::new(Kind::Network, name, &derive_id(name.as_bytes()), spec, Timestamp::default())
    })
}

/// Finds the network that a service names.
pub fn resolve(networks: &[Record], term: &str) -> Result<Record> {
    let all = networks.iter().cloned().chain(predefined()).collect();
    let network = select(Kind::Network, all, term, |it| (it.id(), it.name()))?;
    if network.spec()["Ingress"] == true {
        let name = network.name();
        return Err(Error::invalid(format_args!(
            "Service cannot be explicitly attached to the ingress network {name:?}"
        )));
    }
    Ok(network)
}

/// Checks a request to create a network. Returns a warning, or an empty string.
pub fn check(spec: &Value, existing: &[Record]) -> Result<String> {
    let name = spec["Name"].text();
    if ["host", "bridge", "none", "default"].contains(&name) {
        let message = format!("{name} is a pre-defined network and cannot be created");
        return Err(Error::new(403, message));
    }
    check_name(name)?;
    let shared = "all tasks share the cluster's pod network";
    let is_encrypted = spec["Options"].get("encrypted").is_some_and(|value| value != "false");
    let ranges = spec["IPAM"]["Config"].items();
    let refusals = [
        (spec["Driver"] != "overlay", "Driver", "a network of the swarm must be an overlay"),
        (ranges.iter().any(|it| *it != json!({})), "IPAM.Config", shared),
        (!["", "default"].contains(&spec["IPAM"]["Driver"].text()), "IPAM.Driver", shared),
        (spec["EnableIPv6"] == true, "EnableIPv6", shared),
        (spec["ConfigOnly"] == true, "ConfigOnly", shared),
        (spec["ConfigFrom"]["Network"].is_string(), "ConfigFrom", shared),
        (is_encrypted, "The option encrypted", "encryption is set for the whole pod network"),
    ];
    if let Some((_, field, reason)) = refusals.iter().find(|(applies, ..)| *applies) {
        return Err(Error::unsupported(field, reason));
    }
    let is_ingress = |spec: &Value| spec["Ingress"] == true;
    if let Some(other) = existing.iter().find(|it| is_ingress(spec) && is_ingress(it.spec())) {
        return Err(Error::exists(format_args!(
            "ingress network ({}) is already present",
            other.id()
        )));
    }
    let has_options = spec["Options"].as_object().is_some_and(|options| !options.is_empty());
    Ok(if has_options { format!("Options has no effect: {shared}") } else { String::new() })
}

/// Returns the document that clients see. `pod_range` is the cluster's.
pub fn describe(network: &Record, pod_range: &str) -> Value {
    let spec = network.spec();
    let flag = |name: &str| spec[name] == true;
    json!({
        "Name": network.name(),
        "Id": network.id(),
        "Created": network.document["CreatedAt"],
        "Scope": "swarm",
        "Driver": spec["Driver"],
        "EnableIPv4": true,
        "EnableIPv6": false,
        "IPAM": {"Driver": "default", "Options": null, "Config": [{"Subnet": pod_range}]},
        "Internal": flag("Internal"),
        "Attachable": flag("Attachable"),
        "Ingress": flag("Ingress"),
        "ConfigFrom": {"Network": ""},
        "ConfigOnly": false,
        "Containers": null,
        "Options": spec["Options"],
        "Labels": spec["Labels"],
    })
}
