//! ValidatingAdmissionPolicy.

use std::fmt::Display;

use isopod_kube_cel::Evaluator;
use isopod_yaml::lenient::text;
use serde_json::{Value, json};

use super::expressions::{Environment, conditions_hold};
use super::spec::{Policy, Reason, Validation, ValidationAction};
use super::{Match, Policies};
use crate::call::Call;
use crate::webhooks::{Write, admission_request};
use crate::{ApiError, Result};

pub(super) const KIND: &str = "ValidatingAdmissionPolicy";
const BINDINGS: &str = "validatingadmissionpolicybindings.admissionregistration.k8s.io";
const AUDIT_ANNOTATION: &str = "validation.policy.admission.k8s.io/validation_failure";
const AUDITED_FAILURES_MAX: usize = 50;

/// A failed validation.
struct Failure {
    /// Its position in `validations`.
    index: usize,
    message: String,
    reason: Reason,
}

/// The result of a policy for one parameter.
#[derive(Default)]
struct Evaluation {
    /// The binding's `validationActions` decide about these.
    failures: Vec<Failure>,
    /// The first error of an audit annotation. In Kubernetes it denies under any action.
    annotation_error: Option<Failure>,
}

impl Policies {
    /// Applies every binding whose policy matches a write, and returns the first refusal.
    pub(crate) async fn enforce(&self, write: Write<'_>, object: &Value) -> Result<()> {
        let mut verdict = Ok(());
        let mut audited = Vec::new();
        for matched in self.matches(KIND, BINDINGS, write, object)? {
            let request = admission_request(&self.converter, &matched.target, write, object).await;
            let outcome = match request {
                Ok(request) => {
                    self.apply_binding(&matched, write.call, &request, &mut audited).await
                }
                Err(_) if matched.policy.ignores_failures() => Ok(()),
                Err(error) => Err(error),
            };
            verdict = verdict.and(outcome);
        }

        if !audited.is_empty() {
            audited.truncate(AUDITED_FAILURES_MAX);
            write.call.warnings.annotate(AUDIT_ANNOTATION, Value::Array(audited).to_string());
        }
        verdict
    }

    async fn apply_binding(
        &self,
        matched: &Match,
        call: &Call,
        request: &Value,
        audited: &mut Vec<Value>,
    ) -> Result<()> {
        let Match { policy, binding, .. } = matched;
        let deny = |failure: Failure| Err(denial(matched, call, request, &failure));
        let parameters = match self.configure(matched, call).await {
            Ok(parameters) => parameters,
            Err(cause) => return Failure::from_error(policy, &cause).map_or(Ok(()), deny),
        };

        let actions = &binding.validation_actions;
        let mut denied = None;
        for parameter in &parameters {
            let evaluation = self.evaluate_policy(policy, parameter, call, request);
            for failure in evaluation.failures {
                if actions.contains(&ValidationAction::Audit) {
                    audited.push(json!({
                        "message": failure.message,
                        "policy": policy.name,
                        "binding": binding.name,
                        "expressionIndex": failure.index,
                        "validationActions": actions,
                    }));
                }
                if actions.contains(&ValidationAction::Warn) {
                    call.warnings.add(format!(
                        "Validation failed for {KIND} '{}' with binding '{}': {}",
                        policy.name, binding.name, failure.message
                    ));
                }
                if actions.contains(&ValidationAction::Deny) {
                    denied.get_or_insert(failure);
                }
            }
            denied = denied.or(evaluation.annotation_error);
        }
        denied.map_or(Ok(()), deny)
    }

    fn evaluate_policy(
        &self,
        policy: &Policy,
        parameter: &Value,
        call: &Call,
        request: &Value,
    ) -> Evaluation {
        let logic = &policy.logic;
        let environment = Environment::new(self, &logic.variables, parameter, call);
        let mut evaluator = environment.evaluator(request);
        let mut evaluation = Evaluation::default();

        match conditions_hold(&mut evaluator, &logic.match_conditions) {
            Ok(true) => {}
            Ok(false) => return evaluation,
            Err(cause) => {
                evaluation.failures.extend(Failure::from_error(policy, &cause));
                return evaluation;
            }
        }

        for (index, validation) in logic.validations.iter().enumerate() {
            evaluation.failures.extend(match validation.expression.test(&mut evaluator) {
                Ok(true) => None,
                Ok(false) => {
                    let message = failure_message(validation, &mut evaluator);
                    Some(Failure { index, message, reason: validation.reason })
                }
                Err(cause) => {
                    Failure::from_error(policy, &cause).map(|own| Failure { index, ..own })
                }
            });
        }

        // The annotations have a budget of their own, as in Kubernetes.
        if !logic.audit_annotations.is_empty() {
            evaluation.annotation_error =
                annotate(policy, &mut environment.evaluator(request), call);
        }
        evaluation
    }
}

impl Failure {
    /// Returns the failure for an error, unless the policy ignores those.
    fn from_error(policy: &Policy, cause: &dyn Display) -> Option<Self> {
        let failure = || Self { index: 0, message: cause.to_string(), reason: Reason::Invalid };
        (!policy.ignores_failures()).then(failure)
    }
}

fn failure_message<'a>(validation: &'a Validation, evaluator: &mut Evaluator<'a>) -> String {
    // An error here changes only the wording, and Kubernetes falls back in the same way.
    if let Some(expression) = &validation.message_expression
        && let Ok(Some(message)) = expression.line(evaluator)
    {
        return message;
    }
    match &validation.message {
        Some(message) => message.trim().to_owned(),
        None => format!("failed expression: {}", validation.expression.source.trim()),
    }
}

/// Records a policy's audit annotations, and returns the first error that counts.
fn annotate<'a>(policy: &'a Policy, evaluator: &mut Evaluator<'a>, call: &Call) -> Option<Failure> {
    let mut first = None;
    for annotation in &policy.logic.audit_annotations {
        match annotation.value_expression.line(evaluator) {
            Ok(Some(value)) => {
                call.warnings.annotate(format!("{}/{}", policy.name, annotation.key), value);
            }
            Ok(None) => {}
            Err(cause) => first = first.or_else(|| Failure::from_error(policy, &cause)),
        }
    }
    first
}

fn denial(matched: &Match, call: &Call, request: &Value, failure: &Failure) -> ApiError {
    let cause = format!(
        "{KIND} '{}' with binding '{}' denied request: {}",
        matched.policy.name, matched.binding.name, failure.message
    );
    let name = text(&request["name"]);
    let mut error = ApiError::forbidden(&call.served.group, &call.served.plural, name, &cause);
    (error.code, error.reason) = failure.reason.status();
    error.details["causes"] = json!([{"message": cause}]);
    error
}
