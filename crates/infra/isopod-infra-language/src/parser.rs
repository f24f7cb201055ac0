//! A recursive-descent parser for the native syntax. Templates are in `template`.

use std::collections::HashSet;
use std::sync::Arc;

use isopod_infra_values::{Name, Number, Value};

use crate::ast::{For, TraversalStep};
use crate::template::Delimiter;
use crate::{
    Attribute, Block, Body, Diagnostic, Expr, ExprKind, Result, Source, Span, Traversal, json,
};

/// The deepest syntax tree accepted, which bounds the recursion of everything that walks one.
const MAX_DEPTH: usize = 1000;
/// Binary operators from the weakest binding to the strongest.
const OPERATORS: [&[&str]; 6] =
    [&["||"], &["&&"], &["==", "!="], &[">=", "<=", ">", "<"], &["+", "-"], &["*", "/", "%"]];

/// Parses a file, as JSON syntax if its name ends in `.json`.
pub fn parse_file(source: &Arc<Source>) -> Result<Body> {
    if source.name.ends_with(".json") {
        return json::parse(source);
    }
    let mut parser = Parser::new(source);
    let body = parser.body(None);
    // Parsing the same source again gives the same headers.
    source.blocks.set(parser.headers).ok();
    body
}

/// Parses a text that is one expression.
pub fn parse_expression(source: &Arc<Source>) -> Result<Expr> {
    Parser::new(source).whole_expression()
}

/// Parses a text that is one template, such as a file for `templatefile`.
pub fn parse_template(source: &Arc<Source>) -> Result<Expr> {
    Parser::new(source).template(0, Delimiter::End)
}

/// Parses the text of a JSON string. Every node gets the position of the whole string.
pub(crate) fn parse_embedded(text: &str, span: &Span, template: bool) -> Result<Expr> {
    let mut parser = Parser { text, fixed_span: Some(span), ..Parser::new(&span.source) };
    if template { parser.template(0, Delimiter::End) } else { parser.whole_expression() }
}

/// Tells whether a text is a valid identifier.
pub fn is_identifier(text: &str) -> bool {
    !text.is_empty() && identifier_length(text) == text.len()
}

pub(crate) fn identifier_length(text: &str) -> usize {
    if !text.starts_with(|c: char| c.is_alphabetic() || c == '_') {
        return 0;
    }
    text.find(|c: char| !(c.is_alphanumeric() || matches!(c, '_' | '-' | '\u{300}'..='\u{36f}')))
        .unwrap_or(text.len())
}

pub(crate) struct Parser<'a> {
    source: &'a Arc<Source>,
    pub(crate) text: &'a str,
    pub(crate) at: usize,
    fixed_span: Option<&'a Span>,
    /// Newlines are white space, as they are within parentheses and brackets.
    multiline: bool,
    depth: usize,
    headers: Vec<(std::ops::Range<usize>, String)>,
}

impl<'a> Parser<'a> {
    pub(crate) fn new(source: &'a Arc<Source>) -> Self {
        Self {
            source,
            text: &source.text,
            at: 0,
            fixed_span: None,
            multiline: false,
            depth: 0,
            headers: Vec::new(),
        }
    }

    pub(crate) fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    pub(crate) fn span(&self, start: usize) -> Span {
        self.fixed_span.cloned().unwrap_or_else(|| Span::new(self.source, start..self.at))
    }

    pub(crate) fn node(&self, start: usize, kind: ExprKind) -> Expr {
        Expr::new(self.span(start), kind)
    }

    pub(crate) fn error(&self, summary: &str, detail: &str) -> Diagnostic {
        // Text from a web page has these, and the quoted line looks correct.
        let detail = match self.peek().starts_with('\u{a0}') {
            true => &format!("{detail} This is a no-break space: replace it with a plain one."),
            false => detail,
        };
        let end = self.at + self.rest().chars().next().map_or(0, char::len_utf8);
        self.fixed_span
            .cloned()
            .unwrap_or_else(|| Span::new(self.source, self.at..end))
            .error(summary, detail)
    }

