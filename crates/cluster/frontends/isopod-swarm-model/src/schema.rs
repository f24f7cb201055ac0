//! Decodes request bodies as Go does, by the table in `schema.txt`.
//!
//! Field names match in any case, unknown fields are dropped, and the result has the form in which
//! Docker returns the same document. Later code can rely on every field's type.

use std::collections::HashMap;
use std::sync::LazyLock;

use serde_json::{Map, Value, json};

use crate::{Error, Result};

type Fields = Vec<(&'static str, &'static str)>;

static STRUCTURES: LazyLock<HashMap<&str, Fields>> = LazyLock::new(|| {
    let mut structures = HashMap::<_, Fields>::new();
    let mut name = "";
    let lines = include_str!("schema.txt").lines().filter(|line| !line.starts_with('#'));
    for word in lines.flat_map(str::split_whitespace) {
        let field = word.split_once(':');
        name = if field.is_some() { name } else { word };
        structures.entry(name).or_default().extend(field);
    }
    structures
});

/// Decodes a body as the structure that `schema.txt` names.
pub fn decode(body: &[u8], structure: &str) -> Result<Value> {
    let value = match body {
        [] => Value::Null,
        _ => serde_json::from_slice(body)
            .map_err(|error| Error::new(400, format_args!("invalid JSON: {error}")))?,
    };
    convert(&value, structure, structure)
}

/// Converts a value to a type. Null becomes the type's zero value.
fn convert(value: &Value, kind: &str, path: &str) -> Result<Value> {
    let mismatch =
        |expected: &str| Error::new(400, format_args!("invalid JSON: {path} must be {expected}"));
    let scalar = |fits: bool, zero: Value, expected: &str| match value {
        Value::Null => Ok(zero),
        _ if fits => Ok(value.clone()),
        _ => Err(mismatch(expected)),
    };
    match (kind, value) {
        ("str", _) => scalar(value.is_string(), json!(""), "a string"),
        ("bool", _) => scalar(value.is_boolean(), json!(false), "true or false"),
        ("int", _) => scalar(value.is_i64(), json!(0), "a whole number"),
        ("uint", _) => scalar(value.is_u64(), json!(0), "a whole number that is not negative"),
        ("float", _) => scalar(value.is_number(), json!(0), "a number"),
        ("map", Value::Null) => Ok(json!({})),
        ("map", Value::Object(pairs)) => (pairs.iter())
            .map(|(key, text)| Ok((key.clone(), convert(text, "str", &format!("{path}.{key}"))?)))
            .collect(),
        ("map", _) => Err(mismatch("an object")),
        (_, Value::Null) if kind.starts_with('[') => Ok(json!([])),
        (_, Value::Array(items)) if kind.starts_with('[') => {
            items.iter().map(|item| convert(item, &kind[1..kind.len() - 1], path)).collect()
        }
        _ if kind.starts_with('[') => Err(mismatch("an array")),
        _ if kind.contains('|') => {
            let word = convert(value, "str", path)?;
            let word = word.as_str().unwrap_or_default();
            let found = kind.split('|').find(|it| word.is_empty() || it.eq_ignore_ascii_case(word));
            let expected =
                || mismatch(&format!("one of {}, not {word:?}", kind.replace('|', ", ")));
            found.map(Value::from).ok_or_else(expected)
        }
        (_, Value::Null) => structure(&Map::new(), kind, path),
        (_, Value::Object(given)) => structure(given, kind, path),
        _ => Err(mismatch("an object")),
    }
}

fn structure(given: &Map<String, Value>, name: &str, path: &str) -> Result<Value> {
    let mut result = Map::new();
    for &(field, declared) in &STRUCTURES[name] {
        let kind = declared.trim_end_matches(['!', '?']);
        let in_any_case = || given.iter().find(|(key, _)| key.eq_ignore_ascii_case(field));
        let value = given.get(field).or_else(|| Some(in_any_case()?.1)).unwrap_or(&Value::Null);
        let converted = || convert(value, kind, &format!("{path}.{field}"));
        if declared.ends_with('!') {
            result.insert(field.to_owned(), converted()?);
        } else if !value.is_null() && value != "" {
            let converted = converted()?;
            if declared.ends_with('?') || STRUCTURES.contains_key(kind) || !is_zero(&converted) {
                result.insert(field.to_owned(), converted);
            }
        }
    }
    Ok(result.into())
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.is_empty(),
        Value::Object(pairs) => pairs.is_empty(),
        _ => *value == false || *value == 0 || value == "",
    }
}

/// Returns a value of a type with every field. Each closed set gives its word number `word`.
#[cfg(test)]
pub(crate) fn sample(kind: &str, word: usize) -> Value {
    match kind.trim_end_matches(['!', '?']) {
        "str" => json!("text"),
        "bool" => json!(true),
        "int" | "uint" | "float" => json!(1),
        "map" => json!({"key": "value"}),
        list if list.starts_with('[') => json!([sample(&list[1..list.len() - 1], word)]),
        words if words.contains('|') => json!(words.split('|').cycle().nth(word)),
        name => {
            let fields = STRUCTURES[name].iter();
            Value::Object(fields.map(|&(name, kind)| (name.into(), sample(kind, word))).collect())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_field_has_a_known_type() {
        for (field, kind) in STRUCTURES.values().flatten() {
            let kind = kind.trim_matches(['!', '?', '[', ']']);
            let is_scalar = ["str", "int", "uint", "float", "bool", "map"].contains(&kind);
            assert!(is_scalar || kind.contains('|') || STRUCTURES.contains_key(kind), "{field}");
        }
    }

    #[test]
    fn bodies_decode_as_in_go() {
        let check = |structure, body: &str, expected: &str| {
            let outcome = decode(body.as_bytes(), structure);
            assert_eq!(outcome.map_or_else(|e| e.message, |value| value.to_string()), expected);
        };
        check("Driver", r#"{"name":"x","Options":{},"Other":1}"#, r#"{"Name":"x"}"#);
        check("Mode", r#"{"global":{},"Replicated":null}"#, r#"{"Global":{}}"#);
        check("Replicated", r#"{"Replicas":0}"#, r#"{"Replicas":0}"#);
        check("RestartPolicy", "", r#"{"Condition":"any","MaxAttempts":0}"#);
        check("Seccomp", r#"{"Mode":""}"#, "{}");
        check(
            "Driver",
            r#"{"Options":{"a":1}}"#,
            "invalid JSON: Driver.Options.a must be a string",
        );
        check("DNSConfig", r#"{"Search":"a"}"#, "invalid JSON: DNSConfig.Search must be an array");
        let expected = r#"invalid JSON: AppArmor.Mode must be one of default, disabled, not "x""#;
        check("AppArmor", r#"{"Mode":"x"}"#, expected);
    }
}
