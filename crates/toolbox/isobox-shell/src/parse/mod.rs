//! The parser, for POSIX's grammar and ash's additions.
//!
//! It reads from memory and does no I/O. If the text ends within a command and more may come, it
//! returns [`Stop::Incomplete`], and is called again with more text. It knows variables only by
//! name, and expands nothing but aliases.

mod commands;
mod condition;
mod here;
mod words;

pub(crate) use commands::is_assignment;

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use crate::ast::{Node, Word};
use crate::names::{Map, Names};

/// Aliases by name.
pub(crate) type Aliases = Map<Vec<u8>, Vec<u8>>;

/// The reason that no command was parsed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// The text ends within a command, and more may come.
    Incomplete,
    /// It is not in the language.
    Syntax(Box<SyntaxError>),
}

/// A syntax error in a script.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("syntax error: {}", String::from_utf8_lossy(message))]
pub struct SyntaxError {
    /// The line of the script.
    pub line: u32,
    /// The token that was found, and the expected one.
    pub message: Vec<u8>,
}

pub(crate) type Result<T> = std::result::Result<T, Stop>;

/// The deepest nesting of a script. It bounds the recursion of destructors, which cannot fail.
const MAX_DEPTH: u32 = 1000;

/// Parses one complete command (a line, or more if it goes on) at a time.
#[derive(Debug)]
pub(crate) struct Parser<'a> {
    text: &'a mut Vec<u8>,
    /// The next byte's place in `text`.
    pub position: usize,
    /// More text may come after the end.
    more: bool,
    /// The number of the current line, from 1.
    pub line: u32,
    pub(crate) names: &'a mut Names,
    aliases: &'a Aliases,
    /// Aliases whose text is being read, with the place at which it ends.
    active: Vec<(Vec<u8>, usize)>,
    /// The place before which the next word may be an alias although it is an argument.
    alias_next: Option<usize>,
    pending: Vec<Pending>,
    depth: u32,
    /// The positions of `((` that turned out not to be arithmetic. Trying them again would take
    /// exponential time when they nest.
    not_arithmetic: BTreeSet<usize>,
    /// Within `[[ ]]`, whose words are read in another way.
    in_condition: bool,
}

/// A here-document whose body was not read yet.
#[derive(Debug)]
struct Pending {
    delimiter: Vec<u8>,
    quoted: bool,
    strip_tabs: bool,
    body: Rc<OnceCell<Word>>,
}

/// A token.
#[derive(Debug)]
pub(crate) enum Token {
    Word(Word),
    /// An operator.
    Op(&'static str),
    /// Digits right before `<` or `>`.
    Number(i32),
    Newline,
    End,
}

impl<'a> Parser<'a> {
    /// A parser of `text` from `position` on.
    pub(crate) fn new(
        text: &'a mut Vec<u8>,
        position: usize,
        names: &'a mut Names,
        aliases: &'a Aliases,
    ) -> Self {
        Self {
            text,
            position,
            more: false,
            line: 1,
            names,
            aliases,
            active: Vec::new(),
            alias_next: None,
            pending: Vec::new(),
            depth: 0,
            not_arithmetic: BTreeSet::new(),
            in_condition: false,
        }
    }

    /// Whether text may follow that is not there yet.
    #[must_use]
    pub(crate) fn more(mut self, more: bool) -> Self {
        self.more = more;
        self
    }

    /// The number of the first line.
    #[must_use]
    pub(crate) fn at_line(mut self, line: u32) -> Self {
        self.line = line;
        self
    }

    /// Parses the next complete command. Returns `None` at the end of the text.
    pub(crate) fn command(&mut self) -> Result<Option<Node>> {
        self.alias_next = None;
        loop {
            let before = self.position;
            let line = self.line;
            match self.shallow_token()? {
                Token::End => return Ok(None),
                Token::Newline if self.pending.is_empty() => return Ok(Some(Node::Empty)),
                Token::Newline => self.read_here_documents()?,
                _ => {
                    (self.position, self.line) = (before, line);
                    let node = self.complete_line()?;
                    return Ok(Some(node));
                }
            }
        }
    }

    pub(crate) fn error<T>(&self, message: impl Into<Vec<u8>>) -> Result<T> {
        Err(Stop::Syntax(Box::new(SyntaxError { line: self.line, message: message.into() })))
    }

