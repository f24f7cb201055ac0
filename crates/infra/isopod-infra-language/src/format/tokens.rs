//! Splits valid native syntax into lines of tokens, as HCL's scanner does.
//!
//! The sequences inside strings and heredocs are split too, because they are laid out like any other
//! expression. A line break in a heredoc's text does not end a line.

use std::sync::Arc;

use crate::parser::{Parser, identifier_length};
use crate::{Result, Source};

const LONG_TOKENS: [&str; 9] = ["...", "==", "!=", "<=", ">=", "&&", "||", "=>", "::"];

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Name,
    Number,
    /// An operator, a bracket or other punctuation.
    Symbol,
    LineComment,
    BlockComment,
    OpenQuote,
    OpenHeredoc,
    /// Literal text in a string or heredoc.
    Text,
    CloseQuote,
    CloseHeredoc,
    /// `${` or `%{`, with any `~`.
    OpenSequence,
    CloseSequence,
}

#[derive(Clone, Copy)]
pub(super) struct Token<'a> {
    pub kind: Kind,
    pub text: &'a str,
}

pub(super) struct Line<'a> {
    pub tokens: Vec<Token<'a>>,
    /// The line break as it was written; empty in the last line.
    pub ending: &'a str,
}

/// A construct that the scanner is inside of.
#[derive(Clone, Copy)]
enum Context<'a> {
    Braces,
    Sequence,
    Quote,
    Heredoc(&'a str),
}

impl Token<'_> {
    pub(super) fn is(&self, symbol: &str) -> bool {
        self.kind == Kind::Symbol && self.text == symbol
    }

    /// Returns 1 if the token opens a bracket, -1 if it closes one, and else 0.
    pub(super) fn bracket_change(&self) -> isize {
        match (self.kind, self.text) {
            (Kind::OpenSequence, _) | (Kind::Symbol, "(" | "[" | "{") => 1,
            (Kind::CloseSequence, _) | (Kind::Symbol, ")" | "]" | "}") => -1,
            _ => 0,
        }
    }
}

pub(super) fn tokenize(source: &Arc<Source>) -> Result<Vec<Line<'_>>> {
    let text = source.text.as_str();
    let mut parser = Parser::new(source);
    let mut contexts = Vec::new();
    let mut lines = Vec::new();
    let mut tokens = Vec::new();

    let mut at = 0;
    while at < text.len() {
        let rest = &text[at..];
        let (kind, length) = match contexts.last().copied() {
            Some(Context::Quote) => template_token(rest, true),
            Some(Context::Heredoc(marker)) => match rest.lines().next() {
                Some(line) if text[..at].ends_with('\n') && line.trim() == marker => {
                    (Kind::CloseHeredoc, line.len())
                }
                _ => template_token(rest, false),
            },
            context => {
                if let Some(ending) = ["\n", "\r\n"].into_iter().find(|end| rest.starts_with(end)) {
                    lines.push(Line { tokens: std::mem::take(&mut tokens), ending });
                    at += ending.len();
                    continue;
                }
                if let Some(after) = rest.strip_prefix([' ', '\t', '\r']) {
                    at = text.len() - after.len();
                    continue;
                }
                if rest.starts_with(|c: char| c.is_ascii_digit()) {
                    parser.at = at;
                    parser.number()?;
                    (Kind::Number, parser.at - at)
                } else {
                    code_token(rest, matches!(context, Some(Context::Sequence)))
                }
            }
        };

        let token = Token { kind, text: &rest[..length] };
        match kind {
            Kind::OpenQuote => contexts.push(Context::Quote),
            Kind::OpenHeredoc => {
                contexts
                    .push(Context::Heredoc(token.text.trim_start_matches(['<', '-']).trim_end()));
            }
            Kind::OpenSequence => contexts.push(Context::Sequence),
            Kind::Symbol if token.is("{") => contexts.push(Context::Braces),
            Kind::Symbol if token.is("}") => drop(contexts.pop()),
            Kind::CloseQuote | Kind::CloseHeredoc | Kind::CloseSequence => drop(contexts.pop()),
            _ => {}
        }
        tokens.push(token);
        at += length;
    }

    lines.push(Line { tokens, ending: "" });
    Ok(lines)
}

/// Returns the kind and length of the token that starts `rest`, outside of literal text.
fn code_token(rest: &str, in_sequence: bool) -> (Kind, usize) {
    let line = || rest.lines().next().unwrap_or(rest);
    let prefix = |options: &[&str]| {
        options.iter().find(|text| rest.starts_with(**text)).map(|text| text.len())
    };

    if prefix(&["#", "//"]).is_some() {
        (Kind::LineComment, line().len())
    } else if let Some(comment) = rest.strip_prefix("/*") {
        (Kind::BlockComment, comment.find("*/").map_or(rest.len(), |end| end + 4))
    } else if rest.starts_with('"') {
        (Kind::OpenQuote, 1)
    } else if rest.starts_with("<<") {
        (Kind::OpenHeredoc, rest.find('\n').map_or(rest.len(), |end| end + 1))
    } else if let Some(length) = prefix(&["}", "~}"]).filter(|_| in_sequence) {
        (Kind::CloseSequence, length)
    } else if let length @ 1.. = identifier_length(rest) {
        (Kind::Name, length)
    } else {
        (Kind::Symbol, prefix(&LONG_TOKENS).unwrap_or_else(|| first_length(rest)))
    }
}

/// Returns the kind and length of the token that starts `rest`, inside a string or a heredoc.
fn template_token(rest: &str, quoted: bool) -> (Kind, usize) {
    let opens_sequence = |text: &str| text.starts_with("${") || text.starts_with("%{");
    if opens_sequence(rest) {
        return (Kind::OpenSequence, if rest[2..].starts_with('~') { 3 } else { 2 });
    }
    if quoted && rest.starts_with('"') {
        return (Kind::CloseQuote, 1);
    }

    let mut length = 0;
    while length < rest.len() {
        let tail = &rest[length..];
        if opens_sequence(tail) || (quoted && tail.starts_with('"')) {
            break;
        }
        length += if tail.starts_with("$${") || tail.starts_with("%%{") {
            3
        } else if let Some(escaped) = tail.strip_prefix('\\').filter(|_| quoted) {
            1 + first_length(escaped)
        } else {
            first_length(tail)
        };
        if tail.starts_with('\n') {
            break;
        }
    }
    (Kind::Text, length)
}

fn first_length(text: &str) -> usize {
    text.chars().next().map_or(0, char::len_utf8)
}
