//! Impersonation: the `Impersonate-*` headers, each of which needs its own permission.
//!
//! The verb `impersonate` grants all that the other user may do. Constrained impersonation
//! (KEP-5284) takes two permissions: `impersonate:MODE` on the identity, and
//! `impersonate-on:MODE:VERB` on the request.

use http::HeaderMap;
use isopod_kube_auth::{Attributes, User};
use isopod_kube_schema::names;

use super::Authorizer;
use super::authenticate::decode;
use super::authorize::refusal;
use crate::request::percent_decode;
use crate::{ApiError, Result};

const GROUP: &str = "authentication.k8s.io";
const NODE_NAME: &str = "authentication.kubernetes.io/node-name";
/// With at least this many groups or extra values, one check for the name `*` is tried before a
/// check for each.
const WILDCARD_COUNT_MIN: usize = 4;

/// An impersonation that is allowed.
pub(crate) struct Impersonation {
    pub(crate) user: User,
    /// The verb that allowed it, if it is constrained.
    pub(crate) constraint: Option<String>,
}

/// A mode of constrained impersonation.
struct Mode<'a> {
    name: &'static str,
    /// The user, service account or node on which the caller needs `impersonate:MODE`.
    identity: Attributes<'a>,
}

impl Authorizer {
    /// Returns the user in the `Impersonate-*` headers, if `caller` may make the request as that user.
    pub(crate) fn impersonate(
        &self,
        caller: &User,
        headers: &HeaderMap,
        request: &Attributes<'_>,
    ) -> Result<Impersonation> {
        let target = read_headers(headers)?;

        let mut first_refusal = None;
        for mode in modes(caller, &target) {
            match self.impersonate_in(&mode, caller, &target, request) {
                Ok(impersonation) => return Ok(impersonation),
                Err(error) => first_refusal = first_refusal.or(Some(error)),
            }
        }

        // No constrained mode allows the request, so the unconstrained verb must. If the caller
        // lacks that verb for the identity too, the refusal of the narrowest mode is reported.
        let base = Attributes { verb: "impersonate", ..Attributes::default() };
        let identity = match target.account() {
            Some((namespace, name)) => {
                Attributes { resource: "serviceaccounts", namespace, name, ..base }
            }
            None => Attributes { resource: "users", name: &target.name, ..base },
        };
        self.require(caller, &identity).map_err(|error| first_refusal.unwrap_or(error))?;
        self.require_uid(caller, &target, base)?;
        self.require_groups(caller, &target, base)?;
        self.require_extra(caller, &target, base)?;
        Ok(Impersonation { user: with_implied_groups(target), constraint: None })
    }

    /// Checks every permission that one constrained mode requires.
    fn impersonate_in(
        &self,
        mode: &Mode<'_>,
        caller: &User,
        target: &User,
        request: &Attributes<'_>,
    ) -> Result<Impersonation> {
        let request_verb = format!("impersonate-on:{}:{}", mode.name, request.verb);
        self.require(caller, &Attributes { verb: &request_verb, ..*request })?;

        let verb = format!("impersonate:{}", mode.name);
        let base = Attributes { verb: &verb, group: GROUP, ..Attributes::default() };
        self.require(caller, &Attributes { verb: &verb, group: GROUP, ..mode.identity })?;
        self.require_uid(caller, target, base)?;
        check_constrained(caller, target, base)?;

        let covers_all = |count: usize, resource: &str, subresource: &str| {
            let wildcard = Attributes { resource, subresource, name: "*", ..base };
            count >= WILDCARD_COUNT_MIN && self.decide(caller, &wildcard).allowed
        };
        if !covers_all(target.groups.len(), "groups", "") {
            self.require_groups(caller, target, base)?;
        }
        if !covers_all(target.extra.values().flatten().count(), "userextras", "*") {
            self.require_extra(caller, target, base)?;
        }

        let mut user = target.clone();
        if mode.identity.resource == "nodes" {
            user.groups.push("system:nodes".into());
        }
        Ok(Impersonation { user: with_implied_groups(user), constraint: Some(verb) })
    }

    fn require_uid(&self, caller: &User, target: &User, base: Attributes<'_>) -> Result<()> {
        if !target.uid.is_empty() {
            let action = Attributes { group: GROUP, resource: "uids", name: &target.uid, ..base };
            self.require(caller, &action)?;
        }
        Ok(())
    }