    /// Fails at the end of the text: as incomplete if more may come, and otherwise with `message`.
    pub(crate) fn unterminated<T>(&self, message: &str) -> Result<T> {
        if self.more { Err(Stop::Incomplete) } else { self.error(message) }
    }

    pub(crate) fn unexpected<T>(&self, token: &Token, expected: Option<&str>) -> Result<T> {
        if matches!(token, Token::End) && self.more {
            return Err(Stop::Incomplete);
        }

        let mut message = b"unexpected ".to_vec();
        match token {
            Token::End => message.extend_from_slice(b"end of file"),
            Token::Newline => message.extend_from_slice(b"newline"),
            Token::Op(op) => message.extend_from_slice(format!("\"{op}\"").as_bytes()),
            Token::Number(_) => message.extend_from_slice(b"redirection"),
            Token::Word(word) => match literal(word).filter(|text| is_reserved(text)) {
                Some(text) => {
                    message.push(b'"');
                    message.extend_from_slice(text);
                    message.push(b'"');
                }
                None => message.extend_from_slice(b"word"),
            },
        }

        if let Some(expected) = expected {
            message.extend_from_slice(format!(" (expecting \"{expected}\")").as_bytes());
        }
        self.error(message)
    }

    /// Runs `parse` one nesting level deeper, within the limits of depth and stack.
    pub(crate) fn deeper<T>(&mut self, parse: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth >= MAX_DEPTH || isobox_applet::stack::is_low() {
            return self.error("nesting too deep");
        }

        self.depth += 1;
        let outcome = parse(self);
        self.depth -= 1;
        outcome
    }

    /// Returns the next byte, without skipping line continuations.
    #[inline]
    pub(crate) fn raw(&self) -> Option<u8> {
        self.text.get(self.position).copied()
    }

    /// Skips line continuations, and returns the next byte.
    #[inline]
    pub(crate) fn peek(&mut self) -> Result<Option<u8>> {
        loop {
            match self.raw() {
                Some(b'\\') => match self.text.get(self.position + 1) {
                    Some(b'\n') => {
                        self.position += 2;
                        self.line += 1;
                        if self.raw().is_none() && self.more {
                            return Err(Stop::Incomplete);
                        }
                    }
                    None if self.more => return Err(Stop::Incomplete),
                    _ => return Ok(Some(b'\\')),
                },
                byte => return Ok(byte),
            }
        }
    }

    /// The byte after the next one, line continuations between them left out.
    pub(crate) fn peek_second(&mut self) -> Result<Option<u8>> {
        self.peek()?;
        let position = self.position;
        let line = self.line;
        self.position += 1;
        let second = self.peek();
        (self.position, self.line) = (position, line);
        second
    }

    /// Takes the next byte if it is this one.
    pub(crate) fn take(&mut self, byte: u8) -> Result<bool> {
        let found = self.peek()? == Some(byte);
        if found {
            self.position += 1;
        }
        Ok(found)
    }

    fn skip_blanks(&mut self) -> Result<()> {
        loop {
            match self.peek()? {
                Some(b' ' | b'\t') => self.position += 1,
                Some(b'#') => {
                    let rest = &self.text[self.position..];
                    match memchr::memchr(b'\n', rest) {
                        Some(length) => self.position += length,
                        None if self.more => return Err(Stop::Incomplete),
                        None => self.position = self.text.len(),
                    }
                }
                _ => return Ok(()),
            }
        }
    }

    /// Returns the next token for a caller that only looks for operators and literal words, and
    /// otherwise goes back. A word with quotes or substitutions is returned empty and unparsed:
    /// parsing it for every lookahead would take exponential time in nested substitutions.
    fn shallow_token(&mut self) -> Result<Token> {
        self.skip_blanks()?;

        let rest = &self.text[self.position..];
        let first_special = rest.iter().position(|byte| b" \t\n;&|<>()$`'\"".contains(byte));
        match first_special.map(|at| &rest[at..]) {
            Some([b'$' | b'`' | b'\'' | b'"', ..]) => Ok(Token::Word(Word::default())),
            Some([b'<' | b'>', b'(', ..]) if !self.in_condition => Ok(Token::Word(Word::default())),
            _ => self.token(),
        }
    }

