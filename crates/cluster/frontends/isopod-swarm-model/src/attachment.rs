//! Plain containers on attachable networks.
//!
//! Each gets a static pod, whose address the engine lends to the container. The node creates the pod
//! by itself, and the leader gives it names and a NetworkPolicy. The engine learns a container's
//! overlay networks from a driver option of its endpoints.

use isopod_docker_types::{ContainerInspect, ContainerSummary};
use isopod_kube_schema::Object;
use isopod_kube_workload::{self as workload, Field, PublishMode, WORKLOAD_LABEL, Workload};
use serde_json::{Value, json};

pub use crate::compat::detach;
use crate::labels::{self, ATTACHMENT, NAMESPACE};
use crate::{Error, Record, Result, network};

/// The command that makes the container's init wait without a program.
const PAUSE_COMMAND: &str = "isopod-pause";
/// No service's objects have a name that begins so.
pub const NAME_PREFIX: &str = "attached--";
/// The driver option by which the engine knows an endpoint on an overlay network.
const OVERLAY_OPTION: &str = "io.isopod.overlay";
const SHORT_ID_DIGITS: usize = 12;

/// Returns the networks that a request to create a container names, each with its aliases.
pub fn requested(request: &Value) -> Vec<(String, Value)> {
    let endpoints =
        request["NetworkingConfig"]["EndpointsConfig"].as_object().into_iter().flatten();
    let mut all =
        Vec::from_iter(endpoints.map(|(name, settings)| (name.clone(), settings.clone())));
    let mode = request["HostConfig"]["NetworkMode"].text();
    if !mode.is_empty() && all.iter().all(|(name, _)| name != mode) {
        all.push((mode.to_owned(), Value::Null));
    }
    all
}

/// Checks that a container on the node `node_id` may join a network, and marks the endpoint's
/// settings for the engine. `term` is the client's word for the network.
#[doc(hidden)]
pub fn mark_endpoint(
    settings: &mut Value,
    network: &Record,
    term: &str,
    node_id: &str,
) -> Result<()> {
    check_endpoint(network, term, settings)?;
    if let Some(home) = network::home(network).filter(|home| *home != node_id) {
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
    if !settings.is_object() {
        *settings = json!({});
    }
    settings["DriverOpts"] = json!({OVERLAY_OPTION: overlay.to_string()});
    Ok(())
}

pub(crate) fn check_endpoint(network: &Record, term: &str, settings: &Value) -> Result<()> {
    if !network::spec_of(network).attachable {
        let cause = format!("network {term} not manually attachable");
        let cause = Error::rpc(403, "PermissionDenied", cause);
        return Err(Error::new(403, format_args!("Could not attach to network {term}: {cause}")));
    }

    let is_given = |value: &Value| match value {
        Value::Array(items) => !items.is_empty(),
        Value::Object(pairs) => !pairs.is_empty(),
        other => !other.text().is_empty(),
    };
    let chosen = "the node chooses addresses on an overlay network";
    let ipam = &settings["IPAMConfig"];
    let refusals = [
        (&ipam["IPv4Address"], "IPAMConfig", chosen),
        (&ipam["IPv6Address"], "IPAMConfig", chosen),
        (&ipam["LinkLocalIPs"], "IPAMConfig", chosen),
        (&settings["MacAddress"], "MacAddress", chosen),
        (&settings["DriverOpts"], "DriverOpts", "all overlay networks share one interface"),
    ];
    match refusals.into_iter().find(|(value, ..)| is_given(value)) {
        Some((_, field, reason)) => Err(Error::unsupported(field, reason)),
        None => Ok(()),
    }
}

/// Returns the start of the names of a container's pods.
#[doc(hidden)]
pub fn pod_prefix(container_id: &str) -> String {
    format!("{NAME_PREFIX}{container_id:.SHORT_ID_DIGITS$}-")
}

/// Returns the pod that a container needs, if it is on any of the networks. The pod's name changes
/// with its content. `service_range` is the range of virtual IPs.
#[doc(hidden)]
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
            let aliases = std::collections::BTreeSet::from_iter(aliases);
            attachments.push(json!({"Target": endpoint.network_id, "Aliases": aliases}));
        }
    }
    if attachments.is_empty() {
        return Ok(None);
    }

    let name = container.name.trim_start_matches('/');
    let name = if workload::is_resolvable(name) { name } else { &short_id };
    let summary = json!({"Name": name, "Networks": attachments});
    let digest = workload::digest(summary.to_string().as_bytes(), 8);
    let pod_name = format!("{}{digest}", pod_prefix(&container.id));
    let settings = json!({
        "attachment": pod_name,
        "init": true,
        "loan": {"container_id": container.id, "routes": [service_range]},
    });

    let mut workload = describe(&pod_name, &summary, networks)?;
    // The container's image is the one that the node is sure to have.
    workload.container = pause_container(&container.image);
    workload.labels.insert(labels::EMBEDDED_DNS.to_owned(), "true".to_owned());
    static_pod(workload, &summary, &settings).map(Some)
}

