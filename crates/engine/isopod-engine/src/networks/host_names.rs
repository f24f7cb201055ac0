//! Validation of the names that are written to `/etc/hostname`, `/etc/hosts` and `/etc/resolv.conf`.

use crate::error::{Error, Result};
use crate::{ContainerConfig, HostConfig};
use std::slice::from_ref;

/// Refuses control characters: a line break would add an entry to one of those files.
pub(crate) fn check(config: &ContainerConfig, host: &HostConfig) -> Result<()> {
    let fields = [
        ("hostname", from_ref(&config.hostname)),
        ("domain name", from_ref(&config.domainname)),
        ("add-host entry", &host.extra_hosts),
        ("DNS search domain", &host.dns_search),
        ("DNS option", &host.dns_options),
        ("link", &host.links),
    ];
    for (field, values) in fields {
        if let Some(value) = values.iter().find(|value| value.contains(is_forbidden)) {
            return Err(Error::invalid(format_args!(
                "invalid {field} {value:?}: must not contain control characters"
            )));
        }
    }
    Ok(())
}

/// Tabs separate aliases on one line, as spaces do.
fn is_forbidden(character: char) -> bool {
    character.is_control() && character != '\t'
}
