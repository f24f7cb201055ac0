//! The steps that a route applies to a request before its backend, and to the response.

use std::time::Duration;

use http::header::{
    AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, LOCATION, RETRY_AFTER, STRICT_TRANSPORT_SECURITY,
    WWW_AUTHENTICATE,
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode};
use isopod_netfilter::Subnet;
use serde::{Deserialize, Serialize};

use crate::clock::now_ms;
use crate::exchange::{Exchange, Refusal};
use crate::location::{Location, PathChange};
use crate::password::User;
use crate::path::{self, Pattern};
use crate::rate::RateLimiter;
use crate::server::Session;
use crate::{ForwardAuth, body_of, visitor};

/// The response header that tells the maintenance page from an outage.
pub(crate) const MAINTENANCE_HEADER: &str = "isopod-maintenance";
const X_FORWARDED_PREFIX: &str = "x-forwarded-prefix";
const MAINTENANCE_MESSAGE: &str = "This site is down for maintenance, and will be back soon.";

/// One step of a route.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Middleware {
    /// Answers 404, for a route whose guards were not understood. Without the route, a shorter
    /// path could lead its requests to the same backend.
    Refuse,
    /// Answers 500, as the Gateway API requires of a rule without a valid backend or filter.
    Fail,
    /// Sends requests without TLS to HTTPS.
    RedirectToHttps {
        /// 301, 302 or 308. For other methods than GET and HEAD, the first two become 308 and 307.
        status: u16,
        /// The port of HTTPS.
        port: u16,
    },
    /// Sends every request to another URL.
    Redirect {
        /// A status from 300 to 308.
        status: u16,
        /// The URL, in which [`Self::REDIRECT_VARIABLES`] stand for parts of the request.
        location: String,
    },
    /// Sends every request to its own URL, with some parts changed.
    Relocate {
        /// A status from 300 to 308.
        status: u16,
        /// The changes.
        location: Location,
    },
    /// Answers 403 to clients outside these ranges.
    Allow(Vec<Subnet>),
    /// Answers 403 to clients inside these ranges.
    Deny(Vec<Subnet>),
    /// Answers 401 unless one of the users logs in.
    BasicAuth {
        /// The name that browsers show.
        realm: String,
        /// The users.
        users: Vec<User>,
        /// Whether the backend gets no `Authorization` header.
        removes_header: bool,
    },
    /// Answers 413 to a body of more bytes.
    BodyLimit(u64),
    /// Removes the first of these prefixes that the path has, and sets `X-Forwarded-Prefix`.
    StripPrefix(Vec<String>),
    /// Replaces a path that matches.
    Rewrite {
        /// The expression for the old path.
        pattern: Pattern,
        /// The new path, in which `$1` to `$9` are the expression's groups.
        target: String,
    },
    /// Replaces the path, or its prefix.
    ReplacePath(PathChange),
    /// Replaces the `Host` that the backend gets.
    ReplaceHost(String),
    /// Adds a value to a request's header.
    AddRequestHeader(String, String),
    /// Adds a value to a response's header.
    AddResponseHeader(String, String),
    /// Sets a request's header, or removes it if the value is empty.
    RequestHeader(String, String),
    /// Sets a response's header, or removes it if the value is empty.
    ResponseHeader(String, String),
    /// Sets `Strict-Transport-Security` to this value on responses with TLS.
    Hsts(String),
    /// Answers 429 to a visitor that sends more requests in a period.
    RateLimit {
        /// The number of requests, which may all come at once.
        requests: u32,
        /// The period.
        period: Duration,
    },
    /// Asks another service whether a request may pass.
    ForwardAuth(ForwardAuth),
    /// Answers 503 with this HTML.
    Maintenance(String),
}

impl Middleware {
    /// The variables of nginx that a redirect's URL may use.
    pub const REDIRECT_VARIABLES: [&str; 6] =
        ["args", "host", "is_args", "request_uri", "scheme", "uri"];

