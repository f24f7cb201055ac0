//! HCL 1 and its JSON form, the syntax of CLI configuration files.
//!
//! It has no expressions: `${HOME}` is plain text, keys may be quoted, and `a "b" { … }` means the
//! same as `a = { b = { … } }`.

use crate::InstallError;

const MAX_DEPTH: usize = 64;

pub(crate) enum Node {
    /// A string, number or Boolean.
    Scalar(String),
    List(Vec<Node>),
    /// Entries in their order. A key may repeat.
    Object(Vec<(String, Node)>),
}

impl Node {
    /// Returns the entries of an object, or of the objects in a list, as JSON writes repeated blocks.
    pub(crate) fn entries(&self) -> Vec<(&str, &Self)> {
        match self {
            Self::Scalar(_) => Vec::new(),
            Self::List(items) => items.iter().flat_map(Self::entries).collect(),
            Self::Object(entries) => {
                entries.iter().map(|(key, node)| (key.as_str(), node)).collect()
            }
        }
    }

    /// Returns the blocks that one entry stands for.
    pub(crate) fn blocks(&self) -> &[Self] {
        match self {
            Self::List(items) => items,
            _ => std::slice::from_ref(self),
        }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Self> {
        self.entries().into_iter().rfind(|(name, _)| *name == key).map(|(_, node)| node)
    }

    pub(crate) fn as_text(&self) -> Option<&str> {
        match self {
            Self::Scalar(text) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn text(&self, key: &str) -> Option<&str> {
        self.get(key)?.as_text()
    }

    pub(crate) fn texts(&self, key: &str) -> Vec<String> {
        let items = self.get(key).map(Self::blocks).unwrap_or_default();
        items.iter().filter_map(Self::as_text).map(Into::into).collect()
    }
}

pub(crate) fn parse(text: &str) -> Result<Node, InstallError> {
    let mut parser = Parser { rest: text };
    parser.file().map_err(|Expected(expected)| {
        let line = text[..text.len() - parser.rest.len()].matches('\n').count() + 1;
        InstallError::Syntax { line, expected }
    })
}

/// The text that should have come where the parser stopped.
struct Expected(&'static str);

struct Parser<'a> {
    rest: &'a str,
}

impl Parser<'_> {
    fn file(&mut self) -> Result<Node, Expected> {
        let is_json = self.peek() == Some('{');
        let node = if is_json { self.value(0)? } else { self.object(0)? };
        if self.peek().is_some() { Err(Expected("the end of the file")) } else { Ok(node) }
    }

    /// Skips white space and comments, and returns the next character.
    fn peek(&mut self) -> Option<char> {
        loop {
            self.rest = self.rest.trim_start();
            let after = if self.rest.starts_with('#') || self.rest.starts_with("//") {
                Some(self.rest.split_once('\n').unwrap_or_default().1)
            } else {
                self.rest.strip_prefix("/*").and_then(|rest| Some(rest.split_once("*/")?.1))
            };
            match after {
                Some(rest) => self.rest = rest,
                None => return self.rest.chars().next(),
            }
        }
    }

    fn eat(&mut self, wanted: char) -> bool {
        let found = self.peek() == Some(wanted);
        if found {
            self.rest = &self.rest[wanted.len_utf8()..];
        }
        found
    }

    fn object(&mut self, depth: usize) -> Result<Node, Expected> {
        let mut entries = Vec::new();
        while self.peek().is_some_and(|next| next != '}') {
            entries.push(self.entry(depth)?);
            self.eat(',');
        }
        Ok(Node::Object(entries))
    }

    fn entry(&mut self, depth: usize) -> Result<(String, Node), Expected> {
        let key = self.scalar()?;
        let has_value = self.eat('=') || self.eat(':') || self.peek() == Some('{');
        let node = match has_value {
            true => self.value(depth + 1)?,
            false if depth < MAX_DEPTH => Node::Object(vec![self.entry(depth + 1)?]),
            false => return Err(Expected("= or {")),
        };
        Ok((key, node))
    }

    fn value(&mut self, depth: usize) -> Result<Node, Expected> {
        if depth > MAX_DEPTH {
            return Err(Expected("less nesting"));
        }
        if self.eat('{') {
            let object = self.object(depth)?;
            return if self.eat('}') { Ok(object) } else { Err(Expected("}")) };
        }
        if !self.eat('[') {
            return self.scalar().map(Node::Scalar);
        }

        let mut items = Vec::new();
        while !self.eat(']') {
            items.push(self.value(depth + 1)?);
            if !self.eat(',') && self.peek() != Some(']') {
                return Err(Expected("a comma or ]"));
            }
        }
        Ok(Node::List(items))
    }

    fn scalar(&mut self) -> Result<String, Expected> {
        if self.peek() == Some('"') {
            let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
            let text = strings.next().and_then(Result::ok).ok_or(Expected("a complete string"))?;
            self.rest = &self.rest[strings.byte_offset()..];
            return Ok(text);
        }
        if let Some((marker, body)) =
            self.rest.strip_prefix("<<").and_then(|rest| rest.split_once('\n'))
        {
            let marker = marker.trim_start_matches('-').trim();
            let lines = body.split_inclusive('\n').take_while(|line| line.trim() != marker);
            let (text, rest) = body.split_at(lines.map(str::len).sum());
            self.rest =
                rest.trim_start().strip_prefix(marker).ok_or(Expected("the end of the heredoc"))?;
            return Ok(text.into());
        }

        let end = self.rest.find(|c: char| !c.is_alphanumeric() && !"_-.".contains(c));
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        if word.is_empty() { Err(Expected("a name or a value")) } else { Ok(word.into()) }
    }
}
