//! The command's output and its questions.

use std::io::{BufRead, Write};

use anyhow::{Context, Result};
use isopod_command::output::sanitize;

/// The streams of one run of `init`.
pub struct Console<'a> {
    /// Gets the proposed changes.
    pub output: &'a mut dyn Write,
    /// Gets questions and results.
    pub messages: &'a mut dyn Write,
    /// The user's answers, if there is a terminal.
    pub answers: Option<&'a mut dyn BufRead>,
}

impl Console<'_> {
    /// Prints a section of the proposal. Its text may come from others, so no control character passes.
    pub(crate) fn show(&mut self, heading: &str, lines: &[String]) -> std::io::Result<()> {
        writeln!(self.output, "# {}", sanitize(heading))?;
        lines.iter().try_for_each(|line| writeln!(self.output, "{}", sanitize(line)))?;
        writeln!(self.output)
    }

    pub(crate) fn say(&mut self, message: &str) -> std::io::Result<()> {
        writeln!(self.messages, "{}", sanitize(message))
    }

    /// Returns `None` for an empty answer, and without a terminal.
    pub(crate) fn ask(&mut self, question: &str) -> Result<Option<String>> {
        let Some(answers) = &mut self.answers else { return Ok(None) };
        write!(self.messages, "{question} ")?;
        let mut answer = String::new();
        answers.read_line(&mut answer).context("cannot read the answer")?;
        Ok(Some(answer.trim().to_owned()).filter(|answer| !answer.is_empty()))
    }
}

/// Returns a new text as the lines of a difference.
pub(crate) fn added(text: &str) -> Vec<String> {
    text.lines().map(|line| format!("+{line}")).collect()
}
