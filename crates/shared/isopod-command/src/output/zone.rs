//! Times in the user's zone.

use isopod_base::times::Timestamp;
use isopod_sys::local_time::{Zone, zone_at};

/// `2026-11-24 13:12:53 +0100 CET`: a time in the user's zone, as Go prints one.
pub fn local_time(seconds: i64) -> String {
    in_zone(seconds, &zone_at(seconds))
}

fn in_zone(seconds: i64, zone: &Zone) -> String {
    let shifted = i128::from(seconds) + i128::from(zone.offset_seconds);
    let text = Timestamp::from_nanos(shifted * 1_000_000_000).rfc3339();
    let sign = if zone.offset_seconds < 0 { '-' } else { '+' };
    let minutes = zone.offset_seconds.unsigned_abs() / 60;
    match text.strip_suffix('Z').and_then(|text| text.split_once('T')) {
        Some((date, time)) => {
            format!("{date} {time} {sign}{:02}{:02} {}", minutes / 60, minutes % 60, zone.name)
        }
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_its_offset_and_its_zone() {
        let zone = |offset_seconds, name: &str| Zone { offset_seconds, name: name.to_owned() };
        assert_eq!(in_zone(0, &zone(0, "UTC")), "1970-01-01 00:00:00 +0000 UTC");
        assert_eq!(in_zone(0, &zone(-12_600, "NST")), "1969-12-31 20:30:00 -0330 NST");
    }
}
