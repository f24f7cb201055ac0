//! Keeps a container from the clouds' metadata services, which hand out the machine's credentials and
//! its user data to whoever asks.
//!
//! The rules are in the container's own namespace. So they hold on every kind of network, and no reload
//! of the host's firewall removes them.

use crate::nft::{Batch, Direction, Hook, INET, Rule, Subnet};
use crate::{Namespace, Protocol, Result};

/// The label with which a compose service keeps its way there, if the value is `true`.
pub const METADATA_LABEL: &str = "isopod.io/may-reach-metadata";
const TABLE: &str = "isopod-metadata";
const CHAIN: &str = "output";
const DNS_PORT: u16 = 53;
const ADDRESSES: [&str; 7] = [
    "169.254.169.254/32", // most clouds
    "fd00:ec2::254/128",  // AWS
    "fd20:ce::254/128",   // Google
    "168.63.129.16/32",   // Azure's WireServer
    "100.100.100.200/32", // Alibaba
    "169.254.42.42/32",   // Scaleway
    "fd00:42::42/128",    // Scaleway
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
        for address in ADDRESSES {
            let address: Subnet = address.parse().expect("the list has only valid addresses");
            let to_it = tcp().family(address.is_v6()).in_subnet(Direction::Destination, address);
            batch.add_rule(CHAIN, &to_it.reject_with_reset());
        }
        self.run(|| Ok(batch.commit("close the way to the cloud's metadata")?))
    }
}
