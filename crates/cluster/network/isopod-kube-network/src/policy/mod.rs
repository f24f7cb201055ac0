//! The table that enforces NetworkPolicies for the pods of one node.
//!
//! Each direction is a base chain on the forward hook, after Services have been translated. A
//! policy's rules accept, and the end of the chain drops the traffic of isolated pods.

mod model;
mod proxy;
mod select;
#[cfg(test)]
mod tests;
mod views;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use isopod_kube_types::Meta;
use isopod_netfilter::Direction::{self, Destination, Source};
use isopod_netfilter::{Field, Hook, Rule, octets};

use crate::table::{key, suffix};
use crate::{Element, Node, Plan, TCP, UDP};
use model::PolicyRule;
pub use model::{Policy, Warning};
pub use proxy::{ProxyPlacement, ProxyReach, Verdict};
use select::{Peers, Port};
pub use views::{NamespaceView, PodView};

/// The name of the table, in the `inet` family.
pub const TABLE: &str = "isopod-kube-policy";

const PRIORITY: i32 = -5;
const ICMPV6: u8 = 58;
/// The first and last ICMPv6 type of neighbour discovery.
const NEIGHBOUR_DISCOVERY: (u8, u8) = (133, 136);

/// The objects that a plan is made from.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// All NetworkPolicies.
    pub policies: Vec<Arc<Policy>>,
    /// All pods.
    pub pods: Vec<Arc<PodView>>,
    /// All namespaces.
    pub namespaces: Vec<Arc<NamespaceView>>,
    /// This node.
    pub node: Node,
    /// The addresses of the built-in DNS server.
    pub dns: Vec<IpAddr>,
    /// The addresses from which other nodes' Ingress controllers connect.
    pub proxies: Vec<IpAddr>,
    /// The controller's further ports for HTTP and for HTTPS, a pair for each private Gateway.
    pub gateway_ports: Vec<[u16; 2]>,
}

/// Ingress or egress.
struct Side {
    /// The start of the names of its sets.
    name: &'static str,
    /// Returns a policy's rules, if it isolates pods on this side.
    rules: fn(&Policy) -> Option<&[PolicyRule]>,
    /// The end of a connection at which the selected pod is.
    subject: Direction,
    peer: Direction,
    chain: &'static str,
}

const EGRESS: Side = Side {
    name: "egress",
    rules: |policy| policy.egress.as_deref(),
    subject: Source,
    peer: Destination,
    chain: "from-pods",
};

/// The connections from pods to their own node, which are delivered locally and not forwarded.
const TO_NODE: Side = Side { name: "node", chain: "to-node", ..EGRESS };

const INGRESS: Side = Side {
    name: "ingress",
    rules: |policy| policy.ingress.as_deref(),
    subject: Destination,
    peer: Source,
    chain: "to-pods",
};

/// Plans the table, with the rules for clients of the built-in Ingress controller.
///
/// As the API defines it, a pod is isolated on a side once any policy selects it for that side, and
/// the rules of all such policies add up. No rule denies, so their order does not matter.
pub fn plan(cluster: &Snapshot, placement: &ProxyPlacement) -> Plan {
    let index = select::Index::new(cluster);
    let local = Vec::from_iter(index.local_pods().flat_map(PodView::addresses));
    let mut plan = Plan::default();

    for side in [&EGRESS, &INGRESS] {
        let is_egress = side.subject == Source;
        let mut isolated = BTreeSet::new();
        let mut has_starting_pod = false;
        let mut may_resolve = BTreeSet::new();
        let mut proxy_clients = proxy::Clients::default();
        plan.begin_chain(side, Hook::Forward, &local);

        for policy in &cluster.policies {
            let Some(rules) = (side.rules)(policy) else { continue };
            let subjects = index.subjects(policy);
            has_starting_pod |= subjects.iter().any(|pod| pod.addresses.is_empty());
            let subject_addresses = Vec::from_iter(subjects.iter().flat_map(|it| it.addresses()));
            if subject_addresses.is_empty() {
                continue;
            }
            isolated.extend(&subject_addresses);

            for (number, rule) in rules.iter().enumerate() {
                let mut peers = index.peers(policy.namespace(), rule);
                if is_egress {
                    proxy_clients.admit(&index, policy.namespace(), rule, &subject_addresses);
                } else if index.selects_proxy(policy.namespace(), rule) {
                    peers.proxies = &cluster.proxies;
                }

                // A port's name means the port of the pod that is connected to.
                let targets = if is_egress { &index.pods_of(&peers) } else { &subjects };
                let ports = select::ports(rule, targets);
                let allowance =
                    Allowance { policy, number, subjects: &subject_addresses, peers, ports };
                may_resolve.extend(cluster.dns.iter().flat_map(|&dns| allowance.clients_of(dns)));
                [false, true].into_iter().for_each(|v6| plan.allow(side, &allowance, v6));
            }
        }

        let starting_on = has_starting_pod.then_some(&cluster.node);
        if is_egress {
            plan.allow_remote_proxies(side, &proxy_clients, &placement.other_nodes);
            if placement.is_local {
                plan.guard_proxy(&index, &proxy_clients, &isolated, starting_on);
            }
        }
        plan.end_chain(side, &isolated, starting_on);

        for &dns in cluster.dns.iter().filter(|_| is_egress) {
            let all = isolated.iter().flat_map(|&pod| [(pod, UDP), (pod, TCP)]);
            plan.guard_dns(dns, all.filter(|client| !may_resolve.contains(client)));
        }
    }

    let isolating = cluster.policies.iter().filter(|policy| policy.isolates_node);
    let pods = Vec::from_iter(isolating.flat_map(|policy| index.subjects(policy)));
    if !pods.is_empty() {
        let addresses = pods.iter().flat_map(|pod| pod.addresses()).collect();
        let has_starting_pod = pods.iter().any(|pod| pod.addresses.is_empty());
        plan.guard_node(&addresses, &cluster.dns, has_starting_pod.then_some(&cluster.node));
    }
    plan
}

