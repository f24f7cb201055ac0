//! IP addresses, CIDR blocks and URLs.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;

use crate::Value::{self, Bool, Cidr, Int, Ip, Opaque, String as Text};
use crate::value::Key;
use crate::{Error, Evaluator, Result, fail};

pub(super) const NAMES: &str = "ip isIP ip.isCanonical family isUnspecified isLoopback isLinkLocalMulticast \
    isLinkLocalUnicast isGlobalUnicast cidr isCIDR containsIP containsCIDR masked prefixLength \
    url isURL getScheme getHost getHostname getPort getEscapedPath getQuery";
const URL: &str = "kubernetes.URL";

pub(super) fn call<'a>(
    _: &mut Evaluator<'a>,
    name: &str,
    arguments: &[Value<'a>],
) -> Result<Value<'a>> {
    Ok(match (name, arguments) {
        ("isIP", [text @ Text(_)]) => Bool(address(text).is_ok()),
        ("isCIDR", [text @ Text(_)]) => Bool(block(text).is_ok()),
        ("ip", [Cidr(address, _)]) => Ip(*address),
        ("ip", [text]) => Ip(address(text)?),
        ("cidr", [text]) => block(text).map(|(address, length)| Cidr(address, length))?,
        ("ip.isCanonical", [text]) => Bool(text.as_str() == Some(&address(text)?.to_string())),
        ("family", [Ip(address)]) => Int(if address.is_ipv4() { 4 } else { 6 }),
        (_, [Ip(address)]) => Bool(has_property(name, *address).ok_or(Error::Overload)?),
        ("prefixLength", [Cidr(_, length)]) => Int((*length).into()),
        ("masked", [Cidr(address, length)]) => Cidr(mask(*address, *length), *length),
        ("containsIP", [Cidr(own, length), other]) => {
            Bool(mask(address(other)?, *length) == mask(*own, *length))
        }
        ("containsCIDR", [Cidr(own, length), other]) => {
            let (other, other_length) = block(other)?;
            Bool(other_length >= *length && mask(other, *length) == mask(*own, *length))
        }
        ("isURL", [Text(text)]) => Bool(is_url(text)),
        ("url", [Text(text)]) if is_url(text) => Opaque(URL, (&***text).into()),
        ("url", [Text(text)]) => {
            return fail(format!(
                "URL parse error during conversion from string: parse {text:?}: invalid URI for request"
            ));
        }
        (_, [Opaque(URL, url)]) => url_part(name, url)?,
        _ => return Err(Error::Overload),
    })
}

fn address(value: &Value<'_>) -> Result<IpAddr> {
    match value {
        Ip(address) => Ok(*address),
        Text(text) => match text.parse::<IpAddr>() {
            Ok(address) if address == address.to_canonical() => Ok(address),
            _ => fail(format!("IP Address {text:?} parse error during conversion from string")),
        },
        _ => Err(Error::Overload),
    }
}

fn block(value: &Value<'_>) -> Result<(IpAddr, u8)> {
    if let Cidr(address, length) = value {
        return Ok((*address, *length));
    }
    let text = value.as_str().ok_or(Error::Overload)?;

    // Kubernetes uses Go's stricter `netip.ParsePrefix` here, which refuses a length with a leading
    // zero. It also refuses an IPv4-mapped address.
    let parsed = (text.parse::<isopod_base::Cidr>().ok())
        .map(|block| (block.address(), block.length()))
        .filter(|(_, length)| text.ends_with(&format!("/{length}")))
        .filter(|(address, _)| *address == address.to_canonical());
    parsed.map_or_else(
        || fail(format!("network address {text:?} parse error during conversion from string")),
        Ok,
    )
}

fn mask(address: IpAddr, length: u8) -> IpAddr {
    isopod_base::Cidr::new(address, length).map_or(address, |block| block.network().address())
}

fn has_property(name: &str, address: IpAddr) -> Option<bool> {
    let (is_link_local, is_local_multicast) = match address {
        IpAddr::V4(own) => (own.is_link_local(), own.octets()[..3] == [224, 0, 0]),
        IpAddr::V6(own) => (own.is_unicast_link_local(), own.segments()[0] & 0xff0f == 0xff02),
    };
    Some(match name {
        "isUnspecified" => address.is_unspecified(),
        "isLoopback" => address.is_loopback(),
        "isLinkLocalUnicast" => is_link_local,
        "isLinkLocalMulticast" => is_local_multicast,
        "isGlobalUnicast" => {
            !(address.is_unspecified()
                || address.is_loopback()
                || address.is_multicast()
                || is_link_local
                || address == Ipv4Addr::BROADCAST)
        }
        _ => return None,
    })
}

