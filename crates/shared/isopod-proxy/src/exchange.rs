//! A request on its way through the proxy, and the changes to its head (RFC 9110, section 7.6).

use std::borrow::Cow;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::header::{
    CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, EXPECT, FORWARDED, HOST, MAX_FORWARDS, TE,
    TRANSFER_ENCODING, UPGRADE, VIA,
};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, Uri, Version};
use http_body_util::{BodyExt, Limited};
use hyper::body::{Body as _, Frame};
use hyper::upgrade::OnUpgrade;

use crate::health::Incident;
use crate::interim::Interim;
use crate::visitor::{
    self, Origin, Visitor, X_FORWARDED_FOR, X_FORWARDED_HOST, X_FORWARDED_PORT, X_FORWARDED_PROTO,
};
use crate::{Body, Cause, HEADERS_MAX, Middleware, Route, body_of, path, probe};

/// A request. Once it is admitted to a route, its headers can be trusted to name its true visitor.
pub(crate) struct Exchange<'a> {
    /// The head. Its URI and its `Host` are still the client's.
    pub(crate) head: Parts,
    pub(crate) origin: &'a Origin,
    pub(crate) interim: Interim<'a>,
    pub(crate) visitor: Visitor,
    /// The host and port that the client asked for, until a middleware replaces them.
    pub(crate) authority: Authority,
    host_text: HeaderValue,
    /// The body, unless it is empty or has been sent.
    pub(crate) body: Option<Body>,
    /// The client's side of an upgrade.
    pub(crate) upgrade: Option<OnUpgrade>,
    /// The normalized path, if it differs from the URI's.
    normalized: Option<String>,
    /// Whether a lenient backend could read `..` in the path.
    pub(crate) may_hide_parent_segment: bool,
    /// Whether the backend gets the path as the client has spelled it.
    pub(crate) keeps_path: bool,
    /// The path that a middleware has chosen.
    pub(crate) rewritten: Option<String>,
    /// Whether the headers that describe the visitor are not in `head` yet.
    defers_forwarded: bool,
    /// Whether the peer is a trusted proxy, whose `X-Forwarded-*` headers stay in `head`.
    pub(crate) is_relayed: bool,
    /// The trusted proxy's `X-Forwarded-Host` and `X-Forwarded-Port`, which replace ours.
    relayed_host: Option<HeaderValue>,
    relayed_port: Option<HeaderValue>,
    /// The endpoint that was tried last.
    pub(crate) backend: Option<SocketAddr>,
    /// Whether the request is one of our own health probes.
    pub(crate) is_probe: bool,
}

/// A response that does not come from the route's backend.
pub(crate) enum Refusal {
    /// A short text, perhaps with one header.
    Status(StatusCode, Option<Box<(HeaderName, String)>>),
    /// A failure, which is logged.
    Incident(Box<Incident>),
    /// A whole response.
    Response(Box<Response<Body>>),
}

/// A body whose first piece has been read.
struct Probed {
    first: Option<Bytes>,
    rest: Body,
}

impl hyper::body::Body for Probed {
    type Data = Bytes;
    type Error = Cause;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Cause>>> {
        match self.first.take() {
            Some(data) => Poll::Ready(Some(Ok(Frame::data(data)))),
            None => Pin::new(&mut self.rest).poll_frame(context),
        }
    }
}