    fn require_groups(&self, caller: &User, target: &User, base: Attributes<'_>) -> Result<()> {
        for name in &target.groups {
            self.require(caller, &Attributes { resource: "groups", name, ..base })?;
        }
        Ok(())
    }

    fn require_extra(&self, caller: &User, target: &User, base: Attributes<'_>) -> Result<()> {
        let base = Attributes { group: GROUP, resource: "userextras", ..base };
        for (key, values) in &target.extra {
            for name in values {
                self.require(caller, &Attributes { subresource: key, name, ..base })?;
            }
        }
        Ok(())
    }
}

/// Returns the user exactly as the headers name it.
fn read_headers(headers: &HeaderMap) -> Result<User> {
    let first = |name: &str| headers.get(name).map(decode).unwrap_or_default();
    let mut user = User {
        name: first("impersonate-user"),
        uid: first("impersonate-uid"),
        groups: headers.get_all("impersonate-group").iter().map(decode).collect(),
        ..User::default()
    };
    if user.name.is_empty() {
        let message = "requested impersonation without impersonating a user name";
        return Err(ApiError::bad_request(message));
    }

    for (name, value) in headers {
        if let Some(key) = name.as_str().strip_prefix("impersonate-extra-") {
            user.extra.entry(percent_decode(key).into_owned()).or_default().push(decode(value));
        }
    }
    Ok(user)
}

/// Returns the constrained modes that can apply, the narrowest first.
fn modes<'a>(caller: &User, target: &'a User) -> Vec<Mode<'a>> {
    let mode = |mode, resource, namespace, name| Mode {
        name: mode,
        identity: Attributes { resource, namespace, name, ..Attributes::default() },
    };
    let is_name_only = target.uid.is_empty() && target.groups.is_empty() && target.extra.is_empty();
    let node = target.name.strip_prefix("system:node:");
    let node = node.filter(|node| names::dns_subdomain(node).is_empty());

    match (node, target.account()) {
        (None, None) => vec![mode("user-info", "users", "", target.name.as_str())],
        // The groups of a node and of a service account follow from its name.
        _ if !is_name_only => Vec::new(),
        (None, Some((namespace, name))) => {
            vec![mode("serviceaccount", "serviceaccounts", namespace, name)]
        }
        (Some(node), _) if runs_on(caller, node) => {
            vec![
                mode("associated-node", "nodes", "", "*"),
                mode("arbitrary-node", "nodes", "", node),
            ]
        }
        (Some(node), _) => vec![mode("arbitrary-node", "nodes", "", node)],
    }
}

/// Returns whether the caller is a service account whose token is tied to a node.
fn runs_on(caller: &User, node: &str) -> bool {
    caller.account().is_some() && caller.extra.get(NODE_NAME).is_some_and(|names| *names == [node])
}

/// Refuses the groups and the extra that no constrained permission can grant.
fn check_constrained(caller: &User, target: &User, base: Attributes<'_>) -> Result<()> {
    let refuse = |resource: &str, name: &str, subject: &str| {
        let reason = format!("impersonating {subject} is not allowed");
        Err(refusal(caller, &Attributes { resource, name, ..base }, &reason))
    };

    if target.groups.iter().any(String::is_empty) {
        return refuse("groups", "", "the empty string group");
    }
    if target.is_privileged() {
        return refuse("groups", "system:masters", "the system:masters group");
    }

    for (key, values) in &target.extra {
        let subject = match key.as_str() {
            "" => "the empty string key in extra",
            _ if !is_domain_prefixed_path(key) => "an invalid key in extra",
            _ if key.contains(char::is_uppercase) => "a non-lowercase key in extra",
            _ if values.iter().any(String::is_empty) => "the empty string value in extra",
            _ => continue,
        };
        return refuse("userextras", "", subject);
    }
    Ok(())
}

fn is_domain_prefixed_path(key: &str) -> bool {
    let Some((domain, path)) = key.split_once('/') else { return false };
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "/-._~%!$&'()*+,;=:".contains(c);
    names::dns_subdomain(domain).is_empty() && !path.is_empty() && path.chars().all(is_allowed)
}

/// Adds the groups that authentication would have given the user. A service account gets its own
/// groups only if the headers name none.
fn with_implied_groups(user: User) -> User {
    let implied = match user.account() {
        Some((namespace, name)) if user.groups.is_empty() => User::service_account(namespace, name),
        _ => User::authenticated(&user.name, user.groups.clone()),
    };
    User { groups: implied.groups, ..user }
}
