//! Validating and mutating admission policies, and the match conditions that webhooks share with them.

mod expressions;
mod mutating;
mod parameters;
mod patch;
mod permissions;
mod programs;
mod validating;

use std::sync::Arc;

use isopod_kube_auth::User;
use isopod_kube_storage::Object;
use serde_json::Value;

pub(crate) use self::expressions::meets_conditions;
pub(crate) use self::programs::Programs;
use crate::access::Authorizer;
use crate::call::Call;
use crate::objects::Objects;
use crate::registry::Served;
use crate::versions::Converter;
use crate::webhooks::{Matcher, Write};

/// Evaluates the admission policies.
pub(crate) struct Policies {
    pub(crate) objects: Objects,
    pub(crate) matcher: Matcher,
    pub(crate) converter: Arc<Converter>,
    pub(crate) programs: Arc<Programs>,
    pub(crate) authorizer: Arc<Authorizer>,
}

impl Policies {
    /// Returns a collection of bindings. A broken policy must keep nobody from repairing it, nor
    /// the server from starting, so those writes have none.
    fn bindings(&self, collection: &str, call: &Call) -> Vec<Arc<Object>> {
        let bindings = self.objects.storage.all(collection, "");
        if bindings.is_empty()
            || is_policy_or_binding(&call.served)
            || call.user == User::apiserver()
        {
            return Vec::new();
        }
        bindings
    }

    /// Returns the version in which a policy sees a write, if both it and its binding match.
    fn target(
        &self,
        policy: &Value,
        binding: &Value,
        write: Write<'_>,
        object: &Value,
    ) -> Option<Arc<Served>> {
        let matched = |rules| self.matcher.match_request(rules, "resourceRules", write, object);
        let target = matched(&policy["spec"]["matchConstraints"])?;
        let scope = &binding["spec"]["matchResources"];
        (scope.is_null() || matched(scope).is_some()).then_some(target)
    }
}

fn is_policy_or_binding(served: &Served) -> bool {
    let kind = served.builtin.map_or("", |resource| resource.kind);
    matches!(kind.strip_suffix("Binding").unwrap_or(kind), mutating::KIND | validating::KIND)
}
