//! Why a Service is unreachable: its selector, its pods and their sockets.

use isopod_diagnosis::Problem;

use crate::Cluster;
use crate::model::{Labels, Object, Pod, Port, Service, ServicePort, Typed, Workload};

const SERVICE_NAME: &str = "kubernetes.io/service-name";
/// Marks the virtual IP of a compose or swarm service, whose one port is a placeholder.
const ALL_PORTS: &str = "isopod.io/all-ports";
/// The backends whose sockets are compared with a port. Replicas are alike.
const SAMPLED_PODS: usize = 3;

impl Cluster {
    pub(crate) fn service(&self, service: Typed<'_, Service>) -> Vec<Problem> {
        let mut problems = self.endpoints(service);
        let annotations = &service.object.metadata.annotations;
        let has_all_ports = annotations.get(ALL_PORTS).is_some_and(|value| value == "true");
        for port in service.spec.ports.iter().filter(|_| !has_all_ports) {
            problems.extend(self.target_port(service, port));
            problems.extend(self.closed_by_policy(service, port));
        }
        problems.extend(self.missing_address(service));
        problems.extend(self.backends(service).into_iter().flat_map(|pod| self.pod(pod)));
        problems
    }

    /// Returns whether a Service refuses every connection through a mistake of its own, which the
    /// examination of no workload would show.
    pub(crate) fn is_stray(&self, service: Typed<'_, Service>) -> bool {
        let (object, spec) = (service.object, &service.spec);
        // Operators and charts create Services for pods that may never exist, such as a database's
        // read replicas. isopod's own front ends write selectors without mistakes.
        let is_generated =
            object.controller().is_some() || spec.selector.keys().any(|key| key.contains("isopod"));
        if is_generated
            || spec.cluster_ip == "None"
            || spec.selector.is_empty()
            || self.is_forbidden("Pod")
        {
            return false;
        }

        let pods = self.backends(service);
        if pods.is_empty() {
            return self.selected_workload(service).is_none();
        }
        let is_undeclared =
            |port: &ServicePort| pods.iter().all(|it| it.resolve(&port.target()).is_none());
        !spec.ports.is_empty() && spec.ports.iter().all(is_undeclared)
    }

