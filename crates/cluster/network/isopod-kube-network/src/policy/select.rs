//! Resolves a policy's selectors and ports.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use isopod_kube_types::Meta;
use isopod_kube_types::meta::LabelSelector;

use super::model::{Block, Peer, PolicyPort, PolicyRule};
use super::views::{NamedPort, SYSTEM_NAMESPACE};
use super::{PodView, Policy, Snapshot};
use crate::{TCP, UDP};

/// The pods that policies apply to, by namespace.
pub(super) struct Index<'a> {
    pub(super) cluster: &'a Snapshot,
    pods: BTreeMap<&'a str, Vec<&'a PodView>>,
    /// A stand-in for the built-in DNS server, so that policies written for CoreDNS select it.
    dns_pod: Option<PodView>,
    /// A stand-in for the built-in Ingress controller. It is not among `pods`, since its address
    /// is the node's.
    pub(super) proxy_pod: PodView,
}

/// The peers of a rule.
#[derive(Default)]
pub(super) struct Peers<'a> {
    pub(super) is_anyone: bool,
    pub(super) pods: Vec<&'a PodView>,
    pub(super) blocks: Vec<&'a Block>,
    /// The addresses of other nodes' Ingress controllers, if the rule admits them.
    pub(super) proxies: &'a [IpAddr],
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
    pub(super) fn new(cluster: &'a Snapshot) -> Self {
        let mut pods: BTreeMap<&str, Vec<&PodView>> = BTreeMap::new();
        for pod in cluster.pods.iter().filter(|pod| pod.is_on_pod_network) {
            pods.entry(&pod.namespace).or_default().push(pod);
        }

        let dns_pod = (!cluster.dns.is_empty()).then(|| {
            let ports = [("dns", UDP), ("dns-tcp", TCP)].map(|(name, protocol)| NamedPort {
                name: name.into(),
                protocol,
                number: 53,
            });
            PodView::of_system([("k8s-app", "kube-dns")].into(), cluster.dns.clone(), ports.into())
        });
        Self { cluster, pods, dns_pod, proxy_pod: super::proxy::stand_in() }
    }

    fn pods_in(&self, namespace: &str) -> impl Iterator<Item = &PodView> {
        let dns = self.dns_pod.as_ref().filter(|_| namespace == SYSTEM_NAMESPACE);
        self.pods.get(namespace).into_iter().flatten().copied().chain(dns)
    }

    fn is_local(&self, pod: &PodView) -> bool {
        pod.node_name == self.cluster.node.name
    }

    pub(super) fn all_pods(&self) -> impl Iterator<Item = &'a PodView> {
        self.pods.values().flatten().copied()
    }

    pub(super) fn local_pods(&self) -> impl Iterator<Item = &PodView> {
        self.all_pods().filter(|pod| self.is_local(pod))
    }

    /// Returns whether the selectors among a rule's peers include the Ingress controller.
    pub(super) fn selects_proxy(&self, namespace: &str, rule: &PolicyRule) -> bool {
        rule.peers.iter().flatten().any(|peer| self.selects(namespace, peer, &self.proxy_pod))
    }

    /// Returns whether a rule's peers include an address, or the pod that has it.
    pub(super) fn includes(
        &self,
        namespace: &str,
        rule: &PolicyRule,
        pod: Option<&PodView>,
        address: IpAddr,
    ) -> bool {
        let Some(peers) = &rule.peers else { return true };
        peers.iter().any(|peer| match peer {
            Peer::Block(block) => block.contains(address),
            Peer::Pods { .. } => pod.is_some_and(|pod| self.selects(namespace, peer, pod)),
        })
    }

    fn selects(&self, namespace: &str, peer: &Peer, pod: &PodView) -> bool {
        let Peer::Pods { namespaces, pods } = peer else { return false };
        pods.matches(&pod.labels)
            && self.scope(namespace, namespaces.as_ref()).contains(&pod.namespace.as_str())
    }

    /// Returns the namespaces that a peer covers. Without a selector, that is the policy's own.
    fn scope<'s>(&'s self, own: &'s str, selector: Option<&LabelSelector>) -> Vec<&'s str> {
        let Some(selector) = selector else { return vec![own] };
        let selected = self.cluster.namespaces.iter().filter(|it| selector.matches(&it.labels));
        selected.map(|namespace| namespace.name.as_str()).collect()
    }

    /// Returns the pods of this node that a policy selects.
    pub(super) fn subjects(&self, policy: &Policy) -> Vec<&PodView> {
        let pods = self.pods.get(policy.namespace()).into_iter().flatten().copied();
        pods.filter(|pod| self.is_local(pod) && policy.selects(pod)).collect()
    }

    pub(super) fn peers<'p>(&'p self, namespace: &'p str, rule: &'p PolicyRule) -> Peers<'p> {
        let mut peers = Peers { is_anyone: rule.peers.is_none(), ..Peers::default() };
        for peer in rule.peers.iter().flatten() {
            match peer {
                Peer::Block(block) => peers.blocks.push(block),
                Peer::Pods { namespaces, pods: selector } => {
                    let scope = self.scope(namespace, namespaces.as_ref());
                    let pods = scope.into_iter().flat_map(|namespace| self.pods_in(namespace));
                    peers.pods.extend(pods.filter(|pod| selector.matches(&pod.labels)));
                }
            }
        }
        peers
    }

    /// Returns the pods among the peers, including those that only an address matches.
    pub(super) fn pods_of<'p>(&'p self, peers: &Peers<'p>) -> Vec<&'p PodView> {
        if !peers.is_anyone && peers.blocks.is_empty() {
            return peers.pods.clone();
        }
        // The rule tests the peer's address as well as the port, so a superset is safe.
        self.pods.values().flatten().copied().chain(&self.dns_pod).collect()
    }
}

impl Peers<'_> {
    pub(super) fn contains(&self, address: IpAddr) -> bool {
        self.is_anyone
            || self.blocks.iter().any(|block| block.contains(address))
            || self.pods.iter().any(|pod| pod.addresses.contains(&address))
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

/// Returns a rule's ports. Names are looked up in the containers of `targets`.
pub(super) fn ports(rule: &PolicyRule, targets: &[&PodView]) -> Vec<Port> {
    let Some(ports) = &rule.ports else { return vec![Port::Any] };
    let resolve = |port: &PolicyPort| match *port {
        PolicyPort::Range { protocol, first, last } => Port::Range { protocol, first, last },
        PolicyPort::Named { protocol, ref name } => {
            let targets = targets.iter().flat_map(|pod| pod.named_port(name, protocol)).collect();
            Port::Named { protocol, targets }
        }
    };
    ports.iter().map(resolve).collect()
}
