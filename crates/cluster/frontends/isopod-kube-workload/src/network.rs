//! Names, isolation and published ports.
//!
//! | object | purpose |
//! | --- | --- |
//! | NetworkPolicy `NAME` | admits the pods that share a network, and anyone to published ports |
//! | headless Service `NAME` | the tasks' addresses; any Kubernetes resolves it in the namespace |
//! | Service `NAME--vip` | the virtual IP |
//! | Service `NAME--ports` | ingress ports, as a LoadBalancer |
//! | Service `NAME--node-ports` | ingress ports without a number, as a NodePort |

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde_json::{Value, json};

use crate::extension::{ALL_PORTS, DNS_NAMES, ZONE};
use crate::names::{dns_label, is_resolvable};
use crate::{
    EndpointMode, Field, Omission, Port, Protocol, PublishMode, Workload, network_label, object,
    selector,
};

/// musl ignores a `search` line of more than 255 characters, so each domain is kept short.
const NETWORK_LABEL_MAX: usize = 12;
/// The discard port. A Service with a cluster IP must list a port.
const PLACEHOLDER_PORT: u16 = 9;

impl Protocol {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Tcp => "TCP",
            Self::Udp => "UDP",
            Self::Sctp => "SCTP",
        }
    }
}

/// Returns the search domain under which the names of a network resolve.
#[must_use]
pub fn network_domain(namespace: &str, network: &str) -> String {
    format!("{}.{namespace}.{ZONE}", dns_label(network, NETWORK_LABEL_MAX))
}

/// Returns the entries of [`DNS_NAMES`] for names on a network. Docker also resolves
/// `NAME.NETWORK`, which comes first. Names that DNS cannot carry are left out.
#[doc(hidden)]
#[must_use]
pub fn dns_names(names: &[String], network: &str) -> Vec<String> {
    let domain = dns_label(network, NETWORK_LABEL_MAX);
    let forms = names.iter().flat_map(|name| [format!("{name}.{network}"), name.clone()]);
    let forms = forms.filter(|form| is_resolvable(form));
    forms.map(|form| format!("{form}.{domain}").to_ascii_lowercase()).collect()
}

/// Returns the name of the Service that has an ingress port.
#[must_use]
pub fn published_service_name(workload: &Workload, port: &Port) -> String {
    let suffix = if port.published == 0 { "node-ports" } else { "ports" };
    format!("{}--{suffix}", workload.object_name)
}

/// Returns the name of an ingress port in its Service.
#[must_use]
pub fn port_name(port: &Port) -> String {
    format!("{}-{}", port.protocol.name().to_ascii_lowercase(), service_port(port))
}

fn service_port(port: &Port) -> u16 {
    if port.published == 0 { port.target } else { port.published }
}

pub(crate) fn has_virtual_ip(workload: &Workload) -> bool {
    workload.endpoint_mode == EndpointMode::Vip && !workload.networks.is_empty()
}

/// Returns each host-mode port with its address, or the reason why a pod cannot have it.
pub(crate) fn host_ports(
    workload: &Workload,
) -> impl Iterator<Item = Result<(&Port, Option<IpAddr>), Omission>> {
    let mut seen = BTreeSet::new();
    workload.ports.iter().filter(|_| !workload.host_network).filter_map(move |port| {
        let PublishMode::Host(address) = port.mode else { return None };
        let target = port.target;
        let refuse = |reason: String| Err(Omission::new(Field::Ports, reason));
        Some(if port.published == 0 {
            refuse(format!("port {target} needs a published port in host mode"))
        } else if seen.insert((target, port.protocol.name())) {
            Ok((port, address))
        } else {
            refuse(format!("port {target} is published only once in host mode"))
        })
    })
}

pub(crate) fn objects(workload: &Workload, omissions: &mut Vec<Omission>) -> Vec<Value> {
    omissions.extend(host_ports(workload).filter_map(Result::err));
    let mut objects = Vec::from_iter((!workload.host_network).then(|| policy(workload)));
    if !workload.networks.is_empty() {
        objects.extend(named_services(workload, omissions));
    }
    objects.extend([true, false].into_iter().filter_map(|is_fixed| published(workload, is_fixed)));
    objects
}

fn service(workload: &Workload, name: &str, mut spec: Value) -> Value {
    spec["selector"] = selector(workload);
    object(workload, "v1", "Service", name, spec)
}

