//! Authentication by client certificate, front proxy or bearer token.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use http::HeaderMap;
use isopod_base::times::Timestamp;
use isopod_kube_auth::{Issuer, OidcError, TokenError, User, bootstrap_user};

use super::authorize::is_public;
use super::oidc::Provider;
use super::{Authorizer, NodeEpochs, TOKEN_PROTOCOL};
use crate::encode::header;
use crate::objects::Objects;
use crate::request::{RequestInfo, percent_decode};
use crate::tls::{ClientCertificate, Subject};
use crate::{ApiError, Config, FrontProxy, Hardening, Result};

/// Finds out who sent a request.
pub(crate) struct Authenticator {
    objects: Objects,
    epochs: NodeEpochs,
    authorizer: Arc<Authorizer>,
    issuer: Arc<Issuer>,
    /// The issuer's name, and the others whose tokens are accepted.
    issuer_names: Vec<String>,
    oidc: Option<Provider>,
    front_proxy: Option<FrontProxy>,
    accepts_bootstrap_tokens: bool,
    refuses_anonymous: bool,
}

/// A bearer token that names no user.
#[derive(Debug, thiserror::Error)]
pub(super) enum TokenRefusal {
    #[error(transparent)]
    ServiceAccount(#[from] TokenError),
    #[error("[invalid bearer token, {0}]")]
    Oidc(#[from] OidcError),
}

impl Authenticator {
    pub(crate) fn new(
        config: &Config,
        hardening: &Hardening,
        objects: Objects,
        epochs: NodeEpochs,
        authorizer: Arc<Authorizer>,
        issuer: Arc<Issuer>,
    ) -> Self {
        Self {
            objects,
            epochs,
            authorizer,
            issuer_names: [&issuer.name]
                .into_iter()
                .chain(&hardening.other_issuers)
                .cloned()
                .collect(),
            issuer,
            oidc: config.oidc.clone().map(Provider::new),
            front_proxy: config.front_proxy.clone(),
            accepts_bootstrap_tokens: config.accepts_bootstrap_tokens,
            refuses_anonymous: hardening.refuses_anonymous,
        }
    }

    /// Returns the user whose credentials a request has. `certificate` has been verified.
    pub(crate) async fn authenticate(
        &self,
        certificate: &ClientCertificate,
        headers: &HeaderMap,
        info: &RequestInfo,
    ) -> Result<User> {
        if let Some(user) =
            certificate.subject().and_then(|subject| self.proxied_user(subject, headers))
        {
            return Ok(user);
        }

        if let Some(subject) = certificate.subject().filter(|subject| subject.is_user) {
            let id = (
                "authentication.kubernetes.io/credential-id".into(),
                vec![subject.credential_id.clone()],
            );
            let user =
                User::authenticated(&subject.common_name, subject.organizations.iter().cloned());
            let mut user = User { extra: [id].into(), ..user };
            // The node may just have joined again through another server.
            if self.epochs.check_not_revoked(&mut user, subject).is_err() {
                self.objects.catch_up().await;
                self.epochs.check_not_revoked(&mut user, subject).inspect_err(|_| {
                    tracing::debug!(user = subject.common_name, "the certificate is revoked");
                })?;
            }
            return Ok(user);
        }

        match bearer_token(headers) {
            Some(token) => {
                self.authenticate_token(&token, &[]).await.map(|(user, _)| user).map_err(|error| {
                    tracing::debug!(%error, "token refused");
                    ApiError::unauthorized()
                })
            }
            None if certificate.is_absent() && self.is_open_to_anonymous(info) => {
                Ok(User::anonymous())
            }
            None if certificate.is_absent() => {
                tracing::debug!("no credentials, and the path is closed to anonymous requests");
                Err(ApiError::unauthorized())
            }
            None => {
                tracing::debug!("no token, and the certificate is not that of a user");
                Err(ApiError::unauthorized())
            }
        }
    }

    /// Returns whether a request needs no credentials. As upstream, `AlwaysAllow` never covers
    /// anonymous requests. As in k3s, all others get 401.
    fn is_open_to_anonymous(&self, info: &RequestInfo) -> bool {
        if self.refuses_anonymous {
            // k3s's supervisor serves this in front of the API server.
            return info.verb == "get" && info.path == "/cacerts";
        }
        is_public(info)
            || (!self.authorizer.allows_all
                && self.authorizer.authorize(&User::anonymous(), info).is_ok())
    }

    /// Returns a token's user, and those of `audiences` that it is valid for.
    pub(super) async fn authenticate_token(
        &self,
        token: &str,
        audiences: &[String],
    ) -> std::result::Result<(User, Vec<String>), TokenRefusal> {
        let issuer = &self.issuer;
        let now_s = Timestamp::now().seconds();
        let refusal =
            match issuer.authenticate(&self.issuer_names, &self.objects, token, audiences, now_s) {
                Ok(found) => return Ok(found),
                Err(error) => TokenRefusal::from(error),
            };

        // The other kinds of token are meant only for the API server.
        if !audiences.is_empty() && !audiences.contains(&issuer.name) {
            return Err(refusal);
        }
        let user = match self.oidc.as_ref().filter(|oidc| oidc.is_issuer_of(token)) {
            Some(oidc) => oidc.authenticate(token, now_s).await?,
            None if self.accepts_bootstrap_tokens => {
                bootstrap_user(&self.objects, token, now_s).ok_or(refusal)?
            }
            None => return Err(refusal),
        };
        Ok((user, vec![issuer.name.clone()]))
    }

    /// Returns the user that a front proxy names.
    fn proxied_user(&self, subject: &Subject, headers: &HeaderMap) -> Option<User> {
        let proxy = self.front_proxy.as_ref().filter(|_| subject.is_proxy)?;
        if !proxy.allowed_names.is_empty() && !proxy.allowed_names.contains(&subject.common_name) {
            return None;
        }
        let name = proxy
            .username_headers
            .iter()
            .flat_map(|name| headers.get(name))
            .find(|name| !name.is_empty())?;
        let groups = proxy.group_headers.iter().flat_map(|name| headers.get_all(name)).map(decode);
        let mut user = User::authenticated(&decode(name), groups);

        for prefix in proxy.extra_prefixes.iter().map(|prefix| prefix.to_ascii_lowercase()) {
            for (name, value) in headers {
                if let Some(key) = name.as_str().strip_prefix(&prefix) {
                    user.extra
                        .entry(percent_decode(key).into_owned())
                        .or_default()
                        .push(decode(value));
                }
            }
        }
        Some(user)
    }
}

pub(super) fn decode(value: &http::HeaderValue) -> String {
    String::from_utf8_lossy(value.as_bytes()).into_owned()
}

/// Returns the token in the `Authorization` header or in a WebSocket subprotocol.
fn bearer_token(headers: &HeaderMap) -> Option<String> {
    if let Some((scheme, token)) = header(headers, "authorization").trim().split_once(' ') {
        return scheme.eq_ignore_ascii_case("bearer").then(|| token.to_owned());
    }
    let mut protocols = header(headers, "sec-websocket-protocol").split(',');
    let encoded = protocols.find_map(|protocol| protocol.trim().strip_prefix(TOKEN_PROTOCOL))?;
    String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(encoded).ok()?).ok()
}
