//! The routes that the program around this server adds under `/v1-isopod/`.

use std::net::IpAddr;
use std::sync::{Arc, PoisonError, RwLock};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use isopod_kube_auth::User;

use crate::encode::{Response, complete_body};
use crate::{ApiError, Result, Server};

/// The prefix of all added routes.
pub const ROUTES_PATH: &str = "/v1-isopod/";

/// The answer of a route.
pub type RouteResult = std::result::Result<http::Response<Bytes>, ApiError>;

/// A request for an added route.
#[derive(Debug)]
pub struct RouteRequest {
    /// The method.
    pub method: http::Method,
    /// The decoded path after [`ROUTES_PATH`].
    pub path: String,
    /// The query, still encoded.
    pub query: String,
    /// The body, of at most 3 MiB.
    pub body: Bytes,
    /// The caller.
    pub user: User,
    /// The end of the validity of the connection's client certificate, in Unix seconds.
    pub certificate_expiry_s: Option<i64>,
    /// The address that the connection came from.
    pub peer: IpAddr,
}

/// A set of routes. Their requests are authorized as non-resource URLs, and have 60 seconds.
pub trait Routes: Send + Sync {
    /// Returns whether a path skips authorization, because [`Self::respond`] checks the caller.
    /// A caller without valid credentials then arrives as `system:anonymous`.
    fn checks_caller(&self, _path: &str) -> bool {
        false
    }

    /// Answers a request, or returns `None` if the route is not one of this set.
    fn respond<'a>(
        &'a self,
        server: &'a Server,
        request: &'a RouteRequest,
    ) -> BoxFuture<'a, Option<RouteResult>>;
}

/// The sets of routes that were added so far.
#[derive(Default)]
pub(crate) struct AddedRoutes(RwLock<Vec<Arc<dyn Routes>>>);

impl AddedRoutes {
    pub(crate) fn add(&self, routes: Arc<dyn Routes>) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).push(routes);
    }

    fn all(&self) -> Vec<Arc<dyn Routes>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the routes that check the callers of a path themselves.
    pub(crate) fn open_for(&self, path: &str) -> Option<Arc<dyn Routes>> {
        let path = path.strip_prefix(ROUTES_PATH)?;
        self.all().into_iter().find(|routes| routes.checks_caller(path))
    }

    /// Answers with `open` alone if the request skipped authorization, or else with any set.
    pub(crate) async fn respond(
        &self,
        server: &Server,
        open: Option<Arc<dyn Routes>>,
        request: &RouteRequest,
    ) -> Result<Response> {
        for routes in open.map_or_else(|| self.all(), |routes| vec![routes]) {
            if let Some(result) = routes.respond(server, request).await {
                return Ok(result?.map(complete_body));
            }
        }
        Err(ApiError::no_route())
    }
}
