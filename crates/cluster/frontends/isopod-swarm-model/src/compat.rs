//! Released functions that isopod itself no longer calls.

use isopod_kube_schema::Object;
use isopod_kube_workload as workload;
use serde_json::{Value, json};

use crate::attachment::{
    NAME_PREFIX, check_endpoint, describe, pause_container, requested, static_pod,
};
use crate::container::address as parse_address;
use crate::json::{fill, parse};
use crate::service::{default_restart_policy, default_update_policy};
use crate::spec::Pairs;
use crate::{
    Error, Filters, Kind, Node, Record, Result, Service, check_files, network, registration_labels,
};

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
        if !settings["IPAMConfig"]["IPv4Address"].text().is_empty() {
            return Err(Error::unsupported("IPAMConfig", "the container shares its pod's address"));
        }
        attachments.push(json!({"Target": network.id(), "Aliases": settings["Aliases"]}));
    }
    if host["PublishAllPorts"] == true {
        return Err(Error::unsupported("PublishAllPorts", "on an overlay network, name each port"));
    }
    let name = if name.is_empty() { &pod_name } else { name.trim_start_matches('/') };
    let summary = json!({"Name": name, "Networks": attachments, "Ports": host["PortBindings"]});
    let hostname = Some(request["Hostname"].text()).filter(|it| !it.is_empty()).unwrap_or(id);
    let settings = json!({"attachment": pod_name, "init": true, "hostname": hostname});
    let mut workload = describe(&pod_name, &parse(&summary)?, networks)?;
    workload.container = container(request)?;
    let pod = static_pod(workload, summary.to_string(), &settings)?;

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

fn strings(list: &Value) -> Vec<String> {
    list.items().iter().map(|item| item.text().to_owned()).collect()
}

fn pairs(labels: &Value) -> Pairs {
    let labels = labels.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
    labels.map(|(key, value)| (key.clone(), value.text().to_owned())).collect()
}

/// Checks a container's references to secrets or configs against those that exist.
#[deprecated(note = "it reads untyped JSON")]
pub fn check_references(kind: Kind, container: &Value, existing: &[Record]) -> Result<()> {
    check_files(kind, &parse(container)?, existing)
}

/// Returns the labels, as `KEY=VALUE`, with which a member registers its Node.
#[deprecated(note = "it reads untyped JSON")]
pub fn own_labels(hostname: &str, availability: &str, port: u16, engine: &[Value]) -> Vec<String> {
    registration_labels(hostname, availability, port, &strings(&engine.into()))
}

impl Filters {
    /// Returns whether the labels have every `KEY` and `KEY=VALUE` of a key.
    #[deprecated(note = "use `matches_labels`")]
    pub fn has_labels(&self, key: &str, labels: &Value) -> bool {
        self.matches_labels(key, &pairs(labels))
    }

    /// Applies the keys `id`, `name` and `label`, which every list has.
    #[deprecated(note = "use `matches`")]
    pub fn admits(&self, id: &str, name: &str, labels: &Value) -> bool {
        self.matches(id, name, &pairs(labels))
    }
}

impl Node {
    /// Returns its availability.
    #[deprecated(note = "`describe` has it")]
    pub fn availability(&self) -> &str {
        self.record.spec()["Availability"].text()
    }

    /// Returns its IP address.
    #[deprecated(note = "`describe` has it")]
    pub fn address(&self) -> &str {
        let mut addresses = self.object["status"]["addresses"].items().iter();
        addresses.find(|it| it["type"] == "InternalIP").map_or("", |it| it["address"].text())
    }

    /// Returns its engine's labels.
    #[deprecated(note = "`describe` has them")]
    pub fn engine_labels(&self) -> Value {
        json!(self.labels_of_engine())
    }
}

impl<'a> Service<'a> {
    /// Returns its `TaskTemplate`.
    #[deprecated(note = "`describe` has it")]
    pub fn template(self) -> &'a Value {
        &self.0.spec()["TaskTemplate"]
    }

    /// Returns its `ContainerSpec`.
    #[deprecated(note = "`describe` has it")]
    pub fn container(self) -> &'a Value {
        &self.0.spec()["TaskTemplate"]["ContainerSpec"]
    }

    /// Returns its network attachments, which old clients put at the top of the spec.
    #[deprecated(note = "`describe` has them")]
    pub fn attachments(self) -> &'a [Value] {
        let spec = self.0.spec();
        spec["TaskTemplate"].get("Networks").unwrap_or(&spec["Networks"]).items()
    }

    /// Returns its ports, each ingress port with its number.
    #[deprecated(note = "`describe` has them")]
    pub fn ports(self) -> &'a [Value] {
        self.0.document["Endpoint"]["Ports"].items()
    }

    /// Returns the state of its update, or an empty string.
    #[deprecated(note = "`describe` has it")]
    pub fn update_state(self) -> &'a str {
        self.0.document["UpdateStatus"]["State"].text()
    }

    /// Returns the `UpdateConfig` or, during a rollback, the `RollbackConfig`, with defaults.
    #[deprecated(note = "`describe` has both")]
    pub fn update_policy(self) -> Value {
        let is_rollback = self.0.document["UpdateStatus"]["State"].text().starts_with("rollback");
        let mut policy =
            self.0.spec()[if is_rollback { "RollbackConfig" } else { "UpdateConfig" }].clone();
        fill(&mut policy, &default_update_policy());
        policy
    }

    /// Returns the `RestartPolicy`, with defaults.
    #[deprecated(note = "`describe` has it")]
    pub fn restart_policy(self) -> Value {
        let mut policy = self.0.spec()["TaskTemplate"]["RestartPolicy"].clone();
        fill(&mut policy, &default_restart_policy());
        policy
    }
}
