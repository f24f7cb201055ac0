//! Environment files, by compose's grammar: `KEY=value`, quotes, `export`, comments, variables.

use std::collections::BTreeMap;
use std::path::Path;

use crate::context::Context;
use crate::error::{ComposeError, Result};
use crate::interpolate::{self, Lookup};
use crate::node::Place;

/// Variables by name.
pub(crate) type Environment = BTreeMap<String, String>;

/// Adds a file's variables to `values`.
///
/// References and names without `=` are looked up in `outer` first, then in `values`.
pub(crate) fn parse(
    text: &str,
    path: &Path,
    outer: &Lookup<'_>,
    values: &mut Environment,
    context: &mut Context,
) -> Result<()> {
    let line_end = if text.contains('\n') { "\r\n" } else { "\r" };
    let text = text.replace(line_end, "\n");
    let mut place = Place { file: path.display().to_string().into(), line: 1 };
    let mut rest = text.as_str();
    loop {
        let start = skip_comments(rest);
        place.line += lines_between(rest, start);
        if start.is_empty() {
            return Ok(());
        }
        let fail = |reason| ComposeError::EnvFile { path: path.into(), line: place.line, reason };
        let (name, value, next) = statement(start).map_err(fail)?;
        let lookup = |name: &str| outer(name).or_else(|| values.get(name).cloned());
        let value = match value {
            Value::Inherited => outer(name),
            Value::Literal(text) => Some(text),
            Value::Template(text) => {
                Some(interpolate::value(&text, &place, &lookup, context).map_err(fail)?)
            }
        };
        values.extend(value.map(|value| (name.to_owned(), value)));
        place.line += lines_between(start, next);
        rest = next;
    }
}

/// Adds the variables of a file with `format: raw`: no quotes, and no interpolation.
pub(crate) fn parse_raw(text: &str, outer: &Lookup<'_>, values: &mut Environment) {
    let lines = text.lines().map(str::trim_start);
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        values.extend(match line.split_once('=') {
            Some((name, value)) => Some((name.to_owned(), value.to_owned())),
            None => outer(line).map(|value| (line.to_owned(), value)),
        });
    }
}

enum Value {
    Inherited,
    Literal(String),
    Template(String),
}

fn skip_comments(mut text: &str) -> &str {
    while let Some(comment) = text.trim_start().strip_prefix('#') {
        text = comment.split_once('\n').map_or("", |(_, rest)| rest);
    }
    text.trim_start()
}

fn lines_between(text: &str, suffix: &str) -> usize {
    text[..text.len() - suffix.len()].matches('\n').count()
}

/// Parses one statement, and returns the text after it too.
fn statement(text: &str) -> std::result::Result<(&str, Value, &str), String> {
    let text =
        text.strip_prefix("export").filter(|rest| rest.starts_with([' ', '\t'])).unwrap_or(text);
    let (name, rest) = text.split_at(text.find(['=', ':', '\n']).unwrap_or(text.len()));
    let name = name.trim();
    if name.is_empty()
        || name.contains(|c: char| c.is_whitespace() || c.is_control() || "'\"".contains(c))
    {
        return Err(format!("invalid variable name {name:?}: expected NAME=VALUE"));
    }
    let Some(rest) = rest.strip_prefix(['=', ':']) else {
        return Ok((name, Value::Inherited, rest));
    };
    let rest = rest.trim_start_matches(|c: char| c.is_whitespace() && c != '\n');
    if let Some(quote) = rest.chars().next().filter(|c| matches!(c, '\'' | '"')) {
        let (value, rest) = quoted(&rest[1..], quote)?;
        let trailing = rest.lines().next().unwrap_or_default().trim();
        if !trailing.is_empty() && !trailing.starts_with('#') && !trailing.contains('=') {
            return Err(format!("unexpected {trailing:?} after the closing quote"));
        }
        return Ok((
            name,
            if quote == '"' { Value::Template(value) } else { Value::Literal(value) },
            rest,
        ));
    }
    let (line, rest) = rest.split_at(rest.find('\n').unwrap_or(rest.len()));
    let value = line.split_once(" #").map_or(line, |(value, _comment)| value);
    Ok((name, Value::Template(value.trim_end().to_owned()), rest))
}

/// Returns the value up to the closing quote, and the text after it.
fn quoted(text: &str, quote: char) -> std::result::Result<(String, &str), String> {
    let mut out = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            c if c == quote => return Ok((out, chars.as_str())),
            '\\' => match chars.next() {
                Some(c) if c == quote => out.push(c),
                Some(c) if quote == '\'' => out.extend(['\\', c]),
                Some('a') => out.push('\x07'),
                Some('b') => out.push('\x08'),
                Some('f') => out.push('\x0c'),
                Some('n') => out.push('\n'),
                Some('r') => out.push('\r'),
                Some('t') => out.push('\t'),
                Some('v') => out.push('\x0b'),
                Some('$') => out.push_str("$$"),
                Some('\\') => out.push('\\'),
                Some(c) => out.extend(['\\', c]),
                None => break,
            },
            c => out.push(c),
        }
    }
    Err(format!("missing closing quote ({quote})"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> std::result::Result<String, String> {
        let outer = |name: &str| (name == "OUTER").then(|| "o".to_owned());
        let mut values = Environment::new();
        parse(text, Path::new(".env"), &outer, &mut values, &mut Context::default())
            .map_err(|error| error.to_string())?;
        let shown: Vec<String> =
            values.iter().map(|(name, value)| format!("{name}={value}")).collect();
        Ok(shown.join("|"))
    }

    #[test]
    fn grammar() {
        for (text, expected) in [
            ("A=1\nB = two words \n", "A=1|B=two words"),
            ("# c\n\nexport A=1 # comment\nB=x#y", "A=1|B=x#y"),
            ("A='$B # not'\nB=\"a\\nb\"", "A=$B # not|B=a\nb"),
            ("A=1\nB=${A}2$A\nC=\"${A}\"", "A=1|B=121|C=1"),
            ("A=\"one\ntwo\"\nB='x\ny'", "A=one\ntwo|B=x\ny"),
            ("A=\nB=\"\"\nC=''", "A=|B=|C="),
            ("OUTER\nMISSING", "OUTER=o"),
            ("A=\"a \\$B \\\"q\\\"\"", "A=a $B \"q\""),
            ("A=${NOPE:-d}\r\nB=2\r\n", "A=d|B=2"),
            ("A: yaml style", "A=yaml style"),
            ("A='it\\'s' # c\nB=$(x) $", "A=it's|B=$(x) $"),
            ("export\tA: 'x\ny' B='c:\\\\'", "A=x\ny|B=c:\\\\"),
            ("# c\rA=1\rB=2\r", "A=1|B=2"),
            ("A=#1\nB= # 2", "A=#1|B=# 2"),
        ] {
            assert_eq!(read(text), Ok(expected.to_owned()), "{text}");
        }
        for (text, expected) in [
            ("A=1\nnot a name=2", ".env:2: invalid variable name \"not a name\""),
            ("A='open", ".env:1: missing closing quote"),
            ("A='x' y", ".env:1: unexpected \"y\" after the closing quote"),
            ("=1", ".env:1: invalid variable name"),
        ] {
            let error = read(text).expect_err(text);
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
