//! Validating and mutating admission policies, and the match conditions that webhooks share with them.
//!
//! A policy or a binding that cannot be understood fails each write that it could apply to, unless
//! the policy's `failurePolicy` is `Ignore`.

mod expressions;
mod mutating;
mod parameters;
mod patch;
mod permissions;
mod programs;
mod spec;
#[cfg(test)]
mod tests;
mod validating;

use std::sync::Arc;

use isopod_kube_auth::User;
use serde_json::Value;

pub(crate) use self::expressions::meets_conditions;
pub(crate) use self::programs::check_expressions;
pub(crate) use self::spec::MatchCondition;
use self::spec::{Binding, Policy};
use crate::access::Authorizer;
use crate::call::Call;
use crate::objects::Objects;
use crate::parsed::{Malformed, Parsed};
use crate::registry::Served;
use crate::versions::Converter;
use crate::webhooks::{Matcher, Write};
use crate::{ApiError, Result};

/// Evaluates the admission policies.
pub(crate) struct Policies {
    objects: Objects,
    matcher: Matcher,
    converter: Arc<Converter>,
    authorizer: Arc<Authorizer>,
    parsed_policies: Parsed<Policy>,
    parsed_bindings: Parsed<Binding>,
}

/// A policy and one of its bindings, which both match a write.
#[derive(Clone)]
struct Match {
    policy: Arc<Policy>,
    binding: Arc<Binding>,
    /// The version in which the policy sees the object.
    target: Arc<Served>,
}

/// The reason for which a policy that matches cannot be evaluated.
#[derive(Debug, thiserror::Error)]
enum ConfigurationError {
    #[error("failed to configure policy: {0}")]
    Policy(Malformed),
    #[error("failed to configure binding: {0}")]
    Binding(Malformed),
    #[error("failed to configure binding: {0}")]
    Parameters(#[from] parameters::ParameterError),
}

impl Policies {
    pub(crate) fn new(matcher: Matcher, authorizer: Arc<Authorizer>) -> Self {
        Self {
            objects: matcher.objects.clone(),
            converter: Arc::clone(&matcher.converter),
            matcher,
            authorizer,
            parsed_policies: Parsed::default(),
            parsed_bindings: Parsed::default(),
        }
    }

    /// Returns the matches among a collection of bindings, in the order of their names. `kind` is
    /// that of their policies.
    fn matches(
        &self,
        kind: &str,
        collection: &str,
        write: Write<'_>,
        object: &Value,
    ) -> Result<Vec<Match>> {
        let bindings = self.objects.storage.all(collection, "");
        if bindings.is_empty() || is_exempt(write.call) {
            return Ok(Vec::new());
        }

        let mut matches = Vec::new();
        for stored in &bindings {
            let binding = self.parsed_bindings.get(stored);
            // The binding could be any policy's, so no `failurePolicy` excuses this.
            let policy_name = binding.policy_name.as_ref().map_err(|fault| {
                ApiError::internal(format!("cannot read {kind}Binding '{}': {fault}", binding.name))
            })?;

            // As in Kubernetes, a binding has no effect until its policy exists.
            let Some(policy) = self.policy(kind, policy_name) else { continue };
            if let Some(target) = self.target(&policy, &binding, write, object) {
                matches.push(Match { policy, binding, target });
            }
        }
        Ok(matches)
    }

    fn policy(&self, kind: &str, name: &str) -> Option<Arc<Policy>> {
        self.objects.find(kind, "", name).map(|stored| self.parsed_policies.get(&stored))
    }

    /// Returns the version in which a policy sees a write, if both it and its binding match.
    fn target(
        &self,
        policy: &Policy,
        binding: &Binding,
        write: Write<'_>,
        object: &Value,
    ) -> Option<Arc<Served>> {
        let target = self.matcher.match_request(&policy.match_constraints, write, object)?;
        if let Some(resources) = &binding.match_resources {
            self.matcher.match_request(resources, write, object)?;
        }
        Some(target)
    }

    /// Returns the values of `params` with which a match is to be evaluated.
    async fn configure(
        &self,
        Match { policy, binding, .. }: &Match,
        call: &Call,
    ) -> std::result::Result<Vec<Value>, ConfigurationError> {
        if let Some(fault) = &policy.fault {
            return Err(ConfigurationError::Policy(fault.clone()));
        }
        if let Some(fault) = &binding.fault {
            return Err(ConfigurationError::Binding(fault.clone()));
        }

        match (&policy.logic.param_kind, &binding.param_ref) {
            (Some(kind), Some(reference)) => {
                Ok(self.parameters(kind, reference, &call.namespace).await?)
            }
            _ => Ok(vec![Value::Null]),
        }
    }
}

/// A broken policy must keep nobody from repairing it, nor the server from starting.
fn is_exempt(call: &Call) -> bool {
    is_policy_or_binding(&call.served) || call.user == User::apiserver()
}

fn is_policy_or_binding(served: &Served) -> bool {
    let kind = served.builtin.map_or("", |resource| resource.kind);
    matches!(kind.strip_suffix("Binding").unwrap_or(kind), mutating::KIND | validating::KIND)
}
