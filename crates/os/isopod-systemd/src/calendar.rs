//! Calendar events such as `Mon..Fri *-*-* 03:00`, systemd.time(7).

use chrono::{DateTime, Datelike, NaiveDate, TimeZone, Weekday};
use chrono_tz::Tz;

/// systemd's last year.
const LAST_YEAR: u32 = 2199;

const SHORTHANDS: [(&str, &str); 9] = [
    ("minutely", "*:*:00"),
    ("hourly", "*:00:00"),
    ("daily", "00:00:00"),
    ("weekly", "Mon"),
    ("monthly", "*-*-01"),
    ("quarterly", "*-01,04,07,10-01"),
    ("semiannually", "*-01,07-01"),
    ("yearly", "*-01-01"),
    ("annually", "*-01-01"),
];

/// A set of points in time. Each field lists its values in ascending order.
#[derive(Debug, Clone)]
pub(crate) struct Calendar {
    /// Days since Monday.
    weekdays: Vec<u32>,
    years: Vec<u32>,
    months: Vec<u32>,
    days: Vec<u32>,
    /// Whether `days` count from the month's end, with 1 as its last day.
    from_month_end: bool,
    hours: Vec<u32>,
    minutes: Vec<u32>,
    seconds: Vec<u32>,
    zone: Option<Tz>,
}

impl Calendar {
    /// Parses `[WEEKDAYS] [DATE] [TIME] [ZONE]`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let expand = |word| {
            let known = SHORTHANDS.iter().find(|(name, _)| name.eq_ignore_ascii_case(word));
            known.map_or(word, |(_, long)| long)
        };
        let mut words = text.split_whitespace().map(expand).peekable();
        words.peek()?;
        let is_numeric = |word: &str| !word.starts_with(char::is_alphabetic);
        let weekdays = words.next_if(|word| !is_numeric(word)).unwrap_or("Mon..Sun");
        let date = words.next_if(|word| is_numeric(word) && !word.contains(':')).unwrap_or("*-*");
        let time = words.next_if(|word| is_numeric(word)).unwrap_or("0:0");
        let zone = words.next().map(str::parse).transpose().ok()?;
        if words.next().is_some() {
            return None;
        }

        let from_month_end = date.contains('~');
        let (years, months, days) = match date.split(['-', '~']).collect::<Vec<_>>()[..] {
            [months, days] => ("*", months, days),
            [years, months, days] => (years, months, days),
            _ => return None,
        };
        let (hours, minutes, seconds) = match time.split(':').collect::<Vec<_>>()[..] {
            [hours, minutes] => (hours, minutes, "0"),
            [hours, minutes, seconds] => (hours, minutes, seconds),
            _ => return None,
        };
        Some(Self {
            weekdays: parse_weekdays(weekdays)?,
            years: field(years, 1970, LAST_YEAR)?,
            months: field(months, 1, 12)?,
            days: if from_month_end { last_days(days)? } else { field(days, 1, 31)? },
            from_month_end,
            hours: field(hours, 0, 23)?,
            minutes: field(minutes, 0, 59)?,
            seconds: field(seconds, 0, 59)?,
            zone,
        })
    }

    /// Returns the first event after a Unix time. A local time that a change to daylight saving
    /// time skips has no event, and one that occurs twice has one.
    pub(crate) fn next_after(&self, seconds: i64, local_zone: Tz) -> Option<i64> {
        let zone = self.zone.unwrap_or(local_zone);
        let now = DateTime::from_timestamp(seconds, 0)?.with_timezone(&zone).naive_local();
        let dates = now.date().iter_days().take_while(|date| date.year() <= LAST_YEAR as i32);

        for date in dates.filter(|date| self.has_date(*date)) {
            for &hour in &self.hours {
                let minutes = self.minutes.iter();
                let times = minutes
                    .flat_map(|minute| self.seconds.iter().map(move |second| (minute, second)));
                let event = times
                    .filter_map(|(&minute, &second)| date.and_hms_opt(hour, minute, second))
                    .filter(|time| *time > now)
                    .filter_map(|time| {
                        Some(zone.from_local_datetime(&time).earliest()?.timestamp())
                    })
                    .find(|event| *event > seconds);
                if event.is_some() {
                    return event;
                }
            }
        }
        None
    }

    fn has_date(&self, date: NaiveDate) -> bool {
        let day = match self.from_month_end {
            true => u32::from(date.num_days_in_month()) + 1 - date.day(),
            false => date.day(),
        };
        self.days.contains(&day)
            && self.months.contains(&date.month())
            && self.weekdays.contains(&date.weekday().num_days_from_monday())
            && self.years.contains(&date.year().unsigned_abs())
    }
}

