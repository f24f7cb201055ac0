//! The `[Timer]` section of systemd.timer(5), and the times at which it elapses.

use chrono_tz::Tz;

use crate::calendar::Calendar;
use crate::error::ValueError;
use crate::values::{boolean, milliseconds};

/// A timer's settings.
#[derive(Debug, Clone, Default)]
pub struct Timer {
    /// The unit that it starts, if `Unit=` names one.
    pub unit: Option<String>,
    /// Whether a calendar event that was missed while the machine was off is made up for.
    pub persistent: bool,
    /// The longest random delay.
    pub random_delay_ms: u64,
    calendars: Vec<Calendar>,
    delays: Vec<(Origin, u64)>,
}

/// The events that a delay can count from.
#[derive(Debug, Clone, Copy)]
enum Origin {
    Boot,
    TimerStart,
    UnitStart,
    UnitEnd,
}

/// Past events: `*_ms` in milliseconds since the boot.
#[derive(Debug, Clone, Copy, Default)]
pub struct Observed {
    /// The timer's own start.
    pub timer_start_ms: u64,
    /// The last time at which the timer elapsed.
    pub elapsed_ms: Option<u64>,
    /// The unit's last start.
    pub unit_start_ms: Option<u64>,
    /// The end of the unit's last run.
    pub unit_end_ms: Option<u64>,
}

impl Timer {
    /// Applies a key, and returns whether it is supported.
    pub fn assign(&mut self, key: &str, value: &str) -> Result<bool, ValueError> {
        let mut delay = |origin| {
            self.delays.extend(milliseconds(value)?.map(|delay_ms| (origin, delay_ms)));
            Ok::<_, ValueError>(())
        };
        match key {
            _ if key.starts_with("On") && value.is_empty() => {
                self.calendars.clear();
                self.delays.clear();
            }
            "OnBootSec" | "OnStartupSec" => delay(Origin::Boot)?,
            "OnActiveSec" => delay(Origin::TimerStart)?,
            "OnUnitActiveSec" => delay(Origin::UnitStart)?,
            "OnUnitInactiveSec" => delay(Origin::UnitEnd)?,
            "OnCalendar" => {
                let invalid = || ValueError::CalendarEvent(value.into());
                self.calendars.push(Calendar::parse(value).ok_or_else(invalid)?);
            }
            "Unit" => self.unit = Some(value.into()),
            "Persistent" => self.persistent = boolean(value)?,
            "RandomizedDelaySec" => self.random_delay_ms = milliseconds(value)?.unwrap_or(0),
            // This allows a timer to be late, and these are not.
            "AccuracySec" => _ = milliseconds(value)?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Tests whether the timer has no event at all.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.calendars.is_empty() && self.delays.is_empty()
    }

    /// Tests whether an event depends on the runs of the unit.
    #[must_use]
    pub fn follows_unit(&self) -> bool {
        self.delays.iter().any(|(origin, _)| matches!(origin, Origin::UnitStart | Origin::UnitEnd))
    }

    /// Returns the first calendar event after a Unix time. An unknown zone counts as UTC.
    #[must_use]
    pub fn next_event(&self, seconds: i64, local_zone: &str) -> Option<i64> {
        let zone = local_zone.parse().unwrap_or(Tz::UTC);
        self.calendars.iter().filter_map(|calendar| calendar.next_after(seconds, zone)).min()
    }

    /// Returns the earliest end of a delay that has not yet made the timer elapse.
    #[must_use]
    pub fn next_delay_ms(&self, observed: &Observed) -> Option<u64> {
        let end = |&(origin, delay_ms): &(Origin, u64)| {
            let origin_ms = match origin {
                Origin::Boot => 0,
                Origin::TimerStart => observed.timer_start_ms,
                Origin::UnitStart => observed.unit_start_ms?,
                Origin::UnitEnd => observed.unit_end_ms?,
            };
            Some(origin_ms + delay_ms)
        };
        self.delays.iter().filter_map(end).filter(|&end| Some(end) > observed.elapsed_ms).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_delay_elapses_once_per_origin() {
        let mut timer = Timer::default();
        for (key, value) in [
            ("OnActiveSec", "1"),
            ("OnCalendar", ""),
            ("OnBootSec", "5"),
            ("OnUnitInactiveSec", "1min"),
        ] {
            assert!(timer.assign(key, value).unwrap());
        }

        let mut observed = Observed { timer_start_ms: 2000, ..Observed::default() };
        assert_eq!(timer.next_delay_ms(&observed), Some(5000));
        observed.elapsed_ms = Some(5000);
        assert_eq!(timer.next_delay_ms(&observed), None);
        observed.unit_end_ms = Some(7000);
        assert_eq!(timer.next_delay_ms(&observed), Some(67_000));
    }
}
