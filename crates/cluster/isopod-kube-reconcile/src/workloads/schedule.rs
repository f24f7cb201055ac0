//! The times that a CronJob's schedule names.

use chrono::{DateTime, Datelike, Timelike};
use chrono_tz::Tz;

const MONTHS: &str = "jan feb mar apr may jun jul aug sep oct nov dec";
const WEEKDAYS: &str = "sun mon tue wed thu fri sat";
/// A schedule that names no time within this span never fires. It covers any 29 February.
const SEARCH_S: i64 = 9 * 366 * 86_400;

/// All times are seconds since the Unix epoch.
pub(super) enum Schedule {
    Every(i64),
    /// A bit for each minute, hour, day, month and weekday.
    Calendar {
        fields: [u64; 5],
        needs_both_days: bool,
        zone: Tz,
    },
}

impl Schedule {
    pub(super) fn parse(text: &str, zone: Tz) -> Option<Self> {
        let text = match text.trim() {
            "@yearly" | "@annually" => "0 0 1 1 *",
            "@monthly" => "0 0 1 * *",
            "@weekly" => "0 0 * * 0",
            "@daily" | "@midnight" => "0 0 * * *",
            "@hourly" => "0 * * * *",
            other => other,
        };
        match text.split_whitespace().collect::<Vec<_>>()[..] {
            ["@every", period] => Some(Self::Every(duration_s(period)?.max(1))),
            [minute, hour, day, month, weekday] => {
                let fields = [
                    field(minute, 0, 59, "")?,
                    field(hour, 0, 23, "")?,
                    field(day, 1, 31, "")?,
                    field(month, 1, 12, MONTHS)?,
                    field(weekday, 0, 6, WEEKDAYS)?,
                ];
                let is_any =
                    |text: &str| text.split(',').any(|part| ["*", "?", "*/1"].contains(&part));
                Some(Self::Calendar {
                    fields,
                    needs_both_days: is_any(day) || is_any(weekday),
                    zone,
                })
            }
            _ => None,
        }
    }

    /// Returns the latest time in `(since, now]` and the first one after `now`.
    pub(super) fn around(&self, since: i64, now: i64) -> (Option<i64>, Option<i64>) {
        match self {
            Self::Every(period) => {
                let last = since + (now - since).max(0) / period * period;
                ((last > since).then_some(last), last.checked_add(*period))
            }
            Self::Calendar { .. } => {
                let minute = now - now.rem_euclid(60);
                let last = self
                    .search(minute, -1, (now - since).min(SEARCH_S))
                    .filter(|time| *time > since);
                (last, self.search(minute + 60, 1, SEARCH_S))
            }
        }
    }

    /// Walks real minutes, so that a skipped local time never matches and a repeated one matches twice.
    fn search(&self, start: i64, direction: i64, span: i64) -> Option<i64> {
        let Self::Calendar { fields, needs_both_days, zone } = self else { return None };
        let mut time = start;
        while (time - start).abs() <= span {
            let local = DateTime::from_timestamp(time, 0)?.with_timezone(zone);
            let has = |index: usize, value: u32| fields[index] >> value & 1 == 1;
            let (day, weekday) =
                (has(2, local.day()), has(4, local.weekday().num_days_from_sunday()));
            let is_day = has(3, local.month())
                && if *needs_both_days { day && weekday } else { day || weekday };
            let minutes = match is_day && has(1, local.hour()) {
                true if has(0, local.minute()) => return Some(time),
                true => 1,
                false if direction > 0 => 60 - local.minute(),
                false => local.minute() + 1,
            };
            time += direction * 60 * i64::from(minutes);
        }
        None
    }
}

/// Returns the first time after `now` that a cron expression names in UTC. Returns `None` if the
/// expression is invalid or names none. Times are seconds since the Unix epoch.
pub fn next_time(expression: &str, now: i64) -> Option<i64> {
    Schedule::parse(expression, Tz::UTC)?.around(now, now).1
}

fn field(text: &str, least: u32, most: u32, names: &str) -> Option<u64> {
    let number = |word: &str| {
        let named =
            names.split_whitespace().zip(least..).find(|(name, _)| name.eq_ignore_ascii_case(word));
        named
            .map(|(_, value)| value)
            .or(word.parse().ok())
            .filter(|value| (least..=most).contains(value))
    };
    let mut bits = 0;
    for part in text.split(',').filter(|part| !part.is_empty()) {
        let (span, step) = part.split_once('/').unwrap_or((part, "1"));
        let range = match span.split_once('-') {
            _ if span == "*" || span == "?" => least..=most,
            Some((first, last)) => number(first)?..=number(last)?,
            None if part.contains('/') => number(span)?..=most,
            None => number(span)?..=number(span)?,
        };
        bits = range
            .step_by(step.parse().ok().filter(|step| *step > 0)?)
            .fold(bits, |bits, value| bits | 1 << value);
    }
    Some(bits)
}

fn duration_s(text: &str) -> Option<i64> {
    let part = |part: &str| {
        let (number, unit) = part.split_at_checked(part.len() - 1)?;
        let (_, factor) =
            [("h", 3600.0), ("m", 60.0), ("s", 1.0)].into_iter().find(|(own, _)| *own == unit)?;
        Some(number.parse::<f64>().ok()? * factor)
    };
    let seconds: f64 = text.split_inclusive(['h', 'm', 's']).map(part).sum::<Option<f64>>()?;
    Some(seconds as i64).filter(|seconds| *seconds < SEARCH_S)
}

#[cfg(test)]
mod tests {
    use isopod_kube_schema::{format_time, parse_time};

    use super::*;

    #[test]
    fn finds_the_last_and_the_next_time() {
        // A Saturday, the day before the clocks in Berlin skip from 02:00 to 03:00.
        let now = parse_time("2026-03-28T12:07:30Z").unwrap().0;
        for (text, zone, last, next) in [
            ("*/15 * * * *", Tz::UTC, "03-28T12:00", "2026-03-28T12:15"),
            ("5/20 9-17 * * MON-fri", Tz::UTC, "03-27T17:45", "2026-03-30T09:05"),
            ("0 0 1 * 0", Tz::UTC, "", "2026-03-29T00:00"),
            ("30 2 * * *", Tz::Europe__Berlin, "03-28T01:30", "2026-03-30T00:30"),
            ("@daily", Tz::Asia__Kolkata, "03-27T18:30", "2026-03-28T18:30"),
            ("0 0 29 2 *", Tz::UTC, "", "2028-02-29T00:00"),
            ("0 0 30 2 *", Tz::UTC, "", ""),
            ("@every 7h30m", Tz::UTC, "03-28T10:37", "2026-03-28T18:07"),
        ] {
            let found = Schedule::parse(text, zone).unwrap().around(now - 86_400, now);
            let show = |time: Option<i64>, from| {
                time.and_then(format_time).map_or(String::new(), |own| own[from..16].into())
            };
            assert_eq!((show(found.0, 5), show(found.1, 0)), (last.into(), next.into()), "{text}");
        }
    }
}
