//! Containers' networks: bridges, addresses, published ports.
//!
//! Links and rules are configured over netlink. Programs are run only to cooperate with firewalld
//! and iptables-legacy, and in rootless mode. Nothing durable is kept here: the caller stores
//! networks and addresses, and passes them to [`HostNetwork::reconcile`] when it starts.
//!
//! ```no_run
//! # fn example() -> isopod_network::Result<()> {
//! use isopod_network::{Namespace, pools};
//!
//! let subnet = pools::choose_on_host(&pools::default_pools(), false, &[])?;
//! println!("containers could have {subnet}");
//! let sandbox = Namespace::new()?;
//! println!("one could run in {}", sandbox.path().display());
//! # Ok(())
//! # }
//! ```

use isopod_netfilter as nft;
use isopod_netlink as netlink;

mod addresses;
mod conntrack;
mod detached;
mod diagnose;
pub mod dns;
mod error;
mod firewall;
mod forward;
mod forwarding;
mod held;
mod home;
mod host_firewall;
mod host_network;
#[cfg(test)]
mod host_tests;
mod links;
mod mac;
mod metadata;
mod namespace;
mod options;
mod outside;
pub mod pools;
pub mod ports;
mod proxy;
mod redirect;
mod rehearsal;
mod sysctl;
pub mod teardown;
mod translation;
mod watch;

pub use addresses::Addresses;
pub use detached::DetachedBridge;
pub use diagnose::{Finding, Severity, diagnose};
pub use error::{Error, Result};
pub use firewall::{GatewayMode, Zone};
pub use forward::main as forwarder_main;
pub use forwarding::forwards_ipv4;
pub use host_firewall::FirewallMode;
pub use host_firewall::input::{ClosedPorts, closed_ports};
pub use host_network::{Attachment, Bridge, HostNetwork, MacvlanMode};
pub use isopod_netfilter::{Subnet, SubnetError};
pub use links::BRIDGE_GROUP;
pub use mac::{Mac, MacError};
pub use metadata::{METADATA_ADDRESSES, METADATA_LABEL};
pub use namespace::{Namespace, Pool};
pub use options::{
    BridgeOptions, EGRESS_OPTION, EndpointOptions, MacvlanOptions, restricts_access,
};
pub use ports::{ContainerPort, Ports, Protocol, Publication, PublishRequest};
pub use rehearsal::{cut_off, is_rehearsal, reopen};
pub use translation::{TranslatedNetwork, Translation};
pub use watch::Watch;
