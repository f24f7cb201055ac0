//! nftables transactions and connection tracking over netlink, without the `nft` program.
//!
//! Every call acts on the network namespace of the calling thread. The crate encodes rules and
//! does not decide which should exist.
//!
//! ```no_run
//! use isopod_netfilter::{Batch, Hook, INET, Rule};
//!
//! let mut batch = Batch::new(INET, "example");
//! batch.add_table();
//! batch.add_chain("input", "filter", Hook::Input, 0);
//! batch.add_rule("input", &Rule::new().protocol(6).port(23).drop());
//! batch.commit("block telnet")?;
//! # Ok::<(), isopod_netfilter::Error>(())
//! ```

mod batch;
pub mod conntrack;
pub mod input;
mod rule;
pub mod ruleset;
mod subnet;

pub use batch::{Batch, DataType, Hook, INET, IPV4, IPV6, SetType};
pub use rule::{Direction, Field, Register, Rule};
pub use subnet::{Subnet, SubnetError, bits};

use std::io;
use std::net::IpAddr;

/// A request that the kernel refused.
#[derive(Debug, thiserror::Error)]
#[error("{action}")]
pub struct Error {
    /// The operation that failed.
    pub action: String,
    /// The kernel's answer.
    #[source]
    pub source: io::Error,
}

/// Results of this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    fn during(action: &str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self { action: action.to_owned(), source }
    }

    /// Returns the kernel's error number.
    pub fn errno(&self) -> Option<i32> {
        self.source.raw_os_error()
    }
}

/// Returns an address in network byte order.
pub fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

/// Parses 4 or 16 bytes in network byte order.
pub fn parse_address(octets: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(octets).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from)).ok()
}

/// Opens a netfilter socket. Closing one after a deletion waits for the kernel to free the deleted
/// objects, so callers with many transactions keep it and use [`Batch::commit_on`].
pub fn open() -> Result<isopod_netlink::Socket> {
    isopod_netlink::Socket::open(Some(rustix::net::netlink::NETFILTER))
        .map_err(Error::during("open an nftables netlink socket"))
}
