//! CEL rules (`x-kubernetes-validations`): their compilation, and their evaluation on an object.

use std::collections::HashMap;

use isopod_kube_cel::{Error, Evaluator, Program, Value as Cel};
use isopod_kube_schema::{FieldError, FieldPath, Reason};
use serde_json::Value;

use crate::{LIST_KEYS, LIST_TYPE, RULES, items, member_schema, members, text};

const REASONS: [&str; 4] =
    ["FieldValueDuplicate", "FieldValueForbidden", "FieldValueInvalid", "FieldValueRequired"];
const MESSAGE_BYTES_MAX: usize = 5 << 10;
const ERRORS_MAX: usize = 1000;
/// The variables of a stored rule, whose types are not checked again.
static UNTYPED: [(&str, &Value); 2] = [("self", &Value::Null), ("oldSelf", &Value::Null)];

/// Compiles one of a rule's expressions, with the types of its schema.
fn compile(rule: &Value, field: &str, schema: &Value) -> Result<Program, Error> {
    // An optional `oldSelf` has no schema of its own.
    let old_schema = if rule["optionalOldSelf"] == true { &Value::Null } else { schema };
    Program::compile_typed(text(&rule[field]), &[("self", schema), ("oldSelf", old_schema)])
}

/// Checks the rules in a definition's schema. `uncorrelatable` is the enclosing list whose
/// elements have no keys, and so no old values.
pub(crate) fn check_rules(
    schema: &Value,
    path: &FieldPath,
    uncorrelatable: Option<&FieldPath>,
    errors: &mut Vec<FieldError>,
) {
    for (index, rule) in items(&schema[RULES]).iter().enumerate() {
        check_rule(schema, rule, &path.child(RULES).at(index), uncorrelatable, errors);
    }

    for (name, property) in members(&schema["properties"]) {
        check_rules(property, &path.child("properties").at(name), uncorrelatable, errors);
    }
    if let Some(values) = schema.get("additionalProperties") {
        check_rules(values, &path.child("additionalProperties"), uncorrelatable, errors);
    }

    if let Some(element) = schema.get("items") {
        check_rules(
            element,
            &path.child("items"),
            uncorrelatable.or((schema[LIST_TYPE] != "map").then_some(path)),
            errors,
        );
    }
}

fn check_rule(
    schema: &Value,
    rule: &Value,
    path: &FieldPath,
    uncorrelatable: Option<&FieldPath>,
    errors: &mut Vec<FieldError>,
) {
    let at = path.child("rule");
    match compile(rule, "rule", schema) {
        _ if text(&rule["rule"]).trim().is_empty() => errors.push(at.required("rule is not specified")),
        Err(error) => errors.push(at.invalid(rule.clone(), error.to_string())),
        Ok(program) if !program.may_return("boolean") => errors.push(at.invalid(rule.clone(), "cel expression must evaluate to a bool")),
        Ok(program) if program.uses("oldSelf") => errors.extend(uncorrelatable.map(|list| {
            at.invalid(rule["rule"].clone(), format!("oldSelf cannot be used on the uncorrelatable portion of the schema within {list}"))
        })),
        Ok(_) if rule["optionalOldSelf"] == true => {
            errors.push(path.child("optionalOldSelf").invalid(true, "may not be set if oldSelf is not used in rule"));
        }
        Ok(_) => {}
    }

    let at = path.child("messageExpression");
    match rule.get("messageExpression").map(|_| compile(rule, "messageExpression", schema)) {
        Some(Err(error)) => {
            errors.push(at.invalid(rule.clone(), format!("messageExpression {error}")))
        }
        Some(Ok(program)) if !program.may_return("string") => {
            errors.push(at.invalid(rule.clone(), "messageExpression must evaluate to a string"))
        }
        _ => {}
    }

    if text(&rule["message"]).trim().contains('\n') {
        errors.push(
            path.child("message").invalid(rule["message"].clone(), "must not contain line breaks"),
        );
    }

    if let Some(reason) = rule["reason"].as_str().filter(|reason| !REASONS.contains(reason)) {
        errors.push(path.child("reason").not_supported(reason, &REASONS));
    }
    if field_path(schema, text(&rule["fieldPath"]), path).is_none() {
        errors.push(
            path.child("fieldPath").invalid(rule["fieldPath"].clone(), "must be a valid path"),
        );
    }
}

