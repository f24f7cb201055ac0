//! `${VARIABLE}` in values: every form of the compose specification.

use std::collections::BTreeMap;

use crate::context::Context;
use crate::error::{ComposeError, Result};
use crate::node::{Kind, Node, Place};
use crate::yaml::FILE_LIMIT_BYTES;

/// The maximum nesting depth of variables in default values.
const NESTING_MAX: usize = 32;

/// Looks a variable up.
pub(crate) type Lookup<'a> = dyn Fn(&str) -> Option<String> + 'a;

/// Replaces variables in all values below `node` (not in names). Unset ones are warned about.
pub(crate) fn node(
    node: &mut Node,
    field: &str,
    lookup: &Lookup<'_>,
    context: &mut Context,
) -> Result<()> {
    match &mut node.kind {
        Kind::Text(text) if text.contains('$') => {
            *text = value(text, &node.place, lookup, context)
                .map_err(|reason| ComposeError::field(&node.place, field, reason))?;
        }
        Kind::List(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                self::node(item, &format!("{field}[{index}]"), lookup, context)?;
            }
        }
        Kind::Map(entries) => {
            for (name, value) in entries {
                let below = if field.is_empty() { name.clone() } else { format!("{field}.{name}") };
                self::node(value, &below, lookup, context)?;
            }
        }
        _ => {}
    }
    Ok(())
}

/// Replaces variables in one value, and warns about unset ones.
pub(crate) fn value(
    text: &str,
    place: &Place,
    lookup: &Lookup<'_>,
    context: &mut Context,
) -> std::result::Result<String, String> {
    let mut unset = Vec::new();
    let filled = fill(text, lookup, &mut unset, 0)?;
    context.spend(filled.len())?;
    for name in unset {
        context
            .warn(place, format!("the {name:?} variable is not set: defaulting to a blank string"));
    }
    Ok(filled)
}

/// A variable that a compose file refers to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Variable {
    /// Whether it appears as `${NAME:?message}`.
    pub required: bool,
    /// The text after `:-`.
    pub default: String,
    /// The text after `:+`.
    pub alternate: String,
}

/// Adds the variables that a string refers to, nested ones included.
pub fn find_variables(text: &str, found: &mut BTreeMap<String, Variable>) {
    let mut rest = text;
    while let Some((_, after)) = rest.split_once('$') {
        rest = after.strip_prefix('$').unwrap_or(after);
        let inner = after.strip_prefix('{');
        let (name, tail) = inner.unwrap_or(after).split_at(name_length(inner.unwrap_or(after)));
        if name.is_empty() {
            continue;
        }
        let variable = found.entry(name.to_owned()).or_default();
        let modifier = inner.and_then(|_| closing(tail)).map_or("", |end| &tail[..end]);
        match modifier.trim_start_matches(':').split_at_checked(1) {
            Some(("?", _)) => variable.required = true,
            Some(("-", text)) => text.clone_into(&mut variable.default),
            Some(("+", text)) => text.clone_into(&mut variable.alternate),
            _ => {}
        }
    }
}

fn fill(
    text: &str,
    lookup: &Lookup<'_>,
    unset: &mut Vec<String>,
    depth: usize,
) -> std::result::Result<String, String> {
    if depth > NESTING_MAX {
        return Err(format!("variables nested more than {NESTING_MAX} deep"));
    }
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(dollar) = rest.find('$') {
        out.push_str(&rest[..dollar]);
        let after = &rest[dollar + 1..];
        if let Some(next) = after.strip_prefix('$') {
            out.push('$');
            rest = next;
        } else if let Some(inner) = after.strip_prefix('{') {
            let end = closing(inner).ok_or_else(|| invalid(text))?;
            out.push_str(&braced(&inner[..end], text, lookup, unset, depth)?);
            rest = &inner[end + 1..];
        } else {
            let (name, next) = after.split_at(name_length(after));
            match lookup(name) {
                // Such as that of a shell's `$(…)`.
                _ if name.is_empty() => out.push('$'),
                Some(value) => out.push_str(&value),
                None => unset.push(name.to_owned()),
            }
            rest = next;
        }
        if out.len() > FILE_LIMIT_BYTES {
            return Err(format!(
                "variables expand to more than {} MiB in one value",
                FILE_LIMIT_BYTES >> 20
            ));
        }
    }
    out.push_str(rest);
    Ok(out)
}

