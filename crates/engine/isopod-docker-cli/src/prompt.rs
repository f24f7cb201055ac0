//! Asking before something is lost.

use std::io::{BufRead, Read, Write};

use anyhow::{Context, Result};

use crate::output::stdout;
use crate::session::Exit;

/// Longest answer.
const ANSWER_MAX: u64 = 1024;

/// Asks; anything but yes is no, which ends the command quietly.
pub fn confirm(question: &str) -> Result<()> {
    let answer = ask(&format!("{question}\nAre you sure you want to continue?"))?;
    if is_yes(&answer) { Ok(()) } else { Err(Exit::error(i32::from(!answer.is_empty()), "")) }
}

/// Asks, and returns whether the answer is yes. The end of the input means no.
pub(crate) fn is_confirmed(question: &str) -> Result<bool> {
    Ok(is_yes(&ask(question)?))
}

fn ask(question: &str) -> Result<String> {
    write!(stdout(), "{question} [y/N] ").context("write to standard output")?;
    let mut answer = String::new();
    std::io::stdin().lock().take(ANSWER_MAX).read_line(&mut answer).context("read the answer")?;
    Ok(answer)
}

fn is_yes(answer: &str) -> bool {
    matches!(answer.trim(), "y" | "Y" | "yes" | "Yes" | "YES")
}
