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
    // The length of an IPv4-mapped range counts the 96 bits before the IPv4 address.
    let is_mapped = address.is_ipv4() && text.contains(':');
    let length = if is_mapped { length.checked_sub(96)? } else { length };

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

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn the_advice_for_a_mapped_range_has_an_ipv4_length() {
        let value = Value::from("::ffff:10.0.0.0/104");
        let warning = cidr(&Place { path: "cidr".into(), value: &value }).unwrap();
        assert!(warning.ends_with(r#"use "10.0.0.0/8""#), "{warning}");
    }
}
