//! Addresses of files: `http://user:password@host:port/path`.

use isobox_applet::{Error, Result};

use crate::connection::{self, split_port};
use crate::wire::percent_decoded;

/// The protocol used with a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scheme {
    Http,
    Https,
    Ftp,
    Ftps,
}

impl Scheme {
    const ALL: [(&'static str, Self, u16); 4] = [
        ("http", Self::Http, 80),
        ("https", Self::Https, 443),
        ("ftp", Self::Ftp, 21),
        ("ftps", Self::Ftps, 990),
    ];

    pub(super) fn name(self) -> &'static str {
        Self::ALL.iter().find(|(_, scheme, _)| *scheme == self).map_or("", |(name, ..)| name)
    }

    pub(super) fn is_secure(self) -> bool {
        matches!(self, Self::Https | Self::Ftps)
    }

    pub(super) fn is_ftp(self) -> bool {
        matches!(self, Self::Ftp | Self::Ftps)
    }
}

/// An address, taken apart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Url {
    pub(super) scheme: Scheme,
    /// `name:password`
    pub(super) user: Option<Vec<u8>>,
    /// Host and port as they were written, for messages and the `Host` header.
    pub(super) authority: String,
    pub(super) host: String,
    pub(super) port: u16,
    /// Without the slash in front; with what follows a question mark.
    pub(super) path: String,
}

impl Url {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
        let (_, scheme, standard_port) = Scheme::ALL
            .into_iter()
            .find(|(name, ..)| *name == scheme)
            .ok_or_else(|| Error::message(format!("not an http or ftp url: {text}")))?;
        // `http://host?a=b` has no slash, and a fragment is not for the server.
        let rest = rest.split('#').next().unwrap_or_default();
        let end = rest.find(['/', '?']).unwrap_or(rest.len());
        let (authority, path) = rest.split_at(end);
        let (user, authority) = match authority.rsplit_once('@') {
            Some((user, authority)) => {
                let plain = percent_decoded(user.as_bytes());
                (Some(plain.unwrap_or_else(|| user.as_bytes().to_vec())), authority)
            }
            None => (None, authority),
        };
        let (host, port) = split_port(authority);
        let bad = || Error::message(format!("bad url: {text}"));
        let port = match port {
            None | Some("") => standard_port,
            Some(port) => connection::port(port, "tcp").map_err(|_| bad())?,
        };
        if host.is_empty() {
            return Err(bad());
        }
        Ok(Self {
            scheme,
            user,
            authority: authority.to_owned(),
            host: host.to_owned(),
            port,
            path: escaped(path.strip_prefix('/').unwrap_or(path)),
        })
    }

    /// Resolves a redirect against this URL.
    pub(super) fn join(&self, location: &str) -> Result<Self> {
        if location.contains("://") {
            return Self::parse(location);
        }
        if let Some(rest) = location.strip_prefix("//") {
            return Self::parse(&format!("{}://{rest}", self.scheme.name()));
        }
        let path = match location.strip_prefix('/') {
            Some(path) => path.to_owned(),
            None => {
                let own = self.path.split('?').next().unwrap_or_default();
                let folder = own.rfind('/').map_or("", |slash| &own[..=slash]);
                format!("{folder}{location}")
            }
        };
        let path = escaped(path.split('#').next().unwrap_or_default());
        Ok(Self { path, ..self.clone() })
    }

    /// The name under which the file is saved.
    pub(super) fn file_name(&self) -> &str {
        let name = self.path.rsplit('/').next().unwrap_or_default();
        if name.is_empty() { "index.html" } else { name }
    }

    /// Whether two addresses are of the same server.
    pub(super) fn same_server(&self, other: &Self) -> bool {
        (self.scheme, &self.host, self.port) == (other.scheme, &other.host, other.port)
    }
}

/// Percent-encodes the characters that a request line cannot hold.
fn escaped(path: &str) -> String {
    let mut text = String::new();
    for byte in path.bytes() {
        match byte {
            0x21..=0x7e => text.push(char::from(byte)),
            _ => text.push_str(&format!("%{byte:02X}")),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_taken_apart() {
        for (text, host, port, path, name) in [
            ("http://a.example/b/c?d=e#f", "a.example", 80, "b/c?d=e", "c?d=e"),
            ("a.example", "a.example", 80, "", "index.html"),
            ("https://[::1]:8443/", "::1", 8443, "", "index.html"),
            ("http://a.example?x=1", "a.example", 80, "?x=1", "?x=1"),
            ("ftp://u:p%20w@h/a b", "h", 21, "a%20b", "a%20b"),
        ] {
            let url = Url::parse(text).unwrap();
            assert_eq!((url.host.as_str(), url.port, url.path.as_str()), (host, port, path));
            assert_eq!(url.file_name(), name);
        }
        assert_eq!(Url::parse("http://u:p%20w@h/").unwrap().user.unwrap(), b"u:p w");
        for bad in ["gopher://a/", "http:///x", "http://a:99999/"] {
            assert!(Url::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn redirections_start_from_where_they_are() {
        let from = Url::parse("http://a.example/b/c?d").unwrap();
        for (location, expected) in [
            ("/x", "http://a.example/x"),
            ("x", "http://a.example/b/x"),
            ("//b.example/x", "http://b.example/x"),
            ("https://a.example/x", "https://a.example/x"),
        ] {
            assert_eq!(from.join(location).unwrap(), Url::parse(expected).unwrap(), "{location}");
        }
    }
}
