//! Kubernetes' JSONPath: expressions such as `.items[*].metadata.name`, and templates of them.
//!
//! kubectl's output formats and the printer columns of custom resources use it. The dialect is
//! client-go's, which differs from RFC 9535 in its escapes, its templates and its filters.

use serde_json::Value;

/// The deepest nesting of ranges and filters.
const DEPTH_MAX: usize = 16;

/// An expression or template that does not parse.
#[derive(Debug, thiserror::Error)]
#[error("error parsing jsonpath {text}")]
pub struct ParseError {
    text: String,
    source: Syntax,
}

/// The faults, in client-go's words.
#[derive(Debug, thiserror::Error)]
enum Syntax {
    #[error("it is nested too deeply")]
    TooDeep,
    #[error("unterminated array")]
    UnterminatedArray,
    #[error("unterminated filter")]
    UnterminatedFilter,
    #[error("unrecognized filter operator in {0}")]
    Operator(String),
    #[error("invalid array index {0}")]
    Index(String),
    #[error("unclosed action")]
    UnclosedAction,
    #[error("not in range, nothing to end")]
    StrayEnd,
}

#[derive(Debug)]
enum Step {
    Field(String),
    Wildcard,
    /// `..`: a value and all below it.
    Descend,
    Index(isize),
    Slice(Option<isize>, Option<isize>, usize),
    Union(Vec<Step>),
    /// A path, and optionally an operator with the text that the path is compared with.
    Filter(Path, Option<(&'static str, String)>),
}

/// One expression.
#[derive(Debug)]
pub struct Path(Vec<Step>);

impl Path {
    /// Parses an expression, with or without its braces and its first dot.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        let inner = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).unwrap_or(text);
        Self::parse_at(inner, 0).map_err(|source| ParseError { text: text.into(), source })
    }

    fn parse_at(text: &str, depth: usize) -> Result<Self, Syntax> {
        if depth >= DEPTH_MAX {
            return Err(Syntax::TooDeep);
        }

        let mut steps = Vec::new();
        let mut rest = text.trim().trim_start_matches(['$', '@']);
        while !rest.is_empty() {
            if let Some(inner) = rest.strip_prefix('[') {
                let end = find_unquoted(inner, ']').ok_or(Syntax::UnterminatedArray)?;
                steps.push(subscript(inner[..end].trim(), depth)?);
                rest = &inner[end + 1..];
                continue;
            }
            steps.extend(rest.starts_with("..").then_some(Step::Descend));
            rest = rest.trim_start_matches('.');
            let mut ends = rest.match_indices(['.', '[']).map(|(at, _)| at);
            let end = ends.find(|at| !rest[..*at].ends_with('\\')).unwrap_or(rest.len());
            match &rest[..end] {
                "" => {}
                "*" => steps.push(Step::Wildcard),
                name => steps.push(Step::Field(name.replace('\\', ""))),
            }
            rest = &rest[end..];
        }
        Ok(Self(steps))
    }

    /// Returns the values that the path selects. A missing field selects nothing.
    pub fn select<'a>(&self, root: &'a Value) -> Vec<&'a Value> {
        self.0.iter().fold(vec![root], |values, step| {
            values.into_iter().flat_map(|value| step.apply(value)).collect()
        })
    }
}

