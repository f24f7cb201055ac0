//! The two ways to the routes: the engine's socket, and the proxy. Both end in the audit log.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use futures_util::StreamExt;
use http::{HeaderMap, HeaderValue, Method, Request, header};
use isopod_app_api::{CALLER_HEADER, Caller, Code, Problem, VERSION_HEADER};
use isopod_base::times::Timestamp;
use tower_service::Service;

use super::answer::{Refusal, stated_caller};
use super::audit::Visit;
use super::git::HOOKS_PATH;
use crate::audit::Audit;
use crate::operations::queue::Queue;
use crate::problem_of;
use crate::tokens::Tokens;

const REJECTION_BYTES_MAX: usize = 4096;
/// The time after which a stream notices that its token is gone.
const TOKEN_INTERVAL: Duration = Duration::from_secs(1);

/// The entrance of a server.
#[derive(Clone)]
pub(crate) struct Door {
    router: Router,
    tokens: Arc<Tokens>,
    /// A dashboard's own server has no data root.
    audit: Option<Arc<Audit>>,
}

impl Door {
    pub(crate) fn new(queue: Arc<Queue>) -> Self {
        let data_root = &queue.machine.data_root;
        let tokens = Arc::new(Tokens::of(data_root));
        let audit = (!queue.machine.is_private).then(|| Arc::new(Audit::of(data_root)));
        Self { router: super::router(queue).0, tokens, audit }
    }

    /// Answers a request from the engine's socket.
    pub(crate) async fn answer(self, request: Request<Body>) -> Response {
        to_the_end(self.serve(request)).await
    }

    /// Answers a request that the proxy has passed on. Only its token or its signature gives it rights.
    pub(crate) async fn answer_visitor(self, request: Request<Body>) -> Response {
        to_the_end(self.serve_visitor(request)).await
    }

    async fn serve(mut self, request: Request<Body>) -> Response {
        // The route refuses a caller that cannot be read.
        let stated = stated_caller(request.headers()).unwrap_or_default().name;
        let visit = visit(&request, stated.unwrap_or_else(|| "the socket".to_owned()), None);
        let response = self.route(request).await;
        self.finish(visit, response)
    }

    async fn serve_visitor(mut self, request: Request<Body>) -> Response {
        // The proxy replaces a visitor's own header.
        let address = request.headers().get("x-real-ip").and_then(|it| it.to_str().ok());
        let address = address.unwrap_or("unknown").to_owned();
        let mut visit = visit(&request, "a stranger".to_owned(), Some(address));

        let response = if visit.method == Method::POST && visit.path.starts_with(HOOKS_PATH) {
            self.route(request).await
        } else {
            self.admit(request, &mut visit).await.unwrap_or_else(|problem| {
                ([(header::WWW_AUTHENTICATE, "Bearer")], Refusal(problem)).into_response()
            })
        };
        self.finish(visit, response)
    }

    async fn admit(
        &mut self,
        mut request: Request<Body>,
        visit: &mut Visit,
    ) -> Result<Response, Problem> {
        let secret = bearer(request.headers())?;
        let caller = identify(&self.tokens, &secret)?;
        let stated = serde_json::to_vec(&caller).ok().and_then(|it| HeaderValue::try_from(it).ok());
        let stated =
            stated.ok_or_else(|| Problem::new(Code::Failed, "the token's role is invalid"))?;
        request.headers_mut().insert(CALLER_HEADER, stated);
        visit.who = caller.name.unwrap_or_default();

        let response = self.route(request).await;
        Ok(response.map(|body| until_revoked(body, Arc::clone(&self.tokens), secret)))
    }

    /// Calls a route. Every refusal is a [`Problem`].
    async fn route(&mut self, request: Request<Body>) -> Response {
        let Ok(response) = self.router.call(request).await;
        let status = response.status();
        let kind = response.headers().get(header::CONTENT_TYPE);
        if status.is_success() || kind.is_some_and(|it| it == "application/json") {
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

/// Returns the secret of a request's token.
fn bearer(headers: &HeaderMap) -> Result<String, Problem> {
    let refused = |message| Problem::new(Code::Unauthorized, message);
    if headers.contains_key(CALLER_HEADER) {
        return Err(refused("a request with a token states no caller"));
    }
    match headers.get(header::AUTHORIZATION).and_then(|it| it.to_str().ok()?.split_once(' ')) {
        Some((scheme, secret)) if scheme.eq_ignore_ascii_case("bearer") => {
            Ok(secret.trim().to_owned())
        }
        _ => Err(refused("this needs a token, as `Authorization: Bearer TOKEN`")),
    }
}

fn identify(tokens: &Tokens, secret: &str) -> Result<Caller, Problem> {
    tokens.identify(secret, Timestamp::now()).map_err(|error| match problem_of(&error) {
        problem if problem.code == Code::Unauthorized => problem,
        // The cause names files of the server, and the visitor may be anybody.
        Problem { message, .. } => {
            tracing::error!("cannot check a token: {message}");
            Problem::new(Code::Failed, "the server cannot check tokens: see the engine's log")
        }
    })
}

/// Breaks a stream off once its token has been removed, or has expired.
fn until_revoked(body: Body, tokens: Arc<Tokens>, secret: String) -> Body {
    if body.size_hint().exact().is_some() {
        return body;
    }
    let revoked = Box::pin(async move {
        loop {
            tokio::time::sleep(TOKEN_INTERVAL).await;
            if let Err(problem) = identify(&tokens, &secret) {
                return problem;
            }
        }
    });

    let pieces = body.into_data_stream().take_until(revoked);
    Body::from_stream(futures_util::stream::unfold(pieces, async |mut pieces| {
        // An error keeps the client from taking what it has for the whole.
        let next =
            pieces.next().await.or_else(|| pieces.take_result().map(axum::Error::new).map(Err));
        Some((next?, pieces))
    }))
}
