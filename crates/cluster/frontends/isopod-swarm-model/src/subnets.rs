//! The subnets of an overlay network: their validation, and the addresses that they offer.

use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;

use isopod_base::Cidr;

use crate::document::HAS_LEASES;
use crate::network::{SHARED, spec_of};
use crate::spec::IpamConfig;
use crate::{Error, Record, Result};

/// One entry of a network's `IPAM.Config`.
pub(crate) struct Pool {
    subnet: RangeInclusive<Ipv4Addr>,
    pub(crate) prefix: u8,
    /// The part from which addresses are chosen. A fixed one may lie outside it.
    pub(crate) range: RangeInclusive<Ipv4Addr>,
    pub(crate) gateway: Ipv4Addr,
    auxiliary: Vec<Ipv4Addr>,
}

impl Pool {
    /// Parses an entry. An empty one gives `None`.
    pub(crate) fn parse(config: &IpamConfig) -> Result<Option<Self>> {
        let IpamConfig { subnet: text, ip_range, gateway, auxiliary_addresses } = config;
        if *config == IpamConfig::default() {
            return Ok(None);
        }
        if text.contains(':') {
            return Err(Error::unsupported("An IPv6 subnet", SHARED));
        }
        let invalid = || Error::invalid(format_args!("ipam configuration: invalid subnet {text}"));
        let (subnet, prefix) = bounds(text).filter(|_| text.contains('/')).ok_or_else(invalid)?;

        let part = |part: &String| {
            let range = bounds(part).map(|(range, _)| range);
            let range = range.filter(|it| subnet.contains(it.start()) && subnet.contains(it.end()));
            range.ok_or_else(|| {
                Error::invalid(format_args!(
                    "ipam configuration: subnet {text} does not contain {part}"
                ))
            })
        };
        let range = if ip_range.is_empty() { subnet.clone() } else { part(ip_range)? };
        let gateway = match gateway.as_str() {
            "" => Ipv4Addr::from_bits(subnet.start().to_bits().saturating_add(1)),
            _ => *part(gateway)?.start(),
        };
        let auxiliary = auxiliary_addresses.values().filter(|address| !address.is_empty());
        let auxiliary = auxiliary.map(|it| Ok(*part(it)?.start())).collect::<Result<_>>()?;
        Ok(Some(Self { subnet, prefix, range, gateway, auxiliary }))
    }

    /// Returns the subnet in CIDR notation.
    pub(crate) fn cidr(&self) -> String {
        format!("{}/{}", self.subnet.start(), self.prefix)
    }

    fn is_reserved(&self, address: Ipv4Addr) -> bool {
        [*self.subnet.start(), *self.subnet.end(), self.gateway].contains(&address)
            || self.auxiliary.contains(&address)
    }

    fn overlaps(&self, other: &RangeInclusive<Ipv4Addr>) -> bool {
        self.subnet.start() <= other.end() && other.start() <= self.subnet.end()
    }
}

/// Returns whether a network's members have addresses in its subnets.
pub fn has_leases(network: &Record) -> bool {
    HAS_LEASES.get(&network.document) == Some(true)
}

/// Returns a network's pools, which were checked before it was stored.
pub(crate) fn pools(network: &Record) -> Vec<Pool> {
    spec_of(network).ipam.config.iter().filter_map(|config| Pool::parse(config).ok()?).collect()
}

/// Returns the pool that can lease an address.
pub(crate) fn pool_of(pools: &[Pool], address: Ipv4Addr) -> Option<&Pool> {
    let pool = pools.iter().find(|pool| pool.subnet.contains(&address));
    pool.filter(|_| !pools.iter().any(|pool| pool.is_reserved(address)))
}

/// Makes a new network lease the addresses of its subnets. Returns a warning if it cannot.
/// `cluster_ranges` are those of pods and of virtual IPs.
pub fn enable(
    network: &mut Record,
    existing: &[Record],
    cluster_ranges: &[&str],
) -> Result<Option<String>> {
    let own = pools(network);
    if own.is_empty() {
        return Ok(None);
    }
    let ineffective = |reason: &str| Ok(Some(format!("IPAM.Config has no effect: {reason}")));
    if spec_of(network).ingress {
        return ineffective("ingress ports are forwarded on the cluster's pod network");
    }

    let overlaps = |range: &RangeInclusive<Ipv4Addr>| own.iter().any(|pool| pool.overlaps(range));
    for text in cluster_ranges {
        if bounds(text).is_some_and(|(range, _)| overlaps(&range)) {
            return ineffective(&format!("the subnet overlaps {text}, which the cluster uses"));
        }
    }
    for other in existing.iter().filter(|other| has_leases(other)) {
        if let Some(pool) = pools(other).iter().find(|pool| overlaps(&pool.subnet)) {
            return Err(Error::new(
                403,
                format_args!(
                    "invalid pool request: Pool overlaps with other one on this address space: \
                     network {} has {}",
                    other.name(),
                    pool.cidr()
                ),
            ));
        }
    }
    HAS_LEASES.set(&mut network.document, true);
    Ok(None)
}

/// Checks the address that a user chose for a container.
pub(crate) fn check_fixed(network: &Record, text: &str) -> Result<()> {
    let name = network.name();
    let invalid = |reason: String| Error::new(400, format!("invalid endpoint settings: {reason}"));
    if !has_leases(network) {
        return Err(invalid(format!(
            "user specified IP address is supported only when connecting to networks with user \
             configured subnets, and addresses on network {name} are from the cluster's pod network"
        )));
    }
    let address = text.parse().map_err(|_| invalid(format!("invalid IPv4 address: {text}")))?;
    match pool_of(&pools(network), address) {
        Some(_) => Ok(()),
        None => Err(invalid(format!("{text} is reserved, or in no subnet of network {name}"))),
    }
}

/// Returns the addresses of `ADDRESS[/PREFIX]`, and the prefix.
fn bounds(text: &str) -> Option<(RangeInclusive<Ipv4Addr>, u8)> {
    let cidr = Cidr::parse_or_host(text).ok()?;
    let IpAddr::V4(first) = cidr.network().address() else { return None };
    let host_bits = Ipv4Addr::from_bits(u32::MAX.checked_shr(cidr.length().into()).unwrap_or(0));
    Some((first..=first | host_bits, cidr.length()))
}
