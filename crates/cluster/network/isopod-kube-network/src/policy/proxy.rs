//! NetworkPolicies for the built-in Ingress controller, which they see as Traefik's pod in k3s.
//!
//! Its clients are filtered by rules. Its own connections start on the node, which may reach its
//! pods, so [`ProxyReach`] decides beforehand which endpoints it is given.

use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use isopod_kube_types::{Key, Meta};
use isopod_netfilter::Direction::{Destination, Source};
use isopod_netfilter::{Field, Hook, Rule};

use super::model::PolicyRule;
use super::select::{self, Index};
use super::views::NamedPort;
use super::{EGRESS, INGRESS, PRIORITY, PodView, Policy, Side, Snapshot, accept_through};
use crate::overlay::gateway;
use crate::table::{key, suffix};
use crate::{Node, Plan, TCP};

const CHAIN: &str = "to-proxy";
/// Each port of the node, with the name and the number of the pod's port that it leads to in k3s.
const PORTS: [(u16, &str, u16); 2] = [(80, "web", 8000), (443, "websecure", 8443)];
/// The stand-in's address, which only ties its named ports to their numbers.
const PLACEHOLDER: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// The nodes that serve Ingresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProxyPlacement {
    /// Whether this node does.
    pub is_local: bool,
    /// The addresses of the others.
    pub other_nodes: Vec<IpAddr>,
}

/// The answer to whether the controller may connect to an endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It may.
    Allowed,
    /// It may as far as is known, but no pod has reported that address.
    NoPod,
    /// This policy isolates one of the two ends, and none allows the connection.
    Denied(Key),
}

/// The endpoints that this node's controller may connect to.
pub struct ProxyReach<'a> {
    index: Index<'a>,
    pods: HashMap<IpAddr, &'a PodView>,
}

impl<'a> ProxyReach<'a> {
    /// Indexes the pods by address.
    pub fn new(cluster: &'a Snapshot) -> Self {
        let index = Index::new(cluster);
        let pairs = |pod: &'a PodView| pod.addresses().map(move |address| (address, pod));
        let pods = index.all_pods().flat_map(pairs).collect();
        Self { index, pods }
    }

    /// Applies the controller's egress policies and the endpoint's ingress policies.
    pub fn verdict(&self, endpoint: SocketAddr) -> Verdict {
        let proxy = &self.index.proxy_pod;
        let target = self.pods.get(&endpoint.ip()).copied();
        let has_port = |rule: &PolicyRule| {
            let ports = select::ports(rule, target.as_slice());
            ports.iter().any(|port| port.matches(endpoint.ip(), TCP, endpoint.port()))
        };

        let denial = self.denial(&EGRESS, proxy, &|namespace, rule| {
            has_port(rule) && self.index.includes(namespace, rule, target, endpoint.ip())
        });
        let mut own = own_addresses(&self.index.cluster.node);
        let source = own.find(|own| own.is_ipv6() == endpoint.is_ipv6()).unwrap_or(PLACEHOLDER);
        let denial = denial.or_else(|| {
            self.denial(&INGRESS, target?, &|namespace, rule| {
                has_port(rule) && self.index.includes(namespace, rule, Some(proxy), source)
            })
        });

        match (denial, target) {
            (Some(policy), _) => Verdict::Denied(policy),
            (None, Some(_)) => Verdict::Allowed,
            (None, None) => Verdict::NoPod,
        }
    }

    /// Returns a policy that isolates a pod, unless a rule of such a policy `allows` the traffic.
    fn denial(
        &self,
        side: &Side,
        pod: &PodView,
        allows: &dyn Fn(&str, &PolicyRule) -> bool,
    ) -> Option<Key> {
        let policies = isolating(self.index.cluster, side, pod);
        let mut rules = policies.iter().flat_map(|(_, rules)| *rules);
        let is_allowed = rules.any(|rule| allows(&pod.namespace, rule));
        policies.first().filter(|_| !is_allowed).map(|(policy, _)| policy.key())
    }
}

/// The isolated pods that egress rules let use the controller, each with the node's port.
#[derive(Default)]
pub(super) struct Clients {
    of_this_node: BTreeSet<(IpAddr, u16)>,
    /// Those whose rule selects the controller. For an `ipBlock`, the ordinary rules suffice.
    of_other_nodes: BTreeSet<(IpAddr, u16)>,
}

impl Clients {
    pub(super) fn admit(
        &mut self,
        index: &Index<'_>,
        namespace: &str,
        rule: &PolicyRule,
        pods: &[IpAddr],
    ) {
        let is_selected = rule.peers.is_none() || index.selects_proxy(namespace, rule);
        let is_addressed = own_addresses(&index.cluster.node)
            .any(|own| index.includes(namespace, rule, None, own));

        for port in allowed_ports(index, rule) {
            let clients = pods.iter().map(|&pod| (pod, port));
            if is_selected {
                self.of_other_nodes.extend(clients.clone());
            }
            if is_selected || is_addressed {
                self.of_this_node.extend(clients);
            }
        }
    }
}

impl Plan {
    /// Lets isolated pods reach the controllers of other nodes, which is forwarded traffic.
    pub(super) fn allow_remote_proxies(
        &mut self,
        side: &Side,
        clients: &Clients,
        nodes: &[IpAddr],
    ) {
        if nodes.is_empty() {
            return;
        }
        for v6 in [false, true] {
            let rule =
                self.match_clients(("proxy-clients", v6), clients.of_other_nodes.iter().copied());
            let rule =
                self.match_addresses(rule, ("proxy-nodes", v6), Destination, nodes.iter().copied());
            self.layout.add_rule(side.chain, rule.accept());
        }
    }