impl<'a> Exchange<'a> {
    /// Checks a request as far as that is possible without its route.
    pub(crate) fn new(
        head: Parts,
        body: Option<Body>,
        interim: Interim<'a>,
        origin: &'a Origin,
    ) -> Result<Self, Refusal> {
        let (authority, host_text) =
            authority(&head).ok_or_else(|| bad_request("its host is missing or ambiguous"))?;

        let original = head.uri.path();
        let is_valid_target = match original {
            "*" => head.method == Method::OPTIONS,
            path => path.starts_with('/') && head.method != Method::CONNECT,
        };
        let invalid_path = || bad_request("its path is invalid");
        if !is_valid_target {
            return Err(invalid_path().into());
        }

        let plain = path::normalize(original);
        let may_hide_parent_segment = plain.is_none();
        let normal = plain.or_else(|| path::normalize_doubtful(original).map(Cow::Owned));
        let normal = normal.ok_or_else(invalid_path)?;
        let normalized = (normal != original).then(|| normal.into_owned());

        // hyper removes only the last coding, and the backend would take the rest for content.
        let mut codings = head.headers.get_all(TRANSFER_ENCODING).into_iter();
        if codings.next().is_some_and(|coding| !coding.as_bytes().eq_ignore_ascii_case(b"chunked"))
            || codings.next().is_some()
        {
            tracing::debug!("refusing the request: its transfer coding is not just chunked");
            return Err(StatusCode::NOT_IMPLEMENTED.into());
        }

        Ok(Self {
            head,
            origin,
            interim,
            visitor: origin.direct(),
            authority,
            host_text,
            body,
            upgrade: None,
            normalized,
            may_hide_parent_segment,
            keeps_path: false,
            rewritten: None,
            defers_forwarded: false,
            is_relayed: false,
            relayed_host: None,
            relayed_port: None,
            backend: None,
            is_probe: false,
        })
    }

    /// Finds the visitor by the route's trust, and replaces the headers of the client's connection.
    pub(crate) fn admit(&mut self, route: &Route) -> Result<(), Refusal> {
        let headers = &mut self.head.headers;
        let visitor = self.origin.visitor(headers, route);
        self.visitor = visitor.ok_or_else(|| bad_request("the route cannot tell its visitor"))?;

        let protocol = asked_upgrade(headers);
        let is_trailers = |item: &[u8]| item.eq_ignore_ascii_case(b"trailers");
        let takes_trailers = headers.get_all(TE).iter().flat_map(list_items).any(is_trailers);

        self.is_relayed = self.origin.is_trusted(route);
        if self.is_relayed {
            let keeps_forwarded =
                visitor::is_forwarded_credible(headers, self.visitor.address, route);
            let is_kept =
                |name: &HeaderName| is_relayable(name) || keeps_forwarded && name == FORWARDED;
            remove_hop_by_hop(headers, |name| is_forged(name) && !is_kept(name));
            self.relayed_host = take_list(headers, X_FORWARDED_HOST);
            self.relayed_port = take_list(headers, X_FORWARDED_PORT);
        } else {
            remove_hop_by_hop(headers, is_forged);
        }

        // There must be room for the proxy's own headers.
        if headers.len() > HEADERS_MAX {
            return Err(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE.into());
        }
        if takes_trailers {
            headers.insert(TE, HeaderValue::from_static("trailers"));
        }
        if let Some(protocol) = protocol {
            headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
            headers.insert(UPGRADE, protocol);
            self.upgrade = self.head.extensions.remove();
        }

        // Unless a middleware uses the `X-Forwarded-*` headers, they are written straight to the
        // wire, which saves growing and hashing the map.
        self.defers_forwarded = true;
        let uses_headers = |step: &Middleware| {
            matches!(
                step,
                Middleware::ForwardAuth(_)
                    | Middleware::RequestHeader(..)
                    | Middleware::AddRequestHeader(..)
                    | Middleware::ReplaceHost(_)
            )
        };
        if route.middlewares.iter().any(uses_headers) {
            self.insert_forwarded();
        }
        Ok(())
    }

    /// Adds the headers that describe the visitor to the head, unless it has them.
    pub(crate) fn insert_forwarded(&mut self) {
        let mut headers = std::mem::take(&mut self.head.headers);
        self.for_each_deferred(|name, value| {
            let name = HeaderName::try_from(name).expect("the names are constant");
            headers.append(name, value.clone());
        });
        self.head.headers = headers;
        self.defers_forwarded = false;
    }

