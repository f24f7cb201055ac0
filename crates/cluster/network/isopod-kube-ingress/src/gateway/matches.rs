//! From a rule's matches to the proxy's tests of a request.

use http::HeaderName;
use isopod_proxy::{Expression, PathMatch, Pattern, Selector, ValueMatch};

use super::types::{Comparison, PathTest, RuleMatch, ValueTest};
use super::verdict::{Objection, require_known};
use crate::routes::{HIGHEST_PRIORITY, prefixes_of_invalid_pattern};

/// One match of a rule.
pub(super) struct Matcher {
    /// The path. Only one that is not understood can give several.
    pub(super) paths: Vec<PathMatch>,
    pub(super) priority: Option<i64>,
    pub(super) selector: Selector,
    /// Its precedence among matches of the same path. The greater one wins.
    pub(super) precedence: Precedence,
    /// The objection to a test that was left out. The matcher then takes more requests than were
    /// meant, and must refuse them.
    pub(super) objection: Option<Objection>,
}

/// The fields are in the order in which the specification breaks ties.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Precedence {
    has_method: bool,
    headers: usize,
    parameters: usize,
}

impl Matcher {
    pub(super) fn new(spec: &RuleMatch) -> Self {
        let RuleMatch { path, method, headers, query_params, other } = spec;
        let headers = first_of_each(headers, str::eq_ignore_ascii_case);
        let parameters = first_of_each(query_params, str::eq);
        let mut matcher = Self {
            paths: Vec::new(),
            priority: None,
            selector: Selector { method: method.clone(), ..Selector::default() },
            precedence: Precedence {
                has_method: method.is_some(),
                headers: headers.len(),
                parameters: parameters.len(),
            },
            objection: require_known("matches", other).err(),
        };

        match path_match(path) {
            Ok(path) => matcher.paths.push(path),
            Err(objection) => {
                matcher.paths = prefixes_of_invalid_pattern(path.value.as_deref().unwrap_or("/"));
                matcher.priority = Some(HIGHEST_PRIORITY);
                matcher.objection = Some(objection);
            }
        }
        for test in headers {
            match header_name(&test.name).and_then(|name| Ok((name, value_match(test)?))) {
                Ok((name, value)) => matcher.selector.headers.push((name.to_string(), value)),
                Err(objection) => matcher.objection = Some(objection),
            }
        }
        for test in parameters {
            match value_match(test) {
                Ok(value) => matcher.selector.parameters.push((test.name.clone(), value)),
                Err(objection) => matcher.objection = Some(objection),
            }
        }
        matcher
    }
}

pub(super) fn header_name(name: &str) -> Result<HeaderName, Objection> {
    HeaderName::try_from(name).map_err(|_| Objection::unsupported(format!("The header {name:?}")))
}

/// Returns the first test of each name. The specification has the others ignored.
fn first_of_each(tests: &[ValueTest], is_same: fn(&str, &str) -> bool) -> Vec<&ValueTest> {
    let mut first: Vec<&ValueTest> = Vec::new();
    for test in tests {
        if !first.iter().any(|earlier| is_same(&earlier.name, &test.name)) {
            first.push(test);
        }
    }
    first
}

fn path_match(test: &PathTest) -> Result<PathMatch, Objection> {
    let PathTest { r#type, value, other } = test;
    require_known("matches.path", other)?;

    let text = value.clone().unwrap_or_else(|| "/".into());
    match r#type.as_ref().unwrap_or(&Comparison::PathPrefix) {
        Comparison::RegularExpression => {
            expression(&text)?;
            // By itself, a pattern ignores case and matches only the start of a path.
            let pattern = Pattern::try_from(format!("(?-i:{text})$"));
            Ok(PathMatch::Pattern(pattern.map_err(invalid_expression)?))
        }
        Comparison::Other(name) => {
            Err(Objection::unsupported(format!("The type {name} of a path")))
        }
        _ if !text.starts_with('/') => Err(Objection::unsupported(format!("The path {text:?}"))),
        Comparison::Exact => Ok(PathMatch::Exact(text)),
        Comparison::PathPrefix => Ok(PathMatch::Prefix(text)),
    }
}

fn value_match(test: &ValueTest) -> Result<ValueMatch, Objection> {
    let ValueTest { r#type, name, value, other } = test;
    require_known(name, other)?;
    match r#type {
        None | Some(Comparison::Exact) => Ok(ValueMatch::Exact(value.clone())),
        Some(Comparison::RegularExpression) => expression(value).map(ValueMatch::Expression),
        Some(other) => Err(Objection::unsupported(format!("The type {other} of {name}"))),
    }
}

fn expression(text: &str) -> Result<Expression, Objection> {
    Expression::try_from(text.to_owned()).map_err(invalid_expression)
}

fn invalid_expression(error: isopod_proxy::SettingError) -> Objection {
    Objection::new("UnsupportedValue", error.to_string())
}
