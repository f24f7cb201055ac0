//! The changes that a proxy makes to a message's head (RFC 9110, section 7.6).

use std::net::IpAddr;

use http::header::{CONNECTION, COOKIE, HOST, TE, UPGRADE};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Uri, Version};

use crate::{Cause, Scheme};

const HOP_BY_HOP: [&str; 8] = [
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
];

/// The connection that a request arrived on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    pub(crate) client: IpAddr,
    pub(crate) port: u16,
    pub(crate) is_tls: bool,
}

/// Returns the host and port that the client asked for. An HTTP/1.0 request may have none.
pub(crate) fn authority(request: &Parts) -> Result<Authority, Cause> {
    let authority = match (request.uri.authority(), request.headers.get(HOST)) {
        (Some(authority), _) => authority.clone(),
        (None, Some(host)) => Authority::try_from(host.as_bytes())?,
        (None, None) => Authority::from_static("unknown"),
    };
    if authority.as_str().contains('@') || request.headers.get_all(HOST).iter().count() > 1 {
        return Err("the host is ambiguous".into());
    }
    Ok(authority)
}

/// Returns whether a path has a `..` segment, by which a backend could leave the matched prefix.
pub(crate) fn has_parent_segment(path: &str) -> bool {
    let is_parent = |segment: &str| {
        ["..", ".%2e", "%2e.", "%2e%2e"].iter().any(|dots| segment.eq_ignore_ascii_case(dots))
    };
    path.split('/').any(is_parent)
}

/// Returns the protocol that a request asks to switch to. `h2c` is left out, since its later
/// requests would reach the backend without being routed.
pub(crate) fn upgrade(headers: &HeaderMap) -> Option<HeaderValue> {
    let is_asked = connection_options(headers).iter().any(|option| option == "upgrade");
    let is_h2c =
        |value: &HeaderValue| value.as_bytes().windows(3).any(|w| w.eq_ignore_ascii_case(b"h2c"));
    headers.get(UPGRADE).filter(|protocol| is_asked && !is_h2c(protocol)).cloned()
}

fn connection_options(headers: &HeaderMap) -> Vec<String> {
    let values = headers.get_all(CONNECTION).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(|name| name.trim().to_ascii_lowercase()).collect()
}

pub(crate) fn remove_hop_by_hop(headers: &mut HeaderMap) {
    for name in connection_options(headers).iter().map(String::as_str).chain(HOP_BY_HOP) {
        headers.remove(name);
    }
}

/// Turns a client's request into the one for a backend.
pub(crate) fn prepare(
    request: &mut Parts,
    authority: &Authority,
    origin: Origin,
    scheme: Scheme,
) -> Result<(), Cause> {
    let headers = &mut request.headers;
    let upgrade = upgrade(headers);
    let takes_trailers = headers.get(TE).is_some_and(|value| value == "trailers");
    remove_hop_by_hop(headers);
    if takes_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    if let Some(protocol) = upgrade {
        headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(UPGRADE, protocol);
    }
    // A client must not choose the address that the backend sees.
    let is_forged = |name: &str| name == "forwarded" || name.starts_with("x-forwarded-");
    for name in Vec::from_iter(headers.keys().filter(|name| is_forged(name.as_str())).cloned()) {
        headers.remove(name);
    }
    let client = HeaderValue::try_from(origin.client.to_string())?;
    let protocol = if origin.is_tls { "https" } else { "http" };
    let host = HeaderValue::from_str(authority.as_str())?;
    headers.insert("x-forwarded-for", client.clone());
    headers.insert("x-real-ip", client);
    headers.insert("x-forwarded-proto", HeaderValue::from_static(protocol));
    headers.insert("x-forwarded-host", host.clone());
    headers.insert("x-forwarded-port", authority.port_u16().unwrap_or(origin.port).into());

    let target =
        Uri::builder().path_and_query(request.uri.path_and_query().map_or("/", |p| p.as_str()));
    if scheme == Scheme::H2c && !headers.contains_key(UPGRADE) {
        headers.remove(HOST);
        request.uri = target.scheme("http").authority(authority.clone()).build()?;
        request.version = Version::HTTP_2;
        return Ok(());
    }
    // HTTP/2 clients send each cookie in a field of its own (RFC 9113, section 8.2.3).
    let cookies = Vec::from_iter(headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes));
    if cookies.len() > 1 {
        headers.insert(COOKIE, HeaderValue::from_bytes(&cookies.join(&b"; "[..]))?);
    }
    headers.insert(HOST, host);
    request.uri = target.build()?;
    request.version = Version::HTTP_11;
    Ok(())
}
