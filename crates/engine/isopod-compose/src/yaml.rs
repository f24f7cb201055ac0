//! Conversion between YAML and nodes: compose's tags, and mappings with string keys.

use std::sync::Arc;

use isopod_yaml::{Options, Value};

use crate::error::{ComposeError, Result, Warning};
use crate::node::{Kind, Node, Place, Tag};

/// The largest file that is read.
pub const FILE_LIMIT_BYTES: usize = 4 << 20;

/// Parses all documents of a file.
pub fn parse(text: &str, file: &str) -> Result<Vec<Node>> {
    parse_with_warnings(text, file, &mut Vec::new())
}

pub(crate) fn parse_with_warnings(
    text: &str,
    file: &str,
    warnings: &mut Vec<Warning>,
) -> Result<Vec<Node>> {
    let file: Arc<str> = file.into();
    let fail =
        |line, reason| ComposeError::Yaml { place: Place { file: file.clone(), line }, reason };
    if text.len() > FILE_LIMIT_BYTES {
        return Err(fail(1, format!("the file is larger than {FILE_LIMIT_BYTES} bytes")));
    }
    let options = Options { max_depth: 64, max_alias_bytes: 32 << 20, ..Options::default() };
    let documents = isopod_yaml::parse_with(text, &options).map_err(|error| {
        let position = error.position().unwrap_or_default();
        fail(position.line, format!("column {}: {}", position.column, error.message()))
    })?;
    Ok(documents.into_iter().map(|document| from_yaml(document, &file, warnings)).collect())
}

fn from_yaml(node: isopod_yaml::Node, file: &Arc<str>, warnings: &mut Vec<Warning>) -> Node {
    let place = Place { file: file.clone(), line: node.position.line };
    let tag = match node.tag.as_deref() {
        Some("!reset") => Tag::Reset,
        Some("!override") => Tag::Override,
        Some(tag) if tag != "!" && !tag.starts_with("!!") => {
            let message = format!("unknown tag {tag} is ignored: expected !reset or !override");
            warnings.push(Warning { place: Some(place.clone()), message });
            Tag::None
        }
        _ => Tag::None,
    };
    let kind = match node.value {
        Value::Null => Kind::Null,
        Value::Bool(value) => Kind::Bool(value),
        Value::Int(number) => {
            i64::try_from(number).map_or_else(|_| Kind::Text(number.to_string()), Kind::Int)
        }
        Value::Float(number) if number.is_finite() => Kind::Float(number),
        Value::Float(_) => Kind::Text(node.text().unwrap_or_default().into_owned()),
        Value::String(text) => Kind::Text(text),
        Value::Sequence(items) => {
            Kind::List(items.into_iter().map(|item| from_yaml(item, file, warnings)).collect())
        }
        Value::Mapping(entries) => {
            let entries = entries.into_iter().map(|(key, value)| {
                // Errors about a field point at its name.
                let mut value = from_yaml(value, file, warnings);
                value.place.line = key.position.line;
                (key.text().unwrap_or_default().into_owned(), value)
            });
            Kind::Map(entries.collect())
        }
    };
    Node { kind, place, tag }
}
