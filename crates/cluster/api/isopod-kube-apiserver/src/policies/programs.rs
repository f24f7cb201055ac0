//! The compilation of the expressions of admission policies and of webhooks' match conditions.

use std::sync::OnceLock;

use isopod_kube_cel::{Error, Program};
use isopod_kube_schema::{FieldError, FieldPath};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::spec::{Logic, Patch, Variable};
use crate::parsed::member;

const VARIABLES: [&str; 7] =
    ["object", "oldObject", "request", "authorizer", "params", "namespaceObject", "variables"];

type Compiler = fn(&str, &[(&str, &Value)]) -> Result<Program, Error>;

/// A CEL expression, which is compiled at its first use.
#[derive(Deserialize)]
#[serde(from = "String")]
pub(super) struct Expression {
    pub(super) source: String,
    compiled: OnceLock<Result<Program, Error>>,
}

impl From<String> for Expression {
    fn from(source: String) -> Self {
        Self { source, compiled: OnceLock::new() }
    }
}

impl Expression {
    /// Returns the program of an expression that is not a mutation's.
    pub(super) fn program(&self) -> Result<&Program, Error> {
        self.compile_once(Program::compile)
    }

    fn compile_once(&self, compile: Compiler) -> Result<&Program, Error> {
        let compile = || compile(&self.source, &VARIABLES.map(|name| (name, &Value::Null)));
        self.compiled.get_or_init(compile).as_ref().map_err(Error::clone)
    }
}

impl<'a> Patch<'a> {
    /// Returns the mutation's program, which may use more types than other expressions.
    pub(super) fn program(&self) -> Result<&'a Program, Error> {
        self.expression.compile_once(Program::compile_mutation)
    }
}

/// Reports the expressions of a policy or a webhook configuration that do not compile.
pub(crate) fn check_expressions(object: &Value) -> Vec<FieldError> {
    let spec = FieldPath::new("spec");
    let mut errors = match member::<Logic>(object, "spec") {
        Ok(logic) => check_logic(&logic, &spec),
        Err(fault) => vec![spec.forbidden(fault.to_string())],
    };

    let webhooks = FieldPath::new("webhooks");
    match member::<Vec<Logic>>(object, "webhooks") {
        Ok(hooks) => {
            for (index, hook) in hooks.iter().enumerate() {
                errors.extend(check_logic(hook, &webhooks.at(index)));
            }
        }
        Err(fault) => errors.push(webhooks.forbidden(fault.to_string())),
    }
    errors
}

/// The variables that only some expressions may name.
struct Declarations<'a> {
    has_params: bool,
    /// The members of `variables`, if it exists.
    variables: Option<&'a [Variable]>,
}

impl Declarations<'_> {
    /// Checks an expression that is not a mutation's. An empty expression passes, because the
    /// validation of required fields reports it.
    fn check(
        &self,
        path: &FieldPath,
        expression: &Expression,
        expected: Option<&str>,
    ) -> Option<FieldError> {
        let source = expression.source.as_str();
        if source.trim().is_empty() {
            return None;
        }
        Some(path.invalid(source, self.fault(Program::compile, source, expected)?))
    }

    /// Returns the reason to refuse an expression. `expected` is the CEL type of its result, if fixed.
    fn fault(&self, compile: Compiler, source: &str, expected: Option<&str>) -> Option<String> {
        let variables = self.variables.into_iter().flatten();
        let defined = variables.filter(|own| !own.expression.source.is_empty());
        let properties: Map<_, _> = defined.map(|own| (own.name.clone(), Value::Null)).collect();
        let schema = json!({"properties": properties});
        let declared = VARIABLES.into_iter().filter_map(|name| match name {
            "params" if !self.has_params => None,
            "variables" => self.variables.map(|_| (name, &schema)),
            _ => Some((name, &Value::Null)),
        });

        match compile(source, &Vec::from_iter(declared)) {
            Ok(program) => expected.and_then(|expected| type_mismatch(&program, expected)),
            Err(error) => Some(error.to_string()),
        }
    }
}

/// Returns the reason to refuse a program whose result is known not to have the expected CEL type.
/// A type that is known only at evaluation passes.
fn type_mismatch(program: &Program, expected: &str) -> Option<String> {
    // A program of unknown type may return anything, so excluding one other type identifies a list.
    let is_list = !program.may_return("boolean") && program.may_return("array");
    let found = match program.literal_type() {
        Some(known) => known,
        None if is_list && !expected.starts_with("list") => "list(dyn)".into(),
        None => return None,
    };
    (found != expected).then(|| format!("must evaluate to {expected} but got {found}"))
}

/// Checks the expressions of a policy's spec or of a webhook.
fn check_logic(logic: &Logic, path: &FieldPath) -> Vec<FieldError> {
    let Logic {
        param_kind,
        match_conditions,
        variables,
        validations,
        audit_annotations,
        mutations,
    } = logic;
    let with = |variables| Declarations { has_params: param_kind.is_some(), variables };
    let all = with(Some(variables.as_slice()));
    let place = |list: &str, index: usize, field: &str| path.child(list).at(index).child(field);
    let mut errors = Vec::new();

    for (index, condition) in match_conditions.iter().enumerate() {
        let path = place("matchConditions", index, "expression");
        errors.extend(with(None).check(&path, &condition.expression, Some("bool")));
    }
    for (index, variable) in variables.iter().enumerate() {
        let path = place("variables", index, "expression");
        // A variable can refer only to those before it.
        errors.extend(with(Some(&variables[..index])).check(&path, &variable.expression, None));
    }

    for (index, validation) in validations.iter().enumerate() {
        let path = place("validations", index, "expression");
        errors.extend(all.check(&path, &validation.expression, Some("bool")));
    }
    for (index, validation) in validations.iter().enumerate() {
        let Some(message) = &validation.message_expression else { continue };
        let path = place("validations", index, "messageExpression");
        errors.extend(all.check(&path, message, Some("string")));
    }
    for (index, annotation) in audit_annotations.iter().enumerate() {
        // An audit annotation that is null is left out.
        if annotation.value_expression.source.trim() != "null" {
            let path = place("auditAnnotations", index, "valueExpression");
            errors.extend(all.check(&path, &annotation.value_expression, Some("string")));
        }
    }

    for (index, mutation) in mutations.iter().enumerate() {
        let Some(Patch { form, field, expression }) = mutation.patch() else { continue };
        let source = expression.source.trim();
        if let Some(detail) = all.fault(Program::compile_mutation, source, Some(form.result_type()))
        {
            let path = place("mutations", index, field).child("expression");
            errors.push(path.invalid(source, detail));
        }
    }
    errors
}
