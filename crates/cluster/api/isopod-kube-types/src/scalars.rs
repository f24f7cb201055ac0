//! The values that JSON holds as strings: times, quantities, bytes, schedules and index lists.

use std::fmt;
use std::num::NonZeroU64;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_kube_schema::{ScheduleError, format_micro_time, format_time, parse_time};
use serde_json::Value;

use crate::json::text;
use crate::{DecodeError, IndexSet, Json, Quantity, Schedule, serde_through_json};

/// The first and the last second that RFC 3339 can express.
const SECONDS_MIN: i64 = -62_167_219_200;
const SECONDS_MAX: i64 = 253_402_300_799;

/// A time in whole seconds. It counts from the year 0, so that an `Option` of it takes 8 bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(NonZeroU64);

impl Time {
    /// Takes seconds since the Unix epoch. The result lies within the years 0 to 9999.
    pub fn from_seconds(seconds: i64) -> Self {
        let elapsed = seconds.clamp(SECONDS_MIN, SECONDS_MAX).abs_diff(SECONDS_MIN);
        Self(NonZeroU64::MIN.saturating_add(elapsed))
    }

    /// Takes milliseconds since the Unix epoch, and rounds down.
    pub fn from_millis(millis: i64) -> Self {
        Self::from_seconds(millis.div_euclid(1000))
    }

    /// Returns the seconds since the Unix epoch.
    pub fn seconds(self) -> i64 {
        SECONDS_MIN + (self.0.get() - 1) as i64
    }

    /// Returns the milliseconds since the Unix epoch.
    pub fn millis(self) -> i64 {
        self.seconds() * 1000
    }
}

impl fmt::Display for Time {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&format_time(self.seconds()).unwrap_or_default())
    }
}

impl fmt::Debug for Time {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

impl Json for Time {
    fn from_json(value: &Value) -> Result<Self, DecodeError> {
        MicroTime::from_json(value).map(|precise| precise.time)
    }

    fn to_json(&self) -> Value {
        self.to_string().into()
    }
}

/// A time in microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MicroTime {
    time: Time,
    micros: u32,
}

impl MicroTime {
    /// Takes microseconds since the Unix epoch.
    pub fn from_micros(micros: i64) -> Self {
        let time = Time::from_seconds(micros.div_euclid(1_000_000));
        Self { time, micros: micros.rem_euclid(1_000_000) as u32 }
    }

    /// Returns the time in whole seconds.
    pub fn time(self) -> Time {
        self.time
    }
}

impl Json for MicroTime {
    fn from_json(value: &Value) -> Result<Self, DecodeError> {
        let (seconds, nanos) =
            parse_time(text(value)?).ok_or_else(|| DecodeError::expected("an RFC 3339 time"))?;
        Ok(Self { time: Time::from_seconds(seconds), micros: nanos / 1000 })
    }

    fn to_json(&self) -> Value {
        format_micro_time(self.time.seconds(), self.micros * 1000).into()
    }
}

impl Json for Quantity {
    fn from_json(value: &Value) -> Result<Self, DecodeError> {
        let parsed = match value {
            Value::Number(number) => number.to_string().parse(),
            _ => text(value)?.trim().parse(),
        };
        parsed.map_err(|_| DecodeError::expected("a quantity below 1e29"))
    }

    fn to_json(&self) -> Value {
        self.to_string().into()
    }
}

/// A number, or else a name or a percentage.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum IntOrString {
    /// A number.
    Int(i64),
    /// A port's name, or a percentage such as `25%`.
    String(String),
}

/// The direction in which a percentage is rounded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rounding {
    /// Towards zero.
    Down,
    /// Away from zero.
    Up,
}

impl IntOrString {
    /// Returns the number, or the percentage of `total`. Any other string counts as zero.
    pub fn scaled(&self, total: i64, rounding: Rounding) -> i64 {
        match self {
            Self::Int(number) => *number,
            Self::String(text) => {
                let percent = text.strip_suffix('%').and_then(|own| own.parse::<i32>().ok());
                let hundredths = i64::from(percent.unwrap_or(0)).saturating_mul(total);
                hundredths.saturating_add(if rounding == Rounding::Up { 99 } else { 0 }) / 100
            }
        }
    }
}

impl Default for IntOrString {
    fn default() -> Self {
        Self::Int(0)
    }
}

impl Json for IntOrString {
    fn from_json(value: &Value) -> Result<Self, DecodeError> {
        match value {
            Value::String(text) => Ok(Self::String(text.clone())),
            _ => i64::from_json(value).map(Self::Int),
        }
    }

    fn to_json(&self) -> Value {
        match self {
            Self::Int(number) => number.to_json(),
            Self::String(text) => text.to_json(),
        }
    }
}

/// Bytes, which JSON holds as base64. `Debug` shows only their number, since they may be secret.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Bytes(pub Vec<u8>);

impl From<&str> for Bytes {
    fn from(text: &str) -> Self {
        Self(text.as_bytes().to_vec())
    }
}

impl From<Vec<u8>> for Bytes {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }
}

impl fmt::Debug for Bytes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "<{} bytes>", self.0.len())
    }
}

impl Json for Bytes {
    fn from_json(value: &Value) -> Result<Self, DecodeError> {
        STANDARD.decode(text(value)?).map(Self).map_err(|_| DecodeError::expected("base64"))
    }

    fn to_json(&self) -> Value {
        STANDARD.encode(&self.0).into()
    }

    fn is_omitted(&self) -> bool {
        self.0.is_empty()
    }
}

/// A CronJob's schedule. A malformed one is kept, so that the controller can report it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct CronSchedule(pub String);

impl CronSchedule {
    /// Parses the schedule as validation does. Stray blanks, which stored ones may have, are ignored.
    pub fn parse(&self) -> Result<Schedule, ScheduleError> {
        Vec::from_iter(self.0.split_whitespace()).join(" ").parse()
    }
}

impl Json for CronSchedule {
    fn from_json(value: &Value) -> Result<Self, DecodeError> {
        String::from_json(value).map(Self)
    }

    fn to_json(&self) -> Value {
        self.0.to_json()
    }
}

/// A list of a Job's completion indexes, such as `1,3-5`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Indexes(String);

impl Indexes {
    /// Returns the indexes below `completions`. A Job that was scaled down may list higher ones.
    pub fn below(&self, completions: i64) -> IndexSet {
        IndexSet::from_stored(&self.0, completions)
    }
}

impl From<&IndexSet> for Indexes {
    fn from(set: &IndexSet) -> Self {
        Self(set.to_string())
    }
}

impl Json for Indexes {
    fn from_json(value: &Value) -> Result<Self, DecodeError> {
        String::from_json(value).map(Self)
    }

    fn to_json(&self) -> Value {
        self.0.to_json()
    }

    fn is_omitted(&self) -> bool {
        self.0.is_empty()
    }
}

serde_through_json!(Time);
serde_through_json!(IntOrString);
