//! Released functions that isopod itself no longer calls.

use isopod_kube_schema::Object;
use isopod_kube_workload as workload;
use serde_json::{Value, json};

use crate::attachment::{
    NAME_PREFIX, check_endpoint, describe, pause_container, requested, static_pod, strings,
};
use crate::container::address as parse_address;
use crate::{Error, Record, Result, network};

/// The fields of `HostConfig` that describe the network namespace, and so move to the pod.
const MOVED: [&str; 5] = ["PortBindings", "ExtraHosts", "Dns", "DnsSearch", "DnsOptions"];

/// Moves a request's network settings into a new pod, and returns that pod. The request then joins
/// the pod's container, whose name is the pod's.
pub fn detach(request: &mut Value, name: &str, id: &str, networks: &[Record]) -> Result<Value> {
    let pod_name = format!("{NAME_PREFIX}{id}");
    let host = &request["HostConfig"];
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
        check_endpoint(&network, &term, &settings)?;
        attachments.push(json!({"Target": network.id(), "Aliases": settings["Aliases"]}));
    }
    if host["PublishAllPorts"] == true {
        return Err(Error::unsupported("PublishAllPorts", "on an overlay network, name each port"));
    }
    let name = if name.is_empty() { &pod_name } else { name.trim_start_matches('/') };
    let summary = json!({"Name": name, "Networks": attachments, "Ports": host["PortBindings"]});
    let hostname = Some(request["Hostname"].text()).filter(|it| !it.is_empty()).unwrap_or(id);
    let settings = json!({"attachment": pod_name, "init": true, "hostname": hostname});
    let mut workload = describe(&pod_name, &summary, networks)?;
    workload.container = container(request)?;
    let pod = static_pod(workload, &summary, &settings)?;

    for field in MOVED {
        request["HostConfig"][field] = Value::Null;
    }
    for field in ["Hostname", "ExposedPorts", "NetworkingConfig"] {
        request[field] = Value::Null;
    }
    request["HostConfig"]["NetworkMode"] = format!("container:{pod_name}").into();
    Ok(pod)
}

fn container(request: &Value) -> Result<workload::Container> {
    let host = &request["HostConfig"];
    let entry = |entry: &Value| {
        let (name, address) = entry.text().split_once([':', '=']).unwrap_or_default();
        Ok((name.to_owned(), parse_address(address)?))
    };
    let servers = host["Dns"].items().iter().map(|it| parse_address(it.text()));
    Ok(workload::Container {
        hosts: host["ExtraHosts"].items().iter().map(entry).collect::<Result<_>>()?,
        dns: workload::Dns {
            servers: servers.collect::<Result<_>>()?,
            searches: strings(&host["DnsSearch"]),
            options: strings(&host["DnsOptions"]),
        },
        ..pause_container(request["Image"].text())
    })
}
