//! The path of every request: authentication, flow control, authorization, then routing.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use http::header::{AUTHORIZATION, CACHE_CONTROL, CONNECTION, HeaderValue, WARNING};
use http::request::Parts;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::{Body, Incoming};
use tracing::Instrument;

use crate::access::{Authenticator, Authorizer, User};
use crate::aggregation::Aggregator;
use crate::audit::{Audit, Trail};
use crate::call::{Call, Warnings};
use crate::connect::Connector;
use crate::custom::Definitions;
use crate::decode::Input;
use crate::encode::{Encoder, Response, header, respond_error};
use crate::flow_control::FlowControl;
use crate::metrics::{AUTHENTICATIONS, CERTIFICATE_LIFETIME, Metrics, REJECTIONS};
use crate::objects::Objects;
use crate::paths::Paths;
use crate::registry::Served;
use crate::request::RequestInfo;
use crate::routes::AddedRoutes;
use crate::tls::ClientCertificate;
use crate::verbs::Verbs;
use crate::{ApiError, ROUTES_PATH, Result, RouteRequest, Server};

const BODY_BYTES_MAX: usize = 3 << 20;
/// The limit for producing a response's head. A watch's body has its own.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const DISCARD_BYTES_MAX: usize = 4 * BODY_BYTES_MAX;
const DISCARD_TIMEOUT: Duration = Duration::from_secs(2);
const WARNING_LENGTH_MAX: usize = 1024;

/// The number of the next request in the debug log.
static NEXT_REQUEST_ID: AtomicU64 = AtomicU64::new(1);

/// A request, and the state that outlives a failure to answer it.
struct Exchange {
    parts: Parts,
    body: Incoming,
    info: RequestInfo,
    peer: IpAddr,
    warnings: Warnings,
    trail: Option<Trail>,
}

impl Exchange {
    /// Reads the body, and records it in the audit trail.
    async fn input(&mut self) -> Result<Input> {
        let media_type =
            header(&self.parts.headers, "content-type").split(';').next().unwrap_or_default();
        let input = Input {
            media_type: media_type.trim().to_ascii_lowercase(),
            bytes: read(&mut self.body).await?,
        };
        if let Some(trail) = &mut self.trail {
            trail.set_request(&input);
        }
        Ok(input)
    }

    /// Reads a request for an added route. Its body may hold credentials, so it is not audited.
    async fn route_request(
        &mut self,
        user: User,
        certificate: &ClientCertificate,
    ) -> Result<RouteRequest> {
        Ok(RouteRequest {
            method: self.parts.method.clone(),
            path: self.info.path[ROUTES_PATH.len()..].to_owned(),
            query: self.parts.uri.query().unwrap_or_default().to_owned(),
            body: read(&mut self.body).await?,
            user,
            certificate_expiry_s: certificate.subject().map(|subject| subject.not_after_s),
            peer: self.peer,
        })
    }
}

/// Returns the time for an answer to begin. The parameter `timeout` can only shorten it.
fn time_limit(info: &RequestInfo) -> Result<Duration> {
    // Streams and the added routes leave the parameter to their own handlers.
    let is_stream = info.verb == "watch"
        || matches!(&*info.subresource, "attach" | "exec" | "log" | "portforward" | "proxy");
    let asked = info.query.get("timeout");
    if asked.is_empty() || is_stream || info.path.starts_with(ROUTES_PATH) {
        return Ok(REQUEST_TIMEOUT);
    }

    let asked_ns = isopod_base::units::parse_signed_duration_ns(asked).map_err(|cause| {
        ApiError::bad_request(format!("invalid timeout specified in the request URL - {cause}"))
    })?;
    Ok(match u64::try_from(asked_ns) {
        Ok(ns @ 1..) => Duration::from_nanos(ns).min(REQUEST_TIMEOUT),
        _ => REQUEST_TIMEOUT,
    })
}

