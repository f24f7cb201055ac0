//! A service's `x-isopod`, as an Ingress with its own Service and NetworkPolicy.

use std::collections::{BTreeMap, BTreeSet};

use isopod_compose::{Kind, Node};
use isopod_kube_workload::{Protocol, WORKLOAD_LABEL, Workload};
use isopod_proxy::SettingError;
use isopod_proxy::settings::{self, RouteOptions};
use serde_json::{Value, json};

use crate::{Converter, Result};

const FIELD: &str = "x-isopod";
const ANNOTATION_PREFIX: &str = "proxy.isopod.io/";

#[derive(Default)]
struct Settings {
    hosts: Vec<String>,
    path: String,
    port: Option<u16>,
    annotations: BTreeMap<String, String>,
}

impl Converter<'_> {
    /// Returns the objects that serve a workload by its domains, without their labels.
    pub(crate) fn ingress_objects(&self, workload: &Workload) -> Result<Vec<Value>> {
        let Some(node) = self.service.at(FIELD) else { return Ok(Vec::new()) };
        let mut settings = Settings::default();
        settings.set("tls", "auto").expect("a known option");
        for (key, value) in node.entries() {
            let result = text(value).and_then(|text| settings.set(key, text.trim()));
            result.map_err(|error| self.refusal(&format!("{FIELD}.{key}"), &error.to_string()))?;
        }
        let Settings { hosts, path, port, annotations } = settings;
        if hosts.is_empty() {
            return Err(self.refusal(FIELD, "it has no domain"));
        }
        let port = port.or_else(|| self.only_port(workload));
        let port = port.ok_or_else(|| {
            self.refusal(FIELD, "it needs a port, unless the service has only one")
        })?;

        let name = format!("{}--proxy", workload.object_name);
        let object = |version: &str, kind: &str, spec: Value| {
            json!({"apiVersion": version, "kind": kind, "spec": spec,
                "metadata": {"name": name, "namespace": workload.namespace}})
        };
        let selector = json!({WORKLOAD_LABEL: workload.object_name});
        let service = json!({"selector": selector, "ports": [{"name": "web", "port": 80, "targetPort": port}]});

        let controller = json!({
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}},
            "podSelector": {"matchLabels": {"app.kubernetes.io/name": "traefik"}},
        });
        let policy = json!({"podSelector": {"matchLabels": selector}, "policyTypes": ["Ingress"],
            "ingress": [{"from": [controller], "ports": [{"port": port, "protocol": "TCP"}]}]});

        let backend = json!({"service": {"name": name, "port": {"name": "web"}}});
        let paths = json!([{"path": format!("/{path}"), "pathType": "Prefix", "backend": backend}]);
        let rules = Value::from_iter(
            hosts.iter().map(|host| json!({"host": host, "http": {"paths": paths}})),
        );
        // Another controller would ignore the annotations, and so the guards among them.
        let spec = json!({"ingressClassName": "traefik", "rules": rules});
        let mut ingress = object("networking.k8s.io/v1", "Ingress", spec);
        ingress["metadata"]["annotations"] = json!(annotations);

        Ok(vec![
            object("v1", "Service", service),
            object("networking.k8s.io/v1", "NetworkPolicy", policy),
            ingress,
        ])
    }

    /// Returns the TCP port that the service and its image name, if there is exactly one.
    fn only_port(&self, workload: &Workload) -> Option<u16> {
        let of_image = self.image_config()["ExposedPorts"].as_object().into_iter().flatten();
        let exposed = self.service.items("expose").iter().filter_map(|node| text(node).ok());
        let named = exposed.chain(of_image.map(|(port, _)| port.clone()));
        let mut ports =
            BTreeSet::from_iter(named.filter_map(|it| it.trim_end_matches("/tcp").parse().ok()));

        let published = workload.ports.iter().filter(|port| port.protocol == Protocol::Tcp);
        ports.extend(published.map(|port| port.target));
        ports.pop_first().filter(|_| ports.is_empty())
    }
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
                self.annotations.insert(name, value.to_owned());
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