    /// Calls `visit` for each header that describes the visitor, unless the head has them.
    pub(crate) fn for_each_deferred(&self, mut visit: impl FnMut(&'static str, &HeaderValue)) {
        if !self.defers_forwarded {
            return;
        }
        let Self { origin, visitor, .. } = *self;
        let protocol = match visitor.is_tls {
            true => const { HeaderValue::from_static("https") },
            false => const { HeaderValue::from_static("http") },
        };
        let is_behind_proxy = visitor != origin.direct();
        let address = is_behind_proxy.then(|| visitor::text(visitor.address));
        let address = address.as_ref().unwrap_or(&origin.peer_text);
        // The listener's own port is already formatted.
        let port = self.requested_port(is_behind_proxy).filter(|&port| port != origin.port);
        let port = port.map(HeaderValue::from);
        let via = match self.head.version {
            Version::HTTP_2 => const { HeaderValue::from_static("2.0 isopod") },
            Version::HTTP_10 => const { HeaderValue::from_static("1.0 isopod") },
            _ => const { HeaderValue::from_static("1.1 isopod") },
        };

        visit("X-Forwarded-For", address);
        visit("X-Real-Ip", address);
        visit("X-Forwarded-Proto", &protocol);
        visit("X-Forwarded-Host", self.relayed_host.as_ref().unwrap_or(&self.host_text));
        let port = self.relayed_port.as_ref().or(port.as_ref());
        visit("X-Forwarded-Port", port.unwrap_or(&origin.port_text));
        visit("Via", &via);
    }

    /// Returns the port that the visitor has asked for. `None` stands for the listener's port,
    /// which says nothing behind another proxy, so the scheme's default applies there.
    fn requested_port(&self, is_behind_proxy: bool) -> Option<u16> {
        let default_port = if self.visitor.is_tls { 443 } else { 80 };
        match &self.relayed_host {
            Some(host) => first_port(host).or(Some(default_port)),
            None if is_behind_proxy => self.authority.port_u16().or(Some(default_port)),
            None => self.authority.port_u16(),
        }
    }

    /// Counts this proxy against `Max-Forwards`, and answers if it is the last (section 7.6.2).
    pub(crate) fn count_hop(&mut self) -> Result<(), Refusal> {
        let own_answer = match self.head.method {
            Method::OPTIONS => StatusCode::OK,
            // An answer to TRACE would show a script the request's cookies.
            Method::TRACE => StatusCode::NOT_IMPLEMENTED,
            _ => return Ok(()),
        };
        let Some(value) = self.head.headers.get_mut(MAX_FORWARDS) else { return Ok(()) };
        // A value that is no number is passed on as it is.
        if let Some(hops) = value.to_str().ok().and_then(|text| text.parse::<u64>().ok()) {
            *value = hops.checked_sub(1).ok_or(own_answer)?.into();
        }
        Ok(())
    }

    /// Returns a GET request for another target, with this one's host and headers and without its body.
    ///
    /// It has only this proxy's own `X-Forwarded-*` headers. A CDN passes a visitor's
    /// `X-Forwarded-Host` on, by which an authenticator would apply the rules of another site.
    pub(crate) fn subrequest(&self, target: Uri) -> Self {
        let (mut head, ()) = http::Request::new(()).into_parts();
        head.uri = target;
        head.headers = self.head.headers.clone();
        let is_left_out =
            |name: &HeaderName| is_forged(name) || [CONTENT_LENGTH, EXPECT, VIA].contains(name);
        remove_hop_by_hop(&mut head.headers, is_left_out);

        Self {
            head,
            authority: self.authority.clone(),
            host_text: self.host_text.clone(),
            interim: Interim::Discard,
            body: None,
            upgrade: None,
            normalized: None,
            rewritten: None,
            defers_forwarded: true,
            relayed_host: None,
            relayed_port: None,
            ..*self
        }
    }

    /// Returns the lowercase host, without a port.
    pub(crate) fn host(&self) -> Cow<'_, str> {
        let host = self.authority.host().trim_end_matches('.');
        let has_uppercase = host.bytes().any(|byte| byte.is_ascii_uppercase());
        if has_uppercase { host.to_ascii_lowercase().into() } else { host.into() }
    }

    /// Returns the normalized path, which chooses the route.
    pub(crate) fn routed_path(&self) -> &str {
        self.normalized.as_deref().unwrap_or_else(|| self.head.uri.path())
    }

