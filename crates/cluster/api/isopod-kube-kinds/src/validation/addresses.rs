//! IP addresses and ranges, and the kinds that only hold them.

use std::net::IpAddr;

use serde_json::Value;

use super::cursor::Cursor;

/// Parses an address. Kubernetes accepts leading zeros in the parts of an IPv4 address.
pub(crate) fn parse(text: &str) -> Option<IpAddr> {
    text.parse().ok().or_else(|| {
        let part = |part: &str| part.parse().ok().filter(|_| !part.starts_with('+'));
        let parts: Vec<u8> = text.split('.').map(part).collect::<Option<_>>()?;
        <[u8; 4]>::try_from(parts).ok().map(IpAddr::from)
    })
}

/// Parses a range into its address, aligned to the left of 128 bits, and its prefix length. Like
/// Kubernetes' `ParseCIDRSloppy`, and unlike `isopod_base::Cidr`, it accepts `010.0.0.0/8`.
fn parse_range(text: &str) -> Option<(u128, u32)> {
    // Rust would also read `+8` as a number.
    let (address, length) = text.split_once('/').filter(|(_, length)| !length.starts_with('+'))?;
    match (parse(address)?, length.parse().ok()?) {
        (IpAddr::V4(address), length @ ..=32) => {
            Some((u128::from(address.to_bits()) << 96, length))
        }
        (IpAddr::V6(address), length @ ..=128) => Some((address.to_bits(), length)),
        _ => None,
    }
}

/// Returns whether Kubernetes accepts a text as a CIDR value.
pub fn is_cidr(text: &str) -> bool {
    parse_range(text).is_some()
}

/// Whether `inner` is a smaller range inside `outer`, or `None` if either is malformed.
pub(super) fn is_strict_subset(inner: &str, outer: &str) -> Option<bool> {
    let ((inner, inner_length), (outer, length)) = (parse_range(inner)?, parse_range(outer)?);
    Some(inner_length > length && (inner ^ outer).leading_zeros() >= length)
}

pub(super) fn ip(text: &str) -> Vec<String> {
    let message = "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)";
    parse(text).is_none().then(|| message.to_owned()).into_iter().collect()
}

pub(super) fn cidr(text: &str) -> Vec<String> {
    let message = "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)";
    parse_range(text).is_none().then(|| message.to_owned()).into_iter().collect()
}

/// Checks an interface's address with its prefix length, which must be in canonical form.
pub(super) fn interface_address(text: &str) -> Vec<String> {
    let address = text.split_once('/').and_then(|(address, _)| parse(address));
    let (Some(address), Some((_, length))) = (address, parse_range(text)) else {
        let rule = "must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)";
        return vec![rule.to_owned()];
    };
    let address = address.to_canonical();
    // The length of an IPv4-mapped address counts the 96 bits before it.
    let length = length.checked_sub(96).filter(|_| address.is_ipv4()).unwrap_or(length);
    let canonical = format!("{address}/{length}");
    Vec::from_iter(
        (canonical != text).then(|| format!("must be in canonical form ({canonical:?})")),
    )
}

/// Checks an address to which other hosts send traffic.
pub(super) fn routable_ip(text: &str) -> Vec<String> {
    let Some(address) = parse(text).map(|address| address.to_canonical()) else { return ip(text) };
    let (is_link_local, is_local_multicast) = match address {
        IpAddr::V4(address) => (address.is_link_local(), address.octets()[..3] == [224, 0, 0]),
        IpAddr::V6(address) => {
            (address.is_unicast_link_local(), address.segments()[0] & 0xff0f == 0xff02)
        }
    };
    let faults = [
        (address.is_unspecified(), format!("unspecified ({text})")),
        (address.is_loopback(), "in the loopback range (127.0.0.0/8, ::1/128)".to_owned()),
        (is_link_local, "in the link-local range (169.254.0.0/16, fe80::/10)".to_owned()),
        (
            is_local_multicast,
            "in the link-local multicast range (224.0.0.0/24, ff02::/10)".to_owned(),
        ),
    ];
    faults
        .iter()
        .filter(|(applies, _)| *applies)
        .map(|(_, fault)| format!("may not be {fault}"))
        .collect()
}

pub(super) fn ip_address(spec: &Cursor<'_>, old: Option<&Value>) {
    spec.get("parentRef").required().inspect(|parent| parent.require_all(&["resource", "name"]));
    old.inspect(|old| spec.immutable(&old["spec"], &["parentRef"]));
}

pub(super) fn service_cidr(spec: &Cursor<'_>, old: Option<&Value>) {
    let ranges = spec.get("cidrs");
    ranges.need("at least one CIDR required");
    if ranges.items().count() > 2 {
        ranges.invalid("may only hold up to 2 values");
    }
    for (index, range) in ranges.items().enumerate() {
        range.check(cidr);
        if old.and_then(|old| old["spec"]["cidrs"].get(index)).is_some_and(|old| old != range.value)
        {
            range.invalid("field is immutable");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::is_cidr;

    #[test]
    fn ranges_are_read_as_in_kubernetes() {
        for text in ["10.0.0.0/8", "010.0.0.1/08", "2001:db8::/64"] {
            assert!(is_cidr(text), "{text}");
        }
        for text in ["10.0.0.0", "10.0.0.0/+8", "10.0.0.0/33", "10.0.0.0/"] {
            assert!(!is_cidr(text), "{text}");
        }
    }
}
