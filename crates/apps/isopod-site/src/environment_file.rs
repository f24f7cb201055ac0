//! Splits a file of `EnvironmentFile=`, in the syntax of systemd.exec(5), into entries. Each keeps
//! its text, so that the file can be rewritten without some of them.

use std::str::Chars;

const LINE_ENDS: [char; 2] = ['\n', '\r'];
const BLANKS: [char; 2] = [' ', '\t'];

/// An assignment, which may span lines, or any other line.
pub(crate) struct Entry<'a> {
    /// Its text, with the line's end if it has one.
    pub(crate) text: &'a str,
    /// The name and the value. A comment or a line without `=` has none.
    pub(crate) assignment: Option<(&'a str, String)>,
}

/// Returns a file's entries in order.
pub(crate) fn entries(mut rest: &str) -> Vec<Entry<'_>> {
    let mut entries = Vec::new();
    while let Some(line) = rest.split_inclusive(LINE_ENDS).next() {
        let is_comment = line.trim_start().starts_with(['#', ';']);
        let entry = match line.split_once('=') {
            Some((name, _)) if !is_comment => {
                let (value, after) = split_value(&rest[name.len() + 1..]);
                let text = &rest[..rest.len() - after.len()];
                Entry { text, assignment: Some((name.trim(), value)) }
            }
            _ => Entry { text: line, assignment: None },
        };
        rest = &rest[entry.text.len()..];
        entries.push(entry);
    }
    entries
}

/// Returns the value at the start of a text, and the text after the value's last line.
fn split_value(text: &str) -> (String, &str) {
    let mut input = text.chars();
    let mut value = String::new();
    // Quotes are special only before the first unquoted character.
    let mut is_plain = false;
    // Trailing blanks count only if they are quoted or escaped.
    let mut significant_length = 0;

    while let Some(next) = input.next().filter(is_within_line) {
        match next {
            '\'' if !is_plain => value.extend(input.by_ref().take_while(|it| *it != '\'')),
            '"' if !is_plain => push_double_quoted(&mut value, &mut input),
            ' ' | '\t' if !is_plain => {}
            '\\' => {
                is_plain = true;
                value.extend(input.next().filter(is_within_line));
            }
            _ => {
                is_plain = true;
                value.push(next);
            }
        }
        if !BLANKS.contains(&next) {
            significant_length = value.len();
        }
    }
    value.truncate(significant_length);
    (value, input.as_str())
}

/// Appends the text up to the closing quote, with the escapes of a shell.
fn push_double_quoted(value: &mut String, input: &mut Chars<'_>) {
    while let Some(next) = input.next() {
        match next {
            '"' => break,
            '\\' => match input.next() {
                Some('\n') | None => {}
                Some(special @ ('"' | '\\' | '`' | '$')) => value.push(special),
                Some(other) => value.extend(['\\', other]),
            },
            _ => value.push(next),
        }
    }
}

fn is_within_line(character: &char) -> bool {
    !LINE_ENDS.contains(character)
}
