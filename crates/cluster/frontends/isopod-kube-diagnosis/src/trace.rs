//! Follows a request from an Ingress or a Service to the socket of a pod.

use std::net::IpAddr;

use isopod_diagnosis::{Cause, HopState, Report, closest};

use crate::Cluster;
use crate::cluster::distinct;
use crate::ingress::list;
use crate::model::{Backend, HttpPath, Ingress, Object, Service, ServicePort, Typed};

const INGRESS_PORTS: [u16; 2] = [80, 443];

/// The destination of a request.
#[derive(Debug, Clone, Default)]
pub struct Destination {
    /// The URL's host, in lower case.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// Its path, without the query.
    pub path: String,
    /// The addresses of the host.
    pub addresses: Vec<IpAddr>,
    /// The namespace in which a bare name is sought.
    pub namespace: String,
}

/// A rule of an Ingress that matches a request.
struct Match<'a> {
    ingress: Typed<'a, Ingress>,
    backend: &'a Backend,
    /// Higher is better: the kind of host, the length of the path, and whether it is exact.
    rank: (u8, usize, bool),
}

impl Cluster {
    /// Returns the hops of a request. There are none if it does not lead into the cluster.
    pub fn trace(&self, to: &Destination) -> Report {
        let mut report = Report::default();
        if let Some((service, port)) = self.exposed_service(to) {
            report.judge("service", service.object.label(), self.missing_address(service));
            self.trace_service(&mut report, service, port, None);
        } else if !self.trace_internal(&mut report, to) && INGRESS_PORTS.contains(&to.port) {
            self.trace_ingress(&mut report, to);
        }
        report.unchecked = self.report(Vec::new()).unchecked;
        report
    }

