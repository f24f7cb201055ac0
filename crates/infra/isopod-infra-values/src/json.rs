//! Values as JSON. The parser keeps positions and every digit of a number, which serde_json cannot.

use std::fmt::Write;
use std::ops::Range;

use crate::{Attributes, Number, Step, Type, Value, ValueError, convert};

const MAX_DEPTH: usize = 256;

/// A JSON value and its byte range in the text.
#[derive(Debug)]
pub struct Node {
    /// The byte range.
    pub range: Range<usize>,
    /// The contents.
    pub kind: NodeKind,
}

/// The contents of a [`Node`].
#[derive(Debug)]
pub enum NodeKind {
    /// Null, a bool, a number or a string.
    Scalar(Value),
    /// An array.
    Array(Vec<Node>),
    /// Names with values, in order and with duplicates.
    Object(Vec<(Node, Node)>),
}

/// Text that is not JSON.
#[derive(Debug, thiserror::Error)]
#[error("{message} at byte {offset}")]
pub struct SyntaxError {
    /// The position of the fault.
    pub offset: usize,
    /// The reason.
    pub message: &'static str,
}

/// Parses one JSON document.
pub fn parse(text: &str) -> Result<Node, SyntaxError> {
    let mut parser = Parser { text, at: 0 };
    let node = parser.node(0)?;
    match parser.peek() {
        None => Ok(node),
        Some(_) => Err(parser.error("extraneous data after the JSON value")),
    }
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
}

