//! Authentication and authorization of requests, and the resources that ask about them.

use std::collections::BTreeMap;

use http::HeaderMap;
use serde_json::{Value, json};

use crate::call::Call;
use crate::request::RequestInfo;
use crate::tls::ClientCertificate;
use crate::{ApiError, Result, Server};

const MASTERS: &str = "system:masters";
const AUTHENTICATED: &str = "system:authenticated";
const ANONYMOUS: &str = "system:anonymous";

/// The identity behind a request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct User {
    pub(crate) name: String,
    pub(crate) groups: Vec<String>,
    pub(crate) extra: BTreeMap<String, Vec<String>>,
}

impl User {
    /// Returns the identity of the server's own writes.
    pub(crate) fn apiserver() -> Self {
        Self { name: "system:apiserver".into(), groups: vec![MASTERS.into()], ..Self::default() }
    }
}

impl Server {
    /// Identifies the client. `certificate` has been verified against the client CA.
    pub(crate) async fn authenticate(
        &self,
        certificate: &ClientCertificate,
        headers: &HeaderMap,
        info: &RequestInfo,
    ) -> Result<User> {
        if headers.keys().any(|name| name.as_str().starts_with("impersonate-")) {
            return Err(ApiError::not_implemented("impersonation"));
        }
        match certificate.subject() {
            Some(subject) => Ok(User {
                name: subject.common_name.clone(),
                groups: subject
                    .organizations
                    .iter()
                    .cloned()
                    .chain([AUTHENTICATED.into()])
                    .collect(),
                extra: [(
                    "authentication.kubernetes.io/credential-id".into(),
                    vec![subject.credential_id.clone()],
                )]
                .into(),
            }),
            None if certificate.is_absent()
                && !headers.contains_key("authorization")
                && is_public(info) =>
            {
                Ok(User {
                    name: ANONYMOUS.into(),
                    groups: vec!["system:unauthenticated".into()],
                    ..User::default()
                })
            }
            None => Err(ApiError::unauthorized()),
        }
    }

    /// Decides whether a user may make a request.
    pub(crate) async fn authorize(&self, user: &User, info: &RequestInfo) -> Result<()> {
        if is_public(info) || user.groups.iter().any(|group| group == MASTERS) {
            return Ok(());
        }
        Err(denied(user, info))
    }

    /// Answers a resource that is created but not stored: the access reviews, TokenReview,
    /// SelfSubjectReview and a service account's token. `object` is decoded and defaulted.
    pub(crate) async fn review(&self, call: &Call, mut object: Value) -> Result<Value> {
        match call.served.body_kind(&call.subresource).1 {
            "SelfSubjectReview" => {
                let User { name, groups, extra } = &call.user;
                object["status"]["userInfo"] =
                    json!({"username": name, "groups": groups, "extra": extra});
                Ok(object)
            }
            kind => Err(ApiError::not_implemented(kind)),
        }
    }
}

/// Whether a request needs no credentials: health and version.
fn is_public(info: &RequestInfo) -> bool {
    info.verb == "get"
        && matches!(
            info.path.as_str(),
            "/healthz" | "/livez" | "/readyz" | "/version" | "/version/"
        )
}

fn denied(user: &User, info: &RequestInfo) -> ApiError {
    let resource = [info.resource.as_str(), &info.subresource].join("/");
    let resource = resource.trim_end_matches('/');
    let target = match info.namespace.as_str() {
        _ if !info.is_resource() => format!("path {:?}", info.path),
        "" => format!("resource {resource:?} in API group {:?} at the cluster scope", info.group),
        namespace => format!(
            "resource {resource:?} in API group {:?} in the namespace {namespace:?}",
            info.group
        ),
    };
    let cause = format!("User {:?} cannot {} {target}", user.name, info.verb);
    ApiError::forbidden(&info.group, &info.resource, &info.name, &cause)
}
