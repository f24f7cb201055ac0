//! Shapes of fields, and bringing values into their long form: one place knows what a field may
//! be, so that the same table checks files, merges them and prints them.

use std::collections::BTreeMap;
use std::time::Duration;

use isopod_base::units::{self, parse_bytes};

use crate::command::split_command;
use crate::context::Context;
use crate::error::{ComposeError, Result};
use crate::merge::{unique, whole_value};
use crate::node::{Kind, Node, Place, Tag};

/// The accepted forms of a field.
#[derive(Clone, Copy)]
pub(crate) enum Shape {
    /// Anything, kept as it is.
    Any,
    /// A text; numbers and switches are written out.
    Text,
    /// A switch.
    Bool,
    /// A whole number.
    Int,
    /// Permissions: octal digits; YAML takes them for a number if they are not quoted.
    Mode,
    /// A number.
    Number,
    /// `1m30s`
    Duration,
    /// `64m`; the long form is a number of bytes.
    Bytes,
    /// One of these.
    Choice(&'static [&'static str]),
    /// A list of texts.
    Words,
    /// A text or a list of texts; the long form is a list.
    WordOrWords,
    /// A command: a list, or a text that is split as a shell would.
    Command,
    /// A health check's test: a list, or a text for the shell.
    Test,
    /// Texts by name: a mapping, or a list of `NAME=VALUE`; no value means that it is taken from
    /// elsewhere.
    Pairs,
    /// Host names and addresses; the long form is a list of `NAME=ADDRESS`.
    Hosts,
    /// Values of one shape by free names.
    Named(&'static Shape),
    /// Likewise, or a list of names alone, each of which implies the given fields.
    NamedOrNames(&'static Shape, &'static [(&'static str, &'static str)]),
    /// `external`: a switch, or the old form with a name.
    External,
    /// A shape with a merge rule of its own.
    MergedBy(fn(Node, Node) -> Node, &'static Shape),
    /// Fields.
    Object(&'static [Field]),
    /// A list.
    Items(&'static Items),
    /// A short form, or the long one.
    Short(Shorten, &'static Shape),
}

/// Makes the long form of a short one; one short form may mean several entries of a list.
pub(crate) type Shorten = fn(&Node) -> std::result::Result<Vec<Node>, String>;

/// A list, and which of its entries mean the same thing when files are merged.
pub(crate) struct Items {
    pub(crate) shape: Shape,
    /// A single one may stand without a list.
    pub(crate) single: bool,
    pub(crate) key: Option<fn(&Node) -> String>,
}

/// A field of an object.
pub(crate) struct Field {
    pub(crate) name: &'static str,
    pub(crate) shape: Shape,
    pub(crate) support: Support,
}

/// Whether a field does anything here.
#[derive(Clone, Copy)]
pub(crate) enum Support {
    /// It does.
    Yes,
    /// It does nothing, and that is worth a warning with this reason.
    Warn(&'static str),
    /// The project cannot be what it says without it.
    No(&'static str),
}

/// Brings a value into its long form, or says what is wrong with it.
pub(crate) fn canonical(
    node: Node,
    shape: Shape,
    field: &str,
    context: &mut Context,
) -> Result<Node> {
    let place = node.place.clone();
    let tag = node.tag;
    // A value that is to be removed can look like anything, and so can a variable.
    if tag == Tag::Reset || is_unresolved(&node, shape, context) {
        return Ok(node);
    }
    let mut out = convert(node, shape, field, &place, context)?;
    out.tag = tag;
    Ok(out)
}

fn is_unresolved(node: &Node, shape: Shape, context: &Context) -> bool {
    context.keep_variables
        && node.as_str().is_some_and(|text| text.contains('$'))
        && !matches!(shape, Shape::WordOrWords | Shape::Test | Shape::Items(_))
}

/// Parses Go's durations, which compose extends by days (`d`) and weeks (`w`).
#[must_use]
pub fn parse_duration(text: &str) -> Option<Duration> {
    let (mut rest, mut days) = (text, Duration::ZERO);
    for (unit, factor) in [('w', 7.0), ('d', 1.0)] {
        if let Some((count, tail)) = rest.split_once(unit) {
            days = days.checked_add(
                Duration::try_from_secs_f64(count.parse::<f64>().ok()? * factor * 86_400.0).ok()?,
            )?;
            rest = if tail.is_empty() { "0" } else { tail };
        }
    }
    days.checked_add(units::parse_duration(rest).ok()?)
}

/// Returns the fields in use that are ignored or unsupported, with their paths.
pub(crate) fn limitations<'a>(
    node: &'a Node,
    shape: Shape,
    path: &str,
) -> Vec<(String, &'a Node, Support)> {
    let mut found = Vec::new();
    match shape {
        Shape::Object(fields) => {
            for known in fields {
                let Some(value) = node.get(known.name).filter(|value| !is_off(value)) else {
                    continue;
                };
                match known.support {
                    Support::Yes => {
                        found.extend(limitations(value, known.shape, &child(path, known.name)))
                    }
                    support => found.push((child(path, known.name), value, support)),
                }
            }
        }
        Shape::Items(items) => {
            for (index, item) in node.items().iter().enumerate() {
                found.extend(limitations(item, items.shape, &format!("{path}[{index}]")));
            }
        }
        Shape::Short(_, long) | Shape::MergedBy(_, long) => return limitations(node, *long, path),
        _ => {}
    }
    found
}

/// Reports whether a value asks for nothing, like `gpus: []` or `sbom: false`.
fn is_off(node: &Node) -> bool {
    match &node.kind {
        Kind::Null | Kind::Bool(false) => true,
        Kind::Text(text) => matches!(text.as_str(), "" | "false"),
        Kind::List(items) => items.is_empty(),
        Kind::Map(entries) => entries.is_empty(),
        _ => false,
    }
}

fn child(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") }
}

fn refuse<T>(place: &Place, field: &str, reason: impl Into<String>) -> Result<T> {
    Err(ComposeError::field(place, field, reason))
}

fn convert(
    node: Node,
    shape: Shape,
    field: &str,
    place: &Place,
    context: &mut Context,
) -> Result<Node> {
    let wrong = |node: &Node, expected: &str| {
        refuse(place, field, format!("invalid value {}: expected {expected}", node.describe()))
    };
    match shape {
        Shape::Any => Ok(node),
        Shape::Text => match scalar(&node) {
            Some(text) => Ok(Node::text(text, place)),
            None => wrong(&node, "a string"),
        },
        Shape::Bool => match &node.kind {
            Kind::Bool(_) => Ok(node),
            Kind::Text(text) => match text.to_ascii_lowercase().as_str() {
                "true" | "yes" | "y" | "on" | "1" => Ok(Node::new(Kind::Bool(true), place)),
                "false" | "no" | "n" | "off" | "0" => Ok(Node::new(Kind::Bool(false), place)),
                _ => wrong(&node, "true or false"),
            },
            _ => wrong(&node, "true or false"),
        },
        Shape::Int => match node.as_int().or_else(|| node.as_str()?.trim().parse().ok()) {
            Some(number) => Ok(Node::new(Kind::Int(number), place)),
            None => wrong(&node, "an integer"),
        },
        Shape::Mode => match (&node.kind, scalar(&node)) {
            (Kind::Int(number), _) => Ok(Node::text(format!("{number:04o}"), place)),
            (_, Some(text)) => Ok(Node::text(text, place)),
            _ => wrong(&node, "octal digits"),
        },
        Shape::Number => match node.as_float().or_else(|| node.as_str()?.trim().parse().ok()) {
            Some(number) if number.is_finite() => Ok(Node::new(Kind::Float(number), place)),
            _ => wrong(&node, "a number"),
        },
        Shape::Duration => match scalar(&node) {
            Some(text) if parse_duration(&text).is_some() => Ok(Node::text(text, place)),
            _ => wrong(&node, "a duration such as 1m30s"),
        },
        Shape::Bytes => match (&node.kind, scalar(&node)) {
            (Kind::Int(number), _) => Ok(Node::new(Kind::Int(*number), place)),
            (_, Some(text)) => match parse_bytes(&text) {
                Ok(bytes) => {
                    let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
                    Ok(Node::new(Kind::Int(bytes), place))
                }
                Err(_) if text == "-1" => Ok(Node::new(Kind::Int(-1), place)),
                Err(_) => wrong(&node, "a size such as 64m or 1gb"),
            },
            _ => wrong(&node, "a size such as 64m or 1gb"),
        },
        Shape::Choice(choices) => match scalar(&node) {
            Some(text) if choices.contains(&text.as_str()) => Ok(Node::text(text, place)),
            _ => wrong(&node, &format!("one of {}", choices.join(", "))),
        },
        Shape::Words | Shape::WordOrWords => {
            let list = words(node, matches!(shape, Shape::WordOrWords), field, place)?;
            Ok(Node::new(Kind::List(unique(list.items().iter().cloned(), whole_value)), place))
        }
        Shape::External if matches!(node.kind, Kind::Map(_)) => Ok(node),
        Shape::External => convert(node, Shape::Bool, field, place, context),
        Shape::MergedBy(_, inner) => convert(node, *inner, field, place, context),
        Shape::Command => match &node.kind {
            Kind::Null => Ok(node),
            Kind::Text(text) => {
                let command = split_command(text).or_else(|reason| refuse(place, field, reason))?;
                if let Some(operator) = command.operator {
                    let message = format!(
                        "{field}: everything from the unquoted {operator} on is ignored: no shell runs the command, so quote it or use sh -c"
                    );
                    context.warn(place, message);
                }
                let words = command.words.into_iter().map(|word| Node::text(word, place)).collect();
                Ok(Node::new(Kind::List(words), place))
            }
            _ => words(node, false, field, place),
        },
        Shape::Test => match &node.kind {
            Kind::Text(text) => {
                let words = vec![Node::text("CMD-SHELL", place), Node::text(text.clone(), place)];
                Ok(Node::new(Kind::List(words), place))
            }
            _ => {
                let list = words(node, false, field, place)?;
                let first = list.items().first().and_then(Node::as_str);
                if !matches!(first, None | Some("NONE" | "CMD" | "CMD-SHELL")) {
                    return wrong(&list.items()[0], "NONE, CMD or CMD-SHELL first");
                }
                Ok(list)
            }
        },
        Shape::Pairs => pairs(node, field, place),
        Shape::Hosts => hosts(node, field, place),
        Shape::Named(inner) => named(node, *inner, field, place, context),
        Shape::NamedOrNames(inner, implied) => {
            let Kind::List(names) = &node.kind else {
                return named(node, *inner, field, place, context);
            };
            let mut entries = Vec::new();
            for name in unique(names.iter().cloned(), whole_value) {
                let Some(text) = scalar(&name) else { return wrong(&name, "a name") };
                let fields = implied
                    .iter()
                    .map(|(key, value)| ((*key).to_owned(), Node::text(*value, &name.place)));
                entries.push((text, Node::new(Kind::Map(fields.collect()), &name.place)));
            }
            named(Node::new(Kind::Map(entries), place), *inner, field, place, context)
        }
        Shape::Object(fields) => object(node, fields, field, place, context),
        Shape::Items(items) => {
            let entries = match node.kind {
                Kind::List(entries) => entries,
                _ if items.single => vec![node],
                _ => return wrong(&node, "a list"),
            };
            let mut out: Vec<Node> = Vec::new();
            for (index, entry) in entries.into_iter().enumerate() {
                let name = format!("{field}[{index}]");
                if is_unresolved(&entry, items.shape, context) {
                    out.push(entry);
                    continue;
                }
                for long in lengthen(entry, items.shape, &name)? {
                    context.charge(&long, &name)?;
                    out.push(canonical(long, inner(items.shape), &name, context)?);
                }
            }
            let out = match items.key {
                Some(key) => unique(out, key),
                None => out,
            };
            Ok(Node::new(Kind::List(out), place))
        }
        Shape::Short(..) => {
            let mut longs = lengthen(node, shape, field)?;
            match longs.pop() {
                Some(long) if longs.is_empty() => {
                    convert(long, inner(shape), field, place, context)
                }
                _ => refuse(place, field, "expected a single value"),
            }
        }
    }
}

/// The shape of the long form.
fn inner(shape: Shape) -> Shape {
    match shape {
        Shape::Short(_, long) => *long,
        other => other,
    }
}

fn lengthen(node: Node, shape: Shape, field: &str) -> Result<Vec<Node>> {
    match shape {
        Shape::Short(shorten, _) if scalar(&node).is_some() => {
            shorten(&node).or_else(|reason| refuse(&node.place, field, reason))
        }
        _ => Ok(vec![node]),
    }
}

/// A scalar as text.
pub(crate) fn scalar(node: &Node) -> Option<String> {
    match &node.kind {
        Kind::Text(text) => Some(text.clone()),
        Kind::Int(number) => Some(number.to_string()),
        Kind::Float(number) => Some(number.to_string()),
        Kind::Bool(value) => Some(value.to_string()),
        _ => None,
    }
}

fn words(node: Node, single: bool, field: &str, place: &Place) -> Result<Node> {
    let items = match node.kind {
        Kind::List(items) => items,
        _ if single && scalar(&node).is_some() => vec![node],
        _ => {
            let expected =
                if single { "a string or a list of strings" } else { "a list of strings" };
            let reason = format!("invalid value {}: expected {expected}", node.describe());
            return refuse(place, field, reason);
        }
    };
    let mut out = Vec::with_capacity(items.len());
    for (index, item) in items.into_iter().enumerate() {
        match scalar(&item) {
            Some(text) => out.push(Node::text(text, &item.place)),
            None => {
                let reason = format!("invalid value {}: expected a string", item.describe());
                return refuse(&item.place, &format!("{field}[{index}]"), reason);
            }
        }
    }
    Ok(Node::new(Kind::List(out), place))
}

fn pairs(node: Node, field: &str, place: &Place) -> Result<Node> {
    let mut out = BTreeMap::new();
    match node.kind {
        Kind::Map(entries) => {
            for (name, value) in entries {
                let place = value.place.clone();
                let kind = match (&value.kind, scalar(&value)) {
                    (Kind::Null, _) => Kind::Null,
                    _ if value.tag == Tag::Reset => Kind::Null,
                    (_, Some(text)) => Kind::Text(text),
                    _ => {
                        let reason =
                            format!("invalid value {}: expected a string", value.describe());
                        return refuse(&place, &format!("{field}.{name}"), reason);
                    }
                };
                out.insert(name, Node { tag: value.tag, ..Node::new(kind, &place) });
            }
        }
        Kind::List(items) => {
            for (index, item) in items.into_iter().enumerate() {
                let Some(text) = scalar(&item) else {
                    let reason = format!("invalid value {}: expected NAME=VALUE", item.describe());
                    return refuse(&item.place, &format!("{field}[{index}]"), reason);
                };
                let (name, value) = match text.split_once('=') {
                    Some((name, value)) => (name.to_owned(), Kind::Text(value.to_owned())),
                    None => (text, Kind::Null),
                };
                if !name.is_empty() {
                    out.insert(name, Node::new(value, &item.place));
                }
            }
        }
        Kind::Null => {}
        _ => {
            let reason = format!(
                "invalid value {}: expected a mapping, or a list of NAME=VALUE",
                node.describe()
            );
            return refuse(place, field, reason);
        }
    }
    Ok(Node::new(Kind::Map(out.into_iter().collect()), place))
}

fn hosts(node: Node, field: &str, place: &Place) -> Result<Node> {
    let mut out = Vec::new();
    let mut add = |name: &str, addresses: &str, place: &Place| {
        for address in addresses.split(',') {
            let address = address.trim_start_matches('[').trim_end_matches(']');
            out.push(Node::text(format!("{name}={address}"), place));
        }
    };
    match &node.kind {
        Kind::Map(entries) => {
            for (name, value) in entries {
                let addresses =
                    words(value.clone(), true, &format!("{field}.{name}"), &value.place)?;
                for address in addresses.items() {
                    add(name, address.as_str().unwrap_or_default(), &value.place);
                }
            }
        }
        Kind::List(items) => {
            for (index, item) in items.iter().enumerate() {
                let text = scalar(item).unwrap_or_default();
                match text.split_once('=').or_else(|| text.split_once(':')) {
                    Some((name, address)) => add(name, address, &item.place),
                    None => {
                        let reason =
                            format!("invalid value {}: expected HOST=ADDRESS", item.describe());
                        return refuse(&item.place, &format!("{field}[{index}]"), reason);
                    }
                }
            }
        }
        _ => {
            let reason =
                format!("invalid value {}: expected a list of HOST=ADDRESS", node.describe());
            return refuse(place, field, reason);
        }
    }
    Ok(Node::new(Kind::List(out), place))
}

/// The entries of a mapping; nothing is one without entries.
fn mapping(node: Node, field: &str, place: &Place) -> Result<Vec<(String, Node)>> {
    match node.kind {
        Kind::Map(entries) => Ok(entries),
        Kind::Null => Ok(Vec::new()),
        _ => {
            let reason = format!("invalid value {}: expected a mapping", node.describe());
            refuse(place, field, reason)
        }
    }
}

fn named(
    node: Node,
    inner: Shape,
    field: &str,
    place: &Place,
    context: &mut Context,
) -> Result<Node> {
    let entries = mapping(node, field, place)?;
    let mut out = Vec::with_capacity(entries.len());
    for (name, value) in entries {
        let below = child(field, &name);
        let valid = !name.is_empty()
            && name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-'));
        if !valid && matches!(field, "services" | "networks" | "volumes" | "secrets" | "configs") {
            let reason = "invalid name: expected letters, digits, and . _ -";
            return refuse(&value.place, &below, reason);
        }
        let value = match value.kind {
            Kind::Null => Node { tag: value.tag, ..Node::new(Kind::Map(Vec::new()), &value.place) },
            _ => value,
        };
        out.push((name, canonical(value, inner, &below, context)?));
    }
    Ok(Node::new(Kind::Map(out), place))
}

fn object(
    node: Node,
    fields: &'static [Field],
    field: &str,
    place: &Place,
    context: &mut Context,
) -> Result<Node> {
    let entries = mapping(node, field, place)?;
    let mut out = Vec::with_capacity(entries.len());
    for (name, value) in entries {
        let below = child(field, &name);
        if name.starts_with("x-") {
            out.push((name, value));
            continue;
        }
        let Some(known) = fields.iter().find(|known| known.name == name) else {
            let names: Vec<&str> = fields.iter().map(|known| known.name).collect();
            return refuse(&value.place, &below, unknown(&name, &names));
        };
        // Null keeps the value of an earlier file, except that it restores the image's command.
        if value.kind == Kind::Null
            && value.tag != Tag::Reset
            && !matches!(known.shape, Shape::Command)
        {
            if value.tag == Tag::Override {
                out.push((name, Node { tag: Tag::Reset, ..value }));
            }
            continue;
        }
        out.push((name, canonical(value, known.shape, &below, context)?));
    }
    Ok(Node::new(Kind::Map(out), place))
}

/// Says that a field is unknown, and which one may have been meant.
fn unknown(name: &str, known: &[&str]) -> String {
    // No key is this long, and the name may have any length.
    let start: String = name.chars().take(64).collect();
    let near = known.iter().map(|known| (strsim::levenshtein(&start, known), known)).min();
    match near {
        Some((distance, near)) if distance <= 2 && distance < name.len() => {
            format!("unknown field: did you mean {near:?}?")
        }
        _ => "unknown field (extension fields start with x-)".to_owned(),
    }
}
