//! Plain containers on attachable networks.
//!
//! Each gets a static pod, whose address the engine lends to the container. The node creates the pod
//! by itself, and the leader gives it names and a NetworkPolicy. The engine learns a container's
//! overlay networks from a driver option of its endpoints.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use isopod_docker_types::{
    ContainerInspect, ContainerSummary, EndpointIpamConfig, EndpointSettings, PortBinding, PortMap,
};
use isopod_kube_types::core::Pod;
use isopod_kube_types::{Meta, PartialObject};
use isopod_kube_workload::{
    self as workload, Field, Object, PublishMode, WORKLOAD_LABEL, Workload,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::document::Home;
use crate::json::{edit, parse, read_object, view};
use crate::labels::{self, ATTACHMENT, NAMESPACE};
use crate::leases::{Claim, Holder, Request};
use crate::{Error, Record, Result, network, subnets};

/// The command that makes the container's init wait without a program.
const PAUSE_COMMAND: &str = "isopod-pause";
/// No service's objects have a name that begins so.
pub const NAME_PREFIX: &str = "attached--";
/// The driver option by which the engine knows an endpoint on an overlay network.
const OVERLAY_OPTION: &str = "io.isopod.overlay";
const SHORT_ID_DIGITS: usize = 12;

/// The fields of a request to create a container that name its networks.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct NetworkChoice {
    /// The part of `HostConfig` that names a network.
    pub host_config: Option<NetworkMode>,
    /// The further networks.
    pub networking_config: Option<Endpoints>,
}

/// The part of `HostConfig` that names a network.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct NetworkMode {
    /// The first network, or a mode such as `host`.
    pub network_mode: Option<String>,
}

/// Docker's `NetworkingConfig`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Endpoints {
    /// The settings for each network, which reach the engine as the client sent them.
    pub endpoints_config: Option<BTreeMap<String, Value>>,
}

/// The content of the annotation [`ATTACHMENT`]. The first release wrote null for an empty list.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Summary {
    name: String,
    networks: Vec<Membership>,
    /// Only the pods of the first release have ports.
    #[serde(skip_serializing_if = "Option::is_none")]
    ports: Option<PortMap>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Membership {
    /// The network's ID.
    target: String,
    aliases: Option<Vec<String>>,
    /// The address that the user chose.
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<Ipv4Addr>,
}

impl Summary {
    /// A summary that cannot be read has no networks, which leaves its pod isolated.
    fn of(pod: &impl Meta) -> Self {
        serde_json::from_str(pod.annotation(ATTACHMENT).unwrap_or_default()).unwrap_or_default()
    }
}

/// Returns the networks that a request to create a container names, each with its aliases.
pub fn requested(request: &Value) -> Vec<(String, Value)> {
    let NetworkChoice { host_config, networking_config } = view(request);
    let endpoints = networking_config.and_then(|config| config.endpoints_config);
    let mut all = Vec::from_iter(endpoints.unwrap_or_default());

    let mode = host_config.and_then(|config| config.network_mode).unwrap_or_default();
    if !mode.is_empty() && all.iter().all(|(name, _)| *name != mode) {
        all.push((mode, Value::Null));
    }
    all
}

/// Checks that a container on the node `node_id` may join a network, and marks the endpoint's
/// settings for the engine. `term` is the client's word for the network.
pub fn mark_endpoint(
    settings: &mut Value,
    network: &Record,
    term: &str,
    node_id: &str,
) -> Result<()> {
    check_endpoint(network, term, settings)?;
    if let Some(Home::Node(home)) = network::home(network)
        && home != node_id
    {
        let message = format!(
            "Could not attach to network {term}: it is encrypted, and traffic between nodes is \
             not, so only node {home} can use it"
        );
        return Err(Error::new(403, message));
    }

    let overlay = json!({
        "id": network.id(),
        "name": network.name(),
        "domain": workload::network_domain(NAMESPACE, network.name()),
        "internal": network::spec_of(network).internal,
    });
    edit(settings, |settings: &mut EndpointSettings| {
        settings.driver_opts.insert(OVERLAY_OPTION.to_owned(), overlay.to_string());
    });
    Ok(())
}

