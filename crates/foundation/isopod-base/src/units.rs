//! Sizes, durations and booleans as people read and write them.
//!
//! The forms are those of Docker's command line, so that scripts which read them go on working.

use std::time::Duration;

/// A text that is not a size.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid size: '{0}'")]
pub struct InvalidSize(pub String);

/// Reads a size with binary units: `512`, `10k`, `64MiB`, `1.5g` (1 k is 1024 bytes).
pub fn parse_bytes(text: &str) -> Result<u64, InvalidSize> {
    let invalid = || InvalidSize(text.chars().take(80).collect());
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let number: f64 = number.parse().map_err(|_| invalid())?;
    let unit = unit.trim_start().to_ascii_lowercase();
    let unit = unit.strip_suffix("ib").or_else(|| unit.strip_suffix('b')).unwrap_or(&unit);
    let power = match unit {
        "" => 0,
        "k" => 1,
        "m" => 2,
        "g" => 3,
        "t" => 4,
        "p" => 5,
        _ => return Err(invalid()),
    };
    let bytes = number * 1024f64.powi(power);
    if (0.0..9.3e18).contains(&bytes) { Ok(bytes as u64) } else { Err(invalid()) }
}

/// Four significant digits and a decimal unit: `1.84kB`, `187MB`.
#[must_use]
pub fn human_size(bytes: u64) -> String {
    scaled(bytes, 1000.0, &["B", "kB", "MB", "GB", "TB", "PB", "EB"])
}

/// Four significant digits and a binary unit: `1.797KiB`, `512MiB`.
#[must_use]
pub fn binary_size(bytes: u64) -> String {
    scaled(bytes, 1024.0, &["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"])
}

fn scaled(bytes: u64, base: f64, units: &[&str]) -> String {
    let mut value = bytes as f64;
    let mut unit = 0;
    while value >= base && unit + 1 < units.len() {
        value /= base;
        unit += 1;
    }
    format!("{}{}", significant(value, 4), units[unit])
}

/// [`human_size`] with a given number of significant digits.
#[must_use]
pub fn human_size_digits(bytes: u64, digits: usize) -> String {
    let mut value = bytes as f64;
    let mut unit = 0;
    let units = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    while value >= 1000.0 && unit + 1 < units.len() {
        value /= 1000.0;
        unit += 1;
    }
    format!("{}{}", significant(value, digits), units[unit])
}

/// `value` (0 to below 10,000) with at most `digits` significant digits, without trailing
/// zeros: C's `%.Ng`.
fn significant(value: f64, digits: usize) -> String {
    let whole = if value < 1.0 { 1 } else { value.log10().floor() as usize + 1 };
    let text = format!("{value:.*}", digits.saturating_sub(whole));
    if text.contains('.') {
        text.trim_end_matches('0').trim_end_matches('.').to_owned()
    } else {
        text
    }
}

/// A duration in words: `Less than a second`, `5 seconds`, `About an hour`, `3 weeks`.
#[must_use]
pub fn human_duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let minutes = seconds / 60;
    let hours = (seconds as f64 / 3600.0).round() as u64;
    match () {
        () if seconds < 1 => "Less than a second".to_owned(),
        () if seconds == 1 => "1 second".to_owned(),
        () if seconds < 60 => format!("{seconds} seconds"),
        () if minutes == 1 => "About a minute".to_owned(),
        () if minutes < 60 => format!("{minutes} minutes"),
        () if hours == 1 => "About an hour".to_owned(),
        () if hours < 48 => format!("{hours} hours"),
        () if hours < 24 * 7 * 2 => format!("{} days", hours / 24),
        () if hours < 24 * 30 * 2 => format!("{} weeks", hours / 24 / 7),
        () if hours < 24 * 365 * 2 => format!("{} months", hours / 24 / 30),
        () => format!("{} years", seconds / 3600 / 24 / 365),
    }
}

/// A text that is not a duration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("time: invalid duration {0:?}")]
pub struct InvalidDuration(pub String);

/// Writes a duration as Go does: `300ms`, `1m30s`, `1h0m0s`.
#[must_use]
pub fn go_duration(duration: Duration) -> String {
    let nanos = duration.as_nanos();
    let in_units = |unit: u128, name: &str| format!("{}{name}", nanos as f64 / unit as f64);
    match nanos {
        0 => "0s".into(),
        1..1_000 => in_units(1, "ns"),
        1_000..1_000_000 => in_units(1_000, "µs"),
        1_000_000..1_000_000_000 => in_units(1_000_000, "ms"),
        _ => {
            let minutes = duration.as_secs() / 60;
            let seconds = duration.as_secs() % 60;
            let rest = f64::from(duration.subsec_nanos()) / 1e9 + seconds as f64;
            match (minutes / 60, minutes % 60) {
                (0, 0) => format!("{rest}s"),
                (0, minutes) => format!("{minutes}m{rest}s"),
                (hours, minutes) => format!("{hours}h{minutes}m{rest}s"),
            }
        }
    }
}

/// Reads Go's durations: `300ms`, `1m30s`, `1.5h`, `0`. A minus sign is refused.
pub fn parse_duration(text: &str) -> Result<Duration, InvalidDuration> {
    let nanoseconds = unsigned_nanoseconds(text.strip_prefix('+').unwrap_or(text));
    let duration = nanoseconds.and_then(|nanoseconds| {
        let seconds = u64::try_from(nanoseconds / NANOSECONDS_PER_SECOND).ok()?;
        Some(Duration::new(seconds, (nanoseconds % NANOSECONDS_PER_SECOND) as u32))
    });
    duration.ok_or_else(|| invalid_duration(text))
}

