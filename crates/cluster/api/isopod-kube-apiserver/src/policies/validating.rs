//! ValidatingAdmissionPolicy.

use isopod_kube_storage::Object;
use isopod_yaml::lenient::{items, text};
use serde_json::{Value, json};

use super::Policies;
use super::expressions::{Environment, ExpressionError, conditions_hold, line, test};
use crate::decode::metadata_text;
use crate::webhooks::{Write, admission_request};
use crate::{ApiError, Result};

pub(super) const KIND: &str = "ValidatingAdmissionPolicy";
const BINDINGS: &str = "validatingadmissionpolicybindings.admissionregistration.k8s.io";
const AUDIT_ANNOTATION: &str = "validation.policy.admission.k8s.io/validation_failure";
const AUDITED_FAILURES_MAX: usize = 50;

/// A failed validation.
#[derive(Default)]
struct Failure {
    /// Its position in `validations`.
    index: usize,
    message: String,
    reason: Value,
}

impl Policies {
    /// Applies every binding whose policy matches a write, and returns the first refusal.
    pub(crate) async fn enforce(&self, write: Write<'_>, object: &Value) -> Result<()> {
        let mut verdict = Ok(());
        let mut audited = Vec::new();
        for binding in self.bindings(BINDINGS, write.call) {
            let name = text(&binding.value()["spec"]["policyName"]);
            let Some(policy) = self.objects.find(KIND, "", name) else { continue };
            let policy = policy.value();
            let Some(target) = self.target(policy, binding.value(), write, object) else {
                continue;
            };

            let outcome = match admission_request(&self.converter, &target, write, object).await {
                Ok(request) => {
                    self.apply_binding(policy, &binding, write, &request, &mut audited).await
                }
                Err(_) if policy["spec"]["failurePolicy"] == "Ignore" => Ok(()),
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
        policy: &Value,
        binding: &Object,
        write: Write<'_>,
        request: &Value,
        audited: &mut Vec<Value>,
    ) -> Result<()> {
        let name = metadata_text(policy, "name");
        let spec = &binding.value()["spec"];
        let call = write.call;
        let deny = |Failure { message, reason, .. }: &Failure| {
            let cause = format!(
                "{KIND} '{name}' with binding '{}' denied request: {message}",
                binding.name()
            );
            let mut error = ApiError::forbidden(
                &call.served.group,
                &call.served.plural,
                text(&request["name"]),
                &cause,
            );
            (error.code, error.reason) = match text(reason) {
                "Forbidden" => (403, "Forbidden"),
                "Unauthorized" => (401, "Unauthorized"),
                "RequestEntityTooLarge" => (413, "RequestEntityTooLarge"),
                _ => (422, "Invalid"),
            };
            error.details["causes"] = json!([{"message": cause}]);
            Err(error)
        };

        let parameters = match self
            .parameters(&policy["spec"]["paramKind"], &spec["paramRef"], &call.namespace)
            .await
        {
            Ok(parameters) => parameters,
            Err(_) if policy["spec"]["failurePolicy"] == "Ignore" => return Ok(()),
            Err(cause) => {
                let message = format!("failed to configure binding: {cause}");
                return deny(&Failure { message, ..Failure::default() });
            }
        };

        let failures: Vec<_> = parameters
            .iter()
            .flat_map(|parameter| self.evaluate_policy(policy, parameter, write, request))
            .collect();
        let takes =
            |action: &str| items(&spec["validationActions"]).iter().any(|own| own == action);
        for failure in failures.iter().filter(|_| takes("Audit")) {
            audited.push(json!({
                "message": failure.message,
                "policy": name,
                "binding": binding.name(),
                "expressionIndex": failure.index,
                "validationActions": spec["validationActions"],
            }));
        }

        for Failure { message, .. } in failures.iter().filter(|_| takes("Warn")) {
            call.warnings.add(format!(
                "Validation failed for {KIND} '{name}' with binding '{}': {message}",
                binding.name()
            ));
        }
        failures.first().filter(|_| takes("Deny")).map_or(Ok(()), deny)
    }

    fn evaluate_policy(
        &self,
        policy: &Value,
        parameter: &Value,
        write: Write<'_>,
        request: &Value,
    ) -> Vec<Failure> {
        let spec = &policy["spec"];
        let call = write.call;
        let environment = Environment::new(self, spec, parameter, call);
        let expressions = &environment.expressions;
        let mut evaluator = environment.evaluator(request);

        let on_error = |cause: ExpressionError| {
            (spec["failurePolicy"] != "Ignore")
                .then(|| Failure { message: cause.to_string(), ..Failure::default() })
        };
        match conditions_hold(&mut evaluator, expressions, spec) {
            Ok(true) => {}
            outcome => return outcome.err().and_then(on_error).into_iter().collect(),
        }

        let mut failures = Vec::new();
        for (index, validation) in items(&spec["validations"]).iter().enumerate() {
            match test(&mut evaluator, expressions, &validation["expression"]) {
                Ok(true) => {}
                Ok(false) => {
                    let message =
                        line(&mut evaluator, expressions, &validation["messageExpression"]);
                    let message =
                        message.or(validation["message"].as_str().map(|own| own.trim().to_owned()));
                    let fallback =
                        || format!("failed expression: {}", text(&validation["expression"]).trim());
                    failures.push(Failure {
                        index,
                        message: message.unwrap_or_else(fallback),
                        reason: validation["reason"].clone(),
                    });
                }
                Err(cause) => {
                    failures.extend(on_error(cause).map(|failure| Failure { index, ..failure }))
                }
            }
        }

        for annotation in items(&spec["auditAnnotations"]) {
            if let Some(value) = line(&mut evaluator, expressions, &annotation["valueExpression"]) {
                call.warnings.annotate(
                    format!("{}/{}", metadata_text(policy, "name"), text(&annotation["key"])),
                    value,
                );
            }
        }
        failures
    }
}
