//! A service's `x-isopod`, as an Ingress with its own Service and NetworkPolicy.

use std::collections::BTreeSet;

use isopod_compose::{Kind, Node};
use isopod_kube_types::core::{self, Service, ServicePort};
use isopod_kube_types::networking::{
    HTTPIngressPath, HTTPIngressRuleValue, Ingress, IngressBackend, IngressRule,
    IngressServiceBackend, NetworkPolicy, NetworkPolicyIngressRule, PathType, PolicyType,
};
use isopod_kube_types::{IntOrString, Map};
use isopod_kube_workload::{Object, Protocol, Workload, policy_port, system_peer};
use isopod_proxy::SettingError;
use isopod_proxy::settings::{self, RouteOptions};

use crate::{Converter, Result};

const FIELD: &str = "x-isopod";
const ANNOTATION_PREFIX: &str = "proxy.isopod.io/";
/// The class and the name of the cluster's own ingress controller.
const CONTROLLER: &str = "traefik";
const PORT_NAME: &str = "web";

#[derive(Default)]
struct Settings {
    hosts: Vec<String>,
    path: String,
    port: Option<u16>,
    annotations: Map,
}

impl Converter<'_> {
    /// Returns the objects that serve a workload by its domains.
    pub(crate) fn ingress_objects(&self, workload: &Workload) -> Result<Vec<Object>> {
        let Some(node) = &self.spec.networking.proxy else { return Ok(Vec::new()) };
        let mut settings = Settings::default();
        settings.set("tls", "auto").expect("a known option");
        for (key, value) in node.entries() {
            let result = text(value).and_then(|text| settings.set(key, text.trim()));
            result.map_err(|error| self.refusal(&format!("{FIELD}.{key}"), &error.to_string()))?;
        }

        if settings.hosts.is_empty() {
            return Err(self.refusal(FIELD, "it has no domain"));
        }
        let port = settings.port.or_else(|| self.only_port(workload));
        let port = port.ok_or_else(|| {
            self.refusal(FIELD, "it needs a port, unless the service has only one")
        })?;

        let name = format!("{}--proxy", workload.object_name);
        Ok(vec![
            service(workload, &name, port).into(),
            policy(workload, &name, port).into(),
            ingress(workload, &name, settings).into(),
        ])
    }

    /// Returns the TCP port that the service and its image name, if there is exactly one.
    fn only_port(&self, workload: &Workload) -> Option<u16> {
        let exposed = self.spec.networking.expose.iter().map(String::as_str);
        let named = exposed.chain(self.image_ports());
        let mut ports =
            BTreeSet::from_iter(named.filter_map(|it| it.trim_end_matches("/tcp").parse().ok()));

        let published = workload.ports.iter().filter(|port| port.protocol == Protocol::Tcp);
        ports.extend(published.map(|port| port.target));
        ports.pop_first().filter(|_| ports.is_empty())
    }
}

fn service(workload: &Workload, name: &str, port: u16) -> Service {
    let mut service = Service { metadata: workload.metadata(name), ..Default::default() };
    service.spec.selector = workload.selector().match_labels;
    service.spec.ports.push(ServicePort {
        name: PORT_NAME.to_owned(),
        port: 80,
        target_port: IntOrString::Int(port.into()),
        ..Default::default()
    });
    service
}

/// Returns the policy that admits the ingress controller.
fn policy(workload: &Workload, name: &str, port: u16) -> NetworkPolicy {
    let mut policy = NetworkPolicy { metadata: workload.metadata(name), ..Default::default() };
    policy.spec.pod_selector = workload.selector();
    policy.spec.policy_types.push(PolicyType::Ingress);
    policy.spec.ingress.push(NetworkPolicyIngressRule {
        from: vec![system_peer("app.kubernetes.io/name", CONTROLLER)],
        ports: vec![policy_port(port, core::Protocol::Tcp)],
        ..Default::default()
    });
    policy
}

fn ingress(workload: &Workload, name: &str, settings: Settings) -> Ingress {
    let Settings { hosts, path, port: _ /* The Service has it. */, annotations } = settings;

    let mut backend = IngressServiceBackend { name: name.to_owned(), ..Default::default() };
    PORT_NAME.clone_into(&mut backend.port.name);
    let path = HTTPIngressPath {
        path: format!("/{path}"),
        path_type: Some(PathType::Prefix),
        backend: IngressBackend { service: Some(backend.into()), ..Default::default() },
        ..Default::default()
    };
    let http = HTTPIngressRuleValue { paths: vec![path], ..Default::default() };
    let rule = |host| IngressRule { host, http: Some(http.clone().into()), ..Default::default() };

    let mut ingress = Ingress { metadata: workload.metadata(name), ..Default::default() };
    ingress.metadata.annotations = annotations;
    // Another controller would ignore the annotations, and so the guards among them.
    ingress.spec.ingress_class_name = Some(CONTROLLER.to_owned());
    ingress.spec.rules = hosts.into_iter().map(rule).collect();
    ingress
}

impl Settings {
    fn set(&mut self, key: &str, value: &str) -> std::result::Result<(), SettingError> {
        match key {
            "domain" => {
                let hosts = settings::items(value);
                self.hosts =
                    hosts.map(|it| it.trim_end_matches('.').to_ascii_lowercase()).collect();
            }
            "path" => value.trim_start_matches('/').clone_into(&mut self.path),
            "port" => self.port = Some(settings::port(value)?),
            _ => {
                RouteOptions::default().set(key, value)?;
                let name = format!("{ANNOTATION_PREFIX}{}", key.replace('_', "-"));
                self.annotations.insert(name, value);
            }
        }
        Ok(())
    }
}

/// Returns a value as text, and a list joined by commas.
fn text(node: &Node) -> std::result::Result<String, SettingError> {
    match &node.kind {
        Kind::Text(text) => Ok(text.clone()),
        Kind::Bool(_) | Kind::Int(_) | Kind::Float(_) => Ok(node.to_json().to_string()),
        Kind::List(items) => {
            Ok(items.iter().map(text).collect::<std::result::Result<Vec<_>, _>>()?.join(","))
        }
        Kind::Null | Kind::Map(_) => Err(SettingError::invalid("", "a value or a list of values")),
    }
}
