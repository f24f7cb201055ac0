//! String functions and regular expressions.

use std::collections::HashMap;
use std::sync::{LazyLock, Mutex};

use isopod_infra_values::{Type, Value};
use regex::{Captures, Regex, RegexBuilder};
use unicode_segmentation::UnicodeSegmentation;

use crate::Mode::{Partial, Strict};
use crate::{Call, Entry, Outcome, bad, printf};

const MAX_CACHED_PATTERNS: usize = 256;
/// A Unicode class compiles to tens of kilobytes, once for each of up to 1,000 repetitions.
const MAX_COMPILED_BYTES: usize = 256 << 20;
/// The widest padding that `indent` and `format` produce.
pub(crate) const MAX_WIDTH: usize = 1 << 20;

pub(crate) const TABLE: &[Entry] = &[
    ("chomp(str string) string", Strict, |c| Ok(c.text(0).trim_end_matches(['\r', '\n']).into())),
    ("endswith(str string, suffix string) bool", Strict, |c| {
        Ok(c.text(0).ends_with(c.text(1)).into())
    }),
    ("startswith(str string, prefix string) bool", Partial, starts_with),
    ("strcontains(str string, substr string) bool", Strict, |c| {
        Ok(c.text(0).contains(c.text(1)).into())
    }),
    ("format(format string, args... any?) string", Strict, |c| {
        Ok(printf::format(c.text(0), &c.args[1..])?.into())
    }),
    ("formatlist(format string, args... any?) list:string", Partial, format_list),
    ("indent(spaces number, str string) string", Strict, indent),
    ("join(separator string, lists... list:string) string", Strict, join),
    ("lower(str string) string", Strict, |c| {
        Ok(c.text(0)
            .chars()
            .map(|c| c.to_lowercase().next().unwrap_or(c))
            .collect::<String>()
            .into())
    }),
    ("upper(str string) string", Strict, |c| {
        Ok(c.text(0).chars().map(upper).collect::<String>().into())
    }),
    ("title(str string) string", Strict, title),
    ("regex(pattern string, string string) any", Strict, |c| {
        let pattern = pattern(c)?;
        Ok(captured(
            &pattern,
            Some(
                &pattern
                    .captures(c.text(1))
                    .ok_or("pattern did not match any part of the given string")?,
            ),
        ))
    }),
    ("regexall(pattern string, string string) list", Strict, |c| {
        let pattern = pattern(c)?;
        Ok(Value::list(
            &captured(&pattern, None).ty(),
            pattern
                .captures_iter(c.text(1))
                .map(|found| captured(&pattern, Some(&found)))
                .collect(),
        ))
    }),
    ("replace(str string, substr string, replace string) string", Strict, |c| {
        Ok(match c.text(1).strip_prefix('/').and_then(|rest| rest.strip_suffix('/')) {
            Some(pattern) => compile(pattern)?.replace_all(c.text(0), c.text(2)).as_ref().into(),
            None => c.text(0).replace(c.text(1), c.text(2)).into(),
        })
    }),
    ("split(separator string, str string) list:string", Strict, |c| {
        Ok(Value::strings(
            c.text(1).split(c.text(0)).filter(|part| !part.is_empty() || !c.text(0).is_empty()),
        ))
    }),
    ("strrev(str string) string", Strict, |c| {
        Ok(c.text(0).graphemes(true).rev().collect::<String>().into())
    }),
    ("substr(str string, offset number, length number) string", Strict, substring),
    ("trim(str string, cutset string) string", Strict, |c| {
        Ok(c.text(0).trim_matches(|x| c.text(1).contains(x)).into())
    }),
    ("trimprefix(str string, prefix string) string", Strict, |c| {
        Ok(c.text(0).strip_prefix(c.text(1)).unwrap_or(c.text(0)).into())
    }),
    ("trimsuffix(str string, suffix string) string", Strict, |c| {
        Ok(c.text(0).strip_suffix(c.text(1)).unwrap_or(c.text(0)).into())
    }),
    ("trimspace(str string) string", Strict, |c| Ok(c.text(0).trim().into())),
];

