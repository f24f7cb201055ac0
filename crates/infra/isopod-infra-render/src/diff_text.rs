//! Prints the difference between two values.

use std::collections::BTreeMap;

use isopod_infra_language::is_identifier;
use isopod_infra_model::Action;
use isopod_infra_values::{Name, Value, json, quote};

use crate::diff::{Diff, Kind, align};

/// Attributes that identify an object, and so are shown even when they do not change.
const IDENTIFYING: [&str; 3] = ["id", "name", "tags"];

#[derive(Clone, Copy, Default)]
pub(crate) struct Style {
    pub depth: usize,
    /// Unchanged parts are shown too.
    pub complete: bool,
    /// There is no column for the symbols of actions, as in `show` of a state.
    pub no_symbols: bool,
    /// A deleted value is not followed by `-> null`, because its container is.
    pub no_null_suffix: bool,
}

pub(crate) fn symbol(action: Action) -> &'static str {
    match action {
        Action::NoOp => "   ",
        Action::Create => "  +",
        Action::Read => " <=",
        Action::Update => "  ~",
        Action::DeleteThenCreate => "-/+",
        Action::CreateThenDelete => "+/-",
        Action::Delete => "  -",
        Action::Forget => "  .",
        Action::ForgetThenCreate => "./+",
    }
}

impl Style {
    pub(crate) fn margin(self, action: Action) -> String {
        if self.no_symbols {
            "    ".repeat(self.depth)
        } else {
            format!("{}{} ", "    ".repeat(self.depth), symbol(action))
        }
    }

    fn inner(self) -> Self {
        Self { depth: self.depth + 1, no_null_suffix: false, ..self }
    }

    fn hidden(self, count: usize, noun: &str) -> String {
        if count == 0 {
            String::new()
        } else {
            format!(
                "{}# ({count} unchanged {noun}{} hidden)\n",
                self.margin(Action::NoOp),
                if count == 1 { "" } else { "s" }
            )
        }
    }

    fn shows(self, diff: &Diff) -> bool {
        self.complete || diff.action != Action::NoOp
    }
}

impl Diff {
    pub(crate) fn text(&self, style: Style) -> String {
        let forces = if self.forces_replacement { " # forces replacement" } else { "" };
        let null =
            if self.action == Action::Delete && !style.no_null_suffix { " -> null" } else { "" };
        let bare = Style { no_null_suffix: true, ..style };
        let enclose = |open: &str, lines: String, close: &str, null: &str| {
            if lines.is_empty() {
                format!("{open}{close}{null}{forces}")
            } else {
                format!("{open}{forces}\n{lines}{}{close}{null}", style.margin(Action::NoOp))
            }
        };
        match &self.kind {
            Kind::Primitive(before, after)
                if [before, after]
                    .iter()
                    .any(|value| value.as_str().is_some_and(|text| text.contains('\n'))) =>
            {
                enclose("<<-EOT", self.lines(before, after, style.inner()), "EOT", null)
            }
            Kind::Primitive(before, after) => match self.action {
                Action::Update => format!("{} -> {}{forces}", primitive(before), primitive(after)),
                Action::Delete => format!("{}{null}{forces}", primitive(before)),
                _ => format!("{}{forces}", primitive(after)),
            },
            Kind::Json(inner) => {
                let reformatted = self.action == Action::Update && inner.action == Action::NoOp;
                let text = inner.text(Style {
                    no_null_suffix: true,
                    complete: style.complete || reformatted,
                    ..style.inner()
                });
                let note = if reformatted { " # whitespace changes" } else { forces };
                if text.contains('\n') {
                    format!(
                        "jsonencode({note}\n{}{text}\n{}){null}",
                        style.inner().margin(if self.action == Action::Update {
                            inner.action
                        } else {
                            Action::NoOp
                        }),
                        style.margin(Action::NoOp)
                    )
                } else {
                    format!("jsonencode({text}){null}{note}")
                }
            }
            Kind::Unknown(None) => format!("(known after apply){forces}"),
            Kind::Unknown(Some(old)) => {
                format!("{} -> (known after apply){forces}", old.text(bare))
            }
            Kind::Sensitive { .. } => format!("(sensitive value){null}{forces}"),
            Kind::WriteOnly => format!("(write-only attribute){forces}{null}"),
            Kind::TypeChange(old, new) => {
                format!("{} -> {}{forces}", old.text(bare), new.text(bare))
            }
            Kind::Object(entries) => enclose(
                "{",
                attributes(entries, Style { no_null_suffix: true, ..style.inner() }, true),
                "}",
                null,
            ),
            Kind::Map(entries) => enclose(
                "{",
                attributes(
                    entries,
                    Style {
                        no_null_suffix: style.no_null_suffix && self.action != Action::Delete,
                        ..style.inner()
                    },
                    false,
                ),
                "}",
                null,
            ),
            Kind::List(items) => enclose("[", elements(items, style.inner(), true), "]", null),
            Kind::Set(items) => enclose("[", elements(items, style.inner(), false), "]", null),
            Kind::Block(entries, blocks) => enclose(
                "{",
                attributes(entries, style.inner(), true)
                    + &nested_blocks(blocks, !entries.is_empty(), style.inner()),
                "}",
                "",
            ),
        }
    }

