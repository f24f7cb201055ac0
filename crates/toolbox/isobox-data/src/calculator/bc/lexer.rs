//! Words of a `bc` program, line by line as they come, so that a person's line is calculated as
//! soon as it is whole.

use std::collections::VecDeque;
use std::ffi::OsString;

use isobox_applet::{Context, Error, Input, Result};

/// Longer operators first.
const SYMBOLS: &[&str] = &[
    "++", "--", "+=", "-=", "*=", "/=", "%=", "^=", "==", "!=", "<=", ">=", "&&", "||", "+", "-",
    "*", "/", "%", "^", "=", "<", ">", "!", "(", ")", "[", "]", "{", "}", ",", ";",
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Token {
    Number(Vec<u8>),
    Name(Vec<u8>),
    Text(Vec<u8>),
    Symbol(&'static str),
    Newline,
    /// The end of the last file.
    End,
}

impl Token {
    pub(super) fn is(&self, symbol: &str) -> bool {
        matches!(self, Self::Symbol(own) if *own == symbol)
    }

    pub(super) fn is_name(&self, name: &str) -> bool {
        matches!(self, Self::Name(own) if own == name.as_bytes())
    }

    /// As it is shown in a message.
    pub(super) fn shown(&self) -> String {
        match self {
            Self::Number(text) | Self::Name(text) | Self::Text(text) => {
                String::from_utf8_lossy(text).into_owned()
            }
            Self::Symbol(symbol) => (*symbol).to_owned(),
            Self::Newline => "end of line".to_owned(),
            Self::End => "end of file".to_owned(),
        }
    }
}

/// The files of a program one after the other, then standard input.
pub(super) struct Lexer<'a> {
    files: VecDeque<OsString>,
    file: Option<(OsString, Input<'a>)>,
    /// Standard input, which `read` uses too.
    pub(super) stdin: Input<'a>,
    line: Vec<u8>,
    at: usize,
    number: usize,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(files: Vec<OsString>, stdin: Input<'a>) -> Self {
        Self { files: files.into(), file: None, stdin, line: Vec::new(), at: 0, number: 0 }
    }

    /// The location of the last word read.
    pub(super) fn place(&self) -> String {
        match &self.file {
            Some((name, _)) => format!("{}: line {}", name.display(), self.number),
            None => format!("line {}", self.number),
        }
    }

    /// Reads a line behind what is left; false at the end of the last file.
    fn more(&mut self, cx: &mut Context<'a>) -> Result<bool> {
        loop {
            if self.file.is_none()
                && let Some(name) = self.files.pop_front()
            {
                self.file = Some((name.clone(), cx.open(&name)?));
                self.number = 0;
            }
            let line = match &mut self.file {
                Some((name, file)) => {
                    file.line(b'\n').map_err(|error| Error::path(name.as_os_str(), error))?
                }
                None => {
                    // What was calculated is to be seen before more is typed.
                    cx.stdout.flush()?;
                    self.stdin.line(b'\n').map_err(Error::read)?
                }
            };
            if let Some(line) = line {
                self.line.drain(..self.at);
                self.at = 0;
                self.line.extend_from_slice(line);
                if !line.ends_with(b"\n") {
                    self.line.push(b'\n');
                }
                self.number += 1;
                return Ok(true);
            }
            if self.file.take().is_none() {
                return Ok(false);
            }
            self.number = 0;
        }
    }

    /// Drops the rest of a line that has something wrong.
    pub(super) fn skip_line(&mut self) {
        self.at = self.line.len();
    }

    /// Passes over `[]`, if that is what comes next.
    pub(super) fn skip_brackets(&mut self) -> bool {
        let mut rest = self.line[self.at..].iter().enumerate().filter(|(_, byte)| **byte != b' ');
        let found = matches!(rest.next(), Some((_, b'[')));
        match rest.next().filter(|_| found) {
            Some((end, b']')) => {
                self.at += end + 1;
                true
            }
            _ => false,
        }
    }

    pub(super) fn next(&mut self, cx: &mut Context<'a>) -> Result<Token> {
        loop {
            let Some(&byte) = self.line.get(self.at) else {
                if self.more(cx)? {
                    continue;
                }
                return Ok(Token::End);
            };
            let rest = &self.line[self.at..];
            match byte {
                b'\n' => {
                    self.at += 1;
                    return Ok(Token::Newline);
                }
                b' ' | b'\t' | b'\r' | 0x0b | 0x0c => self.at += 1,
                b'\\' if rest.starts_with(b"\\\n") => self.at += 2,
                b'#' => self.at = self.line.len() - 1,
                b'"' => return self.text(cx),
                b'/' if rest.starts_with(b"/*") => self.skip_comment(cx)?,
                b'0'..=b'9' | b'A'..=b'Z' | b'.' => return self.digits(cx),
                b'a'..=b'z' => {
                    let is_part = |byte: &u8| {
                        byte.is_ascii_lowercase() || byte.is_ascii_digit() || *byte == b'_'
                    };
                    let length = rest.iter().take_while(|byte| is_part(byte)).count();
                    self.at += length;
                    return Ok(Token::Name(self.line[self.at - length..self.at].to_vec()));
                }
                _ => {
                    let found = SYMBOLS.iter().find(|symbol| rest.starts_with(symbol.as_bytes()));
                    let Some(symbol) = found else {
                        let shown = char::from(byte).escape_default();
                        return Err(Error::message(format!(
                            "{}: bad character '{shown}'",
                            self.place()
                        )));
                    };
                    self.at += symbol.len();
                    return Ok(Token::Symbol(symbol));
                }
            }
        }
    }

    /// A string, which may go over lines.
    fn text(&mut self, cx: &mut Context<'a>) -> Result<Token> {
        let mut from = 1;
        loop {
            let rest = &self.line[self.at..];
            if let Some(end) = memchr::memchr(b'"', &rest[from..]) {
                let text = rest[1..from + end].to_vec();
                self.at += from + end + 1;
                return Ok(Token::Text(text));
            }
            from = rest.len();
            if !self.more(cx)? {
                return Err(Error::message(format!(
                    "{}: string end could not be found",
                    self.place()
                )));
            }
        }
    }

    fn skip_comment(&mut self, cx: &mut Context<'a>) -> Result<()> {
        self.at += 2;
        loop {
            if let Some(end) = memchr::memmem::find(&self.line[self.at..], b"*/") {
                self.at += end + 2;
                return Ok(());
            }
            self.at = self.line.len();
            if !self.more(cx)? {
                return Err(Error::message(format!(
                    "{}: comment end could not be found",
                    self.place()
                )));
            }
        }
    }

    /// A number; a backslash at a line's end joins the digits of two lines.
    fn digits(&mut self, cx: &mut Context<'a>) -> Result<Token> {
        let mut digits = Vec::new();
        let mut point = false;
        loop {
            let rest = &self.line[self.at..];
            match rest.first() {
                Some(&byte @ (b'0'..=b'9' | b'A'..=b'Z')) => digits.push(byte),
                Some(b'.') if !point => {
                    point = true;
                    digits.push(b'.');
                }
                Some(b'\\') if rest == b"\\\n" => {
                    self.at += 2;
                    if !self.more(cx)? {
                        return Ok(Token::Number(digits));
                    }
                    continue;
                }
                _ => return Ok(Token::Number(digits)),
            }
            self.at += 1;
        }
    }
}
