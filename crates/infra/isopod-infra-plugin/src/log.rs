//! Passes on the log of a plugin, as `TF_LOG`, `TF_LOG_PROVIDER` and `TF_LOG_PATH` ask.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;

const LEVELS: [&str; 5] = ["trace", "debug", "info", "warn", "error"];

pub(crate) struct Log {
    /// The levels that are left out.
    muted: &'static [&'static str],
    sink: Box<dyn Write + Send>,
}

impl Log {
    /// Returns `None` if no log is wanted. As in OpenTofu, an unknown level means `trace`.
    pub(crate) fn from_environment() -> io::Result<Option<Self>> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let level = variable("TF_LOG_PROVIDER")
            .or_else(|| variable("TF_LOG"))
            .map(|level| level.to_lowercase());
        let Some(level) = level.filter(|level| level != "off") else { return Ok(None) };

        let sink: Box<dyn Write + Send> = match variable("TF_LOG_PATH") {
            Some(path) => {
                Box::new(File::options().append(true).create(true).mode(0o600).open(path)?)
            }
            None => Box::new(io::stderr()),
        };
        let lowest = LEVELS.iter().position(|known| *known == level).unwrap_or(0);
        Ok(Some(Self { muted: &LEVELS[..lowest], sink }))
    }

    /// Writes a line, which is JSON with `@level` or text with `[LEVEL]`, unless its level is muted.
    pub(crate) fn write(&mut self, line: &[u8]) {
        let text = String::from_utf8_lossy(line);
        let has_level = |level: &&str| {
            text.contains(&format!("\"@level\":\"{level}\""))
                || text.contains(&format!("[{}]", level.to_uppercase()))
        };
        let level = LEVELS.into_iter().find(has_level).unwrap_or("debug");
        if !self.muted.contains(&level) {
            // The plugin's output must be drained even if the log cannot be written.
            self.sink.write_all(format!("{text}\n").as_bytes()).ok();
        }
    }
}
