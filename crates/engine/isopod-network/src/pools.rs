//! Choosing a subnet for a network that asks for none.

use crate::error::{Error, Result};
use crate::links::Links;
use crate::nft::Subnet;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

/// A range to cut subnets of one size from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pool {
    /// The range.
    pub base: Subnet,
    /// The prefix of the subnets cut from it.
    pub size: u8,
}

/// The host's name servers, and those behind systemd-resolved's stub.
const RESOLVER_FILES: [&str; 2] = ["/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"];

/// The maximum number of a pool's subnets that are tried: a wide IPv6 pool has more than there is
/// time for.
const ATTEMPTS: u128 = 1 << 16;

/// Docker's ranges, of which only the first seven subnets have Docker's size. Docker cuts them into
/// 31 networks, and every application needs one. These are 583.
#[must_use]
pub fn default_pools() -> Vec<Pool> {
    let v4 = |a: u8, b: u8, prefix: u8| {
        Subnet::new(IpAddr::from([a, b, 0, 0]), prefix).expect("at most 32")
    };
    let mut pools: Vec<_> = (17..=23).map(|b| Pool { base: v4(172, b, 16), size: 16 }).collect();
    pools.push(Pool { base: v4(172, 24, 13), size: 22 });
    pools.push(Pool { base: v4(192, 168, 16), size: 22 });
    pools
}

/// The range of unique local addresses (RFC 4193) that belongs to `seed`: its 40 bits take the
/// place of random ones, so that an engine has the same range always.
#[must_use]
pub fn local_pool(seed: [u8; 5]) -> Pool {
    let mut octets = [0; 16];
    octets[0] = 0xfd;
    octets[1..6].copy_from_slice(&seed);
    let base = Subnet::new(Ipv6Addr::from(octets).into(), 48).expect("at most 128");
    Pool { base, size: 64 }
}

/// The first subnet of the pools that overlaps nothing in `taken`.
pub fn choose(pools: &[Pool], v6: bool, taken: &[Subnet]) -> Result<Subnet> {
    for pool in pools.iter().filter(|pool| pool.base.is_v6() == v6) {
        let mut index = 0;
        while index < ATTEMPTS
            && let Some(candidate) = pool.base.part(pool.size, index)
        {
            if !taken.iter().any(|other| other.overlaps(&candidate)) {
                return Ok(candidate);
            }
            index += 1;
        }
    }
    Err(Error::Exhausted(
        "all predefined address pools have been fully subnetted: specify --subnet, or extend default-address-pools".into(),
    ))
}

/// Chooses a subnet that overlaps neither `taken` nor the host's networks and name servers, and
/// if possible none of its routes.
pub fn choose_on_host(pools: &[Pool], v6: bool, taken: &[Subnet]) -> Result<Subnet> {
    let links = Links::open()?;
    let mut taken = taken.to_vec();
    taken.extend(links.addresses()?.into_iter().map(|(_, subnet)| subnet.network()));
    let servers = RESOLVER_FILES.into_iter().flat_map(name_servers);
    taken.extend(servers.filter_map(|ip| Subnet::new(ip, if ip.is_ipv6() { 128 } else { 32 })));
    let routes: Vec<_> = links.routes()?.into_iter().map(|(_, subnet)| subnet).collect();
    choose_among_routes(pools, v6, &taken, &routes)
}

/// A VPN routes whole ranges, such as 0.0.0.0/1 or 172.16.0.0/12, and uses little of them. When
/// routes cover every pool, the broadest are ignored first. Narrow ones are always respected.
fn choose_among_routes(
    pools: &[Pool],
    v6: bool,
    taken: &[Subnet],
    routes: &[Subnet],
) -> Result<Subnet> {
    let narrow = if v6 { 49 } else { 17 };
    let avoiding = |shortest: u8| {
        let routes = routes.iter().filter(|route| route.prefix() >= shortest);
        choose(pools, v6, &Vec::from_iter(taken.iter().chain(routes).copied()))
    };
    let prefixes: BTreeSet<u8> = routes.iter().map(Subnet::prefix).collect();
    let found = prefixes.range(..narrow).find_map(|&shortest| avoiding(shortest).ok());
    found.map_or_else(|| avoiding(narrow), Ok)
}

/// Reads the name servers of a resolv.conf file.
pub(crate) fn name_servers(file: &str) -> Vec<IpAddr> {
    let server = |line: &str| {
        let mut words = line.split_ascii_whitespace();
        words.next().filter(|keyword| *keyword == "nameserver")?;
        Some(isopod_dns::name_server(words.next()?)?.ip())
    };
    std::fs::read_to_string(file).unwrap_or_default().lines().filter_map(server).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nets(texts: &[&str]) -> Vec<Subnet> {
        texts.iter().map(|text| text.parse().expect(text)).collect()
    }

    #[test]
    fn the_first_that_overlaps_nothing() {
        let pools = default_pools();
        let chosen = |taken: &[&str]| choose(&pools, false, &nets(taken)).map(|s| s.to_string());
        assert_eq!(chosen(&[]).expect("free"), "172.17.0.0/16");
        assert_eq!(chosen(&["172.17.4.0/24"]).expect("free"), "172.18.0.0/16");
        assert_eq!(chosen(&["172.16.0.0/12"]).expect("free"), "192.168.0.0/22");
        assert_eq!(chosen(&["172.16.0.0/12", "192.168.1.7/32"]).expect("free"), "192.168.4.0/22");
        assert!(chosen(&["0.0.0.0/0"]).is_err());
    }

    #[test]
    fn five_hundred_networks_fit() {
        let mut taken = nets(&["192.168.1.0/24"]);
        for _ in 0..500 {
            taken.push(choose(&default_pools(), false, &taken).expect("free"));
        }
        assert_eq!(taken[7..10], nets(&["172.23.0.0/16", "172.24.0.0/22", "172.24.4.0/22"]));
    }

    #[test]
    fn broad_routes_give_way_first() {
        for (taken, routes, expected) in [
            ("", "0.0.0.0/1 128.0.0.0/1", Some("172.17.0.0/16")),
            ("", "128.0.0.0/1 172.17.0.0/16", Some("172.18.0.0/16")),
            ("", "128.0.0.0/1 172.16.0.0/12", Some("192.168.0.0/22")),
            ("", "172.16.0.0/12 192.168.0.0/16 172.17.3.0/24", Some("172.18.0.0/16")),
            ("172.17.0.2/32", "128.0.0.0/1", Some("172.18.0.0/16")),
            ("172.16.0.0/12 192.168.0.0/16", "128.0.0.0/1", None),
        ] {
            let list = |text: &str| nets(&Vec::from_iter(text.split_whitespace()));
            let chosen = choose_among_routes(&default_pools(), false, &list(taken), &list(routes));
            assert_eq!(chosen.ok().map(|s| s.to_string()).as_deref(), expected, "{routes}");
        }
    }

    #[test]
    fn local_ranges() {
        let pool = local_pool([1, 2, 3, 4, 5]);
        let taken = nets(&["fd01:203:405::/64"]);
        let chosen = choose(&[pool], true, &taken).expect("free");
        assert_eq!(chosen.to_string(), "fd01:203:405:1::/64");
    }
}