/// Returns a URL's scheme, host with port, path and query.
fn split_url(url: &str) -> [&str; 4] {
    let url = url.split('#').next().unwrap_or_default();
    let (url, query) = url.split_once('?').unwrap_or((url, ""));
    let (scheme, rest) = url.split_once(':').filter(|_| !url.starts_with('/')).unwrap_or(("", url));
    let (authority, path) = match rest.strip_prefix("//") {
        Some(rest) => rest.split_at(rest.find('/').unwrap_or(rest.len())),
        None => ("", rest),
    };
    [scheme, authority.rsplit('@').next().unwrap_or_default(), path, query]
}

fn split_host(host: &str) -> (&str, &str) {
    host.rsplit_once(':').filter(|_| !host.ends_with(']')).unwrap_or((host, ""))
}

/// Returns whether a text is an absolute URL or an absolute path, by the rules of Go's
/// `url.ParseRequestURI`. That knows no fragment, and does not check the query.
pub(super) fn is_url(text: &str) -> bool {
    if text.contains(|c: char| c.is_ascii_control()) {
        return false;
    }
    let url = text.split('?').next().unwrap_or_default();
    if url.starts_with('/') {
        return has_valid_escapes(url);
    }

    let Some((scheme, rest)) = url.split_once(':') else { return text == "*" };
    let is_scheme = scheme.starts_with(|c: char| c.is_ascii_alphabetic())
        && scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c));
    // Without a slash the rest is opaque, as in `mailto:`.
    is_scheme
        && (!rest.starts_with('/') || has_valid_escapes(rest))
        && rest.strip_prefix("//").is_none_or(is_authority)
}

/// Checks the user, the host and the port at the start of a text.
fn is_authority(text: &str) -> bool {
    let authority = text.split('/').next().unwrap_or_default();
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._~!$&'()*+,;=:%".contains(c);
    // A host may escape only the percent sign and bytes beyond ASCII.
    let may_escape = |code: &str| code.starts_with("25") || !code.starts_with(|c| c < '8');

    user.chars().all(|c| is_plain(c) || c == '@')
        && host.chars().all(|c| is_plain(c) || "[]<>\"".contains(c) || !c.is_ascii())
        && host.split('%').skip(1).all(may_escape)
        && (!host.starts_with('[') || split_host(host).0.ends_with(']'))
        && split_host(host).1.bytes().all(|digit| digit.is_ascii_digit())
}

fn has_valid_escapes(text: &str) -> bool {
    let is_code = |code: &[u8]| code.iter().all(u8::is_ascii_hexdigit);
    text.split('%').skip(1).all(|rest| rest.as_bytes().get(..2).is_some_and(is_code))
}

fn url_part<'a>(name: &str, url: &str) -> Result<Value<'a>> {
    let [scheme, host, path, query] = split_url(url);
    Ok(Value::text(match name {
        "getScheme" => scheme.to_ascii_lowercase(),
        "getHost" => host.into(),
        "getHostname" => split_host(host).0.trim_matches(['[', ']']).into(),
        "getPort" => split_host(host).1.into(),
        // The path is still escaped, so only spaces and bytes outside ASCII are left to do.
        "getEscapedPath" => {
            isopod_base::percent::encode(path, br##"!"#$%&'()*+,/:;<=>?@[\]^`{|}"##)
        }
        "getQuery" => {
            let mut all: BTreeMap<Key, Vec<Value<'a>>> = BTreeMap::new();
            for (key, value) in url::form_urlencoded::parse(query.as_bytes()) {
                all.entry(Key::String(key.into()))
                    .or_default()
                    .push(Value::text(value.into_owned()));
            }
            return Ok(Value::Map(Rc::new(
                all.into_iter().map(|(key, values)| (key, Value::list(values))).collect(),
            )));
        }
        _ => return Err(Error::Overload),
    }))
}
