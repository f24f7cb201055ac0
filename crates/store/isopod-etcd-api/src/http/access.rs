//! Access control for browsers: `--cors` and `--host-whitelist`. gRPC calls are not subject to it.

use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, HOST,
    ORIGIN, VARY,
};
use http::{HeaderMap, HeaderValue, Request};

/// The origins and hosts that are allowed. `*` in either list allows all.
#[derive(Debug, Clone, Default)]
pub(crate) struct Access {
    /// Origins whose pages may read responses; empty allows none.
    pub(crate) origins: Vec<String>,
    /// Hosts that a request without TLS may name, against DNS rebinding; empty allows all.
    pub(crate) hosts: Vec<String>,
}

impl Access {
    /// Returns the request's host if it is not allowed.
    pub(crate) fn refused_host<'a, B>(&self, request: &'a Request<B>) -> Option<&'a str> {
        if self.hosts.is_empty() {
            return None;
        }
        let header = || request.headers().get(HOST)?.to_str().ok();
        let authority = request.uri().authority().map(|it| it.as_str()).or_else(header);
        let authority = authority.unwrap_or_default();
        let host = match authority.rsplit_once(':') {
            Some((host, port)) if !port.contains(']') => host.trim_matches(['[', ']']),
            _ => authority,
        };
        let allowed = self.hosts.iter().any(|it| it == "*" || it.eq_ignore_ascii_case(host));
        (!allowed).then_some(host)
    }

    /// Returns the CORS headers for the response to a request with these headers.
    pub(crate) fn cors_headers(&self, request: &HeaderMap) -> HeaderMap {
        let is_listed = |origin: &&HeaderValue| self.origins.iter().any(|it| *origin == it);
        let origin = match self.origins.iter().any(|it| it == "*") {
            true => Some(HeaderValue::from_static("*")),
            false => request.get(ORIGIN).filter(is_listed).cloned(),
        };
        let Some(origin) = origin else { return HeaderMap::new() };
        let fixed = HeaderValue::from_static;
        HeaderMap::from_iter([
            (ACCESS_CONTROL_ALLOW_ORIGIN, origin),
            (ACCESS_CONTROL_ALLOW_METHODS, fixed("POST, GET, OPTIONS, PUT, DELETE")),
            (ACCESS_CONTROL_ALLOW_HEADERS, fixed("accept, content-type, authorization")),
            (VARY, fixed("Origin")),
        ])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(text: &str) -> Vec<String> {
        text.split_terminator(',').map(str::to_owned).collect()
    }

    #[test]
    fn origins() {
        for (origins, origin, expected) in [
            ("", "http://a", None),
            ("http://a,http://b:1", "http://b:1", Some("http://b:1")),
            ("http://a", "http://a.evil", None),
            ("*", "http://a", Some("*")),
        ] {
            let access = Access { origins: list(origins), ..Access::default() };
            let headers =
                access.cors_headers(&HeaderMap::from_iter([(ORIGIN, origin.parse().unwrap())]));
            let allowed = headers.get(ACCESS_CONTROL_ALLOW_ORIGIN).map(|it| it.to_str().unwrap());
            assert_eq!(allowed, expected, "{origins}: {origin}");
        }
    }

    #[test]
    fn hosts() {
        for (hosts, host, refused) in [
            ("", "x", None),
            ("a,*", "x", None),
            ("a,::1", "A:2379", None),
            ("a,::1", "[::1]:2379", None),
            ("a", "a.evil:2379", Some("a.evil")),
        ] {
            let access = Access { hosts: list(hosts), ..Access::default() };
            let request = Request::get("/").header(HOST, host).body(()).unwrap();
            assert_eq!(access.refused_host(&request), refused, "{hosts}: {host}");
        }
    }
}
