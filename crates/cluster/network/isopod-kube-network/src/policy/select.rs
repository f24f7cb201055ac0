//! Resolves a policy's selectors and ports.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use isopod_kube_schema::{LabelSelector, Object};
use isopod_netfilter::Subnet;
use serde_json::{Value, json};

use super::Cluster;
use crate::{parse_all, port_number, protocol_of};

/// The pods that policies apply to, by namespace.
pub(super) struct Index<'a> {
    pub(super) cluster: &'a Cluster<'a>,
    pods: BTreeMap<&'a str, Vec<&'a Value>>,
    /// A stand-in for the built-in DNS server, so that policies written for CoreDNS select it.
    dns_pod: Option<Value>,
    /// A stand-in for the built-in Ingress controller. It is not among `pods`, since its address
    /// is the node's.
    pub(super) proxy_pod: Value,
}

/// The peers of a rule.
#[derive(Default)]
pub(super) struct Peers<'a> {
    pub(super) is_anyone: bool,
    pub(super) pods: Vec<&'a Value>,
    pub(super) blocks: Vec<Block>,
    /// The addresses of other nodes' Ingress controllers, if the rule admits them.
    pub(super) proxies: &'a [IpAddr],
}

/// An `ipBlock`.
pub(super) struct Block {
    pub(super) cidr: Subnet,
    pub(super) except: Vec<Subnet>,
}

/// A destination port of a rule.
pub(super) enum Port {
    Any,
    Range {
        protocol: u8,
        first: u16,
        last: u16,
    },
    /// A name, resolved for each pod that has it.
    Named {
        protocol: u8,
        targets: Vec<SocketAddr>,
    },
}

impl<'a> Index<'a> {
    pub(super) fn new(cluster: &'a Cluster<'a>) -> Self {
        let mut pods: BTreeMap<&str, Vec<&Value>> = BTreeMap::new();
        for pod in cluster.pods {
            // A finished pod keeps an address in its status that another pod may have by now.
            let is_finished = matches!(pod["status"]["phase"].text(), "Succeeded" | "Failed");
            if pod["spec"]["hostNetwork"] != true && !is_finished {
                pods.entry(pod.namespace()).or_default().push(pod);
            }
        }
        let dns_pod = (!cluster.dns.is_empty()).then(|| {
            let addresses = Vec::from_iter(cluster.dns.iter().map(|ip| json!({"ip": ip})));
            let ports = [("dns", "UDP"), ("dns-tcp", "TCP")].map(
                |(name, protocol)| json!({"name": name, "containerPort": 53, "protocol": protocol}),
            );
            json!({"metadata": {"labels": {"k8s-app": "kube-dns"}},
                "spec": {"containers": [{"ports": ports}]}, "status": {"podIPs": addresses}})
        });
        Self { cluster, pods, dns_pod, proxy_pod: super::proxy::stand_in() }
    }

    fn pods_in(&self, namespace: &str) -> impl Iterator<Item = &Value> {
        let dns = self.dns_pod.as_ref().filter(|_| namespace == "kube-system");
        self.pods.get(namespace).into_iter().flatten().copied().chain(dns)
    }

    fn is_local(&self, pod: &Value) -> bool {
        pod["spec"]["nodeName"] == self.cluster.node.name.as_str()
    }

