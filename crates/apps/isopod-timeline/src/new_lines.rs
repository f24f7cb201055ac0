//! Finds the kinds of log lines that a period has, and the time before it has not. No IO.

use std::collections::{HashMap, HashSet};

use isopod_log_archive::Match;

const KINDS_MAX: usize = 15;
/// Lines that agree this far are of one kind.
const KIND_BYTES_MAX: usize = 200;
const ERROR_WORDS: [&str; 11] = [
    "cannot",
    "critical",
    "denied",
    "error",
    "exception",
    "fail",
    "fatal",
    "oom",
    "panic",
    "refused",
    "timeout",
];

/// Returns the first line of each new kind, with the number of its lines. Those that look like errors
/// come first, and then the earliest, since a cause precedes its effects.
#[must_use]
pub fn new_lines<'a>(before: &[Match], period: &'a [Match]) -> Vec<(&'a Match, u64)> {
    let known: HashSet<_> = before.iter().map(kind_of).collect();
    let mut positions = HashMap::new();
    let mut kinds = Vec::new();
    for line in period.iter().filter(|line| !line.text.trim_ascii().is_empty()) {
        let kind = kind_of(line);
        if !known.contains(&kind) {
            let position = *positions.entry(kind).or_insert(kinds.len());
            match kinds.get_mut(position) {
                Some((_, count)) => *count += 1,
                None => kinds.push((line, 1)),
            }
        }
    }

    kinds.sort_by_cached_key(|(line, _)| {
        let text = String::from_utf8_lossy(&line.text).to_lowercase();
        (!ERROR_WORDS.iter().any(|word| text.contains(word)), line.time)
    });
    kinds.truncate(KINDS_MAX);
    kinds
}

/// Returns the service, and the words without a digit. Times, IDs, addresses and durations have one.
fn kind_of(line: &Match) -> (&str, Vec<u8>) {
    let mut kind = Vec::new();
    for word in line.text.split(|byte| byte.is_ascii() && !byte.is_ascii_alphanumeric()) {
        if kind.len() < KIND_BYTES_MAX && !word.is_empty() && !word.iter().any(u8::is_ascii_digit) {
            kind.extend_from_slice(word);
            kind.push(b' ');
        }
    }
    (&line.source.service, kind)
}
