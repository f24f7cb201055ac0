//! The words and punctuation of a file, with their lines.

use std::collections::VecDeque;

use super::ParseError;

/// The token at the end of a statement. A line break becomes one too.
pub(super) const END: &str = ";";

pub(super) struct Tokens<'a> {
    /// Each token with its line. A string keeps its quotes, so it never equals a keyword.
    pending: VecDeque<(&'a str, usize)>,
    /// The line of the token that was taken last.
    pub(super) line: usize,
}

impl<'a> Tokens<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        let mut pending = VecDeque::new();
        for (line, number) in text.lines().zip(1..) {
            let mut rest = line.trim();
            while !rest.is_empty() && !rest.starts_with('#') && rest != "\\" {
                let (token, after) = rest.split_at(token_length(rest));
                pending.push_back((token, number));
                rest = after.trim_start();
            }
            if rest != "\\" {
                pending.push_back((END, number));
            }
        }
        Self { pending, line: 1 }
    }

    pub(super) fn peek(&self) -> Option<&'a str> {
        self.pending.front().map(|(token, _)| *token)
    }

    pub(super) fn next(&mut self) -> Result<&'a str, ParseError> {
        let (token, line) = self.pending.pop_front().ok_or(ParseError::UnexpectedEnd)?;
        self.line = line;
        Ok(token)
    }

    /// Takes the next token if it is this one.
    pub(super) fn take(&mut self, token: &str) -> bool {
        self.peek() == Some(token) && self.next().is_ok()
    }

    pub(super) fn expect(&mut self, expected: &'static str) -> Result<(), ParseError> {
        match self.next()? {
            token if token == expected => Ok(()),
            token => Err(ParseError::Expected { expected, found: token.into() }),
        }
    }

    /// Takes a word, or a string without its quotes.
    pub(super) fn word(&mut self) -> Result<&'a str, ParseError> {
        let token = self.next()?;
        match token.strip_prefix('"') {
            _ if token.contains('\0') => Err(ParseError::NulByte),
            Some(rest) => rest.strip_suffix('"').ok_or(ParseError::UnclosedQuote),
            None if token.starts_with(is_punctuation) => Err(ParseError::Unexpected(token.into())),
            None => Ok(token),
        }
    }

    pub(super) fn skip_ends(&mut self) {
        while self.take(END) {}
    }

    pub(super) fn is_at_end_of_statement(&self) -> bool {
        matches!(self.peek(), None | Some(END | "}"))
    }

    /// Fails unless the statement is complete.
    pub(super) fn end_statement(&mut self) -> Result<(), ParseError> {
        if self.is_at_end_of_statement() { Ok(()) } else { Err(unsupported(self.next()?)) }
    }

    /// Reads the rest of a list in braces, calling `element` for each entry.
    pub(super) fn list(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Result<(), ParseError>,
    ) -> Result<(), ParseError> {
        loop {
            self.skip_ends();
            if self.take("}") {
                return Ok(());
            }
            element(self)?;
            self.skip_ends();
            if !self.take(",") {
                return self.expect("}");
            }
        }
    }
}

pub(super) fn unsupported(word: &str) -> ParseError {
    ParseError::Unsupported(word.into())
}

fn is_punctuation(letter: char) -> bool {
    "{};,=!\"#".contains(letter)
}

/// Returns the length of the token that a text starts with.
fn token_length(text: &str) -> usize {
    if let Some(rest) = text.strip_prefix('"') {
        return rest.find('"').map_or(text.len(), |end| end + 2);
    }
    if text.starts_with("!=") || text.starts_with("==") {
        return 2;
    }
    let end = text.find(|letter: char| letter.is_whitespace() || is_punctuation(letter));
    let word = &text[..end.unwrap_or(text.len())];
    // One colon after a word separates it from a verdict. Two end an IPv6 address.
    let word = word.strip_suffix(':').filter(|rest| !rest.ends_with(':')).unwrap_or(word);
    word.len().max(1)
}
