//! `yamlencode` and `yamldecode`. The encoder matches OpenTofu's bytes, which end up in resources.

use isopod_infra_values::{Number, Value};
use isopod_yaml::{Node, Options, Value as Yaml};

use crate::{Outcome, dates};

const LINE_WIDTH: usize = 80;

pub(crate) fn decode(text: &str) -> Outcome {
    match &isopod_yaml::parse_with(text, &Options::kubernetes())?[..] {
        [] => Err("missing start of document".into()),
        [document] => to_value(document),
        _ => Err("unexpected extra content after value".into()),
    }
}

fn to_value(node: &Node) -> Outcome {
    let text = node.text().unwrap_or_default();
    if let Some(tag) = node.tag.as_deref().filter(|tag| !tag.starts_with("!!") && *tag != "!") {
        return Err(format!("unsupported tag \"{tag}\"").into());
    }
    Ok(match &node.value {
        Yaml::Null => Value::NULL,
        Yaml::Bool(flag) => (*flag).into(),
        Yaml::Int(_) | Yaml::Float(_) if text.contains(['_', 'b']) && !text.contains('x') => {
            text.as_ref().into()
        }
        Yaml::Int(integer) => {
            Number::parse(&text).unwrap_or_else(|| Number::from_integer((*integer).into())).into()
        }
        Yaml::Float(float) => Number::parse(&text)
            .or_else(|| Number::from_f64(*float))
            .ok_or("floating point NaN is not supported")?
            .into(),
        Yaml::String(text) => (node.is_plain() && node.tag.is_none())
            .then(|| dates::from_yaml(text))
            .flatten()
            .unwrap_or_else(|| text.clone())
            .into(),
        Yaml::Sequence(items) => {
            Value::tuple(items.iter().map(to_value).collect::<Outcome<Vec<_>>>()?)
        }
        Yaml::Mapping(entries) => {
            let entry = |(key, value): &(Node, Node)| -> Outcome<(String, Value)> {
                Ok((
                    key.canonical_text()
                        .filter(|_| !key.is_null())
                        .ok_or("a mapping key cannot be null")?
                        .into_owned(),
                    to_value(value)?,
                ))
            };
            Value::object(entries.iter().map(entry).collect::<Outcome<Vec<_>>>()?)
        }
    })
}

pub(crate) fn encode(value: &Value) -> String {
    let mut out = String::new();
    write(&mut out, value, 0);
    if matches!(value, Value::Null(_) | Value::Bool(_) | Value::Number(_)) {
        out.push_str("...\n");
    }
    out
}

/// Writes a value that starts at the cursor, with `indent` for its further lines, and ends the line.
fn write(out: &mut String, value: &Value, indent: usize) {
    let start_line = |out: &mut String| {
        if out.ends_with('\n') {
            out.push_str(&" ".repeat(indent));
        }
    };
    match (value.items(), value.attributes()) {
        (Some([]), _) => out.push_str("[]\n"),
        (_, Some(entries)) if entries.is_empty() => out.push_str("{}\n"),
        (Some(items), _) => {
            for item in items {
                start_line(out);
                out.push_str("- ");
                write(out, item, indent + 2);
            }
        }
        (_, Some(entries)) => {
            for (key, item) in entries {
                start_line(out);
                write_quoted(out, key, None);
                let nested = item.children().next().is_some();
                out.push_str(if nested { ":\n" } else { ": " });
                write(
                    out,
                    item,
                    if nested && item.items().is_some() { indent } else { indent + 2 },
                );
            }
        }
        _ => match value.as_str() {
            Some(text) if fits_block(text) => write_block(out, text, indent.max(2)),
            Some(text) => {
                write_quoted(out, text, Some(indent.max(2)));
                out.push('\n');
            }
            None => *out += &(isopod_infra_values::json::encode(value) + "\n"),
        },
    }
}

fn is_printable(c: char) -> bool {
    matches!(c, '\n' | ' '..='~' | '\u{a0}'..='\u{d7ff}' | '\u{e000}'..='\u{fffd}')
        && c != '\u{feff}'
}

fn fits_block(text: &str) -> bool {
    text.contains('\n')
        && text.chars().all(is_printable)
        && !text.contains(" \n")
        && !text.ends_with(' ')
}

fn write_block(out: &mut String, text: &str, indent: usize) {
    let chomping = if !text.ends_with('\n') {
        "-"
    } else if text == "\n" || text.ends_with("\n\n") {
        "+"
    } else {
        ""
    };
    *out += &format!("|{}{chomping}\n", if text.starts_with([' ', '\n']) { "2" } else { "" });
    for line in text.lines() {
        *out += &format!("{}{line}\n", " ".repeat(if line.is_empty() { 0 } else { indent }));
    }
}

/// Writes a double-quoted scalar, folded at spaces if there is an indentation to fold to.
fn write_quoted(out: &mut String, text: &str, fold: Option<usize>) {
    out.push('"');
    let mut column = out.chars().rev().take_while(|c| *c != '\n').count();
    for (at, c) in text.char_indices() {
        let inner_space = c == ' ' && at > 0 && at + 1 < text.len() && !text[..at].ends_with(' ');
        if let Some(indent) = fold.filter(|_| inner_space && column > LINE_WIDTH) {
            *out += &format!(
                "\n{}{}",
                " ".repeat(indent),
                if text[at + 1..].starts_with(' ') { "\\" } else { "" }
            );
            column = indent;
            continue;
        }
        let piece = match "\"\\\n\r\t\0\x07\x08\x0b\x0c\x1b".find(c) {
            Some(index) => format!("\\{}", &"\"\\nrt0abvfe"[index..=index]),
            None if is_printable(c) => c.to_string(),
            None if c < '\u{100}' => format!("\\x{:02X}", c as u32),
            None if c < '\u{10000}' => format!("\\u{:04X}", c as u32),
            None => format!("\\U{:08X}", c as u32),
        };
        column += piece.chars().count();
        out.push_str(&piece);
    }
    out.push('"');
}
