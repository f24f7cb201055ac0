//! OpenSSH's patterns, ssh_config(5): `*` and `?`, lists with `!`, and networks.

use std::net::IpAddr;

use isopod_base::Cidr;
pub(crate) use isopod_base::wildcard::simple as matches;

use crate::error::SettingError;

/// Tests whether an element of a comma-separated list matches, and no negated one does.
pub(crate) fn list_matches(list: &str, test: impl Fn(&str) -> bool) -> bool {
    let mut is_listed = false;
    for pattern in list.split(',') {
        match pattern.strip_prefix('!') {
            // A negation vetoes the whole list, wherever it stands. By itself it matches nothing.
            Some(negated) if test(negated) => return false,
            Some(_) => {}
            None => is_listed |= test(pattern),
        }
    }
    is_listed
}

/// Matches an address against a list of patterns and networks. Names are not looked up.
pub(crate) fn address_matches(list: &str, address: IpAddr) -> bool {
    list_matches(list, |pattern| match Cidr::parse_or_host(pattern) {
        Ok(network) => network.contains(address),
        Err(_) => matches(pattern, &address.to_string()),
    })
}

/// Refuses a list with a malformed network, which would match nothing even where it is to deny.
pub(crate) fn check_addresses(list: &str) -> Result<(), SettingError> {
    let mut patterns = list.split(',').map(|pattern| pattern.trim_start_matches('!'));
    match patterns.find(|pattern| pattern.contains('/') && pattern.parse::<Cidr>().is_err()) {
        Some(pattern) => Err(SettingError::Network(pattern.into())),
        None => Ok(()),
    }
}
