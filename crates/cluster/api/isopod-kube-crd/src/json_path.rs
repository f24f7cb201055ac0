//! The JSONPath of printer columns: fields, indexes, wildcards and equality filters.

use serde_json::Value;

use crate::{items, members};

/// Returns the value at a path of field names such as `.spec.size`, or null.
pub(crate) fn field<'a>(object: &'a Value, path: &str) -> &'a Value {
    path.trim_start_matches('.').split('.').fold(object, |value, name| &value[name])
}

/// Returns the first value that the path selects. Unsupported syntax selects nothing.
pub(crate) fn first<'a>(object: &'a Value, path: &str) -> Option<&'a Value> {
    let mut selected = vec![object];
    let mut rest = path;
    while !rest.is_empty() && !selected.is_empty() {
        if let Some(inner) = rest.strip_prefix('[') {
            let end =
                if inner.starts_with("?(") { inner.find(")]")? + 1 } else { inner.find(']')? };
            selected =
                selected.into_iter().flat_map(|value| subscript(value, &inner[..end])).collect();
            rest = &inner[end + 1..];
        } else {
            let (name, after) = take_name(rest.strip_prefix('.')?);
            selected = match name.as_str() {
                "" if after.starts_with('.') => return None,
                "" => selected,
                "*" => selected.into_iter().flat_map(|value| subscript(value, "*")).collect(),
                name => selected.into_iter().filter_map(|value| value.get(name)).collect(),
            };
            rest = after;
        }
    }
    selected.first().copied()
}

/// Splits off a field name, in which a backslash escapes a dot.
fn take_name(text: &str) -> (String, &str) {
    let mut ends = text.match_indices(['.', '[']).map(|(at, _)| at);
    let end = ends.find(|at| !text[..*at].ends_with('\\')).unwrap_or(text.len());
    (text[..end].replace('\\', ""), &text[end..])
}

fn subscript<'a>(value: &'a Value, subscript: &str) -> Vec<&'a Value> {
    let elements = items(value);
    if let Some(filter) = subscript.strip_prefix("?(").and_then(|rest| rest.strip_suffix(')')) {
        return elements.iter().filter(|element| passes(element, filter)).collect();
    }
    // Only the first result is shown, so the start of a slice stands for the slice.
    match subscript.split(':').next().unwrap_or_default().parse::<isize>() {
        Ok(index @ 0..) => elements.get(index.unsigned_abs()).into_iter().collect(),
        Ok(index) => elements.iter().nth_back(index.unsigned_abs() - 1).into_iter().collect(),
        Err(_) if subscript == "*" || subscript.starts_with(':') => {
            elements.iter().chain(members(value).map(|(_, member)| member)).collect()
        }
        Err(_) => {
            value.get(subscript.trim_matches(['\'', '"']).replace('\\', "")).into_iter().collect()
        }
    }
}

fn passes(element: &Value, filter: &str) -> bool {
    let operand = |path: &str| field(element, path.trim().trim_start_matches('@'));
    for (operator, wants_equal) in [("==", true), ("!=", false)] {
        if let Some((path, literal)) = filter.split_once(operator) {
            let literal = literal.trim().trim_matches(['\'', '"']);
            return !operand(path).is_null() && (display(operand(path)) == literal) == wants_equal;
        }
    }
    !operand(filter).is_null()
}

/// Returns a string as it is, null as nothing, and other values as JSON.
pub(crate) fn display(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(string) => string.clone(),
        other => other.to_string(),
    }
}
