//! Plain containers on attachable networks.
//!
//! Each gets a static pod that only holds a network namespace, which the container joins. The node
//! creates the pod by itself, and the leader gives it names and a NetworkPolicy.

use isopod_kube_schema::Object;
use isopod_kube_workload::{self as workload, Field, PublishMode, WORKLOAD_LABEL, Workload};
use serde_json::{Value, json};

use crate::labels::{ATTACHMENT, NAMESPACE};
use crate::translate::strings;
use crate::{Error, Record, Result, network};

/// The command that makes the container's init wait without a program.
const PAUSE_COMMAND: &str = "isopod-pause";
/// No service's objects have a name that begins so.
pub const NAME_PREFIX: &str = "attached--";
/// The fields of `HostConfig` that describe the network namespace, and so move to the pod.
const MOVED: [&str; 5] = ["PortBindings", "ExtraHosts", "Dns", "DnsSearch", "DnsOptions"];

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

/// Moves a request's network settings into a new pod, and returns that pod. The request then joins
/// the pod's container, whose name is the pod's.
pub fn detach(request: &mut Value, name: &str, id: &str, networks: &[Record]) -> Result<Value> {
    let (pod_name, host) = (format!("{NAME_PREFIX}{id}"), &request["HostConfig"]);
    let mut attachments = Vec::new();
    for (term, settings) in requested(request) {
        let mixed = |_| {
            Error::unsupported(
                &format!("The network {term}"),
                "a container on an overlay network can only have other overlay networks",
            )
        };
        let network =
            network::resolve(networks, &term).ok().filter(|it| it.spec()["Driver"] == "overlay");
        let network = network.ok_or(()).map_err(mixed)?;
        if network.spec()["Attachable"] != true {
            let cause = Error::rpc(
                403,
                "PermissionDenied",
                format_args!("network {term} not manually attachable"),
            );
            return Err(Error::new(
                403,
                format_args!("Could not attach to network {term}: {cause}"),
            ));
        }
        if ["IPv4Address", "IPv6Address"]
            .iter()
            .any(|it| !settings["IPAMConfig"][it].text().is_empty())
        {
            return Err(Error::unsupported(
                "IPAMConfig",
                "the node chooses addresses on an overlay network",
            ));
        }
        attachments.push(json!({"Target": network.id(), "Aliases": settings["Aliases"]}));
    }
    if host["PublishAllPorts"] == true {
        return Err(Error::unsupported("PublishAllPorts", "on an overlay network, name each port"));
    }
    let name = if name.is_empty() { &pod_name } else { name.trim_start_matches('/') };
    let summary = json!({"Name": name, "Networks": attachments, "Ports": host["PortBindings"]});
    let mut workload = describe(&pod_name, &summary, networks)?;
    let hostname = Some(request["Hostname"].text()).filter(|it| !it.is_empty()).unwrap_or(id);
    let settings = json!({"attachment": pod_name, "init": true, "hostname": hostname});
    workload.pod_annotations = [
        (ATTACHMENT.to_owned(), summary.to_string()),
        ("isopod.io/swarm-task".to_owned(), settings.to_string()),
    ]
    .into();
    workload.labels.insert(ATTACHMENT.to_owned(), "true".to_owned());
    workload.container = container(request)?;
    let translation = workload::translate(&workload);
    if let Some(omission) = translation.omissions.first() {
        let field = if omission.field == Field::Ports {
            "PortBindings"
        } else {
            omission.field.compose_name()
        };
        return Err(Error::unsupported(field, &omission.reason));
    }
    let mut pod =
        translation.objects.last().map(|it| it["spec"]["template"].clone()).unwrap_or_default();
    (pod["apiVersion"], pod["kind"]) = ("v1".into(), "Pod".into());
    (pod["metadata"]["namespace"], pod["metadata"]["name"]) =
        (NAMESPACE.into(), pod_name.as_str().into());

    for field in MOVED {
        request["HostConfig"][field] = Value::Null;
    }
    for field in ["Hostname", "ExposedPorts", "NetworkingConfig"] {
        request[field] = Value::Null;
    }
    request["HostConfig"]["NetworkMode"] = format!("container:{pod_name}").into();
    Ok(pod)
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
    objects
}

fn describe(pod_name: &str, summary: &Value, networks: &[Record]) -> Result<Workload> {
    let attach = |attachment: &Value| {
        let network = networks.iter().find(|it| attachment["Target"] == it.id())?;
        (network.spec()["Attachable"] == true).then(|| workload::Attachment {
            network: network.name().to_owned(),
            aliases: strings(&attachment["Aliases"]),
            internal: network.spec()["Internal"] == true,
        })
    };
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
        protocol: crate::translate::protocol(protocol),
        mode: PublishMode::Host(address.map(str::parse).transpose().ok()?),
    })
}

fn container(request: &Value) -> Result<workload::Container> {
    let host = &request["HostConfig"];
    let entry = |entry: &Value| {
        let (name, address) = entry.text().split_once([':', '=']).unwrap_or_default();
        Ok((name.to_owned(), crate::translate::address(address)?))
    };
    let servers = host["Dns"].items().iter().map(|it| crate::translate::address(it.text()));
    Ok(workload::Container {
        image: request["Image"].text().to_owned(),
        pull_policy: workload::PullPolicy::Never,
        entrypoint: vec![PAUSE_COMMAND.to_owned()],
        hosts: host["ExtraHosts"].items().iter().map(entry).collect::<Result<_>>()?,
        dns: workload::Dns {
            servers: servers.collect::<Result<_>>()?,
            searches: strings(&host["DnsSearch"]),
            options: strings(&host["DnsOptions"]),
        },
        security: workload::Security {
            drop_capabilities: vec!["ALL".to_owned()],
            ..Default::default()
        },
        stop_grace_period: Some(std::time::Duration::from_secs(1)),
        ..Default::default()
    })
}
