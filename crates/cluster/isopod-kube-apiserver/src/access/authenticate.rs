//! Authentication by client certificate or bearer token, and impersonation.

use http::HeaderMap;
use isopod_base::times::Timestamp;
use isopod_kube_auth::{Attributes, User};

use super::is_public;
use crate::encode::header;
use crate::request::{RequestInfo, percent_decode};
use crate::tls::ClientCertificate;
use crate::{ApiError, Result, Server};

const GROUP: &str = "authentication.k8s.io";

impl Server {
    /// Returns the user that a request acts as. `certificate` has been verified.
    pub(crate) async fn authenticate(
        &self,
        certificate: &ClientCertificate,
        headers: &HeaderMap,
        info: &RequestInfo,
    ) -> Result<User> {
        let user = match certificate.subject() {
            Some(subject) => User {
                extra: [(
                    "authentication.kubernetes.io/credential-id".into(),
                    vec![subject.credential_id.clone()],
                )]
                .into(),
                ..User::authenticated(&subject.common_name, subject.organizations.iter().cloned())
            },
            None if headers.contains_key("authorization") => {
                self.bearer(headers).ok_or_else(ApiError::unauthorized)?
            }
            None if certificate.is_absent() && is_public(info) => User::anonymous(),
            None => return Err(ApiError::unauthorized()),
        };
        match headers.keys().any(|name| name.as_str().starts_with("impersonate-")) {
            true => self.impersonate(&user, headers),
            false => Ok(user),
        }
    }

    fn bearer(&self, headers: &HeaderMap) -> Option<User> {
        let (scheme, token) = header(headers, "authorization").trim().split_once(' ')?;
        if !scheme.eq_ignore_ascii_case("bearer") {
            return None;
        }
        let result = self.access.issuer.authenticate(self, token, &[], Timestamp::now().seconds());
        result
            .map(|(user, _)| user)
            .inspect_err(|error| tracing::debug!(%error, "token refused"))
            .ok()
    }

    /// Returns the user in the `Impersonate-*` headers, if `caller` may assume each part of it.
    fn impersonate(&self, caller: &User, headers: &HeaderMap) -> Result<User> {
        let decode =
            |value: &http::HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
        let first = |name: &str| headers.get(name).map(decode).unwrap_or_default();
        let base = Attributes { verb: "impersonate", ..Attributes::default() };
        let named = User::authenticated(
            &first("impersonate-user"),
            headers.get_all("impersonate-group").iter().map(decode),
        );
        if named.name.is_empty() {
            return Err(ApiError::bad_request(
                "requested impersonation without impersonating a user",
            ));
        }
        let action = match named.account() {
            Some((namespace, name)) => {
                Attributes { resource: "serviceaccounts", namespace, name, ..base }
            }
            None => Attributes { resource: "users", name: &named.name, ..base },
        };
        self.require(caller, &action)?;
        for group in headers.get_all("impersonate-group").iter().map(decode) {
            self.require(caller, &Attributes { resource: "groups", name: &group, ..base })?;
        }
        let mut user = match named.account() {
            Some((namespace, name)) if !headers.contains_key("impersonate-group") => {
                User::service_account(namespace, name)
            }
            _ => named,
        };
        for (name, value) in headers {
            let Some(key) = name.as_str().strip_prefix("impersonate-extra-") else { continue };
            let (key, value) = (percent_decode(key).into_owned(), decode(value));
            self.require(
                caller,
                &Attributes {
                    group: GROUP,
                    resource: "userextras",
                    subresource: &key,
                    name: &value,
                    ..base
                },
            )?;
            user.extra.entry(key).or_default().push(value);
        }
        user.uid = first("impersonate-uid");
        if !user.uid.is_empty() {
            self.require(
                caller,
                &Attributes { group: GROUP, resource: "uids", name: &user.uid, ..base },
            )?;
        }
        Ok(user)
    }
}
