//! Takes one request through its route to an endpoint, and brings the response back.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use http::header::{CONNECTION, CONTENT_TYPE, HOST, SET_COOKIE};
use http::request::Parts;
use http::{HeaderValue, Response, StatusCode, Version};
use http_body_util::LengthLimitError;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use isopod_base::{hex, id};
use tracing::{Instrument, Level, Span};

use crate::access_log::{Delivery, Record};
use crate::admission::OpenRequest;
use crate::clock::now_ms;
use crate::config::Challenge;
use crate::exchange::{Exchange, Refusal};
use crate::health::{Fault, Incident, Limit};
use crate::hold::Hold;
use crate::interim::Interim;
use crate::server::Session;
use crate::table::{ActiveRoute, Table};
use crate::traffic::Outcome;
use crate::upload::UploadError;
use crate::upstream::{Connection, Failure, Progress, Reply, Target};
use crate::{Body, Cause, Protocol, body_of, compress, forward_auth, probe};

/// The endpoints that a request is tried on before it is held.
const ENDPOINTS_TRIED_MAX: usize = 4;
/// The times that a repeatable request is sent.
const SENDS_MAX: usize = 4;
/// The cause of a failure in which the proxy had no part.
pub(crate) const SENT_BY_BACKEND: &str = "the backend itself sent the status";

impl Session {
    /// Answers a request. At `debug`, all lines about it carry a random id.
    pub(crate) fn respond(
        self: &Arc<Self>,
        head: Parts,
        body: Option<Body>,
        interim: Interim<'_>,
    ) -> impl Future<Output = Response<Delivery>> {
        // At other levels the macro evaluates no field, so the id costs nothing.
        let span = tracing::debug_span!("proxy", request = %hex::encode(id::random_bytes::<4>()));
        self.deliver(head, body, interim).instrument(span)
    }