    pub(super) fn all_pods(&self) -> impl Iterator<Item = &'a Value> {
        self.pods.values().flatten().copied()
    }

    pub(super) fn local_pods(&self) -> impl Iterator<Item = &Value> {
        self.all_pods().filter(|pod| self.is_local(pod))
    }

    /// Returns whether the selectors among a rule's peers include the Ingress controller.
    pub(super) fn selects_proxy(&self, namespace: &str, list: &Value) -> bool {
        self.selects(namespace, list, &self.proxy_pod)
    }

    /// Returns whether a rule's peers include an address, or the pod that has it.
    pub(super) fn includes(
        &self,
        namespace: &str,
        list: &Value,
        pod: Option<&Value>,
        address: IpAddr,
    ) -> bool {
        list.items().is_empty()
            || list.items().iter().filter_map(Block::read).any(|block| block.contains(address))
            || pod.is_some_and(|pod| self.selects(namespace, list, pod))
    }

    fn selects(&self, namespace: &str, list: &Value, pod: &Value) -> bool {
        let is_in_scope = |peer: &Value| match peer.get("namespaceSelector") {
            Some(selector) => {
                let own = self.cluster.namespaces.iter().find(|it| it.name() == pod.namespace());
                own.is_some_and(|own| selected_by(selector)(&&**own))
            }
            None => pod.namespace() == namespace,
        };
        let mut selectors = list.items().iter().filter(|peer| peer.get("ipBlock").is_none());
        selectors.any(|peer| is_in_scope(peer) && selected_by(&peer["podSelector"])(&pod))
    }

    /// Returns the pods of this node that a policy selects.
    pub(super) fn subjects(&self, policy: &Value) -> Vec<&Value> {
        let local = self.pods_in(policy.namespace()).filter(|pod| self.is_local(pod));
        local.filter(selected_by(&policy["spec"]["podSelector"])).collect()
    }

    pub(super) fn peers(&self, namespace: &str, list: &Value) -> Peers<'_> {
        let mut peers = Peers { is_anyone: list.items().is_empty(), ..Peers::default() };
        for peer in list.items() {
            if peer.get("ipBlock").is_some() {
                peers.blocks.extend(Block::read(peer));
                continue;
            }
            let namespaces = match peer.get("namespaceSelector") {
                Some(selector) => {
                    let all = self.cluster.namespaces.iter().map(|namespace| &**namespace);
                    all.filter(selected_by(selector)).map(Object::name).collect()
                }
                None => vec![namespace],
            };
            let pods = namespaces.into_iter().flat_map(|namespace| self.pods_in(namespace));
            peers.pods.extend(pods.filter(selected_by(&peer["podSelector"])));
        }
        peers
    }

    /// Returns the pods among the peers, including those that only an address matches.
    pub(super) fn pods_of<'p>(&'p self, peers: &Peers<'p>) -> Vec<&'p Value> {
        if !peers.is_anyone && peers.blocks.is_empty() {
            return peers.pods.clone();
        }
        // The rule tests the peer's address as well as the port, so a superset is safe.
        self.pods.values().flatten().copied().chain(&self.dns_pod).collect()
    }
}

impl Block {
    /// Reads a peer's `ipBlock`. One with a range that cannot be read must not widen the rule.
    fn read(peer: &Value) -> Option<Self> {
        let block = peer.get("ipBlock")?;
        let cidr = block["cidr"].text().parse().ok()?;
        let except = parse_all(&block["except"]);
        (except.len() == block["except"].items().len()).then_some(Self { cidr, except })
    }

    fn contains(&self, address: IpAddr) -> bool {
        self.cidr.contains(address) && !self.except.iter().any(|range| range.contains(address))
    }
}

impl Peers<'_> {
    pub(super) fn contains(&self, address: IpAddr) -> bool {
        self.is_anyone
            || self.blocks.iter().any(|block| block.contains(address))
            || self.pods.iter().any(|pod| addresses(pod).contains(&address))
    }
}

impl Port {
    pub(super) fn matches(&self, address: IpAddr, number: u8, port: u16) -> bool {
        match self {
            Self::Any => true,
            Self::Range { protocol, first, last } => {
                *protocol == number && (*first..=*last).contains(&port)
            }
            Self::Named { protocol, targets } => {
                *protocol == number && targets.contains(&SocketAddr::new(address, port))
            }
        }
    }
}

/// Reads a rule's ports. Names are looked up in the containers of `targets`.
pub(super) fn ports(list: &Value, targets: &[&Value]) -> Vec<Port> {
    if list.items().is_empty() {
        return vec![Port::Any];
    }
    let read = |port: &Value| {
        let protocol = protocol_of(port);
        if let Some(name) = port["port"].as_str() {
            let targets = targets.iter().flat_map(|pod| named_port(pod, name, protocol)).collect();
            return Port::Named { protocol, targets };
        }
        let first = port_number(&port["port"]);
        let last = port_number(&port["endPort"]).or(first).unwrap_or(u16::MAX);
        Port::Range { protocol, first: first.unwrap_or(0), last }
    };
    list.items().iter().map(read).collect()
}

fn named_port(pod: &Value, name: &str, protocol: u8) -> Vec<SocketAddr> {
    let containers = ["containers", "initContainers"].map(|field| pod["spec"][field].items());
    let mut ports = containers.into_iter().flatten().flat_map(|one| one["ports"].items());
    let port = ports.find(|port| port["name"] == name && protocol_of(port) == protocol);
    let Some(number) = port.and_then(|port| port_number(&port["containerPort"])) else {
        return Vec::new();
    };
    addresses(pod).into_iter().map(|address| SocketAddr::new(address, number)).collect()
}

pub(super) fn addresses(pod: &Value) -> Vec<IpAddr> {
    let entries = pod["status"]["podIPs"].items().iter();
    entries.filter_map(|entry| entry["ip"].text().parse().ok()).collect()
}

/// Returns a filter for a selector. A missing selector selects everything.
pub(super) fn selected_by(selector: &Value) -> impl Fn(&&Value) -> bool + use<> {
    let selector = LabelSelector::from_json(selector).ok();
    move |object| selector.as_ref().is_some_and(|s| s.matches_json(&object["metadata"]["labels"]))
}
