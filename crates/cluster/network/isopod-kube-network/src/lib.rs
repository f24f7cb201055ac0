//! Plans for routes between nodes, Services, NetworkPolicies and cluster DNS.
//!
//! Everything here is a pure function of API objects. `isopod-kube-addons` feeds the planners from
//! informers and commits their transactions.
//!
//! ```
//! use isopod_kube_network::{Node, services};
//! use isopod_kube_schema::Object;
//!
//! let service = serde_json::json!({"metadata": {"name": "web"},
//!     "spec": {"clusterIPs": ["10.43.0.7"], "ports": [{"port": 80, "protocol": "TCP"}]}});
//! let mut planner = services::Planner::default();
//! planner.set(service.key(), services::claims(&service, &[], &Node::default()));
//! assert_eq!(planner.take_update().added[0].set, "rejected4");
//! ```

pub mod dns;
mod endpoints;
mod node;
pub mod overlay;
pub mod policy;
pub mod services;
mod table;

pub use endpoints::{Endpoint, SERVICE_NAME_LABEL, endpoints, service_of, usable};
pub use node::{Node, addresses_of};
pub use table::{Chain, Element, Layout, Plan, transaction};

use std::sync::Arc;

use serde_json::Value;

/// An object as informers hold it.
pub type Shared = Arc<Value>;

/// The number of TCP in the IP header.
pub const TCP: u8 = 6;
/// The number of UDP in the IP header.
pub const UDP: u8 = 17;
const SCTP: u8 = 132;

/// Returns the number of the protocol in a port's `protocol` field, which defaults to TCP.
pub fn protocol_of(port: &Value) -> u8 {
    match port["protocol"].as_str() {
        Some("UDP") => UDP,
        Some("SCTP") => SCTP,
        _ => TCP,
    }
}

/// Reads a port number. A missing or zero one is `None`.
pub fn port_number(value: &Value) -> Option<u16> {
    u16::try_from(value.as_u64()?).ok().filter(|&port| port != 0)
}

/// Parses the strings of an array, and skips malformed ones.
pub fn parse_all<T: std::str::FromStr>(list: &Value) -> Vec<T> {
    let texts = list.as_array().into_iter().flatten().filter_map(Value::as_str);
    texts.filter_map(|text| text.trim().parse().ok()).collect()
}