    /// Returns whether backends may disagree about the path.
    pub(crate) fn has_odd_path(&self) -> bool {
        self.normalized.is_some() || self.may_hide_parent_segment
    }

    /// Returns the path for the backend.
    pub(crate) fn path(&self) -> &str {
        match &self.rewritten {
            Some(rewritten) => rewritten,
            None if self.keeps_path => self.head.uri.path(),
            None => self.routed_path(),
        }
    }

    /// Returns the path for the backend, with the query.
    pub(crate) fn target(&self) -> String {
        match self.head.uri.query() {
            Some(query) => format!("{}?{query}", self.path()),
            None => self.path().to_owned(),
        }
    }

    /// Returns whether the request may have no body after all. An HTTP/2 client may end a GET with
    /// an empty frame, and many servers refuse a chunked GET.
    pub(crate) fn has_doubtful_body(&self) -> bool {
        self.body.as_ref().is_some_and(|body| body.size_hint().exact().is_none())
            && self.head.version == Version::HTTP_2
            && matches!(self.head.method, Method::GET | Method::HEAD)
    }

    /// Waits for the first byte of the body, and removes the body if there is none.
    pub(crate) async fn probe_body(&mut self) -> Result<(), Cause> {
        let Some(mut rest) = self.body.take() else { return Ok(()) };
        while let Some(frame) = rest.frame().await {
            let first = frame?.into_data().ok().filter(|data| !data.is_empty());
            if first.is_some() {
                self.body = Some(Probed { first, rest }.boxed());
                break;
            }
        }
        Ok(())
    }

    /// Refuses a longer body at once if its length is known, and otherwise when it gets there.
    pub(crate) fn limit_body(&mut self, bytes: u64) -> Result<(), Refusal> {
        let Some(body) = &mut self.body else { return Ok(()) };
        let size = body.size_hint();
        if size.lower() > bytes {
            return Err(StatusCode::PAYLOAD_TOO_LARGE.into());
        }
        if size.exact().is_none() {
            let limit = usize::try_from(bytes).unwrap_or(usize::MAX);
            *body = Limited::new(std::mem::take(body), limit).boxed();
        }
        Ok(())
    }
}

impl Refusal {
    /// Returns a refusal with one header.
    pub(crate) fn with(status: StatusCode, name: HeaderName, value: String) -> Self {
        Self::Status(status, Some(Box::new((name, value))))
    }

    pub(crate) fn into_response(self) -> Response<Body> {
        let (status, header) = match self {
            Self::Status(status, header) => (status, header),
            Self::Incident(incident) => (incident.fault.status(), None),
            Self::Response(response) => return *response,
        };
        let mut response = Response::new(body_of(match status {
            StatusCode::NOT_FOUND => "404 page not found\n",
            StatusCode::SERVICE_UNAVAILABLE => "no available server\n",
            status => status.canonical_reason().unwrap_or_default(),
        }));
        *response.status_mut() = status;

        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        if let Some((name, value)) = header.map(|header| *header)
            && let Ok(value) = HeaderValue::try_from(value)
        {
            headers.insert(name, value);
        }
        response
    }
}

impl From<StatusCode> for Refusal {
    fn from(status: StatusCode) -> Self {
        Self::Status(status, None)
    }
}

impl From<Incident> for Refusal {
    fn from(incident: Incident) -> Self {
        Self::Incident(Box::new(incident))
    }
}

/// Logs why a request is malformed, and returns its status.
pub(crate) fn bad_request(reason: &str) -> StatusCode {
    tracing::debug!("refusing the request: {reason}");
    StatusCode::BAD_REQUEST
}

/// Returns the host and port that the client asked for, also as a header's value. An HTTP/1.0
/// request may have none (RFC 9112, section 3.2).
fn authority(request: &Parts) -> Option<(Authority, HeaderValue)> {
    let mut hosts = request.headers.get_all(HOST).into_iter();
    let (authority, value) = match (request.uri.authority(), hosts.next()) {
        (Some(authority), _) => (authority.clone(), authority.as_str().try_into().ok()?),
        (None, Some(host)) if !host.is_empty() => (host.as_bytes().try_into().ok()?, host.clone()),
        (None, None) if request.version == Version::HTTP_11 => return None,
        (None, _) => (Authority::from_static("unknown"), HeaderValue::from_static("unknown")),
    };
    let is_ambiguous = value.as_bytes().contains(&b'@') || hosts.next().is_some();
    (!is_ambiguous).then_some((authority, value))
}