/// Parses a list of `VALUE`, `FIRST..LAST` or `*`, each with an optional `/STEP`.
fn field(text: &str, least: u32, most: u32) -> Option<Vec<u32>> {
    let number = |text: &str| text.parse().ok().filter(|number| (least..=most).contains(number));
    let mut values = Vec::new();
    for item in text.split(',') {
        let (range, step) = item.split_once('/').unwrap_or((item, "1"));
        let (first, last) = match range.split_once("..") {
            Some((first, last)) => (number(first)?, number(last)?),
            None if range == "*" => (least, most),
            None if item.contains('/') => (number(range)?, most),
            None => (number(range)?, number(range)?),
        };
        values.extend((first..=last).step_by(step.parse().ok().filter(|&step| step > 0)?));
    }
    values.sort_unstable();
    values.dedup();
    (!values.is_empty()).then_some(values)
}

/// Parses days that count from the month's end. A repetition runs towards that end.
fn last_days(text: &str) -> Option<Vec<u32>> {
    let Some((first, step)) = text.split_once('/') else { return field(text, 1, 31) };
    let first: u32 = first.parse().ok().filter(|first| (1..=31).contains(first))?;
    Some((1..=first).rev().step_by(step.parse().ok().filter(|&step| step > 0)?).collect())
}

fn parse_weekdays(text: &str) -> Option<Vec<u32>> {
    let day = |name: &str| Some(name.parse::<Weekday>().ok()?.num_days_from_monday());
    let mut days = Vec::new();
    for item in text.trim_end_matches(',').split(',') {
        let (first, last) = item.split_once("..").or(item.split_once('-')).unwrap_or((item, item));
        days.extend(day(first)?..=day(last)?);
    }
    (!days.is_empty()).then_some(days)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_follow_the_calendar() {
        // This is a Wednesday.
        let now = DateTime::parse_from_rfc3339("2027-03-24T10:20:30Z").unwrap().timestamp();
        for (text, expected) in [
            ("daily", "2027-03-25 00:00:00"),
            ("weekly", "2027-03-29 00:00:00"),
            ("quarterly", "2027-04-01 00:00:00"),
            ("*:0/15", "2027-03-24 10:30:00"),
            ("*:*:30", "2027-03-24 10:21:30"),
            ("Sat,Sun 3:00", "2027-03-27 03:00:00"),
            ("Mon..Fri *-*-* 08..09:05:07", "2027-03-25 08:05:07"),
            ("*-02-29", "2028-02-29 00:00:00"),
            ("*-04~01 12:00", "2027-04-30 12:00:00"),
            ("Mon *-05~07/1", "2027-05-31 00:00:00"),
            ("daily Europe/Berlin", "2027-03-24 23:00:00"),
            ("Sun 02:30 Europe/Berlin", "2027-04-04 00:30:00"),
            ("2020-01-01", "never"),
            ("*-02-30", "never"),
        ] {
            let next = Calendar::parse(text).unwrap().next_after(now, Tz::UTC);
            let next = next.and_then(|seconds| DateTime::from_timestamp(seconds, 0));
            assert_eq!(
                next.map_or("never".into(), |time| time.naive_utc().to_string()),
                expected,
                "{text}"
            );
        }
        for text in ["", "dayly", "25:00", "*:0/0", "*-13-01", "1", "daily Mars/Base", "1:2 UTC x"]
        {
            assert!(Calendar::parse(text).is_none(), "{text}");
        }
    }
}
