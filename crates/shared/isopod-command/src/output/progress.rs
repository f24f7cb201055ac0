//! Progress of transfers: bars that are redrawn on a terminal, plain lines elsewhere.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::io::{self, Write};

use isopod_base::units::human_size;

use super::{Out, sanitize};

/// Most lines that are redrawn in place; further ones are left out until they matter.
const LINES_MAX: usize = 10_000;

/// One progress report. Reports with the same `id` share a line on a terminal.
#[derive(Debug, Clone, Copy, Default)]
pub struct Update<'a> {
    /// The item that is being worked on; empty for a line of its own.
    pub id: &'a str,
    /// The current step, such as `Downloading`.
    pub status: &'a str,
    /// The amount done; a report with an amount is shown only on a terminal.
    pub current: i64,
    /// The whole amount, or 0 if it is unknown.
    pub total: i64,
    /// The unit of the amounts; empty for bytes.
    pub units: &'a str,
    /// A bar that the sender drew, shown when there is no amount.
    pub progress: &'a str,
    /// Text to print as it is, in place of everything else.
    pub stream: &'a str,
}

/// Draws progress reports.
pub struct Progress {
    out: Out,
    terminal: bool,
    columns: usize,
    /// Line of each id, counted from the first.
    lines: HashMap<String, usize>,
    bars: HashMap<String, Bar>,
}

struct Bar {
    started: std::time::Instant,
}

impl Progress {
    /// Draws to `out`.
    pub fn new(out: Out) -> Self {
        let columns = out.size().map_or(80, |(_, columns)| columns.max(20) as usize);
        Self {
            out,
            terminal: out.is_terminal(),
            columns,
            lines: HashMap::new(),
            bars: HashMap::new(),
        }
    }

    /// Draws one message.
    pub fn show(&mut self, message: &Update<'_>) -> io::Result<()> {
        let mut text = String::new();
        if let Some(line) = self.line_of(message) {
            let up = self.lines.len() - line;
            let _ = write!(text, "\x1b[{up}A\x1b[2K\r{}\x1b[{up}B\r", self.describe(message));
        } else if !self.terminal && (message.current > 0 || message.total > 0) {
            return Ok(());
        } else if !message.stream.is_empty() {
            text.push_str(message.stream);
        } else {
            let _ = write!(text, "{}", self.describe(message));
            text.push('\n');
        }
        self.out.write_all(text.as_bytes())
    }

    /// Where a message with an id is drawn on a terminal; a new id gets a new line.
    fn line_of(&mut self, message: &Update<'_>) -> Option<usize> {
        if !self.terminal || message.id.is_empty() || !message.stream.is_empty() {
            // Lines below others would be overwritten: start again after them.
            if !message.stream.is_empty() || message.id.is_empty() {
                self.lines.clear();
            }
            return None;
        }
        if let Some(line) = self.lines.get(message.id) {
            return Some(*line);
        }
        if self.lines.len() >= LINES_MAX {
            self.lines.clear();
        }
        let line = self.lines.len();
        self.lines.insert(message.id.to_owned(), line);
        // The new line is opened first, then drawn like the others.
        let _ = self.out.write_all(b"\n");
        Some(line)
    }

    fn describe(&mut self, message: &Update<'_>) -> String {
        let mut text = String::new();
        if !message.id.is_empty() {
            let _ = write!(text, "{}: ", sanitize(message.id));
        }
        text.push_str(&sanitize(message.status));
        if self.terminal {
            if let Some(bar) = self.bar(message, text.chars().count()) {
                text.push(' ');
                text.push_str(&bar);
            } else if !message.progress.is_empty() {
                text.push(' ');
                text.push_str(&sanitize(message.progress));
            }
            return text.chars().take(self.columns.saturating_sub(1)).collect();
        }
        text
    }

    /// `[=====>      ]  12.3MB/45.6MB`.
    fn bar(&mut self, message: &Update<'_>, used: usize) -> Option<String> {
        let detail = Some(message).filter(|detail| detail.current > 0)?;
        let size = |bytes: i64| human_size(u64::try_from(bytes).unwrap_or(0));
        if !detail.units.is_empty() {
            return Some(format!("{}/{} {}", detail.current, detail.total, detail.units));
        }
        if detail.total <= 0 {
            return Some(format!("{:>8}", size(detail.current)));
        }
        let started = self
            .bars
            .entry(message.id.to_owned())
            .or_insert_with(|| Bar { started: std::time::Instant::now() })
            .started;
        let mut bar = String::new();
        if self.columns > used + 70 {
            let percent = (detail.current as f64 / detail.total as f64 * 100.0).min(100.0);
            let done = (percent / 2.0) as usize;
            let _ = write!(bar, "[{}>{:blanks$}] ", "=".repeat(done), "", blanks = 50 - done);
        }
        let _ = write!(bar, "{:>8}/{}", size(detail.current.min(detail.total)), size(detail.total));
        let spent = started.elapsed().as_secs();
        if detail.current < detail.total && spent > 1 && self.columns > used + 80 {
            let left =
                spent as f64 * (detail.total - detail.current) as f64 / detail.current as f64;
            let _ = write!(bar, " {}s", left as u64);
        }
        Some(bar)
    }
}
