//! Validation of a value against a schema.

use std::collections::HashMap;

use isopod_kube_kinds::{validate_annotations, validate_labels};
use isopod_kube_schema::{FieldError, FieldPath, Reason};
use serde_json::Value;

use crate::pattern::Patterns;
use crate::{
    EMBEDDED, INT_OR_STRING, LIST_KEYS, LIST_TYPE, formats, items, member_schema, members, text,
};

/// Keeps a large body from causing a far larger response.
const ERRORS_MAX: usize = 1000;

/// Validates a value. Parts that equal their counterpart in `old` pass, so that an object stays
/// writable after its schema became stricter (ratcheting).
pub(crate) fn validate(
    patterns: &Patterns,
    schema: &Value,
    value: &Value,
    old: Option<&Value>,
    path: &FieldPath,
) -> Vec<FieldError> {
    let mut validator = Validator { patterns, errors: Vec::new() };
    validator.value(schema, value, old, path);
    validator.errors
}

struct Validator<'a> {
    patterns: &'a Patterns,
    errors: Vec<FieldError>,
}

impl Validator<'_> {
    fn value(&mut self, schema: &Value, value: &Value, old: Option<&Value>, path: &FieldPath) {
        let is_allowed_null = value.is_null() && schema["nullable"] == true;
        if !schema.is_object()
            || old == Some(value)
            || is_allowed_null
            || self.errors.len() >= ERRORS_MAX
        {
            return;
        }

        let expected =
            if schema[INT_OR_STRING] == true { "integer,string" } else { text(&schema["type"]) };
        let found = type_name(value);
        let has_expected_type = expected.is_empty()
            || expected.split(',').any(|name| name == found)
            || (expected, found) == ("number", "integer");
        if !has_expected_type {
            return self.wrong_type(path, expected, found);
        }

        self.combinations(schema, value, path);
        match value {
            Value::String(string) => self.string(schema, string, path),
            Value::Number(_) => self.number(schema, value, path),
            Value::Array(elements) => self.list(schema, elements, old, path),
            Value::Object(_) => self.object(schema, value, old, path),
            _ => {}
        }
        self.enumeration(schema, value, path);
    }

    fn enumeration(&mut self, schema: &Value, value: &Value, path: &FieldPath) {
        let allowed = items(&schema["enum"]);
        let is_same = |other: &Value| {
            other == value || (value.is_number() && other.as_f64() == value.as_f64())
        };
        if !allowed.is_empty() && !allowed.iter().any(is_same) {
            let names: Vec<_> = allowed
                .iter()
                .map(|v| v.as_str().map_or_else(|| v.to_string(), str::to_owned))
                .collect();
            self.errors.push(path.not_supported(
                value.clone(),
                &names.iter().map(String::as_str).collect::<Vec<_>>(),
            ));
        }
    }

    fn wrong_type(&mut self, path: &FieldPath, expected: &str, found: &str) {
        let detail = format!("{path} in body must be of type {expected}: {found:?}");
        self.errors.push(path.error(Reason::TypeInvalid, detail).with_value(found));
    }

    fn should(&mut self, path: &FieldPath, value: impl Into<Value>, rule: &str) {
        self.errors.push(path.invalid(value, format!("{path} in body should {rule}")));
    }

    fn string(&mut self, schema: &Value, string: &str, path: &FieldPath) {
        let length = string.chars().count() as u64;
        if let Some(max) = schema["maxLength"].as_u64().filter(|max| length > *max) {
            self.errors.push(path.too_long(max as usize));
        } else if let Some(min) = schema["minLength"].as_u64().filter(|min| length < *min) {
            self.should(path, string, &format!("be at least {min} chars long"));
        } else if let Some(pattern) = schema["pattern"].as_str()
            && !self.matches_pattern(pattern, string)
        {
            self.should(path, string, &format!("match '{pattern}'"));
        }
        if !formats::matches(text(&schema["format"]), string) {
            self.wrong_type(path, text(&schema["format"]), string);
        }
    }

    /// A definition is refused if a pattern does not compile. Should such a pattern be stored all
    /// the same, it matches nothing, so that no string goes unchecked.
    fn matches_pattern(&self, pattern: &str, string: &str) -> bool {
        self.patterns.get(pattern).is_ok_and(|regex| regex.is_match(string))
    }

    fn number(&mut self, schema: &Value, value: &Value, path: &FieldPath) {
        let number = value.as_f64().unwrap_or_default();
        let type_name = text(&schema["type"]);
        let format = text(&schema["format"]);
        if !formats::is_in_range(type_name, format, number) {
            let detail =
                format!("Checked value must be of type {type_name} with format {format} in {path}");
            self.errors.push(FieldPath::default().invalid("", detail));
        }

        if let Some(factor) = schema["multipleOf"].as_f64() {
            let quotient = number / factor;
            // Floating-point division is inexact: 0.3 / 0.1 gives 2.9999999999999996.
            let tolerance = quotient.abs() * 4.0 * f64::EPSILON;
            let has_remainder = (quotient - quotient.round()).abs() > tolerance;
            if factor <= 0.0 || has_remainder {
                self.should(path, value.clone(), &format!("be a multiple of {factor}"));
            }
        }

        for (name, exclusive, sign, words) in [
            ("minimum", "exclusiveMinimum", -1.0, "greater"),
            ("maximum", "exclusiveMaximum", 1.0, "less"),
        ] {
            let Some(bound) = schema[name].as_f64() else { continue };
            let excess = (number - bound) * sign;
            let is_exclusive = schema[exclusive] == true;
            if excess > 0.0 || (is_exclusive && excess == 0.0) {
                let equal = if is_exclusive { "" } else { "or equal to " };
                self.should(path, value.clone(), &format!("be {words} than {equal}{bound}"));
            }
        }
    }

    fn count(&mut self, count: usize, [min, max]: [&Value; 2], noun: &str, path: &FieldPath) {
        if let Some(min) = min.as_u64().filter(|min| (count as u64) < *min) {
            self.should(path, count, &format!("have at least {min} {noun}"));
        }
        if let Some(max) = max.as_u64().filter(|max| count as u64 > *max) {
            self.errors.push(path.too_many(count, max as usize));
        }
    }

    fn list(&mut self, schema: &Value, elements: &[Value], old: Option<&Value>, path: &FieldPath) {
        self.count(elements.len(), [&schema["minItems"], &schema["maxItems"]], "items", path);
        let identity = |element: &Value| match text(&schema[LIST_TYPE]) {
            "set" => Some(element.clone()),
            "map" => {
                let keys = items(&schema[LIST_KEYS]).iter().map(text);
                Some(
                    keys.filter_map(|key| Some((key, element.get(key)?.clone())))
                        .collect::<Value>(),
                )
            }
            _ => None,
        };

        let old_elements = old.map_or(&[][..], items);
        let previous: HashMap<_, _> =
            old_elements.iter().filter_map(|element| Some((identity(element)?, element))).collect();
        // A list that has duplicates from before its schema forbade them stays writable.
        let was_unique = previous.len() == old_elements.len();

        let mut counts: HashMap<Value, usize> = HashMap::new();
        for (index, element) in elements.iter().enumerate() {
            let key = identity(element);
            // Upstream pairs only the elements of a map with their old values.
            let old = match &key {
                Some(key) if schema[LIST_TYPE] == "map" => previous.get(key).copied(),
                _ => None,
            };
            self.value(&schema["items"], element, old, &path.at(index));

            if !was_unique {
                continue;
            }
            let Some(key) = key else { continue };
            let count = counts.entry(key.clone()).or_default();
            *count += 1;
            if *count == 2 && self.errors.len() < ERRORS_MAX {
                self.errors.push(path.at(index).duplicate(key));
            }
        }
    }

    fn object(&mut self, schema: &Value, object: &Value, old: Option<&Value>, path: &FieldPath) {
        self.count(
            members(object).count(),
            [&schema["minProperties"], &schema["maxProperties"]],
            "properties",
            path,
        );

        for (name, member) in members(object) {
            if let Some(child) = member_schema(schema, name) {
                self.value(child, member, old.and_then(|old| old.get(name)), &path.child(name));
            } else if schema["additionalProperties"] == false {
                self.errors.push(path.invalid(
                    name.as_str(),
                    format!("{path}.{name} in body is a forbidden property"),
                ));
            }
        }

        let missing =
            items(&schema["required"]).iter().map(text).filter(|name| object.get(name).is_none());
        self.errors.extend(missing.map(|name| path.child(name).required("")));
        if schema[EMBEDDED] == true {
            self.embedded_resource(object, path);
        }
    }

    fn embedded_resource(&mut self, object: &Value, path: &FieldPath) {
        let missing =
            ["apiVersion", "kind"].into_iter().filter(|name| text(&object[name]).is_empty());
        self.errors.extend(missing.map(|name| path.child(name).required("")));

        let metadata = &object["metadata"];
        let path = path.child("metadata");
        self.errors.extend(validate_labels(&metadata["labels"], &path.child("labels")));
        self.errors
            .extend(validate_annotations(&metadata["annotations"], &path.child("annotations")));
    }

    /// Checks `anyOf`, `oneOf`, `allOf` and `not`.
    fn combinations(&mut self, schema: &Value, value: &Value, path: &FieldPath) {
        let check = |branch: &Value| validate(self.patterns, branch, value, None, path);
        let fail = |rule: &str| {
            FieldPath::default().invalid("", format!("{:?} must {rule}", path.to_string()))
        };
        for keyword in ["anyOf", "oneOf", "allOf"] {
            let (passed, failed): (Vec<_>, Vec<_>) =
                items(&schema[keyword]).iter().map(check).partition(Vec::is_empty);
            let Some(rule) = broken_rule(keyword, passed.len(), failed.len()) else { continue };
            self.errors.push(fail(&rule));

            // The branch that came closest explains the failure, unless too many branches passed.
            if keyword == "oneOf" && passed.len() > 1 {
                continue;
            }
            self.errors.extend(failed.into_iter().min_by_key(Vec::len).unwrap_or_default());
        }

        if schema.get("not").is_some_and(|branch| check(branch).is_empty()) {
            self.errors.push(fail("not validate the schema (not)"));
        }
    }
}

/// Returns the rule of `anyOf`, `oneOf` or `allOf` that a value breaks, given the numbers of
/// branches that it passed and failed. A keyword without branches demands nothing.
fn broken_rule(keyword: &str, passed: usize, failed: usize) -> Option<String> {
    const ONLY_ONE: &str = "validate one and only one schema (oneOf). Found";
    match (keyword, passed, failed) {
        ("anyOf", 0, 1..) => Some("validate at least one schema (anyOf)".to_owned()),
        ("oneOf", 0, 1..) => Some(format!("{ONLY_ONE} none valid")),
        ("oneOf", 2.., _) => Some(format!("{ONLY_ONE} {passed} valid alternatives")),
        ("allOf", 0, 1..) => Some("validate all the schemas (allOf). None validated".to_owned()),
        ("allOf", 1.., 1..) => Some("validate all the schemas (allOf)".to_owned()),
        _ => None,
    }
}

fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_i64() => "integer",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}
