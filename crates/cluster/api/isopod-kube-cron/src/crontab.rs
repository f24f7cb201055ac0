//! The rules of Debian's cron in which a scheduled service differs from a CronJob.

use chrono::{DateTime, TimeZone};
use chrono_tz::Tz;
use isopod_kube_schema::Calendar;

use crate::{SEARCH_S, search};

const DAY_S: i64 = 86_400;
const WEEKDAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];

/// Rewrites an expression in which Sunday may be 7, as in crontab(5), into one that a CronJob
/// takes. Anything else stays as it is, mistakes included.
#[must_use]
pub fn with_sunday_as_zero(expression: &str) -> String {
    let fields: Vec<&str> = expression.split_whitespace().collect();
    let [minutes, hours, days, months, weekdays] = fields[..] else {
        return expression.to_owned();
    };

    let ranges = weekdays.split(',').map(|range| days_up_to_seven(range).unwrap_or(range.into()));
    let rewritten = Vec::from_iter(ranges).join(",");
    if rewritten == weekdays {
        return expression.to_owned();
    }
    format!("{minutes} {hours} {days} {months} {rewritten}")
}

/// Lists the days of a range that ends with 7: `5-7` gives `5,6,0`.
fn days_up_to_seven(text: &str) -> Option<String> {
    let (range, step) = text.split_once('/').unwrap_or((text, "1"));
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    let step = step.parse::<usize>().ok().filter(|step| *step > 0)?;
    let named = WEEKDAYS.iter().position(|name| name.eq_ignore_ascii_case(first));
    let first = named.or_else(|| first.parse().ok())?;
    if last.parse() != Ok(7) || first > 7 {
        return None;
    }

    let days = (first..=7).step_by(step).map(|day| (day % 7).to_string());
    Some(Vec::from_iter(days).join(","))
}

/// Returns whether a job runs at fixed times of day: cron(8) looks for a `*` at the start of the
/// minute and of the hour. Other jobs keep their rhythm when the clocks change.
pub(crate) fn has_fixed_times(expression: &str) -> bool {
    let mut minute_and_hour = expression.split_whitespace().take(2);
    expression != "@hourly" && minute_and_hour.all(|field| !field.starts_with(['*', '?']))
}

/// Returns the latest run in `(since, now]` and the first one after `now`, where each local time
/// that the calendar names has exactly one run.
///
/// The search is in local times, counted as if they were UTC, which has no gaps and no repetitions.
pub(crate) fn around(
    calendar: &Calendar,
    zone: Tz,
    since: i64,
    now: i64,
) -> (Option<i64>, Option<i64>) {
    let Some(utc_now) = DateTime::from_timestamp(now, 0) else { return (None, None) };
    let local_now = utc_now.with_timezone(&zone).naive_local().and_utc().timestamp();
    let minute = local_now - local_now.rem_euclid(60);

    let runs = |start: i64, direction: i64, span: i64| {
        let find = move |from| search(calendar, Tz::UTC, from, direction, span);
        let locals = std::iter::successors(find(start), move |local| find(local + direction * 60));
        locals.map_while(move |local| run_time(zone, local))
    };

    // While an hour is repeated, local times after the present one have had their runs already.
    let span = (now - since).min(SEARCH_S) + 2 * DAY_S;
    let last = runs(minute + DAY_S, -1, span).find(|time| *time <= now);
    let next = runs(minute, 1, SEARCH_S).find(|time| *time > now);
    (last.filter(|time| *time > since), next)
}

/// Returns the time at which the clocks first reach or pass a local time. No zone has skipped more
/// than a day.
fn run_time(zone: Tz, local: i64) -> Option<i64> {
    (local..=local + DAY_S).step_by(60).find_map(|local| {
        let local = DateTime::from_timestamp(local, 0)?.naive_utc();
        Some(zone.from_local_datetime(&local).earliest()?.timestamp())
    })
}

#[cfg(test)]
mod tests {
    use isopod_kube_schema::{format_time, parse_time};

    use super::*;
    use crate::Timetable;

    /// Returns the runs in UTC within `hours` after a time, as seen by a scheduler that looks each minute.
    fn runs(expression: &str, zone: &str, from: &str, hours: i64) -> String {
        let timetable = Timetable::parse_crontab(expression, zone).unwrap();
        let start = parse_time(&format!("{from}:00:00Z")).unwrap().0;

        let mut seen = Vec::new();
        let mut since = start;
        let mut announced = timetable.around(since, since).1;
        for now in (start..start + hours * 3600).step_by(60) {
            let (last, next) = timetable.around(since, now);
            assert_eq!(last, announced.filter(|time| *time == now), "{expression} at {now}");
            announced = next;
            if let Some(time) = last {
                seen.push(format_time(time).unwrap()[11..16].to_owned());
                since = time;
            }
        }
        seen.join(" ")
    }

    #[test]
    fn a_fixed_time_has_one_run_when_the_clocks_change() {
        for (expression, zone, from, expected) in [
            // At 01:00 UTC, Berlin goes from 02:00 to 03:00 in March, and from 03:00 to 02:00 in October.
            ("30 2 * * *", "Europe/Berlin", "2026-03-28T23", "01:00"),
            ("30 2 29 3 *", "Europe/Berlin", "2026-03-28T23", "01:00"),
            ("0,30 2,3 * * *", "Europe/Berlin", "2026-03-28T23", "01:00 01:30"),
            ("30 2 * * *", "Europe/Berlin", "2026-10-24T23", "00:30"),
            ("30 1-3 * * 7", "Europe/Berlin", "2026-10-24T23", "23:30 00:30 02:30"),
            // Wildcards keep their rhythm.
            ("30 * * * *", "Europe/Berlin", "2026-10-24T23", "23:30 00:30 01:30 02:30"),
            ("@hourly", "Europe/Berlin", "2026-10-24T23", "00:00 01:00 02:00"),
            ("*/30 2 * * *", "Europe/Berlin", "2026-03-28T23", ""),
            // Santiago skips midnight, and Lord Howe half an hour.
            ("@daily", "America/Santiago", "2026-09-06T02", "04:00"),
            ("15 2 * * *", "Australia/Lord_Howe", "2026-10-03T14", "15:30"),
        ] {
            assert_eq!(runs(expression, zone, from, 4), expected, "{expression} {zone} {from}");
        }
    }

    #[test]
    fn a_date_that_does_not_exist_has_no_run() {
        let timetable = Timetable::parse_crontab("0 0 30 2 *", "UTC").unwrap();
        assert_eq!(timetable.around(0, 0), (None, None));
    }

    #[test]
    fn sunday_may_be_seven() {
        for (weekdays, expected) in [
            ("7", "0"),
            ("1,7", "1,0"),
            ("FRI-7", "5,6,0"),
            ("1-7/2", "1,3,5,0"),
            ("2-7/2", "2,4,6"),
            ("*/7", "*/7"),
            ("8", "8"),
            ("9-7", "9-7"),
            ("1-7/0", "1-7/0"),
        ] {
            let rewritten = with_sunday_as_zero(&format!("7 7 7 7 {weekdays}"));
            assert_eq!(rewritten, format!("7 7 7 7 {expected}"));
        }
        assert!(Timetable::parse("0 0 * * 7", "UTC").is_err(), "a CronJob refuses it");
    }
}
