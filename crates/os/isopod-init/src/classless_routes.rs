//! DHCP's classless static routes: option 121, RFC 3442.

use std::net::Ipv4Addr;

/// A route from a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LeasedRoute {
    pub(crate) destination: Ipv4Addr,
    pub(crate) prefix_length: u8,
    /// `None` if the destination is on the link.
    pub(crate) gateway: Option<Ipv4Addr>,
}

impl LeasedRoute {
    pub(crate) fn default_via(gateway: Ipv4Addr) -> Self {
        Self { destination: Ipv4Addr::UNSPECIFIED, prefix_length: 0, gateway: Some(gateway) }
    }
}

/// Returns the option's routes, or `None` if it is malformed.
pub(crate) fn parse(mut option: &[u8]) -> Option<Vec<LeasedRoute>> {
    let mut routes = Vec::new();
    while let Some((&prefix_length, rest)) = option.split_first() {
        // Only the octets that the prefix reaches are sent.
        let (significant, rest) = rest.split_at_checked(prefix_length.div_ceil(8).into())?;
        let (gateway, rest) = rest.split_first_chunk::<4>()?;
        let host_bits = 32_u8.checked_sub(prefix_length)?;
        option = rest;

        let mut octets = [0; 4];
        octets[..significant.len()].copy_from_slice(significant);
        let mask = u32::MAX.checked_shl(host_bits.into()).unwrap_or(0);
        routes.push(LeasedRoute {
            destination: Ipv4Addr::from_bits(u32::from_be_bytes(octets) & mask),
            prefix_length,
            gateway: Some(Ipv4Addr::from(*gateway)).filter(|gateway| !gateway.is_unspecified()),
        });
    }
    Some(routes)
}

#[cfg(test)]
mod tests {
    fn routes(option: &[u8]) -> Option<Vec<String>> {
        let text = |route: &super::LeasedRoute| {
            format!("{}/{} {:?}", route.destination, route.prefix_length, route.gateway)
        };
        Some(super::parse(option)?.iter().map(text).collect())
    }

    #[test]
    fn destinations_are_as_long_as_their_prefixes() {
        let option = [0, 10, 0, 0, 1, 32, 10, 0, 0, 1, 0, 0, 0, 0, 9, 10, 255, 10, 0, 0, 2];
        let expected =
            ["0.0.0.0/0 Some(10.0.0.1)", "10.0.0.1/32 None", "10.128.0.0/9 Some(10.0.0.2)"];
        assert_eq!(routes(&option).unwrap(), expected);

        assert_eq!(routes(&option[..7]), None);
        assert_eq!(routes(&[33, 1, 2, 3, 4, 5, 10, 0, 0, 1]), None);
    }
}