    /// Returns the text after white space and comments, without consuming anything.
    pub(crate) fn peek(&self) -> &'a str {
        let mut rest = self.rest();
        loop {
            rest = rest.trim_start_matches(|c| {
                matches!(c, ' ' | '\t' | '\r') || (c == '\n' && self.multiline)
            });
            if rest.starts_with('#') || rest.starts_with("//") {
                rest = &rest[rest.find('\n').unwrap_or(rest.len())..];
            } else if let Some((_, after)) =
                rest.strip_prefix("/*").and_then(|comment| comment.split_once("*/"))
            {
                rest = after;
            } else {
                return rest;
            }
        }
    }

    pub(crate) fn skip(&mut self) -> usize {
        self.at = self.text.len() - self.peek().len();
        self.at
    }

    pub(crate) fn eat_raw(&mut self, token: &str) -> bool {
        let found = self.rest().starts_with(token);
        if found {
            self.at += token.len();
        }
        found
    }

    pub(crate) fn eat(&mut self, token: &str) -> bool {
        self.peek().starts_with(token) && {
            self.skip();
            self.eat_raw(token)
        }
    }

    pub(crate) fn expect(&mut self, token: &str, summary: &str, detail: &str) -> Result<()> {
        self.skip();
        if self.eat_raw(token) { Ok(()) } else { Err(self.error(summary, detail)) }
    }

    pub(crate) fn identifier(&mut self) -> Option<&'a str> {
        let rest = self.peek();
        Some(&rest[..identifier_length(rest)]).filter(|name| !name.is_empty() && self.eat(name))
    }

    fn keyword(&mut self, word: &str) -> bool {
        identifier_length(self.peek()) == word.len() && self.eat(word)
    }

    fn descend(&mut self) -> Result<()> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            Err(self.error(
                "Nesting too deep",
                "Blocks, brackets and operators can be nested at most 1000 levels deep.",
            ))
        } else {
            Ok(())
        }
    }

    /// Runs `parse` one level deeper, with newlines significant or not.
    pub(crate) fn nested<T>(
        &mut self,
        multiline: bool,
        parse: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let outer = (std::mem::replace(&mut self.multiline, multiline), self.depth);
        self.descend()?;
        let result = parse(self);
        (self.multiline, self.depth) = outer;
        result
    }

    fn body(&mut self, open: Option<Span>) -> Result<Body> {
        let mut body = Body::empty(&open.clone().unwrap_or_else(|| self.span(self.at)));
        let mut names = HashSet::new();
        let single_line = open.is_some() && !self.peek().starts_with('\n');
        loop {
            while self.eat("\n") {}
            let start = self.skip();
            match &open {
                Some(_) if self.eat("}") => return Ok(body),
                Some(open) if self.rest().is_empty() => {
                    return Err(open.error(
                        "Unclosed configuration block",
                        "There is no closing brace for this block before the end of the file. \
                         This may be caused by incorrect brace nesting elsewhere in this file.",
                    ));
                }
                None if self.rest().is_empty() => return Ok(body),
                _ => {}
            }
            let name = self.identifier().ok_or_else(|| {
                self.error(
                    "Argument or block definition required",
                    "An argument or block definition is required here.",
                )
            })?;
            let span = self.span(start);
            let is_attribute = self.eat("=");
            if is_attribute {
                if !names.insert(name) {
                    return Err(span.error(
                        "Attribute redefined",
                        format!(
                            "The argument \"{name}\" was already set. Each argument may be set \
                             only once."
                        ),
                    ));
                }
                body.attributes.push(Attribute {
                    name: name.into(),
                    span,
                    expr: self.expression()?,
                });
            } else {
                body.blocks.push(self.block(name, start, open.is_none())?);
            }
            self.skip();
            if single_line {
                if !is_attribute || !self.rest().starts_with('}') {
                    return Err(self.error(
                        "Invalid single-argument block definition",
                        "A single-line block can hold only one argument, and must end with a \
                         closing brace on the same line.",
                    ));
                }
            } else if !self.rest().is_empty() && !self.eat("\n") {
                return Err(if is_attribute {
                    self.error(
                        "Missing newline after argument",
                        "An argument definition must end with a newline.",
                    )
                } else {
                    self.error(
                        "Missing newline after block definition",
                        "A block definition must end with a newline.",
                    )
                });
            }
        }
    }

    fn block(&mut self, kind: &str, start: usize, top_level: bool) -> Result<Block> {
        let mut labels: Vec<Name> = Vec::new();
        while !self.peek().starts_with('{') {
            if let Some(label) = self.identifier() {
                labels.push(label.into());
            } else if self.peek().starts_with('"') {
                let label = self.term()?;
                let ExprKind::Literal(Value::String(text)) = &*label.kind else {
                    return Err(label.span.error(
                        "Invalid string literal",
                        "Template sequences are not allowed in a block label.",
                    ));
                };
                labels.push(text.clone());
            } else if labels.is_empty() && !self.peek().starts_with('\u{a0}') {
                return Err(self.span(start).error(
                    "Argument or block definition required",
                    "An argument or block definition is required here. To set an argument, use \
                     the equals sign \"=\" to introduce the argument value.",
                ));
            } else {
                self.skip();
                return Err(self.error(
                    "Invalid block definition",
                    "A block definition must have block content delimited by \"{\" and \"}\", \
                     starting on the same line as the block header.",
                ));
            }
        }
        let span = self.span(start);
        let brace = self.skip();
        self.at += 1;
        let open = self.span(brace);
        let body = self.nested(false, |parser| parser.body(Some(open)));
        if top_level {
            self.headers.push((
                start..self.at + 1,
                labels.iter().fold(kind.to_owned(), |text, label| format!("{text} \"{label}\"")),
            ));
        }
        Ok(Block { kind: kind.into(), labels, span, body: body? })
    }

    fn whole_expression(&mut self) -> Result<Expr> {
        self.multiline = true;
        let expr = self.expression()?;
        self.skip();
        if self.rest().is_empty() {
            Ok(expr)
        } else {
            Err(self.error(
                "Extra characters after expression",
                "An expression was successfully parsed, but extra characters were found after it.",
            ))
        }
    }

    pub(crate) fn expression(&mut self) -> Result<Expr> {
        let start = self.skip();
        let condition = self.binary(0)?;
        if !self.eat("?") {
            return Ok(condition);
        }
        self.nested(self.multiline, |parser| {
            let yes = parser.expression()?;
            parser.expect(
                ":",
                "Missing false expression in conditional",
                "The conditional operator (...?...:...) requires a false expression, delimited by \
                 a colon.",
            )?;
            let no = parser.expression()?;
            Ok(parser.node(start, ExprKind::Conditional(condition, yes, no)))
        })
    }

    fn binary(&mut self, weakest: usize) -> Result<Expr> {
        let start = self.skip();
        let depth = self.depth;
        let mut left = self.postfix()?;
        loop {
            let rest = self.peek();
            let next = (weakest..OPERATORS.len()).find_map(|level| {
                OPERATORS[level]
                    .iter()
                    .find(|token| rest.starts_with(**token))
                    .map(|token| (level, *token))
            });
            let Some((level, token)) = next else { break };
            self.eat(token);
            self.descend()?;
            let right = self.binary(level + 1)?;
            left = self.node(start, ExprKind::Binary(token, left, right));
        }
        self.depth = depth;
        Ok(left)
    }

    fn postfix(&mut self) -> Result<Expr> {
        let start = self.skip();
        let term = self.term()?;
        self.steps(start, term, false)
    }

    /// Parses attribute accesses, indexes and splats. The legacy splat `.*` takes only dotted steps.
    fn steps(&mut self, start: usize, mut expr: Expr, dots_only: bool) -> Result<Expr> {
        loop {
            let rest = self.peek();
            let dot = rest.starts_with('.') && !rest.starts_with("...");
            if (dots_only && rest.starts_with(".*"))
                || !(dot || (rest.starts_with('[') && !dots_only))
            {
                return Ok(expr);
            }
            let step = self.skip();
            self.at += 1;
            self.descend()?;
            if self.eat("*") {
                if !dot {
                    self.expect(
                        "]",
                        "Missing close bracket on splat index",
                        "The * for a full splat operator must be immediately followed by a \
                         closing bracket (\"]\").",
                    )?;
                }
                let each = self.steps(step, self.node(step, ExprKind::SplatItem), dot)?;
                expr = self.node(start, ExprKind::Splat(expr, each));
                continue;
            }
            let name = if dot { self.identifier() } else { None };
            let key = match name {
                Some(name) => self.node(step, ExprKind::Literal(name.into())),
                None if dot => {
                    self.skip();
                    let digits = self.rest().bytes().take_while(u8::is_ascii_digit).count();
                    let index = Number::parse(&self.rest()[..digits]).ok_or_else(|| {
                        self.error(
                            "Invalid attribute name",
                            "An attribute name is required after a dot.",
                        )
                    })?;
                    self.at += digits;
                    self.node(step, ExprKind::Literal(index.into()))
                }
                None => self.nested(true, |parser| {
                    let key = parser.expression()?;
                    parser
                        .expect(
                            "]",
                            "Missing close bracket on index",
                            "The index operator must end with a closing bracket (\"]\").",
                        )
                        .map(|()| key)
                })?,
            };
            let kind = match (&*expr.kind, &*key.kind, name) {
                (ExprKind::Traversal(before), ExprKind::Literal(key), _) => {
                    let mut steps = before.steps.clone();
                    steps.push(TraversalStep {
                        key: key.clone(),
                        is_attribute: name.is_some(),
                        span: self.span(step),
                    });
                    ExprKind::Traversal(Traversal {
                        root: before.root.clone(),
                        steps,
                        span: self.span(start),
                    })
                }
                (_, _, Some(name)) => ExprKind::Attribute(expr, name.into(), self.span(step)),
                _ => ExprKind::Index(expr, key, self.span(step)),
            };
            expr = self.node(start, kind);
        }
    }

    pub(crate) fn term(&mut self) -> Result<Expr> {
        let start = self.skip();
        let kind = if self.eat_raw("\"") {
            return self.template(start, Delimiter::Quote);
        } else if self.eat_raw("<<") {
            return self.heredoc(start);
        } else if self.eat_raw("(") {
            self.nested(true, |parser| {
                let inner = parser.expression()?;
                parser
                    .expect(
                        ")",
                        "Unbalanced parentheses",
                        "Expected a closing parenthesis to terminate the expression.",
                    )
                    .map(|()| ExprKind::Wrapped(inner))
            })?
        } else if self.eat_raw("[") {
            self.nested(true, |parser| {
                if parser.keyword("for") {
                    parser.for_expression("]")
                } else {
                    parser.items("]").map(|(items, _)| ExprKind::Tuple(items))
                }
            })?
        } else if self.eat_raw("{") {
            self.nested(true, |parser| {
                if parser.keyword("for") { parser.for_expression("}") } else { parser.object() }
            })?
        } else if self.eat_raw("-") {
            ExprKind::Negate(self.nested(self.multiline, Self::postfix)?)
        } else if self.eat_raw("!") {
            ExprKind::Not(self.nested(self.multiline, Self::postfix)?)
        } else if self.rest().starts_with(|c: char| c.is_ascii_digit()) {
            self.number()?
        } else if let Some(name) = self.identifier() {
            self.name_or_call(name, start)?
        } else if self.rest().starts_with('\'') {
            return Err(self.error(
                "Invalid character",
                "Single quotes are not valid. Use double quotes (\") to enclose strings.",
            ));
        } else {
            return Err(self.error(
                "Invalid expression",
                "Expected the start of an expression, but found an invalid expression token.",
            ));
        };
        Ok(self.node(start, kind))
    }

    pub(crate) fn number(&mut self) -> Result<ExprKind> {
        let start = self.at;
        for prefixes in [&[""][..], &["."], &["e+", "e-", "E+", "E-", "e", "E"]] {
            let digits = prefixes
                .iter()
                .filter_map(|prefix| self.rest().strip_prefix(prefix))
                .find(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
            if let Some(digits) = digits {
                self.at =
                    self.text.len() - digits.trim_start_matches(|c: char| c.is_ascii_digit()).len();
            }
        }
        let number = Number::parse(&self.text[start..self.at]).ok_or_else(|| {
            self.span(start).error(
                "Invalid number literal",
                "A number can have at most 10000 digits and an exponent of at most 10000.",
            )
        })?;
        Ok(ExprKind::Literal(number.into()))
    }

    fn name_or_call(&mut self, first: &str, start: usize) -> Result<ExprKind> {
        let mut name = first.to_owned();
        while self.eat("::") {
            name = format!(
                "{name}::{}",
                self.identifier().ok_or_else(|| self.error(
                    "Missing function name",
                    "The :: symbol must be followed by a function name."
                ))?
            );
        }
        if self.eat("(") {
            let (arguments, expand_last) = self.nested(true, |parser| parser.items(")"))?;
            return Ok(ExprKind::Call { name: name.into(), arguments, expand_last });
        }
        Ok(match first {
            _ if name != first => {
                return Err(self.error(
                    "Missing open parenthesis",
                    "A function name must be followed by an open parenthesis.",
                ));
            }
            "true" | "false" => ExprKind::Literal((first == "true").into()),
            "null" => ExprKind::Literal(Value::NULL),
            _ => ExprKind::Traversal(Traversal {
                root: first.into(),
                steps: Vec::new(),
                span: self.span(start),
            }),
        })
    }

    /// Parses comma-separated expressions up to `close`, and tells whether `...` ends them.
    fn items(&mut self, close: &str) -> Result<(Vec<Expr>, bool)> {
        let mut items = Vec::new();
        while !self.eat(close) {
            items.push(self.expression()?);
            if close == ")" && self.eat("...") {
                self.expect(
                    close,
                    "Missing closing parenthesis",
                    "An expanded function argument (with ...) must be immediately followed by \
                     closing parentheses.",
                )?;
                return Ok((items, true));
            }
            if !self.peek().starts_with(close) {
                let summary = if close == ")" {
                    "Missing argument separator"
                } else {
                    "Missing item separator"
                };
                self.expect(
                    ",",
                    summary,
                    "Expected a comma to mark the beginning of the next item.",
                )?;
            }
        }
        Ok((items, false))
    }

    fn object(&mut self) -> Result<ExprKind> {
        self.multiline = false;
        let mut items = Vec::new();
        loop {
            while self.eat("\n") {}
            if self.eat("}") {
                return Ok(ExprKind::Object(items));
            }
            let mut key = self.expression()?;
            if let Some(name) =
                key.as_keyword().or_else(|| (key.span.text() == "null").then(|| "null".into()))
            {
                key = Expr::new(key.span, ExprKind::Literal(Value::String(name)));
            }
            if !self.eat(":") {
                self.expect(
                    "=",
                    "Missing key/value separator",
                    "Expected an equals sign (\"=\") to mark the beginning of the attribute value.",
                )?;
            }
            items.push((key, self.expression()?));
            if !self.eat(",") && !self.peek().starts_with('}') {
                self.expect(
                    "\n",
                    "Missing attribute separator",
                    "Expected a newline or comma to mark the beginning of the next attribute.",
                )?;
            }
        }
    }

    /// Parses `k, v in collection`.
    pub(crate) fn for_header(&mut self) -> Result<(Option<Name>, Name, Expr)> {
        let invalid = |parser: &Self| {
            parser.error(
                "Invalid 'for' expression",
                "One or two variable names and the keyword 'in' are required after 'for'.",
            )
        };
        let first: Name = self.identifier().ok_or_else(|| invalid(self))?.into();
        let (key, value) = if self.eat(",") {
            (Some(first), self.identifier().ok_or_else(|| invalid(self))?.into())
        } else {
            (None, first)
        };
        if !self.keyword("in") {
            return Err(invalid(self));
        }
        Ok((key, value, self.expression()?))
    }

    fn for_expression(&mut self, close: &str) -> Result<ExprKind> {
        const INVALID: &str = "Invalid 'for' expression";
        let (key_name, value_name, collection) = self.for_header()?;
        self.expect(
            ":",
            INVALID,
            "For expression requires a colon after the collection expression.",
        )?;
        let mut key = None;
        let mut value = self.expression()?;
        if close == "}" {
            self.expect("=>", INVALID, "Key expression is required when building an object.")?;
            key = Some(std::mem::replace(&mut value, self.expression()?));
        }
        let group = key.is_some() && self.eat("...");
        let condition = if self.keyword("if") { Some(self.expression()?) } else { None };
        self.expect(close, INVALID, "Extra characters after the end of the 'for' expression.")?;
        Ok(ExprKind::For(Box::new(For {
            key_name,
            value_name,
            collection,
            key,
            value,
            condition,
            group,
        })))
    }
}
