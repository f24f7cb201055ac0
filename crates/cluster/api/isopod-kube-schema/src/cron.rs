//! The schedule of a CronJob: five fields, or a descriptor such as `@daily`.
//!
//! Validation and the controller both use this parser, so every accepted schedule can run. The
//! grammar and the messages are those of `robfig/cron`, which Kubernetes uses.

use std::str::FromStr;

use isopod_base::units::parse_duration;

/// The longest duration of Go, which counts nanoseconds in 64 bits.
const PERIOD_MAX_S: u64 = i64::MAX as u64 / 1_000_000_000;

/// A parsed schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Schedule {
    /// `@every`, with its period in seconds, which is at least 1.
    Every(i64),
    /// Five fields.
    Calendar(Calendar),
}

/// The minutes of local time that five fields name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Calendar {
    minutes: Values,
    hours: Values,
    days: Values,
    months: Values,
    weekdays: Values,
}

/// A malformed schedule.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ScheduleError(String);

/// The values of one field.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Values {
    bits: u64,
    /// Whether the field has a `*` without a step.
    is_wildcard: bool,
}

/// The range of a field, and the names of its values from the least.
struct Bounds {
    least: u64,
    most: u64,
    names: &'static str,
}

const MINUTES: Bounds = Bounds { least: 0, most: 59, names: "" };
const HOURS: Bounds = Bounds { least: 0, most: 23, names: "" };
const DAYS: Bounds = Bounds { least: 1, most: 31, names: "" };
const MONTHS: Bounds =
    Bounds { least: 1, most: 12, names: "jan feb mar apr may jun jul aug sep oct nov dec" };
const WEEKDAYS: Bounds = Bounds { least: 0, most: 6, names: "sun mon tue wed thu fri sat" };

type Result<T> = std::result::Result<T, ScheduleError>;

impl FromStr for Schedule {
    type Err = ScheduleError;

    fn from_str(text: &str) -> Result<Self> {
        if let Some(period) = text.strip_prefix("@every ") {
            return period_s(period).map(Self::Every);
        }
        let fields = match text {
            "@yearly" | "@annually" => "0 0 1 1 *",
            "@monthly" => "0 0 1 * *",
            "@weekly" => "0 0 * * 0",
            "@daily" | "@midnight" => "0 0 * * *",
            "@hourly" => "0 * * * *",
            _ if text.starts_with('@') => return fail(format!("unrecognized descriptor: {text}")),
            _ => text,
        };

        let words: Vec<&str> = fields.split_whitespace().collect();
        let [minutes, hours, days, months, weekdays] = words[..] else {
            let found = words.len();
            return fail(format!(
                "expected exactly 5 fields, found {found}: [{}]",
                words.join(" ")
            ));
        };
        Ok(Self::Calendar(Calendar {
            minutes: MINUTES.parse_field(minutes)?,
            hours: HOURS.parse_field(hours)?,
            days: DAYS.parse_field(days)?,
            months: MONTHS.parse_field(months)?,
            weekdays: WEEKDAYS.parse_field(weekdays)?,
        }))
    }
}

impl Calendar {
    /// Returns whether the schedule names a date. Months and days count from 1, and Sunday is 0.
    pub fn has_date(&self, month: u32, day: u32, weekday: u32) -> bool {
        let has_day = self.days.contains(day);
        let has_weekday = self.weekdays.contains(weekday);
        // As in crontab(5), either of the two fields suffices if both are restricted.
        let needs_both = self.days.is_wildcard || self.weekdays.is_wildcard;
        self.months.contains(month)
            && if needs_both { has_day && has_weekday } else { has_day || has_weekday }
    }

    /// Returns whether the schedule names an hour of the day.
    pub fn has_hour(&self, hour: u32) -> bool {
        self.hours.contains(hour)
    }

    /// Returns whether the schedule names a minute of the hour.
    pub fn has_minute(&self, minute: u32) -> bool {
        self.minutes.contains(minute)
    }
}

impl Values {
    fn contains(self, value: u32) -> bool {
        self.bits.unbounded_shr(value) & 1 == 1
    }
}

