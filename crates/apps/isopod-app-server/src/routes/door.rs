//! The two ways to the routes: the engine's socket, and the proxy. Both end in the audit log.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use bytes::Bytes;
use futures_util::StreamExt;
use http::{HeaderMap, HeaderValue, Method, Request, header};
use isopod_app_api::{CALLER_HEADER, Code, Problem, VERSION_HEADER};
use isopod_base::times::Timestamp;
use tower_service::Service;

use super::answer::{Refusal, stated_caller, visitor_address};
use super::audit::Visit;
use super::git::HOOKS_PATH;
use super::sign_in::SIGN_IN_PATH;
use crate::audit::Audit;
use crate::operations::queue::Queue;
use crate::people::{Credential, Registry, Watch};

const REJECTION_BYTES_MAX: usize = 4096;
/// The time in which a stranger must send a request's body. The proxy has few connections to this server.
const STRANGER_PATIENCE: Duration = Duration::from_secs(20);
/// A browser's WebSocket has no header but its subprotocols, so one of those carries the secret.
const SECRET_PROTOCOL: &str = "isopod.key.";
/// The headers of every answer to a visitor, unless it has its own.
const VISITOR_HEADERS: [(&str, &str); 4] = [
    ("cache-control", "no-store"),
    ("content-security-policy", "default-src 'none'; frame-ancestors 'none'"),
    ("strict-transport-security", "max-age=31536000"),
    ("x-content-type-options", "nosniff"),
];

/// Returns the file of the dashboard's page at a URL's path.
pub type Page = fn(&str) -> Option<http::Response<Bytes>>;

/// The entrance of a server.
#[derive(Clone)]
pub(crate) struct Door {
    router: Router,
    registry: Arc<Registry>,
    /// A dashboard's own server has no data root.
    audit: Option<Arc<Audit>>,
    page: Option<Page>,
}

impl Door {
    pub(crate) fn new(queue: Arc<Queue>) -> Self {
        let data_root = &queue.machine.data_root;
        let audit = (!queue.machine.is_private).then(|| Arc::new(Audit::of(data_root)));
        let registry = Arc::clone(&queue.registry);
        Self { router: super::router(queue).0, registry, audit, page: None }
    }

    pub(crate) fn with_page(self, page: Option<Page>) -> Self {
        Self { page, ..self }
    }

    /// Answers a request from the engine's socket.
    pub(crate) async fn answer(self, request: Request<Body>) -> Response {
        to_the_end(self.serve(request)).await
    }

    /// Answers a request that the proxy has passed on. Only its token or its signature gives it rights.
    pub(crate) async fn answer_visitor(self, request: Request<Body>) -> Response {
        let page = self.page.filter(|_| matches!(*request.method(), Method::GET | Method::HEAD));
        let mut response = match page.and_then(|page| page(request.uri().path())) {
            Some(file) => file.map(Body::from),
            None => to_the_end(self.serve_visitor(request)).await,
        };
        for (name, value) in VISITOR_HEADERS {
            response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
        }
        response
    }

    async fn serve(mut self, request: Request<Body>) -> Response {
        // The route refuses a caller that cannot be read.
        let stated = stated_caller(request.headers()).unwrap_or_default();
        let who = stated.name.clone().unwrap_or_else(|| "the socket".to_owned());
        let mut visit = visit(&request, who, None);

        let response = if stated.key.is_some() {
            let admitted = self.admit(request, Credential::Key(stated.into()), &mut visit).await;
            admitted.map_err(Refusal).into_response()
        } else {
            self.route(request).await
        };
        self.finish(visit, response)
    }

    async fn serve_visitor(mut self, request: Request<Body>) -> Response {
        let address = visitor_address(request.headers());
        let address = address.map_or_else(|| "unknown".to_owned(), |it| it.to_string());
        let mut visit = visit(&request, "a stranger".to_owned(), Some(address));

        let response = self.route_visitor(request, &mut visit).await.unwrap_or_else(|problem| {
            ([(header::WWW_AUTHENTICATE, "Bearer")], Refusal(problem)).into_response()
        });
        self.finish(visit, response)
    }

    async fn route_visitor(
        &mut self,
        request: Request<Body>,
        visit: &mut Visit,
    ) -> Result<Response, Problem> {
        let headers = request.headers();
        if headers.contains_key(CALLER_HEADER) {
            return Err(Problem::new(Code::Unauthorized, "a request over HTTPS states no caller"));
        }
        check_origin(headers)?;

        // These routes take no caller, and check a signature or a proof themselves.
        let is_hook = visit.method == Method::POST && visit.path.starts_with(HOOKS_PATH);
        if is_hook || visit.path.starts_with(SIGN_IN_PATH) {
            let overdue = async {
                tokio::time::sleep(STRANGER_PATIENCE).await;
                Problem::new(Code::Invalid, "the request is too slow")
            };
            return Ok(self.route(request.map(|body| until(body, overdue))).await);
        }
        let secret = bearer(headers)?;
        self.admit(request, Credential::Secret(secret), visit).await
    }

