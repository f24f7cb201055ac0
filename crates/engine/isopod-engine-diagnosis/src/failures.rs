//! Compares a container's log at the times of failed requests with its log before them. No IO.
//!
//! That finds causes for which there is no rule, and keeps an error that a program logs all day from
//! being blamed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use isopod_base::times::Timestamp;

/// The time before a request of ours from which logs count, since the two clocks may differ.
const SKEW_S: i64 = 5;
/// The time before the first failure that shows what a container logs when all is well.
const BASELINE_S: i64 = 300;
/// A line is routine if it came this often. A single one may be from the start of the trouble.
const ROUTINE_MIN: usize = 2;
/// The lines at the failures that are searched, from the latest.
const LINES_MAX: usize = 200;

/// The times at which requests have failed, in seconds since the epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failures {
    /// The times whose log lines may show the cause.
    pub periods: Vec<Range<i64>>,
    /// The start of the trouble, if it is known. The lines before it are routine.
    pub began_s: Option<i64>,
}

/// A container's log while requests to its project's site have failed.
#[derive(Debug, Default)]
pub(crate) struct SiteLog {
    pub(crate) lines: Vec<String>,
    /// The [shapes](shape) of the lines that it logged before the trouble too.
    routine: BTreeSet<String>,
}

impl Failures {
    /// Describes a request of ours that has just failed.
    #[must_use]
    pub fn of_request(sent_at: Timestamp) -> Self {
        let period = sent_at.seconds() - SKEW_S..i64::MAX;
        Self { periods: vec![period], began_s: None }
    }

    /// Returns the time from which a log is needed.
    pub(crate) fn horizon_s(&self) -> i64 {
        let starts = self.periods.iter().map(|period| period.start);
        starts.chain(self.began_s.map(|began_s| began_s - BASELINE_S)).min().unwrap_or(i64::MAX)
    }
}

impl SiteLog {
    /// Sorts the lines of a log, each of which starts with its time.
    pub(crate) fn new(timed_lines: &[String], failures: &Failures) -> Self {
        let mut lines = Vec::new();
        let mut counts = BTreeMap::<String, usize>::new();
        for (time, line) in timed_lines.iter().filter_map(|line| line.split_once(' ')) {
            // A line that the byte limit has cut has no time.
            let Ok(time_s) = Timestamp::parse(time).map(Timestamp::seconds) else { continue };
            if failures.periods.iter().any(|period| period.contains(&time_s)) {
                lines.push(line.to_owned());
            } else if failures.began_s.is_some_and(|began_s| time_s < began_s) {
                *counts.entry(shape(line)).or_default() += 1;
            }
        }

        lines.drain(..lines.len().saturating_sub(LINES_MAX));
        counts.retain(|_, count| *count >= ROUTINE_MIN);
        Self { lines, routine: counts.into_keys().collect() }
    }

    /// Returns the lines that are not routine, in their order. Of similar lines, the latest stays.
    pub(crate) fn new_lines(&self) -> Vec<String> {
        let mut seen = self.routine.clone();
        let new =
            self.lines.iter().rev().filter(|it| !it.trim().is_empty() && seen.insert(shape(it)));
        let mut lines = Vec::from_iter(new.cloned());
        lines.reverse();
        lines
    }
}

#[cfg(test)]
impl From<String> for SiteLog {
    fn from(line: String) -> Self {
        Self { lines: vec![line], ..Self::default() }
    }
}

/// Returns a line without its times, numbers and IDs: its words that have no digit.
fn shape(line: &str) -> String {
    let words = line.split(|character: char| !character.is_alphanumeric());
    let fixed = words.filter(|word| !word.is_empty() && !word.contains(char::is_numeric));
    Vec::from_iter(fixed).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_new_unless_it_was_routine_before_the_trouble() {
        let log = [
            (1, "[41] FATAL: role root does not exist"),
            (2, "warming up"),
            (6, "[57] FATAL: role root does not exist"),
            (20, "order 7f3a: no price"),
            (25, "order 91bc: no price"),
            (30, "warming up"),
            (30, "order 22d0: no price"),
            (31, "[88] FATAL: role root does not exist"),
            (31, "order 4e41: no price"),
            (45, "a later line"),
        ]
        .map(|(second, line)| format!("1970-01-01T00:00:{second:02}.5Z {line}"));

        let period = 30..32;
        let failures = Failures { periods: vec![period], began_s: Some(19) };
        assert_eq!(
            SiteLog::new(&log, &failures).new_lines(),
            ["warming up", "order 4e41: no price"]
        );

        let without_past = Failures { began_s: None, ..failures };
        assert_eq!(SiteLog::new(&log, &without_past).new_lines().len(), 3);
    }
}
