//! Why an Ingress is not served, or its backends do not answer.

use isopod_diagnosis::Problem;

use crate::Cluster;
use crate::model::{Event, Ingress, Node, Object, Service, ServiceBackend, ServicePort, Typed};

const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";
/// A node repeats its Event each minute for as long as requests fail.
const FAILURE_REPORT_S: i64 = 180;

/// A fault that the built-in controller finds in an Ingress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IngressFault {
    /// The Ingress's namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// The reason of the controller's Event.
    pub reason: String,
    /// The Event's message: a sentence with the cause, and perhaps more with the remedy.
    pub message: String,
}

impl Cluster {
    pub(crate) fn ingress(&self, ingress: Typed<'_, Ingress>) -> Vec<Problem> {
        let mut problems = self.serving(ingress);
        problems.extend(self.failing_requests(ingress));
        // An Event expires while its cause may last, which would make an alert come and go.
        if !self.is_brief {
            problems.extend(self.failed_certificates(ingress));
        }
        let paths = ingress.spec.rules.iter().flat_map(|rule| &rule.http.paths);
        let backends = paths.map(|path| &path.backend).chain(&ingress.spec.default_backend);
        for backend in backends.flat_map(|backend| &backend.service) {
            match self.backend(ingress, backend) {
                Err(_) if self.is_forbidden("Service") => {}
                Err(problem) => problems.push(*problem),
                Ok((service, port)) => {
                    problems.extend(self.endpoints(service));
                    problems.extend(self.target_port(service, port));
                    problems.extend(self.closed_to_proxy(ingress, service, port));
                    problems
                        .extend(self.backends(service).into_iter().flat_map(|pod| self.pod(pod)));
                }
            }
        }
        problems
    }

    /// Says why no controller serves an Ingress, or serves it wrongly.
    pub(crate) fn serving(&self, ingress: Typed<'_, Ingress>) -> Vec<Problem> {
        self.checks(&["Ingress classes, annotations and certificates"]);
        let object = ingress.object;
        let mut problems = self.taken_ports(ingress);
        for fault in &self.ingress_faults {
            // Backends are examined here, in more detail.
            let is_harmless = ["IgnoredAnnotation", "IgnoredFields", "InvalidBackend"]
                .contains(&fault.reason.as_str());
            if fault.namespace == object.namespace() && fault.name == object.name() && !is_harmless
            {
                let edit = self.kubectl(object, &format!("edit {}", object.label()));
                let fallback = format!("Correct that, or change the Ingress with {edit}.");
                let (problem, advice) =
                    fault.message.split_once(". ").unwrap_or((&fault.message, &fallback));

                // The controller names the Middleware, and the user needs the place that asks for it.
                let mut keys = object.metadata.annotations.keys();
                let place = keys.find(|key| {
                    fault.reason == "InvalidMiddleware" && key.ends_with(".middlewares")
                });
                let place = place.map(|key| format!(" (annotation {key})")).unwrap_or_default();
                problems.push(
                    object.problem(problem.trim_end_matches('.').to_owned() + &place, advice),
                );
            }
        }
        if !problems.is_empty() || !ingress.status.load_balancer.ingress.is_empty() {
            return problems;
        }

        let annotated = object.metadata.annotations.get(CLASS_ANNOTATION);
        let class = ingress.spec.ingress_class_name.as_ref().or(annotated);
        let is_missing = |class: &&String| {
            self.complete_kinds.contains("IngressClass")
                && self.find("IngressClass", "", class).is_none()
        };
        let problem = match class.filter(is_missing) {
            Some(class) => {
                format!("it is not served, because the IngressClass {class} does not exist")
            }
            None => format!("no controller has given it an address{}", self.last_warning(object)),
        };
        let listing = self.kubectl(object, "get ingressclass");
        vec![object.problem(problem, format!("Compare its ingressClassName with {listing}."))]
    }

    /// Names the nodes on which another program has the built-in controller's ports.
    pub(crate) fn taken_ports(&self, ingress: Typed<'_, Ingress>) -> Vec<Problem> {
        // A node adds its address once it has a port, and its Event outlives that.
        let published = &ingress.status.load_balancer.ingress;
        let is_published = |address: &str| published.iter().any(|it| it.ip == address);
        let is_absent = |node: &Typed<'_, Node>| {
            !node.status.addresses.iter().any(|it| is_published(&it.address))
        };

