//! Writes nodes in block style, with go-yaml's choice of quotes. Long lines are not folded.

use std::fmt::Write;

use crate::node::{Node, Value};
use crate::options::Schema;
use crate::scalar::resolve;
use crate::scanner::{MAX_IMPLICIT_KEY_CHARS, is_break};

const INDENT: usize = 2;

/// Layout of emitted YAML. The default is that of `kubectl -o yaml`.
#[derive(Debug, Clone, Copy, Default)]
pub struct Style {
    /// Indents a sequence below its key, as `docker compose config` does.
    pub indent_sequences: bool,
    /// Double-quotes all keys and single-line strings, as Terraform's `yamlencode` does.
    pub quote_strings: bool,
}

/// Writes one document, without `---`. YAML 1.1 and 1.2 parsers read the same value from it.
#[must_use]
pub fn emit(node: &Node, style: Style) -> String {
    let mut emitter = Emitter { out: String::new(), style };
    emitter.node(node, 0);
    emitter.out
}

struct Emitter {
    out: String,
    style: Style,
}

impl Emitter {
    /// Writes a node whose first line is already indented, up to its final line break.
    fn node(&mut self, node: &Node, indent: usize) {
        if let Some(tag) = &node.tag {
            // Writing to a `String` cannot fail, here or below.
            let _ = if tag.starts_with('!') {
                write!(self.out, "{tag}")
            } else {
                write!(self.out, "!<{tag}>")
            };
            self.out.push(if is_block(node) { '\n' } else { ' ' });
        }
        match &node.value {
            Value::Sequence(items) if items.is_empty() => self.out.push_str("[]\n"),
            Value::Mapping(entries) if entries.is_empty() => self.out.push_str("{}\n"),
            Value::Sequence(items) => {
                for item in items {
                    self.indent(indent);
                    self.out.push_str("- ");
                    self.node(item, indent + INDENT);
                }
            }
            Value::Mapping(entries) => {
                entries.iter().for_each(|(key, value)| self.entry(key, value, indent));
            }
            Value::String(text) if fits_literal(text) => self.literal(text, indent.max(INDENT)),
            _ => {
                self.out.push_str(&inline(node, self.style));
                self.out.push('\n');
            }
        }
    }

    fn entry(&mut self, key: &Node, value: &Node, indent: usize) {
        self.indent(indent);
        let key = inline(key, self.style);
        if key.len() < MAX_IMPLICIT_KEY_CHARS {
            self.out.push_str(&key);
        } else {
            let _ = writeln!(self.out, "? {key}");
            self.indent(indent);
        }
        self.out.push_str(if is_block(value) && value.tag.is_none() { ":\n" } else { ": " });
        let indentless = !self.style.indent_sequences && !value.items().is_empty();
        self.node(value, if indentless { indent } else { indent + INDENT });
    }

    /// Indents the current line, unless it already has content such as `- `.
    fn indent(&mut self, width: usize) {
        if self.out.ends_with('\n') {
            self.out.extend(std::iter::repeat_n(' ', width));
        }
    }

    fn literal(&mut self, text: &str, indent: usize) {
        self.out.push('|');
        if text.starts_with([' ', '\t', '\n']) {
            let _ = write!(self.out, "{INDENT}");
        }
        if !text.ends_with('\n') {
            self.out.push('-');
        } else if text == "\n" || text.ends_with("\n\n") {
            self.out.push('+');
        }
        self.out.push('\n');
        for line in text.split_terminator('\n') {
            if !line.is_empty() {
                self.indent(indent);
            }
            self.out.push_str(line);
            self.out.push('\n');
        }
    }
}

fn is_block(node: &Node) -> bool {
    !node.items().is_empty() || !node.entries().is_empty()
}

fn inline(node: &Node, style: Style) -> String {
    match node.as_str() {
        None => node.canonical_text().unwrap_or_default().into_owned(),
        Some(text) if style.quote_strings || text.contains(needs_escape) || is_ambiguous(text) => {
            double_quoted(text)
        }
        Some(text) if fits_plain(text) => text.to_owned(),
        Some(text) => format!("'{}'", text.replace('\'', "''")),
    }
}

fn needs_escape(c: char) -> bool {
    c.is_control() || is_break(c) || matches!(c, '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

/// Trailing spaces would be invisible in a literal, and editors strip them.
fn fits_literal(text: &str) -> bool {
    text.contains('\n')
        && !text.contains(|c| needs_escape(c) && c != '\n' && c != '\t')
        && !text.split('\n').any(|line| line.ends_with(' '))
}

fn fits_plain(text: &str) -> bool {
    let indicator = match text.as_bytes() {
        [b'-' | b'?' | b':'] | [b'-' | b'?' | b':', b' ', ..] => true,
        [b'-', b'-', b'-', ..] | [b'.', b'.', b'.', ..] => true,
        _ => text.starts_with(|c| " #,[]{}&*!|>'\"%@`".contains(c)),
    };
    !indicator && !text.ends_with([' ', ':']) && !text.contains(": ") && !text.contains(" #")
}

/// Reports whether some parser would read the plain text as something other than a string.
fn is_ambiguous(text: &str) -> bool {
    text == "<<" || resolve(text, Schema::Yaml11).is_some() || is_base60(text) || is_timestamp(text)
}

fn is_number(text: &str, lengths: std::ops::RangeInclusive<usize>) -> bool {
    lengths.contains(&text.len()) && text.bytes().all(|b| b.is_ascii_digit())
}

/// Matches YAML 1.1's `22:22` and `1:30:00.5`.
fn is_base60(text: &str) -> bool {
    let whole = text.trim_start_matches(['+', '-']).split('.').next().unwrap_or_default();
    whole.split_once(':').is_some_and(|(first, rest)| {
        is_number(&first.replace('_', ""), 1..=usize::MAX)
            && rest
                .split(':')
                .all(|part| is_number(part, 1..=2) && (part.len() == 1 || part < "60"))
    })
}

/// Matches a date, alone or followed by a time.
fn is_timestamp(text: &str) -> bool {
    let date = text.split(['T', 't', ' ']).next().unwrap_or_default();
    matches!(date.split('-').collect::<Vec<_>>()[..], [year, month, day]
        if is_number(year, 4..=4) && is_number(month, 1..=2) && is_number(day, 1..=2))
}

fn double_quoted(text: &str) -> String {
    let mut out = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            _ if needs_escape(c) => {
                let _ = write!(out, "\\u{:04X}", u32::from(c));
            }
            _ => out.push(c),
        }
    }
    out.push('"');
    out
}
