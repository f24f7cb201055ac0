//! Why a Service or an Ingress is unreachable.

use isopod_kube_schema::{LabelSelector, Object};
use serde_json::{Value, json};

use crate::{Finding, Snapshot, finding};

impl Snapshot {
    pub(crate) fn service(&self, service: &Value) -> Vec<Finding> {
        let spec = &service["spec"];
        if spec["selector"].is_null() {
            let has_slice = self
                .all("EndpointSlice")
                .any(|own| own.label("kubernetes.io/service-name") == Some(service.name()));
            let empty = finding(
                service,
                "it has neither a selector nor endpoints",
                "Add spec.selector, or create an EndpointSlice.",
            );
            return Vec::from_iter((!has_slice && spec["type"] != "ExternalName").then_some(empty));
        }
        let selector =
            LabelSelector::from_json(&json!({"matchLabels": spec["selector"]})).unwrap_or_default();
        let is_backend = |pod: &&Value| {
            selector.matches_json(&pod["metadata"]["labels"])
                && !pod.is_terminating()
                && !matches!(pod["status"]["phase"].text(), "Succeeded" | "Failed")
        };
        let pods: Vec<&Value> = self.all("Pod").filter(is_backend).collect();
        if pods.is_empty() {
            let advice = "Compare the selector with `kubectl get pods --show-labels`.";
            return vec![finding(
                service,
                format!("no running pod has the labels {selector}"),
                advice,
            )];
        }
        let mut findings = Vec::new();
        if !pods.iter().any(|pod| pod.is_condition_true("Ready")) {
            findings.push(finding(
                service,
                "none of its pods is ready",
                "Only ready pods get traffic.",
            ));
        }
        let declared: Vec<&Value> = pods
            .iter()
            .flat_map(|pod| pod["spec"]["containers"].items())
            .flat_map(|own| own["ports"].items())
            .collect();
        for target in spec["ports"].items().iter().map(|port| &port["targetPort"]) {
            // A pod need not declare a port that is given by its number.
            if (target.is_string() || !declared.is_empty())
                && !declared
                    .iter()
                    .any(|own| own["name"] == *target || own["containerPort"] == *target)
            {
                findings.push(finding(
                    service,
                    format!("no pod declares the targetPort {target}"),
                    "Check that it is the port that the container listens on.",
                ));
            }
        }
        if spec["type"] == "LoadBalancer" && service["status"]["loadBalancer"]["ingress"].is_null()
        {
            findings.push(finding(
                service,
                "no load balancer has given it an address",
                "Check that servicelb is enabled and that the port is free.",
            ));
        }
        findings.extend(pods.into_iter().flat_map(|pod| self.pod(pod)));
        findings
    }

    pub(crate) fn ingress(&self, ingress: &Value) -> Vec<Finding> {
        let paths =
            ingress["spec"]["rules"].items().iter().flat_map(|rule| rule["http"]["paths"].items());
        let mut findings = Vec::new();
        for backend in paths
            .map(|path| &path["backend"])
            .chain([&ingress["spec"]["defaultBackend"]])
            .filter_map(|own| own.get("service"))
        {
            let (name, port) = (backend["name"].text(), &backend["port"]);
            let is_named = |own: &Value| {
                own["port"] == port["number"]
                    || (port["name"].is_string() && own["name"] == port["name"])
            };
            match self.find("Service", name) {
                None => findings.push(finding(
                    ingress,
                    format!("the Service {name} does not exist"),
                    "Create it in this namespace, or correct the name.",
                )),
                Some(service) if !service["spec"]["ports"].items().iter().any(is_named) => {
                    findings.push(finding(
                        ingress,
                        format!("the Service {name} has no port {port}"),
                        "Name the Service's port, not its targetPort.",
                    ));
                }
                Some(service) => findings.extend(self.service(service)),
            }
        }
        if ingress["status"]["loadBalancer"]["ingress"].is_null() {
            findings.push(finding(
                ingress,
                "no controller has given it an address",
                "Compare its ingressClassName with `kubectl get ingressclass`.",
            ));
        }
        findings
    }
}
