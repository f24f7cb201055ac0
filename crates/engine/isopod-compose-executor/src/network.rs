//! Networks and volumes of a project.

use std::collections::BTreeMap;

use isopod_base::Digest;
use isopod_compose::{Node, Project, config_hash, labels};
use isopod_docker_types::{Ipam, IpamConfig, NetworkCreateRequest, VolumeCreateRequest};

use crate::error::Result;
use crate::execute::Executor;
use crate::observe::{Labeled, containers, text};
use crate::request::endpoints;

/// Creates a network, and reconnects the containers that were on a previous one of that name.
pub(crate) async fn create_network(executor: &Executor<'_>, key: &str) -> Result<()> {
    let (networks, project) = (executor.client.networks(), executor.project);
    let request = network_request(project, key);
    networks.create(&request).await?;
    for container in containers(executor.client, &project.name).await? {
        let Some(service) = project.service(container.service()) else { continue };
        let attached = container.network_settings.networks.contains_key(&request.name);
        let current = container.label(labels::CONFIG_HASH) == config_hash(project, service);
        let endpoint = endpoints(project, service, container.number())
            .into_iter()
            .find(|(name, _)| *name == request.name);
        let Some((_, endpoint)) = endpoint.filter(|_| attached || current) else { continue };
        if attached {
            networks.disconnect(&request.name, &container.id, true).await?;
        }
        networks.connect(&request.name, &container.id, endpoint).await?;
    }
    Ok(())
}

pub(crate) fn pairs(node: &Node, path: &str) -> BTreeMap<String, String> {
    let entries = node.at(path).map(Node::entries).unwrap_or_default();
    let text = |value: &Node| value.as_str().unwrap_or_default().to_owned();
    entries.iter().map(|(name, value)| (name.clone(), text(value))).collect()
}

fn own_labels(project: &Project, node: &Node, kind: &str, key: &str) -> BTreeMap<String, String> {
    let mut all = pairs(node, "labels");
    all.insert(labels::PROJECT.to_owned(), project.name.clone());
    all.insert(kind.to_owned(), key.to_owned());
    all.insert(labels::VERSION.to_owned(), env!("CARGO_PKG_VERSION").to_owned());
    all
}

pub(crate) fn network_request(project: &Project, key: &str) -> NetworkCreateRequest {
    let node = &project.networks[key];
    let on = |name: &str| node.get(name).and_then(Node::as_bool);
    let ipam = node.get("ipam").map(|ipam| Ipam {
        driver: match ipam.get("driver").and_then(Node::as_str) {
            Some(driver) => driver.to_owned(),
            None => "default".to_owned(),
        },
        options: pairs(ipam, "options"),
        config: ipam
            .get("config")
            .map(Node::items)
            .unwrap_or_default()
            .iter()
            .map(|subnet| IpamConfig {
                subnet: text(subnet, "subnet"),
                ip_range: text(subnet, "ip_range"),
                gateway: text(subnet, "gateway"),
                auxiliary_addresses: pairs(subnet, "aux_addresses"),
            })
            .collect(),
    });
    let driver = node
        .get("driver")
        .and_then(Node::as_str)
        .filter(|driver| !driver.is_empty())
        .unwrap_or("bridge");
    let mut request = NetworkCreateRequest {
        name: text(node, "name"),
        driver: driver.to_owned(),
        enable_ipv4: on("enable_ipv4"),
        enable_ipv6: on("enable_ipv6"),
        ipam,
        internal: on("internal").unwrap_or(false),
        attachable: on("attachable").unwrap_or(false),
        options: pairs(node, "driver_opts"),
        labels: own_labels(project, node, labels::NETWORK, key),
        ..NetworkCreateRequest::default()
    };
    let hash = definition_hash(&request, node);
    request.labels.insert(labels::DEFINITION_HASH.to_owned(), hash);
    request
}

/// Hashes the effective settings, so that spelling out a default changes nothing.
fn definition_hash(request: &NetworkCreateRequest, node: &Node) -> String {
    let subnets: Vec<_> = request
        .ipam
        .iter()
        .flat_map(|ipam| &ipam.config)
        .map(|config| {
            (&config.subnet, &config.ip_range, &config.gateway, &config.auxiliary_addresses)
        })
        .collect();
    let switches = [
        request.internal,
        request.attachable,
        request.enable_ipv4.unwrap_or(true),
        request.enable_ipv6.unwrap_or(false),
    ];
    let settings = serde_json::json!([
        request.driver,
        switches,
        subnets,
        request.options,
        pairs(node, "ipam.options"),
        pairs(node, "labels")
    ]);
    Digest::sha256(settings.to_string().as_bytes()).hex().to_owned()
}

pub(crate) fn volume_request(project: &Project, key: &str) -> VolumeCreateRequest {
    let node = &project.volumes[key];
    VolumeCreateRequest {
        driver: text(node, "driver"),
        driver_opts: pairs(node, "driver_opts"),
        labels: own_labels(project, node, labels::VOLUME, key),
        name: text(node, "name"),
        ..VolumeCreateRequest::default()
    }
}
