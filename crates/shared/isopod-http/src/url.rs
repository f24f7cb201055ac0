//! Absolute `http` and `https` URLs that a request can be sent to.
//!
//! The `url` crate parses and resolves them. This type narrows the result to two schemes without
//! user information, and remembers a default port that was spelled out, because `certs.d` and
//! `insecure-registries` tell `host:443` from `host`.

use std::fmt;

use percent_encoding::percent_decode_str;
use url::Position;

/// Longest address accepted from a registry. Signed storage addresses run to a few kilobytes.
const MAX_URL_BYTES: usize = 16 << 10;

/// The protocol of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Scheme {
    /// Without TLS.
    Http,
    /// With TLS.
    Https,
}

impl Scheme {
    /// `http` or `https`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Https => "https",
        }
    }

    /// The port that the scheme implies.
    pub fn default_port(self) -> u16 {
        match self {
            Self::Http => 80,
            Self::Https => 443,
        }
    }
}

/// An address that a request can be sent to.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Url {
    scheme: Scheme,
    /// Without brackets, also for IPv6.
    host: String,
    port: Option<u16>,
    /// Begins with `/`; with the query.
    target: String,
}

/// Why a text is not an address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid URL {url:?}: {reason}")]
pub struct UrlError {
    /// The text.
    pub url: String,
    /// The reason for the refusal.
    pub reason: &'static str,
}

impl Url {
    /// Parses an absolute URL. User information is refused: see [`crate::Request::new`].
    pub fn parse(text: &str) -> Result<Self, UrlError> {
        match Self::parse_with_login(text)? {
            (url, None) => Ok(url),
            (_, Some(_)) => Err(invalid(text, "user information is not accepted")),
        }
    }

    /// Parses an absolute URL, and returns its decoded user name and password apart.
    pub fn parse_with_login(text: &str) -> Result<(Self, Option<(String, String)>), UrlError> {
        check_text(text)?;
        let scheme = match text.split_once("://") {
            Some((scheme, _)) if scheme.eq_ignore_ascii_case("https") => Scheme::Https,
            Some((scheme, _)) if scheme.eq_ignore_ascii_case("http") => Scheme::Http,
            _ => return Err(invalid(text, "expected it to begin with http:// or https://")),
        };
        check_host(text)?;

        let parsed = url::Url::parse(text).map_err(|_| invalid(text, "bad host or port"))?;
        let (host, _) = split_authority(parsed.host_str().unwrap_or_default())
            .ok_or_else(|| invalid(text, "bad host or port"))?;
        let port = split_authority(written_authority(text)).and_then(|(_, port)| port);
        let target = parsed[Position::BeforePath..Position::AfterQuery].to_owned();
        let login = match (parsed.username(), parsed.password()) {
            ("", None) => None,
            (user, password) => Some(
                decode(user)
                    .zip(decode(password.unwrap_or_default()))
                    .ok_or_else(|| invalid(text, "bad percent-encoding"))?,
            ),
        };
        Ok((Self { scheme, host, port: port.or(parsed.port()), target }, login))
    }

    /// An address from a scheme and a `host[:port]` as image references have it.
    pub fn from_authority(scheme: Scheme, authority: &str, target: &str) -> Result<Self, UrlError> {
        Self::parse(&format!("{}://{authority}{target}", scheme.as_str()))
    }

    /// The address that a reference found in an answer from `self` stands for.
    pub fn join(&self, reference: &str) -> Result<Self, UrlError> {
        check_text(reference)?;
        // The `url` crate skips leading spaces, so they must not hide a scheme or a host.
        let reference = reference.trim_start_matches(' ');
        if reference.starts_with("//") {
            return Self::parse(&format!("{}:{reference}", self.scheme.as_str()));
        }
        if has_scheme(reference) {
            return Self::parse(reference);
        }
        let joined = url::Url::parse(&self.to_string()).and_then(|base| base.join(reference));
        let joined = joined.map_err(|_| invalid(reference, "malformed reference"))?;
        Ok(self.with_target(joined[Position::BeforePath..Position::AfterQuery].to_owned()))
    }

    /// Returns the URL for messages: a query may hold a signature that grants access.
    pub fn without_query(&self) -> String {
        let mut text = self.to_string();
        text.truncate(text.find('?').unwrap_or(text.len()));
        text
    }