impl Bounds {
    fn parse_field(&self, text: &str) -> Result<Values> {
        let mut values = Values::default();
        for range in text.split(',').filter(|range| !range.is_empty()) {
            let range = self.parse_range(range)?;
            values.bits |= range.bits;
            values.is_wildcard |= range.is_wildcard;
        }
        Ok(values)
    }

    /// Parses `*`, `N` or `N-M`, with an optional `/STEP`.
    fn parse_range(&self, text: &str) -> Result<Values> {
        let parts: Vec<&str> = text.split('/').collect();
        let ends: Vec<&str> = parts[0].split('-').collect();
        let is_all = matches!(ends[0], "*" | "?");
        let start = if is_all { self.least } else { self.parse_value(ends[0])? };
        let end = match ends[1..] {
            _ if is_all => self.most,
            // `N/STEP` runs to the end of the field.
            [] if parts.len() > 1 => self.most,
            [] => start,
            [end] => self.parse_value(end)?,
            _ => return fail(format!("too many hyphens: {text}")),
        };
        let step = match parts[1..] {
            [] => 1,
            [step] => parse_number(step)?,
            _ => return fail(format!("too many slashes: {text}")),
        };

        let Self { least, most, .. } = *self;
        if start < least {
            return fail(format!("beginning of range ({start}) below minimum ({least}): {text}"));
        }
        if end > most {
            return fail(format!("end of range ({end}) above maximum ({most}): {text}"));
        }
        if start > end {
            return fail(format!(
                "beginning of range ({start}) beyond end of range ({end}): {text}"
            ));
        }
        if step == 0 {
            return fail(format!("step of range should be a positive number: {text}"));
        }

        let values = (start..=end).filter(|value| (value - start).is_multiple_of(step));
        let bits = values.fold(0, |bits, value| bits | 1 << value);
        Ok(Values { bits, is_wildcard: is_all && step == 1 })
    }

    fn parse_value(&self, word: &str) -> Result<u64> {
        let mut named = self.names.split_whitespace().zip(self.least..);
        match named.find(|(name, _)| name.eq_ignore_ascii_case(word)) {
            Some((_, value)) => Ok(value),
            None => parse_number(word),
        }
    }
}

fn parse_number(word: &str) -> Result<u64> {
    let Ok(number) = word.parse::<i64>() else {
        return fail(format!(
            "failed to parse int from {word}: strconv.Atoi: parsing {word:?}: invalid syntax"
        ));
    };
    u64::try_from(number)
        .or_else(|_| fail(format!("negative number ({number}) not allowed: {word}")))
}

/// Parses a duration of Go. One of less than a second, even a negative one, means a second.
fn period_s(text: &str) -> Result<i64> {
    let magnitude = text.strip_prefix('-').unwrap_or(text);
    match parse_duration(magnitude).map(|period| period.as_secs()) {
        Ok(0) => Ok(1),
        Ok(..=PERIOD_MAX_S) if text.starts_with('-') => Ok(1),
        Ok(seconds @ ..=PERIOD_MAX_S) => Ok(seconds as i64),
        _ => {
            let fault = describe_duration_fault(magnitude);
            fail(format!("failed to parse duration @every {text}: time: {fault} {text:?}"))
        }
    }
}

fn describe_duration_fault(text: &str) -> String {
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let is_unknown = |unit: &&str| !unit.is_empty() && parse_duration(&format!("1{unit}")).is_err();
    match text.split(is_numeric).find(is_unknown) {
        _ if !text.starts_with(is_numeric) => "invalid duration".into(),
        Some(unit) => format!("unknown unit {unit:?} in duration"),
        None if text.ends_with(is_numeric) => "missing unit in duration".into(),
        None => "invalid duration".into(),
    }
}

fn fail<T>(message: String) -> Result<T> {
    Err(ScheduleError(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn periods_are_durations_of_go() {
        for (period, seconds) in [("1h30m", 5400), ("2500ms", 2), ("5us", 1), ("-1h", 1), ("0", 1)]
        {
            assert_eq!(
                format!("@every {period}").parse(),
                Ok(Schedule::Every(seconds)),
                "{period}"
            );
        }
        assert!("@every 3000000h".parse::<Schedule>().is_err());
    }
}