/// One rule of a policy, with its selectors resolved.
struct Allowance<'a> {
    policy: &'a Policy,
    number: usize,
    subjects: &'a [IpAddr],
    peers: Peers<'a>,
    ports: Vec<Port>,
}

impl Allowance<'_> {
    /// Returns the pods that this egress rule lets query a DNS server, each with the protocol.
    fn clients_of(&self, dns: IpAddr) -> impl Iterator<Item = (IpAddr, u8)> {
        let protocols = [UDP, TCP].into_iter().filter(move |&protocol| {
            self.peers.contains(dns)
                && self.ports.iter().any(|port| port.matches(dns, protocol, 53))
        });
        let pods = self.subjects.iter().filter(move |pod| pod.is_ipv6() == dns.is_ipv6());
        protocols.flat_map(move |protocol| pods.clone().map(move |&pod| (pod, protocol)))
    }
}

impl Plan {
    /// Declares a set of one address family, and adds the keys whose address has that family.
    fn fill(
        &mut self,
        (name, v6): (&str, bool),
        fields: &[Field],
        keys: impl Iterator<Item = (IpAddr, Vec<u8>)>,
    ) -> String {
        let name = format!("{name}{}", suffix(v6));
        self.layout.add_set(&name, fields, &[]);
        let keys = keys.filter(|(address, _)| address.is_ipv6() == v6);
        self.elements.extend(keys.map(|(_, key)| Element::member(name.clone(), key)));
        name
    }

    /// Extends a rule to match the addresses at one end of the connection.
    fn match_addresses(
        &mut self,
        rule: Rule,
        (name, v6): (&str, bool),
        direction: Direction,
        addresses: impl Iterator<Item = IpAddr>,
    ) -> Rule {
        let field = [Field::Address(direction, v6)];
        let keys = addresses.map(|address| (address, octets(address)));
        rule.in_set(&field, &self.fill((name, v6), &field, keys))
    }

    fn begin_chain(&mut self, side: &Side, hook: Hook, local: &[IpAddr]) {
        self.layout.hook(side.chain, "filter", hook, PRIORITY);
        self.layout.add_rule(side.chain, Rule::new().known_connection().accept());
        let (first, last) = NEIGHBOUR_DISCOVERY;
        let discovery = Rule::new().family(true).protocol(ICMPV6).icmp_types(first, last);
        self.layout.add_rule(side.chain, discovery.accept());
        for v6 in [false, true] {
            // A pod may always reach itself, also through a Service.
            let pair = [Field::Address(Source, v6), Field::Address(Destination, v6)];
            let keys = local.iter().map(|&address| (address, octets(address).repeat(2)));
            let set = self.fill(("local-pods", v6), &pair, keys);
            self.layout.add_rule(side.chain, Rule::new().family(v6).in_set(&pair, &set).accept());
        }
    }

    fn allow(&mut self, side: &Side, allowance: &Allowance<'_>, v6: bool) {
        let Allowance { policy, number, subjects, peers, ports } = allowance;
        if subjects.iter().all(|address| address.is_ipv6() != v6) {
            return;
        }
        let prefix = format!("{}-{}", side.name, policy.uid());
        let rule = Rule::new().family(v6).comment(format!("{:.120}", policy.key().to_string()));
        let name = format!("{prefix}-pods");
        let rule = self.match_addresses(rule, (&name, v6), side.subject, subjects.iter().copied());

        let prefix = format!("{prefix}-{number}");
        for (rule, chain) in self.match_peers(&rule, (&prefix, v6), side.peer, peers) {
            for (index, port) in ports.iter().enumerate() {
                let name = format!("{prefix}-port{index}-v");
                let rule = self.match_port(rule.clone(), (&name, v6), port);
                self.layout.add_rule(side.chain, accept_through(rule, chain.as_deref()));
            }
        }
    }

