//! MutatingAdmissionPolicy: the order of the policies, their reinvocation and their failures.

use std::fmt::Display;
use std::sync::Arc;

use serde_json::{Value, json};

use super::expressions::{Environment, conditions_hold};
use super::patch::MutationError;
use super::spec::ReinvocationPolicy;
use super::{Match, Policies};
use crate::admission::{Operation, subject_name};
use crate::call::Call;
use crate::decode::metadata_text;
use crate::webhooks::{Write, admission_request, restore_version};
use crate::{ApiError, Result};

pub(super) const KIND: &str = "MutatingAdmissionPolicy";
const BINDINGS: &str = "mutatingadmissionpolicybindings.admissionregistration.k8s.io";

/// The outcome of a round of the policies.
#[derive(Default)]
pub(crate) struct Round {
    /// Whether a mutation was applied. Kubernetes then starts a second round, even if the object
    /// is the same.
    pub(crate) has_patched: bool,
    /// The keys of the invocations that ran, and whose `reinvocationPolicy` is `IfNeeded`.
    repeats: Vec<String>,
    denials: Vec<Denial>,
}

/// The failure of a policy whose `failurePolicy` is `Fail`.
struct Denial {
    message: String,
    reason: &'static str,
}

/// A policy that matches a write, with one binding and one of its parameters.
struct Invocation {
    matched: Match,
    parameter: Value,
}

impl Policies {
    /// Runs the policies that match a write. Given the `first` round, it runs only those again
    /// that ask for it.
    pub(crate) async fn mutate(
        &self,
        write: Write<'_>,
        object: &mut Value,
        first: Option<&Round>,
    ) -> Result<Round> {
        // Selectors see the object as it came. Match conditions see the earlier policies' changes.
        let matches = match first {
            Some(first) if first.repeats.is_empty() => Vec::new(),
            _ => self.matches(KIND, BINDINGS, write, object)?,
        };
        if matches.is_empty() {
            return Ok(Round::default());
        }

        // The box keeps this state out of the future of every other write.
        Box::pin(self.run_round(matches, write, object, first)).await
    }

    async fn run_round(
        &self,
        matches: Vec<Match>,
        write: Write<'_>,
        object: &mut Value,
        first: Option<&Round>,
    ) -> Result<Round> {
        let mut round = Round::default();
        for invocation in self.invocations(matches, write.call, &mut round).await {
            if first.is_none_or(|first| first.repeats.contains(&invocation.key())) {
                self.invoke(&invocation, write, object, &mut round).await?;
            }
        }

        let Some(Denial { message, reason }) = round.denials.first() else { return Ok(round) };
        let served = &write.call.served;
        let name = subject_name(write.call, object);
        let mut details = crate::status::details(&served.group, &served.plural, name);
        details["causes"] =
            round.denials.iter().map(|own| json!({"message": own.message})).collect();
        Err(ApiError::new(403, reason, message.as_str()).with_details(details))
    }

    /// Returns the invocations for a write, by the names of their policies and then of their bindings.
    async fn invocations(
        &self,
        mut matches: Vec<Match>,
        call: &Call,
        round: &mut Round,
    ) -> Vec<Invocation> {
        // The sort is stable, and the bindings come in order.
        matches.sort_by(|a, b| a.policy.name.cmp(&b.policy.name));

        let mut invocations = Vec::new();
        for matched in matches {
            match self.configure(&matched, call).await {
                Ok(parameters) => {
                    let with = |parameter| Invocation { matched: matched.clone(), parameter };
                    invocations.extend(parameters.into_iter().map(with));
                }
                Err(cause) => round.fail(&matched, "Forbidden", &cause),
            }
        }
        invocations
    }

    /// Runs an invocation in its version of the resource.
    async fn invoke(
        &self,
        invocation: &Invocation,
        write: Write<'_>,
        object: &mut Value,
        round: &mut Round,
    ) -> Result<()> {
        let matched = &invocation.matched;
        let target = &matched.target;
        let request = match admission_request(&self.converter, target, write, object).await {
            Ok(request) => request,
            Err(cause) => {
                round.fail(matched, "Forbidden", &format!("failed to configure policy: {cause}"));
                return Ok(());
            }
        };

        let seen = Call { served: Arc::clone(target), ..write.call.clone() };
        let Some(patched) =
            self.apply_mutations(invocation, Write { call: &seen, ..write }, request, round)?
        else {
            return Ok(());
        };

        *object = restore_version(&self.converter, write.call, &seen, patched, &ApiError::internal)
            .await?;
        round.has_patched = true;
        tracing::debug!(policy = matched.policy.name, "an admission policy patched the object");
        Ok(())
    }

    /// Returns the object of an AdmissionRequest after a policy's mutations, if any was applied.
    fn apply_mutations(
        &self,
        invocation: &Invocation,
        write: Write<'_>,
        mut request: Value,
        round: &mut Round,
    ) -> Result<Option<Value>> {
        let Invocation { matched, parameter } = invocation;
        let logic = &matched.policy.logic;
        let environment = Environment::new(self, &logic.variables, parameter, write.call);
        let applies =
            conditions_hold(&mut environment.evaluator(&request), &logic.match_conditions);
        match applies {
            // A deletion has no object, and a change to a stream's options has no effect.
            Ok(true) if matches!(write.operation, Operation::Create | Operation::Update) => {}
            Ok(_) => return Ok(None),
            Err(cause) => {
                round.fail(matched, "Invalid", &cause);
                return Ok(None);
            }
        }
        if matched.policy.reinvocation_policy == ReinvocationPolicy::IfNeeded {
            round.repeats.push(invocation.key());
        }

        let mut is_patched = false;
        for mutation in &logic.mutations {
            match mutation.apply(&environment, write.call, &request) {
                Ok(patched) => {
                    request["object"] = patched;
                    is_patched = true;
                }
                Err(MutationError::Undecodable(cause)) => return Err(ApiError::internal(cause)),
                Err(cause) => round.fail(matched, "Invalid", &cause),
            }
        }
        Ok(is_patched.then(|| request["object"].take()))
    }
}

impl Invocation {
    /// Returns the invocation's identity across rounds.
    fn key(&self) -> String {
        let Match { policy, binding, .. } = &self.matched;
        format!("{}/{}/{}", policy.name, binding.name, metadata_text(&self.parameter, "name"))
    }
}

impl Round {
    /// Records a failure as the policy's `failurePolicy` says.
    fn fail(&mut self, matched: &Match, reason: &'static str, cause: &dyn Display) {
        let policy = matched.policy.name.as_str();
        let binding = matched.binding.name.as_str();
        // The cause may quote the object, which may be a Secret.
        if matched.policy.ignores_failures() {
            tracing::warn!(policy, binding, "ignoring a failed mutating admission policy");
            return;
        }

        let message = format!("policy '{policy}' with binding '{binding}' denied request: {cause}");
        self.denials.push(Denial { message, reason });
    }
}