/// Reads a duration as Go's `time.ParseDuration` does, sign included, and returns nanoseconds.
pub fn parse_signed_duration_ns(text: &str) -> Result<i64, InvalidDuration> {
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let magnitude = unsigned_nanoseconds(text.strip_prefix(['-', '+']).unwrap_or(text));
    let signed = magnitude.and_then(|magnitude| i128::try_from(magnitude).ok());
    signed.and_then(|it| i64::try_from(sign * it).ok()).ok_or_else(|| invalid_duration(text))
}

const NANOSECONDS_PER_SECOND: u128 = 1_000_000_000;

fn invalid_duration(text: &str) -> InvalidDuration {
    InvalidDuration(text.chars().take(80).collect())
}

/// Adds up a sequence of numbers with units. Integers keep long durations exact.
fn unsigned_nanoseconds(mut rest: &str) -> Option<u128> {
    if rest == "0" {
        return Some(0);
    }

    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut total: u128 = 0;
    loop {
        let (number, after) = rest.split_at(rest.find(|c| !is_numeric(c))?);
        let (unit, after) = after.split_at(after.find(is_numeric).unwrap_or(after.len()));
        let unit_ns = match unit {
            "ns" => 1,
            // Go accepts both the micro sign and the Greek letter.
            "us" | "µs" | "μs" => 1_000,
            "ms" => 1_000_000,
            "s" => NANOSECONDS_PER_SECOND,
            "m" => 60 * NANOSECONDS_PER_SECOND,
            "h" => 3600 * NANOSECONDS_PER_SECOND,
            _ => return None,
        };
        total = total.checked_add(scale_decimal(number, unit_ns)?)?;

        rest = after;
        if rest.is_empty() {
            return Some(total);
        }
    }
}

/// Multiplies a number such as `1.5`, `1.` or `.5` by `unit`, and rounds down.
fn scale_decimal(number: &str, unit: u128) -> Option<u128> {
    // Later digits of an hour are far below a nanosecond.
    const FRACTION_DIGITS_MAX: usize = 20;

    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') {
        return None;
    }

    let value =
        |digits: &str| if digits.is_empty() { Some(0) } else { digits.parse::<u128>().ok() };
    let fraction = &fraction[..fraction.len().min(FRACTION_DIGITS_MAX)];
    let fraction_ns = value(fraction)? * unit / 10_u128.pow(fraction.len() as u32);
    value(whole)?.checked_mul(unit)?.checked_add(fraction_ns)
}

/// Parses a boolean as Go's `strconv.ParseBool` does.
#[must_use]
pub fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signed_durations_are_read_as_in_go() {
        for (text, nanoseconds) in [
            ("-0", 0),
            ("+.5s", 500_000_000),
            ("1.s", 1_000_000_000),
            ("-1h30m", -5_400_000_000_000),
            ("1.9ns", 1),
            ("2562047h47m16.854775807s", i64::MAX),
            ("-2562047h47m16.854775808s", i64::MIN),
        ] {
            assert_eq!(parse_signed_duration_ns(text).ok(), Some(nanoseconds), "{text}");
        }
        for text in ["", "-", "1", ".s", "1.2.3s", "--1s", "1d", "2562047h47m16.854775808s"] {
            assert!(parse_signed_duration_ns(text).is_err(), "{text}");
        }
    }

    #[test]
    fn sizes_are_read() {
        for (text, bytes) in [
            ("0", 0),
            ("42", 42),
            ("10k", 10240),
            ("1.5g", 1_610_612_736),
            ("64MiB", 64 << 20),
            ("3 kb", 3072),
        ] {
            assert_eq!(parse_bytes(text), Ok(bytes), "{text}");
        }
        for text in ["", "k", "-1", "1x", "1.2.3", "9e9", "99999999p"] {
            assert!(parse_bytes(text).is_err(), "{text}");
        }
    }

    #[test]
    fn sizes_are_written() {
        for (bytes, text) in [
            (0, "0B"),
            (999, "999B"),
            (1840, "1.84kB"),
            (187_000_000, "187MB"),
            (1_234_567, "1.235MB"),
        ] {
            assert_eq!(human_size(bytes), text);
        }
        assert_eq!(binary_size(536_870_912), "512MiB");
        assert_eq!(human_size_digits(1_234_567, 3), "1.23MB");
    }

    #[test]
    fn durations_in_words() {
        for (seconds, text) in [
            (0, "Less than a second"),
            (1, "1 second"),
            (59, "59 seconds"),
            (61, "About a minute"),
            (150, "2 minutes"),
            (3600, "About an hour"),
            (7200, "2 hours"),
            (86_400 * 3, "3 days"),
            (86_400 * 21, "3 weeks"),
        ] {
            assert_eq!(human_duration(Duration::from_secs(seconds)), text);
        }
    }

    #[test]
    fn durations_are_written() {
        for text in ["0s", "50ms", "1.5ms", "20µs", "2.5s", "1m30s", "1h0m0s", "30h5m0.25s"] {
            assert_eq!(go_duration(parse_duration(text).expect("valid")), text);
        }
    }

    #[test]
    fn durations_are_read() {
        assert_eq!(parse_duration("1m30s"), Ok(Duration::from_secs(90)));
        assert_eq!(parse_duration("1.5h"), Ok(Duration::from_secs(5400)));
        assert_eq!(parse_duration("300ms"), Ok(Duration::from_millis(300)));
        for text in ["", "5", "s", "1x", "-1s"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }
}
