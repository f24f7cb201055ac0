//! Go's regular expressions, which both CEL and the `pattern` of a schema use.

/// Rewrites a pattern in Go's syntax for the `regex` crate.
///
/// In Go, `\b`, `\d`, `\s` and `\w` and their negations are ASCII, `\040` is octal, classes do not
/// nest and have no set operations, and a brace that starts no repetition is a literal.
pub fn translate_pattern(pattern: &str) -> String {
    let mut rest = pattern;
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
            '-' if in_class && is_literal_dash(&out, rest) => out.push_str("\\-"),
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
    if let Some(code) = take_octal(rest) {
        out.push_str(&format!("\\x{{{code:x}}}"));
        return;
    }

    match take(rest) {
        Some(letter @ ('d' | 'D' | 's' | 'S' | 'w' | 'W')) => {
            out.push_str(if letter.is_uppercase() { "[^" } else { "[" });
            out.push_str(match letter.to_ascii_lowercase() {
                'd' => "0-9]",
                's' => "\\t\\n\\f\\r ]",
                _ => "0-9A-Za-z_]",
            });
            // A class cannot start a range, so Go reads the dash of `[\w-.]` as a literal.
            if in_class && rest.starts_with('-') {
                out.extend(['\\'].into_iter().chain(take(rest)));
            }
        }
        Some('b') if !in_class => out.push_str(r"(?-u:\b)"),
        Some('B') if !in_class => out.push_str(r"(?-u:\B)"),
        Some('Q') => {
            let (literal, after) = rest.split_once("\\E").unwrap_or((rest, ""));
            out.push_str(&regex::escape(literal));
            *rest = after;
        }
        // The `regex` crate lacks `\p{^Greek}`, Go's other spelling of `\P{Greek}`.
        Some(letter @ ('p' | 'P')) if rest.starts_with("{^") => {
            out.push_str(if letter == 'p' { r"\P{" } else { r"\p{" });
            *rest = &rest["{^".len()..];
            copy_through(rest, '}', out);
        }
        Some(letter @ ('p' | 'P' | 'x')) if rest.starts_with('{') => {
            out.extend(['\\', letter]);
            copy_through(rest, '}', out);
        }
        // `\<` and `\>` are literals in Go, but word boundaries in the `regex` crate.
        Some(literal @ ('<' | '>')) => out.push(literal),
        other => out.extend(['\\'].into_iter().chain(other)),
    }
}

/// Takes the digits of an octal escape, three at most, and returns their value.
fn take_octal(rest: &mut &str) -> Option<u32> {
    let digits = Vec::from_iter(rest.chars().take(3).map_while(|digit| digit.to_digit(8)));
    // A lone `\1` to `\7` is a backreference, which both syntaxes refuse.
    if matches!(digits[..], [] | [1..=7]) {
        return None;
    }
    *rest = &rest[digits.len()..];
    Some(digits.into_iter().fold(0, |code, digit| code * 8 + digit))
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

/// Returns whether a dash in a class stands for itself: at either end of the class, or as the end
/// of a range. The `regex` crate would read two bare dashes as a set difference.
fn is_literal_dash(before: &str, rest: &str) -> bool {
    let follows_escape = before.ends_with("\\[") || before.ends_with("\\-");
    rest.starts_with(']') || (before.ends_with(['-', '[']) && !follows_escape)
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