/// The filters that every request passes, and the handlers behind them.
pub(crate) struct Pipeline {
    pub(crate) authenticator: Arc<Authenticator>,
    pub(crate) audit: Option<Audit>,
    pub(crate) flow_control: FlowControl,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) objects: Objects,
    pub(crate) definitions: Arc<Definitions>,
    pub(crate) added_routes: AddedRoutes,
    pub(crate) aggregator: Arc<Aggregator>,
    pub(crate) connector: Connector,
    pub(crate) verbs: Verbs,
    pub(crate) paths: Paths,
}

impl Pipeline {
    /// Answers a request. `server` is needed only for the added routes and for its own pages.
    pub(crate) async fn handle(
        &self,
        server: &Server,
        request: http::Request<Incoming>,
        certificate: &ClientCertificate,
        peer: IpAddr,
    ) -> Response {
        let started = Instant::now();
        let (parts, body) = request.into_parts();
        let info = RequestInfo::parse(&parts.method, &parts.uri);
        let mut exchange =
            Exchange { parts, body, info, peer, warnings: Warnings::default(), trail: None };

        // The fields are evaluated only if the span is enabled. The query is left out, since it holds
        // the arguments of an exec.
        let span = tracing::debug_span!(
            "request",
            id = NEXT_REQUEST_ID.fetch_add(1, Ordering::Relaxed),
            verb = exchange.info.verb,
            path = exchange.info.path,
            %peer,
        );
        let time_limit = time_limit(&exchange.info);
        // Boxing keeps the state of every verb out of the future that the connection moves around.
        let answer =
            Box::pin(self.answer(server, &mut exchange, certificate).instrument(span.clone()));
        let limited = async move {
            tokio::time::timeout(time_limit?, answer).await.unwrap_or_else(|_| Err(timed_out()))
        };
        let result = limited.await;
        let mut response = result.unwrap_or_else(|error| {
            span.in_scope(|| log_failure(&exchange.info, &error));
            respond_error(&error)
        });
        let Exchange { parts, body, info, warnings, trail, .. } = exchange;
        if !discard(body).await && parts.version < http::Version::HTTP_2 {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }

        add_common_headers(&mut response, &warnings);

        let code = response.status().as_u16();
        tracing::debug!(parent: &span, method = %parts.method, code, "answered");
        self.metrics.record_request(&self.objects.registry, &info, code, started.elapsed());
        match trail {
            Some(trail) => trail.finish(response, &warnings).await,
            None => response,
        }
    }

    async fn answer(
        &self,
        server: &Server,
        exchange: &mut Exchange,
        certificate: &ClientCertificate,
    ) -> Result<Response> {
        let user = self.identify(exchange, certificate).await;
        if let Some(routes) = self.added_routes.open_for(&exchange.info.path) {
            // These routes check their callers themselves, so failed authentication is no refusal.
            let user = user.unwrap_or_else(|_| User::anonymous());
            // All anonymous callers have one name. The address keeps them in separate lanes.
            let lane = format!("{}@{}", user.name, exchange.peer);
            let _seat = self.flow_control.seat(&lane, &exchange.info).await?;
            return self
                .added_routes
                .respond(server, Some(routes), &exchange.route_request(user, certificate).await?)
                .await;
        }

        let user = user?;
        tracing::debug!(user = user.name, "authenticated");
        let seat = self.flow_control.seat(&user.name, &exchange.info).await;
        let _seat = seat.inspect_err(|_| self.metrics.count(&REJECTIONS, &["queue-full"]))?;
        let _inflight = self.metrics.start_request(exchange.info.verb);
        self.authorize(&user, exchange).await?;
        crate::fence::check(&self.objects, &exchange.parts.headers).await?;

        if exchange.info.path.starts_with(ROUTES_PATH) {
            return self
                .added_routes
                .respond(server, None, &exchange.route_request(user, certificate).await?)
                .await;
        }

        if let Some(service) = self.aggregator.extension_for(&exchange.info.path) {
            let body = exchange.input().await?.bytes;
            return Ok(self
                .aggregator
                .forward(service.value(), &user, &exchange.parts, body)
                .await);
        }

        if exchange.info.is_resource() {
            return self.route_resource(user, exchange).await;
        }
        if let Some(page) =
            server.zpages.respond(&exchange.info, header(&exchange.parts.headers, "accept"))
        {
            return page;
        }
        self.paths.respond(&user, &exchange.info, &exchange.parts).await
    }

