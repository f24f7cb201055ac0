//! The variables that the expressions of policies and webhooks see, and their evaluation.

use isopod_kube_auth::{Cluster, Stored, User};
use isopod_kube_cel::{Evaluator, Value as Cel};
use isopod_yaml::lenient::{items, text};
use serde_json::{Value, json};

use super::programs::Expressions;
use super::{Policies, Programs};
use crate::access::Authorizer;
use crate::call::Call;

/// An expression that could not be evaluated.
#[derive(Debug, thiserror::Error)]
#[error("expression '{expression}' resulted in error: {source}")]
pub(crate) struct ExpressionError {
    pub(super) expression: String,
    pub(super) source: isopod_kube_cel::Error,
}

/// The inputs of a policy's expressions, apart from the AdmissionRequest.
pub(super) struct Environment<'a> {
    pub(super) expressions: Expressions<'a>,
    spec: &'a Value,
    parameter: &'a Value,
    namespace: Option<Stored<'a>>,
    check_access: Box<dyn Fn(&Value) -> Value + 'a>,
}

impl<'a> Environment<'a> {
    pub(super) fn new(
        policies: &'a Policies,
        spec: &'a Value,
        parameter: &'a Value,
        call: &'a Call,
    ) -> Self {
        Self {
            expressions: policies.programs.of(spec),
            spec,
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

        for variable in items(&self.spec["variables"]) {
            if let Ok(program) = self.expressions.get(&variable["expression"]) {
                evaluator.define(text(&variable["name"]), program);
            }
        }
        evaluator
    }
}

/// Evaluates a webhook's `matchConditions` on an AdmissionRequest.
pub(crate) fn meets_conditions(
    programs: &Programs,
    authorizer: &Authorizer,
    hook: &Value,
    user: &User,
    request: &Value,
) -> Result<bool, ExpressionError> {
    let expressions = programs.of(hook);
    let check_access = |review: &Value| authorizer.check_access(user, review);
    conditions_hold(&mut evaluator(request, &check_access), &expressions, hook)
}

fn evaluator<'a>(request: &'a Value, authorizer: &'a dyn Fn(&Value) -> Value) -> Evaluator<'a> {
    let mut evaluator = Evaluator::new();
    for (name, value) in
        [("request", request), ("object", &request["object"]), ("oldObject", &request["oldObject"])]
    {
        evaluator.bind(name, Cel::from_json(value, &Value::Null));
    }
    let resource = json!({"group": request["resource"]["group"], "resource": request["resource"]["resource"],
        "subresource": request["subResource"], "namespace": request["namespace"], "name": request["name"]});
    evaluator.bind("authorizer", Cel::authorizer(Value::Null));
    evaluator.bind("authorizer.requestResource", Cel::authorizer(resource));
    evaluator.set_authorizer(authorizer);
    evaluator
}

/// A false condition outweighs one that fails.
pub(super) fn conditions_hold<'a>(
    evaluator: &mut Evaluator<'a>,
    expressions: &'a Expressions<'_>,
    parent: &Value,
) -> Result<bool, ExpressionError> {
    let mut outcome = Ok(true);
    for condition in items(&parent["matchConditions"]) {
        match test(evaluator, expressions, &condition["expression"]) {
            Ok(false) => return Ok(false),
            result => outcome = outcome.and(result),
        }
    }
    outcome
}

pub(super) fn test<'a>(
    evaluator: &mut Evaluator<'a>,
    expressions: &'a Expressions<'_>,
    source: &Value,
) -> Result<bool, ExpressionError> {
    let result = expressions.get(source).and_then(|program| evaluator.test(program));
    result.map_err(|error| ExpressionError { expression: text(source).into(), source: error })
}

/// Returns an expression's result, if that is one short line.
pub(super) fn line<'a>(
    evaluator: &mut Evaluator<'a>,
    expressions: &'a Expressions<'_>,
    source: &Value,
) -> Option<String> {
    const BYTES_MAX: usize = 5 << 10;
    let result = evaluator.run(expressions.get(source).ok()?).ok()?;
    result
        .as_str()
        .map(str::trim)
        .filter(|own| (1..=BYTES_MAX).contains(&own.len()) && !own.contains('\n'))
        .map(String::from)
}
