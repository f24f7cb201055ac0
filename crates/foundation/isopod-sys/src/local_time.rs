//! The user's time zone: compiled zones (RFC 9636) and POSIX's rules in `$TZ`.
//!
//! Not by the C library's `localtime_r`, which brings its streams and number parsers into a static
//! binary.

mod compiled;
mod rules;

use std::cell::RefCell;
use std::ffi::{OsStr, OsString};
use std::path::Path;

use compiled::Compiled;
use rules::Rules;

/// Where zones are by name.
const ZONES: &str = "/usr/share/zoneinfo";
/// The largest compiled zone has some 4 KB.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// The time zone that holds at a point in time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Zone {
    /// Seconds east of UTC.
    pub offset_seconds: i32,
    /// Its short name, such as `CEST`.
    pub name: String,
}

impl Zone {
    fn utc() -> Self {
        Self { offset_seconds: 0, name: "UTC".to_owned() }
    }
}

enum Source {
    Compiled(Compiled),
    Rules(Rules),
}

thread_local! {
    /// The zone that was read last, and the `$TZ` that asked for it.
    static KNOWN: RefCell<Option<(Option<OsString>, Source)>> = const { RefCell::new(None) };
}

/// The zone (`$TZ`, else /etc/localtime) at a number of seconds since 1970; UTC if that cannot
/// be determined.
#[must_use]
pub fn zone_at(seconds: i64) -> Zone {
    let wanted = std::env::var_os("TZ");
    KNOWN.with_borrow_mut(|known| {
        if known.as_ref().is_none_or(|(name, _)| *name != wanted) {
            let source = read(wanted.as_deref());
            *known = Some((wanted, source));
        }
        match known {
            Some((_, Source::Compiled(compiled))) => compiled.at(seconds),
            Some((_, Source::Rules(rules))) => rules.at(seconds),
            None => Zone::utc(),
        }
    })
}

/// Days since 1970 of a date of the Gregorian calendar; months may lie outside 1 to 12.
#[must_use]
pub const fn days_from_civil(year: i64, month: i64, day: i64) -> i64 {
    let year = year + (month - 1).div_euclid(12);
    let month = (month - 1).rem_euclid(12) + 1;
    // Years begin in March, so that the leap day is the last.
    let year = if month <= 2 { year - 1 } else { year };
    let era = year.div_euclid(400);
    let of_era = year.rem_euclid(400);
    let of_year = (153 * (if month > 2 { month - 3 } else { month + 9 }) + 2) / 5 + day - 1;
    era * 146_097 + of_era * 365 + of_era / 4 - of_era / 100 + of_year - 719_468
}

fn read(wanted: Option<&OsStr>) -> Source {
    let Some(wanted) = wanted else {
        return file(Path::new("/etc/localtime"))
            .map_or_else(|| Source::Rules(Rules::fixed(Zone::utc())), Source::Compiled);
    };
    let text = wanted.to_string_lossy();
    let text = text.strip_prefix(':').unwrap_or(&text);
    if text.is_empty() {
        return Source::Rules(Rules::fixed(Zone::utc()));
    }
    let zones = std::env::var_os("TZDIR").unwrap_or_else(|| ZONES.into());
    match file(&Path::new(&zones).join(text)) {
        Some(compiled) => Source::Compiled(compiled),
        None => Source::Rules(Rules::parse(text).unwrap_or_else(|| Rules::unknown(text))),
    }
}

fn file(path: &Path) -> Option<Compiled> {
    let status = std::fs::metadata(path).ok()?;
    if !status.is_file() || status.len() > MAX_FILE_BYTES {
        return None;
    }
    Compiled::parse(&std::fs::read(path).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_has_a_name_and_a_sane_offset() {
        let zone = zone_at(1_700_000_000);
        assert!(!zone.name.is_empty());
        assert!(zone.offset_seconds.abs() <= 14 * 3600);
    }
}