    /// Filters connections to this node's controller, which are delivered locally.
    pub(super) fn guard_proxy(
        &mut self,
        index: &Index<'_>,
        clients: &Clients,
        isolated: &BTreeSet<IpAddr>,
        starting_on: Option<&Node>,
    ) {
        self.layout.hook(CHAIN, "filter", Hook::Input, PRIORITY);
        self.layout.add_rule(CHAIN, Rule::new().known_connection().accept());
        self.layout.add_rule(CHAIN, Rule::new().interface(Source, "lo").accept());

        let ports = node_ports(index.cluster, |_| true);
        for v6 in [false, true] {
            let all = isolated.iter().flat_map(|&pod| ports.iter().map(move |&port| (pod, port)));
            let denied = all.filter(|client| !clients.of_this_node.contains(client));
            let rule = self.match_clients(("proxy-denied", v6), denied);
            self.layout.add_rule(CHAIN, rule.counter().drop());

            let source = Field::Address(Source, v6);
            let known = format!("local-pods{}", suffix(v6));
            for cidr in starting_on.iter().flat_map(|node| node.pod_cidrs_of(v6)) {
                for &port in &ports {
                    let rule = to_port(Rule::new().family(v6), port).in_subnet(Source, cidr);
                    self.layout.add_rule(CHAIN, rule.outside_set(&[source, source], &known).drop());
                }
            }
        }
        self.apply_own_policies(index);
    }

    /// Applies the ingress policies that select the controller itself.
    fn apply_own_policies(&mut self, index: &Index<'_>) {
        let policies = isolating(index.cluster, &INGRESS, &index.proxy_pod);
        for (policy, rules) in &policies {
            for (number, rule) in rules.iter().enumerate() {
                let peers = index.peers(policy.namespace(), rule);
                let prefix = format!("proxy-{}-{number}", policy.uid());
                let mut matches = Vec::new();
                for v6 in [false, true] {
                    matches.extend(self.match_peers(
                        &Rule::new().family(v6),
                        (&prefix, v6),
                        Source,
                        &peers,
                    ));
                }
                for port in allowed_ports(index, rule) {
                    for (rule, chain) in &matches {
                        let rule = accept_through(to_port(rule.clone(), port), chain.as_deref());
                        self.layout.add_rule(CHAIN, rule);
                    }
                }
            }
        }
        for port in node_ports(index.cluster, |_| !policies.is_empty()) {
            self.layout.add_rule(CHAIN, to_port(Rule::new(), port).counter().drop());
        }
    }

    fn match_clients(
        &mut self,
        (name, v6): (&str, bool),
        clients: impl Iterator<Item = (IpAddr, u16)>,
    ) -> Rule {
        let fields = [Field::Address(Source, v6), Field::Port];
        let keys = clients.map(|(pod, port)| (pod, key(Some(pod), None, Some(port))));
        Rule::new().family(v6).protocol(TCP).in_set(&fields, &self.fill((name, v6), &fields, keys))
    }
}

/// Returns the pod that policies see, with the labels and ports of k3s's chart.
pub(super) fn stand_in() -> PodView {
    let ports =
        PORTS.map(|(_, name, number)| NamedPort { name: name.into(), protocol: TCP, number });
    let labels = [
        ("app.kubernetes.io/name", "traefik"),
        ("app.kubernetes.io/instance", "traefik-kube-system"),
    ];
    PodView::of_system(labels.into(), vec![PLACEHOLDER], ports.into())
}

/// Returns the policies that isolate a pod on one side, each with its rules.
fn isolating<'a>(
    cluster: &'a Snapshot,
    side: &Side,
    pod: &PodView,
) -> Vec<(&'a Policy, &'a [PolicyRule])> {
    let selecting = cluster.policies.iter().filter(|policy| policy.selects(pod));
    selecting.filter_map(|policy| Some((&**policy, (side.rules)(policy)?))).collect()
}

/// Returns the node's ports that a rule allows, by their own numbers or as the pod's ports.
fn allowed_ports(index: &Index<'_>, rule: &PolicyRule) -> Vec<u16> {
    let ports = select::ports(rule, &[&index.proxy_pod]);
    let allows = |number| ports.iter().any(|port| port.matches(PLACEHOLDER, TCP, number));
    node_ports(index.cluster, |(outer, _, inner)| allows(outer) || allows(inner))
}

/// Returns the node's ports that stand for some of [`PORTS`], with those of private Gateways.
fn node_ports(cluster: &Snapshot, is_chosen: impl Fn((u16, &str, u16)) -> bool) -> Vec<u16> {
    let public = PORTS.map(|(outer, ..)| outer);
    let pairs = std::iter::once(public).chain(cluster.gateway_ports.iter().copied());
    let all = pairs.flat_map(|pair| pair.into_iter().zip(PORTS));
    all.filter(|&(_, role)| is_chosen(role)).map(|(port, _)| port).collect()
}

/// Returns the controller's addresses, first those from which it connects to pods.
fn own_addresses(node: &Node) -> impl Iterator<Item = IpAddr> {
    node.pod_cidrs.iter().map(gateway).chain(node.addresses.iter().copied())
}

fn to_port(rule: Rule, port: u16) -> Rule {
    rule.protocol(TCP).port(port)
}
