//! Evaluates NetworkPolicies for one connection.
//!
//! A pod that no policy selects is open. Otherwise some rule of a selecting policy must allow the
//! connection, on the client's egress side and on the server's ingress side. Where a fact is not
//! known, such as another namespace's labels, the connection is taken to be allowed.

use std::net::IpAddr;

use isopod_diagnosis::Problem;

use crate::Cluster;
use crate::model::{
    Ingress, IpBlock, Labels, Object, Pod, Policy, PolicyPeer, PolicyPort, PolicyRule, Port,
    Service, ServicePort, Typed,
};

const DNS_PORT: u16 = 53;
const SYSTEM: &str = "kube-system";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Direction {
    Ingress,
    Egress,
}

/// One end of a connection.
struct Peer<'a> {
    namespace: &'a str,
    labels: &'a Labels,
    address: Option<IpAddr>,
}

/// The port on the server's side.
struct Target<'a> {
    protocol: &'a str,
    number: u16,
    /// The pod that gives named ports their numbers.
    pod: Option<&'a Pod>,
}

impl<'a> From<Typed<'a, Pod>> for Peer<'a> {
    fn from(pod: Typed<'a, Pod>) -> Self {
        let (object, address) = (pod.object, pod.status.pod_ip.parse().ok());
        Self { namespace: object.namespace(), labels: &object.metadata.labels, address }
    }
}

impl Cluster {
    /// Reports a policy that keeps a pod from a Service's port.
    pub(crate) fn blocked(
        &self,
        client: Typed<'_, Pod>,
        service: Typed<'_, Service>,
        port: &ServicePort,
    ) -> Option<Problem> {
        let (server, target) = self.server(service, port).filter(|_| !client.spec.host_network)?;
        let peer = Peer::from(client);
        let (policy, side) = (self.denial(Direction::Egress, &peer, &server, &target))
            .map(|policy| (policy, "an egress"))
            .or_else(|| {
                Some((self.denial(Direction::Ingress, &server, &peer, &target)?, "an ingress"))
            })?;

        let (from, to) = (client.object.label(), service.object.label());
        let problem =
            format!("the NetworkPolicy drops traffic from {from} to {to}, port {}", target.number);
        Some(self.policy_problem(
            policy,
            problem,
            &format!("{side} rule for those pods and that port"),
        ))
    }

    /// Reports a policy that keeps a pod from resolving names.
    pub(crate) fn blocked_dns(&self, client: Typed<'_, Pod>) -> Option<Problem> {
        let labels = Labels::from([("k8s-app".into(), "kube-dns".into())]);
        let server = Peer { namespace: SYSTEM, labels: &labels, address: None };
        let target = Target { protocol: "UDP", number: DNS_PORT, pod: None };
        let policy = self.denial(Direction::Egress, &client.into(), &server, &target);
        let policy = policy.filter(|_| !client.spec.host_network)?;

        let problem =
            format!("the NetworkPolicy drops the DNS queries of {}", client.object.label());
        Some(self.policy_problem(policy, problem, "an egress rule for port 53, UDP and TCP"))
    }

    /// Reports a policy that keeps the built-in Ingress controller from a backend.
    pub(crate) fn closed_to_proxy(
        &self,
        ingress: Typed<'_, Ingress>,
        service: Typed<'_, Service>,
        port: &ServicePort,
    ) -> Option<Problem> {
        let (server, target) = self.server(service, port).filter(|_| self.is_built_in(ingress))?;
        let labels = proxy_labels();
        let proxy = Peer { namespace: SYSTEM, labels: &labels, address: None };
        let policy = self.denial(Direction::Ingress, &server, &proxy, &target)?;

        let (from, to) = (ingress.object.label(), service.object.label());
        let problem =
            format!("the NetworkPolicy drops traffic from {from} to {to}, port {}", target.number);
        let rule = "an ingress rule for the pods app.kubernetes.io/name=traefik of kube-system";
        Some(self.policy_problem(policy, problem, rule))
    }

    /// Reports a policy that admits no client at all to a Service's port.
    pub(crate) fn closed_by_policy(
        &self,
        service: Typed<'_, Service>,
        port: &ServicePort,
    ) -> Option<Problem> {
        let (server, target) = self.server(service, port)?;
        let policies = self.selecting(Direction::Ingress, &server);
        let mut rules = policies.iter().flat_map(|policy| &policy.spec.ingress);
        let admits_someone = |rule: &PolicyRule| {
            let exists = |peer| self.has_members(peer, server.namespace);
            allows_port(rule, &target) && (rule.peers.is_empty() || rule.peers.iter().any(exists))
        };
        let policy = *policies.first().filter(|_| !rules.any(admits_someone))?;

        let to = service.object.label();
        let problem = format!("the NetworkPolicy admits no pod to {to}, port {}", target.number);
        let rule = "an ingress rule with the clients' labels and the pod's port, not the Service's";
        Some(self.policy_problem(policy, problem, rule))
    }

