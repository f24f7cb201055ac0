//! BuildKit's protocol: what `docker build` speaks when the client has the buildx plugin.
//!
//! `POST /grpc` becomes a connection on which the client asks for builds, `POST /session` one on
//! which the engine asks the client for files, passwords and secrets. Since API 1.53 a client may
//! instead speak gRPC on the socket at once. Older clients ask for a build by `POST /build` and have a
//! session all the same. The builder is the engine's: here its requests are made of attributes and
//! directories, and its events become vertexes.

mod agents;
mod builds;
mod caches;
mod check;
mod context;
mod control;
mod dockerfile;
mod exporters;
mod gateway;
mod inputs;
mod layouts;
mod linked;
mod options;
mod outputs;
mod progress;
mod push;
mod report;
mod rest;
mod solve;

use crate::api::Api;
use crate::call::{Call, Reply};
use crate::error::{ApiError, ApiResult};
use crate::upgrade::{Upgrade, Upgraded};
use http::HeaderMap;
use isopod_buildkit::{Offer, Sessions};
use std::sync::Arc;

pub(crate) use rest::{build, cancel};

/// The state that connections share.
#[derive(Debug, Default)]
pub(crate) struct BuildKit {
    sessions: Sessions,
    builds: builds::Builds,
}

/// `POST /grpc`
pub(crate) async fn grpc(call: Call) -> ApiResult<Reply> {
    let api = call.api;
    Ok(Reply::Upgrade(Upgrade::new(&call.headers, move |stream| serve(api, stream))?))
}

/// Answers BuildKit's calls on a connection that speaks HTTP/2.
pub(crate) async fn serve(api: Arc<Api>, stream: Upgraded) {
    let control = control::Server(api.clone());
    if let Err(error) = isopod_buildkit::serve(stream, control, gateway::Server(api)).await {
        tracing::debug!(error = %isopod_base::chain(&error), "a BuildKit client disconnected");
    }
}

/// `POST /session`
pub(crate) async fn session(call: Call) -> ApiResult<Reply> {
    let offer = offer(&call.headers)?;
    let place = call
        .api
        .buildkit
        .sessions
        .reserve(offer)
        .map_err(|error| ApiError::conflict(error.to_string()))?
        .with_shared_key(shared_key(&call.headers));
    let upgrade = Upgrade::new(&call.headers, move |stream| async move {
        if let Err(error) = place.hold(stream).await {
            tracing::debug!(error = %isopod_base::chain(&error), "a BuildKit session was interrupted");
        }
    })?;
    Ok(Reply::Upgrade(upgrade))
}

fn offer(headers: &HeaderMap) -> ApiResult<Offer> {
    let all = |name: &str| -> Vec<String> {
        let values = headers.get_all(name).iter();
        values.filter_map(|value| value.to_str().ok()).map(str::to_owned).collect()
    };
    let id = all("x-docker-expose-session-uuid").into_iter().next().filter(|id| !id.is_empty());
    let id = id.ok_or_else(|| {
        ApiError::bad_request("expected the session's id in X-Docker-Expose-Session-Uuid")
    })?;
    Ok(Offer { id, methods: all("x-docker-expose-session-grpc-method") })
}

fn shared_key(headers: &HeaderMap) -> String {
    let key = headers.get("x-docker-expose-session-sharedkey");
    key.map(|key| String::from_utf8_lossy(key.as_bytes()).into_owned()).unwrap_or_default()
}
