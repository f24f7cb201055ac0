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

use isopod_kube_types::core::{self, Service, ServicePort, ServiceSpec, ServiceType};
use isopod_kube_types::networking::{
    NetworkPolicy, NetworkPolicyEgressRule, NetworkPolicyIngressRule, NetworkPolicyPeer,
    NetworkPolicyPort, NetworkPolicySpec, PolicyType,
};
use isopod_kube_types::{IntOrString, Map};

use crate::extension::{ALL_PORTS, DNS_NAMES, ZONE};
use crate::names::{dns_label, is_resolvable};
use crate::{
    Attachment, EndpointMode, Field, Mode, Object, Omission, Port, Protocol, PublishMode, Workload,
    network_label, selector,
};

/// musl ignores a `search` line of more than 255 characters, so each domain is kept short.
const NETWORK_LABEL_MAX: usize = 12;
/// The discard port. A Service with a cluster IP must list a port.
const PLACEHOLDER_PORT: i64 = 9;
const DNS_PORT: u16 = 53;

impl Protocol {
    pub(crate) fn to_core(self) -> core::Protocol {
        match self {
            Self::Tcp => core::Protocol::Tcp,
            Self::Udp => core::Protocol::Udp,
            Self::Sctp => core::Protocol::Sctp,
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
    format!("{}-{}", port.protocol.to_core().as_str().to_ascii_lowercase(), service_port(port))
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
        } else if seen.insert((target, port.protocol.to_core())) {
            Ok((port, address))
        } else {
            refuse(format!("port {target} is published only once in host mode"))
        })
    })
}

pub(crate) fn objects(workload: &Workload, omissions: &mut Vec<Omission>) -> Vec<Object> {
    omissions.extend(host_ports(workload).filter_map(Result::err));

    let mut services = named_services(workload, omissions);
    services.extend([true, false].into_iter().filter_map(|is_fixed| published(workload, is_fixed)));

    let policy = (!workload.host_network).then(|| Object::from(policy(workload)));
    policy.into_iter().chain(services.into_iter().map(Object::from)).collect()
}

fn service(workload: &Workload, name: &str, spec: ServiceSpec) -> Service {
    Service {
        metadata: workload.metadata(name),
        spec: ServiceSpec { selector: workload.selector().match_labels, ..spec },
        ..Default::default()
    }
}

/// Returns whether a failing health check is only a status, as in compose. Swarm routes only to
/// healthy tasks.
fn serves_while_unhealthy(workload: &Workload) -> bool {
    workload.container.health_check.as_ref().is_some_and(|check| !check.restarts)
}

fn has_replicas(workload: &Workload) -> bool {
    matches!(workload.mode, Mode::Replicated(2..))
}

/// Returns the headless Service, and the one with the virtual IP.
fn named_services(workload: &Workload, omissions: &mut Vec<Omission>) -> Vec<Service> {
    if workload.networks.is_empty() {
        return Vec::new();
    }

    let mut names = BTreeSet::new();
    for Attachment { network, aliases, internal: _ /* See `policy`. */ } in &workload.networks {
        let own = [std::slice::from_ref(&workload.name), aliases].concat();
        for name in own.iter().filter(|name| !is_resolvable(name)) {
            omissions.push(Omission::new(Field::Aliases, format!("{name:?} is not a host name")));
        }
        names.extend(dns_names(&own, network));
    }
    let mut task_names = Vec::from_iter(names.iter().map(|name| format!("tasks.{name}")));
    let names = Vec::from_iter(names);

    // Among replicas behind a virtual IP, the healthy ones are the better choice in compose too.
    // During a start-first update, the old pod is.
    let has_choice =
        workload.update.start_first || has_replicas(workload) && has_virtual_ip(workload);
    let publish_not_ready_addresses = serves_while_unhealthy(workload) && !has_choice;
    let common = ServiceSpec { publish_not_ready_addresses, ..Default::default() };

    let mut virtual_ip = None;
    if has_virtual_ip(workload) {
        let port =
            ServicePort { name: "all".to_owned(), port: PLACEHOLDER_PORT, ..Default::default() };
        let spec = ServiceSpec { ports: vec![port], ..common.clone() };
        let mut own = service(workload, &format!("{}--vip", workload.object_name), spec);
        own.metadata.annotations = Map::from([(DNS_NAMES, &*names.join(" ")), (ALL_PORTS, "true")]);
        virtual_ip = Some(own);
    } else {
        task_names.extend(names);
    }

    let spec = ServiceSpec { cluster_ip: "None".to_owned(), ..common };
    let mut tasks = service(workload, &workload.object_name, spec);
    tasks.metadata.annotations.insert(DNS_NAMES, task_names.join(" "));
    [tasks].into_iter().chain(virtual_ip).collect()
}

