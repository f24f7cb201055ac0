//! Timestamps and durations.

use chrono::{DateTime, Datelike, FixedOffset, NaiveDateTime, TimeDelta, Timelike, Utc};

use crate::Value::{self, Duration, Int, Timestamp};
use crate::{Error, Evaluator, Result, fail};

pub(super) const NAMES: &str = "duration timestamp getFullYear getMonth getDate getDayOfMonth getDayOfWeek \
    getDayOfYear getHours getMinutes getSeconds getMilliseconds";

pub(super) fn call<'a>(
    _: &mut Evaluator<'a>,
    name: &str,
    arguments: &[Value<'a>],
) -> Result<Value<'a>> {
    let converted = |value: Option<Value<'a>>| {
        value.map_or_else(|| fail(format!("type conversion error to '{name}'")), Ok)
    };

    match (name, arguments) {
        ("duration", [value @ Duration(_)]) | ("timestamp", [value @ Timestamp(_)]) => {
            Ok(value.clone())
        }
        ("duration", [Value::String(text)]) => converted(parse_duration(text).map(Duration)),
        ("timestamp", [Value::String(text)]) => converted(parse_timestamp(text).map(Timestamp)),
        ("timestamp", [Int(seconds)]) => {
            converted(DateTime::from_timestamp(*seconds, 0).map(Timestamp))
        }
        ("getHours", [Duration(span)]) => Ok(Int(span.num_hours())),
        ("getMinutes", [Duration(span)]) => Ok(Int(span.num_minutes())),
        ("getSeconds", [Duration(span)]) => Ok(Int(span.num_seconds())),
        ("getMilliseconds", [Duration(span)]) => Ok(Int(span.num_milliseconds())),
        (_, [Timestamp(time)]) => component(name, time.naive_utc()),
        (_, [Timestamp(time), Value::String(zone)]) if (1..=9999).contains(&time.year()) => {
            match (zone.parse::<chrono_tz::Tz>(), zone.parse::<FixedOffset>()) {
                (Ok(zone), _) => component(name, time.with_timezone(&zone).naive_local()),
                (_, Ok(offset)) => component(name, time.with_timezone(&offset).naive_local()),
                _ => fail(format!("unknown time zone {zone}")),
            }
        }
        _ => Err(Error::Overload),
    }
}

fn component<'a>(name: &str, time: NaiveDateTime) -> Result<Value<'a>> {
    Ok(Int(match name {
        "getFullYear" => time.year().into(),
        "getMonth" => time.month0().into(),
        "getDate" => time.day().into(),
        "getDayOfMonth" => time.day0().into(),
        "getDayOfWeek" => time.weekday().num_days_from_sunday().into(),
        "getDayOfYear" => time.ordinal0().into(),
        "getHours" => time.hour().into(),
        "getMinutes" => time.minute().into(),
        "getSeconds" => time.second().into(),
        "getMilliseconds" => (time.nanosecond() / 1_000_000).into(),
        _ => return Err(Error::Overload),
    }))
}

pub(crate) fn parse_timestamp(text: &str) -> Option<DateTime<Utc>> {
    DateTime::parse_from_rfc3339(text).ok().map(|time| time.to_utc())
}

/// Parses Go's notation, such as `1h30m` or `-1.5s`.
pub(crate) fn parse_duration(text: &str) -> Option<TimeDelta> {
    isopod_base::units::parse_signed_duration_ns(text).ok().map(TimeDelta::nanoseconds)
}