    /// Authorizes a request, and notes the decision for its audit event.
    async fn authorize(&self, user: &User, exchange: &mut Exchange) -> Result<()> {
        let mut verdict = self.authorizer.authorize(user, &exchange.info);
        // Another server may have just stored the permission.
        if verdict.is_err() && self.objects.catch_up().await {
            verdict = self.authorizer.authorize(user, &exchange.info);
        }

        if exchange.trail.is_some() {
            let decision = if verdict.is_ok() { "allow" } else { "forbid" };
            let reason = verdict.as_deref().unwrap_or_default();
            exchange.warnings.annotate("authorization.k8s.io/decision", decision);
            exchange.warnings.annotate("authorization.k8s.io/reason", reason);
        }
        verdict.map(drop)
    }

    /// Returns the user that a request acts as, and starts its audit trail.
    async fn identify(
        &self,
        exchange: &mut Exchange,
        certificate: &ClientCertificate,
    ) -> Result<User> {
        let Exchange { parts, info, peer, trail, .. } = exchange;
        let mut caller = self.authenticator.authenticate(certificate, &parts.headers, info).await;
        // Another server may have just stored the token, or the object that it is bound to.
        if caller.is_err()
            && parts.headers.contains_key(AUTHORIZATION)
            && self.objects.catch_up().await
        {
            caller = self.authenticator.authenticate(certificate, &parts.headers, info).await;
        }

        self.metrics.count(&AUTHENTICATIONS, &[if caller.is_ok() { "success" } else { "error" }]);
        if let Some(subject) = certificate.subject() {
            self.metrics.observe(&CERTIFICATE_LIFETIME, &[], subject.remaining_life());
        }

        if let Some(audit) = &self.audit {
            *trail = audit.begin(caller.as_ref().unwrap_or(&User::default()), info, parts, *peer);
        }
        if !parts.headers.keys().any(|name| name.as_str().starts_with("impersonate-")) {
            return caller;
        }

        let impersonation =
            self.authorizer.impersonate(&caller?, &parts.headers, &info.attributes())?;
        if let Some(trail) = trail {
            trail.set_impersonated(&impersonation);
        }
        Ok(impersonation.user)
    }

    async fn route_resource(&self, user: User, exchange: &mut Exchange) -> Result<Response> {
        let Exchange { info, parts, warnings, .. } = &*exchange;
        let find = || self.objects.registry.find(&info.group, &info.version, &info.resource);
        let mut served = find();
        // Another server may have just stored the CustomResourceDefinition.
        if served.is_none() && self.objects.catch_up().await {
            self.definitions.refresh();
            served = find();
        }

        let served = served.ok_or_else(ApiError::no_route)?;
        check_route(&served, info, &parts.method)?;

        if crate::connect::handles(&info.subresource) {
            let call = Call::new(user, served, info, header(&parts.headers, "user-agent"))?;
            let call = Call { warnings: warnings.clone(), ..call };
            let body = read(&mut exchange.body).await?;
            return Box::pin(self.connector.connect(&call, &exchange.info, &exchange.parts, body))
                .await;
        }

        let encoder =
            Encoder::negotiate(Arc::clone(&served), header(&parts.headers, "accept"), info)?;
        let call = Call::new(user, served, info, header(&parts.headers, "user-agent"))?;
        let call = Call { warnings: warnings.clone(), ..call };
        if let Some(warning) = call.served.strategy.deprecation_warning() {
            warnings.add(warning);
        }

        let input = exchange.input().await?;
        let Exchange { info, parts, .. } = &*exchange;
        let response = self.verbs.dispatch(call, info, &input, encoder).await?;
        Ok(if info.verb == "watch" {
            crate::websocket::upgrade_watch(parts, response)
        } else {
            response
        })
    }
}