    /// Returns the step for a maintenance page. A text that does not start with `<` is a message.
    pub fn maintenance(text: &str) -> Self {
        if text.trim_start().starts_with('<') {
            return Self::Maintenance(text.to_owned());
        }
        let message = if text.is_empty() { MAINTENANCE_MESSAGE } else { text };
        let message = message.replace('&', "&amp;").replace('<', "&lt;");
        Self::Maintenance(format!(
            "<!doctype html>\n<meta name=viewport content=\"width=device-width\">\n\
             <title>Maintenance</title>\n\
             <p style=\"font: 1.2em sans-serif; margin: 20vh 1em; text-align: center\">{message}</p>\n"
        ))
    }

    /// Returns whether it keeps some clients out.
    pub fn is_guard(&self) -> bool {
        // A redirect keeps all of them from its backend.
        matches!(
            self,
            Self::Refuse
                | Self::Fail
                | Self::Redirect { .. }
                | Self::Relocate { .. }
                | Self::Allow(_)
                | Self::Deny(_)
                | Self::BasicAuth { .. }
                | Self::RateLimit { .. }
                | Self::ForwardAuth(_)
                | Self::Maintenance(_)
        )
    }

    /// Returns its name for the log.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Refuse => "refuse (the route's settings are invalid)",
            Self::RedirectToHttps { .. } => "redirect to HTTPS",
            Self::Fail => "fail (the rule has no valid backend or filter)",
            Self::Redirect { .. } | Self::Relocate { .. } => "redirect",
            Self::Allow(_) => "allow list of addresses",
            Self::Deny(_) => "deny list of addresses",
            Self::BasicAuth { .. } => "basic auth",
            Self::BodyLimit(_) => "body limit",
            Self::StripPrefix(_) => "strip prefix",
            Self::Rewrite { .. } | Self::ReplacePath(_) | Self::ReplaceHost(_) => "rewrite",
            Self::RequestHeader(..) | Self::AddRequestHeader(..) => "request header",
            Self::ResponseHeader(..) | Self::AddResponseHeader(..) => "response header",
            Self::Hsts(_) => "HSTS",
            Self::RateLimit { .. } => "rate limit",
            Self::ForwardAuth(_) => "forward auth",
            Self::Maintenance(_) => "maintenance page",
        }
    }

    /// Applies the step to a request. An error is the answer in place of the backend's.
    pub(crate) async fn on_request(
        &self,
        exchange: &mut Exchange<'_>,
        session: &Session,
        rate: &RateLimiter,
    ) -> Result<(), Refusal> {
        let address = exchange.visitor.address;
        let is_listed = |ranges: &[Subnet]| visitor::is_listed(ranges, address);
        match self {
            Self::Refuse => return Err(StatusCode::NOT_FOUND.into()),
            Self::Fail => return Err(StatusCode::INTERNAL_SERVER_ERROR.into()),
            Self::RedirectToHttps { status, port } if !exchange.visitor.is_tls => {
                return Err(redirect_to_https(exchange, *status, *port));
            }
            Self::Redirect { status, location } => {
                let status = StatusCode::from_u16(*status).unwrap_or(StatusCode::FOUND);
                return Err(Refusal::with(status, LOCATION, expand(location, exchange)));
            }
            Self::Relocate { status, location } => {
                return Err(relocate(exchange, *status, location));
            }
            Self::Allow(ranges) if !is_listed(ranges) => return Err(StatusCode::FORBIDDEN.into()),
            Self::Deny(ranges) if is_listed(ranges) => return Err(StatusCode::FORBIDDEN.into()),
            Self::BasicAuth { realm, users, removes_header } => {
                // It is boxed to keep the future of every request small.
                Box::pin(check_login(&exchange.head.headers, session, realm, users)).await?;
                if *removes_header {
                    exchange.head.headers.remove(AUTHORIZATION);
                }
            }
            Self::RateLimit { requests, period } => {
                let now = Duration::from_millis(now_ms());
                if let Err(wait) = rate.admit(address, *requests, *period, now) {
                    let seconds = wait.as_millis().div_ceil(1000).to_string();
                    return Err(Refusal::with(StatusCode::TOO_MANY_REQUESTS, RETRY_AFTER, seconds));
                }
            }
            Self::ForwardAuth(auth) => Box::pin(auth.check(exchange, session)).await?,
            Self::Maintenance(page) => return Err(maintenance_page(page)),
            Self::BodyLimit(bytes) => exchange.limit_body(*bytes)?,
            Self::StripPrefix(prefixes) => strip_prefix(exchange, prefixes)?,
            Self::Rewrite { pattern, target } => rewrite(exchange, pattern, target)?,
            Self::ReplacePath(change) => replace_path(exchange, &change.apply(exchange.path()))?,
            Self::ReplaceHost(host) => {
                exchange.authority = host.parse().map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?;
            }
            Self::AddRequestHeader(name, value) => add(&mut exchange.head.headers, name, value),
            Self::RequestHeader(name, value) => set(&mut exchange.head.headers, name, value),
            Self::RedirectToHttps { .. } | Self::Allow(_) | Self::Deny(_) => {}
            Self::ResponseHeader(..) | Self::AddResponseHeader(..) | Self::Hsts(_) => {}
        }
        Ok(())
    }

    pub(crate) fn on_response(&self, headers: &mut HeaderMap, is_tls: bool) {
        match self {
            Self::ResponseHeader(name, value) => set(headers, name, value),
            Self::AddResponseHeader(name, value) => add(headers, name, value),
            // RFC 6797, section 7.2, forbids it without TLS.
            Self::Hsts(value) if is_tls => set(headers, STRICT_TRANSPORT_SECURITY.as_str(), value),
            _ => {}
        }
    }
}