/// Maps one character to one, as Go does: `ß` stays.
fn upper(c: char) -> char {
    let mut mapped = c.to_uppercase();
    if mapped.len() == 1 { mapped.next().unwrap_or(c) } else { c }
}

fn starts_with(call: &Call<'_>) -> Outcome {
    Ok(match (&call.args[0], call.args[1].as_str()) {
        (Value::String(text), Some(prefix)) => text.starts_with(prefix).into(),
        (_, Some("")) => true.into(),
        (Value::Unknown(_, Some(known)), Some(prefix)) if known.prefix.len() >= prefix.len() => {
            known.prefix.starts_with(prefix).into()
        }
        _ => Value::unknown_not_null(Type::Bool),
    })
}

fn indent(call: &Call<'_>) -> Outcome {
    if call.size(0)? > MAX_WIDTH {
        return Err(bad(0, "the indentation is too wide"));
    }
    Ok(call.text(1).replace('\n', &format!("\n{}", " ".repeat(call.size(0)?))).into())
}

fn title(call: &Call<'_>) -> Outcome {
    let mut word_start = true;
    let capitalize = |c: char| {
        let separates =
            if c.is_ascii() { !c.is_alphanumeric() && c != '_' } else { c.is_whitespace() };
        if std::mem::replace(&mut word_start, separates) { upper(c) } else { c }
    };
    Ok(call.text(0).chars().map(capitalize).collect::<String>().into())
}

fn join(call: &Call<'_>) -> Outcome {
    if call.args.len() < 2 {
        return Err("at least one list is required".into());
    }
    let parts: Option<Vec<&str>> =
        call.args[1..].iter().flat_map(Value::children).map(Value::as_str).collect();
    Ok(parts
        .ok_or_else(|| bad(1, "an element is null; cannot concatenate null values"))?
        .join(call.text(0))
        .into())
}

fn substring(call: &Call<'_>) -> Outcome {
    let graphemes = call.text(0).graphemes(true);
    let offset = call.integer(1)?;
    let offset =
        if offset < 0 { (graphemes.clone().count() as i64 + offset).max(0) } else { offset };
    Ok(graphemes
        .skip(offset as usize)
        .take(usize::try_from(call.integer(2)?).unwrap_or(usize::MAX))
        .collect::<String>()
        .into())
}

fn format_list(call: &Call<'_>) -> Outcome {
    let args = &call.args[1..];
    if !call.args[0].is_known()
        || args.iter().any(|arg| !arg.is_known() && !arg.ty().is_primitive())
        || args.iter().any(crate::collections::has_unknown_size)
    {
        return Ok(Value::unknown_not_null(Type::list(Type::String)));
    }
    let mut lengths = args.iter().filter_map(Value::items).map(<[Value]>::len);
    let length = lengths.next().unwrap_or(1);
    if lengths.any(|other| other != length) {
        return Err("all list arguments must have the same length".into());
    }
    let row = |index: usize| -> Outcome {
        let row: Vec<Value> =
            args.iter().map(|arg| arg.items().map_or(arg, |items| &items[index]).clone()).collect();
        Ok(if row.iter().all(Value::is_wholly_known) {
            printf::format(call.text(0), &row)?.into()
        } else {
            Value::unknown_not_null(Type::String)
        })
    };
    Ok(Value::list(&Type::String, (0..length).map(row).collect::<Outcome<_>>()?))
}

fn pattern(call: &Call<'_>) -> Outcome<Regex> {
    let pattern = compile(call.text(0)).map_err(|failure| bad(0, failure.1))?;
    let named = pattern.capture_names().flatten().count();
    if named > 0 && named + 1 < pattern.captures_len() {
        return Err(bad(
            0,
            "invalid regexp pattern: cannot mix both named and unnamed capture groups",
        ));
    }
    Ok(pattern)
}

/// Returns the type of a pattern's match, if the pattern is valid.
pub(crate) fn match_type(pattern: &str) -> Option<Type> {
    Some(captured(&compile(pattern).ok()?, None).ty())
}

