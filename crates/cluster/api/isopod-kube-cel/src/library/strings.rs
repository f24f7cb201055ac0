//! Strings and regular expressions. Indexes count code points.

use std::rc::Rc;

use regex::{Regex, RegexBuilder};

use crate::Value::{self, Bool, Double, Int, List, String as Text, Uint};
use crate::{Error, Evaluator, Result, fail, translate_pattern};

pub(super) const NAMES: &str = "contains startsWith endsWith matches find findAll charAt indexOf lastIndexOf \
    lowerAscii upperAscii trim replace split substring join format strings.quote jsonpatch.escapeKey";
/// Room for a Unicode class, such as `\p{L}`, that is repeated a few hundred times.
const PATTERN_BYTES_MAX: usize = 32 << 20;
/// The size that is tried first. A pattern that needs more is charged in proportion.
const SMALL_PATTERN_BYTES_MAX: usize = 2 << 20;
/// The cost of compiling a pattern, which an evaluator does once for each.
const PATTERN_COST: usize = 20_000;
const FORMAT_DEPTH_MAX: usize = 32;
/// The digits after the point for `%f` and `%e`, unless the clause gives a number up to 255.
const DEFAULT_PRECISION: usize = 6;

pub(super) fn call<'a>(
    evaluator: &mut Evaluator<'a>,
    name: &str,
    arguments: &[Value<'a>],
) -> Result<Value<'a>> {
    match (name, arguments) {
        ("join", [List(items, _), rest @ ..]) => {
            let separator = rest.first().and_then(Value::as_str).unwrap_or_default();
            join(evaluator, items, separator)
        }
        ("matches" | "find" | "findAll", [Text(text), Text(pattern), rest @ ..]) => {
            search(evaluator, name, text, pattern, rest)
        }
        (_, [Text(text), rest @ ..]) => method(evaluator, name, text, rest),
        _ => Err(Error::Overload),
    }
}

fn join<'a>(
    evaluator: &mut Evaluator<'a>,
    items: &[Value<'a>],
    separator: &str,
) -> Result<Value<'a>> {
    evaluator.charge(items.iter().map(|item| item.weight() + separator.len() / 10).sum())?;
    let items: Option<Vec<_>> = items.iter().map(Value::as_str).collect();
    Ok(Value::text(items.ok_or(Error::Overload)?.join(separator)))
}

/// Calls a function that takes a regular expression. `rest` holds the arguments after the pattern.
fn search<'a>(
    evaluator: &mut Evaluator<'a>,
    name: &str,
    text: &str,
    pattern: &str,
    rest: &[Value<'a>],
) -> Result<Value<'a>> {
    Ok(match (name, rest) {
        ("matches", []) => Bool(regex(evaluator, pattern, text)?.is_match(text)),
        ("find", []) => {
            owned(regex(evaluator, pattern, text)?.find(text).map_or("", |found| found.as_str()))
        }
        ("findAll", _) => {
            evaluator.charge(text.len())?;
            let compiled = regex(evaluator, pattern, text)?;
            let matches = compiled.find_iter(text).take(limit(rest));
            Value::list(matches.map(|found| owned(found.as_str())))
        }
        _ => return Err(Error::Overload),
    })
}