/// Answers 401 unless the request has the password of one of the users.
async fn check_login(
    headers: &HeaderMap,
    session: &Session,
    realm: &str,
    users: &[User],
) -> Result<(), Refusal> {
    let given = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    if session.proxy.verifier.accepts(users, given.unwrap_or_default()).await {
        return Ok(());
    }
    let challenge = format!("Basic realm={realm:?}");
    Err(Refusal::with(StatusCode::UNAUTHORIZED, WWW_AUTHENTICATE, challenge))
}

fn maintenance_page(page: &str) -> Refusal {
    let response = Response::builder()
        .status(StatusCode::SERVICE_UNAVAILABLE)
        .header(CONTENT_TYPE, "text/html; charset=utf-8")
        .header(CACHE_CONTROL, "no-store")
        .header(RETRY_AFTER, "60")
        .header(MAINTENANCE_HEADER, "1")
        .body(body_of(page.to_owned()));
    Refusal::Response(Box::new(response.expect("the headers are constant")))
}

fn redirect_to_https(exchange: &Exchange<'_>, status: u16, port: u16) -> Refusal {
    let is_read = matches!(exchange.head.method, Method::GET | Method::HEAD);
    let status = match (status, is_read) {
        (301, true) => StatusCode::MOVED_PERMANENTLY,
        (302, true) => StatusCode::FOUND,
        (302, false) => StatusCode::TEMPORARY_REDIRECT,
        _ => StatusCode::PERMANENT_REDIRECT,
    };
    let port = if port == 443 { String::new() } else { format!(":{port}") };
    let original = exchange.head.uri.path_and_query().map_or("/", |target| target.as_str());
    Refusal::with(status, LOCATION, format!("https://{}{port}{original}", exchange.host()))
}

fn relocate(exchange: &Exchange<'_>, status: u16, location: &Location) -> Refusal {
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::FOUND);
    let query = exchange.head.uri.query();
    let url =
        location.url(exchange.visitor.is_tls, &exchange.host(), exchange.routed_path(), query);
    Refusal::with(status, LOCATION, url)
}