/// Returns whether a container's pod is on a network that the container has left.
#[doc(hidden)]
pub fn is_stale(pod: &Value, container: &ContainerSummary) -> bool {
    let summary: Value =
        serde_json::from_str(pod.annotation(ATTACHMENT).unwrap_or_default()).unwrap_or_default();
    let endpoints = &container.network_settings.networks;
    let is_joined = |id: &str| endpoints.values().any(|endpoint| endpoint.network_id == id);
    summary["Networks"].items().iter().any(|network| !is_joined(network["Target"].text()))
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
    summary: &Value,
    settings: &Value,
) -> Result<Value> {
    workload.pod_annotations = [
        (ATTACHMENT.to_owned(), summary.to_string()),
        (labels::SETTINGS.to_owned(), settings.to_string()),
    ]
    .into();
    workload.labels.insert(ATTACHMENT.to_owned(), "true".to_owned());

    let translation = workload::translate(&workload);
    if let Some(omission) = translation.omissions.first() {
        let field = match omission.field {
            Field::Ports => "PortBindings",
            other => other.compose_name(),
        };
        return Err(Error::unsupported(field, &omission.reason));
    }

    let deployment = translation.objects.last();
    let mut pod = deployment.map(|it| it["spec"]["template"].clone()).unwrap_or_default();
    pod["apiVersion"] = "v1".into();
    pod["kind"] = "Pod".into();
    pod["metadata"]["namespace"] = NAMESPACE.into();
    pod["metadata"]["name"] = workload.object_name.into();
    Ok(pod)
}

pub(crate) fn strings(list: &Value) -> Vec<String> {
    list.items().iter().map(|item| item.text().to_owned()).collect()
}

/// Returns the Service and the NetworkPolicy for an attachment's pod. A node wrote the pod, so only
/// attachable networks count.
pub fn objects(pod: &Value, networks: &[Record]) -> Vec<Value> {
    let summary =
        serde_json::from_str(pod.annotation(ATTACHMENT).unwrap_or_default()).unwrap_or_default();
    let name = pod.label(WORKLOAD_LABEL).filter(|name| name.starts_with(NAME_PREFIX));
    let workload = name.and_then(|name| describe(name, &summary, networks).ok());
    let mut objects = workload.map(|it| workload::translate(&it).objects).unwrap_or_default();
    objects.retain(|object| object["kind"] != "Deployment");
    network::close_cluster_dns(&mut objects);
    objects
}

pub(crate) fn describe(pod_name: &str, summary: &Value, networks: &[Record]) -> Result<Workload> {
    let attach = |attachment: &Value| {
        let network = networks.iter().find(|it| attachment["Target"] == it.id())?;
        let spec = network::spec_of(network);
        spec.attachable.then(|| workload::Attachment {
            network: network.name().to_owned(),
            aliases: strings(&attachment["Aliases"]),
            internal: spec.internal,
        })
    };

    // Only the pods of the first release have ports.
    let mut ports = Vec::new();
    for (target, bindings) in summary["Ports"].as_object().into_iter().flatten() {
        for binding in bindings.items() {
            let invalid =
                || Error::unsupported("PortBindings", format!("{target} needs one host port"));
            ports.push(port(target, binding).ok_or_else(invalid)?);
        }
    }
    Ok(Workload {
        name: summary["Name"].text().to_owned(),
        object_name: pod_name.to_owned(),
        namespace: NAMESPACE.to_owned(),
        networks: summary["Networks"].items().iter().filter_map(attach).collect(),
        endpoint_mode: workload::EndpointMode::DnsRoundRobin,
        ports,
        ..Workload::default()
    })
}

fn port(target: &str, binding: &Value) -> Option<workload::Port> {
    let (number, protocol) = target.split_once('/').unwrap_or((target, "tcp"));
    let address = Some(binding["HostIp"].text()).filter(|address| !address.is_empty());
    Some(workload::Port {
        target: number.parse().ok()?,
        published: binding["HostPort"].text().parse().ok()?,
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
