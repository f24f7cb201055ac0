//! Changes to single parts of a request's URL, for rewrites and redirects. It does no IO.

use serde::{Deserialize, Serialize};

use crate::path;

/// A new path.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PathChange {
    /// It replaces the whole path.
    Full(String),
    /// It replaces a prefix of whole segments, which the route has matched.
    Prefix {
        /// The route's prefix.
        old: String,
        /// Its replacement.
        new: String,
    },
}

/// The parts in which a redirect's URL differs from the request's. The query always stays.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Location {
    /// Whether the scheme is `https` or `http`.
    pub is_tls: Option<bool>,
    /// The host.
    pub host: Option<String>,
    /// The port. Without it, the URL has that of its scheme.
    pub port: Option<u16>,
    /// The path.
    pub path: Option<PathChange>,
}

impl PathChange {
    /// Returns the new form of a normalized path.
    pub(crate) fn apply(&self, path: &str) -> String {
        match self {
            Self::Full(new) => path::normalize_rule(new),
            Self::Prefix { old, new } => {
                let old = path::normalize_rule(old);
                let Some(rest) = path.strip_prefix(old.trim_end_matches('/')) else {
                    return path.to_owned();
                };
                let new = path::normalize_rule(new);
                let joined = format!("{}{rest}", new.trim_end_matches('/'));
                if joined.is_empty() { "/".into() } else { joined }
            }
        }
    }
}

impl Location {
    /// Returns the URL for a request with these parts.
    pub(crate) fn url(&self, is_tls: bool, host: &str, path: &str, query: Option<&str>) -> String {
        let (scheme, usual_port) =
            if self.is_tls.unwrap_or(is_tls) { ("https", 443) } else { ("http", 80) };
        let mut url = format!("{scheme}://{}", self.host.as_deref().unwrap_or(host));
        if let Some(port) = self.port.filter(|&port| port != usual_port) {
            url += &format!(":{port}");
        }

        // The target `*` would extend the host.
        let path = if path.starts_with('/') { path } else { "/" };
        url += &self.path.as_ref().map_or_else(|| path.to_owned(), |change| change.apply(path));
        if let Some(query) = query {
            url += &format!("?{query}");
        }
        url
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cases are those that the Gateway API gives for `replacePrefixMatch`.
    #[test]
    fn a_prefix_is_replaced_by_whole_segments() {
        for (path, old, new, expected) in [
            ("/foo/bar", "/foo", "/xyz", "/xyz/bar"),
            ("/foo/bar", "/foo", "/xyz/", "/xyz/bar"),
            ("/foo/bar", "/foo/", "/xyz", "/xyz/bar"),
            ("/foo", "/foo", "/xyz", "/xyz"),
            ("/foo/", "/foo", "/xyz", "/xyz/"),
            ("/foo/bar", "/foo", "", "/bar"),
            ("/foo/", "/foo", "", "/"),
            ("/foo", "/foo", "", "/"),
            ("/foo", "/foo", "/", "/"),
            ("/bar", "/", "/xyz", "/xyz/bar"),
        ] {
            let change = PathChange::Prefix { old: old.into(), new: new.into() };
            assert_eq!(change.apply(path), expected, "{path} with {old} as {new:?}");
        }
    }

    #[test]
    fn a_url_has_a_port_only_if_its_scheme_has_another() {
        for (is_tls, port, expected) in [
            (None, None, "http://a.test/x?q"),
            (Some(true), None, "https://a.test/x?q"),
            (Some(true), Some(443), "https://a.test/x?q"),
            (None, Some(443), "http://a.test:443/x?q"),
        ] {
            let location = Location { is_tls, port, ..Location::default() };
            assert_eq!(location.url(false, "a.test", "/x", Some("q")), expected);
        }
        assert_eq!(Location::default().url(true, "a.test", "*", None), "https://a.test/");
    }
}