/// Finds a character outside quotes and nested brackets.
fn find_unquoted(text: &str, wanted: char) -> Option<usize> {
    let mut quote = None;
    let mut depth = 0_usize;
    let mut is_escaped = false;
    for (at, character) in text.char_indices() {
        match (quote, character) {
            _ if std::mem::take(&mut is_escaped) => {}
            (_, '\\') => is_escaped = true,
            (Some(open), _) => quote = Some(open).filter(|_| character != open),
            (None, _) if character == wanted && depth == 0 => return Some(at),
            (None, '"' | '\'') => quote = Some(character),
            (None, '[') => depth += 1,
            (None, ']') => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    None
}

fn unquote(text: &str) -> Option<&str> {
    ['"', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote))
}

fn subscript(text: &str, depth: usize) -> Result<Step, Syntax> {
    if let Some(filter) = text.strip_prefix("?(") {
        let filter = filter.strip_suffix(')').ok_or(Syntax::UnterminatedFilter)?;
        let start =
            ['=', '!', '<', '>'].into_iter().filter_map(|sign| find_unquoted(filter, sign)).min();
        let (path, rest) = filter.split_at(start.unwrap_or(filter.len()));
        let comparison = ["==", "!=", "<=", ">=", "<", ">"].into_iter().find_map(|operator| {
            let literal = rest.strip_prefix(operator)?.trim();
            Some((operator, unquote(literal).unwrap_or(literal).to_owned()))
        });
        if !rest.is_empty() && comparison.is_none() {
            return Err(Syntax::Operator(rest.into()));
        }
        return Ok(Step::Filter(Path::parse_at(path, depth + 1)?, comparison));
    }
    if find_unquoted(text, ',').is_some() {
        if depth >= DEPTH_MAX {
            return Err(Syntax::TooDeep);
        }
        return text
            .split(',')
            .map(|part| subscript(part.trim(), depth + 1))
            .collect::<Result<_, _>>()
            .map(Step::Union);
    }
    if let Some(name) = unquote(text) {
        return Ok(Step::Field(name.replace('\\', "")));
    }
    let number = |part: &str| (!part.is_empty()).then(|| part.parse::<isize>()).transpose();
    let parts = text.split(':').map(number).collect::<Result<Vec<_>, _>>();
    Ok(match parts.as_deref() {
        _ if text == "*" => Step::Wildcard,
        // `[]` is the first item.
        Ok(&[index]) => Step::Index(index.unwrap_or(0)),
        Ok(&[start, end] | &[start, end, None]) => Step::Slice(start, end, 1),
        Ok(&[start, end, Some(stride @ 1..)]) => Step::Slice(start, end, stride.unsigned_abs()),
        _ => return Err(Syntax::Index(text.into())),
    })
}

fn children(value: &Value) -> impl Iterator<Item = &Value> {
    let members = value.as_object().into_iter().flat_map(|members| members.values());
    value.as_array().into_iter().flatten().chain(members)
}

impl Step {
    fn apply<'a>(&self, value: &'a Value) -> Vec<&'a Value> {
        let items = value.as_array().map_or(&[][..], Vec::as_slice);
        let position = |index: isize| match index {
            0.. => Some(index.unsigned_abs()),
            _ => items.len().checked_sub(index.unsigned_abs()),
        };
        match self {
            Self::Field(name) => value.get(name).into_iter().collect(),
            Self::Wildcard => children(value).collect(),
            Self::Descend => [value]
                .into_iter()
                .chain(children(value).flat_map(|child| self.apply(child)))
                .collect(),
            Self::Index(index) => {
                position(*index).and_then(|at| items.get(at)).into_iter().collect()
            }
            Self::Slice(start, end, stride) => {
                let end = end.map_or(items.len(), |end| position(end).unwrap_or(0));
                items
                    .iter()
                    .take(end)
                    .skip(start.and_then(position).unwrap_or(0))
                    .step_by(*stride)
                    .collect()
            }
            Self::Union(steps) => steps.iter().flat_map(|step| step.apply(value)).collect(),
            Self::Filter(path, comparison) => {
                let passes = |found: &&Value| {
                    comparison
                        .as_ref()
                        .is_none_or(|(operator, text)| compare(found, operator, text))
                };
                items.iter().filter(|item| path.select(item).iter().any(passes)).collect()
            }
        }
    }
}

