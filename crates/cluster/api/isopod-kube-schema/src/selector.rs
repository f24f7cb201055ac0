//! Label selectors and field selectors.

use std::str::FromStr;

use serde_json::Value;

use crate::names;

/// A selector that cannot be parsed. The API answers 400.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SelectorError(String);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Test {
    In(Vec<String>),
    NotIn(Vec<String>),
    Exists,
    DoesNotExist,
    GreaterThan(i64),
    LessThan(i64),
}

/// A conjunction of requirements on labels. The default selects everything.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LabelSelector(Vec<(String, Test)>);

impl LabelSelector {
    /// Reads the structured form, with `matchLabels` and `matchExpressions`. Null selects
    /// everything here; a caller for whom it means nothing checks for it first.
    pub fn from_json(selector: &Value) -> Result<Self, SelectorError> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let mut requirements = Vec::new();
        for (key, value) in selector["matchLabels"].as_object().into_iter().flatten() {
            requirements.push(checked(key, Test::In(vec![text(value)]))?);
        }
        for expression in selector["matchExpressions"].as_array().into_iter().flatten() {
            let values: Vec<String> =
                expression["values"].as_array().into_iter().flatten().map(text).collect();
            let test = match (text(&expression["operator"]).as_str(), values.is_empty()) {
                ("In", false) => Test::In(values),
                ("NotIn", false) => Test::NotIn(values),
                ("Exists", true) => Test::Exists,
                ("DoesNotExist", true) => Test::DoesNotExist,
                (operator, _) => {
                    let message = format!(
                        "{operator:?} with {} values is not a valid label selector requirement",
                        values.len()
                    );
                    return Err(SelectorError(message));
                }
            };
            requirements.push(checked(&text(&expression["key"]), test)?);
        }
        requirements.sort_by(|a, b| a.0.cmp(&b.0));
        Ok(Self(requirements))
    }

    /// Whether it selects everything.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the labels match. `label` returns the value of a key.
    pub fn matches<'a>(&self, label: impl Fn(&str) -> Option<&'a str>) -> bool {
        self.0.iter().all(|(key, test)| {
            let value = label(key);
            let is_among = |values: &[String]| values.iter().any(|own| Some(own.as_str()) == value);
            let number = || value.and_then(|value| value.parse::<i64>().ok());
            match test {
                Test::In(values) => is_among(values),
                Test::NotIn(values) => !is_among(values),
                Test::Exists => value.is_some(),
                Test::DoesNotExist => value.is_none(),
                Test::GreaterThan(limit) => number().is_some_and(|number| number > *limit),
                Test::LessThan(limit) => number().is_some_and(|number| number < *limit),
            }
        })
    }

    /// Whether a JSON object of labels matches.
    pub fn matches_json(&self, labels: &Value) -> bool {
        self.matches(|key| labels[key].as_str())
    }
}

/// Parses the text form: `app=web,tier in (a,b),!legacy`.
impl FromStr for LabelSelector {
    type Err = SelectorError;

    fn from_str(text: &str) -> Result<Self, SelectorError> {
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        let mut in_set = false;
        let terms = text.split(|c| {
            in_set = c == '(' || (in_set && c != ')');
            c == ',' && !in_set
        });
        let requirements = terms.map(requirement).collect::<Result<_, _>>();
        let wrap = |error| SelectorError(format!("unable to parse requirement: {error}"));
        requirements.map(Self).map_err(wrap)
    }
}

impl std::fmt::Display for LabelSelector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let sorted = |values: &[String]| {
            let mut values = values.to_vec();
            values.sort();
            values.join(",")
        };
        let term = |(key, test): &(String, Test)| match test {
            Test::In(values) if values.len() == 1 => format!("{key}={}", values[0]),
            Test::In(values) => format!("{key} in ({})", sorted(values)),
            Test::NotIn(values) => format!("{key} notin ({})", sorted(values)),
            Test::Exists => key.clone(),
            Test::DoesNotExist => format!("!{key}"),
            Test::GreaterThan(limit) => format!("{key}>{limit}"),
            Test::LessThan(limit) => format!("{key}<{limit}"),
        };
        f.write_str(&self.0.iter().map(term).collect::<Vec<_>>().join(","))
    }
}

fn requirement(term: &str) -> Result<(String, Test), SelectorError> {
    let term = term.trim();
    if let Some(key) = term.strip_prefix('!') {
        return checked(key.trim(), Test::DoesNotExist);
    }
    let end = term.find(|c: char| c.is_whitespace() || "=!<>(".contains(c)).unwrap_or(term.len());
    let key = &term[..end];
    let rest = term[end..].trim_start();
    let operators = ["==", "=", "!=", ">", "<", "in", "notin", ""];
    let split = operators.into_iter().find_map(|op| Some((op, rest.strip_prefix(op)?.trim())));
    let set = |operand: &str| {
        let values = operand.strip_prefix('(')?.strip_suffix(')')?.split(',');
        Some(values.map(|value| value.trim().to_owned()).collect())
    };
    let test = match split.unwrap_or_default() {
        ("", "") => Some(Test::Exists),
        ("=" | "==", value) => Some(Test::In(vec![value.to_owned()])),
        ("!=", value) => Some(Test::NotIn(vec![value.to_owned()])),
        (">", limit) => limit.parse().ok().map(Test::GreaterThan),
        ("<", limit) => limit.parse().ok().map(Test::LessThan),
        ("in", values) => set(values).map(Test::In),
        ("notin", values) => set(values).map(Test::NotIn),
        _ => None,
    };
    let expected = "expected: in, notin, =, ==, !=, gt, lt";
    checked(key, test.ok_or_else(|| SelectorError(format!("found '{rest}', {expected}")))?)
}

