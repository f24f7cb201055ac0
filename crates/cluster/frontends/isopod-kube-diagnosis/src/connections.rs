//! Why a container cannot reach the Services that its settings or its log name.

use isopod_diagnosis::{
    Observation, PortState, Problem, Reference, closest, is_loopback, references,
    refused_on_loopback, refused_peer,
};

use crate::Cluster;
use crate::cluster::distinct;
use crate::container::Member;
use crate::ingress::list;
use crate::model::{Object, Service, Typed};

/// A DNS name, read as that of a Service.
pub(crate) struct ServiceName<'a> {
    pub(crate) name: &'a str,
    pub(crate) namespace: &'a str,
    /// Whether the name ends with the cluster's suffix, and so cannot mean an outside host.
    pub(crate) is_qualified: bool,
}

impl Cluster {
    pub(crate) fn connections(
        &self,
        member: Member<'_>,
        seen: &Observation,
        has_failed: bool,
    ) -> Vec<Problem> {
        // From the API alone, a setting that looks wrong does not show that anything is down.
        if self.is_brief && !has_failed {
            return Vec::new();
        }
        self.checks(&["DNS names and ports in its settings"]);
        let Member { pod, spec, .. } = member;
        let command = Vec::from_iter(spec.command.iter().chain(&spec.args).map(String::as_str));
        let mut references = references(&spec.variables(seen), &command, &seen.log);
        references.retain(|it| {
            !pod.spec.host_aliases.iter().any(|alias| alias.hostnames.contains(&it.host))
        });

        if has_failed {
            references.extend(self.refused_service(member, seen));
        }

        let mut problems = Vec::from_iter(self.own_loopback(member, seen, &references, has_failed));
        for reference in references.iter().filter(|it| !is_loopback(&it.host)) {
            problems.extend(self.reference(member, reference, has_failed));
        }
        distinct(problems)
    }

    /// Returns the Service that has refused a connection. Its name may come from a file.
    fn refused_service(&self, member: Member<'_>, seen: &Observation) -> Option<Reference> {
        let refusal = refused_peer(&seen.log)?;
        let services = self.all_in("Service", member.pod.object.namespace());
        services.into_iter().filter_map(Object::service).find_map(|service| {
            let host = service.object.name();
            let port = refusal.names(host).or_else(|| refusal.names(&service.spec.cluster_ip))?;
            let source = "its log".to_owned();
            Some(Reference { source, host: host.to_owned(), port, is_unresolved: false })
        })
    }

    fn reference(
        &self,
        member: Member<'_>,
        reference: &Reference,
        has_failed: bool,
    ) -> Option<Problem> {
        let (pod, host) = (member.pod, &reference.host);
        let name = self.service_name(host, pod.object.namespace());
        let service =
            name.as_ref().and_then(|it| self.find("Service", it.namespace, it.name)?.service());
        if (service.is_some() || reference.is_unresolved)
            && let Some(problem) = self.blocked_dns(pod)
        {
            return Some(problem);
        }
        let Some(service) = service else {
            return self.unknown_name(member, reference, name.as_ref(), has_failed);
        };

        let policy = &pod.spec.dns_policy;
        let skips_cluster_dns =
            policy == "Default" || pod.spec.host_network && policy == "ClusterFirst";
        if skips_cluster_dns && reference.is_unresolved {
            return Some(pod.object.problem(
                format!("it cannot resolve {host}, because it uses the node's DNS servers"),
                "Set dnsPolicy to ClusterFirst, or with hostNetwork to ClusterFirstWithHostNet.",
            ));
        }
        self.reach(member, reference, service, has_failed)
    }

    /// Follows a connection to a Service that exists.
    fn reach(
        &self,
        member: Member<'_>,
        reference: &Reference,
        service: Typed<'_, Service>,
        has_failed: bool,
    ) -> Option<Problem> {
        let (Reference { source, host, .. }, ports) = (reference, &service.spec.ports);
        let port = match reference.port {
            Some(number) => ports.iter().find(|port| port.port == number),
            None => ports.first().filter(|_| ports.len() == 1),
        };
        let Some(port) = port else {
            // A headless Service's name leads to the pods, on any port.
            let is_proxied =
                service.spec.cluster_ip != "None" && service.spec.kind != "ExternalName";
            let number = reference.port.filter(|_| is_proxied)?;
            let label = service.object.label();
            return Some(member.pod.object.problem(
                format!(
                    "{source} names {host}:{number}, but {label} has the ports {}",
                    list(ports)
                ),
                "Connect to the Service's port, not to its targetPort.",
            ));
        };

        let blocked = self.blocked(member.pod, service, port);
        let is_listed = service.object.namespace() == member.pod.object.namespace()
            || self.complete_kinds.contains("Pod");
        if blocked.is_some() || !has_failed || !is_listed {
            return blocked;
        }
        // Only the first hop is followed: Services may depend on each other in a cycle.
        let is_own =
            self.backends(service).iter().any(|pod| pod.object.name() == member.pod.object.name());
        let is_down = self.backends(service).first().is_none_or(|pod| !pod.object.is("Ready"));
        if is_own || service.spec.selector.is_empty() {
            return None;
        }
        if !is_down {
            return self.target_port(service, port);
        }
        let (label, namespace) = (service.object.label(), service.object.namespace());
        Some(member.pod.object.problem(
            format!("it needs {label}, which has no ready pod"),
            format!("Run `isopod explain{} -n {namespace} {label}`.", self.connection_flags),
        ))
    }

