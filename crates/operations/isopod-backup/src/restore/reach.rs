//! Opens to a copy or a trial the destinations that its services name.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use isopod_app_service::reach::{Destinations, LABEL, NETWORK_OPTION};
use isopod_docker_types::{ContainerInspect, EndpointSettings, NetworkInspect};
use isopod_kube_client::Object;
use isopod_kube_workload::WORKLOAD_LABEL;
use serde_json::{Value, json};

use crate::copied::RELEASE_ANNOTATION;
use crate::engine::name_of;
use crate::manifest::Manifest;
use crate::output::warn;

/// Removes the label unless the recorded definition of the container's service has it. A container
/// also has its image's labels, and an image must not open its own way out.
pub(super) fn drop_inherited_label(container: &mut ContainerInspect) {
    let record = container.host_config.annotations.get(RELEASE_ANNOTATION);
    let record = record.and_then(|text| serde_json::from_str::<Value>(text).ok());
    let is_own = record.is_some_and(|it| !it["service"]["labels"][LABEL].is_null());
    if !is_own && container.config.labels.remove(LABEL).is_some() {
        warn(format!(
            "{}: the label {LABEL} opens nothing, since isopod has not seen it in a compose file",
            name_of(container)
        ));
    }
}

/// Gives each container with destinations one more network, which leads only there. `labels` are
/// those of the copy's networks.
pub(super) fn open_on_engine(
    manifest: &mut Manifest,
    labels: &BTreeMap<String, String>,
) -> Result<()> {
    for container in &mut manifest.containers {
        let Some(text) = container.config.labels.get(LABEL) else { continue };
        let name = name_of(container).to_owned();
        let destinations = Destinations::resolve(text).with_context(|| name.clone())?;
        let host = &mut container.host_config;
        ensure!(
            !host.network_mode.starts_with("container:"),
            "{name} has the network of another service: move the label {LABEL} there"
        );

        let network = format!("{name}_reach");
        host.extra_hosts.extend(destinations.extra_hosts());
        if host.network_mode == "none" {
            host.network_mode.clone_from(&network);
        }
        // A trial's other networks have gateways too, which lead nowhere.
        let endpoint = EndpointSettings { gw_priority: i32::MAX.into(), ..Default::default() };
        container.network_settings.networks.insert(network.clone(), endpoint);
        manifest.networks.push(NetworkInspect {
            name: network,
            driver: "bridge".to_owned(),
            enable_ipv4: true,
            options: [(NETWORK_OPTION.to_owned(), destinations.network_option())].into(),
            labels: labels.clone(),
            ..NetworkInspect::default()
        });
    }
    Ok(())
}

/// Gives a trial's pod the addresses of its destinations, and returns the policy that opens them.
pub(super) fn open_for_pod(pod: &mut Value) -> Result<Option<Value>> {
    let Some(text) = pod.annotation(LABEL) else { return Ok(None) };
    let destinations = Destinations::resolve(text).with_context(|| pod.name().to_owned())?;

    let aliases = destinations.hosts.iter().flat_map(|(name, addresses)| {
        addresses.iter().map(move |address| json!({"ip": address, "hostnames": [name]}))
    });
    pod["spec"]["hostAliases"] = aliases.collect();

    let rules = destinations.addresses.iter().map(|address| {
        let cidr = format!("{}/{}", address.ip(), if address.is_ipv4() { 32 } else { 128 });
        json!({"to": [{"ipBlock": {"cidr": cidr}}], "ports": [{"port": address.port()}]})
    });
    Ok(Some(json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"namespace": pod.namespace(), "name": format!("reach-{}", pod.name())},
        "spec": {
            "podSelector": {"matchLabels": {WORKLOAD_LABEL: pod.label(WORKLOAD_LABEL)}},
            "policyTypes": ["Egress"],
            "egress": Value::from_iter(rules),
        },
    })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_compose_file_opens_a_destination() {
        for (record, is_kept) in [
            (Some(json!({"service": {"labels": {LABEL: "192.0.2.7:25"}}})), true),
            (Some(json!({"service": {"image": "labelled"}})), false),
            (None, false),
        ] {
            let mut container = ContainerInspect::default();
            container.config.labels.insert(LABEL.to_owned(), "192.0.2.7:25".to_owned());
            let annotation = record.map(|it| (RELEASE_ANNOTATION.to_owned(), it.to_string()));
            container.host_config.annotations.extend(annotation);

            drop_inherited_label(&mut container);
            assert_eq!(container.config.labels.contains_key(LABEL), is_kept);
        }
    }
}
