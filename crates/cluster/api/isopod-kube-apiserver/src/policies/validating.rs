//! ValidatingAdmissionPolicy.

use std::collections::BTreeMap;
use std::fmt::Display;

use isopod_kube_cel::{Evaluator, Value as Cel};
use isopod_yaml::lenient::text;
use serde_json::{Value, json};

use super::expressions::{Environment, ExpressionError, conditions_hold};
use super::programs::Expression;
use super::spec::{Policy, Reason, Validation, ValidationAction};
use super::{Match, Policies};
use crate::call::Call;
use crate::webhooks::{Write, admission_request};
use crate::{ApiError, Result};

pub(super) const KIND: &str = "ValidatingAdmissionPolicy";
const BINDINGS: &str = "validatingadmissionpolicybindings.admissionregistration.k8s.io";
const AUDIT_ANNOTATION: &str = "validation.policy.admission.k8s.io/validation_failure";
/// Kubernetes' `maxValidationFailures`.
const AUDITED_FAILURES_MAX: usize = 50;
/// Kubernetes' `maxAuditAnnotationValueLength`. It applies to each value before they are joined.
const ANNOTATION_BYTES_MAX: usize = 10 << 10;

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

/// The additions of all policies to a write's audit event.
#[derive(Default)]
struct AuditRecord {
    /// The failures under bindings with the action `Audit`.
    failures: Vec<Value>,
    /// The distinct values of each `POLICY/KEY`. They can differ between bindings and parameters.
    annotations: BTreeMap<String, Vec<String>>,
}

/// An audit annotation that could not be evaluated.
#[derive(Debug, thiserror::Error)]
enum AnnotationError {
    #[error(transparent)]
    Expression(#[from] ExpressionError),
    /// Kubernetes finds this when it compiles the expression, so `failurePolicy` applies to it too.
    #[error(
        "valueExpression '{expression}' resulted in unsupported return type: {type_name}. Return type must be either string or null."
    )]
    Type { expression: String, type_name: &'static str },
}

impl Policies {
    /// Applies every binding whose policy matches a write, and returns the first refusal.
    pub(crate) async fn enforce(&self, write: Write<'_>, object: &Value) -> Result<()> {
        let mut verdict = Ok(());
        let mut audit = AuditRecord::default();
        for matched in self.matches(KIND, BINDINGS, write, object)? {
            let request = admission_request(&self.converter, &matched.target, write, object).await;
            let outcome = match request {
                Ok(request) => self.apply_binding(&matched, write.call, &request, &mut audit).await,
                Err(_) if matched.policy.ignores_failures() => {
                    log_ignored_error(&matched.policy);
                    Ok(())
                }
                Err(error) => Err(error),
            };
            verdict = verdict.and(outcome);
        }

        audit.publish(write.call);
        verdict
    }

    async fn apply_binding(
        &self,
        matched: &Match,
        call: &Call,
        request: &Value,
        audit: &mut AuditRecord,
    ) -> Result<()> {
        let Match { policy, binding, .. } = matched;
        let deny = |failure: Failure| Err(denial(matched, call, request, &failure));
        let parameters = match self.configure(matched, call).await {
            Ok(parameters) => parameters,
            Err(cause) => return Failure::from_error(policy, &cause).map_or(Ok(()), deny),
        };

        let mut denied = None;
        for parameter in &parameters {
            let evaluation = self.evaluate_policy(policy, parameter, call, request, audit);
            for failure in evaluation.failures {
                report_failure(matched, call, &failure, audit);
                if binding.validation_actions.contains(&ValidationAction::Deny) {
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
        audit: &mut AuditRecord,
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
                annotate(policy, &mut environment.evaluator(request), audit);
        }
        evaluation
    }
}

impl AuditRecord {
    fn annotate(&mut self, key: String, value: String) {
        let values = self.annotations.entry(key).or_default();
        if !values.contains(&value) {
            values.push(value);
        }
    }

    fn publish(self, call: &Call) {
        let Self { mut failures, annotations } = self;
        for (key, values) in annotations {
            call.warnings.annotate(key, values.join(", "));
        }

        if !failures.is_empty() {
            failures.truncate(AUDITED_FAILURES_MAX);
            call.warnings.annotate(AUDIT_ANNOTATION, Value::Array(failures).to_string());
        }
    }
}

impl Failure {
    /// Returns the failure for an error, unless the policy's `failurePolicy` is `Ignore`.
    fn from_error(policy: &Policy, cause: &dyn Display) -> Option<Self> {
        if policy.ignores_failures() {
            log_ignored_error(policy);
            return None;
        }
        Some(Self { index: 0, message: cause.to_string(), reason: Reason::Invalid })
    }
}

/// Logs an error under `failurePolicy: Ignore`, without its cause, which may quote a Secret.
fn log_ignored_error(policy: &Policy) {
    tracing::debug!(policy = policy.name, "ignoring a failed validating admission policy");
}

/// Carries out a binding's actions `Audit` and `Warn` for a failure.
fn report_failure(matched: &Match, call: &Call, failure: &Failure, audit: &mut AuditRecord) {
    let Match { policy, binding, .. } = matched;
    let actions = &binding.validation_actions;
    if actions.contains(&ValidationAction::Audit) {
        audit.failures.push(json!({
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
}

fn failure_message<'a>(validation: &'a Validation, evaluator: &mut Evaluator<'a>) -> String {
    // An error here changes only the wording, and Kubernetes falls back in the same way.
    if let Some(expression) = &validation.message_expression
        && let Ok(Some(message)) = expression.message(evaluator)
    {
        return message;
    }
    match &validation.message {
        Some(message) => message.trim().to_owned(),
        None => format!("failed expression: {}", validation.expression.source.trim()),
    }
}

/// Records a policy's audit annotations, and returns the first error that counts.
fn annotate<'a>(
    policy: &'a Policy,
    evaluator: &mut Evaluator<'a>,
    audit: &mut AuditRecord,
) -> Option<Failure> {
    let mut first = None;
    for annotation in &policy.logic.audit_annotations {
        match annotation_value(&annotation.value_expression, evaluator) {
            Ok(Some(value)) => audit.annotate(format!("{}/{}", policy.name, annotation.key), value),
            Ok(None) => {}
            Err(cause) => first = first.or_else(|| Failure::from_error(policy, &cause)),
        }
    }
    first
}

/// Evaluates a `valueExpression`. Returns `None` for null and for a blank string.
fn annotation_value<'a>(
    expression: &'a Expression,
    evaluator: &mut Evaluator<'a>,
) -> std::result::Result<Option<String>, AnnotationError> {
    let result = expression.value(evaluator)?;
    if matches!(result, Cel::Null) {
        return Ok(None);
    }
    let Some(value) = result.as_str().map(str::trim) else {
        let expression = expression.source.clone();
        return Err(AnnotationError::Type { expression, type_name: result.type_name() });
    };

    if value.is_empty() {
        return Ok(None);
    }
    Ok(Some(value[..value.floor_char_boundary(ANNOTATION_BYTES_MAX)].to_owned()))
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
