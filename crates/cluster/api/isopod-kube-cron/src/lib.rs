//! The times that a cron schedule names in a time zone, for CronJobs and scheduled services.
//!
//! ```
//! let timetable = isopod_kube_cron::Timetable::parse("30 2 * * *", "UTC")?;
//! assert_eq!(timetable.around(0, 60), (None, Some(9000)));
//! # Ok::<(), isopod_kube_cron::TimetableError>(())
//! ```

mod crontab;

pub use crontab::with_sunday_as_zero;

use chrono::{DateTime, Datelike, Offset, Timelike};
use chrono_tz::Tz;
use isopod_kube_schema::{Calendar, Schedule, ScheduleError};

/// A schedule that names no time within this span never fires. It covers any 29 February.
const SEARCH_S: i64 = 9 * 366 * 86_400;

/// The reason why there is no timetable.
#[derive(Debug, thiserror::Error)]
pub enum TimetableError {
    /// The expression is malformed.
    #[error(transparent)]
    Schedule(#[from] ScheduleError),
    /// No time zone has this name.
    #[error("unknown time zone {0:?}: expected a name such as Europe/Berlin or UTC")]
    Zone(String),
}

/// A schedule in a time zone. All times are seconds since the Unix epoch.
#[derive(Debug, Clone, Copy)]
pub struct Timetable {
    schedule: Schedule,
    zone: Tz,
    /// Whether a local time has one run even if the clocks skip or repeat it.
    has_fixed_times: bool,
}

impl Timetable {
    /// Puts a schedule in a time zone.
    pub fn new(schedule: Schedule, zone: Tz) -> Self {
        Self { schedule, zone, has_fixed_times: false }
    }

    /// Parses a cron expression and the IANA name of a time zone.
    pub fn parse(expression: &str, zone: &str) -> Result<Self, TimetableError> {
        let schedule = expression.parse()?;
        let zone = zone.parse().map_err(|_| TimetableError::Zone(zone.to_owned()))?;
        Ok(Self::new(schedule, zone))
    }

    /// Like [`Self::parse`], with two rules of Debian's cron that Kubernetes lacks. Sunday may be 7.
    /// A fixed time of day that the clocks skip runs when they change, and one that they repeat
    /// runs only the first time.
    pub fn parse_crontab(expression: &str, zone: &str) -> Result<Self, TimetableError> {
        let timetable = Self::parse(&with_sunday_as_zero(expression), zone)?;
        Ok(Self { has_fixed_times: crontab::has_fixed_times(expression), ..timetable })
    }

    /// Returns the latest time in `(since, now]` and the first one after `now`.
    pub fn around(&self, since: i64, now: i64) -> (Option<i64>, Option<i64>) {
        match &self.schedule {
            Schedule::Every(period) => {
                let last = since + (now - since).max(0) / period * period;
                ((last > since).then_some(last), last.checked_add(*period))
            }
            Schedule::Calendar(calendar) if self.has_fixed_times => {
                crontab::around(calendar, self.zone, since, now)
            }
            Schedule::Calendar(calendar) => {
                let minute = now - now.rem_euclid(60);
                let last = search(calendar, self.zone, minute, -1, (now - since).min(SEARCH_S));
                let next = search(calendar, self.zone, minute + 60, 1, SEARCH_S);
                (last.filter(|time| *time > since), next)
            }
        }
    }
}

/// Returns the nearest time that the calendar names, at most `span` seconds from the whole minute
/// `start`. `direction` is 1 to search forwards and -1 to search backwards.
///
/// The search walks real minutes, so a skipped local time never matches and a repeated one matches
/// twice.
fn search(calendar: &Calendar, zone: Tz, start: i64, direction: i64, span: i64) -> Option<i64> {
    let mut time = start;
    while (time - start).abs() <= span {
        let local = DateTime::from_timestamp(time, 0)?.with_timezone(&zone);
        let weekday = local.weekday().num_days_from_sunday();
        let is_day = calendar.has_date(local.month(), local.day(), weekday);
        let is_hour = is_day && calendar.has_hour(local.hour());
        if is_hour && calendar.has_minute(local.minute()) {
            return Some(time);
        }

        // A day that the calendar does not name is left in one step, unless the clocks change in it.
        let minute_of_day = i64::from(local.hour() * 60 + local.minute());
        let to_adjacent_day =
            if direction > 0 { 24 * 60 - minute_of_day } else { minute_of_day + 1 };
        let adjacent_day = time + direction * 60 * to_adjacent_day;
        let keeps_offset = |other: i64| {
            let other = DateTime::from_timestamp(other, 0).map(|it| it.with_timezone(&zone));
            other.is_some_and(|it| it.offset().fix() == local.offset().fix())
        };
        if !is_day && keeps_offset(adjacent_day) {
            time = adjacent_day;
            continue;
        }

        // An hour that the calendar does not name is left in one step.
        let to_adjacent_hour = if direction > 0 { 60 - local.minute() } else { local.minute() + 1 };
        let minutes = if is_hour { 1 } else { to_adjacent_hour };
        time += direction * 60 * i64::from(minutes);
    }
    None
}

#[cfg(test)]
mod tests {
    use isopod_kube_schema::{format_time, parse_time};

    use super::*;

    #[test]
    fn leaping_over_days_finds_what_a_walk_over_minutes_does() {
        // The clocks change at midnight in Havana and Beirut, and by half an hour on Lord Howe.
        let zones = [Tz::America__Havana, Tz::Asia__Beirut, Tz::Australia__Lord_Howe];
        let first = parse_time("2026-03-01T00:00:00Z").unwrap().0;
        for (zone, text) in
            zones.into_iter().flat_map(|it| [(it, "0 0 * * 1"), (it, "59 23 * * 6")])
        {
            let Ok(Schedule::Calendar(calendar)) = text.parse() else { panic!("{text}") };
            let is_named = |time: &i64| search(&calendar, zone, *time, 1, 0).is_some();
            let runs = Vec::from_iter((first..first + 45 * 86_400).step_by(60).filter(is_named));

            assert!(runs.len() > 5, "{text} in {zone}");
            for pair in runs.windows(2) {
                let next = search(&calendar, zone, pair[0] + 60, 1, SEARCH_S);
                let last = search(&calendar, zone, pair[1] - 60, -1, SEARCH_S);
                assert_eq!([last, next], [Some(pair[0]), Some(pair[1])], "{text} in {zone}");
            }
        }
    }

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
            ("@every 27000000ms", Tz::UTC, "03-28T10:37", "2026-03-28T18:07"),
            ("@every 7h30m", Tz::UTC, "03-28T10:37", "2026-03-28T18:07"),
        ] {
            let schedule = text.parse().unwrap();
            let found = Timetable::new(schedule, zone).around(now - 86_400, now);
            let show = |time: Option<i64>, from| {
                time.and_then(format_time).map_or(String::new(), |own| own[from..16].into())
            };
            assert_eq!((show(found.0, 5), show(found.1, 0)), (last.into(), next.into()), "{text}");
        }
    }
}
