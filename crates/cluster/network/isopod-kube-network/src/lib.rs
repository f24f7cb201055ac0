//! Plans for routes between nodes, Services, NetworkPolicies and cluster DNS.
//!
//! Everything here is a pure function of API objects. `isopod-kube-addons` feeds the planners from
//! informers and commits their transactions.
//!
//! ```
//! use isopod_kube_network::{Node, services};
//! use isopod_kube_types::{Json, Meta, core::Service};
//!
//! let service = Service::from_json(&serde_json::json!({"metadata": {"name": "web"},
//!     "spec": {"clusterIPs": ["10.43.0.7"], "ports": [{"port": 80, "protocol": "TCP"}]}}))?;
//! let mut planner = services::Planner::default();
//! planner.set(service.key(), services::claims_of(&service, &[], &Node::default(), None));
//! assert_eq!(planner.take_update().added[0].set, "rejected4");
//! # Ok::<(), isopod_kube_types::DecodeError>(())
//! ```

mod decode;
pub mod dns;
mod endpoints;
mod node;
pub mod overlay;
pub mod policy;
pub mod services;
mod table;
pub mod wireguard;

pub use decode::{decode, unknown_fields};
pub use endpoints::{Endpoint, SERVICE_NAME_LABEL, endpoints_of, owning_service, usable};
pub use node::{Node, NodeView};
pub use table::{Chain, Element, Layout, Plan, transaction};

use std::net::IpAddr;
use std::str::FromStr;

use isopod_kube_types::core::{Protocol, ServiceSpec};

/// The number of TCP in the IP header.
pub const TCP: u8 = 6;
/// The number of UDP in the IP header.
pub const UDP: u8 = 17;
const SCTP: u8 = 132;

/// Returns the number of a port's protocol, which defaults to TCP. An unknown one has none.
pub fn protocol_number(protocol: Option<&Protocol>) -> Option<u8> {
    match protocol {
        Some(Protocol::Tcp) | None => Some(TCP),
        Some(Protocol::Udp) => Some(UDP),
        Some(Protocol::Sctp) => Some(SCTP),
        // Our API server has stored empty ones in NetworkPolicies, and they have always meant TCP.
        Some(Protocol::Other(name)) => name.is_empty().then_some(TCP),
    }
}

/// Returns a port number, unless it is out of range or zero, which the API uses for "not set".
pub fn valid_port(number: i64) -> Option<u16> {
    u16::try_from(number).ok().filter(|&port| port != 0)
}

/// Returns the cluster IPs of a Service. A headless one has none.
pub fn cluster_ips(spec: &ServiceSpec) -> Vec<IpAddr> {
    // `clusterIP` repeats the first of the list, and is all that a server before 1.20 wrote.
    match spec.cluster_ips.as_slice() {
        [] => Vec::from_iter(spec.cluster_ip.parse()),
        listed => parse_valid(listed),
    }
}

/// Parses addresses or ranges, and skips malformed ones. Validation allows blanks around some.
fn parse_valid<T: FromStr>(texts: &[impl AsRef<str>]) -> Vec<T> {
    texts.iter().filter_map(|text| text.as_ref().trim().parse().ok()).collect()
}
