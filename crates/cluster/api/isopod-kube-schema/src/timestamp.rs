//! Times as the API writes them: RFC 3339 in UTC, in seconds or microseconds.

use time::format_description::well_known::Rfc3339;
use time::{OffsetDateTime, UtcOffset};

/// The seconds of Go's zero time, which JSON writes as `null`.
pub(crate) const ZERO_SECONDS: i64 = -62_135_596_800;

/// Returns the seconds since the Unix epoch and the nanoseconds of an RFC 3339 time.
pub fn parse_time(text: &str) -> Option<(i64, u32)> {
    let time = OffsetDateTime::parse(text, &Rfc3339).ok().filter(|_| text.contains('T'))?;
    Some((time.unix_timestamp(), time.nanosecond()))
}

/// Formats seconds since the Unix epoch. Returns `None` outside the years 0 to 9999.
pub fn format_time(seconds: i64) -> Option<String> {
    let time = OffsetDateTime::from_unix_timestamp(seconds).ok()?;
    time.to_offset(UtcOffset::UTC).format(&Rfc3339).ok()
}

/// Formats a time with exactly six decimals.
pub fn format_micro_time(seconds: i64, nanos: u32) -> Option<String> {
    let whole = format_time(seconds).filter(|_| nanos < 1_000_000_000)?;
    Some(format!("{}.{:06}Z", whole.trim_end_matches('Z'), nanos / 1000))
}
