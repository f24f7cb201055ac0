//! Keeps a container from the clouds' metadata services, which hand out the machine's credentials and
//! its user data to whoever asks.
//!
//! The rules are in the container's own namespace. So they hold on every kind of network, and no reload
//! of the host's firewall removes them. A packet socket passes them, so the caller withholds `CAP_NET_RAW`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::nft::{Batch, Direction, Hook, INET, Rule, Subnet};
use crate::{Namespace, Protocol, Result};

/// The label with which a compose service keeps its way there, if the value is `true`.
pub const METADATA_LABEL: &str = "isopod.io/may-reach-metadata";
const TABLE: &str = "isopod-metadata";
const CHAIN: &str = "output";
const DNS_PORT: u16 = 53;
/// The addresses of the metadata services.
pub static METADATA_ADDRESSES: [IpAddr; 7] = [
    IpAddr::V4(Ipv4Addr::new(169, 254, 169, 254)), // most clouds
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)), // AWS
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)), // Google
    IpAddr::V4(Ipv4Addr::new(168, 63, 129, 16)),   // Azure's WireServer
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)), // Alibaba
    IpAddr::V4(Ipv4Addr::new(169, 254, 42, 42)),   // Scaleway
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0x42, 0, 0, 0, 0, 0, 0x42)), // Scaleway
];

impl Namespace {
    /// Refuses TCP connections to the metadata services. Some clouds have their name server at the same
    /// address, and that stays open.
    pub fn close_metadata(&self) -> Result<()> {
        let tcp = || Rule::new().protocol(Protocol::Tcp.number());
        let mut batch = Batch::new(INET, TABLE);
        batch.add_table();
        batch.add_chain(CHAIN, "filter", Hook::Output, 0);
        batch.add_rule(CHAIN, &tcp().port(DNS_PORT).accept());
        for address in METADATA_ADDRESSES {
            let prefix = if address.is_ipv6() { 128 } else { 32 };
            let address = Subnet::new(address, prefix).expect("the prefix fits the family");
            let to_it = tcp().family(address.is_v6()).in_subnet(Direction::Destination, address);
            batch.add_rule(CHAIN, &to_it.reject_with_reset());
        }
        self.run(|| Ok(batch.commit("close the way to the cloud's metadata")?))
    }
}
