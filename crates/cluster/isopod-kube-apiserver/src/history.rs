//! The history of an object, an endpoint that Kubernetes does not have.

use isopod_kube_schema::format_time;
use serde_json::{Value, json};

use crate::access::User;
use crate::decode::set_metadata;
use crate::encode::{Response, respond_json};
use crate::request::{Query, RequestInfo};
use crate::{ApiError, Result, Server};

/// The prefix that turns an object's path into that of its history.
pub const HISTORY_PATH: &str = "/isopod/v1/history";

const VERSIONS_DEFAULT: i64 = 100;
const VERSIONS_MAX: i64 = 1000;

impl Server {
    /// Lists the changes of the object at `path`, the newest first. Besides access to this URL,
    /// the user needs permission to get the object.
    pub(crate) async fn history(&self, user: &User, path: &str, query: &Query) -> Result<Response> {
        let uri = path.parse().map_err(ApiError::bad_request)?;
        let info = RequestInfo::parse(&http::Method::GET, &uri);
        if info.verb != "get" || !info.is_resource() || !info.subresource.is_empty() {
            return Err(ApiError::no_route());
        }
        self.authorize(user, &info)?;
        let served = self
            .registry
            .find(&info.group, &info.version, &info.resource)
            .ok_or_else(ApiError::no_route)?;
        if !served.namespaced && !info.namespace.is_empty() && !served.is("Namespace") {
            return Err(ApiError::no_route());
        }
        let limit = query.integer("limit")?.unwrap_or(VERSIONS_DEFAULT).clamp(1, VERSIONS_MAX);
        let history =
            self.storage.history(&served.key(&info.namespace, &info.name), limit as usize).await?;
        if history.versions.is_empty() {
            return Err(ApiError::not_found(&served.group, &served.plural, &info.name));
        }
        let changes = history.versions.into_iter().map(|mut version| {
            if let Some(object) = &mut version.object {
                served.strategy.read_stored(object);
                set_metadata(object, "resourceVersion", version.revision.to_string());
            }
            json!({"revision": version.revision, "time": format_time(version.time_s), "user": version.user, "object": version.object})
        });
        Ok(respond_json(
            200,
            &json!({"changes": changes.collect::<Value>(), "startsAtCreation": history.starts_at_creation}),
        ))
    }
}
