//! Warnings about addresses and ranges that programs could read in different ways.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::Place;
use crate::validation::parse_address;

/// Returns the address in its standard form, and whether the text has leading zeros or maps IPv4.
fn standard(text: &str) -> Option<(IpAddr, bool)> {
    let address = parse_address(text)?.to_canonical();
    Some((address, address.is_ipv4() && address.to_string() != text))
}

pub(super) fn ip(Place { path, value }: &Place<'_>) -> Option<String> {
    let text = value.as_str()?;
    let (address, is_odd) = standard(text)?;
    if is_odd {
        return Some(format!(
            "{path}: non-standard IP address {value} is invalid: use \"{address}\""
        ));
    }
    (address.to_string() != text).then(|| {
        format!(
            "{path}: IPv6 address {value} should be in RFC 5952 canonical format (\"{address}\")"
        )
    })
}

pub(super) fn cidr(Place { path, value }: &Place<'_>) -> Option<String> {
    let (text, length) = value.as_str()?.split_once('/')?;
    let length: u32 = length.parse().ok()?;
    let (address, is_odd) = standard(text)?;
    let (network, bits) = match address {
        IpAddr::V4(address) => {
            let host = u32::MAX.checked_shr(length).unwrap_or(0);
            (IpAddr::from(Ipv4Addr::from_bits(address.to_bits() & !host)), 32)
        }
        IpAddr::V6(address) => {
            let host = u128::MAX.checked_shr(length).unwrap_or(0);
            (IpAddr::from(Ipv6Addr::from_bits(address.to_bits() & !host)), 128)
        }
    };

    let advice = if network != address {
        format!(
            "CIDR value {value} is ambiguous in this context (should be \"{network}/{length}\" or \"{address}/{bits}\"?)"
        )
    } else if is_odd {
        format!("non-standard CIDR value {value} is invalid: use \"{network}/{length}\"")
    } else if address.to_string() != text {
        format!(
            "IPv6 CIDR value {value} should be in RFC 5952 canonical format (\"{network}/{length}\")"
        )
    } else {
        return None;
    };
    Some(format!("{path}: {advice}"))
}
