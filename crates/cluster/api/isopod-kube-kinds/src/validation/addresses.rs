//! IP addresses and ranges, and the kinds that only hold them.

use std::net::IpAddr;

use isopod_kube_schema::Object;
use serde_json::Value;

use super::cursor::Cursor;
use crate::NameCheck;

/// Parses an address. Like Kubernetes' `ParseIPSloppy`, it accepts leading zeros, which stored
/// objects may have.
pub(crate) fn parse(text: &str) -> Option<IpAddr> {
    text.parse().ok().or_else(|| {
        let mut trimmed = String::new();
        for mut part in text.split_inclusive(['.', ':']) {
            while matches!(part.as_bytes(), [b'0', next, ..] if next.is_ascii_hexdigit()) {
                part = &part[1..];
            }
            trimmed.push_str(part);
        }
        trimmed.parse().ok()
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

/// Returns whether Kubernetes can parse a text as a CIDR value. Most fields have stricter rules.
pub fn is_cidr(text: &str) -> bool {
    parse_range(text).is_some()
}

/// Whether `inner` is a smaller range inside `outer`, or `None` if either is malformed.
pub(super) fn is_strict_subset(inner: &str, outer: &str) -> Option<bool> {
    let ((inner, inner_length), (outer, length)) = (parse_range(inner)?, parse_range(outer)?);
    Some(inner_length > length && (inner ^ outer).leading_zeros() >= length)
}

/// Checks an address. Programs disagree on leading zeros and on mapped addresses (CVE-2021-29923).
pub(super) fn ip(text: &str) -> Vec<String> {
    let message = match (parse(text), text.parse::<IpAddr>()) {
        (None, _) => "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)",
        (_, Err(_)) => "must not have leading 0s",
        (_, Ok(address)) if is_mapped(address) => "must not be an IPv4-mapped IPv6 address",
        _ => return Vec::new(),
    };
    vec![message.to_owned()]
}

/// Checks a range, which must be written with its first address.
pub(super) fn cidr(text: &str) -> Vec<String> {
    let (Some((bits, length)), Some((address, digits))) = (parse_range(text), text.split_once('/'))
    else {
        return vec!["must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)".to_owned()];
    };
    let has_host_bits = bits.trailing_zeros() < u128::BITS - length;
    // Unlike `parse_range`, Rust's parser refuses an address with leading zeros.
    let strict = address.parse::<IpAddr>().ok();
    let message = if strict.is_none() || digits != length.to_string() {
        "must not have leading 0s in IP or prefix length"
    } else if strict.is_some_and(is_mapped) {
        "must not have an IPv4-mapped IPv6 address"
    } else if has_host_bits {
        "must not have bits set beyond the prefix length"
    } else {
        return Vec::new();
    };
    vec![message.to_owned()]
}

fn is_mapped(address: IpAddr) -> bool {
    address.to_canonical() != address
}

/// Checks an address in a field that also demands the form of RFC 5952.
pub(super) fn canonical_ip(text: &str) -> Vec<String> {
    canonical(text, ip)
}

/// Runs `check` on an address or a range, and then demands the form of RFC 5952.
fn canonical(text: &str, check: NameCheck) -> Vec<String> {
    let messages = check(text);
    let (address, suffix) = text.split_at(text.find('/').unwrap_or(text.len()));
    match parse(address).map(|address| format!("{address}{suffix}")) {
        Some(expected) if messages.is_empty() && expected != text => {
            vec![format!("must be in canonical form ({expected:?})")]
        }
        _ => messages,
    }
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
    let length = if address.is_ipv4() && length >= 96 { length - 96 } else { length };
    let canonical = format!("{address}/{length}");
    if canonical == text {
        Vec::new()
    } else {
        vec![format!("must be in canonical form ({canonical:?})")]
    }
}

/// Checks that other hosts can send traffic to an address. [`ip`] checks its form.
pub(super) fn routable_ip(text: &str) -> Vec<String> {
    let Some(address) = parse(text).map(|address| address.to_canonical()) else {
        return vec!["must be a valid IP address".to_owned()];
    };
    let (is_link_local, is_local_multicast) = match address {
        IpAddr::V4(address) => (address.is_link_local(), address.octets()[..3] == [224, 0, 0]),
        IpAddr::V6(address) => {
            // The mask skips the four flag bits between the prefix `ff` and the scope 2.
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
    old.inspect(|old| spec.frozen(&old["spec"], &["parentRef"]));
}

pub(super) fn service_cidr(spec: &Cursor<'_>, old: Option<&Value>) {
    let ranges = spec.get("cidrs");
    // An update may add a range for dual stack, but neither change nor remove a range.
    let old_ranges = old.map(|old| old["spec"]["cidrs"].items()).unwrap_or_default();
    if ranges.items().count() < old_ranges.len() {
        return ranges.invalid("field is immutable");
    }

    ranges.need("at least one CIDR required");
    if ranges.items().count() > 2 {
        ranges.invalid("may only hold up to 2 values");
    }
    for (index, range) in ranges.items().enumerate() {
        range.check(|text| canonical(text, cidr));
        if old_ranges.get(index).is_some_and(|old| old != range.value) {
            range.invalid("field is immutable");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use serde_json::json;

    use super::*;

    #[test]
    fn a_service_cidr_may_gain_a_range_but_not_lose_one() {
        let single = json!({"spec": {"cidrs": ["10.0.0.0/24"]}});
        let dual = json!({"spec": {"cidrs": ["10.0.0.0/24", "fd00::/112"]}});
        for (old, new, faults) in [(&single, &dual, 0), (&dual, &dual, 0), (&dual, &single, 1)] {
            let errors = RefCell::new(Vec::new());
            service_cidr(&Cursor::new(new, &errors).get("spec"), Some(old));
            assert_eq!(errors.into_inner().len(), faults, "{old} to {new}");
        }
    }

    #[test]
    fn ambiguous_forms_are_refused() {
        let cases: [(NameCheck, &str, &str); 10] = [
            (ip, "2001:DB8::01", ""),
            (ip, "10.0.00.1", "must not have leading 0s"),
            (ip, "::00001", "must not have leading 0s"),
            (ip, "::ffff:10.0.0.1", "must not be an IPv4-mapped IPv6 address"),
            (canonical_ip, "A::1", "must be in canonical form (\"a::1\")"),
            (cidr, "0.0.0.0/0", ""),
            (cidr, "::1/128", ""),
            (cidr, "10.0.0.0/08", "must not have leading 0s in IP or prefix length"),
            (cidr, "::ffff:10.0.0.0/104", "must not have an IPv4-mapped IPv6 address"),
            (cidr, "10.0.0.1/31", "must not have bits set beyond the prefix length"),
        ];
        for (check, text, expected) in cases {
            assert_eq!(check(text).concat(), expected, "{text}");
        }
    }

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
