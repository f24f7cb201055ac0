//! `ADDRESS/LENGTH`, for IPv4 and IPv6, as Go's `net.ParseCIDR` reads it.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

/// An address with the length of its network's prefix. The address keeps its host bits.
///
/// ```
/// let cidr: isopod_base::Cidr = "10.1.2.3/16".parse().unwrap();
/// assert_eq!(cidr.network().to_string(), "10.1.0.0/16");
/// assert!(cidr.contains([10, 1, 9, 9].into()));
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Cidr {
    address: IpAddr,
    length: u8,
}

/// Text that is not `ADDRESS/LENGTH`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid CIDR address: {0}")]
pub struct InvalidCidr(String);

impl Cidr {
    /// Returns `None` if the address has fewer bits than `length`.
    #[must_use]
    pub fn new(address: IpAddr, length: u8) -> Option<Self> {
        (length <= width(address)).then_some(Self { address, length })
    }

    /// Returns the network that holds only `address`.
    #[must_use]
    pub fn host(address: IpAddr) -> Self {
        Self { address, length: width(address) }
    }

    /// Reads `ADDRESS/LENGTH`, or an address alone as the network of that host.
    pub fn parse_or_host(text: &str) -> Result<Self, InvalidCidr> {
        text.parse().map(Self::host).or_else(|_| text.parse())
    }

    /// Returns the address as it was given.
    #[must_use]
    pub fn address(self) -> IpAddr {
        self.address
    }

    /// Returns the length of the prefix, in bits.
    #[must_use]
    pub fn length(self) -> u8 {
        self.length
    }

    /// Returns the same network with the host bits cleared.
    #[must_use]
    pub fn network(self) -> Self {
        let host_bits = u32::from(width(self.address) - self.length);
        let address = match self.address {
            IpAddr::V4(address) => {
                let mask = u32::MAX.checked_shl(host_bits).unwrap_or(0);
                Ipv4Addr::from_bits(address.to_bits() & mask).into()
            }
            IpAddr::V6(address) => {
                let mask = u128::MAX.checked_shl(host_bits).unwrap_or(0);
                Ipv6Addr::from_bits(address.to_bits() & mask).into()
            }
        };
        Self { address, length: self.length }
    }

    /// Returns whether the network holds `address`. One of the other family is never in it.
    #[must_use]
    pub fn contains(self, address: IpAddr) -> bool {
        Self::new(address, self.length).is_some_and(|other| other.network() == self.network())
    }
}

fn width(address: IpAddr) -> u8 {
    if address.is_ipv4() { 32 } else { 128 }
}

impl FromStr for Cidr {
    type Err = InvalidCidr;

    fn from_str(text: &str) -> Result<Self, InvalidCidr> {
        let parse = || {
            let (address, length) = text.split_once('/')?;
            // Rust would also read `+8` as a number.
            if !length.bytes().all(|byte| byte.is_ascii_digit()) {
                return None;
            }
            Self::new(address.parse().ok()?, length.parse().ok()?)
        };
        parse().ok_or_else(|| InvalidCidr(text.to_owned()))
    }
}

impl fmt::Display for Cidr {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.address, self.length)
    }
}