    /// Wraps the response in a [`Delivery`], which keeps the request open until its body is sent.
    async fn deliver(
        self: &Arc<Self>,
        head: Parts,
        body: Option<Body>,
        interim: Interim<'_>,
    ) -> Response<Delivery> {
        tracing::debug!(
            client = %self.origin.peer,
            method = %head.method,
            host = shown_host(&head),
            path = shown_path(&head),
            tls = self.origin.is_tls,
            "received a request"
        );
        let is_http2 = head.version == Version::HTTP_2;
        self.activity.is_http2.store(is_http2, Ordering::Relaxed);
        let open = OpenRequest::new(&self.activity);
        let span = if tracing::enabled!(Level::DEBUG) { Span::current() } else { Span::none() };
        let mut delivery = Delivery { body: Body::default(), record: None, request: open, span };

        let mut response = self.answer(head, body, interim, &mut delivery).await;
        let status = response.status();
        tracing::debug!(status = status.as_u16(), "responding");
        if let Some(record) = &mut delivery.record {
            record.entry.status = status.as_u16();
        }

        // The client must learn of a close before it sends its next request. After a refusal, the
        // rest of an upload is not read as a body any more.
        let cuts_upload =
            !status.is_success() && self.activity.has_unread_body.load(Ordering::Relaxed);
        if (cuts_upload || self.proxy.is_draining()) && !is_http2 && !status.is_informational() {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        *response.version_mut() = Version::HTTP_11;
        response.map(|body| Delivery { body, ..delivery })
    }

    /// Routes and forwards a request, and records its outcome. Probes are not recorded.
    async fn answer(
        self: &Arc<Self>,
        head: Parts,
        body: Option<Body>,
        interim: Interim<'_>,
        delivery: &mut Delivery,
    ) -> Response<Body> {
        let began = Instant::now();
        let table = self.proxy.table();
        if let Some(answer) = challenge_answer(&table, head.uri.path()) {
            tracing::debug!("answering a CA's HTTP-01 challenge");
            return Response::new(body_of(answer));
        }

        let is_probe =
            head.headers.get(probe::MARK).is_some_and(|mark| mark == self.proxy.probe_secret());
        if table.logs_requests && !is_probe {
            delivery.record = Some(self.record(&head, began, true));
        }

        let routed = Exchange::new(head, body, interim, &self.origin).and_then(|mut exchange| {
            let active = table.find(&mut exchange)?;
            exchange.admit(&active.route)?;
            Ok((exchange, active))
        });
        let (mut exchange, active) = match routed {
            Ok(routed) => routed,
            Err(refusal) => return self.refuse_unrouted(refusal, began),
        };
        exchange.is_probe = is_probe;
        log_chosen_route(active, &exchange);
        record_route(delivery, active, &exchange);

        let cached =
            active.route.compresses.then(|| compress::restore_tags(&mut exchange.head.headers));
        let pending = (!is_probe).then(|| active.state.traffic.begin(began));
        let result = self.forward(active, &mut exchange, &mut delivery.request).await;
        if let Some(mut pending) = pending {
            pending.outcome = self.count_outcome(active, &exchange, &result, began, delivery);
        }
        record_route(delivery, active, &exchange);

        let response = finish_response(result, active, &exchange, cached);
        if !is_probe {
            self.proxy.metrics.observe(began.elapsed());
            active.responses.count(response.status());
        }
        response
    }

    /// Answers and counts a request that no route has admitted.
    fn refuse_unrouted(&self, refusal: Refusal, began: Instant) -> Response<Body> {
        let response = refusal.into_response();
        self.proxy.metrics.observe(began.elapsed());
        self.proxy.metrics.unrouted.count(response.status());
        response
    }

    /// Adds a request's outcome to its route's health, and logs a failure.
    fn count_outcome(
        &self,
        active: &ActiveRoute,
        exchange: &Exchange<'_>,
        result: &Result<Response<Body>, Refusal>,
        began: Instant,
        delivery: &mut Delivery,
    ) -> Outcome {
        let fault = match result {
            Ok(response) => response.status().is_server_error().then_some(Fault::ServerError),
            Err(Refusal::Incident(incident)) => Some(incident.fault),
            Err(_) => None,
        };
        let now_ms = now_ms();
        active.state.count(fault, now_ms);

        if let Some(has_failed) = has_path_failed(result) {
            let method = exchange.head.method.as_str();
            active.state.paths.count(method, exchange.routed_path(), has_failed, now_ms);
        }

        let was_for_backend = result.is_ok() || fault.is_some();
        if was_for_backend {
            active.state.set_last_fault(fault);
        }
        if let Some(fault) = fault {
            self.log_failure(active, exchange, fault, result, began, delivery);
            return Outcome::Error;
        }
        match result {
            Ok(response) if response.status().is_client_error() => Outcome::ClientError,
            _ => Outcome::Other,
        }
    }

    /// Applies the route's limit and middlewares, and then gets a response from its backend.
    async fn forward(
        self: &Arc<Self>,
        active: &ActiveRoute,
        exchange: &mut Exchange<'_>,
        open: &mut OpenRequest,
    ) -> Result<Response<Body>, Refusal> {
        let route = &active.route;
        if open.join(&active.state) > active.requests_max {
            tracing::debug!(limit = active.requests_max, "the route has too many open requests");
            self.proxy.metrics.limits.record(Limit::Requests, active.requests_max);
            return Err(Incident::new(Fault::Overloaded).into());
        }

        let cookie = route.sticky.as_ref().and_then(|sticky| sticky.read(&exchange.head.headers));
        for middleware in &route.middlewares {
            if let Err(refusal) = middleware.on_request(exchange, self, &active.rate).await {
                tracing::debug!(
                    step = middleware.name(),
                    "a step of the route answers the request"
                );
                return Err(refusal);
            }
        }
        // This follows the middlewares, since basic auth may need a reserved `Authorization`.
        forward_auth::remove_reserved(&mut exchange.head.headers, &route.reserved_headers);
        exchange.count_hop()?;
        if exchange.has_doubtful_body() {
            let probed = Box::pin(exchange.probe_body()).await;
            probed.map_err(|cause| client_fault(&cause).unwrap_or(StatusCode::BAD_REQUEST))?;
        }

        let (endpoint, reply) = self.send(active, cookie.as_deref(), exchange).await?;
        let Reply { mut response, upgraded } = reply;
        if let Some(backend) = upgraded {
            let unasked =
                || Incident::caused(Fault::BadResponse, endpoint, &"an unasked upgrade".into());
            let client = exchange.upgrade.take().ok_or_else(unasked)?;
            let mut open = OpenRequest::new(&self.activity);
            open.join(&active.state);
            tokio::spawn(Arc::clone(self).tunnel(client, backend, open).in_current_span());
        }

        if let Some(sticky) = &route.sticky {
            let value = sticky.value(endpoint);
            let has_cookie = cookie.as_ref() == Some(&value);
            if !has_cookie && let Some(header) = sticky.header(&value) {
                response.headers_mut().append(SET_COOKIE, header);
            }
        }
        Ok(response)
    }

    /// Tries endpoints until one responds, for as long as the request can be repeated or held.
    async fn send(
        &self,
        first: &ActiveRoute,
        cookie: Option<&str>,
        exchange: &mut Exchange<'_>,
    ) -> Result<(SocketAddr, Reply), Refusal> {
        let is_repeatable = exchange.head.method.is_idempotent() && exchange.body.is_none();
        let mut latest: Option<Arc<ActiveRoute>> = None;
        let mut tried = Vec::new();
        let mut times_sent = 0;
        let mut hold = None;
        loop {
            let active = latest.as_deref().unwrap_or(first);
            let (incident, progress) = match active.pick(cookie, &tried) {
                None => (Incident::new(Fault::NoBackend), Progress::Unsent),
                Some(endpoint) => {
                    let failure = match self.attempt(active, endpoint, exchange).await? {
                        Ok(reply) => return Ok((endpoint, reply)),
                        Err(failure) => failure,
                    };
                    if let Some(status) = client_fault(&failure.cause) {
                        let cause = isopod_base::chain(&*failure.cause);
                        tracing::debug!("the client's upload has failed: {cause}");
                        return Err(status.into());
                    }
                    tried.push(endpoint);
                    (Incident::caused(failure.fault(), endpoint, &failure.cause), failure.progress)
                }
            };

            // A held request tries again every few milliseconds, and logs only its outcome.
            if hold.is_none() {
                tracing::debug!(?progress, "an attempt has failed: {}", incident.cause);
            }

            times_sent += usize::from(progress != Progress::Unsent);
            let Some(next) = self.route_for_retry(first, progress, is_repeatable, times_sent)
            else {
                return Err(incident.into());
            };

            let has_untried = next.route.endpoints.iter().any(|address| !tried.contains(address));
            let may_try_another = has_untried && tried.len() < ENDPOINTS_TRIED_MAX;
            if progress == Progress::Unsent && !may_try_another {
                let limits = &self.proxy.metrics.limits;
                if exchange.is_probe || !Box::pin(Hold::wait(&mut hold, &next, limits)).await {
                    tracing::debug!(held = hold.is_some(), "giving up: {}", incident.cause);
                    return Err(incident.into());
                }
                tried.clear();
            }
            latest = Some(next);
        }
    }

    /// Returns the current version of a request's route, unless the request must not be repeated.
    fn route_for_retry(
        &self,
        first: &ActiveRoute,
        progress: Progress,
        is_repeatable: bool,
        times_sent: usize,
    ) -> Option<Arc<ActiveRoute>> {
        if let Some(reason) = why_not_repeat(progress, is_repeatable, times_sent) {
            tracing::debug!("not repeating the request: {reason}");
            return None;
        }

        // During a rollout the table changes. The request has passed only this route's guards.
        let next = self.proxy.table().successor(&first.route);
        if next.is_none() {
            tracing::debug!("not repeating the request: its route is gone");
        }
        next
    }

    /// Sends a request to one endpoint. The outer error is the end of the route's `timeout`.
    async fn attempt(
        &self,
        active: &ActiveRoute,
        endpoint: SocketAddr,
        exchange: &mut Exchange<'_>,
    ) -> Result<Result<Reply, Failure>, Incident> {
        exchange.backend = Some(endpoint);
        let protocol = protocol_for(active.route.protocol, exchange);
        let target = Target::new(endpoint, protocol, exchange.authority.host());
        // Without its route, the request has no other endpoint to turn to.
        let is_routed = || {
            let latest = self.proxy.table().successor(&active.route);
            latest.is_none_or(|it| it.route.endpoints.contains(&endpoint))
        };
        let sending = self.pool.send(&self.proxy.dialer, target, &is_routed, exchange);

        let result = match active.route.timeout {
            None => sending.await,
            Some(time) => Box::pin(tokio::time::timeout(time, sending)).await.map_err(|_| {
                let cause = format!("{endpoint}: no response within {time:?}");
                Incident { fault: Fault::Timeout, cause }
            })?,
        };
        if let Ok(reply) = &result {
            let status = reply.response.status().as_u16();
            tracing::debug!(backend = %endpoint, ?protocol, status, "the backend has answered");
            active.state.mark_answered();
        }
        Ok(result)
    }

    /// Joins the two connections after an upgrade. The session counts as open meanwhile.
    async fn tunnel(
        self: Arc<Self>,
        client: OnUpgrade,
        mut backend: Box<Connection>,
        _open: OpenRequest,
    ) {
        if backend.send_rest().await.is_err() {
            tracing::debug!("the backend's connection has broken before the upgrade");
            return;
        }
        let Ok(client) = client.await else {
            tracing::debug!("the client's connection has broken before the upgrade");
            return;
        };

        self.activity.has_unread_body.store(false, Ordering::Relaxed);
        if let Err(error) = backend.join(TokioIo::new(client)).await {
            tracing::debug!(%error, "an upgraded connection has broken");
        }
    }

    /// Begins a line of the access log. With `is_traced`, the process's own log gets it too.
    fn record(&self, head: &Parts, began: Instant, is_traced: bool) -> Box<Record> {
        Record::new(head, self.origin.peer, began, self.proxy.access_log(), is_traced)
    }

    /// Logs the cause of a status from 500 on. The access log gets a line even if
    /// `logs_requests` is off.
    fn log_failure(
        &self,
        active: &ActiveRoute,
        exchange: &Exchange<'_>,
        fault: Fault,
        result: &Result<Response<Body>, Refusal>,
        began: Instant,
        delivery: &mut Delivery,
    ) {
        let (status, cause) = match result {
            Err(Refusal::Incident(incident)) => (fault.status(), incident.cause.clone()),
            Err(_) => return,
            Ok(response) => {
                let backend =
                    exchange.backend.map(|address| address.to_string()).unwrap_or_default();
                (response.status(), format!("{backend}: {SENT_BY_BACKEND}"))
            }
        };

        if let Some(omitted) = active.state.log.admit(now_ms()) {
            tracing::warn!(
                route = active.route.name,
                host = %exchange.host(),
                status = status.as_u16(),
                omitted = (omitted > 0).then_some(omitted),
                "a request failed: {cause}"
            );
            delivery.record.get_or_insert_with(|| self.record(&exchange.head, began, false));
        }
        if let Some(record) = &mut delivery.record {
            record.entry.error = Some(cause);
        }
    }
}

/// Returns whether a backend has failed at a request's path, or `None` if the request never got there.
fn has_path_failed(result: &Result<Response<Body>, Refusal>) -> Option<bool> {
    match result {
        // Many servers answer a method that they do not know with 501.
        Ok(response) if response.status() == StatusCode::NOT_IMPLEMENTED => None,
        Ok(response) => Some(response.status().is_server_error()),
        Err(Refusal::Incident(incident)) => {
            matches!(incident.fault, Fault::Timeout | Fault::BadResponse).then_some(true)
        }
        Err(_) => None,
    }
}

fn log_chosen_route(active: &ActiveRoute, exchange: &Exchange<'_>) {
    tracing::debug!(
        route = active.route.name,
        backends = ?active.route.endpoints,
        visitor = %exchange.visitor.address,
        probe = exchange.is_probe.then_some(true),
        "chose a route"
    );
}

/// Applies the route's middlewares to a response or a refusal. `cached` is set if the route
/// compresses.
fn finish_response(
    result: Result<Response<Body>, Refusal>,
    active: &ActiveRoute,
    exchange: &Exchange<'_>,
    cached: Option<compress::CachedForm>,
) -> Response<Body> {
    let mut response = result.unwrap_or_else(Refusal::into_response);
    for middleware in active.route.middlewares.iter().rev() {
        middleware.on_response(response.headers_mut(), exchange.visitor.is_tls);
    }
    if let Some(cached) = cached {
        compress::apply(&exchange.head, cached, &mut response);
    }
    response
}

/// Returns the reason why a request must not be sent again after a failed attempt, if there is one.
fn why_not_repeat(
    progress: Progress,
    is_repeatable: bool,
    times_sent: usize,
) -> Option<&'static str> {
    match progress {
        Progress::Unsent => None,
        Progress::Sent if is_repeatable && times_sent < SENDS_MAX => None,
        Progress::Sent if is_repeatable => Some("it was sent too often"),
        Progress::Sent | Progress::Answered => Some("the backend may have acted on it"),
    }
}

