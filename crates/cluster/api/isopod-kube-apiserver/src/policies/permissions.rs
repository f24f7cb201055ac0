//! A policy can copy its parameters into objects and messages, so its author must be able to read them.

use isopod_kube_auth::{Attributes, User};
use isopod_kube_schema::{FieldError, FieldPath};
use serde::Deserialize;
use serde_json::Value;

use super::spec::{ParamKind, ParamRef, spec};
use super::{Policies, is_policy_or_binding};
use crate::parsed::member;
use crate::webhooks::Write;

/// The fields of a policy or a binding that decide which parameters it gets.
#[derive(Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ParameterSource {
    param_kind: Option<ParamKind>,
    policy_name: String,
    param_ref: Option<ParamRef>,
}

impl Policies {
    /// Reports a new `paramKind` or `paramRef` whose objects the writer may not read.
    pub(crate) fn check_parameter_access(
        &self,
        write: Write<'_>,
        object: &Value,
    ) -> Option<FieldError> {
        let call = write.call;
        // Even a malformed object must be able to lose its finalizers.
        let keeps_spec = || write.old.is_some_and(|old| spec(old) == spec(object));
        if !is_policy_or_binding(&call.served) || keeps_spec() {
            return None;
        }

        let policy_kind = call.served.kind.strip_suffix("Binding");
        let field = if policy_kind.is_some() { "paramRef" } else { "paramKind" };
        let path = FieldPath::new("spec").child(field);
        let read = |object: &Value| member::<ParameterSource>(object, "spec");
        let source = match read(object) {
            Ok(source) => source,
            Err(fault) => return Some(path.forbidden(fault.to_string())),
        };
        if write.old.is_some_and(|old| read(old).is_ok_and(|old| old == source)) {
            return None;
        }

        let user = &call.user;
        let detail = match policy_kind {
            Some(kind) => self.check_reference(user, kind, &source.policy_name, &source.param_ref?),
            None => self.check_kind(user, &source.param_kind?),
        };
        detail.map(|detail| path.forbidden(detail))
    }

    fn check_kind(&self, user: &User, kind: &ParamKind) -> Option<String> {
        let action = Attributes { verb: "get", namespace: "*", name: "*", ..Attributes::default() };
        if self.may_read(user, Some(kind), action) {
            return None;
        }
        Some(format!(
            "user {} must have \"get\" permission on all objects of the referenced paramKind (kind={}, apiVersion={})",
            describe(user),
            kind.kind,
            kind.api_version
        ))
    }

    fn check_reference(
        &self,
        user: &User,
        policy_kind: &str,
        policy_name: &str,
        reference: &ParamRef,
    ) -> Option<String> {
        let policy = self.policy(policy_kind, policy_name);
        let kind = policy.as_ref().and_then(|policy| policy.logic.param_kind.as_ref());

        let name = reference.name.as_deref().unwrap_or("");
        let namespace = reference.namespace.as_deref().unwrap_or("");
        let verb = if name.is_empty() { "list" } else { "get" };
        if self.may_read(user, kind, Attributes { verb, namespace, name, ..Attributes::default() })
        {
            return None;
        }

        let lack = format!("user {} does not have {verb:?} permission", describe(user));
        let obstacle = match kind {
            _ if policy.is_none() => format!("get policy {policy_name}"),
            Some(kind) if self.parameter_resource(kind).is_none() => {
                format!("resolve paramKind &{{{} {}}}", kind.api_version, kind.kind)
            }
            _ => return Some(format!("{lack} on the object referenced by paramRef")),
        };
        Some(format!(
            "unable to {obstacle} to determine minimum required permissions and {lack} for all groups, versions and resources"
        ))
    }

    /// Authorizes an action on a `paramKind`. A part that is not known yet could become anything.
    fn may_read(&self, user: &User, kind: Option<&ParamKind>, action: Attributes<'_>) -> bool {
        let group = match kind.map(|kind| kind.api_version.as_str()) {
            None | Some("") => "*",
            Some(api_version) => api_version.split_once('/').map_or("", |(group, _)| group),
        };
        let served = kind.and_then(|kind| self.parameter_resource(kind));
        let resource = served.as_ref().map_or("*", |served| &served.plural);
        self.authorizer.decide(user, &Attributes { group, resource, ..action }).allowed
    }
}

/// Returns a user as Go prints the struct.
fn describe(user: &User) -> String {
    let User { name, uid, groups, extra } = user;
    let extra = extra.iter().map(|(key, values)| format!("{key}:[{}]", values.join(" ")));
    format!("&{{{name} {uid} [{}] map[{}]}}", groups.join(" "), Vec::from_iter(extra).join(" "))
}