/// Follows a rule's `fieldPath`, such as `.a['b.c']`.
fn field_path(mut schema: &Value, mut rest: &str, base: &FieldPath) -> Option<FieldPath> {
    let mut path = base.clone();
    while !rest.is_empty() {
        let (name, after) = match rest.strip_prefix('.') {
            Some(after) => after.split_at(after.find(['.', '[']).unwrap_or(after.len())),
            None => rest.strip_prefix("['")?.split_once("']")?,
        };
        path = member_path(schema, &path, name);
        schema = member_schema(schema, name)?;
        rest = after;
    }
    Some(path)
}

fn member_path(schema: &Value, path: &FieldPath, name: &str) -> FieldPath {
    if schema.get("properties").is_some() { path.child(name) } else { path.at(name) }
}

/// The compiled expressions of a schema, by their text.
#[derive(Debug, Default)]
pub(crate) struct Rules(HashMap<String, Result<Program, Error>>);

impl Rules {
    pub(crate) fn new(schema: &Value) -> Self {
        let mut programs = HashMap::new();
        let mut pending = vec![schema];
        while let Some(schema) = pending.pop() {
            for source in items(&schema[RULES])
                .iter()
                .flat_map(|rule| [rule.get("rule"), rule.get("messageExpression")])
                .flatten()
            {
                programs
                    .entry(text(source).to_owned())
                    .or_insert_with(|| Program::compile(text(source), &UNTYPED));
            }
            pending.extend(members(&schema["properties"]).map(|(_, property)| property));
            pending.extend(
                [schema.get("items"), schema.get("additionalProperties")].into_iter().flatten(),
            );
        }
        Self(programs)
    }

    /// Evaluates the rules, unless `errors` shows that the object lacks the types that they expect.
    pub(crate) fn validate(
        &self,
        schema: &Value,
        new: &Value,
        old: Option<&Value>,
        errors: &mut Vec<FieldError>,
    ) {
        use Reason::{NotSupported, Required, TooLong, TooMany, TypeInvalid};
        if self.0.is_empty() {
            return;
        }

        if errors.iter().any(|error| {
            matches!(error.reason, NotSupported | Required | TooLong | TooMany | TypeInvalid)
        }) {
            let detail = "some validation rules were not checked because the object was invalid; correct the existing errors to complete validation";
            return errors.push(FieldPath::default().invalid(Value::Null, detail));
        }

        let mut walk = Walk {
            rules: self,
            evaluator: Evaluator::new(),
            errors: Vec::new(),
            has_stopped: false,
        };
        walk.node(schema, new, old, false, &FieldPath::default());
        errors.extend(walk.errors);
    }
}

struct Walk<'a> {
    rules: &'a Rules,
    evaluator: Evaluator<'a>,
    errors: Vec<FieldError>,
    has_stopped: bool,
}

impl<'a> Walk<'a> {
    /// `is_unchanged` says that an enclosing value equals its old one.
    fn node(
        &mut self,
        schema: &'a Value,
        value: &'a Value,
        old: Option<&'a Value>,
        is_unchanged: bool,
        path: &FieldPath,
    ) {
        if value.is_null() || self.has_stopped {
            return;
        }

        let is_unchanged = is_unchanged || old == Some(value);
        let old = old.filter(|old| !old.is_null());
        for rule in items(&schema[RULES]) {
            if !self.has_stopped {
                self.rule(rule, schema, (value, old), is_unchanged, path);
            }
        }

        for (name, member) in members(value) {
            if let Some(child) = member_schema(schema, name) {
                self.node(
                    child,
                    member,
                    old.and_then(|old| old.get(name)),
                    is_unchanged,
                    &member_path(schema, path, name),
                );
            }
        }

        let keys = items(&schema[LIST_KEYS]);
        let identity =
            |element: &'a Value| keys.iter().map(|key| &element[text(key)]).collect::<Vec<_>>();
        let old_elements = old.filter(|_| !keys.is_empty()).map_or(&[][..], items);
        let previous: HashMap<_, _> =
            old_elements.iter().map(|element| (identity(element), element)).collect();

        for (index, element) in items(value).iter().enumerate() {
            self.node(
                &schema["items"],
                element,
                previous.get(&identity(element)).copied(),
                is_unchanged,
                &path.at(index),
            );
        }
    }

