//! ValidatingAdmissionPolicy, and the match conditions that webhooks share with it.

mod programs;

use std::sync::Arc;

use isopod_kube_auth::{Cluster, User};
use isopod_kube_cel::{Evaluator, Value as Cel};
use isopod_kube_kinds::LabelSelector;
use isopod_kube_storage::Object;
use isopod_yaml::lenient::{items, text};
use serde_json::{Value, json};

use self::programs::Expressions;
pub(crate) use self::programs::Programs;
use crate::access::Authorizer;
use crate::decode::metadata_text;
use crate::objects::Objects;
use crate::versions::Converter;
use crate::webhooks::{Matcher, Write, admission_request};
use crate::{ApiError, Result};

const KIND: &str = "ValidatingAdmissionPolicy";

/// The message and the reason of a failed validation.
type Failure = (String, Value);

/// An expression that could not be evaluated.
#[derive(Debug, thiserror::Error)]
#[error("expression '{expression}' resulted in error: {source}")]
pub(crate) struct ExpressionError {
    expression: String,
    source: isopod_kube_cel::Error,
}

/// A binding whose `paramRef` cannot be resolved.
#[derive(Debug, thiserror::Error)]
enum ParameterError {
    #[error("failed to find resource referenced by paramKind: {0}")]
    UnknownKind(Value),
    #[error(
        "cannot use namespaced paramRef in policy binding that matches cluster-scoped resources"
    )]
    NoNamespace,
    #[error(transparent)]
    Selector(#[from] isopod_kube_kinds::SelectorError),
    #[error("no params found for policy binding with `Deny` parameterNotFoundAction")]
    NotFound,
    #[error(transparent)]
    Conversion(#[from] ApiError),
}

/// Evaluates the ValidatingAdmissionPolicies.
pub(crate) struct Policies {
    pub(crate) objects: Objects,
    pub(crate) matcher: Matcher,
    pub(crate) converter: Arc<Converter>,
    pub(crate) programs: Arc<Programs>,
    pub(crate) authorizer: Arc<Authorizer>,
}

impl Policies {
    /// Applies every binding whose policy matches a write.
    pub(crate) async fn enforce(&self, write: Write<'_>, object: &Value) -> Result<()> {
        let call = write.call;
        let is_exempt = call.user == User::apiserver()
            || call.served.is(KIND)
            || call.served.is("ValidatingAdmissionPolicyBinding");
        if is_exempt {
            return Ok(());
        }

        for binding in self
            .objects
            .storage
            .all("validatingadmissionpolicybindings.admissionregistration.k8s.io", "")
        {
            let name = text(&binding.value()["spec"]["policyName"]);
            let Some(policy) = self.objects.find(KIND, "", name) else {
                continue;
            };
            let policy = policy.value();
            let scope = &binding.value()["spec"]["matchResources"];
            let target = self.matcher.match_request(
                &policy["spec"]["matchConstraints"],
                "resourceRules",
                write,
                object,
            );
            let is_bound = || {
                scope.is_null()
                    || self.matcher.match_request(scope, "resourceRules", write, object).is_some()
            };
            let Some(target) = target.filter(|_| is_bound()) else { continue };

            match admission_request(&self.converter, &target, write, object).await {
                Ok(request) => self.apply_binding(policy, &binding, write, &request).await?,
                Err(_) if policy["spec"]["failurePolicy"] == "Ignore" => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn apply_binding(
        &self,
        policy: &Value,
        binding: &Object,
        write: Write<'_>,
        request: &Value,
    ) -> Result<()> {
        let name = metadata_text(policy, "name");
        let spec = &binding.value()["spec"];
        let call = write.call;
        let deny = |(message, reason): &Failure| {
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
                return deny(&(format!("failed to configure binding: {cause}"), Value::Null));
            }
        };

        let failures: Vec<_> = parameters
            .iter()
            .flat_map(|parameter| self.evaluate_policy(policy, parameter, write, request))
            .collect();
        let takes =
            |action: &str| items(&spec["validationActions"]).iter().any(|own| own == action);
        if takes("Audit") && !failures.is_empty() {
            let entry = |(message, _): &Failure| json!({"message": message, "policy": name, "binding": binding.name(), "validationActions": spec["validationActions"]});
            call.warnings.annotate(
                "validation.policy.admission.k8s.io/validation_failure",
                failures.iter().map(entry).collect::<Value>().to_string(),
            );
        }

        for (message, _) in failures.iter().filter(|_| takes("Warn")) {
            call.warnings.add(format!(
                "Validation failed for {KIND} '{name}' with binding '{}': {message}",
                binding.name()
            ));
        }
        failures.first().filter(|_| takes("Deny")).map_or(Ok(()), deny)
    }

    /// Returns the objects that a binding's `paramRef` selects; one null if there is none to select.
    async fn parameters(
        &self,
        kind: &Value,
        reference: &Value,
        request_namespace: &str,
    ) -> std::result::Result<Vec<Value>, ParameterError> {
        if kind.is_null() || reference.is_null() {
            return Ok(vec![Value::Null]);
        }

        let all = self.objects.registry.all();
        let served = all
            .iter()
            .find(|served| kind["apiVersion"] == served.api_version && kind["kind"] == served.kind);
        let served = served.ok_or_else(|| ParameterError::UnknownKind(kind["kind"].clone()))?;
        let namespace = if served.namespaced {
            reference["namespace"].as_str().unwrap_or(request_namespace)
        } else {
            ""
        };

        if served.namespaced && namespace.is_empty() {
            return Err(ParameterError::NoNamespace);
        }
        let selector = LabelSelector::from_json(&reference["selector"])?;
        let mut objects = self.objects.storage.all(&served.collection, namespace);
        objects.retain(|object| {
            reference["name"].as_str().map_or_else(
                || selector.matches(|key| object.label(key)),
                |name| name == object.name(),
            )
        });
        if objects.is_empty() && reference["parameterNotFoundAction"] == "Deny" {
            return Err(ParameterError::NotFound);
        }
        self.converter.convert_stored(served, objects.iter_mut().collect()).await?;
        Ok(objects.iter().map(|object| served.view(object)).collect())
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
        let namespace = self.objects.get("Namespace", "", &call.namespace);
        let expressions = self.programs.of(spec);
        let authorizer = |review: &Value| self.authorizer.check_access(&call.user, review);
        let mut evaluator = evaluator(request, &authorizer);
        evaluator.bind("params", Cel::from_json(parameter, &Value::Null));
        evaluator.bind(
            "namespaceObject",
            Cel::from_json(namespace.as_ref().map_or(&Value::Null, |own| own), &Value::Null),
        );

        for variable in items(&spec["variables"]) {
            if let Ok(program) = expressions.get(&variable["expression"]) {
                evaluator.define(text(&variable["name"]), program);
            }
        }

        let on_error = |cause: ExpressionError| {
            (spec["failurePolicy"] != "Ignore").then(|| (cause.to_string(), Value::Null))
        };
        match conditions_hold(&mut evaluator, &expressions, spec) {
            Ok(true) => {}
            outcome => return outcome.err().and_then(on_error).into_iter().collect(),
        }

        let mut failures = Vec::new();
        for validation in items(&spec["validations"]) {
            match test(&mut evaluator, &expressions, &validation["expression"]) {
                Ok(true) => {}
                Ok(false) => {
                    let message =
                        line(&mut evaluator, &expressions, &validation["messageExpression"]);
                    let message =
                        message.or(validation["message"].as_str().map(|own| own.trim().to_owned()));
                    let fallback =
                        || format!("failed expression: {}", text(&validation["expression"]).trim());
                    failures.push((message.unwrap_or_else(fallback), validation["reason"].clone()));
                }
                Err(cause) => failures.extend(on_error(cause)),
            }
        }

        for annotation in items(&spec["auditAnnotations"]) {
            if let Some(value) = line(&mut evaluator, &expressions, &annotation["valueExpression"])
            {
                call.warnings.annotate(
                    format!("{}/{}", metadata_text(policy, "name"), text(&annotation["key"])),
                    value,
                );
            }
        }
        failures
    }
}

/// Evaluates a webhook's `matchConditions` on an AdmissionRequest.
pub(crate) fn meets_conditions(
    programs: &Programs,
    authorizer: &Authorizer,
    hook: &Value,
    user: &User,
    request: &Value,
) -> std::result::Result<bool, ExpressionError> {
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
fn conditions_hold<'a>(
    evaluator: &mut Evaluator<'a>,
    expressions: &'a Expressions<'_>,
    parent: &Value,
) -> std::result::Result<bool, ExpressionError> {
    let mut outcome = Ok(true);
    for condition in items(&parent["matchConditions"]) {
        match test(evaluator, expressions, &condition["expression"]) {
            Ok(false) => return Ok(false),
            result => outcome = outcome.and(result),
        }
    }
    outcome
}

fn test<'a>(
    evaluator: &mut Evaluator<'a>,
    expressions: &'a Expressions<'_>,
    source: &Value,
) -> std::result::Result<bool, ExpressionError> {
    let result = expressions.get(source).and_then(|program| evaluator.test(program));
    result.map_err(|error| ExpressionError { expression: text(source).into(), source: error })
}

/// Returns an expression's result, if that is one short line.
fn line<'a>(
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