        let mut problems = Vec::new();
        for node in self.all("Node").filter_map(Object::node).filter(is_absent) {
            let place = format!(" on node {}:", node.object.name());
            let is_about =
                |it: &Event| it.reason == "PortUnavailable" && it.message.contains(&place);
            let Some(event) = self.last_event(ingress.object, is_about) else { continue };
            let advice = "Stop the program that has it. On that node, `isopod proxy ls` lists the \
                          projects for which the engine holds ports 80 and 443.";
            problems.push(ingress.object.problem(&event.message, advice));
        }
        problems
    }

    /// Returns the report of the first node on which many of an Ingress's requests fail.
    fn failing_requests(&self, ingress: Typed<'_, Ingress>) -> Option<Problem> {
        let last_of = |node: &Object| {
            let start = format!("On node {}, ", node.name());
            let is_about =
                |it: &Event| it.reason.starts_with("Requests") && it.message.starts_with(&start);
            self.last_event(ingress.object, is_about)
        };
        let is_current = |it: &&Event| {
            it.reason == "RequestsFailing" && it.last_timestamp.0 + FAILURE_REPORT_S > self.now_s
        };
        let event = self.all("Node").filter_map(last_of).find(is_current)?;
        let advice = match event.message.contains(" its maintenance page ") {
            true => "`isopod cluster proxy maintenance off` with its domain or project ends that.",
            false => "`isopod cluster proxy logs --errors` shows the requests that failed.",
        };
        Some(ingress.object.problem(&event.message, advice))
    }

    /// Returns the failure of each host whose last order of a certificate has failed.
    pub(crate) fn failed_certificates(&self, ingress: Typed<'_, Ingress>) -> Vec<Problem> {
        let failure = |host: &str| {
            let failed = format!("No new certificate for {host}:");
            let issued = format!("Issued a certificate for {host}");
            let is_about = |it: &Event| it.message.starts_with(&failed) || it.message == issued;
            self.last_event(ingress.object, is_about).filter(|it| it.reason == "CertificateFailed")
        };

        let advice = "Correct that. The order is repeated by itself.";
        let events = ingress.spec.rules.iter().filter_map(|rule| failure(&rule.host));
        events.map(|event| ingress.object.problem(&event.message, advice)).collect()
    }

    /// Returns the Service and the port that a backend names.
    pub(crate) fn backend<'a>(
        &'a self,
        ingress: Typed<'_, Ingress>,
        backend: &ServiceBackend,
    ) -> Result<(Typed<'a, Service>, &'a ServicePort), Box<Problem>> {
        let (object, name) = (ingress.object, &backend.name);
        let fail = |problem: String, advice: &str| Box::new(object.problem(problem, advice));
        let service = self.find("Service", object.namespace(), name).and_then(|it| it.service());
        let Some(service) = service else {
            let advice =
                format!("Create it in the namespace {}, or correct the name.", object.namespace());
            return Err(fail(format!("the Service {name} does not exist"), &advice));
        };
        if service.spec.kind == "ExternalName" && self.is_built_in(ingress) {
            let problem =
                format!("the Service {name} has the type ExternalName, which is not served");
            return Err(fail(problem, "Use a Service without a selector, and an EndpointSlice."));
        }

        let (wanted, by_name) = (&backend.port, !backend.port.name.is_empty());
        let is_meant = |port: &&ServicePort| {
            if by_name { port.name == wanted.name } else { port.port == wanted.number }
        };
        let ports = &service.spec.ports;
        let port = ports.iter().find(is_meant).ok_or_else(|| {
            let asked = if by_name { wanted.name.clone() } else { wanted.number.to_string() };
            let problem = format!("the Service {name} has no port {asked}, but {}", list(ports));
            fail(problem, "Name the Service's port, not its targetPort.")
        })?;
        Ok((service, port))
    }

    /// Returns whether the built-in controller is the one that serves an Ingress.
    pub(crate) fn is_built_in(&self, ingress: Typed<'_, Ingress>) -> bool {
        let key = (ingress.object.namespace().to_owned(), ingress.object.name().to_owned());
        self.built_in_ingresses.contains(&key)
    }
}

/// Returns `80, 443`, or `none`.
pub(crate) fn list(ports: &[ServicePort]) -> String {
    let numbers = Vec::from_iter(ports.iter().map(|port| port.port.to_string()));
    if numbers.is_empty() { "none".to_owned() } else { numbers.join(", ") }
}