    /// Returns one extension of a rule for each kind of peer. That of an `ipBlock` comes with the
    /// chain that must have the last word.
    fn match_peers(
        &mut self,
        rule: &Rule,
        (prefix, v6): (&str, bool),
        direction: Direction,
        peers: &Peers<'_>,
    ) -> Vec<(Rule, Option<String>)> {
        let mut rules = Vec::new();
        for (index, block) in peers.blocks.iter().filter(|b| b.cidr.is_v6() == v6).enumerate() {
            // A chain, since one rule has room for only a few exceptions.
            let chain = format!("{prefix}-block{}-{index}", suffix(v6));
            for &except in &block.except {
                let excepted = Rule::new().family(v6).in_subnet(direction, except);
                self.layout.add_rule(&chain, excepted.return_to_caller());
            }
            self.layout.add_rule(&chain, Rule::new().accept());
            rules.push((rule.clone().in_subnet(direction, block.cidr), Some(chain)));
        }
        if peers.is_anyone {
            rules.push((rule.clone(), None));
        }
        if !peers.pods.is_empty() || !peers.proxies.is_empty() {
            let name = format!("{prefix}-peers");
            let addresses = peers.pods.iter().flat_map(|pod| pod.addresses());
            let addresses = addresses.chain(peers.proxies.iter().copied());
            rules.push((
                self.match_addresses(rule.clone(), (&name, v6), direction, addresses),
                None,
            ));
        }
        rules
    }

    fn match_port(&mut self, rule: Rule, (name, v6): (&str, bool), port: &Port) -> Rule {
        match port {
            Port::Any => rule,
            Port::Range { protocol, first, last } => rule.protocol(*protocol).ports(*first, *last),
            Port::Named { protocol, targets } => {
                let fields = [Field::Address(Destination, v6), Field::Port];
                let keys =
                    targets.iter().map(|t| (t.ip(), key(Some(t.ip()), None, Some(t.port()))));
                rule.protocol(*protocol).in_set(&fields, &self.fill((name, v6), &fields, keys))
            }
        }
    }

    /// Drops the remaining traffic of isolated pods. A pod runs before its address is reported, so
    /// while an isolated one starts on `starting_on`, that node's unknown addresses are isolated too.
    fn end_chain(&mut self, side: &Side, isolated: &BTreeSet<IpAddr>, starting_on: Option<&Node>) {
        for v6 in [false, true] {
            let rule = Rule::new().family(v6);
            let name = format!("{}-isolated", side.name);
            let rule =
                self.match_addresses(rule, (&name, v6), side.subject, isolated.iter().copied());
            self.layout.add_rule(side.chain, rule.counter().drop());
            for cidr in starting_on.iter().flat_map(|node| node.pod_cidrs_of(v6)) {
                let subject = Field::Address(side.subject, v6);
                let known = format!("local-pods{}", suffix(v6));
                let rule = Rule::new().family(v6).in_subnet(side.subject, cidr);
                self.layout
                    .add_rule(side.chain, rule.outside_set(&[subject, subject], &known).drop());
            }
        }
    }

    /// Keeps pods from connecting to any program of this node but the DNS server.
    fn guard_node(&mut self, pods: &BTreeSet<IpAddr>, dns: &[IpAddr], starting_on: Option<&Node>) {
        self.begin_chain(&TO_NODE, Hook::Input, &[]);
        for &server in dns {
            let address = octets(server);
            let rule = Rule::new().family(server.is_ipv6());
            let rule = rule.network(Destination, &address, 8 * address.len() as u8);
            for protocol in [UDP, TCP] {
                self.layout
                    .add_rule(TO_NODE.chain, rule.clone().protocol(protocol).port(53).accept());
            }
        }
        // The node's own address on the bridge is in the pods' range too.
        self.layout.add_rule(TO_NODE.chain, Rule::new().interface(Source, "lo").accept());
        self.end_chain(&TO_NODE, pods, starting_on);
    }

    /// Blocks queries to the built-in DNS server, which are delivered locally and not forwarded.
    fn guard_dns(&mut self, dns: IpAddr, denied: impl Iterator<Item = (IpAddr, u8)>) {
        let v6 = dns.is_ipv6();
        let address = octets(dns);
        let fields = [Field::Address(Source, v6), Field::Protocol];
        let keys = denied.map(|(pod, protocol)| (pod, key(Some(pod), Some(protocol), None)));
        let set = self.fill(("dns-denied", v6), &fields, keys);
        let rule = Rule::new().family(v6).network(Destination, &address, 8 * address.len() as u8);
        self.layout.hook("to-dns", "filter", Hook::Input, PRIORITY);
        self.layout.add_rule("to-dns", rule.in_set(&fields, &set).counter().drop());
    }
}

/// Ends a rule by accepting, or by leaving that to a chain.
fn accept_through(rule: Rule, chain: Option<&str>) -> Rule {
    match chain {
        Some(chain) => rule.jump(chain),
        None => rule.accept(),
    }
}
