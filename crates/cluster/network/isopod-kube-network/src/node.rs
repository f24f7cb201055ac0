//! Nodes: the part of the object that the add-ons keep, and the facts that rules depend on.

use std::net::IpAddr;

use isopod_kube_types::core::{self, NodeAddress, NodeAddressType, NodeDaemonEndpoints};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{ConditionStatus, ConditionType, Conditions, Meta, message};
use isopod_netfilter::Subnet;
use serde_json::Value;

use crate::{decode, parse_valid, valid_port};

const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
/// The start of the only annotations that a view keeps.
const OWN_ANNOTATIONS: &str = "isopod.io/";

/// The node that a plan is for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Node {
    /// The Node's name.
    pub name: String,
    /// Its internal and external addresses.
    pub addresses: Vec<IpAddr>,
    /// The ranges of its pods.
    pub pod_cidrs: Vec<Subnet>,
    /// Whether the control plane has lost contact with it.
    pub is_lost: bool,
}

/// The part of a Node object that concerns the network. A heartbeat does not change it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeView {
    metadata: ObjectMeta,
    addresses: Vec<(NodeAddressType, IpAddr)>,
    pod_cidrs: Vec<Subnet>,
    kubelet_port: Option<u16>,
    is_lost: bool,
}

// A Node's images and capacity are never decoded.
message! {
    struct LeanNode {
        metadata: ObjectMeta = omit_empty("metadata"),
        spec: core::NodeSpec = omit_empty("spec"),
        status: LeanStatus = omit_empty("status"),
    }
}

message! {
    struct LeanStatus {
        addresses: Vec<NodeAddress> = omit_empty("addresses"),
        conditions: Conditions = omit_empty("conditions"),
        daemon_endpoints: NodeDaemonEndpoints = omit_empty("daemonEndpoints"),
    }
}

impl Node {
    /// Returns the facts about a node.
    pub fn of(view: &NodeView) -> Self {
        let kinds = [NodeAddressType::InternalIp, NodeAddressType::ExternalIp];
        Self {
            name: view.name().to_owned(),
            addresses: kinds.map(|kind| view.addresses(kind)).concat(),
            pod_cidrs: view.pod_cidrs(),
            is_lost: view.is_lost,
        }
    }

    pub(crate) fn pod_cidrs_of(&self, v6: bool) -> impl Iterator<Item = Subnet> {
        self.pod_cidrs.iter().copied().filter(move |cidr| cidr.is_v6() == v6)
    }
}

impl NodeView {
    /// Reads a Node object.
    pub fn decode(json: &Value) -> Self {
        let LeanNode { metadata, spec, status } = decode(json);
        Self::new(&metadata, &spec, &status)
    }

    fn new(metadata: &ObjectMeta, spec: &core::NodeSpec, status: &LeanStatus) -> Self {
        let mut annotations = metadata.annotations.clone();
        annotations.retain(|name, _| name.starts_with(OWN_ANNOTATIONS));
        let metadata = ObjectMeta {
            labels: metadata.labels.clone(),
            annotations,
            creation_timestamp: metadata.creation_timestamp,
            ..ObjectMeta::named("", &metadata.name)
        };

        let parse = |entry: &NodeAddress| entry.r#type.clone().zip(entry.address.parse().ok());
        let ready = status.conditions.get(ConditionType::Ready);
        Self {
            metadata,
            addresses: status.addresses.iter().filter_map(parse).collect(),
            pod_cidrs: parse_valid(&spec.pod_cidrs),
            kubelet_port: valid_port(status.daemon_endpoints.kubelet_endpoint.port),
            is_lost: ready.is_some_and(|ready| ready.status == ConditionStatus::Unknown),
        }
    }

    /// Returns its addresses of one type.
    pub fn addresses(&self, kind: NodeAddressType) -> Vec<IpAddr> {
        let entries = self.addresses.iter().filter(|(own, _)| *own == kind);
        entries.map(|&(_, address)| address).collect()
    }

    /// Returns the ranges of its pods.
    pub fn pod_cidrs(&self) -> Vec<Subnet> {
        self.pod_cidrs.clone()
    }

    /// Returns the port of its kubelet API, once it has reported one.
    pub fn kubelet_port(&self) -> Option<u16> {
        self.kubelet_port
    }

    /// Returns its zone, which topology hints refer to.
    pub fn zone(&self) -> Option<&str> {
        self.label(ZONE_LABEL)
    }
}

impl From<&core::Node> for NodeView {
    fn from(node: &core::Node) -> Self {
        let status = LeanStatus {
            addresses: node.status.addresses.clone(),
            conditions: node.status.conditions.clone(),
            daemon_endpoints: node.status.daemon_endpoints.clone(),
        };
        Self::new(&node.metadata, &node.spec, &status)
    }
}

/// The metadata has only the name, the labels, the time of creation and isopod's annotations.
impl Meta for NodeView {
    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

#[cfg(test)]
mod tests {
    use isopod_kube_types::Json;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_view_equals_that_of_the_whole_type_and_outlives_a_heartbeat() {
        let node = |second: u32, cpu: &str| {
            let time = format!("2026-01-01T00:00:{second:02}Z");
            json!({
                "metadata": {"name": "a", "resourceVersion": second.to_string()},
                "spec": {"podCIDRs": ["10.42.0.0/24"]},
                "status": {
                    "capacity": {"cpu": cpu},
                    "addresses": [{"type": "InternalIP", "address": "192.0.2.1"}],
                    "conditions": [{"type": "Ready", "status": "Unknown", "lastHeartbeatTime": time}],
                    "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
                },
            })
        };
        let view = NodeView::from(&core::Node::from_json(&node(1, "2")).unwrap());
        assert_eq!(NodeView::decode(&node(2, "1e40")), view);

        let facts = Node::of(&view);
        assert_eq!((facts.addresses.len(), facts.pod_cidrs.len(), facts.is_lost), (1, 1, true));
        assert_eq!(view.kubelet_port(), Some(10250));
    }
}
