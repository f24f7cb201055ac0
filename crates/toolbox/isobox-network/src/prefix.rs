//! Addresses with the number of their bits that count: `192.0.2.0/24`.

use std::net::{IpAddr, Ipv4Addr};

use isobox_applet::{Error, Result};

use crate::rtnetlink::{INET6, family, mask_bits, octets};

/// An address and its prefix length, in the dialect of `ip`.
///
/// Unlike `isopod_base::Cidr`, it accepts `default` (no address at all), a shortened address such as
/// `10/8`, and a netmask in place of the length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Prefix {
    pub(crate) address: Option<IpAddr>,
    pub(crate) bits: Option<u8>,
}

impl Prefix {
    pub(crate) fn parse(text: &str, wanted: u8) -> Result<Self> {
        let bad = |kind: &str| {
            Error::message(format!("an inet {kind} is expected rather than \"{text}\""))
        };
        if matches!(text, "default" | "any" | "all") {
            return Ok(Self { address: None, bits: Some(0) });
        }
        let (address, bits) = text.split_once('/').map_or((text, None), |(a, b)| (a, Some(b)));
        let address = address.parse().ok().or_else(|| shortened(address));
        let address: IpAddr = address.ok_or_else(|| bad("address"))?;
        if matches!(wanted, 2 | 10) && family(address) != wanted {
            return Err(bad(if wanted == INET6 { "6 prefix" } else { "prefix" }));
        }
        let most = if address.is_ipv6() { 128 } else { 32 };
        let bits = match bits {
            None => None,
            Some(bits) => {
                let mask = bits.parse::<Ipv4Addr>().ok().and_then(mask_bits);
                let bits = bits.parse().ok().or(mask).filter(|bits| *bits <= most);
                Some(bits.ok_or_else(|| bad("prefix"))?)
            }
        };
        Ok(Self { address: Some(address), bits })
    }

    /// The prefix length: all bits, unless one was given.
    pub(crate) fn length(self) -> u8 {
        self.bits.unwrap_or(if self.address.is_some_and(|a| a.is_ipv6()) { 128 } else { 32 })
    }

    /// Whether the leading bits of an address are those of this prefix.
    pub(crate) fn contains(self, address: IpAddr) -> bool {
        let Some(own) = self.address else { return true };
        let own = octets(own);
        let other = octets(address);
        let bits = usize::from(self.length());
        own.len() == other.len()
            && (0..bits).all(|bit| (own[bit / 8] ^ other[bit / 8]) >> (7 - bit % 8) & 1 == 0)
    }
}

/// `10.1` is 10.1.0.0, as networks are written.
fn shortened(text: &str) -> Option<IpAddr> {
    let mut octets = [0; 4];
    let parts: Vec<&str> = text.split('.').collect();
    if parts.len() > 4 {
        return None;
    }
    for (octet, part) in octets.iter_mut().zip(parts) {
        *octet = part.parse().ok()?;
    }
    Some(octets.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes() {
        for (text, address, length) in [
            ("10/8", "10.0.0.0", 8),
            ("192.0.2.1", "192.0.2.1", 32),
            ("192.0.2.0/255.255.255.0", "192.0.2.0", 24),
            ("2001:db8::/32", "2001:db8::", 32),
        ] {
            let prefix = Prefix::parse(text, 0).unwrap();
            assert_eq!((prefix.address, prefix.length()), (address.parse().ok(), length));
        }
        for bad in ["", "x", "10/33", "1.2.3.4.5", "10.0.0.0/255.0.255.0"] {
            assert!(Prefix::parse(bad, 0).is_err(), "{bad}");
        }
        assert!(Prefix::parse("10/8", 0).unwrap().contains([10, 9, 8, 7].into()));
        assert!(!Prefix::parse("10/8", 0).unwrap().contains([11, 0, 0, 0].into()));
        assert!(Prefix::parse("::1", 2).is_err());
    }
}
