//! The parts of pods and namespaces that policies depend on. Every node keeps one for each pod of
//! the cluster, so they are small, and most updates of a pod leave them unchanged.

use std::net::{IpAddr, SocketAddr};

use isopod_kube_types::core::{ContainerPort, PodIP, PodPhase};
use isopod_kube_types::{Map, message};
use serde_json::Value;

use crate::{decode, protocol_number, valid_port};

pub(super) const SYSTEM_NAMESPACE: &str = "kube-system";

/// A pod, as NetworkPolicies see it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodView {
    pub(super) namespace: String,
    pub(super) labels: Map,
    pub(super) node_name: String,
    pub(super) addresses: Vec<IpAddr>,
    named_ports: Vec<NamedPort>,
    /// Whether its addresses are its own, so that policies apply to it.
    pub(super) is_on_pod_network: bool,
}

/// A namespace, as NetworkPolicies see it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamespaceView {
    pub(super) name: String,
    pub(super) labels: Map,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NamedPort {
    pub(super) name: String,
    pub(super) protocol: u8,
    pub(super) number: u16,
}

// These types have no quantity, so nothing that the API accepts can hide a pod from policies.
message! {
    struct LeanObject {
        metadata: LeanMetadata = omit_empty("metadata"),
        spec: LeanSpec = omit_empty("spec"),
        status: LeanStatus = omit_empty("status"),
    }
}

message! {
    struct LeanMetadata {
        namespace: String = omit_empty("namespace"),
        name: String = omit_empty("name"),
        labels: Map = omit_empty("labels"),
    }
}

message! {
    struct LeanSpec {
        node_name: String = omit_empty("nodeName"),
        host_network: bool = omit_empty("hostNetwork"),
        containers: Vec<LeanContainer> = omit_empty("containers"),
        init_containers: Vec<LeanContainer> = omit_empty("initContainers"),
    }
}

message! {
    struct LeanContainer {
        ports: Vec<ContainerPort> = omit_empty("ports"),
    }
}

message! {
    struct LeanStatus {
        phase: Option<PodPhase> = omit_empty("phase"),
        pod_ips: Vec<PodIP> = omit_empty("podIPs"),
    }
}

impl PodView {
    /// Reads a Pod object.
    pub fn decode(json: &Value) -> Self {
        let LeanObject { metadata, spec, status } = decode(json);
        // A finished pod keeps an address in its status that another pod may have by now.
        let is_finished = matches!(status.phase, Some(PodPhase::Succeeded | PodPhase::Failed));
        if spec.host_network || is_finished {
            return Self::default();
        }

        let containers = spec.containers.into_iter().chain(spec.init_containers);
        let ports = containers.flat_map(|container| container.ports);
        let named_ports = ports.filter(|port| !port.name.is_empty()).filter_map(|port| {
            let protocol = protocol_number(port.protocol.as_ref())?;
            Some(NamedPort { protocol, number: valid_port(port.container_port)?, name: port.name })
        });
        Self {
            namespace: metadata.namespace,
            labels: metadata.labels,
            node_name: spec.node_name,
            addresses: status.pod_ips.iter().filter_map(|entry| entry.ip.parse().ok()).collect(),
            named_ports: named_ports.collect(),
            is_on_pod_network: true,
        }
    }

    /// Returns a stand-in for an add-on that would be a pod of `kube-system` in k3s.
    pub(super) fn of_system(
        labels: Map,
        addresses: Vec<IpAddr>,
        named_ports: Vec<NamedPort>,
    ) -> Self {
        let namespace = SYSTEM_NAMESPACE.to_owned();
        Self { namespace, labels, addresses, named_ports, ..Self::default() }
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.addresses.iter().copied()
    }

    /// Returns the pod's addresses with the number that a port's name has there.
    pub(super) fn named_port(&self, name: &str, protocol: u8) -> Vec<SocketAddr> {
        let port = self.named_ports.iter().find(|it| it.name == name && it.protocol == protocol);
        let Some(port) = port else { return Vec::new() };
        self.addresses().map(|address| SocketAddr::new(address, port.number)).collect()
    }
}

impl NamespaceView {
    /// Reads a Namespace object.
    pub fn decode(json: &Value) -> Self {
        let LeanObject { metadata, .. } = decode(json);
        Self { name: metadata.name, labels: metadata.labels }
    }
}

#[cfg(test)]
mod tests {
    use isopod_kube_types::{Json, core};
    use serde_json::json;

    use super::*;

    #[test]
    fn the_lean_types_spell_their_fields_as_the_schema_does() {
        let container = json!([{"name": "c", "ports": [{"name": "web", "containerPort": 80}]}]);
        let pod = core::Pod::from_json(&json!({
            "metadata": {"namespace": "a", "name": "b", "labels": {"c": "d"}},
            "spec": {"nodeName": "n", "hostNetwork": true, "containers": container,
                "initContainers": container},
            "status": {"phase": "Running", "podIPs": [{"ip": "10.42.0.2"}]},
        }))
        .unwrap();
        let LeanObject { metadata, spec, status } = decode(&pod.to_json());

        assert_eq!(
            (metadata.namespace, metadata.name),
            (pod.metadata.namespace, pod.metadata.name)
        );
        assert_eq!(metadata.labels, pod.metadata.labels);
        assert_eq!(
            (spec.node_name, spec.host_network),
            (pod.spec.node_name, pod.spec.host_network)
        );
        assert_eq!(spec.containers[0].ports, pod.spec.containers[0].ports);
        assert_eq!(spec.init_containers[0].ports, pod.spec.init_containers[0].ports);
        assert_eq!((status.phase, status.pod_ips), (pod.status.phase, pod.status.pod_ips));
    }
}
