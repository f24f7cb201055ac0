//! Rewrites native syntax in the canonical layout. Works on tokens, so comments are kept.

use std::ops::Range;
use std::sync::Arc;

use crate::parser::{Parser, identifier_length};
use crate::{Body, ExprKind, Result, Source, parse_file};

const LONG_TOKENS: [&str; 9] = ["...", "==", "!=", "<=", ">=", "&&", "||", "=>", "::"];

/// Formats a file. Fails if it has a syntax error.
pub fn format(source: &Arc<Source>) -> Result<String> {
    let mut edits = Vec::new();
    modernize(&parse_file(source)?, false, &mut edits);
    edits.sort_by_key(|(range, _)| std::cmp::Reverse(range.start));
    let mut text = source.text.clone();
    for (range, replacement) in edits {
        text.replace_range(range, &replacement);
    }
    let source = Source::new(source.name.clone(), text);
    Ok(layout(&tokenize(&source)?))
}

/// Collects edits that quote block labels, unwrap `"${x}"` and update legacy variable types.
fn modernize(body: &Body, in_variable: bool, edits: &mut Vec<(Range<usize>, String)>) {
    for attribute in &body.attributes {
        let span = &attribute.expr.span;
        let replacement = match (&*attribute.expr.kind, span.text().trim_matches('"')) {
            (_, "string") if in_variable && &*attribute.name == "type" => "string".into(),
            (_, kind @ ("list" | "map" | "set")) if in_variable && &*attribute.name == "type" => {
                format!("{kind}({})", if span.text() == kind { "any" } else { "string" })
            }
            (ExprKind::Wrapped(inner), _)
                if span.text().starts_with('"') && !span.text().contains('\n') =>
            {
                inner.span.text().to_owned()
            }
            _ => continue,
        };
        edits.push((span.range(), replacement));
    }
    for block in &body.blocks {
        if !block.span.text().contains(['\\', '/', '$', '%']) {
            edits.push((
                block.span.range(),
                block
                    .labels
                    .iter()
                    .fold(block.kind.to_string(), |text, label| format!("{text} \"{label}\"")),
            ));
        }
        modernize(&block.body, &*block.kind == "variable", edits);
    }
}

/// Splits the text into lines of tokens. A string or heredoc is one token.
fn tokenize(source: &Arc<Source>) -> Result<Vec<Vec<&str>>> {
    let mut parser = Parser::new(source);
    let (mut lines, mut line) = (Vec::new(), Vec::new());
    loop {
        let rest = parser.rest().trim_start_matches([' ', '\t', '\r', '\u{feff}']);
        let start = parser.text.len() - rest.len();
        parser.at = start;
        let Some(first) = rest.chars().next() else { break };
        if parser.eat_raw("\n") {
            lines.push(std::mem::take(&mut line));
            continue;
        } else if is_line_comment(rest) {
            parser.at += rest.find('\n').unwrap_or(rest.len());
        } else if let Some(comment) = rest.strip_prefix("/*") {
            parser.at += comment.find("*/").map_or(rest.len(), |end| end + 4);
        } else if first == '"' || rest.starts_with("<<") {
            parser.term()?;
        } else if first.is_ascii_digit() {
            parser.number()?;
        } else if !LONG_TOKENS.iter().any(|token| parser.eat_raw(token)) {
            parser.at += identifier_length(rest).max(first.len_utf8());
        }
        line.push(&source.text[start..parser.at]);
    }
    lines.push(line);
    Ok(lines)
}

fn is_line_comment(token: &str) -> bool {
    token.starts_with('#') || token.starts_with("//")
}

fn bracket_change(token: &str) -> isize {
    match token {
        "(" | "[" | "{" => 1,
        ")" | "]" | "}" => -1,
        _ => 0,
    }
}

fn layout(lines: &[Vec<&str>]) -> String {
    let mut open: Vec<isize> = Vec::new();
    // Each row is three cells: the lead, the assignment and the comment.
    let mut rows: Vec<[String; 3]> = Vec::new();
    for line in lines {
        let (code, comment) = match &line[..] {
            [code @ .., last] if !code.is_empty() && is_line_comment(last) => (code, *last),
            code => (code, ""),
        };
        let net = |tokens: &[&str]| tokens.iter().map(|token| bracket_change(token)).sum::<isize>();
        let mut closed = -net(code);
        while closed > 0
            && let Some(top) = open.pop()
        {
            if top > closed {
                open.push(top - closed);
            }
            closed -= top;
        }
        let indent = if code.is_empty() { String::new() } else { "  ".repeat(open.len()) };
        if net(code) > 0 {
            open.push(net(code));
        }
        let assign = code
            .iter()
            .skip(1)
            .position(|token| *token == "=")
            .map(|index| index + 1)
            .filter(|index| net(&code[*index..]) == 0);
        let (lead, assignment) = code.split_at(assign.unwrap_or(code.len()));
        rows.push([indent + &spaced(lead), spaced(assignment), comment.to_owned()]);
    }
    for cell in [1, 2] {
        for run in rows
            .chunk_by_mut(|a, b| !a[cell].is_empty() && !b[cell].is_empty())
            .filter(|run| !run[0][cell].is_empty())
        {
            let width = run.iter().map(|row| row[0].chars().count()).max().unwrap_or(0);
            for row in run {
                row[0] = format!(
                    "{}{} {}",
                    row[0],
                    " ".repeat(width - row[0].chars().count()),
                    row[cell]
                );
            }
        }
    }
    rows.iter().map(|row| row[0].as_str()).collect::<Vec<_>>().join("\n")
}

fn spaced(tokens: &[&str]) -> String {
    let mut text = String::new();
    for (index, token) in tokens.iter().enumerate() {
        text.push_str(token);
        let before = index.checked_sub(1).map_or("", |index| tokens[index]);
        if tokens.get(index + 1).is_some_and(|after| space_between(before, token, after)) {
            text.push(' ');
        }
    }
    text
}

fn space_between(before: &str, token: &str, after: &str) -> bool {
    let is_name = |token: &str| identifier_length(token) > 0;
    let is_number = token.starts_with(|c: char| c.is_ascii_digit());
    match (token, after) {
        (_, "(") if is_name(token) => false,
        ("::" | ".", _) | (_, "::" | "." | "," | "...") => false,
        (",", _) => true,
        ("in", _) if is_name(before) => true,
        (_, "[") if is_name(token) || is_number || bracket_change(token) < 0 => false,
        ("!", _) => false,
        ("-", _) => {
            is_name(before)
                || bracket_change(before) < 0
                || before.starts_with(|c: char| c.is_ascii_digit() || c == '"')
        }
        ("{", _) | (_, "}") => !(token == "{" && after == "}"),
        _ => bracket_change(token) <= 0 && bracket_change(after) >= 0,
    }
}
