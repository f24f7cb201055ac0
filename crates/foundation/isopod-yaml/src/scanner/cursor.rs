//! A cursor over the input that tracks lines and columns.

use crate::error::{Error, Position, Result};

/// Stands for the end of the input. [`Cursor::new`] rejects input that contains it.
pub(super) const END: char = '\0';

#[derive(Clone, Copy)]
pub(super) struct Cursor<'a> {
    pub(super) rest: &'a str,
    pub(super) position: Position,
}

/// YAML 1.1 counts NEL and the Unicode line and paragraph separators as line breaks.
pub(crate) fn is_break(c: char) -> bool {
    matches!(c, '\n' | '\r' | '\u{85}' | '\u{2028}' | '\u{2029}')
}

pub(super) fn is_blank(c: char) -> bool {
    c == ' ' || c == '\t'
}

pub(super) fn ends_line(c: char) -> bool {
    is_break(c) || c == END
}

pub(super) fn is_separator(c: char) -> bool {
    is_blank(c) || ends_line(c)
}

pub(super) fn is_flow_indicator(c: char) -> bool {
    matches!(c, ',' | '[' | ']' | '{' | '}')
}

impl<'a> Cursor<'a> {
    pub(super) fn new(text: &'a str) -> Result<Self> {
        let rest = isopod_base::text::without_bom(text);
        let start = Self { rest, position: Position { line: 1, column: 1 } };
        let forbidden = |c: char| c < ' ' && c != '\t' && !is_break(c);
        let Some(control) = rest.chars().find(|c| forbidden(*c)) else { return Ok(start) };
        let mut cursor = start;
        while cursor.peek() != control {
            if cursor.take_break().is_none() {
                cursor.advance();
            }
        }
        Err(cursor.error(format!("control character U+{:04X} is not allowed", u32::from(control))))
    }

    pub(super) fn peek(&self) -> char {
        self.rest.chars().next().unwrap_or(END)
    }

    pub(super) fn peek_second(&self) -> char {
        self.rest.chars().nth(1).unwrap_or(END)
    }

    /// Returns the column, from 1. Indentation is measured in these; 0 is outside all blocks.
    pub(super) fn column(&self) -> usize {
        self.position.column
    }

    /// Consumes one character that is not a line break.
    pub(super) fn advance(&mut self) -> char {
        let mut chars = self.rest.chars();
        let Some(c) = chars.next() else { return END };
        self.rest = chars.as_str();
        self.position.column += 1;
        c
    }

    /// Consumes matching characters of the current line.
    pub(super) fn take_while(&mut self, matches: impl Fn(char) -> bool) -> &'a str {
        let start = self.rest;
        while !ends_line(self.peek()) && matches(self.peek()) {
            self.advance();
        }
        &start[..start.len() - self.rest.len()]
    }

    /// Consumes a line break and returns its normalized form.
    pub(super) fn take_break(&mut self) -> Option<char> {
        let c = Some(self.peek()).filter(|c| is_break(*c))?;
        let length = if self.rest.starts_with("\r\n") { 2 } else { c.len_utf8() };
        self.rest = &self.rest[length..];
        self.position = Position { line: self.position.line + 1, column: 1 };
        Some(if c < '\u{2028}' { '\n' } else { c })
    }

    /// Reports whether the cursor is at `---` or `...` at the start of a line.
    pub(super) fn at_document_marker(&self) -> bool {
        self.column() == 1
            && (self.rest.starts_with("---") || self.rest.starts_with("..."))
            && self.rest[3..].chars().next().is_none_or(is_separator)
    }

    /// Reports whether the rest of the line is blank or a comment.
    pub(super) fn only_comment_remains(&self) -> bool {
        let next = self.rest.trim_start_matches(is_blank).chars().next();
        next.is_none_or(|c| c == '#' || is_break(c))
    }

    pub(super) fn error(&self, message: impl Into<String>) -> Error {
        Error::new(self.position, message)
    }
}
