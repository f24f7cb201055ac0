//! The `[Manager]` section of systemd-system.conf(5), of which only the watchdog applies here.

use isopod_init_config::watchdog::Watchdog;

use crate::error::{KeyError, ValueError};
use crate::syntax::parse;
use crate::values::milliseconds;

/// The settings of all files that have been read.
#[derive(Debug)]
pub struct Manager(Watchdog);

impl Default for Manager {
    /// Returns systemd's defaults.
    fn default() -> Self {
        Self(Watchdog { device: "/dev/watchdog0".into(), timeout_s: 0, reboot_timeout_s: 600 })
    }
}

impl Manager {
    /// Applies a file, and returns its parts that are not honoured.
    pub fn read(&mut self, text: &str) -> Vec<String> {
        let lines = match parse(text) {
            Ok(lines) => lines,
            Err(error) => return vec![format!("{error}; the file is not applied")],
        };
        let mut notes = Vec::new();
        for line in lines {
            if let Err(why) = self.assign(&line.section, &line.key, &line.value) {
                notes.push(format!("{}= is ignored: {why}", line.key));
            }
        }
        notes
    }

    /// Returns the watchdog, unless it is off.
    #[must_use]
    pub fn watchdog(self) -> Option<Watchdog> {
        Some(self.0).filter(|watchdog| watchdog.timeout_s > 0)
    }

    fn assign(&mut self, section: &str, key: &str, value: &str) -> Result<(), KeyError> {
        match (section, key) {
            ("Manager", "RuntimeWatchdogSec") => self.0.timeout_s = seconds(value)?,
            ("Manager", "RebootWatchdogSec" | "ShutdownWatchdogSec") => {
                self.0.reboot_timeout_s = seconds(value)?;
            }
            ("Manager", "WatchdogDevice") if value.starts_with("/dev/") => {
                self.0.device = value.into();
            }
            _ => return Err(KeyError::UnsupportedKey),
        }
        Ok(())
    }
}

fn seconds(text: &str) -> Result<u32, ValueError> {
    let span_ms = if text == "off" { None } else { milliseconds(text)? };
    span_ms
        .unwrap_or(0)
        .div_ceil(1000)
        .try_into()
        .map_err(|_| ValueError::TimeSpanTooLong(text.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_valid_timeout_applies() {
        let mut manager = Manager::default();
        let notes = manager.read(
            "[Manager]\nRuntimeWatchdogSec=1min\nRuntimeWatchdogSec=soon\nRebootWatchdogSec=off\n\
             DumpCore=no",
        );

        assert_eq!(notes.len(), 2, "{notes:?}");
        let expected = Watchdog { timeout_s: 60, reboot_timeout_s: 0, ..Manager::default().0 };
        assert_eq!(manager.watchdog(), Some(expected));
        assert_eq!(Manager::default().watchdog(), None);
    }
}