/// Replaces the variables in a redirect's URL. Their values stay percent-encoded.
fn expand(location: &str, exchange: &Exchange<'_>) -> String {
    let uri = &exchange.head.uri;
    let host = exchange.host();
    let mut pieces = location.split('$');
    let mut url = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let rest = piece.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
        url += match &piece[..piece.len() - rest.len()] {
            "args" => uri.query().unwrap_or_default(),
            "host" => &host,
            "is_args" if uri.query().is_some_and(|query| !query.is_empty()) => "?",
            // Without a leading slash, the target would extend the host in `$host$request_uri`.
            "request_uri" if uri.path().starts_with('/') => {
                uri.path_and_query().map_or("/", |target| target.as_str())
            }
            "scheme" if exchange.visitor.is_tls => "https",
            "scheme" => "http",
            // The normalized path is used, since one that starts with `//` would name another host.
            "uri" if uri.path().starts_with('/') => {
                exchange.rewritten.as_deref().unwrap_or(exchange.routed_path())
            }
            _ => "",
        };
        url += rest;
    }
    url
}

fn strip_prefix(exchange: &mut Exchange<'_>, prefixes: &[String]) -> Result<(), Refusal> {
    for prefix in prefixes.iter().map(|prefix| path::normalize_rule(prefix)) {
        let normal = exchange.rewritten.as_deref().unwrap_or(exchange.routed_path());
        let Some(rest) = normal.strip_prefix(&prefix) else { continue };
        let rest = format!("/{}", rest.trim_start_matches('/'));
        let spelled = match exchange.path().strip_prefix(&prefix) {
            Some(tail) if exchange.keeps_path && tail.starts_with('/') => Some(tail.to_owned()),
            _ => None,
        };

        // A proxy in front may have removed a prefix of its own.
        let headers = &mut exchange.head.headers;
        let outer = if exchange.is_relayed { headers.get(X_FORWARDED_PREFIX) } else { None };
        let outer = outer.and_then(|value| value.to_str().ok()).unwrap_or_default();
        let whole = format!("{}{prefix}", outer.trim_end_matches('/'));
        set(headers, X_FORWARDED_PREFIX, &whole);

        // The normalized path is checked even if the backend gets the client's spelling.
        replace_path(exchange, &rest)?;
        if spelled.is_some() {
            exchange.rewritten = spelled;
        }
        break;
    }
    Ok(())
}

/// Replaces a path that matches. The character after each `$` of `target` is a group's number, and
/// a group that does not exist is empty.
fn rewrite(exchange: &mut Exchange<'_>, pattern: &Pattern, target: &str) -> Result<(), Refusal> {
    let Some(groups) = pattern.regex.captures(exchange.path()) else { return Ok(()) };
    let mut pieces = target.split('$');
    let mut new = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let (digit, rest) = piece.split_at_checked(1).unwrap_or_default();
        let group = digit.parse().ok().and_then(|number| groups.get(number));
        new += group.map_or("", |group| group.as_str());
        new += rest;
    }
    replace_path(exchange, &new)
}

/// Checks a changed path again: without its prefix, `/api../secret` has a `..` segment.
fn replace_path(exchange: &mut Exchange<'_>, new: &str) -> Result<(), Refusal> {
    exchange.rewritten = Some(path::normalize(new).ok_or(StatusCode::BAD_REQUEST)?.into_owned());
    Ok(())
}

/// Sets a header, or removes it if the value is empty.
fn set(headers: &mut HeaderMap, name: &str, value: &str) {
    let Some((name, value)) = field(name, value) else { return };
    if value.is_empty() {
        headers.remove(name);
    } else {
        headers.insert(name, value);
    }
}

fn add(headers: &mut HeaderMap, name: &str, value: &str) {
    if let Some((name, value)) = field(name, value) {
        headers.append(name, value);
    }
}

fn field(name: &str, value: &str) -> Option<(HeaderName, HeaderValue)> {
    let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::try_from(value)) else {
        tracing::debug!("not setting the header {name:?}: its name or its value is invalid");
        return None;
    };
    Some((name, value))
}
