//! Impersonation: the `Impersonate-*` headers, each of which needs its own permission.

use http::HeaderMap;
use isopod_kube_auth::{Attributes, User};

use super::Authorizer;
use super::authenticate::decode;
use crate::request::percent_decode;
use crate::{ApiError, Result};

const GROUP: &str = "authentication.k8s.io";

impl Authorizer {
    /// Returns the user in the `Impersonate-*` headers, if `caller` may assume each part of it.
    pub(crate) fn impersonate(&self, caller: &User, headers: &HeaderMap) -> Result<User> {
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
            let key = percent_decode(key).into_owned();
            let value = decode(value);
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
