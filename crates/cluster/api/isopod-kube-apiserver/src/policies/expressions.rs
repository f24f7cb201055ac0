//! The variables that the expressions of policies and webhooks see, and their evaluation.

use isopod_kube_auth::{Cluster, Stored, User};
use isopod_kube_cel::{Evaluator, Value as Cel};
use serde_json::{Value, json};

use super::Policies;
use super::programs::Expression;
use super::spec::{MatchCondition, Variable};
use crate::access::Authorizer;
use crate::call::Call;

/// An expression that could not be evaluated.
#[derive(Debug, thiserror::Error)]
#[error("expression '{expression}' resulted in error: {source}")]
pub(crate) struct ExpressionError {
    expression: String,
    source: isopod_kube_cel::Error,
}

/// The inputs of a policy's expressions, apart from the AdmissionRequest.
pub(super) struct Environment<'a> {
    variables: &'a [Variable],
    parameter: &'a Value,
    namespace: Option<Stored<'a>>,
    check_access: Box<dyn Fn(&Value) -> Value + 'a>,
}

impl<'a> Environment<'a> {
    pub(super) fn new(
        policies: &'a Policies,
        variables: &'a [Variable],
        parameter: &'a Value,
        call: &'a Call,
    ) -> Self {
        Self {
            variables,
            parameter,
            namespace: policies.objects.get("Namespace", "", &call.namespace),
            check_access: Box::new(|review| policies.authorizer.check_access(&call.user, review)),
        }
    }

    /// Returns an evaluator with a new budget, and the policy's variables for a request.
    pub(super) fn evaluator<'e>(&'e self, request: &'e Value) -> Evaluator<'e> {
        let namespace = self.namespace.as_ref().map_or(&Value::Null, |own| own);
        let mut evaluator = evaluator(request, &*self.check_access);
        evaluator.bind("params", Cel::from_json(self.parameter, &Value::Null));
        evaluator.bind("namespaceObject", Cel::from_json(namespace, &Value::Null));

        for Variable { name, expression } in self.variables {
            // A variable that does not compile stays undefined, so each use of it is an error.
            if let Ok(program) = expression.program() {
                evaluator.define(name, program);
            }
        }
        evaluator
    }
}

impl Expression {
    /// Evaluates a condition.
    pub(super) fn test<'a>(
        &'a self,
        evaluator: &mut Evaluator<'a>,
    ) -> Result<bool, ExpressionError> {
        let result = self.program().and_then(|program| evaluator.test(program));
        result.map_err(|cause| self.error(cause))
    }

    /// Evaluates an expression of any type.
    pub(super) fn value<'a>(
        &'a self,
        evaluator: &mut Evaluator<'a>,
    ) -> Result<Cel<'a>, ExpressionError> {
        let result = self.program().and_then(|program| evaluator.run(program));
        result.map_err(|cause| self.error(cause))
    }

    /// Evaluates a `messageExpression`. Returns `None` unless the result is one short line.
    pub(super) fn message<'a>(
        &'a self,
        evaluator: &mut Evaluator<'a>,
    ) -> Result<Option<String>, ExpressionError> {
        const BYTES_MAX: usize = 5 << 10;
        let value = self.value(evaluator)?;

        let is_line = |text: &&str| (1..=BYTES_MAX).contains(&text.len()) && !text.contains('\n');
        Ok(value.as_str().map(str::trim).filter(is_line).map(String::from))
    }

    pub(super) fn error(&self, source: isopod_kube_cel::Error) -> ExpressionError {
        ExpressionError { expression: self.source.clone(), source }
    }
}

/// Evaluates a webhook's `matchConditions` on an AdmissionRequest.
pub(crate) fn meets_conditions(
    authorizer: &Authorizer,
    conditions: &[MatchCondition],
    user: &User,
    request: &Value,
) -> Result<bool, ExpressionError> {
    let check_access = |review: &Value| authorizer.check_access(user, review);
    conditions_hold(&mut evaluator(request, &check_access), conditions)
}

/// Returns an evaluator with the variables that policies and webhooks have in common.
fn evaluator<'a>(request: &'a Value, check_access: &'a dyn Fn(&Value) -> Value) -> Evaluator<'a> {
    let mut evaluator = Evaluator::new();
    for (name, value) in
        [("request", request), ("object", &request["object"]), ("oldObject", &request["oldObject"])]
    {
        evaluator.bind(name, Cel::from_json(value, &Value::Null));
    }

    let resource = json!({
        "group": request["resource"]["group"],
        "resource": request["resource"]["resource"],
        "subresource": request["subResource"],
        "namespace": request["namespace"],
        "name": request["name"],
    });
    evaluator.bind("authorizer", Cel::authorizer(Value::Null));
    evaluator.bind("authorizer.requestResource", Cel::authorizer(resource));
    evaluator.set_authorizer(check_access);
    evaluator
}

/// Returns whether all conditions hold. An error is returned only if no condition is false.
pub(super) fn conditions_hold<'a>(
    evaluator: &mut Evaluator<'a>,
    conditions: &'a [MatchCondition],
) -> Result<bool, ExpressionError> {
    let mut outcome = Ok(true);
    for condition in conditions {
        match condition.expression.test(evaluator) {
            Ok(false) => return Ok(false),
            result => outcome = outcome.and(result),
        }
    }
    outcome
}
