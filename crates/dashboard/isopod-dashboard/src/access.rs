//! Access control: the Host and Origin checks, one-time tokens and the session key.
//!
//! Cookies are not used, because browsers send them to every port of a host. The page holds the
//! session key in its origin's storage and sends it with each request.

use std::sync::Mutex;

use http::header::{AUTHORIZATION, HOST, ORIGIN, SEC_WEBSOCKET_PROTOCOL};
use http::{HeaderMap, StatusCode};
use isopod_base::{Digest, id, lock};

use crate::reply::Failure;

/// Browsers cannot add headers to a WebSocket handshake, so the key travels as a subprotocol.
const KEY_PROTOCOL: &str = "isopod.key.";

/// The secrets of one run of the dashboard.
pub(crate) struct Access {
    token: Mutex<String>,
    key: String,
}

impl Access {
    pub(crate) fn new() -> Self {
        Self { token: Mutex::new(id::full()), key: id::full() }
    }

    /// Returns the one token that is valid now.
    pub(crate) fn token(&self) -> String {
        lock(&self.token).clone()
    }

    /// Exchanges the request's token for the session key, and replaces the token.
    pub(crate) fn redeem(&self, headers: &HeaderMap) -> Result<&str, Failure> {
        let mut token = lock(&self.token);
        if !is_secret(credential(headers), &token) {
            return Err(unauthorized("this link was used already, or is from another run"));
        }
        *token = id::full();
        Ok(&self.key)
    }

    /// Checks that the request carries the session key.
    pub(crate) fn authenticate(&self, headers: &HeaderMap) -> Result<(), Failure> {
        match is_secret(credential(headers), &self.key) {
            true => Ok(()),
            false => Err(unauthorized("open the link that isopod dashboard printed")),
        }
    }
}

/// Refuses DNS rebinding and requests from other origins, other ports of this machine included.
///
/// The port in `Host` is free, so that an SSH tunnel can use another one.
pub(crate) fn check_origin(headers: &HeaderMap) -> Result<(), Failure> {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.parse::<u16>().is_ok() => name,
        _ => host,
    };
    if !matches!(name, "127.0.0.1" | "localhost" | "[::1]") {
        return Err(Failure::new(StatusCode::FORBIDDEN, "Host must be 127.0.0.1 or localhost"));
    }
    if headers.get_all(ORIGIN).iter().any(|origin| *origin != format!("http://{host}")) {
        return Err(Failure::new(StatusCode::FORBIDDEN, "requests from other origins are refused"));
    }
    Ok(())
}

fn credential(headers: &HeaderMap) -> &str {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let mut protocols = text(SEC_WEBSOCKET_PROTOCOL).split(',');
    (text(AUTHORIZATION).strip_prefix("Bearer "))
        .or_else(|| protocols.find_map(|protocol| protocol.trim().strip_prefix(KEY_PROTOCOL)))
        .unwrap_or_default()
}

/// Compares hashes, so that the time taken reveals nothing about the secret.
fn is_secret(candidate: &str, secret: &str) -> bool {
    Digest::sha256(candidate.as_bytes()) == Digest::sha256(secret.as_bytes())
}

fn unauthorized(message: &str) -> Failure {
    Failure::new(StatusCode::UNAUTHORIZED, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        let present = pairs.iter().filter(|(_, value)| !value.is_empty());
        present
            .map(|(name, value)| (name.parse().expect("a name"), value.parse().expect("a value")))
            .collect()
    }

    #[test]
    fn only_the_page_itself_on_loopback_is_accepted() {
        for (host, origin, is_accepted) in [
            ("127.0.0.1:7000", "", true),
            ("localhost:9000", "http://localhost:9000", true),
            ("[::1]:7000", "http://[::1]:7000", true),
            ("localhost", "http://localhost", true),
            ("", "", false),
            ("example.org:7000", "http://example.org:7000", false),
            ("localhost.example.org:7000", "", false),
            ("localhost:7000@example.org", "", false),
            ("127.0.0.1:7000", "http://127.0.0.1:7001", false),
            ("127.0.0.1:7000", "https://127.0.0.1:7000", false),
            ("127.0.0.1:7000", "null", false),
        ] {
            let result = check_origin(&headers(&[("host", host), ("origin", origin)]));
            assert_eq!(result.is_ok(), is_accepted, "Host {host:?}, Origin {origin:?}");
        }
    }

    #[test]
    fn a_token_gives_the_key_once_and_is_not_the_key() {
        let access = Access::new();
        let bearer = |secret: &str| headers(&[("authorization", &format!("Bearer {secret}"))]);
        let token = bearer(&access.token());
        assert!(access.authenticate(&token).is_err());
        assert!(access.redeem(&HeaderMap::new()).is_err());
        let key = access.redeem(&token).expect("the key");
        assert!(access.redeem(&token).is_err());
        assert!(access.redeem(&bearer(key)).is_err());
        assert!(access.redeem(&bearer(&access.token())).is_ok());

        assert!(access.authenticate(&bearer(key)).is_ok());
        let protocols = format!("isopod, isopod.key.{key}");
        assert!(access.authenticate(&headers(&[("sec-websocket-protocol", &protocols)])).is_ok());
        assert!(access.authenticate(&headers(&[("cookie", &format!("key={key}"))])).is_err());
    }
}
