//! The facts about this node that the rules depend on.

use std::net::IpAddr;

use isopod_kube_schema::Object;
use isopod_netfilter::Subnet;
use serde_json::Value;

use crate::parse_all;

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

impl Node {
    /// Reads a Node object, which is null until the agent has registered it.
    pub fn read(name: &str, node: &Value) -> Self {
        Self {
            name: name.to_owned(),
            addresses: [addresses_of(node, "InternalIP"), addresses_of(node, "ExternalIP")]
                .concat(),
            pod_cidrs: parse_all(&node["spec"]["podCIDRs"]),
            is_lost: node.condition("Ready").is_some_and(|ready| ready["status"] == "Unknown"),
        }
    }

    pub(crate) fn pod_cidrs_of(&self, v6: bool) -> impl Iterator<Item = Subnet> {
        self.pod_cidrs.iter().copied().filter(move |cidr| cidr.is_v6() == v6)
    }
}

/// Returns a Node's addresses of one type, such as `InternalIP`.
pub fn addresses_of(node: &Value, kind: &str) -> Vec<IpAddr> {
    let entries = node["status"]["addresses"].items().iter().filter(|entry| entry["type"] == kind);
    entries.filter_map(|entry| entry["address"].text().parse().ok()).collect()
}