    /// Returns the first workload whose pods a Service selects. Those that keep running come first.
    fn selected_workload(&self, service: Typed<'_, Service>) -> Option<Typed<'_, Workload>> {
        let workloads = self.workloads_in(service.object.namespace()).into_iter();
        workloads
            .filter_map(Object::workload)
            .find(|it| selects(&service.spec.selector, it.pod_labels()))
    }

    /// Returns the pods that a Service selects, the ready ones first.
    pub(crate) fn backends(&self, service: Typed<'_, Service>) -> Vec<Typed<'_, Pod>> {
        let mut pods = self.pods_in(service.object.namespace());
        pods.retain(|pod| {
            selects(&service.spec.selector, &pod.object.metadata.labels)
                && !pod.object.is_terminating()
                && !pod.has_ended()
        });
        pods.sort_by_key(|pod| !pod.object.is("Ready"));
        pods
    }

    /// Says why a Service has no ready endpoint.
    pub(crate) fn endpoints(&self, service: Typed<'_, Service>) -> Vec<Problem> {
        self.checks(&["Service selectors"]);
        let (object, selector) = (service.object, &service.spec.selector);
        if selector.is_empty() {
            let is_own = |slice: &&Object| {
                slice.metadata.labels.get(SERVICE_NAME).is_some_and(|name| name == object.name())
            };
            let has_slice = self.is_forbidden("EndpointSlice")
                || self.all_in("EndpointSlice", object.namespace()).iter().any(is_own);
            // The built-in add-ons and the API server answer for their Services themselves.
            let is_built_in = matches!(
                (object.namespace(), object.name()),
                ("default", "kubernetes")
                    | ("kube-system", "kube-dns" | "metrics-server" | "traefik")
            );
            if has_slice || is_built_in || service.spec.kind == "ExternalName" {
                return Vec::new();
            }
            let advice = "Add spec.selector, or create an EndpointSlice.";
            return vec![object.problem("it has neither a selector nor endpoints", advice)];
        }

        match self.backends(service).first() {
            Some(pod) if pod.object.is("Ready") => Vec::new(),
            Some(_) => {
                vec![object.problem("none of its pods is ready", "Only ready pods get traffic.")]
            }
            None if self.is_forbidden("Pod") => Vec::new(),
            None => self.missing_pods(service),
        }
    }

    fn missing_pods(&self, service: Typed<'_, Service>) -> Vec<Problem> {
        let (object, selector) = (service.object, &service.spec.selector);
        let labels = Vec::from_iter(selector.iter().map(|(key, value)| format!("{key}={value}")));
        let problem = format!("no running pod has the labels {}", labels.join(","));

        let Some(owner) = self.selected_workload(service) else {
            let listing = self.kubectl(object, "get pods --show-labels");
            return vec![object.problem(problem, format!("Compare the selector with {listing}."))];
        };

        // The Service of a migration or a scheduled job has pods only while that runs.
        if ["Job", "CronJob"].contains(&owner.object.kind.as_str()) {
            return self.examine(owner.object, 1);
        }

        let name = owner.object.label();
        if owner.spec.replicas == Some(0) {
            let scale = self.kubectl(object, &format!("scale {name} --replicas 1"));
            return vec![
                object
                    .problem(format!("{problem}: {name} is scaled to 0"), format!("Run {scale}.")),
            ];
        }
        let mut problems = vec![object.problem(problem, format!("They should come from {name}."))];
        problems.extend(self.examine(owner.object, 1));
        problems
    }

    /// Compares a port's target with the sockets of the pods, or else with their declared ports.
    pub(crate) fn target_port(
        &self,
        service: Typed<'_, Service>,
        port: &ServicePort,
    ) -> Option<Problem> {
        let (pods, target) = (self.backends(service), port.target());
        let edit = self.kubectl(service.object, &format!("edit {}", service.object.label()));
        let undeclared = || {
            let advice =
                format!("Set targetPort to the port on which the program listens: {edit}.");
            service.object.problem(format!("no pod declares the targetPort {target}"), advice)
        };
        if !pods.is_empty() && pods.iter().all(|pod| pod.resolve(&target).is_none()) {
            return Some(undeclared());
        }

        let ready = pods.iter().filter(|pod| port.is_tcp() && pod.object.is("Ready"));
        let mut has_seen_sockets = false;
        for pod in ready.take(SAMPLED_PODS) {
            let Some((number, sockets)) = pod.resolve(&target).zip(self.listeners(*pod)) else {
                self.skips("the sockets of some pods, which cannot be read from here");
                continue;
            };
            self.checks(&["target ports against listening sockets"]);
            has_seen_sockets = true;
            if let Some(complaint) = sockets.complaint(&pod.object.label(), number) {
                return Some(service.object.problem(
                    format!(
                        "its port {} leads to the targetPort {number}, but {complaint}",
                        port.port
                    ),
                    sockets.advice(number, &format!("targetPort, with {edit},")),
                ));
            }
        }

        // A pod need not declare a port that is given by its number, so this is only a suspicion.
        let declared = Vec::from_iter(pods.iter().flat_map(|pod| pod.declared_ports()));
        let is_declared = declared.iter().any(|it| Port::Number(it.container_port) == target);
        let is_suspect = matches!(target, Port::Number(_)) && !declared.is_empty() && !is_declared;
        (is_suspect && !has_seen_sockets && !self.is_brief).then(undeclared)
    }

    pub(crate) fn missing_address(&self, service: Typed<'_, Service>) -> Option<Problem> {
        // The built-in proxy's Service has addresses only while some Ingress is served.
        let object = service.object;
        let is_built_in = (object.namespace(), object.name()) == ("kube-system", "traefik")
            && service.spec.selector.is_empty();
        if is_built_in
            || service.spec.kind != "LoadBalancer"
            || !service.status.load_balancer.ingress.is_empty()
        {
            return None;
        }
        Some(service.object.problem(
            format!(
                "no load balancer has given it an address{}",
                self.last_warning(service.object)
            ),
            "Check that servicelb is enabled and that the port is free.",
        ))
    }

    /// Returns a colon and the message of an object's latest warning, or nothing.
    pub(crate) fn last_warning(&self, object: &Object) -> String {
        let event = self.last_event(object, |event| event.kind == "Warning");
        event.map(|event| format!(": {}", event.message)).unwrap_or_default()
    }
}

fn selects(selector: &Labels, labels: &Labels) -> bool {
    !selector.is_empty() && selector.iter().all(|(key, value)| labels.get(key) == Some(value))
}