/// Calls any other function whose first argument is a string. `rest` holds the other arguments.
fn method<'a>(
    evaluator: &mut Evaluator<'a>,
    name: &str,
    text: &str,
    rest: &[Value<'a>],
) -> Result<Value<'a>> {
    Ok(match (name, rest) {
        ("jsonpatch.escapeKey", []) => Value::text(text.replace('~', "~0").replace('/', "~1")),
        ("contains", [Text(part)]) => Bool(text.contains(&***part)),
        ("startsWith", [Text(part)]) => Bool(text.starts_with(&***part)),
        ("endsWith", [Text(part)]) => Bool(text.ends_with(&***part)),
        ("lowerAscii", []) => Value::text(text.to_ascii_lowercase()),
        ("upperAscii", []) => Value::text(text.to_ascii_uppercase()),
        ("trim", []) => owned(text.trim()),
        ("strings.quote", []) => Value::text(serde_json::Value::from(text).to_string()),
        ("charAt", [Int(index)]) => {
            Value::text(text[offset(text, *index)?..].chars().take(1).collect::<String>())
        }
        ("substring", [Int(start)]) => owned(&text[offset(text, *start)?..]),
        ("substring", [Int(start), Int(end)]) if start <= end => {
            owned(&text[offset(text, *start)?..offset(text, *end)?])
        }
        ("substring", [Int(start), Int(end)]) => {
            return fail(format!("invalid substring range. start: {start}, end: {end}"));
        }
        ("indexOf" | "lastIndexOf", [Text(part), from @ ..]) => {
            let from = if let [Int(index)] = from { Some(offset(text, *index)?) } else { None };
            let found = if name == "indexOf" {
                find_from(text, part, from.unwrap_or(0))
            } else {
                rfind_from(text, part, from.unwrap_or(text.len()))
            };
            Int(found.map_or(-1, |at| text[..at].chars().count() as i64))
        }
        ("replace", [Text(old), Text(new), rest @ ..]) => {
            let replacements = text.matches(&***old).take(limit(rest)).count();
            evaluator.charge(replacements.saturating_mul(new.len()) / 10)?;
            Value::text(text.replacen(&***old, new, limit(rest)))
        }
        ("split", [Text(separator), rest @ ..]) => {
            evaluator.charge(text.matches(&***separator).count())?;
            Value::list(split(text, separator, limit(rest)).into_iter().map(owned))
        }
        ("format", [list @ List(values, _)]) => {
            evaluator.traverse(list, FORMAT_DEPTH_MAX)?;
            Value::text(format(text, values)?)
        }
        _ => return Err(Error::Overload),
    })
}

/// Reads the optional last argument that limits a count. A missing or negative one sets no limit.
fn limit(rest: &[Value<'_>]) -> usize {
    if let [Int(count @ 0..)] = rest { *count as usize } else { usize::MAX }
}

fn owned<'a>(text: &str) -> Value<'a> {
    Value::text(text.to_owned())
}

/// Returns the offset of the first `part` that begins at or after the offset `start`.
fn find_from(text: &str, part: &str, start: usize) -> Option<usize> {
    text[start..].find(part).map(|at| start + at)
}

/// Returns the offset of the last `part` that begins at or before the offset `start`.
fn rfind_from(text: &str, part: &str, start: usize) -> Option<usize> {
    let end = text.floor_char_boundary(start + part.len());
    text[..end].rfind(part)
}

/// Splits as Go's `strings.SplitN` does: an empty separator stands between any two code points.
fn split<'t>(text: &'t str, separator: &str, parts_max: usize) -> Vec<&'t str> {
    if !separator.is_empty() {
        return text.splitn(parts_max, separator).collect();
    }

    let starts: Vec<usize> = text.char_indices().map(|(start, _)| start).take(parts_max).collect();
    let ends = starts.iter().copied().skip(1).chain([text.len()]);
    starts.iter().zip(ends).map(|(&start, end)| &text[start..end]).collect()
}

/// Converts an index of code points, which may be the length, to one of bytes.
fn offset(text: &str, index: i64) -> Result<usize> {
    let mut offsets = text.char_indices().map(|(offset, _)| offset).chain([text.len()]);
    usize::try_from(index)
        .ok()
        .and_then(|index| offsets.nth(index))
        .map_or_else(|| fail(format!("index out of range: {index}")), Ok)
}