/// Returns the protocol that a request asks to switch to. `h2c` is left out, since its later
/// requests would reach the backend without being routed.
fn asked_upgrade(headers: &HeaderMap) -> Option<HeaderValue> {
    let protocol = headers.get(UPGRADE)?;
    let is_asked =
        headers.get_all(CONNECTION).iter().flat_map(listed_names).any(|name| name == UPGRADE);
    let is_h2c = protocol.as_bytes().windows(3).any(|word| word.eq_ignore_ascii_case(b"h2c"));
    (is_asked && !is_h2c).then(|| protocol.clone())
}

/// Returns the items of a comma-separated value.
pub(crate) fn list_items(value: &HeaderValue) -> impl Iterator<Item = &[u8]> {
    value.as_bytes().split(|&byte| byte == b',').map(<[u8]>::trim_ascii)
}

/// Returns the headers that a value of `Connection` or `Trailer` names. The usual `keep-alive` is
/// hop-by-hop anyway, and is left out to save its allocation.
pub(crate) fn listed_names(value: &HeaderValue) -> impl Iterator<Item = HeaderName> {
    let items = list_items(value).filter(|item| !item.eq_ignore_ascii_case(b"keep-alive"));
    items.filter_map(|item| HeaderName::from_bytes(item).ok())
}

pub(crate) fn is_hop_by_hop(name: &HeaderName) -> bool {
    matches!(
        name.as_str(),
        "connection"
            | "keep-alive"
            | "proxy-authenticate"
            | "proxy-authorization"
            | "proxy-connection"
            | "te"
            | "transfer-encoding"
            | "upgrade"
    )
}

/// Returns whether a header describes the client, which must not choose what the backend sees.
pub(crate) fn is_forged(name: &HeaderName) -> bool {
    let name = name.as_str();
    let is_known =
        |name: &str| name.starts_with("x-forwarded-") || matches!(name, "x-real-ip" | "x-scheme");
    // CGI and WSGI read an underscore as a hyphen.
    name == "forwarded"
        || is_known(name)
        || name.starts_with('x') && name.contains('_') && is_known(&name.replace('_', "-"))
}

/// Returns whether a header is passed on from a trusted proxy. `X-Forwarded-For` and
/// `X-Forwarded-Proto` are not: they determine the [`Visitor`], and are written again from that.
fn is_relayable(name: &HeaderName) -> bool {
    name.as_str().starts_with("x-forwarded-")
        && ![X_FORWARDED_FOR, X_FORWARDED_PROTO, probe::MARK].contains(name)
}

/// Removes a header, and returns its lines as one list, unless they are all empty.
fn take_list(headers: &mut HeaderMap, name: HeaderName) -> Option<HeaderValue> {
    let lines = headers.get_all(&name).iter().map(HeaderValue::as_bytes);
    let list = Vec::from_iter(lines.filter(|line| !line.is_empty())).join(&b", "[..]);
    headers.remove(name);
    HeaderValue::try_from(list).ok().filter(|list| !list.is_empty())
}

/// Returns the port of the first host in a list.
fn first_port(hosts: &HeaderValue) -> Option<u16> {
    Authority::try_from(list_items(hosts).next()?).ok()?.port_u16()
}

/// Removes the hop-by-hop headers, those that `Connection` names, and those that `also` selects.
pub(crate) fn remove_hop_by_hop(headers: &mut HeaderMap, also: impl Fn(&HeaderName) -> bool) {
    let mut names = Vec::new();
    for (name, value) in &*headers {
        if name == CONNECTION {
            names.extend(listed_names(value));
        }
        if is_hop_by_hop(name) || also(name) {
            names.push(name.clone());
        }
    }
    for name in names {
        headers.remove(name);
    }
}