/// Expands the text between braces.
fn braced(
    inner: &str,
    whole: &str,
    lookup: &Lookup<'_>,
    unset: &mut Vec<String>,
    depth: usize,
) -> std::result::Result<String, String> {
    let length = name_length(inner);
    if length == 0 {
        return Err(invalid(whole));
    }
    let (name, rest) = inner.split_at(length);
    let value = lookup(name);
    if rest.is_empty() {
        return Ok(value.unwrap_or_else(|| {
            unset.push(name.to_owned());
            String::new()
        }));
    }
    let (empty_too, rest) = match rest.strip_prefix(':') {
        Some(rest) => (true, rest),
        None => (false, rest),
    };
    let mut operator = rest.chars();
    let (operator, argument) = (operator.next(), operator.as_str());
    let has = value.as_ref().is_some_and(|value| !empty_too || !value.is_empty());
    match operator {
        Some('-') if has => Ok(value.unwrap_or_default()),
        Some('-') => fill(argument, lookup, unset, depth + 1),
        Some('+') if has => fill(argument, lookup, unset, depth + 1),
        Some('+') => Ok(String::new()),
        Some('?') if has => Ok(value.unwrap_or_default()),
        Some('?') => {
            let words = fill(argument, lookup, unset, depth + 1)?;
            let words = if words.is_empty() { String::new() } else { format!(": {words}") };
            Err(format!("required variable {name} is missing a value{words}"))
        }
        _ => Err(invalid(whole)),
    }
}

/// Finds the brace that closes the one before `text`, or the last one if they are unbalanced.
fn closing(text: &str) -> Option<usize> {
    let mut depth = 0;
    for (index, byte) in text.bytes().enumerate() {
        match byte {
            b'{' => depth += 1,
            b'}' if depth == 0 => return Some(index),
            b'}' => depth -= 1,
            _ => {}
        }
    }
    text.rfind('}')
}

fn name_length(text: &str) -> usize {
    let first = text.bytes().next().is_some_and(|b| b.is_ascii_alphabetic() || b == b'_');
    if !first {
        return 0;
    }
    text.bytes().take_while(|b| b.is_ascii_alphanumeric() || *b == b'_').count()
}

fn invalid(text: &str) -> String {
    format!(
        "invalid interpolation format in {:?}: expected $NAME, ${{NAME}}, ${{NAME:-default}}, \
         ${{NAME:?error}} or ${{NAME:+other}}; write $$ for a literal $",
        text.chars().take(120).collect::<String>()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms() {
        let lookup = |name: &str| match name {
            "A" => Some("a".to_owned()),
            "EMPTY" => Some(String::new()),
            _ => None,
        };
        for (template, expected) in [
            ("plain", Ok("plain")),
            ("$A-${A}", Ok("a-a")),
            ("$$A $${A}", Ok("$A ${A}")),
            ("${U}", Ok("")),
            ("${U:-d}${EMPTY:-d}${A:-d}", Ok("dda")),
            ("${U-d}${EMPTY-d}${A-d}", Ok("da")),
            ("${U:+r}${EMPTY:+r}${A:+r}", Ok("r")),
            ("${U+r}${EMPTY+r}${A+r}", Ok("rr")),
            ("${U:-${A}x}", Ok("ax")),
            ("${U:-${V:-${A}}}", Ok("a")),
            ("${U:-}", Ok("")),
            ("${A:?e}${EMPTY?e}", Ok("a")),
            ("${U:-a:b-c?d}", Ok("a:b-c?d")),
            ("${U:?say $A}", Err("required variable U is missing a value: say a")),
            ("${EMPTY:?}", Err("required variable EMPTY is missing a value")),
            ("${", Err("invalid interpolation")),
            ("${}", Err("invalid interpolation")),
            ("${A!x}", Err("invalid interpolation")),
            ("$", Ok("$")),
            ("$1 $(x $A)", Ok("$1 $(x a)")),
            ("${U:-$(x)}", Ok("$(x)")),
            ("${A:-{\"k\":1}}|${U:-{\"k\":1}}", Ok("a|{\"k\":1}")),
            ("${U:-{}x", Ok("{x")),
            ("${A", Err("invalid interpolation")),
        ] {
            let found = fill(template, &lookup, &mut Vec::new(), 0);
            match (found, expected) {
                (Ok(found), Ok(expected)) => assert_eq!(found, expected, "{template}"),
                (Err(found), Err(expected)) => assert!(found.starts_with(expected), "{found}"),
                (found, expected) => panic!("{template}: {found:?}, expected {expected:?}"),
            }
        }
    }
}
