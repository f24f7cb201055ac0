//! Predicts when a disk will be full, from the free space that the runs with alerts have recorded.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use isopod_base::times::Timestamp;
use serde::{Deserialize, Serialize};

const FORMAT: u32 = 1;
const HOUR_S: i64 = 3600;
const SAMPLE_INTERVAL_S: i64 = 15 * 60;
/// The spans of the past that are looked at. The short ones catch a program that runs wild.
const WINDOWS_S: [i64; 4] = [24 * HOUR_S, 12 * HOUR_S, 6 * HOUR_S, 3 * HOUR_S];
/// A window's trend is trusted for this many times its length, so a day's for three days.
const REACH: i64 = 3;
/// The disk must have filled in each of these parts of a window. One pull of an image, or a log that
/// is rotated each night, is then no trend.
const PARTS: i64 = 3;
const KEPT_S: i64 = 48 * HOUR_S;

/// The free space of each directory, oldest first.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct History {
    version: u32,
    disks: BTreeMap<PathBuf, Vec<Sample>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Sample {
    time_s: i64,
    available_bytes: u64,
}

impl Sample {
    pub(crate) fn now(available_bytes: u64) -> Self {
        Self { time_s: Timestamp::now().seconds(), available_bytes }
    }
}

impl History {
    /// Reads the file. One that is missing, damaged or of a newer version counts as empty: the history
    /// is whole again after a day, and the warning at 90% does not need it.
    pub(crate) fn load() -> Self {
        let bytes = std::fs::read(path()).unwrap_or_default();
        let history = serde_json::from_slice::<Self>(&bytes).ok();
        history.filter(|it| it.version == FORMAT).unwrap_or_default()
    }

    pub(crate) fn save(mut self) -> anyhow::Result<()> {
        let path = path();
        path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        self.version = FORMAT;
        Ok(isopod_base::files::replace(&path, &serde_json::to_vec(&self)?, 0o644)?)
    }

    /// Adds a sample unless the last one is recent, and returns whether it has.
    pub(crate) fn add(&mut self, directory: &Path, sample: Sample) -> bool {
        // Samples from the future are left by a clock that was set back.
        let is_kept = |old: &Sample| (0..=KEPT_S).contains(&(sample.time_s - old.time_s));
        self.disks.values_mut().for_each(|samples| samples.retain(is_kept));
        self.disks.retain(|_, samples| !samples.is_empty());

        let samples = self.disks.entry(directory.to_owned()).or_default();
        let is_due = samples.last().is_none_or(|it| sample.time_s - it.time_s >= SAMPLE_INTERVAL_S);
        if is_due {
            samples.push(sample);
        }
        is_due
    }

    /// Returns the time until a directory's disk is full, if that is three days at most.
    pub(crate) fn time_left(&self, directory: &Path, now: Sample) -> Option<Duration> {
        let samples = self.disks.get(directory)?;
        let predict = |window_s: i64| {
            let left_s = now.available_bytes as f64 / slowest_rate(samples, now, window_s)?;
            (left_s <= (REACH * window_s) as f64).then(|| Duration::from_secs_f64(left_s))
        };
        WINDOWS_S.into_iter().filter_map(predict).min()
    }
}

/// Returns the bytes a second that the disk has lost in the quietest part of a window, if it has lost
/// some in each.
fn slowest_rate(samples: &[Sample], now: Sample, window_s: i64) -> Option<f64> {
    let mut end = now;
    let mut slowest = f64::INFINITY;
    for part in 1..=PARTS {
        let start_s = now.time_s - part * window_s / PARTS;
        let start = *samples.iter().rfind(|sample| sample.time_s <= start_s)?;
        // A part without a sample of its own has lost nothing, and so ends the search too.
        let lost_bytes =
            start.available_bytes.checked_sub(end.available_bytes).filter(|it| *it > 0)?;

        slowest = slowest.min(lost_bytes as f64 / (end.time_s - start.time_s) as f64);
        end = start;
    }
    Some(slowest)
}

fn path() -> PathBuf {
    crate::outlook::data_root().join("alerts/disks.json")
}

#[cfg(test)]
mod tests {
    use super::*;

    const DISK: &str = "/data";

    fn sample(hour: i64, gigabytes: i64) -> Sample {
        Sample { time_s: hour * HOUR_S, available_bytes: gigabytes.unsigned_abs() << 30 }
    }

    #[test]
    fn only_steady_growth_predicts_a_full_disk() {
        type Free = fn(i64) -> i64;
        let cases: [(&str, i64, Free, Option<u64>); 8] = [
            ("idle", 30, |_| 10, None),
            ("steady", 30, |hour| 100 - hour, Some(70)),
            ("steady, with four days left", 30, |hour| 126 - hour, None),
            ("steady, but seen for two hours", 2, |hour| 5 - hour, None),
            ("one large image", 30, |hour| if hour < 20 { 100 } else { 20 }, None),
            ("a log that is rotated each night", 30, |hour| 60 - (hour + 12) % 24, None),
            ("wild since three hours", 30, |hour| 100 - 20 * (hour - 27).max(0), Some(2)),
            ("cleaned up", 30, |hour| if hour < 30 { 40 - hour } else { 50 }, None),
        ];
        for (name, hours, free, expected) in cases {
            let mut history = History::default();
            (0..hours).for_each(|hour| _ = history.add(DISK.as_ref(), sample(hour, free(hour))));

            let left = history.time_left(DISK.as_ref(), sample(hours, free(hours)));
            assert_eq!(left.map(|it| (it.as_secs() + 1) / 3600), expected, "{name}");
        }
    }

    #[test]
    fn the_history_is_bounded_and_survives_a_clock_that_jumps() {
        let mut history = History::default();
        for minute in 0..7 * 24 * 60 {
            history.add(DISK.as_ref(), Sample { time_s: minute * 60, available_bytes: 1 });
        }
        assert_eq!(history.disks[Path::new(DISK)].len(), 192);

        assert!(history.add(DISK.as_ref(), sample(1, 1)));
        assert_eq!(history.disks[Path::new(DISK)], [sample(1, 1)]);
    }
}