/// Refuses a verb that a resource does not have, and a URL that does not fit its scope or the verb.
fn check_route(served: &Served, info: &RequestInfo, method: &http::Method) -> Result<()> {
    let verbs = match info.subresource.as_str() {
        "" => &served.verbs[..],
        name => served.subresource(name).ok_or_else(ApiError::no_route)?.verbs,
    };

    let reads_collection = matches!(info.verb, "list" | "watch");
    // Only a list or a watch can span all namespaces. Without its namespace, a named object has no
    // route (404), while a collection has one that lacks the verb (405).
    let lacks_namespace = served.namespaced && info.namespace.is_empty() && !reads_collection;
    let has_wrong_scope = if served.namespaced {
        lacks_namespace && !info.name.is_empty()
    } else {
        !info.namespace.is_empty() && !served.is("Namespace")
    };
    if has_wrong_scope || (info.has_suffix && info.subresource != "proxy") {
        return Err(ApiError::no_route());
    }

    let is_misaddressed = match info.verb {
        "create" => !info.name.is_empty() && info.subresource.is_empty(),
        "update" | "patch" => info.name.is_empty(),
        _ => false,
    };
    // OPTIONS maps to no API verb, so it is not in `verbs`. Only a rule for all verbs authorizes it.
    let is_preflight = info.subresource == "proxy" && *method == http::Method::OPTIONS;
    let is_served = verbs.contains(&info.verb) || is_preflight;
    if !is_served || is_misaddressed || lacks_namespace {
        return Err(ApiError::method_not_allowed());
    }
    Ok(())
}

fn timed_out() -> ApiError {
    ApiError::new(504, "Timeout", "Timeout: request did not complete within the allotted timeout")
}

/// Adds the request's warnings, and `Cache-Control` unless the handler has set it.
fn add_common_headers(response: &mut Response, warnings: &Warnings) {
    let headers = response.headers_mut();
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-cache, private"));
    for warning in warnings.take().iter().filter_map(|text| warning_header(text)) {
        headers.append(WARNING, warning);
    }
}

/// Logs the reason for which a request failed.
fn log_failure(info: &RequestInfo, error: &ApiError) {
    let ApiError { code, reason, .. } = *error;
    match code {
        // The message names the rule of the authorizer or of admission.
        403 => tracing::debug!(cause = %error, "forbidden"),
        500 => {
            tracing::warn!(verb = info.verb, path = info.path, cause = %error, "a request failed")
        }
        // Other messages may quote the body, which may be a Secret.
        _ => tracing::debug!(code, reason, "refused"),
    }
}

async fn read(body: &mut Incoming) -> Result<bytes::Bytes> {
    let message = || format!("Request entity too large: limit is {BODY_BYTES_MAX}");
    let too_large = || ApiError::new(413, "RequestEntityTooLarge", message());
    if body.size_hint().lower() > BODY_BYTES_MAX as u64 {
        return Err(too_large());
    }
    match Limited::new(body, BODY_BYTES_MAX).collect().await {
        Ok(collected) => Ok(collected.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(too_large()),
        Err(error) => Err(ApiError::bad_request(error)),
    }
}

/// Reads the rest of a refused body, within limits, because a client that is still sending would
/// see a reset in place of the answer. Returns whether the body ended.
async fn discard(body: Incoming) -> bool {
    let mut body = Limited::new(body, DISCARD_BYTES_MAX);
    let rest = async {
        while let Some(frame) = body.frame().await {
            if frame.is_err() {
                return false;
            }
        }
        true
    };
    tokio::time::timeout(DISCARD_TIMEOUT, rest).await.unwrap_or(false)
}

/// Returns a `Warning` header. Control characters are removed, since a header cannot hold them.
fn warning_header(text: &str) -> Option<HeaderValue> {
    let text: String = text.chars().filter(|c| !c.is_control()).take(WARNING_LENGTH_MAX).collect();
    HeaderValue::from_bytes(
        format!("299 - \"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")).as_bytes(),
    )
    .ok()
}
