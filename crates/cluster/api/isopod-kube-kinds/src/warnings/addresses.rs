//! Warnings about addresses and ranges that programs could read in different ways.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::Place;
use crate::validation::parse_address;

/// Parses an address, and converts an IPv4-mapped one to IPv4.
///
/// A malformed address gets no warning, because refusing it is the task of validation.
fn standard(text: &str) -> Option<IpAddr> {
    Some(parse_address(text)?.to_canonical())
}

/// Returns whether `text` spells an IPv4 `address` with leading zeros, or as IPv4-mapped IPv6.
fn is_non_standard_ipv4(address: IpAddr, text: &str) -> bool {
    address.is_ipv4() && address.to_string() != text
}

pub(super) fn ip(Place { path, value }: &Place<'_>) -> Option<String> {
    let text = value.as_str()?;
    let address = standard(text)?;
    if is_non_standard_ipv4(address, text) {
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
    let address = standard(text)?;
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
    } else if is_non_standard_ipv4(address, text) {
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
