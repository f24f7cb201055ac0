//! Authentication and authorization, both delegated to the API server.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use http::header::AUTHORIZATION;
use http::{Method, StatusCode};
use isopod_base::{Digest, lock};
use isopod_kube_client::Resource;
use isopod_kube_types::Kind;
use isopod_kube_types::authentication::{TokenReview, UserInfo};
use isopod_kube_types::authorization::{
    ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec,
};

use super::{Refusal, Request};
use crate::agent::Agent;

/// The time for which a positive review is reused, and so the delay of a revocation.
const CACHE_LIFETIME: Duration = Duration::from_secs(60);
const CACHE_ENTRIES_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct Access {
    tokens: Reviews<TokenReview>,
    permissions: Reviews<SubjectAccessReview>,
}

/// The positive answers, by a hash of the question.
#[derive(Default)]
struct Reviews<T>(Mutex<HashMap<Digest, (Instant, T)>>);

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
        user: Option<UserInfo>,
        request: Attributes,
    ) -> Result<(), Refusal> {
        let Attributes { token, verb, subresources } = request;
        let user = match (user, token) {
            (None, Some(token)) => self.authenticate(agent, token).await?,
            (user, _) => user,
        };
        let user = user.ok_or_else(|| Refusal::new(StatusCode::UNAUTHORIZED, "Unauthorized"))?;

        for subresource in subresources {
            if self.authorize(agent, user.clone(), verb, subresource).await? {
                return Ok(());
            }
        }
        let message = format!(
            "Forbidden (user={}, verb={verb}, resource=nodes, subresource(s)=[{}])",
            user.username,
            subresources.join(" ")
        );
        Err(Refusal::new(StatusCode::FORBIDDEN, message))
    }

    async fn authenticate(
        &self,
        agent: &Agent,
        token: String,
    ) -> Result<Option<UserInfo>, Refusal> {
        let mut review = TokenReview::default();
        review.spec.token = token;

        let resource = &Resource::TOKEN_REVIEWS;
        let answer = self.tokens.ask(agent, resource, review, |answer| {
            // The server repeats the token, which the cache must not keep.
            answer.spec.token.clear();
            answer.status.authenticated
        });
        Ok(answer.await?.map(|review| review.status.user))
    }

    async fn authorize(
        &self,
        agent: &Agent,
        user: UserInfo,
        verb: &str,
        subresource: &str,
    ) -> Result<bool, Refusal> {
        let UserInfo { username, uid, groups, extra, other: _ } = user;
        let attributes = ResourceAttributes {
            verb: verb.into(),
            version: "v1".into(),
            resource: "nodes".into(),
            subresource: subresource.into(),
            name: agent.options.node_name.clone(),
            ..ResourceAttributes::default()
        };
        let spec = SubjectAccessReviewSpec {
            user: username,
            uid,
            groups,
            extra,
            resource_attributes: Some(Box::new(attributes)),
            ..SubjectAccessReviewSpec::default()
        };

        let review = SubjectAccessReview { spec, ..SubjectAccessReview::default() };
        let resource = &Resource::SUBJECT_ACCESS_REVIEWS;
        Ok(self.permissions.ask(agent, resource, review, |it| it.status.allowed).await?.is_some())
    }
}

impl<T: Kind> Reviews<T> {
    /// Returns the server's answer if `is_positive` says so, which may also trim it for the cache.
    async fn ask(
        &self,
        agent: &Agent,
        resource: &Resource,
        question: T,
        is_positive: fn(&mut T) -> bool,
    ) -> Result<Option<T>, Refusal> {
        let question = question.to_json();
        let key = Digest::sha256(question.to_string().as_bytes());
        if let Some((time, answer)) = lock(&self.0).get(&key)
            && time.elapsed() < CACHE_LIFETIME
        {
            return Ok(Some(answer.clone()));
        }

        let answer = agent.client.create(resource, &question).await.map_err(Refusal::internal)?;
        let mut answer = T::from_json(&answer).map_err(Refusal::internal)?;
        if !is_positive(&mut answer) {
            return Ok(None);
        }

        let mut cache = lock(&self.0);
        if cache.len() >= CACHE_ENTRIES_MAX {
            cache.clear();
        }
        cache.insert(key, (Instant::now(), answer.clone()));
        Ok(Some(answer))
    }
}
