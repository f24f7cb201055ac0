//! The history of an object, an endpoint that Kubernetes does not have.

use std::sync::Arc;

use isopod_kube_auth::Attributes;
use isopod_kube_schema::{format_time, parse_time};
use isopod_kube_storage::{History, Object};
use serde_json::{Value, json};

use crate::access::{Authorizer, User};
use crate::decode::metadata_text;
use crate::encode::{Response, respond_json};
use crate::objects::Objects;
use crate::request::{Query, RequestInfo};
use crate::versions::Converter;
use crate::{ApiError, Result};

/// The prefix that turns an object's path into that of its history.
pub const HISTORY_PATH: &str = "/isopod/v1/history";

const VERSIONS_DEFAULT: i64 = 100;
const VERSIONS_MAX: i64 = 1000;

/// Serves the earlier versions of objects.
pub(crate) struct HistoryEndpoint {
    pub(crate) objects: Objects,
    pub(crate) converter: Arc<Converter>,
    pub(crate) authorizer: Arc<Authorizer>,
}

impl HistoryEndpoint {
    /// Lists the changes of the object at `path`, the newest first. Besides access to this URL,
    /// the user needs permission to get the object.
    pub(crate) async fn changes(&self, user: &User, path: &str, query: &Query) -> Result<Response> {
        let uri = path.parse().map_err(ApiError::bad_request)?;
        let info = RequestInfo::parse(&http::Method::GET, &uri);
        if info.verb != "get" || !info.is_resource() || !info.subresource.is_empty() {
            return Err(ApiError::no_route());
        }

        self.authorizer.authorize(user, &info)?;
        let served = self
            .objects
            .registry
            .find(&info.group, &info.version, &info.resource)
            .ok_or_else(ApiError::no_route)?;
        if !served.namespaced && !info.namespace.is_empty() && !served.is("Namespace") {
            return Err(ApiError::no_route());
        }

        let limit = query.integer("limit")?.unwrap_or(VERSIONS_DEFAULT).clamp(1, VERSIONS_MAX);
        let key = served.key(&info.namespace, &info.name);
        let mut history = self.objects.storage.history(&key, limit as usize).await?;

        let everywhere = Attributes { namespace: "", ..info.attributes() };
        if !info.namespace.is_empty() && !self.authorizer.decide(user, &everywhere).allowed {
            self.hide_earlier_namespaces(&info.namespace, &mut history).await?;
        }
        if history.versions.is_empty() {
            return Err(ApiError::not_found(&served.group, &served.plural, &info.name));
        }

        let mut objects: Vec<Option<Arc<Object>>> = Vec::new();
        for version in &history.versions {
            let detach = |object| Arc::new(Object::detached(&key.path, version.revision, object));
            objects.push(version.object.as_ref().map(detach));
        }
        self.converter.convert_stored(&served, objects.iter_mut().flatten().collect()).await?;

        let changes = history.versions.iter().zip(objects).map(|(version, object)| {
            json!({
                "revision": version.revision,
                "time": format_time(version.time_s),
                "user": version.user,
                "object": object.map(|object| served.view(&object)),
            })
        });
        let changes: Value = changes.collect();
        let body = json!({"changes": changes, "startsAtCreation": history.starts_at_creation});
        Ok(respond_json(200, &body))
    }

    /// Removes the versions from before a namespace was last created. A role in the namespace
    /// gives no access to what an earlier one of the same name held.
    async fn hide_earlier_namespaces(&self, namespace: &str, history: &mut History) -> Result<()> {
        let key = self.objects.registry.builtin("Namespace").key("", namespace);
        let own = self.objects.storage.history(&key, VERSIONS_MAX as usize).await?;
        let count = history.versions.len();

        if let Some(deletion) = own.versions.iter().find(|version| version.object.is_none()) {
            history.versions.retain(|version| version.revision > deletion.revision);
        } else {
            // A deletion may lie beyond the known versions, and then only the time tells.
            let current = self.objects.storage.get(&key).map(|namespace| namespace.parse());
            let created =
                current.and_then(|own| parse_time(metadata_text(&own, "creationTimestamp")));
            let created_s = created.map_or(i64::MAX, |(seconds, _)| seconds);
            history.versions.retain(|version| version.time_s >= created_s);
        }
        history.starts_at_creation |= history.versions.len() < count;
        Ok(())
    }
}
