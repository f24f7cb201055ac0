//! NetworkPolicies for the built-in Ingress controller, which they see as Traefik's pod in k3s.
//!
//! Its clients are filtered by rules. Its own connections start on the node, which may reach its
//! pods, so [`ProxyReach`] decides beforehand which endpoints it is given.

use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use isopod_kube_schema::{Key, Object};
use isopod_netfilter::Direction::{Destination, Source};
use isopod_netfilter::{Field, Hook, Rule};
use serde_json::{Value, json};

use super::select::{self, Index, addresses, selected_by};
use super::{Cluster, EGRESS, INGRESS, PRIORITY, Side, accept_through};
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
    pods: HashMap<IpAddr, &'a Value>,
}

impl<'a> ProxyReach<'a> {
    /// Indexes the pods by address.
    pub fn new(cluster: &'a Cluster<'a>) -> Self {
        let index = Index::new(cluster);
        let pairs = |pod| addresses(pod).into_iter().map(move |address| (address, pod));
        let pods = index.all_pods().flat_map(pairs).collect();
        Self { index, pods }
    }

    /// Applies the controller's egress policies and the endpoint's ingress policies.
    pub fn verdict(&self, endpoint: SocketAddr) -> Verdict {
        let proxy = &self.index.proxy_pod;
        let target = self.pods.get(&endpoint.ip()).copied();
        let has_port = |rule: &Value| {
            let ports = select::ports(&rule["ports"], target.as_slice());
            ports.iter().any(|port| port.matches(endpoint.ip(), TCP, endpoint.port()))
        };

        let denial = self.denial(&EGRESS, proxy, &|namespace, rule| {
            has_port(rule) && self.index.includes(namespace, &rule["to"], target, endpoint.ip())
        });
        let mut own = own_addresses(self.index.cluster.node);
        let source = own.find(|own| own.is_ipv6() == endpoint.is_ipv6()).unwrap_or(PLACEHOLDER);
        let denial = denial.or_else(|| {
            self.denial(&INGRESS, target?, &|namespace, rule| {
                has_port(rule) && self.index.includes(namespace, &rule["from"], Some(proxy), source)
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
        pod: &Value,
        allows: &dyn Fn(&str, &Value) -> bool,
    ) -> Option<Key> {
        let policies = isolating(self.index.cluster, side, pod);
        let mut rules = policies.iter().flat_map(|policy| policy["spec"][side.rules].items());
        let is_allowed = rules.any(|rule| allows(pod.namespace(), rule));
        policies.first().filter(|_| !is_allowed).map(|policy| policy.key())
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
        rule: &Value,
        pods: &[IpAddr],
    ) {
        let peers = &rule["to"];
        let is_selected = peers.items().is_empty() || index.selects_proxy(namespace, peers);
        let is_addressed = own_addresses(index.cluster.node)
            .any(|own| index.includes(namespace, peers, None, own));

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

        for v6 in [false, true] {
            let all = isolated.iter().flat_map(|&pod| PORTS.map(|(port, ..)| (pod, port)));
            let denied = all.filter(|client| !clients.of_this_node.contains(client));
            let rule = self.match_clients(("proxy-denied", v6), denied);
            self.layout.add_rule(CHAIN, rule.counter().drop());

            let source = Field::Address(Source, v6);
            let known = format!("local-pods{}", suffix(v6));
            for cidr in starting_on.iter().flat_map(|node| node.pod_cidrs_of(v6)) {
                for (port, ..) in PORTS {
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
        for policy in &policies {
            for (number, rule) in policy["spec"]["ingress"].items().iter().enumerate() {
                let peers = index.peers(policy.namespace(), &rule["from"]);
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
        for (port, ..) in PORTS.into_iter().filter(|_| !policies.is_empty()) {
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
pub(super) fn stand_in() -> Value {
    let ports = PORTS.map(|(_, name, number)| json!({"name": name, "containerPort": number}));
    json!({
        "metadata": {"namespace": "kube-system", "labels": {
            "app.kubernetes.io/name": "traefik",
            "app.kubernetes.io/instance": "traefik-kube-system",
        }},
        "spec": {"containers": [{"ports": ports}]},
        "status": {"podIPs": [{"ip": PLACEHOLDER}]},
    })
}

fn isolating<'a>(cluster: &Cluster<'a>, side: &Side, pod: &Value) -> Vec<&'a Value> {
    let policies = cluster.policies.iter().map(|policy| &**policy);
    let in_namespace =
        policies.filter(|it| it.namespace() == pod.namespace() && side.applies_to(it));
    in_namespace.filter(|policy| selected_by(&policy["spec"]["podSelector"])(&pod)).collect()
}

/// Returns the node's ports that a rule allows, by their own numbers or as the pod's ports.
fn allowed_ports(index: &Index<'_>, rule: &Value) -> Vec<u16> {
    let ports = select::ports(&rule["ports"], &[&index.proxy_pod]);
    let allows = |number| ports.iter().any(|port| port.matches(PLACEHOLDER, TCP, number));
    let allowed = PORTS.into_iter().filter(|&(outer, _, inner)| allows(outer) || allows(inner));
    allowed.map(|(outer, ..)| outer).collect()
}

/// Returns the controller's addresses, first those from which it connects to pods.
fn own_addresses(node: &Node) -> impl Iterator<Item = IpAddr> {
    node.pod_cidrs.iter().map(gateway).chain(node.addresses.iter().copied())
}

fn to_port(rule: Rule, port: u16) -> Rule {
    rule.protocol(TCP).port(port)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    /// Returns the verdict on port 8080 of the pod `web` under one policy.
    fn verdict(namespace: &str, spec: Value) -> Verdict {
        let policy = json!({"metadata": {"namespace": namespace, "name": "p"}, "spec": spec});
        let pod = json!({"metadata": {"namespace": "shop", "labels": {"app": "web"}},
            "spec": {"containers": [{"ports": [{"name": "http", "containerPort": 8080}]}]},
            "status": {"podIPs": [{"ip": "10.42.1.7"}]}});
        let namespaces = ["shop", "kube-system"]
            .map(|name| Arc::new(json!({"metadata": {"name": name, "labels": {"name": name}}})));
        let pod_cidrs = vec!["10.42.0.0/24".parse().expect("a range")];
        let cluster = Cluster {
            policies: &[Arc::new(policy)],
            pods: &[Arc::new(pod)],
            namespaces: &namespaces,
            node: &Node { pod_cidrs, ..Node::default() },
            dns: &[],
            proxies: &[],
        };
        ProxyReach::new(&cluster).verdict(([10, 42, 1, 7], 8080).into())
    }

    #[test]
    fn a_backend_admits_the_controller_as_traefiks_pod() {
        let system = json!({"matchLabels": {"name": "kube-system"}});
        let traefik = json!({"matchLabels": {"app.kubernetes.io/name": "traefik"}});
        for (rules, is_allowed) in [
            (json!([]), false),
            (json!([{}]), true),
            (json!([{"from": [{"podSelector": {}}]}]), false),
            (json!([{"from": [{"podSelector": traefik}]}]), false),
            (json!([{"from": [{"namespaceSelector": system}]}]), true),
            (json!([{"from": [{"namespaceSelector": {}, "podSelector": traefik}]}]), true),
            (json!([{"from": [{"namespaceSelector": system, "podSelector": system}]}]), false),
            (json!([{"ports": [{"port": "http"}]}]), true),
            (json!([{"ports": [{"port": 80}, {"port": 8080, "protocol": "UDP"}]}]), false),
            (json!([{"from": [{"ipBlock": {"cidr": "10.42.0.0/16"}}]}]), true),
            (
                json!([{"from": [{"ipBlock": {"cidr": "0.0.0.0/0", "except": ["10.0.0.0/8"]}}]}]),
                false,
            ),
        ] {
            let spec = json!({"podSelector": {}, "policyTypes": ["Ingress"], "ingress": rules});
            let expected =
                if is_allowed { Verdict::Allowed } else { Verdict::Denied(Key::new("shop", "p")) };
            assert_eq!(verdict("shop", spec), expected, "{rules}");
        }
    }

    #[test]
    fn only_egress_policies_of_kube_system_bind_the_controller() {
        let egress = |rules| json!({"podSelector": {}, "policyTypes": ["Egress"], "egress": rules});
        let to_shop = json!([{"to": [{"namespaceSelector": {"matchLabels": {"name": "shop"}}}]}]);
        assert_eq!(verdict("shop", egress(json!([]))), Verdict::Allowed);
        assert_eq!(verdict("kube-system", egress(to_shop)), Verdict::Allowed);
        assert_eq!(
            verdict("kube-system", egress(json!([]))),
            Verdict::Denied(Key::new("kube-system", "p"))
        );
    }
}