fn named_services(workload: &Workload, omissions: &mut Vec<Omission>) -> Vec<Value> {
    let mut names = BTreeSet::new();
    for attachment in &workload.networks {
        let own = [std::slice::from_ref(&workload.name), &attachment.aliases].concat();
        for name in own.iter().filter(|name| !is_resolvable(name)) {
            omissions.push(Omission::new(Field::Aliases, format!("{name:?} is not a host name")));
        }
        names.extend(dns_names(&own, &attachment.network));
    }

    let mut task_names = Vec::from_iter(names.iter().map(|name| format!("tasks.{name}")));
    let names = Vec::from_iter(names);
    // Swarm routes only to healthy tasks, while compose reaches every running container. Among
    // replicas behind a virtual IP, the healthy ones are the better choice in both.
    let check = workload.container.health_check.as_ref();
    let includes_unready = check.is_some_and(|check| !check.restarts).then_some(true);
    let mut services = Vec::new();
    if has_virtual_ip(workload) {
        let spec = json!({"ports": [{"name": "all", "port": PLACEHOLDER_PORT}]});
        let mut vip = service(workload, &format!("{}--vip", workload.object_name), spec);
        vip["metadata"]["annotations"] = json!({DNS_NAMES: names.join(" "), ALL_PORTS: "true"});
        services.push(vip);
    } else {
        task_names.extend(names);
    }
    let mut tasks = service(workload, &workload.object_name, json!({"clusterIP": "None"}));
    tasks["metadata"]["annotations"] = json!({DNS_NAMES: task_names.join(" ")});
    services.insert(0, tasks);
    if !matches!(workload.mode, crate::Mode::Replicated(2..)) || !has_virtual_ip(workload) {
        for service in &mut services {
            service["spec"]["publishNotReadyAddresses"] = includes_unready.into();
        }
    }
    services
}

fn published(workload: &Workload, is_fixed: bool) -> Option<Value> {
    let mut seen = BTreeSet::new();
    let ports = Vec::from_iter(workload.ports.iter().filter(|port| {
        port.mode == PublishMode::Ingress
            && (port.published != 0) == is_fixed
            && seen.insert(port_name(port))
    }));
    let name = published_service_name(workload, ports.first()?);
    let entry = |port: &&Port| {
        json!({"name": port_name(port), "port": service_port(port), "targetPort": port.target,
            "protocol": port.protocol.name()})
    };
    // In compose, a failing health check is only a status. Readiness still counts where another pod
    // can take the connections: among replicas, and during a start-first update.
    let has_others =
        workload.update.start_first || matches!(workload.mode, crate::Mode::Replicated(2..));
    let check = workload.container.health_check.as_ref();
    let includes_unready = !has_others && check.is_some_and(|check| !check.restarts);

    let spec = json!({
        "publishNotReadyAddresses": includes_unready.then_some(true),
        "type": if is_fixed { "LoadBalancer" } else { "NodePort" },
        "ports": ports.iter().map(entry).collect::<Value>(),
    });
    Some(service(workload, &name, spec))
}

fn policy(workload: &Workload) -> Value {
    let member =
        |network: &str| json!({"podSelector": {"matchLabels": {network_label(network): "true"}}});
    let peers = Vec::from_iter(workload.networks.iter().map(|it| member(&it.network)));
    let open = BTreeSet::from_iter(workload.ports.iter().map(|it| (it.target, it.protocol.name())));
    let open = Vec::from_iter(
        open.into_iter().map(|(port, protocol)| json!({"port": port, "protocol": protocol})),
    );
    // A rule without peers or ports would admit everything.
    let from_peers = (!peers.is_empty()).then(|| json!({"from": peers}));
    let to_published = (!open.is_empty()).then(|| json!({"ports": open}));
    let mut spec = json!({
        "podSelector": {"matchLabels": selector(workload)},
        "policyTypes": ["Ingress"],
        "ingress": from_peers.into_iter().chain(to_published).collect::<Value>(),
    });
    if !peers.is_empty() && workload.networks.iter().all(|attachment| attachment.internal) {
        let dns = json!({
            "to": [{
                "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}},
                "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}},
            }],
            "ports": [{"port": 53, "protocol": "UDP"}, {"port": 53, "protocol": "TCP"}],
        });
        spec["policyTypes"] = json!(["Ingress", "Egress"]);
        spec["egress"] = json!([{"to": peers}, dns]);
    }
    object(workload, "networking.k8s.io/v1", "NetworkPolicy", &workload.object_name, spec)
}
