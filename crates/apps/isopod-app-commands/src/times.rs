//! Times on the command line and in tables. They are in UTC, as those of the logs are.

use anyhow::{Context, Result};
use isopod_base::times::Timestamp;
use isopod_base::units::parse_duration;
use isopod_command::Parsed;

const SECOND_NS: i128 = 1_000_000_000;
const DAY_NS: i128 = 24 * 3600 * SECOND_NS;

/// Returns the time of a flag in RFC 3339, if it is given.
pub(crate) fn of_flag(flags: &Parsed, name: &str) -> Result<Option<String>> {
    let Some(text) = flags.get(name) else { return Ok(None) };
    // A time beyond the years of RFC 3339 has no text.
    let time = parse(text, Timestamp::now()).map(Timestamp::rfc3339).filter(|it| !it.is_empty());
    time.map(Some).with_context(|| {
        format!(
            "invalid --{name} {text:?}: expected an age such as 90m or 3d, or a time such as 03:10 or \
             2030-05-01T03:10, in UTC unless it ends like +02:00"
        )
    })
}

/// Formats seconds since 1970 as `2030-05-01 03:10:00`.
pub(crate) fn to_second(seconds: i64) -> String {
    let text = Timestamp::from_nanos(i128::from(seconds) * SECOND_NS).rfc3339();
    text.replace('T', " ").replace('Z', "")
}

/// Formats seconds since 1970 as `2030-05-01 03:10`.
pub(crate) fn to_minute(seconds: i64) -> String {
    format!("{:.16}", to_second(seconds))
}

fn parse(text: &str, now: Timestamp) -> Option<Timestamp> {
    let days = text.strip_suffix('d').and_then(|count| count.parse::<u16>().ok());
    let age_ns = days.map(|days| i128::from(days) * DAY_NS);
    if let Some(age_ns) = age_ns.or_else(|| parse_duration(text).ok()?.as_nanos().try_into().ok()) {
        return Some(Timestamp::from_nanos(now.nanos() - age_ns));
    }

    if let Some((date, clock)) = text.split_once(['T', ' ']) {
        return on_date(date, clock);
    }
    if !text.contains(':') {
        return on_date(text, "00:00");
    }
    // A time of day is its last occurrence.
    let first = on_date("1970-01-01", text)?;
    Some(Timestamp::from_nanos(now.nanos() - (now.nanos() - first.nanos()).rem_euclid(DAY_NS)))
}

fn on_date(date: &str, time: &str) -> Option<Timestamp> {
    let (clock, zone) = time.split_at(time.find(['Z', '+', '-']).unwrap_or(time.len()));
    let zone = if zone.is_empty() { "Z" } else { zone };
    let seconds = if clock.matches(':').count() == 1 { ":00" } else { "" };
    Timestamp::parse(&format!("{date}T{:0>8}{zone}", format!("{clock}{seconds}"))).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_an_age_a_time_of_day_or_a_date() {
        let now = Timestamp::parse("2030-05-10T08:00:00Z").unwrap();
        for (text, expected) in [
            ("90m", "2030-05-10 06:30:00"),
            ("3d", "2030-05-07 08:00:00"),
            ("3:10", "2030-05-10 03:10:00"),
            ("23:10:05", "2030-05-09 23:10:05"),
            ("09:30+02:00", "2030-05-10 07:30:00"),
            ("2030-05-01", "2030-05-01 00:00:00"),
            ("2030-05-01 03:10", "2030-05-01 03:10:00"),
            ("2030-05-01T03:10:07.5-01:00", "2030-05-01 04:10:07"),
            ("25:00", ""),
            ("last night", ""),
            ("", ""),
        ] {
            let parsed = parse(text, now).map(|time| to_second(time.seconds()));
            assert_eq!(parsed.unwrap_or_default(), expected, "{text}");
        }
    }
}