    fn unknown_name(
        &self,
        member: Member<'_>,
        reference: &Reference,
        name: Option<&ServiceName<'_>>,
        has_failed: bool,
    ) -> Option<Problem> {
        let (object, Reference { source, host, is_unresolved, .. }) =
            (member.pod.object, reference);
        let is_known = |name: &&ServiceName<'_>| {
            name.namespace == object.namespace() && !self.is_forbidden("Service")
                || self.complete_kinds.contains("Service")
        };
        let Some(name) = name.filter(is_known) else {
            return (*is_unresolved && has_failed).then(|| {
                let advice = "Check its spelling, and that the node's DNS servers answer.";
                object.problem(format!("it cannot resolve the name {host}"), advice)
            });
        };

        // A bare name may also be a host that the node's search domains find.
        let suggestion = self.suggest(name, object.namespace());
        if !(*is_unresolved || name.is_qualified || suggestion.is_some()) {
            return None;
        }
        let listing = format!("`isopod kubectl{} get services -A`", self.connection_flags);
        let advice = match suggestion {
            Some(other) => format!("Did you mean {other}? {listing} lists the names."),
            None => format!("Create it, or correct the name. {listing} lists the names."),
        };
        let ServiceName { name, namespace, .. } = name;
        let problem = format!(
            "{source} names the host {host}, but the namespace {namespace} has no Service {name}"
        );
        Some(object.problem(problem, advice))
    }

    /// Returns the name by which a pod in `home` reaches the Service that was probably meant.
    pub(crate) fn suggest(&self, wanted: &ServiceName<'_>, home: &str) -> Option<String> {
        let neighbours = self.all_in("Service", wanted.namespace);
        let near = closest(wanted.name, neighbours.iter().map(|service| service.name()));
        let service = match near {
            Some(name) => self.find("Service", wanted.namespace, name)?,
            None => self.all("Service").find(|service| service.name() == wanted.name)?,
        };
        Some(match service.namespace() {
            namespace if namespace == home => service.name().to_owned(),
            namespace => format!("{}.{namespace}", service.name()),
        })
    }

    /// Reads `NAME`, `NAME.NAMESPACE`, `POD.NAME` or `[POD.]NAME.NAMESPACE.svc[.DOMAIN]`.
    pub(crate) fn service_name<'a>(&self, host: &'a str, home: &'a str) -> Option<ServiceName<'a>> {
        let labels = Vec::from_iter(host.trim_end_matches('.').split('.'));
        let is_qualified = labels.iter().skip(1).any(|label| *label == "svc");
        let own = Vec::from_iter(labels.into_iter().take_while(|label| *label != "svc"));
        let (name, namespace) = match own[..] {
            [name] => (name, home),
            [.., name, namespace] if is_qualified => (name, namespace),
            [name, namespace] if self.find("Namespace", "", namespace).is_some() => {
                (name, namespace)
            }
            [_, name] if self.find("Service", home, name).is_some() => (name, home),
            _ => return None,
        };
        Some(ServiceName { name, namespace, is_qualified })
    }

    /// Reports a program that seeks another one on `localhost`, as it did outside of containers.
    fn own_loopback(
        &self,
        member: Member<'_>,
        seen: &Observation,
        references: &[Reference],
        has_failed: bool,
    ) -> Option<Problem> {
        let object = member.pod.object;
        let configured = references.iter().find(|it| is_loopback(&it.host)).and_then(|it| it.port);
        let port = refused_on_loopback(&seen.log)?.or(configured)?;
        let is_closed =
            seen.listeners.as_ref().map_or(has_failed, |it| it.state(port) == PortState::Closed);

        let services =
            self.all_in("Service", object.namespace()).into_iter().filter_map(Object::service);
        let mut offering = services.filter(|it| it.spec.ports.iter().any(|own| own.port == port));
        let is_other = |service: &Typed<'_, Service>| {
            self.backends(*service).iter().all(|pod| pod.object.name() != object.name())
        };
        let service = offering.find(is_other).filter(|_| is_closed)?;
        Some(object.problem(
            format!("it connects to localhost:{port}, which is the pod itself"),
            format!("Connect to {}:{port}.", service.object.name()),
        ))
    }
}
