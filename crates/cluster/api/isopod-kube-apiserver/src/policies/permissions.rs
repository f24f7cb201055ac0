//! A policy can copy its parameters into objects and messages, so its author must be able to read them.

use isopod_kube_auth::{Attributes, User};
use isopod_kube_schema::{FieldError, FieldPath};
use isopod_yaml::lenient::text;
use serde_json::Value;

use super::{Policies, is_policy_or_binding};
use crate::webhooks::Write;

impl Policies {
    /// Reports a new `paramKind` or `paramRef` whose objects the writer may not read.
    pub(crate) fn check_parameter_access(
        &self,
        write: Write<'_>,
        object: &Value,
    ) -> Option<FieldError> {
        let call = write.call;
        if !is_policy_or_binding(&call.served) {
            return None;
        }

        let policy_kind = call.served.kind.strip_suffix("Binding");
        let field = if policy_kind.is_some() { "paramRef" } else { "paramKind" };
        let spec = &object["spec"];
        let keeps = |field: &str| write.old.is_some_and(|old| old["spec"][field] == spec[field]);
        if spec[field].is_null() || (keeps(field) && keeps("policyName")) {
            return None;
        }

        let detail = match policy_kind {
            Some(kind) => self.check_reference(&call.user, kind, spec)?,
            None => self.check_kind(&call.user, &spec[field])?,
        };
        Some(FieldPath::new("spec").child(field).forbidden(detail))
    }

    fn check_kind(&self, user: &User, kind: &Value) -> Option<String> {
        let action = Attributes { verb: "get", namespace: "*", name: "*", ..Attributes::default() };
        if self.may_read(user, kind, action) {
            return None;
        }
        Some(format!(
            "user {} must have \"get\" permission on all objects of the referenced paramKind (kind={}, apiVersion={})",
            describe(user),
            text(&kind["kind"]),
            text(&kind["apiVersion"])
        ))
    }

    fn check_reference(&self, user: &User, policy_kind: &str, spec: &Value) -> Option<String> {
        let policy_name = text(&spec["policyName"]);
        let policy = self.objects.find(policy_kind, "", policy_name);
        let kind = policy.as_ref().map_or(&Value::Null, |own| &own.value()["spec"]["paramKind"]);

        let name = text(&spec["paramRef"]["name"]);
        let namespace = text(&spec["paramRef"]["namespace"]);
        let verb = if name.is_empty() { "list" } else { "get" };
        if self.may_read(user, kind, Attributes { verb, namespace, name, ..Attributes::default() })
        {
            return None;
        }

        let lack = format!("user {} does not have {verb:?} permission", describe(user));
        let obstacle = if policy.is_none() {
            format!("get policy {policy_name}")
        } else if !kind.is_null() && self.parameter_resource(kind).is_none() {
            format!("resolve paramKind &{{{} {}}}", text(&kind["apiVersion"]), text(&kind["kind"]))
        } else {
            return Some(format!("{lack} on the object referenced by paramRef"));
        };
        Some(format!(
            "unable to {obstacle} to determine minimum required permissions and {lack} for all groups, versions and resources"
        ))
    }

    /// Authorizes an action on a `paramKind`. A part that is not known yet could become anything.
    fn may_read(&self, user: &User, kind: &Value, action: Attributes<'_>) -> bool {
        let group = match kind["apiVersion"].as_str() {
            Some(api_version) => api_version.split_once('/').map_or("", |(group, _)| group),
            None => "*",
        };
        let served = self.parameter_resource(kind);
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