    /// The same address with `name=value` added to its query.
    #[must_use]
    pub fn with_query(&self, name: &str, value: &str) -> Self {
        let separator = if self.target.contains('?') { '&' } else { '?' };
        let target = format!("{}{separator}{}={}", self.target, encode(name), encode(value));
        Self { target, ..self.clone() }
    }

    /// The same server, another path and query.
    #[must_use]
    pub fn with_target(&self, target: String) -> Self {
        debug_assert!(target.starts_with('/'));
        Self { target, ..self.clone() }
    }

    /// `http` or `https`.
    pub fn scheme(&self) -> Scheme {
        self.scheme
    }

    /// The host without port and brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The port, explicit or implied.
    pub fn port(&self) -> u16 {
        self.port.unwrap_or(self.scheme.default_port())
    }

    /// Path and query.
    pub fn target(&self) -> &str {
        &self.target
    }

    /// `host[:port]` as it was written.
    pub fn authority(&self) -> String {
        let host = bracketed(&self.host);
        match self.port {
            Some(port) => format!("{host}:{port}"),
            None => host,
        }
    }

    /// Same scheme, host and port: credentials may follow a redirect only then.
    pub fn same_origin(&self, other: &Self) -> bool {
        self.scheme == other.scheme
            && self.host.eq_ignore_ascii_case(&other.host)
            && self.port() == other.port()
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", self.scheme.as_str(), self.authority(), self.target)
    }
}

/// Splits `host[:port]`, taking the brackets off an IPv6 address.
pub fn split_authority(authority: &str) -> Option<(String, Option<u16>)> {
    let (host, port) = match authority.strip_prefix('[') {
        Some(rest) => {
            let (host, after) = rest.split_once(']')?;
            host.parse::<std::net::Ipv6Addr>().ok()?;
            match after {
                "" => (host, None),
                _ => (host, Some(after.strip_prefix(':')?)),
            }
        }
        None => match authority.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (authority, None),
        },
    };
    let plain = |b: u8| b.is_ascii_alphanumeric() || b"-._~".contains(&b);
    if host.is_empty() || (!authority.starts_with('[') && !host.bytes().all(plain)) {
        return None;
    }
    let port = match port {
        None | Some("") => None,
        Some(port) if port.bytes().all(|b| b.is_ascii_digit()) => Some(port.parse().ok()?),
        Some(_) => return None,
    };
    Some((host.to_owned(), port))
}

/// A host in the form that stands before a port.
pub(crate) fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

/// Percent-encodes a query name or value.
pub fn encode(text: &str) -> String {
    isopod_base::percent::encode(text, b"")
}

fn decode(text: &str) -> Option<String> {
    percent_decode_str(text).decode_utf8().ok().map(Into::into)
}

/// Refuses what the `url` crate would silently strip or reinterpret.
fn check_text(text: &str) -> Result<(), UrlError> {
    if text.len() > MAX_URL_BYTES {
        return Err(invalid(text, "it is longer than 16 KiB"));
    }
    if text.bytes().any(|byte| byte.is_ascii_control()) {
        return Err(invalid(text, "it contains a control character"));
    }
    if text.split(['?', '#']).next().is_some_and(|head| head.contains('\\')) {
        return Err(invalid(text, "it contains a backslash"));
    }
    Ok(())
}

/// Refuses an empty host, in whose place the `url` crate would take the path's first segment, and a
/// host outside ASCII, since that crate is built without Unicode's tables.
fn check_host(text: &str) -> Result<(), UrlError> {
    let authority = decode(written_authority(text)).filter(|authority| !authority.is_empty());
    let authority = authority.ok_or_else(|| invalid(text, "bad host or port"))?;
    if !authority.is_ascii() {
        return Err(invalid(text, "the host is not ASCII: write it in Punycode (xn--…)"));
    }
    Ok(())
}

/// Whether a reference begins with `scheme:` (RFC 3986, section 3.1).
fn has_scheme(reference: &str) -> bool {
    let Some((scheme, _)) = reference.split_once(':') else { return false };
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte);
    scheme.starts_with(|first: char| first.is_ascii_alphabetic()) && scheme.bytes().all(is_allowed)
}