    fn services(&self) -> impl Iterator<Item = Typed<'_, Service>> {
        self.all("Service").filter_map(Object::service)
    }

    fn is_node(&self, to: &Destination) -> bool {
        let nodes = self.all("Node").filter_map(Object::node);
        let mut addresses = nodes.flat_map(|node| &node.status.addresses);
        to.addresses.iter().any(IpAddr::is_loopback) || addresses.any(|it| has(to, &it.address))
    }

    /// Returns the node port or the load balancer that a request arrives at.
    fn exposed_service(&self, to: &Destination) -> Option<(Typed<'_, Service>, &ServicePort)> {
        let is_node = self.is_node(to);
        self.services().find_map(|service| {
            let mut balancers = service.status.load_balancer.ingress.iter();
            let is_balanced = service.spec.kind == "LoadBalancer"
                && (is_node || balancers.any(|balancer| has(to, &balancer.ip)));
            // An installed Ingress controller has such a Service, and its Ingresses say more.
            let is_balanced = is_balanced && self.best_match(to).is_none();
            let port = service.spec.ports.iter().filter(|port| port.is_tcp()).find(|port| {
                is_node && port.node_port == to.port || is_balanced && port.port == to.port
            })?;
            Some((service, port))
        })
    }

    /// Follows a Service's DNS name or cluster IP. Returns whether the destination is one.
    fn trace_internal(&self, report: &mut Report, to: &Destination) -> bool {
        let name = self.service_name(&to.host, &to.namespace).filter(|_| to.addresses.is_empty());
        let named =
            name.as_ref().and_then(|it| self.find("Service", it.namespace, it.name)?.service());
        let Some(service) =
            named.or_else(|| self.services().find(|it| has(to, &it.spec.cluster_ip)))
        else {
            let name = name.filter(|name| name.is_qualified && !self.is_forbidden("Service"));
            let Some(name) = name else { return false };
            let problem = format!("the namespace {} has no Service {}", name.namespace, name.name);
            let advice = match self.suggest(&name, "") {
                Some(other) => format!("Did you mean {other}?"),
                None => "Create it, or correct the name.".to_owned(),
            };
            report.judge("dns", "the cluster's DNS", [Cause::new(problem, advice).of(&to.host)]);
            return true;
        };

        if named.is_some() {
            report.hop("dns", HopState::Ok, format!("{} is a name inside the cluster", to.host));
        }
        let ports = &service.spec.ports;
        let port = ports.iter().find(|port| port.port == to.port && port.is_tcp());
        let missing = port.is_none().then(|| {
            let problem = format!("it has no port {}, but {}", to.port, list(ports));
            service.object.problem(problem, "Use the Service's port, not its targetPort.")
        });
        report.judge("service", service.object.label(), missing);
        if let Some(port) = port {
            self.trace_service(report, service, port, None);
        }
        true
    }

    fn trace_ingress(&self, report: &mut Report, to: &Destination) {
        let Some(Match { ingress, backend, .. }) = self.best_match(to) else {
            return self.trace_unmatched(report, to);
        };
        let published = &ingress.status.load_balancer.ingress;
        if !to.addresses.is_empty()
            && !self.is_node(to)
            && !published.iter().any(|it| has(to, &it.ip))
        {
            let detail =
                "it is no address of the Ingress; a router or load balancer must forward it";
            report.hop("address", HopState::Unknown, detail);
        }
        let label = format!("{} in {}", ingress.object.label(), ingress.object.namespace());
        report.judge("ingress", label, self.serving(ingress));

        let Some(backend) = &backend.service else { return };
        match self.backend(ingress, backend) {
            Err(_) if self.is_forbidden("Service") => {
                report.hop("service", HopState::Unknown, format!("service/{}", backend.name))
            }
            Err(problem) => {
                _ = report.judge("service", format!("service/{}", backend.name), [*problem])
            }
            Ok((service, port)) => {
                let detail = format!("{}, port {}", service.object.label(), port.port);
                report.hop("service", HopState::Ok, detail);
                self.trace_service(report, service, port, Some(ingress));
            }
        }
    }

    /// Reports a request that reaches the Ingress controller and matches no rule.
    fn trace_unmatched(&self, report: &mut Report, to: &Destination) {
        let ingresses = self.all("Ingress").filter_map(Object::ingress);
        let rules = Vec::from_iter(ingresses.flat_map(|ingress| &ingress.spec.rules));
        let own =
            rules.iter().filter(|rule| rule.host == to.host).flat_map(|rule| &rule.http.paths);
        let paths = Vec::from_iter(own.map(|it| format!("{} ({})", it.path, it.path_type)));
        if rules.is_empty() || paths.is_empty() && !self.is_node(to) {
            return;
        }

        let listing = format!("`isopod kubectl{} get ingress -A`", self.connection_flags);
        let cause = if paths.is_empty() {
            let near = closest(&to.host, rules.iter().map(|rule| rule.host.as_str()));
            let hint = near.map(|host| format!("One has the host {host}. ")).unwrap_or_default();
            Cause::new(
                "no Ingress has a rule for this host",
                format!("{hint}{listing} lists the hosts."),
            )
        } else {
            let problem =
                format!("no rule matches the path {}, only {}", to.path, paths.join(", "));
            Cause::new(problem, "Add the path, or use pathType: Prefix.")
        };
        report.judge("ingress", "no rule matches", [cause.of(&to.host)]);
    }

    fn trace_service(
        &self,
        report: &mut Report,
        service: Typed<'_, Service>,
        port: &ServicePort,
        ingress: Option<Typed<'_, Ingress>>,
    ) {
        if self.is_forbidden("Pod") {
            return report.hop("endpoints", HopState::Unknown, "you may not list pods");
        }
        let pods = self.backends(service);
        let ready = pods.iter().filter(|pod| pod.object.is("Ready")).count();
        let mut problems = self.endpoints(service);
        if ready == 0 {
            problems.extend(pods.iter().flat_map(|pod| self.pod(*pod)));
        }
        report.judge(
            "endpoints",
            format!("{ready} of {} pods are ready", pods.len()),
            distinct(problems),
        );
        let Some(pod) = pods.first().filter(|_| ready > 0) else { return };

        let closed = match ingress {
            Some(ingress) => self.closed_to_proxy(ingress, service, port),
            None => self.closed_by_policy(service, port),
        };
        report.judge("policy", "NetworkPolicies", closed);

        let detail = format!("{}, port {}", pod.object.label(), port.target());
        match self.target_port(service, port) {
            None if self.listeners(*pod).is_none() => {
                report.hop("socket", HopState::Unknown, detail)
            }
            problem => _ = report.judge("socket", detail, problem),
        }
        let problems = distinct(pods.iter().flat_map(|pod| self.pod(*pod)).collect());
        report.judge("pods", "probes, volumes and connections", problems);
    }

    fn best_match(&self, to: &Destination) -> Option<Match<'_>> {
        if !INGRESS_PORTS.contains(&to.port) {
            return None;
        }
        let wildcard = to.host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        let is_node = self.is_node(to);

        let mut matches = Vec::new();
        for ingress in self.all("Ingress").filter_map(Object::ingress) {
            let spec = &ingress.spec;
            for rule in &spec.rules {
                let host_rank = match rule.host.as_str() {
                    host if host == to.host => 3,
                    host if Some(host) == wildcard.as_deref() => 2,
                    "" if is_node => 1,
                    _ => continue,
                };
                for path in rule.http.paths.iter().filter(|path| path.matches(&to.path)) {
                    let rank = (host_rank, path.path.len(), path.path_type == "Exact");
                    matches.push(Match { ingress, backend: &path.backend, rank });
                }
            }
            let fallback = spec.default_backend.as_ref().filter(|_| is_node);
            matches.extend(fallback.map(|backend| Match { ingress, backend, rank: (0, 0, false) }));
        }
        // Where Ingresses conflict, the oldest wins.
        let age = |it: &Match<'_>| std::cmp::Reverse(it.ingress.object.metadata.creation_timestamp);
        matches.into_iter().max_by_key(|it| (it.rank, age(it)))
    }
}

impl HttpPath {
    fn matches(&self, path: &str) -> bool {
        match self.path_type.as_str() {
            "Exact" => path == self.path,
            "Prefix" => (path.strip_prefix(self.path.trim_end_matches('/')))
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/')),
            _ => path.starts_with(&self.path),
        }
    }
}

fn has(to: &Destination, address: &str) -> bool {
    address.parse().is_ok_and(|address| to.addresses.contains(&address))
}