fn checked(key: &str, test: Test) -> Result<(String, Test), SelectorError> {
    let values = match &test {
        Test::In(values) | Test::NotIn(values) => values.as_slice(),
        _ => &[],
    };
    let problems = values.iter().map(|value| (value.as_str(), names::label_value(value)));
    let mut problems = std::iter::once((key, names::qualified_name(key))).chain(problems);
    match problems.find(|(_, messages)| !messages.is_empty()) {
        Some((text, messages)) => {
            Err(SelectorError(format!("Invalid value: {text:?}: {}", messages.join("; "))))
        }
        None => Ok((key.to_owned(), test)),
    }
}

/// One term of a field selector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldTerm {
    /// The field: `spec.nodeName`.
    pub field: String,
    /// The value that it is compared with.
    pub value: String,
    /// Whether the operator is `!=`.
    pub negated: bool,
}

/// A conjunction of comparisons of fields. The default selects everything.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FieldSelector(pub Vec<FieldTerm>);

impl FieldSelector {
    /// Whether the fields match. `field` returns a field's value, and an absent one is empty.
    pub fn matches<'a>(&self, field: impl Fn(&str) -> Option<&'a str>) -> bool {
        self.0.iter().all(|term| (field(&term.field).unwrap_or("") == term.value) != term.negated)
    }

    /// Returns the one value that the selector allows for a field.
    pub fn exact(&self, field: &str) -> Option<&str> {
        self.0.iter().find(|term| term.field == field && !term.negated).map(|term| &*term.value)
    }
}

/// Parses `a=b,c!=d`, where a backslash escapes `\`, `,` and `=` in values.
impl FromStr for FieldSelector {
    type Err = SelectorError;

    fn from_str(text: &str) -> Result<Self, SelectorError> {
        let mut escaped = false;
        let terms = text.split(|c| {
            let splits = c == ',' && !escaped;
            escaped = c == '\\' && !escaped;
            splits
        });
        let parse = |term: &str| {
            field_term(term).ok_or_else(|| {
                SelectorError(format!("invalid selector: '{text}'; can't understand '{term}'"))
            })
        };
        terms.filter(|term| !term.is_empty()).map(parse).collect::<Result<_, _>>().map(Self)
    }
}

fn field_term(term: &str) -> Option<FieldTerm> {
    let (field, rest) = term.split_once('=')?;
    let (field, negated, rest) = match field.strip_suffix('!') {
        Some(field) => (field, true, rest),
        None => (field, false, rest.strip_prefix('=').unwrap_or(rest)),
    };
    let mut value = String::new();
    let mut characters = rest.chars();
    while let Some(c) = characters.next() {
        value.push(match c {
            '\\' => characters.next().filter(|c| "\\,=".contains(*c))?,
            '=' => return None,
            c => c,
        });
    }
    Some(FieldTerm { field: field.to_owned(), value, negated })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn label_selectors() {
        let labels = json!({"app": "web", "size": "3", "empty": ""});
        for (text, expected) in [
            ("", Some(true)),
            ("app=web, size > 2,empty=", Some(true)),
            ("app in (db, web),!legacy,size", Some(true)),
            ("tier!=a,tier notin (b)", Some(true)),
            ("app==db", Some(false)),
            ("app<3", Some(false)),
            ("app=web,", None),
            ("app in web", None),
            ("a b", None),
            ("app=a b", None),
        ] {
            let selector = text.parse::<LabelSelector>().ok();
            assert_eq!(selector.map(|selector| selector.matches_json(&labels)), expected, "{text}");
        }
        let structured = json!({"matchLabels": {"b": "1"},
            "matchExpressions": [{"key": "a", "operator": "NotIn", "values": ["y", "x"]}]});
        assert_eq!(
            LabelSelector::from_json(&structured).expect("valid").to_string(),
            "a notin (x,y),b=1"
        );
    }

    #[test]
    fn field_selectors() {
        let selector: FieldSelector =
            r"metadata.name==a\,b,spec.nodeName!=".parse().expect("valid");
        assert_eq!(selector.exact("metadata.name"), Some("a,b"));
        assert!(selector.matches(|_| Some("a,b")));
        assert!(!selector.matches(|field| (field == "metadata.name").then_some("a,b")));
        assert!(["a", "a=b=c", r"a=\x"].iter().all(|text| text.parse::<FieldSelector>().is_err()));
    }
}