/// Returns the whole match, or its groups as a tuple or an object. Without a match, gives the shape.
fn captured(pattern: &Regex, found: Option<&Captures<'_>>) -> Value {
    let group = |index| {
        found
            .and_then(|found| found.get(index))
            .map_or(Value::Null(Type::String), |text| text.as_str().into())
    };
    match pattern.capture_names().nth(1) {
        None => group(0),
        Some(None) => Value::tuple((1..pattern.captures_len()).map(group)),
        Some(Some(_)) => Value::object(
            pattern
                .capture_names()
                .enumerate()
                .filter_map(|(index, name)| Some((name?, group(index)))),
        ),
    }
}

pub(crate) fn compile(pattern: &str) -> Outcome<Regex> {
    static CACHE: LazyLock<Mutex<HashMap<String, Regex>>> = LazyLock::new(Mutex::default);
    let mut cache = isopod_base::lock(&CACHE);
    if let Some(compiled) = cache.get(pattern) {
        return Ok(compiled.clone());
    }
    let compiled = RegexBuilder::new(&from_re2(pattern))
        .size_limit(MAX_COMPILED_BYTES)
        .build()
        .map_err(|error| {
            format!(
                "invalid regexp pattern: {}",
                error.to_string().lines().last().unwrap_or_default()
            )
        })?;
    if cache.len() == MAX_CACHED_PATTERNS {
        cache.clear();
    }
    cache.insert(pattern.into(), compiled.clone());
    Ok(compiled)
}

/// Translates Go's dialect: Perl classes are ASCII, stray braces and brackets are literal, and
/// `\Q…\E` quotes.
fn from_re2(pattern: &str) -> String {
    let mut out = String::new();
    let mut rest = pattern;
    let mut in_class = false;
    let next = |rest: &mut &str| rest.chars().next().inspect(|c| *rest = &rest[c.len_utf8()..]);
    while let Some(c) = next(&mut rest) {
        match c {
            '\\' => match next(&mut rest) {
                Some(class @ ('d' | 'D' | 'w' | 'W' | 's' | 'S')) => {
                    let members = match class {
                        'd' | 'D' => "0-9",
                        'w' | 'W' => "0-9A-Za-z_",
                        _ => r"\t\n\f\r ",
                    };
                    out += &format!("[{}{members}]", if class.is_uppercase() { "^" } else { "" });
                }
                Some(c @ ('b' | 'B')) => out += &format!("(?-u:\\{c})"),
                Some(c @ ('<' | '>')) => out.push(c),
                Some('Q') => {
                    let (quoted, after) = rest.split_once("\\E").unwrap_or((rest, ""));
                    out += &regex::escape(quoted);
                    rest = after;
                }
                Some(c @ ('p' | 'P' | 'x')) if rest.starts_with('{') => {
                    let (name, after) = rest.split_once('}').unwrap_or((rest, ""));
                    out += &match (c, name.strip_prefix("{^")) {
                        ('p', Some(name)) => format!("\\P{{{name}}}"),
                        ('P', Some(name)) => format!("\\p{{{name}}}"),
                        _ => format!("\\{c}{name}}}"),
                    };
                    rest = after;
                }
                other => out.extend(['\\'].into_iter().chain(other)),
            },
            '[' if in_class && rest.starts_with(':') && rest.contains(":]") => {
                let (name, after) = rest.split_once(":]").unwrap_or_default();
                out += &format!("[{name}:]");
                rest = after;
            }
            '[' | '&' | '~' if in_class => out.extend(['\\', c]),
            '[' => {
                in_class = true;
                out.push(c);
                // A class cannot be empty, so a bracket at its start is a member.
                for (start, escaped) in [('^', "^"), (']', "\\]")] {
                    if let Some(after) = rest.strip_prefix(start) {
                        out += escaped;
                        rest = after;
                    }
                }
            }
            ']' => {
                in_class = false;
                out.push(c);
            }
            '{' if !rest.split_once('}').is_some_and(|(count, _)| {
                count.starts_with(|c: char| c.is_ascii_digit())
                    && count.chars().all(|c| c.is_ascii_digit() || c == ',')
            }) =>
            {
                out += "\\{"
            }
            _ => out.push(c),
        }
    }
    out
}
