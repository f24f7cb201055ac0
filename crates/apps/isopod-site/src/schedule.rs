//! Decides when a backup starts. It does no IO.

use isopod_kube_cron::Timetable;
use serde::{Deserialize, Serialize};

const HOUR_S: i64 = 60 * 60;
const ATTEMPTS_MAX: u8 = 3;
const RETRY_PAUSE_S: i64 = 15 * 60;
/// The time that is searched for the longest pause. It covers weekends, and months that are left out.
const SEARCHED_S: i64 = 366 * 24 * HOUR_S;

/// A machine's progress through the schedule.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Progress {
    /// The latest scheduled time that has passed. Until the first one, it is the time of the set-up.
    slot_s: Option<i64>,
    attempts_left: u8,
    next_attempt_s: i64,
}

/// The order in which servers begin.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) enum Start {
    #[default]
    OnTime,
    /// Another server backs up other machines over SSH. This machine may be among them, so it waits.
    AfterOthers,
}

impl Start {
    /// Returns the delay of the first attempt. `next_s` is the following scheduled time.
    fn delay_s(self, now_s: i64, next_s: Option<i64>) -> i64 {
        match (self, next_s) {
            (Self::OnTime, _) => 0,
            // The next scheduled time restarts the delay, so the attempt must come before it.
            (Self::AfterOthers, Some(next_s)) => RETRY_PAUSE_S.min((next_s - now_s) / 2),
            (Self::AfterOthers, None) => RETRY_PAUSE_S,
        }
    }
}

impl Progress {
    /// Returns whether a backup is to start now, and if so counts the attempt.
    ///
    /// Any complete backup since the scheduled time makes another one needless, whoever has made it.
    /// Several scheduled times that were missed get a single backup.
    pub(crate) fn take_turn(
        &mut self,
        timetable: &Timetable,
        start: Start,
        now_s: i64,
        last_backup_s: Option<i64>,
    ) -> bool {
        // A time far in the future stems from a wrong clock, and is ignored so that backups go on.
        // A time slightly ahead is kept, so that a small step back of the clock repeats no backup.
        let is_believable = |time_s: &i64| *time_s <= now_s + HOUR_S;
        let since_s = self.slot_s.filter(is_believable).unwrap_or(now_s);
        self.slot_s = Some(since_s);
        if let (Some(slot_s), next_s) = timetable.around(since_s, now_s.max(since_s)) {
            *self = Self {
                slot_s: Some(slot_s),
                attempts_left: ATTEMPTS_MAX,
                next_attempt_s: now_s + start.delay_s(now_s, next_s),
            };
        }

        // `slot_s` is set by now, so the lack of a backup compares as less.
        let is_served = last_backup_s.filter(is_believable) >= self.slot_s;
        if is_served || self.attempts_left == 0 || now_s < self.next_attempt_s {
            return false;
        }
        self.attempts_left -= 1;
        self.next_attempt_s = now_s + RETRY_PAUSE_S;
        true
    }
}

/// Returns the longest pause between two backups, in whole hours.
pub(crate) fn longest_pause_hours(timetable: &Timetable, now_s: i64) -> i64 {
    let mut longest_s = HOUR_S;
    let mut time_s = now_s;
    while time_s < now_s + SEARCHED_S {
        // Pauses within the next hour cannot be the longest.
        let (last_s, Some(next_s)) = timetable.around(time_s, time_s + HOUR_S) else { break };
        longest_s = longest_s.max(next_s - last_s.unwrap_or(time_s));
        time_s = next_s;
    }
    (longest_s + HOUR_S - 1) / HOUR_S
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays an hourly schedule at these minutes, and returns those at which a backup starts.
    fn starts(minutes: &[i64], succeeds: bool, mut last_backup_s: Option<i64>) -> Vec<i64> {
        let timetable = Timetable::parse_crontab("0 * * * *", "UTC").unwrap();
        let mut progress = Progress::default();
        let mut started = Vec::new();
        for minute in minutes {
            if progress.take_turn(&timetable, Start::OnTime, minute * 60, last_backup_s) {
                started.push(*minute);
                last_backup_s = succeeds.then_some(minute * 60);
            }
            // Each look may be a new process.
            progress = serde_json::from_value(serde_json::to_value(progress).unwrap()).unwrap();
        }
        started
    }

    #[test]
    fn each_time_gets_one_backup() {
        let every_minute = Vec::from_iter(1..125);
        assert_eq!(starts(&every_minute, true, None), [60, 120]);
        assert_eq!(starts(&every_minute, false, None), [60, 75, 90, 120], "failures");
        assert_eq!(starts(&[1, 500, 501, 530], true, None), [500], "a machine that was off");
        assert_eq!(starts(&[1, 70, 120], true, Some(65 * 60)), [120], "a manual backup");
        assert_eq!(starts(&[1, 60, 58, 60, 61], true, None), [60], "a step back");
        assert_eq!(starts(&[1, 9000, 5, 60], true, None), [9000, 60], "a wrong clock");
    }

    #[test]
    fn a_machine_that_another_has_saved_makes_no_backup() {
        let timetable = Timetable::parse_crontab("0 * * * *", "UTC").unwrap();
        for (last_backup_s, expected) in [(None, Some(75)), (Some(61 * 60), None)] {
            let mut progress = Progress::default();
            let starts = |minute: &i64| {
                progress.take_turn(&timetable, Start::AfterOthers, minute * 60, last_backup_s)
            };
            assert_eq!((1..120).find(starts), expected);
        }
    }

    #[test]
    fn the_longest_pause_includes_weekends() {
        for (schedule, hours) in
            [("0 3 * * *", 24), ("0 * * * 1-5", 49), ("*/5 * * * 1-5", 49), ("@every 5s", 1)]
        {
            let timetable = Timetable::parse_crontab(schedule, "UTC").unwrap();
            assert_eq!(longest_pause_hours(&timetable, 0), hours, "{schedule}");
        }
    }
}
