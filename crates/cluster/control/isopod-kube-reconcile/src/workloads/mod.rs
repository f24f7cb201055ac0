//! The controllers that run pods.

pub(crate) mod autoscaler;
pub(crate) mod cron_job;
pub(crate) mod daemon_set;
pub(crate) mod deployment;
pub(crate) mod disruption;
pub(crate) mod job;
pub(crate) mod reload;
pub(crate) mod replica_set;
mod revisions;
pub(crate) mod schedule;
pub(crate) mod stateful_set;

use serde_json::Value;

/// Returns a short hash that is safe in names. Its alphabet has no vowels, so it spells no words.
fn name_hash(value: &Value, collisions: i64) -> String {
    const ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";

    let bytes = format!("{value}{collisions}").into_bytes();
    let fnv = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    let digits = bytes.into_iter().fold(0x811c_9dc5, fnv).to_string();
    digits.bytes().map(|digit| char::from(ALPHABET[usize::from(digit) % ALPHABET.len()])).collect()
}

/// Returns the items that a history limit does not keep, of a list that has the oldest first.
fn beyond_limit<T>(history: &[T], limit: Option<i64>) -> &[T] {
    let limit = limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX);
    &history[..history.len().saturating_sub(limit)]
}
