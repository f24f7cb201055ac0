//! Builds document trees from tokens, and expands aliases within the limits.

use std::collections::HashMap;

use crate::error::{Error, Position, Result};
use crate::mapping;
use crate::node::{Node, Value};
use crate::options::Options;
use crate::scalar::{resolve, resolve_tagged};
use crate::scanner::{Scanner, Token};

const STANDARD_TAG_PREFIX: &str = "tag:yaml.org,2002:";

/// Parses all documents of a stream. An empty document between two `---` is null.
pub fn parse_with(text: &str, options: &Options) -> Result<Vec<Node>> {
    let mut parser = Parser {
        scanner: Scanner::new(text)?,
        options,
        anchors: HashMap::new(),
        tag_handles: HashMap::new(),
        copied_bytes: 0,
        depth: 0,
    };
    let mut documents = Vec::new();
    while let Some(document) = parser.document().map_err(|it| note_no_break_space(text, it))? {
        documents.push(document);
    }
    Ok(documents)
}

/// Names a no-break space that stands where YAML needs a space, as in text from a web page. It
/// looks like one, and the error that it causes may be lines later.
fn note_no_break_space(text: &str, error: Error) -> Error {
    let Some(position) = error.position() else { return error };
    let is_suspect = |line: &str| {
        let content = line.trim_start_matches([' ', '-']);
        content.starts_with('\u{a0}') || content.contains(":\u{a0}")
    };
    let Some(index) = text.lines().take(position.line).position(is_suspect) else { return error };
    let note = format!("line {} has a no-break space: replace it with a plain one", index + 1);
    Error::new(position, format!("{}; {note}", error.message()))
}

struct Parser<'a> {
    scanner: Scanner<'a>,
    options: &'a Options,
    /// Like go-yaml v3, keeps anchors for the following documents.
    anchors: HashMap<String, Node>,
    tag_handles: HashMap<String, String>,
    copied_bytes: usize,
    depth: usize,
}