/// Returns the host that a request names, before it has been checked.
fn shown_host(head: &Parts) -> Option<&str> {
    let header = || head.headers.get(HOST)?.to_str().ok();
    // Anything before an `@` would be a user's name and password.
    head.uri.host().or_else(header)?.rsplit('@').next()
}

/// Returns the path without the query, which may hold secrets, and without a challenge's token.
fn shown_path(head: &Parts) -> &str {
    let path = head.uri.path();
    if path.starts_with(Challenge::PATH_PREFIX) { Challenge::PATH_PREFIX } else { path }
}

/// Adds a request's visitor, route and backend to its line in the access log.
fn record_route(delivery: &mut Delivery, active: &ActiveRoute, exchange: &Exchange<'_>) {
    if let Some(record) = &mut delivery.record {
        record.entry.client = exchange.visitor.address;
        record.entry.route.clone_from(&active.route.name);
        record.entry.backend = exchange.backend;
    }
}

/// Returns the protocol for one request. An upgrade needs HTTP/1.1, and gRPC needs HTTP/2.
fn protocol_for(configured: Protocol, exchange: &Exchange<'_>) -> Protocol {
    let is_grpc = || {
        let kind = exchange.head.headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
        kind.is_some_and(|kind| {
            kind == b"application/grpc" || kind.starts_with(b"application/grpc+")
        })
    };
    match configured {
        Protocol::H2c if exchange.upgrade.is_some() => Protocol::Http,
        Protocol::H2 if exchange.upgrade.is_some() => Protocol::Https,
        Protocol::Https if exchange.upgrade.is_none() && is_grpc() => Protocol::H2,
        other => other,
    }
}

/// Returns the answer to an HTTP-01 challenge of ours. Other tokens are routed, as to cert-manager.
fn challenge_answer(table: &Table, path: &str) -> Option<String> {
    let token = path.strip_prefix(Challenge::PATH_PREFIX)?;
    let challenge = table.challenges.iter().find(|challenge| challenge.token == token)?;
    Some(challenge.key_authorization.clone())
}

/// Returns the status for a failure that is the client's, and must not count against the backend.
fn client_fault(cause: &Cause) -> Option<StatusCode> {
    let top: &(dyn Error + 'static) = &**cause;
    std::iter::successors(Some(top), |&error| error.source()).find_map(|error| {
        if error.is::<LengthLimitError>() {
            Some(StatusCode::PAYLOAD_TOO_LARGE)
        } else if error.is::<UploadError>() {
            Some(StatusCode::BAD_REQUEST)
        } else {
            None
        }
    })
}
