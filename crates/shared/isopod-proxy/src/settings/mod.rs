//! Reads the settings of routes from text: isopod's own options, and Traefik's middlewares.
//!
//! The engine has them in labels, and the cluster in annotations. A caller that gets an error must
//! refuse the route, since the setting may have been a guard.

mod options;
mod service;
mod traefik;

use std::net::IpAddr;

use isopod_netfilter::Subnet;

pub use options::RouteOptions;
pub use service::{KeyError, RouteSpec, domain, path_key, service_routes};
pub use traefik::{Definition, MiddlewareError, Resolved, resolve_middlewares};

/// A setting that cannot be honoured.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    /// The name is unknown.
    #[error("it is not supported")]
    Unsupported,
    /// A required setting is absent.
    #[error("it is missing")]
    Missing,
    /// The value is malformed.
    #[error("{value:?} is not {expected}")]
    Invalid {
        /// The start of the value.
        value: String,
        /// A description of valid values.
        expected: String,
    },
    /// A user's password is in an unknown format.
    #[error(
        "user {user:?} has no bcrypt, MD5 or SHA-1 hash; use `htpasswd -nB`, and in a compose file \
         write each $ as $$"
    )]
    PasswordHash {
        /// The user's name.
        user: String,
    },
    /// The setting does not fit the others.
    #[error("{0}")]
    Conflict(String),
}

impl SettingError {
    /// Returns the error for a malformed value.
    pub fn invalid(value: &str, expected: impl Into<String>) -> Self {
        Self::Invalid { value: value.chars().take(80).collect(), expected: expected.into() }
    }

    pub(crate) fn conflict(reason: impl Into<String>) -> Self {
        Self::Conflict(reason.into())
    }
}

/// Reads a boolean as Go does.
pub fn switch(value: &str) -> Result<bool, SettingError> {
    match value.trim().to_ascii_lowercase().as_str() {
        "true" | "t" | "1" => Ok(true),
        "false" | "f" | "0" => Ok(false),
        _ => Err(SettingError::invalid(value, "true or false")),
    }
}

/// Returns the items of a comma-separated list.
pub fn items(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Reads a list of addresses and CIDR blocks, which must not be empty.
pub fn ranges(value: &str) -> Result<Vec<Subnet>, SettingError> {
    let invalid = |text: &str| SettingError::invalid(text, "an IP address or a CIDR block");
    let parse = |item: &str| {
        let single =
            |address: IpAddr| Subnet::new(address, if address.is_ipv6() { 128 } else { 32 });
        item.parse().ok().or_else(|| single(item.parse().ok()?)).ok_or_else(|| invalid(item))
    };
    let ranges: Vec<Subnet> = items(value).map(parse).collect::<Result<_, _>>()?;
    if ranges.is_empty() { Err(invalid(value)) } else { Ok(ranges) }
}

/// Reads a size such as `10m`. Zero means no limit.
pub fn body_limit(value: &str) -> Result<Option<crate::Middleware>, SettingError> {
    let bytes = isopod_base::units::parse_bytes(value.trim());
    let bytes = bytes.map_err(|_| SettingError::invalid(value, "a size such as 10m"))?;
    Ok((bytes > 0).then_some(crate::Middleware::BodyLimit(bytes)))
}

/// Reads a router's priority. Zero stands for the default.
pub fn priority(value: &str) -> Result<Option<i64>, SettingError> {
    let priority = value.trim().parse().map_err(|_| SettingError::invalid(value, "a number"))?;
    Ok(Some(priority).filter(|&priority| priority != 0))
}

/// Reads a TCP port.
pub fn port(value: &str) -> Result<u16, SettingError> {
    let port = value.trim().parse().ok().filter(|&port| port != 0);
    port.ok_or_else(|| SettingError::invalid(value, "a port from 1 to 65535"))
}

/// Reads the protocol of a backend.
pub fn protocol(value: &str) -> Result<crate::Protocol, SettingError> {
    match value.trim().to_ascii_lowercase().as_str() {
        "http" => Ok(crate::Protocol::Http),
        "h2c" | "grpc" => Ok(crate::Protocol::H2c),
        "https" => Ok(crate::Protocol::Https),
        "h2" | "grpcs" => Ok(crate::Protocol::H2),
        _ => Err(SettingError::invalid(value, "http, https, h2c, h2, grpc or grpcs")),
    }
}
