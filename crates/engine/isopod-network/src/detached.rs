//! A bridge in a network namespace of its own.
//!
//! The host has no interface on it, no route to it and no rule for it. So its subnets may be those
//! of any other network, and no packet leaves it.

use std::os::fd::AsFd;

use crate::error::Result;
use crate::host_network::{Attachment, Bridge, USUAL_MTU, configure};
use crate::links::Pair;
use crate::mac::Mac;
use crate::namespace::Namespace;

const BRIDGE_NAME: &str = "bridge";

/// The bridge, which the kernel deletes with its ports once this is dropped.
#[derive(Debug)]
pub struct DetachedBridge {
    namespace: Namespace,
    index: u32,
    mtu: u32,
    icc: bool,
}

impl DetachedBridge {
    /// Creates the bridge with the gateways' addresses. Nothing is forwarded through them.
    pub fn create(bridge: &Bridge) -> Result<Self> {
        let namespace = Namespace::new()?;
        let mtu = bridge.mtu.unwrap_or(USUAL_MTU);
        let mac = Mac::local(isopod_base::id::random_bytes());
        namespace.links.add_bridge(BRIDGE_NAME, mac, mtu, &bridge.network_id)?;

        let index = namespace.links.index(BRIDGE_NAME)?;
        for address in &bridge.addresses {
            namespace.links.add_address(index, *address)?;
        }
        Ok(Self { namespace, index, mtu, icc: bridge.icc })
    }

    /// Gives a container's namespace an interface on the bridge, with addresses and routes.
    pub fn attach(&self, container: &Namespace, attachment: &Attachment) -> Result<()> {
        self.namespace.links.add_pair(&Pair {
            name: &format!("veth{}", &isopod_base::id::full()[..10]),
            bridge: self.index,
            peer_name: &attachment.name,
            peer_namespace: container.as_fd(),
            peer_mac: attachment.mac,
            mtu: self.mtu,
            isolated: !self.icc,
        })?;
        configure(container, attachment)
    }
}