pub(crate) fn check_endpoint(network: &Record, term: &str, settings: &Value) -> Result<()> {
    if !network::spec_of(network).attachable {
        let cause = format!("network {term} not manually attachable");
        let cause = Error::rpc(403, "PermissionDenied", cause);
        return Err(Error::new(403, format_args!("Could not attach to network {term}: {cause}")));
    }

    let settings: Option<EndpointSettings> = parse(settings)?;
    let EndpointSettings { ipam_config, mac_address, driver_opts, .. } =
        settings.unwrap_or_default();
    let mut fixed = ipam_config.unwrap_or_default();
    let ipv4 = std::mem::take(&mut fixed.ipv4_address);
    if !ipv4.is_empty() {
        subnets::check_fixed(network, &ipv4)?;
    }

    let shared = "all overlay networks share one interface";
    let refusals = [
        (fixed != EndpointIpamConfig::default(), "IPAMConfig", "only IPv4Address can be chosen"),
        (!mac_address.is_empty(), "MacAddress", shared),
        (!driver_opts.is_empty(), "DriverOpts", shared),
    ];
    match refusals.into_iter().find(|(is_given, ..)| *is_given) {
        Some((_, field, reason)) => Err(Error::unsupported(field, reason)),
        None => Ok(()),
    }
}

/// Returns the start of the names of a container's pods.
pub fn pod_prefix(container_id: &str) -> String {
    format!("{NAME_PREFIX}{container_id:.SHORT_ID_DIGITS$}-")
}

/// Returns the pod that a container needs, if it is on any of the networks. The pod's name changes
/// with its content. `service_range` is the range of virtual IPs.
pub fn pod_for(
    container: &ContainerInspect,
    networks: &[Record],
    service_range: &str,
) -> Result<Option<Value>> {
    let short_id = format!("{:.SHORT_ID_DIGITS$}", container.id);
    let mut attachments = Vec::new();
    for endpoint in container.network_settings.networks.values() {
        if networks.iter().any(|network| network.id() == endpoint.network_id) {
            let aliases = endpoint.aliases.iter().chain([&short_id, &container.config.hostname]);
            let aliases = aliases.filter(|alias| workload::is_resolvable(alias));
            let aliases = BTreeSet::from_iter(aliases).into_iter().cloned().collect();
            attachments.push(Membership {
                target: endpoint.network_id.clone(),
                aliases: Some(aliases),
                address: fixed_address(endpoint),
            });
        }
    }
    if attachments.is_empty() {
        return Ok(None);
    }

    let name = container.name.trim_start_matches('/');
    let name = if workload::is_resolvable(name) { name } else { &short_id };
    let summary = Summary { name: name.to_owned(), networks: attachments, ports: None };
    // Going through a value sorts the keys.
    let text = json!(summary).to_string();
    let digest = workload::digest(text.as_bytes(), 8);
    let pod_name = format!("{}{digest}", pod_prefix(&container.id));
    let mut settings = json!({
        "attachment": pod_name,
        "init": true,
        "loan": {"container_id": container.id, "routes": [service_range]},
    });
    let joined = summary.networks.iter().map(|it| (it.target.as_str(), it.address));
    // Without a claim the key is left out, so that the pod is the one that earlier releases wrote.
    if let Some(claim) = Claim::new(Holder::container(&container.id), joined, networks)
        && let Some(settings) = settings.as_object_mut()
    {
        settings.insert("claim".into(), json!(claim));
    }

    let mut workload = describe(&pod_name, &summary, networks)?;
    // The container's image is the one that the node is sure to have.
    workload.container = pause_container(&container.image);
    workload.labels.insert(labels::EMBEDDED_DNS.to_owned(), "true".to_owned());
    static_pod(workload, text, &settings).map(Some)
}

/// Returns the address that the user chose for an endpoint.
pub fn fixed_address(endpoint: &EndpointSettings) -> Option<Ipv4Addr> {
    endpoint.ipam_config.as_ref()?.ipv4_address.parse().ok()
}

/// Returns the addresses that a container's pod needs. A node wrote the pod, so only attachable
/// networks count.
pub(crate) fn requests(pod: &Pod, networks: &[Record], target: Option<Ipv4Addr>) -> Vec<Request> {
    let Some(id) = pod.name().strip_prefix(NAME_PREFIX) else { return Vec::new() };
    let is_attachable = |joined: &Membership| {
        networks.iter().any(|it| it.id() == joined.target && network::spec_of(it).attachable)
    };
    let joined = Summary::of(pod).networks.into_iter().filter(is_attachable);
    let request = |Membership { target: network, address: fixed, aliases: _ }| Request {
        holder: Holder::container(id),
        network,
        fixed,
        target,
    };
    joined.map(request).collect()
}

/// Returns whether a container's pod is on a network that the container has left.
pub fn is_stale(pod: &Value, container: &ContainerSummary) -> bool {
    let endpoints = &container.network_settings.networks;
    let is_joined = |id: &str| endpoints.values().any(|endpoint| endpoint.network_id == id);
    Summary::of(&read_object::<PartialObject>(pod))
        .networks
        .iter()
        .any(|network| !is_joined(&network.target))
}