/// Returns `host[:port]` as an absolute URL spells it.
fn written_authority(text: &str) -> &str {
    let rest = text.split_once("://").map_or("", |(_, rest)| rest);
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    authority.rsplit('@').next().unwrap_or_default()
}

/// Builds the error, with any password masked.
fn invalid(text: &str, reason: &'static str) -> UrlError {
    let shown = match (text.split_once("://"), text.rsplit_once('@')) {
        (Some((scheme, _)), Some((_, rest))) => format!("{scheme}://***@{rest}"),
        _ => text.to_owned(),
    };
    UrlError { url: shown.chars().take(200).collect(), reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_join(base: &str, reference: &str, expected: &str) {
        let joined = Url::parse(base).unwrap().join(reference).unwrap();
        assert_eq!(joined.to_string(), expected);
    }

    #[test]
    fn joins_locations() {
        let base = "https://reg.example:5000/v2/a/blobs/uploads/?x=1";
        check_join(base, "/v2/a/blobs/uploads/7", "https://reg.example:5000/v2/a/blobs/uploads/7");
        check_join(base, "http://b/c?d=e#f", "http://b/c?d=e");
        check_join(base, "//cdn.example/z", "https://cdn.example/z");
        check_join(base, "7?state=a:b", "https://reg.example:5000/v2/a/blobs/uploads/7?state=a:b");
        check_join(base, "../x y", "https://reg.example:5000/v2/a/blobs/x%20y");
        check_join("https://a:443/b/c", "d", "https://a:443/b/d");
        check_join(base, "?n=2", "https://reg.example:5000/v2/a/blobs/uploads/?n=2");
    }

    #[test]
    fn reads_authorities() {
        let url = Url::parse("http://[::1]:5000").unwrap();
        assert_eq!((url.host(), url.port(), url.target()), ("::1", 5000, "/"));
        assert_eq!(url.authority(), "[::1]:5000");
        assert_eq!(Url::parse("https://a").unwrap().port(), 443);
        let spelled = Url::parse("https://A:443/x").unwrap();
        assert!(spelled.same_origin(&Url::parse("https://a/y").unwrap()));
        assert!(!spelled.same_origin(&Url::parse("http://a:443/y").unwrap()));
    }

    #[test]
    fn rejects_what_is_no_address() {
        for text in [
            "",
            "ftp://a",
            "a/b",
            "http://",
            "http://u:p@h/",
            "http://h:99999/",
            "http://h:x/",
            "http://a b/",
            "http://a/\r\nX: y",
            "http://[::g]/",
            "http://a]/",
            "http:///a",
            "http://a\\@b/",
        ] {
            assert!(Url::parse(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn logins_are_split_off_and_never_shown() {
        let (url, login) = Url::parse_with_login("https://ann:p%40ss@h:443/x?y").unwrap();
        assert_eq!(url.to_string(), "https://h:443/x?y");
        assert_eq!(login, Some(("ann".to_owned(), "p@ss".to_owned())));
        let error = Url::parse("https://ann:hunter2@h/").unwrap_err();
        assert!(!error.to_string().contains("hunter2"), "{error}");
    }

    #[test]
    fn encodes_queries() {
        let url = Url::parse("http://h/p").unwrap().with_query("scope", "repository:a/b:pull,push");
        assert_eq!(url.target(), "/p?scope=repository%3Aa%2Fb%3Apull%2Cpush");
        assert_eq!(url.with_query("n", "1").target().matches('&').count(), 1);
    }

    #[test]
    fn only_the_host_must_be_ascii() {
        let base = Url::parse("https://a/").unwrap();
        for text in ["http://Eé/", "http://E%C3%A9/", "//Eé/", " //Eé/"] {
            let error = base.join(text).unwrap_err();
            assert!(error.reason.contains("Punycode"), "{error}");
        }
        assert!(base.join("http:Eé").is_err());
        assert!(base.join("http:///Eé").is_err());

        let (url, login) = Url::parse_with_login("https://é:é@xn--e-bga.example/é").unwrap();
        assert_eq!(url.to_string(), "https://xn--e-bga.example/%C3%A9");
        assert_eq!(login, Some(("é".to_owned(), "é".to_owned())));
    }
}
