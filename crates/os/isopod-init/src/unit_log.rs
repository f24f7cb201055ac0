//! A unit's log file, in which each line starts with its time.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;

use isopod_base::times::Timestamp;

/// A log file is rotated at this size, and one old file is kept.
const MAX_LOG_BYTES: u64 = 1 << 20;
/// The length of an RFC 3339 time up to its milliseconds.
const TIME_BYTES: usize = 23;

/// The log of one run of a unit.
pub(crate) struct UnitLog {
    path: String,
    is_inside_line: bool,
}

impl UnitLog {
    pub(crate) fn new(unit: &str) -> Self {
        Self { path: format!("/var/log/{unit}.log"), is_inside_line: false }
    }

    /// Appends output, which may start and end inside a line. A full disk loses it.
    pub(crate) fn output(&mut self, bytes: &[u8]) {
        let stamped = self.stamp(bytes, Timestamp::now());
        self.append(&stamped).ok();
    }

    /// Appends a line of init's own.
    pub(crate) fn event(&mut self, message: &str) {
        let separator = if self.is_inside_line { "\n" } else { "" };
        self.output(format!("{separator}init: {message}\n").as_bytes());
    }

    fn stamp(&mut self, bytes: &[u8], now: Timestamp) -> Vec<u8> {
        let time = format!("{:.TIME_BYTES$}Z ", now.rfc3339_nanos());
        let mut stamped = Vec::with_capacity(bytes.len() + time.len());
        for line in bytes.split_inclusive(|byte| *byte == b'\n') {
            if !self.is_inside_line {
                stamped.extend(time.as_bytes());
            }
            stamped.extend(line);
            self.is_inside_line = !line.ends_with(b"\n");
        }
        stamped
    }

    /// Opens the file each time, because a unit may mount a disk on `/var`.
    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        // Output may hold secrets, so other users cannot read it.
        let mut file = File::options().append(true).create(true).mode(0o640).open(&self.path)?;
        file.write_all(bytes)?;
        if file.metadata()?.len() >= MAX_LOG_BYTES {
            fs::rename(&self.path, format!("{}.1", self.path))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_gets_one_time_however_it_is_cut() {
        let mut log = UnitLog::new("a");
        let mut at = |seconds: i128, text: &str| {
            let now = Timestamp::from_nanos(seconds * 1_000_000_000);
            String::from_utf8(log.stamp(text.as_bytes(), now)).unwrap()
        };

        assert_eq!(at(1, "a\nb"), "1970-01-01T00:00:01.000Z a\n1970-01-01T00:00:01.000Z b");
        assert_eq!(at(2, "c\n"), "c\n");
        assert_eq!(at(3, "\n"), "1970-01-01T00:00:03.000Z \n");
    }
}
