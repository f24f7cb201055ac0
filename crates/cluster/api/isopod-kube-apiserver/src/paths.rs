//! Routes the URLs that name no resource.

use std::sync::Arc;

use http::request::Parts;

use crate::access::{TokenIssuer, User};
use crate::client_ca::ClientCa;
use crate::discovery::Discovery;
use crate::encode::{Response, respond};
use crate::health::Health;
use crate::history::HistoryEndpoint;
use crate::metrics::Metrics;
use crate::openapi::OpenApi;
use crate::request::RequestInfo;
use crate::{ApiError, HISTORY_PATH, Result};

/// The handlers of the non-resource URLs.
pub(crate) struct Paths {
    pub(crate) discovery: Discovery,
    pub(crate) openapi: OpenApi,
    pub(crate) health: Health,
    pub(crate) history: HistoryEndpoint,
    pub(crate) tokens: Arc<TokenIssuer>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) client_ca: ClientCa,
}

impl Paths {
    pub(crate) async fn respond(
        &self,
        user: &User,
        info: &RequestInfo,
        parts: &Parts,
    ) -> Result<Response> {
        if !matches!(info.verb, "get" | "head") {
            return Err(ApiError::method_not_allowed());
        }

        if let Some(path) = info.path.strip_prefix(HISTORY_PATH) {
            return self.history.changes(user, path, &info.query).await;
        }
        match info.path.trim_matches('/').split('/').collect::<Vec<_>>()[..] {
            [""] => Ok(self.discovery.index()),
            [endpoint @ ("healthz" | "livez" | "readyz")] => {
                self.health.check(endpoint, None, &info.query).await
            }
            [endpoint @ ("healthz" | "livez" | "readyz"), check] => {
                self.health.check(endpoint, Some(check), &info.query).await
            }
            ["cacerts"] => Ok(respond(200, "text/plain", self.client_ca.pem())),
            ["version"] => Ok(crate::health::version()),
            [".well-known", "openid-configuration"] => Ok(self.tokens.configuration()),
            ["openid", "v1", "jwks"] => Ok(self.tokens.keys()),
            ["metrics"] => Ok(self.metrics.page(&self.health.storage, &self.discovery.extensions)),
            ["metrics", "slis"] => Ok(self.health.indicators().await),
            ["openapi", ref rest @ ..] => self.openapi.document(rest, &parts.headers),
            ref path @ ["api" | "apis", ..] => self.discovery.document(path, &parts.headers),
            _ => Err(ApiError::no_route()),
        }
    }
}