    /// The next token.
    pub(crate) fn token(&mut self) -> Result<Token> {
        self.skip_blanks()?;
        while self.active.last().is_some_and(|(_, end)| self.position >= *end) {
            self.active.pop();
        }

        let Some(byte) = self.peek()? else { return Ok(Token::End) };
        let op = match byte {
            b'\n' => {
                self.position += 1;
                self.line += 1;
                return Ok(Token::Newline);
            }
            b'&' => self.operator(&["&&", "&>>", "&>", "&"])?,
            b'|' => self.operator(&["||", "|"])?,
            b';' => self.operator(&[";;", ";&", ";"])?,
            b'(' => self.operator(&["("])?,
            b')' => self.operator(&[")"])?,
            b'<' | b'>' if !self.in_condition && self.peek_second()? == Some(b'(') => {
                return self.word_token();
            }
            b'<' => self.operator(&["<<<", "<<-", "<<", "<&", "<>", "<"])?,
            b'>' => self.operator(&[">>", ">&", ">|", ">"])?,
            b'0'..=b'9' => {
                if let Some(number) = self.io_number() {
                    return Ok(Token::Number(number));
                }
                return self.word_token();
            }
            _ => return self.word_token(),
        };
        Ok(Token::Op(op))
    }

    /// Consumes the first of `choices` that matches. Longer operators must come first.
    fn operator(&mut self, choices: &[&'static str]) -> Result<&'static str> {
        for op in choices {
            let position = self.position;
            let line = self.line;
            let mut matches = true;
            for &byte in op.as_bytes() {
                if self.peek()? != Some(byte) {
                    matches = false;
                    break;
                }
                self.position += 1;
            }
            if matches {
                return Ok(op);
            }
            (self.position, self.line) = (position, line);
        }
        unreachable!("the last choice is the byte itself")
    }

    /// Consumes the descriptor number of a redirection, such as the `2` of `2>file`.
    fn io_number(&mut self) -> Option<i32> {
        let rest = &self.text[self.position..];
        let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        if !matches!(rest.get(digits), Some(b'<' | b'>')) || digits > 4 {
            return None;
        }
        let number = std::str::from_utf8(&rest[..digits]).ok()?.parse().ok()?;
        self.position += digits;
        Some(number)
    }

    fn word_token(&mut self) -> Result<Token> {
        let parts = self.word_parts(words::Mode::Plain)?;
        Ok(Token::Word(Word::new(parts)))
    }

    /// Replaces the word that was just read, from `start` on, by its alias's text, if it has one.
    pub(crate) fn expand_alias(&mut self, word: &Word, start: usize) -> bool {
        let Some(text) = literal(word) else { return false };
        let Some(value) = self.aliases.get(text) else { return false };
        // An alias is not expanded again within its own text.
        if self.active.iter().any(|(name, _)| name == text) {
            return false;
        }

        let end = self.position;
        let name = text.to_vec();
        self.not_arithmetic.clear();
        self.text.splice(start..end, value.iter().copied());

        let grown = value.len() as isize - (end - start) as isize;
        for (_, place) in &mut self.active {
            *place = place.saturating_add_signed(grown);
        }

        let stop = start + value.len();
        // After an alias that ends in a blank, the next word may be an alias too.
        self.alias_next =
            value.last().is_some_and(|byte| matches!(byte, b' ' | b'\t')).then_some(stop);
        self.active.push((name, stop));
        self.position = start;
        true
    }
}

/// The text of a word that is written without any quoting.
pub(crate) fn literal(word: &Word) -> Option<&[u8]> {
    match &word.parts[..] {
        [crate::ast::Part::Text(text)] => Some(text),
        _ => None,
    }
}

const RESERVED: &[&str] = &[
    "!", "[[", "case", "do", "done", "elif", "else", "esac", "fi", "for", "function", "if", "in",
    "then", "until", "while", "{", "}",
];

/// Whether a word is a reserved one where a command may begin.
#[must_use]
pub(crate) fn is_reserved(text: &[u8]) -> bool {
    RESERVED.iter().any(|word| word.as_bytes() == text)
}

#[cfg(test)]
mod tests;
