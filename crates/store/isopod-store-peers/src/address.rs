//! Where a member is reached: `http://HOST:PORT` or `https://HOST:PORT`.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

/// A member's address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    /// `HOST:PORT`.
    pub(crate) authority: String,
    pub(crate) port: u16,
    /// Whether the scheme is `https`.
    pub(crate) secure: bool,
}

/// A text that is no member's address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a peer URL: expected http://HOST:PORT or https://HOST:PORT")]
pub struct NotAnAddress(String);

impl Address {
    /// Reads a peer URL.
    pub fn parse(url: &str) -> Result<Self, NotAnAddress> {
        let parsed = url.split_once("://").and_then(|(scheme, authority)| {
            let secure = match scheme {
                "http" => false,
                "https" => true,
                _ => return None,
            };
            let (host, port) = authority.rsplit_once(':')?;
            let port = port.parse().ok()?;
            (!host.is_empty()).then(|| Self { authority: authority.to_owned(), port, secure })
        });
        parsed.ok_or_else(|| NotAnAddress(url.to_owned()))
    }

    /// The host, without the brackets of an IPv6 address.
    pub(crate) fn host(&self) -> &str {
        let host = self.authority.rsplit_once(':').map_or("", |(host, _)| host);
        host.trim_start_matches('[').trim_end_matches(']')
    }

    /// Returns the same port at another IP address.
    pub(crate) fn at(&self, ip: IpAddr) -> Self {
        Self { authority: SocketAddr::new(ip, self.port).to_string(), ..*self }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.secure { "https" } else { "http" };
        write!(f, "{scheme}://{}", self.authority)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms() {
        let address = Address::parse("https://[::1]:2380").expect("an address");
        assert_eq!((address.host(), address.secure), ("::1", true));
        assert_eq!(address.to_string(), "https://[::1]:2380");
        for wrong in ["", "a:2380", "http://a", "unix://a:1", "http://:1", "http://a:x"] {
            assert!(Address::parse(wrong).is_err(), "{wrong}");
        }
    }
}