    fn policy_problem(&self, policy: Typed<'_, Policy>, problem: String, rule: &str) -> Problem {
        let edit = self.kubectl(policy.object, &format!("edit {}", policy.object.label()));
        policy.object.problem(problem, format!("Add {rule}: {edit}."))
    }

    /// Returns the pod and the port at which a Service's traffic arrives.
    fn server<'a>(
        &'a self,
        service: Typed<'a, Service>,
        port: &'a ServicePort,
    ) -> Option<(Peer<'a>, Target<'a>)> {
        self.checks(&["NetworkPolicies"]);
        let protocol = if port.is_tcp() { "TCP" } else { &port.protocol };
        let pod = *self.backends(service).first().filter(|pod| !pod.spec.host_network)?;
        let number = pod.resolve(&port.target())?;
        Some((pod.into(), Target { protocol, number, pod: Some(*pod) }))
    }

    fn selecting(&self, direction: Direction, subject: &Peer<'_>) -> Vec<Typed<'_, Policy>> {
        let policy_type = format!("{direction:?}");
        let all = self.all_in("NetworkPolicy", subject.namespace).into_iter();
        all.filter_map(Object::policy)
            .filter(|policy| policy.spec.policy_types.contains(&policy_type))
            .filter(|policy| policy.spec.pod_selector.matches(subject.labels))
            .collect()
    }

    /// Returns a policy that isolates `subject`, unless one allows the connection with `other`.
    fn denial(
        &self,
        direction: Direction,
        subject: &Peer<'_>,
        other: &Peer<'_>,
        target: &Target<'_>,
    ) -> Option<Typed<'_, Policy>> {
        let policies = self.selecting(direction, subject);
        let rules = |policy: &Typed<'_, Policy>| match direction {
            Direction::Ingress => policy.spec.ingress.len(),
            Direction::Egress => policy.spec.egress.len(),
        };
        let allows = |policy: &Typed<'_, Policy>| {
            let Policy { spec } = **policy;
            let rules = if direction == Direction::Ingress { &spec.ingress } else { &spec.egress };
            rules.iter().any(|rule| {
                let admits = |peer| self.admits(peer, subject.namespace, other);
                allows_port(rule, target)
                    && (rule.peers.is_empty() || rule.peers.iter().any(admits))
            })
        };
        if policies.iter().any(allows) {
            return None;
        }
        // Beside a default-deny policy, the one with rules is the one that has the mistake.
        policies.into_iter().max_by_key(rules)
    }

    fn admits(&self, peer: &PolicyPeer, home: &str, other: &Peer<'_>) -> bool {
        if let Some(block) = &peer.ip_block {
            return other.address.is_none_or(|address| block.contains(address));
        }
        let in_namespace = match &peer.namespace_selector {
            None => other.namespace == home,
            Some(selector) => (self.find("Namespace", "", other.namespace))
                .is_none_or(|namespace| selector.matches(&namespace.metadata.labels)),
        };
        in_namespace && peer.pod_selector.as_ref().is_none_or(|it| it.matches(other.labels))
    }

    /// Returns whether a rule's peer may stand for any client.
    fn has_members(&self, peer: &PolicyPeer, home: &str) -> bool {
        if let Some(selector) = &peer.namespace_selector {
            let mut namespaces = self.all("Namespace");
            return !self.complete_kinds.contains("Namespace")
                || namespaces.any(|namespace| selector.matches(&namespace.metadata.labels));
        }
        let Some(selector) = &peer.pod_selector else { return true };
        // A CronJob's pods exist only now and then.
        let workloads = self.workloads_in(home).into_iter().filter_map(Object::workload);
        let pods = self.all_in("Pod", home).into_iter().map(|pod| &pod.metadata.labels);
        pods.chain(workloads.map(|it| (*it).pod_labels())).any(|labels| selector.matches(labels))
    }
}

/// Returns the labels under which policies see the built-in Ingress controller.
fn proxy_labels() -> Labels {
    Labels::from([
        ("app.kubernetes.io/name".into(), "traefik".into()),
        ("app.kubernetes.io/instance".into(), "traefik-kube-system".into()),
    ])
}

fn allows_port(rule: &PolicyRule, target: &Target<'_>) -> bool {
    let matches = |allowed: &PolicyPort| {
        let protocol = if allowed.protocol.is_empty() { "TCP" } else { &allowed.protocol };
        protocol == target.protocol
            && match &allowed.port {
                None => true,
                Some(Port::Number(first)) => {
                    (*first..=allowed.end_port.unwrap_or(*first)).contains(&target.number)
                }
                Some(name) => target.pod.is_none_or(|pod| pod.resolve(name) == Some(target.number)),
            }
    };
    rule.ports.is_empty() || rule.ports.iter().any(matches)
}

impl IpBlock {
    fn contains(&self, address: IpAddr) -> bool {
        in_cidr(&self.cidr, address) && !self.except.iter().any(|cidr| in_cidr(cidr, address))
    }
}

fn in_cidr(cidr: &str, address: IpAddr) -> bool {
    cidr.parse::<isopod_base::Cidr>().is_ok_and(|network| network.contains(address))
}
