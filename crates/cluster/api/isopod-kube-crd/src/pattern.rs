//! The `pattern` keyword: Go's regular expressions, translated for the `regex` crate.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use isopod_base::lock;
use regex::{Regex, RegexBuilder};

/// Go's limit for a compiled pattern. Each repetition of a class such as `\p{L}` takes about 50 kB.
const COMPILED_BYTES_MAX: usize = 128 << 20;

/// The patterns of one definition, each compiled at its first use.
#[derive(Debug, Default)]
pub(crate) struct Patterns(Mutex<HashMap<String, Result<Arc<Regex>, InvalidPattern>>>);

/// The last line of the compiler's message. The others would show the translated pattern.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub(crate) struct InvalidPattern(String);

impl Patterns {
    /// Returns the compiled pattern.
    pub(crate) fn get(&self, pattern: &str) -> Result<Arc<Regex>, InvalidPattern> {
        let mut known = lock(&self.0);
        let compile = || {
            let reason = |error: regex::Error| {
                InvalidPattern(error.to_string().lines().last().unwrap_or_default().to_owned())
            };
            let compiled =
                RegexBuilder::new(&translate(pattern)).size_limit(COMPILED_BYTES_MAX).build();
            compiled.map(Arc::new).map_err(reason)
        };
        known.entry(pattern.to_owned()).or_insert_with(compile).clone()
    }
}

/// In Go, `\d`, `\s` and `\w` are ASCII, classes do not nest and have no set operations, and a
/// brace that starts no repetition is a literal.
fn translate(mut rest: &str) -> String {
    let mut out = String::new();
    let mut in_class = false;
    while let Some(next) = take(&mut rest) {
        match next {
            '\\' => escape(&mut rest, in_class, &mut out),
            '[' if in_class && starts_named_class(rest) => {
                out.push('[');
                copy_through(&mut rest, ']', &mut out);
            }
            '[' | '&' | '~' if in_class => out.extend(['\\', next]),
            '-' if in_class
                && (out.ends_with(['-', '[']) || rest.starts_with(']'))
                && !out.ends_with("\\[") =>
            {
                out.push_str("\\-");
            }
            '[' => {
                in_class = true;
                out.push('[');
                if let Some(start) = ["^]", "]"].into_iter().find(|start| rest.starts_with(start)) {
                    out.push_str(start);
                    rest = &rest[start.len()..];
                }
            }
            ']' => {
                in_class = false;
                out.push(']');
            }
            '{' if !in_class && !starts_repetition(rest) => out.push_str("\\{"),
            _ => out.push(next),
        }
    }
    out
}

/// Translates what follows a backslash.
fn escape(rest: &mut &str, in_class: bool, out: &mut String) {
    match take(rest) {
        Some(letter @ ('d' | 'D' | 's' | 'S' | 'w' | 'W')) => {
            out.push_str(if letter.is_uppercase() { "[^" } else { "[" });
            out.push_str(match letter.to_ascii_lowercase() {
                'd' => "0-9]",
                's' => "\\t\\n\\f\\r ]",
                _ => "0-9A-Za-z_]",
            });
            if in_class && rest.starts_with('-') {
                out.extend(['\\'].into_iter().chain(take(rest)));
            }
        }
        Some('Q') => {
            let (literal, after) = rest.split_once("\\E").unwrap_or((rest, ""));
            out.push_str(&regex::escape(literal));
            *rest = after;
        }
        Some(letter @ ('p' | 'P' | 'x')) if rest.starts_with('{') => {
            out.extend(['\\', letter]);
            copy_through(rest, '}', out);
        }
        Some(literal @ ('<' | '>')) => out.push(literal),
        other => out.extend(['\\'].into_iter().chain(other)),
    }
}

fn take(rest: &mut &str) -> Option<char> {
    let next = rest.chars().next()?;
    *rest = &rest[next.len_utf8()..];
    Some(next)
}

fn copy_through(rest: &mut &str, last: char, out: &mut String) {
    let (copied, after) = rest.split_at(rest.find(last).map_or(rest.len(), |at| at + 1));
    out.push_str(copied);
    *rest = after;
}

fn starts_named_class(rest: &str) -> bool {
    let is_name = |c: char| c.is_ascii_lowercase() || c == '^';
    rest.strip_prefix(':').is_some_and(|name| name.trim_start_matches(is_name).starts_with(":]"))
}

fn starts_repetition(rest: &str) -> bool {
    let is_digit = |c: char| c.is_ascii_digit();
    let after = rest.trim_start_matches(is_digit);
    after.len() < rest.len()
        && after.strip_prefix(',').unwrap_or(after).trim_start_matches(is_digit).starts_with('}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_mean_what_they_mean_in_go() {
        for (pattern, matching, other) in [
            (r"^\d{2,3}$", "12", "١٢"),
            (r"^[\w-.]+$", "a-b.c", "é"),
            (r"^{{.*}}$", "{{a}}", "a"),
            (r"^[][a&&]+$", "[]&", "b"),
            (r"^[[:alpha:]-]\<\Q.*\E$", "-<.*", "a<bb"),
            (r"^[+--]\p{L}[^\s]$", ",éa", ",é "),
            (r"^[\p{L}\p{Z}\p{N}_.-]{0,256}$", "é 1", "é!"),
        ] {
            let regex = Patterns::default().get(pattern).unwrap();
            assert!(regex.is_match(matching) && !regex.is_match(other), "{pattern}");
        }
        assert!(Patterns::default().get("(?=a)").is_err());
    }
}
