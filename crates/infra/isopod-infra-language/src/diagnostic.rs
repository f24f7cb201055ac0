//! Source files, positions in them, and errors and warnings that quote them.

use std::fmt::{self, Write};
use std::ops::{Deref, Range};
use std::sync::{Arc, OnceLock};

use serde_json::json;

/// The result of anything that fails with one diagnostic.
pub type Result<T, E = Diagnostic> = std::result::Result<T, E>;

/// The text of a file, or of an expression given another way.
#[derive(Debug)]
pub struct Source {
    /// The name shown in diagnostics.
    pub name: String,
    /// The text.
    pub text: String,
    /// The top-level blocks with their headers, which diagnostics name as context.
    pub(crate) blocks: OnceLock<Vec<(Range<usize>, String)>>,
}

impl Source {
    /// Wraps a text.
    pub fn new(name: impl Into<String>, text: impl Into<String>) -> Arc<Self> {
        Arc::new(Self { name: name.into(), text: text.into(), blocks: OnceLock::new() })
    }

    fn position(&self, offset: usize) -> (usize, usize) {
        let before = &self.text[..offset];
        (
            before.matches('\n').count() + 1,
            before.chars().rev().take_while(|c| *c != '\n').count() + 1,
        )
    }
}

/// A range of bytes in a source.
#[derive(Clone)]
pub struct Span {
    pub(crate) source: Arc<Source>,
    start: u32,
    end: u32,
}

impl Span {
    pub(crate) fn new(source: &Arc<Source>, range: Range<usize>) -> Self {
        let clamp = |offset| source.text.floor_char_boundary(offset) as u32;
        Self { source: source.clone(), start: clamp(range.start), end: clamp(range.end) }
    }

    /// Returns the byte range.
    pub fn range(&self) -> Range<usize> {
        self.start as usize..self.end as usize
    }

    /// Returns the text.
    pub fn text(&self) -> &str {
        &self.source.text[self.range()]
    }

    /// Returns the name of the file.
    pub fn file(&self) -> &str {
        &self.source.name
    }

    /// Returns an error about this range.
    pub fn error(&self, summary: impl Into<String>, detail: impl Into<String>) -> Diagnostic {
        Diagnostic::error(summary, detail).at(self)
    }

    fn context(&self) -> Option<&str> {
        self.source
            .blocks
            .get()?
            .iter()
            .find(|(range, _)| range.contains(&self.range().start))
            .map(|(_, header)| header.as_str())
    }

    /// Returns the offset and text of the whole lines that the range touches.
    fn lines(&self) -> (usize, &str) {
        let text = &self.source.text;
        let range = self.range();
        let start = text[..range.start].rfind('\n').map_or(0, |at| at + 1);
        let last = text.floor_char_boundary(range.end.saturating_sub(1)).max(range.start);
        (start, &text[start..text[last..].find('\n').map_or(text.len(), |at| last + at)])
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let start = self.source.position(self.range().start);
        let end = self.source.position(self.range().end);
        write!(f, "{}:{},{}-", self.source.name, start.0, start.1)?;
        if start.0 == end.0 { write!(f, "{}", end.1) } else { write!(f, "{},{}", end.0, end.1) }
    }
}

impl fmt::Debug for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// An error or a warning.
#[derive(Clone, Debug)]
pub struct Diagnostic(Box<Report>);

/// The contents of a [`Diagnostic`].
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// A warning does not stop the operation.
    pub is_warning: bool,
    /// One line that names the problem.
    pub summary: String,
    /// Sentences that explain it.
    pub detail: String,
    /// The source text at fault.
    pub span: Option<Span>,
    /// The resource instance or provider concerned.
    pub address: Option<String>,
    /// References with a statement about each, such as `var.a` and `is 1`.
    pub values: Vec<(String, String)>,
}

impl Deref for Diagnostic {
    type Target = Report;
    fn deref(&self) -> &Report {
        &self.0
    }
}

impl Diagnostic {
    /// Returns an error without a position.
    pub fn error(summary: impl Into<String>, detail: impl Into<String>) -> Self {
        Self(Box::new(Report {
            summary: summary.into(),
            detail: detail.into(),
            ..Report::default()
        }))
    }

    /// Returns a warning without a position.
    pub fn warning(summary: impl Into<String>, detail: impl Into<String>) -> Self {
        Self::error(summary, detail).into_warning()
    }

