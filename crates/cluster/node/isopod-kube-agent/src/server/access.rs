//! Authentication and authorization, both delegated to the API server.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use http::header::AUTHORIZATION;
use http::{Method, StatusCode};
use isopod_base::Digest;
use isopod_kube_client::{Object, Resource};
use isopod_kube_pods::Fields;
use serde_json::{Value, json};

use super::{Refusal, Request, internal};
use crate::agent::Agent;
use crate::{describe, lock};

/// The time for which a positive review is reused, and so the delay of a revocation.
const CACHE_LIFETIME: Duration = Duration::from_secs(60);
const CACHE_ENTRIES_MAX: usize = 1024;

/// The statuses of positive reviews, by a hash of the question.
#[derive(Default)]
pub(super) struct Access(Mutex<HashMap<Digest, (Instant, Value)>>);

/// The parts of a request that decide on access.
pub(super) struct Attributes {
    token: Option<String>,
    verb: &'static str,
    /// The subresources of `nodes` that allow the request; any one is enough.
    subresources: &'static [&'static str],
}

impl Attributes {
    pub(super) fn of(request: &Request) -> Self {
        let header = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let first =
            request.uri().path().split('/').find(|segment| !segment.is_empty()).unwrap_or("");
        // A WebSocket begins with a GET, yet it runs commands.
        let reads =
            request.method() == Method::GET && !matches!(first, "exec" | "attach" | "portForward");
        Self {
            token: header.and_then(|value| value.strip_prefix("Bearer ")).map(str::to_owned),
            verb: if reads { "get" } else { "create" },
            subresources: match first {
                "stats" => &["stats"],
                "metrics" => &["metrics"],
                "images" => &["images"],
                "paths" => &["paths", "proxy"],
                "pods" => &["pods", "proxy"],
                "healthz" => &["healthz", "proxy"],
                _ => &["proxy"],
            },
        }
    }
}

impl Access {
    /// Checks a request. `user` comes from the client's certificate, if it has one.
    pub(super) async fn check(
        &self,
        agent: &Agent,
        mut user: Option<Value>,
        request: Attributes,
    ) -> Result<(), Refusal> {
        if let (None, Some(token)) = (&user, request.token) {
            let review = self
                .review(agent, &Resource::TOKEN_REVIEWS, json!({"token": token}), "authenticated")
                .await?;
            user = review.map(|mut status| status["user"].take());
        }
        let user = user.ok_or((StatusCode::UNAUTHORIZED, "Unauthorized".to_owned()))?;
        for subresource in request.subresources {
            let attributes = json!({"verb": request.verb, "version": "v1", "resource": "nodes",
                "subresource": subresource, "name": agent.options.node_name});
            let spec = json!({"user": user["username"], "uid": user["uid"], "groups": user["groups"],
                "extra": user["extra"], "resourceAttributes": attributes});
            if self
                .review(agent, &Resource::SUBJECT_ACCESS_REVIEWS, spec, "allowed")
                .await?
                .is_some()
            {
                return Ok(());
            }
        }
        let (name, verb, subresources) =
            (user["username"].text(), request.verb, request.subresources.join(" "));
        Err((
            StatusCode::FORBIDDEN,
            format!(
                "Forbidden (user={name}, verb={verb}, resource=nodes, subresource(s)=[{subresources}])"
            ),
        ))
    }

    /// Returns a review's status if its field `verdict` is true.
    async fn review(
        &self,
        agent: &Agent,
        resource: &Resource,
        spec: Value,
        verdict: &str,
    ) -> Result<Option<Value>, Refusal> {
        let key = Digest::sha256(spec.to_string().as_bytes());
        if let Some((_, status)) =
            lock(&self.0).get(&key).filter(|(time, _)| time.elapsed() < CACHE_LIFETIME)
        {
            return Ok(Some(status.clone()));
        }
        let review =
            json!({"apiVersion": resource.api_version, "kind": resource.kind, "spec": spec});
        let status = agent
            .client
            .create(resource, &review)
            .await
            .map_err(describe)
            .map_err(internal)?["status"]
            .take();
        if !status.flag(verdict) {
            return Ok(None);
        }
        let mut cache = lock(&self.0);
        if cache.len() >= CACHE_ENTRIES_MAX {
            cache.clear();
        }
        cache.insert(key, (Instant::now(), status.clone()));
        Ok(Some(status))
    }
}