    fn rule(
        &mut self,
        rule: &Value,
        schema: &'a Value,
        (value, old): (&'a Value, Option<&'a Value>),
        is_unchanged: bool,
        path: &FieldPath,
    ) {
        let source = text(&rule["rule"]);
        let type_name = text(&schema["type"]);
        let program = match &self.rules.0[source] {
            Ok(program) => program,
            Err(error) => {
                return self
                    .errors
                    .push(path.invalid(type_name, format!("rule compile error: {error}")));
            }
        };

        let old = old.map(|old| Cel::from_json(old, schema));
        match (program.uses("oldSelf"), rule["optionalOldSelf"] == true, old) {
            // Ratcheting: only a transition rule can fail for a value that stays as it is.
            (false, ..) if is_unchanged => return,
            (false, ..) => {}
            (true, true, old) => self.evaluator.bind("oldSelf", Cel::optional(old)),
            (true, false, Some(old)) => self.evaluator.bind("oldSelf", old),
            (true, false, None) => return,
        }

        self.evaluator.bind("self", Cel::from_json(value, schema));
        let message = rule["message"].as_str().map(str::trim);
        let result = self.evaluator.test(program);
        let name = message.unwrap_or(source.trim());
        self.has_stopped = result == Err(Error::Cost) || self.errors.len() >= ERRORS_MAX;
        let detail = match result {
            Ok(true) => return,
            Ok(false) => {
                let detail = self
                    .message(rule)
                    .or(message.map(String::from))
                    .unwrap_or_else(|| format!("failed rule: {name}"));
                let path = field_path(schema, text(&rule["fieldPath"]), path)
                    .unwrap_or_else(|| path.clone());
                return self.errors.push(failure(text(&rule["reason"]), &path, value, detail));
            }
            Err(error @ Error::Cost) => format!(
                "'{error}': no further validation rules will be run due to call cost exceeds limit for rule: {name}"
            ),
            Err(error @ Error::Overload) => {
                format!(
                    "'{error}': call arguments did not match a supported operator, function or macro signature for rule: {name}"
                )
            }
            Err(error) => format!("{error} evaluating rule: {name}"),
        };
        self.errors.push(path.invalid(type_name, detail));
    }

    /// Returns the result of a rule's `messageExpression`, if that is one short line.
    fn message(&mut self, rule: &Value) -> Option<String> {
        let program = self.rules.0.get(rule["messageExpression"].as_str()?)?.as_ref().ok()?;
        let result = self.evaluator.run(program).ok()?;
        let message = result.as_str()?.trim();
        (!message.is_empty() && message.len() <= MESSAGE_BYTES_MAX && !message.contains('\n'))
            .then(|| message.to_owned())
    }
}

fn failure(reason: &str, path: &FieldPath, value: &Value, detail: String) -> FieldError {
    let shown = (!value.is_object() && !value.is_array()).then(|| value.clone());
    match reason {
        "FieldValueForbidden" => path.forbidden(detail),
        "FieldValueRequired" => path.required(detail),
        "FieldValueDuplicate" => FieldError { value: shown, ..path.error(Reason::Duplicate, "") },
        _ => FieldError { value: shown, ..path.error(Reason::Invalid, detail) },
    }
}
