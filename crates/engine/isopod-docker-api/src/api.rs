//! From a request to its handler.

use crate::apps::{Workers, site};
use crate::buildkit::BuildKit;
use crate::call::{Call, Reply};
use crate::delegate::{Delegate, Delegation};
use crate::error::{ApiError, ApiResult};
use crate::extension::Extension;
use crate::gate::{self, Gates, Pass};
use crate::jobs::Scheduler;
use crate::proxy::Launcher;
use crate::query::{Query, decode};
use crate::server::Doors;
use crate::{router, version};
use http::{Method, StatusCode};
use hyper::body::Incoming;
use isopod_engine::Engine;
use std::sync::Arc;
use tracing::Instrument;
use tracing::field::Empty;

/// The API over an engine.
#[derive(Debug)]
pub(crate) struct Api {
    pub(crate) engine: Arc<Engine>,
    pub(crate) extensions: &'static [Extension],
    pub(crate) delegation: Option<Arc<Delegation>>,
    pub(crate) doors: Doors,
    pub(crate) gates: Gates,
    pub(crate) buildkit: BuildKit,
    pub(crate) proxy: Launcher,
    pub(crate) workers: Workers,
    pub(crate) jobs: Scheduler,
    pub(crate) log_cursors: crate::log_archive::Cursors,
    /// Whether clients are asked to use the classic builder's route.
    pub(crate) prefers_classic_builds: bool,
}

impl Api {
    pub(crate) fn new(
        engine: Arc<Engine>,
        extensions: &'static [Extension],
        delegate: Option<Delegate>,
    ) -> Self {
        let delegate = delegate.filter(|_| !engine.config().rootless);
        Self {
            delegation: delegate.map(|delegate| Arc::new(Delegation::new(delegate))),
            engine,
            extensions,
            doors: Doors::default(),
            gates: Gates::default(),
            buildkit: BuildKit::default(),
            proxy: Launcher::default(),
            workers: Workers::default(),
            jobs: Scheduler::default(),
            log_cursors: Default::default(),
            prefers_classic_builds: false,
        }
    }

    /// Handles a request, which came through a limited socket if there is a pass. Failures are
    /// answers too.
    pub(crate) async fn handle(
        self: Arc<Self>,
        request: http::Request<Incoming>,
        pass: Option<Arc<Pass>>,
    ) -> Reply {
        let method = request.method().clone();
        let path = request.uri().path().to_owned();

        // The query stays out of the log, since it may hold build arguments.
        let span = tracing::debug_span!("request", %method, path, status = Empty);
        let reply = self.answer(request, pass.clone()).instrument(span.clone()).await;
        span.record("status", reply.status().as_u16());
        span.in_scope(|| tracing::debug!("answered"));

        if let Some(pass) = pass {
            pass.record(&method, &path, reply.status());
        }
        reply
    }

    async fn answer(
        self: Arc<Self>,
        request: http::Request<Incoming>,
        pass: Option<Arc<Pass>>,
    ) -> Reply {
        let method = request.method().clone();
        let path = request.uri().path().to_owned();
        match self.dispatch(request, pass).await {
            Ok(reply) => reply,
            Err(error) => {
                if error.status.is_server_error() {
                    // The request's span is off unless the level is debug.
                    tracing::error!(%method, path, status = error.status.as_u16(), "{error}");
                } else {
                    tracing::debug!("{error}");
                }
                Reply::Http(error.into_response())
            }
        }
    }

    async fn dispatch(
        self: Arc<Self>,
        mut request: http::Request<Incoming>,
        pass: Option<Arc<Pass>>,
    ) -> ApiResult<Reply> {
        let path = decode(request.uri().path(), false)?;
        if site::has_path(&path) {
            return match pass {
                Some(_) => {
                    Err(ApiError::new(StatusCode::FORBIDDEN, "a limited socket has no site"))
                }
                None => site::forward(&self, request).await,
            };
        }
        let (version, path) = version::split_path(&path)?;
        if let Some(delegation) = self.delegation.as_ref().filter(|_| pass.is_none()) {
            match delegation.offer(&self, path, request).await {
                Ok(response) => return response.map(Reply::Http),
                Err(unclaimed) => request = unclaimed,
            }
        }
        let (head, body) = request.into_parts();
        if head.method == Method::OPTIONS {
            return Reply::empty(StatusCode::OK);
        }
        let (handler, rule, name) = router::find(&head.method, path)
            .ok_or_else(|| ApiError::not_found("page not found"))?;
        tracing::debug!("received");

        let mut call = Call {
            api: self,
            version,
            name: name.to_owned(),
            query: Query::parse(head.uri.query().unwrap_or_default())?,
            headers: head.headers,
            body,
            pass,
        };
        if head.method == Method::POST {
            call.read_form(path).await?;
        }
        if let Err(refusal) = gate::admit(rule, &mut call).await {
            call.discard_body().await;
            return Err(refusal);
        }
        if matches!(head.method, Method::GET | Method::HEAD) {
            return handler(call).await;
        }
        // What changes something runs to its end even if the client leaves meanwhile.
        match tokio::spawn(handler(call).in_current_span()).await {
            Ok(result) => result,
            Err(_panicked) => Err(ApiError::new(
                StatusCode::INTERNAL_SERVER_ERROR,
                "internal error; see the engine's log",
            )),
        }
    }
}