/// Returns the Service for the ingress ports that have a number, or for those that have none.
fn published(workload: &Workload, is_fixed: bool) -> Option<Service> {
    let mut seen = BTreeSet::new();
    let ports = Vec::from_iter(workload.ports.iter().filter(|port| {
        port.mode == PublishMode::Ingress
            && (port.published != 0) == is_fixed
            && seen.insert(port_name(port))
    }));
    let name = published_service_name(workload, ports.first()?);

    // Readiness still counts where another pod can take the connections: among replicas, and during
    // a start-first update.
    let has_others = workload.update.start_first || has_replicas(workload);
    let entry = |port: &Port| ServicePort {
        name: port_name(port),
        port: service_port(port).into(),
        target_port: IntOrString::Int(port.target.into()),
        protocol: Some(port.protocol.to_core()),
        ..Default::default()
    };
    let spec = ServiceSpec {
        publish_not_ready_addresses: serves_while_unhealthy(workload) && !has_others,
        r#type: Some(if is_fixed { ServiceType::LoadBalancer } else { ServiceType::NodePort }),
        ports: ports.into_iter().map(entry).collect(),
        ..Default::default()
    };
    Some(service(workload, &name, spec))
}

fn policy(workload: &Workload) -> NetworkPolicy {
    let peers = Vec::from_iter(workload.networks.iter().map(|attachment| NetworkPolicyPeer {
        pod_selector: Some(selector(&network_label(&attachment.network), "true").into()),
        ..Default::default()
    }));
    let open = workload.ports.iter().map(|port| (port.target, port.protocol.to_core()));
    let open = BTreeSet::from_iter(open).into_iter();
    let open = Vec::from_iter(open.map(|(port, protocol)| policy_port(port, protocol)));

    let mut spec = NetworkPolicySpec {
        pod_selector: workload.selector(),
        policy_types: vec![PolicyType::Ingress],
        ingress: vec![
            NetworkPolicyIngressRule { from: peers.clone(), ..Default::default() },
            NetworkPolicyIngressRule { ports: open, ..Default::default() },
        ],
        ..Default::default()
    };
    // A rule without peers or ports would admit everything.
    spec.ingress.retain(|rule| *rule != NetworkPolicyIngressRule::default());

    if !peers.is_empty() && workload.networks.iter().all(|attachment| attachment.internal) {
        let to_dns = NetworkPolicyEgressRule {
            to: vec![system_peer("k8s-app", "kube-dns")],
            ports: Vec::from(
                [core::Protocol::Udp, core::Protocol::Tcp].map(|it| policy_port(DNS_PORT, it)),
            ),
            ..Default::default()
        };
        spec.policy_types.push(PolicyType::Egress);
        spec.egress = vec![NetworkPolicyEgressRule { to: peers, ..Default::default() }, to_dns];
    }
    NetworkPolicy { metadata: workload.metadata(&workload.object_name), spec, ..Default::default() }
}

/// Returns the peer of a NetworkPolicy for the pods in `kube-system` that have a label.
#[must_use]
pub fn system_peer(label: &str, value: &str) -> NetworkPolicyPeer {
    NetworkPolicyPeer {
        namespace_selector: Some(selector("kubernetes.io/metadata.name", "kube-system").into()),
        pod_selector: Some(selector(label, value).into()),
        ..Default::default()
    }
}

/// Returns a port of a NetworkPolicy.
#[must_use]
pub fn policy_port(port: u16, protocol: core::Protocol) -> NetworkPolicyPort {
    NetworkPolicyPort {
        port: Some(IntOrString::Int(port.into())),
        protocol: Some(protocol),
        ..Default::default()
    }
}