impl Parser<'_> {
    fn peek(&mut self) -> Result<&Token> {
        Ok(&self.scanner.peek()?.0)
    }

    fn position(&mut self) -> Result<Position> {
        Ok(self.scanner.peek()?.1)
    }

    /// Consumes the next token if it is the given one, and returns its position.
    fn accept(&mut self, token: &Token) -> Result<Option<Position>> {
        if self.peek()? == token { Ok(Some(self.scanner.take()?.1)) } else { Ok(None) }
    }

    fn expect(&mut self, token: &Token, message: impl FnOnce() -> String) -> Result<()> {
        match self.accept(token)? {
            Some(_) => Ok(()),
            None => Err(Error::new(self.position()?, message())),
        }
    }

    fn document(&mut self) -> Result<Option<Node>> {
        while self.accept(&Token::DocumentEnd)?.is_some() {}
        self.tag_handles.clear();
        while let Token::Directive(line) = self.peek()? {
            let words: Vec<String> = line.split_whitespace().take(3).map(str::to_owned).collect();
            let (_, position) = self.scanner.take()?;
            match &words[..] {
                [name, ..] if name == "%YAML" => {}
                [name, handle, prefix] if name == "%TAG" => {
                    self.tag_handles.insert(handle.clone(), prefix.clone());
                }
                _ => return Err(Error::new(position, "expected a %YAML or %TAG directive")),
            }
        }
        if *self.peek()? == Token::StreamEnd {
            return Ok(None);
        }
        let start = self.position()?;
        self.accept(&Token::DocumentStart)?;
        let node = self.node(start, false)?;
        match self.peek()? {
            Token::StreamEnd | Token::DocumentStart | Token::DocumentEnd | Token::Directive(_) => {
                Ok(Some(node))
            }
            _ => Err(Error::new(
                self.position()?,
                "unexpected content after the end of the document",
            )),
        }
    }

    /// Parses a node. If there is none, returns null at the position `empty`.
    ///
    /// A sequence that is the value of a block mapping may be `indentless`: as deep as its key.
    fn node(&mut self, empty: Position, indentless: bool) -> Result<Node> {
        let start = self.position()?;
        let (anchor, tag) = self.properties()?;
        let has_properties = anchor.is_some() || tag.is_some();
        let mut node = match self.peek()? {
            Token::Alias(_) if has_properties => {
                return Err(Error::new(start, "an alias cannot have an anchor or a tag"));
            }
            Token::Alias(_) | Token::Scalar { .. } => self.leaf(tag.as_deref())?,
            Token::BlockEntry if indentless => self.collection()?,
            Token::BlockSequenceStart
            | Token::BlockMappingStart
            | Token::FlowSequenceStart
            | Token::FlowMappingStart => self.collection()?,
            _ if has_properties => self.scalar(String::new(), true, tag.as_deref(), start)?,
            _ => return self.scalar(String::new(), true, None, empty),
        };
        node.position = start;
        node.tag = tag.map(String::into_boxed_str).or(node.tag);
        if let Some(anchor) = anchor {
            self.charge(measure(&node), start)?;
            self.anchors.insert(anchor, node.clone());
        }
        Ok(node)
    }

    /// Parses the anchor and the tag of a node, in either order.
    fn properties(&mut self) -> Result<(Option<String>, Option<String>)> {
        let mut anchor = None;
        let mut tag = None;
        while matches!(self.peek()?, Token::Anchor(_) | Token::Tag(_)) {
            match self.scanner.take()? {
                (Token::Anchor(name), _) if anchor.is_none() => {
                    // An alias inside the node refers to the node, not to an earlier namesake.
                    self.anchors.remove(&name);
                    anchor = Some(name);
                }
                (Token::Tag(text), position) if tag.is_none() => {
                    let expanded = self.expand_tag(text);
                    self.charge((expanded.len(), 0), position)?;
                    tag = Some(expanded);
                }
                (_, position) => {
                    return Err(Error::new(
                        position,
                        "a value can have only one anchor and one tag",
                    ));
                }
            }
        }
        Ok((anchor, tag))
    }

    /// Applies `%TAG` directives, and shortens the standard tags to `!!name`.
    fn expand_tag(&self, text: String) -> String {
        let (handle, suffix) = text.split_at(text[1..].find('!').map_or(1, |end| end + 2));
        let verbatim = text.strip_prefix("!<").and_then(|rest| rest.strip_suffix('>'));
        let full = match (verbatim, self.tag_handles.get(handle)) {
            (Some(verbatim), _) => verbatim.to_owned(),
            (None, Some(prefix)) => format!("{prefix}{suffix}"),
            (None, None) => return text,
        };
        full.strip_prefix(STANDARD_TAG_PREFIX).map(|name| format!("!!{name}")).unwrap_or(full)
    }

    fn leaf(&mut self, tag: Option<&str>) -> Result<Node> {
        match self.scanner.take()? {
            (Token::Scalar { text, plain }, position) => self.scalar(text, plain, tag, position),
            (Token::Alias(name), position) => {
                let Some(anchored) = self.anchors.get(&name) else {
                    let message =
                        format!("the alias *{name} has no complete anchor &{name} before it");
                    return Err(Error::new(position, message));
                };
                self.charge(measure(anchored), position)?;
                Ok(self.anchors[&name].clone())
            }
            (_, position) => Err(Error::new(position, "expected a value")),
        }
    }

    fn scalar(
        &self,
        text: String,
        plain: bool,
        tag: Option<&str>,
        position: Position,
    ) -> Result<Node> {
        let resolved = match tag {
            Some(tag @ ("!!null" | "!!bool" | "!!int" | "!!float")) => {
                let invalid = || Error::new(position, format!("{text:?} is not a valid {tag}"));
                Some(resolve_tagged(&text, tag).ok_or_else(invalid)?)
            }
            Some(tag) if tag.starts_with("!!") => None,
            _ if plain => resolve(&text, self.options.schema),
            _ => None,
        };
        let (value, spelling) = match resolved {
            Some(value) => (value, Some(text.into_boxed_str())),
            None => (Value::String(text), None),
        };
        Ok(Node { value, position, tag: None, spelling, plain })
    }

    /// Counts a copy against the limits before it is made.
    fn charge(&mut self, (bytes, height): (usize, usize), position: Position) -> Result<()> {
        self.copied_bytes += bytes;
        if self.copied_bytes > self.options.max_alias_bytes {
            let limit = self.options.max_alias_bytes;
            return Err(Error::new(position, format!("aliases expand to more than {limit} bytes")));
        }
        self.check_depth(height, position)
    }

    fn check_depth(&self, more: usize, position: Position) -> Result<()> {
        let limit = self.options.max_depth;
        if self.depth + more > limit {
            return Err(Error::new(position, format!("nesting is deeper than {limit} levels")));
        }
        Ok(())
    }

    fn collection(&mut self) -> Result<Node> {
        let start = self.position()?;
        self.check_depth(1, start)?;
        self.depth += 1;
        let value = if *self.peek()? == Token::BlockEntry {
            Value::Sequence(self.block_items()?)
        } else {
            match self.scanner.take()?.0 {
                Token::BlockSequenceStart => self.block_sequence(start)?,
                Token::BlockMappingStart => self.block_mapping(start)?,
                Token::FlowSequenceStart => self.flow_sequence(start)?,
                _ => self.flow_mapping(start)?,
            }
        };
        self.depth -= 1;
        Ok(value.into())
    }

    fn block_items(&mut self) -> Result<Vec<Node>> {
        let mut items = Vec::new();
        while let Some(dash) = self.accept(&Token::BlockEntry)? {
            items.push(self.node(dash, false)?);
        }
        Ok(items)
    }

    fn block_sequence(&mut self, start: Position) -> Result<Value> {
        let items = self.block_items()?;
        self.expect(&Token::BlockEnd, || {
            format!("expected \"- \" of the sequence at {start}: check indentation and quoting")
        })?;
        Ok(Value::Sequence(items))
    }

    fn block_mapping(&mut self, start: Position) -> Result<Value> {
        let mut entries = Vec::new();
        while let Some(position) = self.accept(&Token::Key)? {
            entries.push(self.pair(position, true)?);
        }
        self.expect(&Token::BlockEnd, || {
            format!("expected a key of the mapping at {start}: check indentation and quoting")
        })?;
        mapping::build(entries, self.options)
    }

    /// Parses a key and its optional value.
    fn pair(&mut self, start: Position, in_block: bool) -> Result<(Node, Node)> {
        let key = self.node(start, in_block)?;
        let value = match self.accept(&Token::Value)? {
            Some(colon) => self.node(colon, in_block)?,
            None => self.scalar(String::new(), true, None, start)?,
        };
        Ok((key, value))
    }

    fn flow_sequence(&mut self, start: Position) -> Result<Value> {
        let mut items = Vec::new();
        while let Some(position) = self.flow_entry(start, ']', items.is_empty())? {
            if self.accept(&Token::Key)?.is_none() {
                items.push(self.node(position, false)?);
                continue;
            }
            // `[a: 1]` holds a mapping with one entry.
            self.check_depth(1, position)?;
            self.depth += 1;
            let value = mapping::build(vec![self.pair(position, false)?], self.options)?;
            self.depth -= 1;
            items.push(Node { position, ..value.into() });
        }
        Ok(Value::Sequence(items))
    }

    fn flow_mapping(&mut self, start: Position) -> Result<Value> {
        let mut entries = Vec::new();
        while let Some(position) = self.flow_entry(start, '}', entries.is_empty())? {
            self.accept(&Token::Key)?;
            entries.push(self.pair(position, false)?);
        }
        mapping::build(entries, self.options)
    }

    /// Moves to the next entry of a flow collection, or past its closing bracket.
    fn flow_entry(
        &mut self,
        start: Position,
        bracket: char,
        first: bool,
    ) -> Result<Option<Position>> {
        let end = if bracket == ']' { Token::FlowSequenceEnd } else { Token::FlowMappingEnd };
        if !first && *self.peek()? != end {
            self.expect(&Token::FlowEntry, || {
                format!("expected \",\" or \"{bracket}\" in the collection at {start}")
            })?;
        }
        if self.accept(&end)?.is_some() {
            return Ok(None);
        }
        match self.scanner.peek()? {
            (Token::FlowEntry, position) => {
                Err(Error::new(*position, "expected a value before \",\""))
            }
            (_, position) => Ok(Some(*position)),
        }
    }
}

/// Returns the memory that a copy of the node takes, and the levels of collections in it.
fn measure(node: &Node) -> (usize, usize) {
    let text = node.as_str().or(node.spelling.as_deref()).map_or(0, str::len);
    let own = size_of::<Node>() + text + node.tag.as_deref().map_or(0, str::len);
    let level = usize::from(matches!(node.value, Value::Sequence(_) | Value::Mapping(_)));
    let entries = node.entries().iter().flat_map(|(key, value)| [key, value]);
    node.items()
        .iter()
        .chain(entries)
        .map(measure)
        .fold((own, level), |total, (bytes, height)| (total.0 + bytes, total.1.max(height + 1)))
}