fn compare(value: &Value, operator: &str, literal: &str) -> bool {
    let order = match (value.as_f64(), literal.parse::<f64>()) {
        (Some(left), Ok(right)) => left.total_cmp(&right),
        _ => display(value).as_str().cmp(literal),
    };
    match operator {
        "==" => order.is_eq(),
        "!=" => order.is_ne(),
        "<" => order.is_lt(),
        "<=" => order.is_le(),
        ">" => order.is_gt(),
        _ => order.is_ge(),
    }
}

/// Returns a string as it is, and other values as JSON.
pub fn display(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

#[derive(Debug)]
enum Piece {
    Text(String),
    Values(Path),
    Range(Path, Template),
}

/// Text with expressions in braces, and `{range PATH}...{end}`.
#[derive(Debug)]
pub struct Template(Vec<Piece>);

impl Template {
    /// Parses a template.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        Self::parse_at(&mut &*text, 0).map_err(|source| ParseError { text: text.into(), source })
    }

    fn parse_at(rest: &mut &str, depth: usize) -> Result<Self, Syntax> {
        let mut pieces = Vec::new();
        while let Some((text, after)) = rest.split_once('{') {
            let end = find_unquoted(after, '}').ok_or(Syntax::UnclosedAction)?;
            let action = after[..end].trim();
            *rest = &after[end + 1..];
            pieces.push(Piece::Text(text.to_owned()));
            if action == "end" {
                return if depth > 0 { Ok(Self(pieces)) } else { Err(Syntax::StrayEnd) };
            }
            pieces.push(match (action.strip_prefix("range "), unquote(action)) {
                (Some(path), _) => {
                    Piece::Range(Path::parse_at(path, depth)?, Self::parse_at(rest, depth + 1)?)
                }
                (_, Some(quoted)) => Piece::Text(
                    serde_json::from_str(&format!("\"{quoted}\""))
                        .unwrap_or_else(|_| quoted.to_owned()),
                ),
                _ => Piece::Values(Path::parse_at(action, 0)?),
            });
        }
        pieces.push(Piece::Text(std::mem::take(rest).to_owned()));
        Ok(Self(pieces))
    }

    /// Returns the text, with the selected values separated by spaces.
    pub fn render(&self, value: &Value) -> String {
        let piece = |piece: &Piece| match piece {
            Piece::Text(text) => text.clone(),
            Piece::Values(path) => {
                Vec::from_iter(path.select(value).into_iter().map(display)).join(" ")
            }
            Piece::Range(path, body) => {
                path.select(value).into_iter().map(|item| body.render(item)).collect()
            }
        };
        self.0.iter().map(piece).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn templates_select_and_print() {
        let value = json!({"a.b/c": "dotted", "items": [
            {"name": "x", "size": 9, "tags": {"k": "]"}}, {"name": "y", "size": 10}, {"name": "z", "size": 11}]});
        for (template, expected) in [
            ("{.items[*].name}", "x y z"),
            ("{.items[].name}", "x"),
            ("<{.items[-1].name}{.missing}>", "<z>"),
            ("{.items[1:].size} {.items[::2].name} {.items[0,2].size}", "10 11 x z 9 11"),
            (r"{.a\.b/c} {['a\.b/c']}", "dotted dotted"),
            (
                "{.items[?(@.size>9)].name} {.items[?(@.tags.k==\"]\")].name} {.items[?(@.tags)].size}",
                "y z x 9",
            ),
            ("{..k} {.items[0].tags}", "] {\"k\":\"]\"}"),
            (r#"{range .items[:2]}{.name}{"\t}"}{end}."#, "x\t}y\t}."),
            ("{.items[", "unclosed action"),
            ("{.items[a]}", "invalid array index a"),
            ("{.items[::0]}", "invalid array index ::0"),
            ("{end}", "not in range, nothing to end"),
            (&"{range .a}".repeat(99), "it is nested too deeply"),
        ] {
            let found = Template::parse(template).map(|parsed| parsed.render(&value));
            assert_eq!(
                found.unwrap_or_else(|error| error.source.to_string()),
                expected,
                "{template}"
            );
        }
    }
}