/// Returns a compiled pattern, and charges for compiling it and for matching it against `text`.
fn regex(evaluator: &mut Evaluator<'_>, pattern: &str, text: &str) -> Result<Rc<Regex>> {
    evaluator.charge((1 + text.len() / 10) * (1 + pattern.len() / 4))?;
    if let Some(known) = evaluator.patterns.get(pattern) {
        return Ok(Rc::clone(known));
    }

    evaluator.charge(PATTERN_COST)?;
    let compile = |bytes| RegexBuilder::new(&translate_pattern(pattern)).size_limit(bytes).build();
    let mut compiled = compile(SMALL_PATTERN_BYTES_MAX);
    if matches!(compiled, Err(regex::Error::CompiledTooBig(_))) {
        evaluator.charge(PATTERN_COST * (PATTERN_BYTES_MAX / SMALL_PATTERN_BYTES_MAX))?;
        compiled = compile(PATTERN_BYTES_MAX);
    }
    let compiled =
        Rc::new(compiled.or_else(|error| fail(format!("error parsing regexp: {error}")))?);
    evaluator.patterns.insert(pattern.to_owned(), Rc::clone(&compiled));
    Ok(compiled)
}

/// Replaces each clause of the form `%[.PRECISION]VERB` with the next value, and `%%` with `%`.
fn format(template: &str, values: &[Value<'_>]) -> Result<String> {
    let mut out = String::new();
    let mut rest = template;
    let mut values = values.iter();
    while let Some((before, clause)) = rest.split_once('%') {
        out.push_str(before);

        let verb_at = clause.find(|c: char| c != '.' && !c.is_ascii_digit());
        let (digits, after) = clause.split_at(verb_at.unwrap_or(clause.len()));
        let precision =
            digits.trim_start_matches('.').parse::<u8>().map_or(DEFAULT_PRECISION, usize::from);
        let mut after = after.chars();
        // A template that ends before the verb fails like an unknown verb.
        let verb = after.next().unwrap_or('?');
        rest = after.as_str();

        if verb == '%' {
            out.push('%');
        } else {
            out.push_str(&format_value(verb, precision, values.next())?);
        }
    }
    Ok(out + rest)
}

fn format_value(verb: char, precision: usize, value: Option<&Value<'_>>) -> Result<String> {
    Ok(match (verb, value) {
        ('s', Some(value)) | ('d', Some(value @ (Int(_) | Uint(_)))) => show(value),
        ('f', Some(Double(number))) => format!("{number:.precision$}"),
        ('e', Some(Double(number))) => format!("{number:.precision$e}"),
        ('x', Some(Int(number))) => format!("{number:x}"),
        ('X', Some(Int(number))) => format!("{number:X}"),
        ('o', Some(Int(number))) => format!("{number:o}"),
        ('b', Some(Int(number))) => format!("{number:b}"),
        _ => {
            return fail(format!(
                "the formatting clause %{verb} has no argument of a type that it takes"
            ));
        }
    })
}

/// Returns a value as `string()` and `%s` write it. The members of a JSON object are left out.
pub(crate) fn show(value: &Value<'_>) -> String {
    let quoted =
        |item: &Value<'_>| item.as_str().map_or_else(|| show(item), |text| format!("{text:?}"));
    match value {
        Value::Null => "null".into(),
        Bool(value) => value.to_string(),
        Int(number) => number.to_string(),
        Uint(number) => number.to_string(),
        Double(number) => number.to_string(),
        Text(text) => text.to_string(),
        Value::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Value::Duration(span) => format!("{}s", span.as_seconds_f64()),
        Value::Timestamp(time) => time.to_rfc3339_opts(chrono::SecondsFormat::AutoSi, true),
        Value::Quantity(quantity) => quantity.to_string(),
        Value::Ip(address) => address.to_string(),
        Value::Cidr(address, length) => format!("{address}/{length}"),
        Value::Opaque(_, text) => text.to_string(),
        List(items, _) => format!("[{}]", items.iter().map(quoted).collect::<Vec<_>>().join(", ")),
        Value::Map(_) => {
            let entries = value.entries().unwrap_or_default();
            let entries: Vec<_> = entries
                .iter()
                .map(|(key, item)| format!("{}:{}", quoted(key), quoted(item)))
                .collect();
            format!("{{{}}}", entries.join(", "))
        }
        Value::Object(..) | Value::Optional(_) | Value::Check(_) => value.type_name().into(),
    }
}