pub(crate) fn pause_container(image: &str) -> workload::Container {
    workload::Container {
        image: image.to_owned(),
        pull_policy: workload::PullPolicy::Never,
        entrypoint: vec![PAUSE_COMMAND.to_owned()],
        security: workload::Security {
            drop_capabilities: vec!["ALL".to_owned()],
            ..Default::default()
        },
        stop_grace_period: Some(std::time::Duration::from_secs(1)),
        ..Default::default()
    }
}

/// Returns a workload's one pod. `summary` is for the leader, and `settings` are for the engine.
pub(crate) fn static_pod(
    mut workload: Workload,
    summary: String,
    settings: &Value,
) -> Result<Value> {
    workload.pod_annotations =
        [(ATTACHMENT.to_owned(), summary), (labels::SETTINGS.to_owned(), settings.to_string())]
            .into();
    workload.labels.insert(ATTACHMENT.to_owned(), "true".to_owned());

    let (mut objects, omissions) = workload::objects(&workload);
    if let Some(omission) = omissions.first() {
        let field = match omission.field {
            Field::Ports => "PortBindings",
            other => other.compose_name(),
        };
        return Err(Error::unsupported(field, &omission.reason));
    }

    let template = objects.last_mut().and_then(Object::template_mut).map(std::mem::take);
    let template = template.unwrap_or_default();
    let mut pod = Pod { metadata: template.metadata, spec: template.spec, ..Default::default() };
    NAMESPACE.clone_into(&mut pod.metadata.namespace);
    pod.metadata.name = workload.object_name;
    Ok(Object::from(pod).encode())
}

/// Returns the Service and the NetworkPolicy for an attachment's pod. A node wrote the pod, so only
/// attachable networks count.
pub fn objects(pod: &Value, networks: &[Record]) -> Vec<Value> {
    let pod: PartialObject = read_object(pod);
    let name = pod.label(WORKLOAD_LABEL).filter(|name| name.starts_with(NAME_PREFIX));
    let workload = name.and_then(|name| describe(name, &Summary::of(&pod), networks).ok());

    let mut objects = workload.map(|it| workload::objects(&it).0).unwrap_or_default();
    objects.retain(|object| !matches!(object, Object::Deployment(_)));
    network::close_cluster_dns(&mut objects);
    objects.into_iter().map(Object::encode).collect()
}

pub(crate) fn describe(pod_name: &str, summary: &Summary, networks: &[Record]) -> Result<Workload> {
    let Summary { name, networks: memberships, ports: bindings } = summary;
    let attach = |Membership { target, aliases, address: _ /* See `requests`. */ }: &Membership| {
        let spec = network::spec_of(networks.iter().find(|network| network.id() == target)?);
        spec.attachable.then(|| workload::Attachment {
            network: spec.name,
            aliases: aliases.clone().unwrap_or_default(),
            internal: spec.internal,
        })
    };

    let mut ports = Vec::new();
    for (target, bindings) in bindings.iter().flatten() {
        for binding in bindings.iter().flatten() {
            let invalid =
                || Error::unsupported("PortBindings", format!("{target} needs one host port"));
            ports.push(port(target, binding).ok_or_else(invalid)?);
        }
    }
    Ok(Workload {
        name: name.clone(),
        object_name: pod_name.to_owned(),
        namespace: NAMESPACE.to_owned(),
        networks: memberships.iter().filter_map(attach).collect(),
        endpoint_mode: workload::EndpointMode::DnsRoundRobin,
        ports,
        ..Workload::default()
    })
}

fn port(target: &str, binding: &PortBinding) -> Option<workload::Port> {
    let PortBinding { host_ip, host_port } = binding;
    let (number, protocol) = target.split_once('/').unwrap_or((target, "tcp"));
    let address = Some(host_ip.as_str()).filter(|address| !address.is_empty());
    Some(workload::Port {
        target: number.parse().ok()?,
        published: host_port.parse().ok()?,
        protocol: match protocol {
            "udp" => workload::Protocol::Udp,
            "sctp" => workload::Protocol::Sctp,
            _ => workload::Protocol::Tcp,
        },
        mode: PublishMode::Host(address.map(str::parse).transpose().ok()?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_is_stale_once_its_container_has_left_a_network() {
        let summary = json!({"Name": "app", "Networks": [{"Target": "a"}, {"Target": "b"}]});
        let pod = json!({"metadata": {"annotations": {ATTACHMENT: summary.to_string()}}});
        for (joined, expected) in [("a b", false), ("a b c", false), ("a", true), ("c", true)] {
            let mut container = ContainerSummary::default();
            for id in joined.split(' ') {
                let endpoint = container.network_settings.networks.entry(id.to_owned());
                endpoint.or_default().network_id = id.to_owned();
            }
            assert_eq!(is_stale(&pod, &container), expected, "{joined}");
        }
    }
}