impl Parser<'_> {
    fn error(&self, message: &'static str) -> SyntaxError {
        SyntaxError { offset: self.at, message }
    }

    fn peek(&mut self) -> Option<u8> {
        self.at = self.text.len()
            - self.text[self.at..].trim_start_matches([' ', '\t', '\r', '\n']).len();
        self.text.as_bytes().get(self.at).copied()
    }

    fn eat(&mut self, byte: u8) -> bool {
        let found = self.peek() == Some(byte);
        self.at += usize::from(found);
        found
    }

    fn sequence<T>(
        &mut self,
        close: u8,
        item: impl Fn(&mut Self) -> Result<T, SyntaxError>,
    ) -> Result<Vec<T>, SyntaxError> {
        self.at += 1;
        let mut items = Vec::new();
        while !self.eat(close) {
            if !items.is_empty() && !self.eat(b',') {
                return Err(self.error("expected a comma or a closing bracket"));
            }
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn node(&mut self, depth: usize) -> Result<Node, SyntaxError> {
        let first = self.peek();
        let start = self.at;
        let kind = match first {
            _ if depth > MAX_DEPTH => return Err(self.error("nested more than 256 levels deep")),
            Some(b'[') => NodeKind::Array(self.sequence(b']', |parser| parser.node(depth + 1))?),
            Some(b'{') => NodeKind::Object(self.sequence(b'}', |parser| {
                if parser.peek() != Some(b'"') {
                    return Err(parser.error("expected a property name in double quotes"));
                }
                let name = parser.node(depth)?;
                if !parser.eat(b':') {
                    return Err(parser.error("expected a colon after the property name"));
                }
                Ok((name, parser.node(depth + 1)?))
            })?),
            Some(b'"') => {
                let mut strings =
                    serde_json::Deserializer::from_str(&self.text[start..]).into_iter::<String>();
                let text = strings
                    .next()
                    .and_then(Result::ok)
                    .ok_or_else(|| self.error("invalid string"))?;
                self.at += strings.byte_offset();
                NodeKind::Scalar(text.into())
            }
            _ => NodeKind::Scalar(self.word()?),
        };
        Ok(Node { range: start..self.at, kind })
    }

    fn word(&mut self) -> Result<Value, SyntaxError> {
        let rest = &self.text[self.at..];
        let word = &rest[..rest
            .find(|c: char| !c.is_ascii_alphanumeric() && !"+-.".contains(c))
            .unwrap_or(rest.len())];
        let value = match word {
            "null" => Some(Value::NULL),
            "true" | "false" => Some((word == "true").into()),
            _ => serde_json::from_str::<serde::de::IgnoredAny>(word)
                .ok()
                .and_then(|_| Number::parse(word))
                .map(Value::from),
        };
        let value = value.ok_or_else(|| self.error("expected a JSON value"))?;
        self.at += word.len();
        Ok(value)
    }
}

impl Node {
    /// Converts to tuples, objects and primitives.
    pub fn to_value(&self) -> Value {
        match &self.kind {
            NodeKind::Scalar(value) => value.clone(),
            NodeKind::Array(items) => Value::tuple(items.iter().map(Self::to_value)),
            NodeKind::Object(entries) => Value::object(entries.iter().map(|(name, value)| {
                (name.to_value().as_str().unwrap_or_default().to_owned(), value.to_value())
            })),
        }
    }
}

/// Decodes JSON text into tuples, objects and primitives.
pub fn decode_untyped(text: &str) -> Result<Value, ValueError> {
    parse(text).map(|node| node.to_value()).map_err(|error| ValueError::new(error.to_string()))
}

/// Decodes JSON text of a known type. Missing attributes become null and extra ones are dropped.
pub fn decode(text: &str, ty: &Type) -> Result<Value, ValueError> {
    typed(&decode_untyped(text)?, ty)
}

fn typed(value: &Value, ty: &Type) -> Result<Value, ValueError> {
    let items = |element: &Type, items: &[Value]| {
        items.iter().map(|item| typed(item, element)).collect::<Result<Vec<_>, _>>()
    };
    Ok(match (value, ty) {
        (Value::Null(_), _) => Value::Null(ty.clone()),
        (_, Type::Dynamic) => {
            let ty = Type::parse_json(encode(value.get("type")).as_bytes())
                .ok_or_else(|| ValueError::new("missing type of a dynamic value"))?;
            typed(value.get("value"), &ty)?
        }
        (Value::Tuple(given), Type::List(element)) => Value::list(element, items(element, given)?),
        (Value::Tuple(given), Type::Set(element)) => Value::set(element, items(element, given)?),
        (Value::Tuple(given), Type::Tuple(types)) if given.len() == types.len() => Value::tuple(
            given
                .iter()
                .zip(types.iter())
                .map(|(item, ty)| typed(item, ty))
                .collect::<Result<Vec<_>, _>>()?,
        ),
        (Value::Object(given), Type::Map(element)) => Value::map(
            element,
            given
                .iter()
                .map(|(key, item)| Ok((key.clone(), typed(item, element)?)))
                .collect::<Result<_, ValueError>>()?,
        ),
        (Value::Object(_), Type::Object(object)) => {
            let attributes = object.attributes.iter().map(|(name, ty)| {
                Ok((
                    name.clone(),
                    typed(value.get(name), ty)
                        .map_err(|e| e.within(Step::Attribute(name.clone())))?,
                ))
            });
            Value::Object(attributes.collect::<Result<Attributes, ValueError>>()?.into())
        }
        _ => convert(value, ty)?,
    })
}

/// Encodes a value as plain JSON. Marks are ignored and unknown parts become null.
pub fn encode(value: &Value) -> String {
    let mut out = String::new();
    write(&mut out, value, None);
    out
}

/// Encodes a value of a schema's type: where that says `Dynamic`, the real type is written too.
pub fn encode_typed(value: &Value, ty: &Type) -> String {
    let mut out = String::new();
    write(&mut out, value, Some(ty));
    out
}

fn write(out: &mut String, value: &Value, ty: Option<&Type>) {
    if ty == Some(&Type::Dynamic) && value.ty() != Type::Dynamic {
        // Writing to a `String` cannot fail.
        write!(out, "{{\"value\":{},\"type\":{}}}", encode(value), value.ty().to_json()).ok();
    } else if let Some(items) = value.items() {
        out.push('[');
        for (index, item) in items.iter().enumerate() {
            if index > 0 {
                out.push(',');
            }
            write(
                out,
                item,
                match ty {
                    Some(Type::Tuple(types)) => types.get(index),
                    _ => ty.and_then(Type::element),
                },
            );
        }
        out.push(']');
    } else if let Some(entries) = value.attributes() {
        out.push('{');
        for (index, (name, item)) in entries.iter().enumerate() {
            if index > 0 {
                out.push(',');
            }
            write_string(out, name);
            out.push(':');
            write(
                out,
                item,
                match ty {
                    Some(Type::Object(object)) => object.attributes.get(name),
                    _ => ty.and_then(Type::element),
                },
            );
        }
        out.push('}');
    } else {
        match value.bare() {
            Value::String(text) => write_string(out, text),
            Value::Bool(flag) => out.push_str(&flag.to_string()),
            Value::Number(number) if number.is_finite() => out.push_str(&number.to_string()),
            _ => out.push_str("null"),
        }
    }
}

/// Writes a string with the escapes of Go's encoder, which also escapes HTML.
fn write_string(out: &mut String, text: &str) {
    out.push('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            '\0'..'\x20' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                write!(out, "\\u{:04x}", c as u32).ok();
            }
            c => out.push(c),
        }
    }
    out.push('"');
}

/// Returns the text by which OpenTofu orders structured elements of a set.
pub(crate) fn set_key(value: &Value) -> String {
    let children =
        |suffix: &str| value.children().map(|child| set_key(child) + suffix).collect::<String>();
    match value {
        Value::Unknown(..) => "?".into(),
        Value::Null(_) => "~".into(),
        Value::Bool(flag) => if *flag { "T" } else { "F" }.into(),
        Value::Number(number) => number.to_string(),
        Value::String(text) => crate::quote(text),
        Value::Map(_, entries) => format!(
            "{{{}}}",
            entries
                .iter()
                .map(|(key, item)| format!("{}:{};", crate::quote(key), set_key(item)))
                .collect::<String>()
        ),
        Value::List(..) | Value::Set(..) => format!("[{}]", children(";")),
        _ => format!("<{}>", children(";")),
    }
}

/// Removes the white space between the tokens of valid JSON text.
pub fn compact(text: &str) -> String {
    let mut in_string = false;
    let mut escaped = false;
    let keep = |c: &char| {
        let keep = in_string || !c.is_ascii_whitespace();
        (in_string, escaped) = (in_string != (*c == '"' && !escaped), !escaped && *c == '\\');
        keep
    };
    text.chars().filter(keep).collect()
}