    fn lines(&self, before: &Value, after: &Value, style: Style) -> String {
        let [old, new] = [before, after].map(|value| {
            value.as_str().map_or_else(Vec::new, |text| text.trim().split('\n').collect())
        });
        let line = |(before, after): (Option<usize>, Option<usize>)| {
            let action = match (before, after) {
                _ if self.action != Action::Update => Action::NoOp,
                (None, _) => Action::Create,
                (_, None) => Action::Delete,
                _ => Action::NoOp,
            };
            format!(
                "{}{}\n",
                style.margin(action),
                before
                    .map(|index| old[index])
                    .or(after.map(|index| new[index]))
                    .unwrap_or_default()
            )
        };
        align(&old, &new, |a, b| a == b, |_, _| false).into_iter().map(line).collect()
    }

    fn warning(&self, style: Style) -> String {
        let Kind::Sensitive { before, after, same } = self.kind else { return String::new() };
        if before == after || self.action != Action::Update {
            return String::new();
        }
        let margin = style.margin(Action::NoOp);
        let unchanged = if same { " The value is unchanged." } else { "" };
        let margin = &margin[2.min(margin.len())..];
        if after {
            format!(
                "{margin}# Warning: this attribute value will be marked as sensitive and will \
                 not\n{margin}# display in UI output after applying this change.{unchanged}\n"
            )
        } else {
            format!(
                "{margin}# Warning: this attribute value will no longer be marked as \
                 sensitive\n{margin}# after applying this change.{unchanged}\n"
            )
        }
    }
}

/// Pads text with spaces. A width in a format string panics beyond 65,535.
pub(crate) fn padded(text: &str, width: usize) -> String {
    text.to_owned() + &" ".repeat(width.saturating_sub(text.chars().count()))
}

fn primitive(value: &Value) -> String {
    value.as_str().map_or_else(|| json::encode(value), quote)
}

/// Prints the attributes of an object or block, or the elements of a map.
fn attributes(entries: &BTreeMap<Name, Diff>, style: Style, is_object: bool) -> String {
    let key =
        |name: &str| if is_object && is_identifier(name) { name.to_owned() } else { quote(name) };
    let width = entries.keys().map(|name| key(name).chars().count()).max().unwrap_or(0);
    let mut out = String::new();
    let mut hidden = 0;
    for (name, diff) in entries {
        let style = Style {
            complete: style.complete || (is_object && IDENTIFYING.contains(&&**name)),
            ..style
        };
        if style.shows(diff) {
            out += &format!(
                "{}{}{} = {}\n",
                diff.warning(style),
                style.margin(diff.action),
                padded(&key(name), width),
                diff.text(style)
            );
        } else {
            hidden += 1;
        }
    }
    out + &style.hidden(hidden, if is_object { "attribute" } else { "element" })
}

/// Prints elements. An `ordered` list shows one unchanged neighbour on each side of a change.
fn elements(items: &[Diff], style: Style, ordered: bool) -> String {
    let mut out = String::new();
    let mut hidden = 0;
    for (index, item) in items.iter().enumerate() {
        let neighbours = if ordered {
            &items[index.saturating_sub(1)..items.len().min(index + 2)]
        } else {
            &items[index..=index]
        };
        if !neighbours.iter().any(|item| style.shows(item)) {
            hidden += 1;
            continue;
        }
        if ordered {
            out += &style.hidden(std::mem::take(&mut hidden), "element");
        }
        let style = Style {
            no_null_suffix: true,
            complete: style.complete || item.action == Action::NoOp,
            ..style
        };
        out +=
            &format!("{}{}{},\n", item.warning(style), style.margin(item.action), item.text(style));
    }
    out + &style.hidden(hidden, "element")
}

fn nested_blocks(blocks: &[(String, Diff)], after_attributes: bool, style: Style) -> String {
    let mut out = String::new();
    let mut previous = None;
    for (header, diff) in blocks.iter().filter(|(_, diff)| style.shows(diff)) {
        let kind = header.split(' ').next();
        if kind != previous && after_attributes {
            out.push('\n');
        }
        previous = kind;
        let margin = style.inner().margin(Action::NoOp);
        let body = match diff.kind {
            Kind::Sensitive { .. } => format!(
                "{{\n{0}# At least one attribute in this block is (or was) sensitive,\n{0}# so \
                 its contents will not be displayed.\n{1}}}",
                &margin[2..],
                style.margin(Action::NoOp)
            ),
            _ => diff.text(style),
        };
        out += &format!("{}{header} {body}\n", style.margin(diff.action));
    }
    let hidden = blocks.iter().filter(|(_, diff)| !style.shows(diff)).count();
    if hidden > 0 && (after_attributes || !out.is_empty()) {
        out.push('\n');
    }
    out + &style.hidden(hidden, "block")
}