    /// Lowers an error to a warning.
    pub fn into_warning(mut self) -> Self {
        self.0.is_warning = true;
        self
    }

    /// Sets the position unless there is one.
    pub fn at(mut self, span: &Span) -> Self {
        self.0.span.get_or_insert_with(|| span.clone());
        self
    }

    /// Names the object concerned.
    pub fn with_address(mut self, address: impl ToString) -> Self {
        self.0.address = Some(address.to_string());
        self
    }

    /// Attaches the values involved.
    pub fn with_values(mut self, values: Vec<(String, String)>) -> Self {
        self.0.values = values;
        self
    }

    /// Renders the text below the summary line, wrapped to `width` columns.
    pub fn body(&self, width: usize) -> String {
        // Writing to a `String` cannot fail.
        let mut out = String::new();
        if let Some(address) = &self.address {
            writeln!(out, "  with {address},").ok();
        }
        if let Some(span) = &self.span {
            let first = span.source.position(span.range().start).0;
            let context = span.context().map(|header| format!(", in {header}")).unwrap_or_default();
            writeln!(out, "  on {} line {first}{context}:", span.file()).ok();
            for (number, line) in (first..).zip(span.lines().1.lines()) {
                writeln!(out, "{number:4}: {}", &line[..line.floor_char_boundary(2000)]).ok();
            }
            if !self.values.is_empty() {
                out.push_str("    ├────────────────\n");
            }
            for (reference, statement) in &self.values {
                writeln!(out, "    │ {reference} {statement}").ok();
            }
        }
        if !out.is_empty() {
            out.push('\n');
        }
        if !self.detail.is_empty() {
            writeln!(out, "{}", wrap(&self.detail, width)).ok();
        }
        out
    }

    /// Renders the form that `-json` prints.
    pub fn to_json(&self) -> serde_json::Value {
        let mut out = json!({"severity": if self.is_warning { "warning" } else { "error" }, "summary": self.summary, "detail": self.detail});
        if let Some(address) = &self.address {
            out["address"] = json!(address);
        }
        if let Some(span) = &self.span {
            let position = |byte| {
                let (line, column) = span.source.position(byte);
                json!({"line": line, "column": column, "byte": byte})
            };
            let (range, (offset, code)) = (span.range(), span.lines());
            let values: Vec<_> = self.values.iter().map(|(traversal, statement)| json!({"traversal": traversal, "statement": statement})).collect();
            out["range"] = json!({"filename": span.file(), "start": position(range.start), "end": position(range.end)});
            out["snippet"] = json!({"context": span.context(), "code": code, "start_line": span.source.position(offset).0,
                "highlight_start_offset": range.start - offset, "highlight_end_offset": range.end - offset, "values": values});
        }
        out
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(span) = &self.span {
            write!(f, "{span}: ")?;
        }
        write!(f, "{}; {}", self.summary, self.detail)
    }
}

impl std::error::Error for Diagnostic {}

impl From<Diagnostic> for Vec<Diagnostic> {
    fn from(diagnostic: Diagnostic) -> Self {
        vec![diagnostic]
    }
}

/// Breaks lines at spaces to fit `width` columns. Indented lines stay as they are.
pub fn wrap(text: &str, width: usize) -> String {
    let wrap_line = |line: &str| {
        if line.starts_with(' ') {
            return line.to_owned();
        }
        let mut out = String::new();
        let mut column = 0;
        for (index, word) in line.split(' ').enumerate() {
            let length = word.chars().count();
            if index > 0 {
                let full = column + 1 + length >= width && length < width;
                out.push(if full { '\n' } else { ' ' });
                column = if full { 0 } else { column + 1 };
            }
            out.push_str(word);
            column += length;
        }
        out
    };
    text.split('\n').map(wrap_line).collect::<Vec<_>>().join("\n")
}

/// Returns ` Did you mean "x"?` if a candidate is within two edits of `given`, and else nothing.
pub fn suggest<S: AsRef<str>>(given: &str, candidates: impl IntoIterator<Item = S>) -> String {
    let close = |candidate: &S| {
        let candidate = candidate.as_ref();
        if candidate.len().abs_diff(given.len()) > 2 || given.len() > 100 {
            return false;
        }
        strsim::levenshtein(given, candidate) < 3
    };
    candidates
        .into_iter()
        .find(close)
        .map(|name| format!(" Did you mean \"{}\"?", name.as_ref()))
        .unwrap_or_default()
}