    /// Calls a route as the caller that a credential stands for, and for as long as it does.
    async fn admit(
        &mut self,
        mut request: Request<Body>,
        credential: Credential,
        visit: &mut Visit,
    ) -> Result<Response, Problem> {
        let caller = self.registry.identify(credential.clone()).await?;
        let stated = serde_json::to_vec(&caller).ok().and_then(|it| HeaderValue::try_from(it).ok());
        let stated = stated.ok_or_else(|| Problem::new(Code::Failed, "the role is invalid"))?;
        request.headers_mut().insert(CALLER_HEADER, stated);
        if let Some(name) = &caller.name {
            visit.who.clone_from(name);
        }

        let watch = Watch { registry: Arc::clone(&self.registry), credential, admitted: caller };
        request.extensions_mut().insert(watch.clone());
        let response = self.route(request.map(|body| checked_at_end(body, watch.clone()))).await;
        Ok(response.map(|body| match body.size_hint().exact() {
            Some(_) => body,
            None => until(body, watch.wait()),
        }))
    }

    /// Calls a route. Every refusal is a [`Problem`].
    async fn route(&mut self, request: Request<Body>) -> Response {
        let Ok(response) = self.router.call(request).await;
        let status = response.status();
        let kind = response.headers().get(header::CONTENT_TYPE);
        let is_accepted = status.is_success() || status.is_informational();
        if is_accepted || kind.is_some_and(|it| it == "application/json") {
            return response;
        }

        // The router or an extractor has refused it, with plain text or with nothing.
        let message = match axum::body::to_bytes(response.into_body(), REJECTION_BYTES_MAX).await {
            Ok(text) if !text.is_empty() => String::from_utf8_lossy(&text).into_owned(),
            _ => "this server has no such route: see /v1/openapi.json, or upgrade it".to_owned(),
        };
        (status, Json(Problem::new(Code::Invalid, message))).into_response()
    }

    fn finish(&self, visit: Visit, mut response: Response) -> Response {
        let caller = visit.who.clone();
        if let Some((audit, entry)) = self.audit.as_ref().zip(visit.into_entry(&response)) {
            audit.record(&caller, entry, Timestamp::now());
        }
        let version = HeaderValue::from_static(isopod_base::version::current());
        response.headers_mut().insert(VERSION_HEADER, version);
        response
    }
}

/// Serves a request even if its client leaves, so that a change always gets its entry.
async fn to_the_end(serving: impl Future<Output = Response> + Send + 'static) -> Response {
    tokio::spawn(serving).await.unwrap_or_else(|panic| Refusal::from(panic).into_response())
}

fn visit(request: &Request<Body>, who: String, address: Option<String>) -> Visit {
    Visit { method: request.method().clone(), path: request.uri().path().to_owned(), who, address }
}

/// Refuses the request of another site's page, such as an application's on a sibling domain. No cookie is a
/// credential, so this is a second defence.
fn check_origin(headers: &HeaderMap) -> Result<(), Problem> {
    let Some(origin) = headers.get(header::ORIGIN) else { return Ok(()) };
    let host = headers.get(header::HOST).map(HeaderValue::as_bytes);
    if host.is_some() && origin.as_bytes().strip_prefix(b"https://") == host {
        return Ok(());
    }
    Err(Problem::new(Code::Forbidden, "the request comes from another site's page"))
}

/// Returns the secret of a request's token or session.
fn bearer(headers: &HeaderMap) -> Result<String, Problem> {
    let text = |name| headers.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default();
    let mut protocols = text(header::SEC_WEBSOCKET_PROTOCOL).split(',').map(str::trim);
    let secret = match text(header::AUTHORIZATION).split_once(' ') {
        Some((scheme, secret)) if scheme.eq_ignore_ascii_case("bearer") => Some(secret.trim()),
        _ => protocols.find_map(|protocol| protocol.strip_prefix(SECRET_PROTOCOL)),
    };
    let message = "this needs a token, as `Authorization: Bearer TOKEN`";
    secret.map(str::to_owned).ok_or_else(|| Problem::new(Code::Unauthorized, message))
}

/// Makes a request's body fail unless its caller still has the same rights once it has arrived. Otherwise
/// somebody could begin a request, and finish it long after their removal.
fn checked_at_end(body: Body, watch: Watch) -> Body {
    if body.is_end_stream() {
        return body;
    }
    let pieces = until(body, watch.clone().wait()).into_data_stream();
    let end = async move { watch.check().await.map(|()| Bytes::new()).map_err(axum::Error::new) };
    Body::from_stream(pieces.chain(futures_util::stream::once(end)))
}

/// Breaks a body off with a problem, once there is one.
fn until(body: Body, problem: impl Future<Output = Problem> + Send + 'static) -> Body {
    let pieces = body.into_data_stream().take_until(Box::pin(problem));
    Body::from_stream(futures_util::stream::unfold(pieces, async |mut pieces| {
        // An error keeps the client from taking what it has for the whole.
        let next =
            pieces.next().await.or_else(|| pieces.take_result().map(axum::Error::new).map(Err));
        Some((next?, pieces))
    }))
}
