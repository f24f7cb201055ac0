//! Finds the kinds of log lines that a period has, and the time before it has not. No IO.

use std::collections::{BTreeSet, HashMap, HashSet};

use isopod_log_archive::Match;

use crate::MINUTE_S;

const KINDS_MAX: usize = 15;
/// Lines that agree this far are of one kind.
const KIND_BYTES_MAX: usize = 200;
const REQUEST_END: &str = " HTTP/1.1\" ";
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

/// Returns the first line of each new kind, with the number of its lines. `troubled_minutes` has the start
/// of each bad minute. Their lines are not normal, or the second outage of one cause would show nothing.
///
/// Indented lines, such as the frames of a stack, come last. Lines that look like errors come first. Among
/// those, the ones that are new altogether do, and then the earliest, since a cause precedes its effects.
#[must_use]
pub fn new_lines<'a>(
    before: &[Match],
    period: &'a [Match],
    troubled_minutes: &BTreeSet<i64>,
) -> Vec<(&'a Match, u64)> {
    let is_troubled = |line: &&Match| {
        let time_s = line.time.seconds();
        troubled_minutes.contains(&(time_s - time_s.rem_euclid(MINUTE_S)))
    };
    let known: HashSet<_> = before.iter().filter(|it| !is_troubled(it)).map(kind_of).collect();
    let of_trouble: HashSet<_> = before.iter().filter(is_troubled).map(kind_of).collect();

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
        let is_error = ERROR_WORDS.iter().any(|word| text.contains(word));
        let is_frame = line.text.first().is_some_and(u8::is_ascii_whitespace);
        (is_frame, !is_error, of_trouble.contains(&kind_of(line)), line.time)
    });
    kinds.truncate(KINDS_MAX);
    kinds
}

/// Returns the service, and the words without a digit. Times, IDs, addresses and durations have one. The
/// status in an access log counts too, since it is often all that tells of a refusal or a redirection.
fn kind_of(line: &Match) -> (&str, Vec<u8>) {
    let mut kind = Vec::from_iter(status_of(&line.text).into_iter().flatten().copied());
    for word in line.text.split(|byte| byte.is_ascii() && !byte.is_ascii_alphanumeric()) {
        if kind.len() < KIND_BYTES_MAX && !word.is_empty() && !word.iter().any(u8::is_ascii_digit) {
            kind.extend_from_slice(word);
            kind.push(b' ');
        }
    }
    (&line.source.service, kind)
}

/// Returns the three digits after the request line, in the Common Log Format and its variants.
fn status_of(text: &[u8]) -> Option<&[u8]> {
    text.windows(REQUEST_END.len() + 3).find_map(|window| {
        let (end, status) = window.split_at(REQUEST_END.len());
        let is_request_end = end.starts_with(b" HTTP/") && end.ends_with(b"\" ");
        (is_request_end && status.iter().all(u8::is_ascii_digit)).then_some(status)
    })
}
