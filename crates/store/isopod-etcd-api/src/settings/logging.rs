//! The log's settings: level, format, outputs and rotation.

use isopod_daemon::log::{self, Format, LevelFilter, Output, Rotation};
use serde::Deserialize;

/// The settings of the process's log.
#[derive(Debug, Clone)]
pub(crate) struct Logging {
    pub(crate) level: LevelFilter,
    pub(crate) format: Format,
    pub(crate) outputs: Vec<String>,
    pub(crate) rotate: bool,
    pub(crate) rotation: Rotation,
}

impl Default for Logging {
    fn default() -> Self {
        Self {
            level: LevelFilter::INFO,
            format: Format::Json,
            outputs: Vec::new(),
            rotate: false,
            rotation: Rotation { max_bytes: 100 << 20, max_backups: None },
        }
    }
}

impl Logging {
    /// Returns the destinations. Under systemd, standard error is the journal.
    pub(crate) fn outputs(&self) -> Vec<Output> {
        let output = |name: &String| match name.as_str() {
            "default" | "stderr" | "/dev/stderr" | "systemd/journal" => Output::Stderr,
            "stdout" | "/dev/stdout" => Output::Stdout,
            path => {
                let path = path.strip_prefix("file://").unwrap_or(path);
                Output::File(path.into(), self.rotate.then_some(self.rotation))
            }
        };
        let mut outputs: Vec<Output> = self.outputs.iter().map(output).collect();
        outputs.dedup();
        if outputs.is_empty() { vec![Output::Stderr] } else { outputs }
    }
}

pub(super) fn level(text: &str) -> Result<LevelFilter, String> {
    let level = log::parse_level(if text.is_empty() { "info" } else { text });
    level.ok_or_else(|| "expected debug, info, warn, error, panic or fatal".to_owned())
}

pub(super) fn format(text: &str) -> Result<Format, String> {
    match text {
        "" | "json" => Ok(Format::Json),
        "console" => Ok(Format::Text),
        _ => Err("expected json or console".to_owned()),
    }
}

/// Reads `--log-rotation-config-json`.
pub(super) fn rotation(settings: &mut super::Settings, text: &str) -> Result<(), String> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Config {
        maxsize: u64,
        maxbackups: u32,
        maxage: u64,
        compress: bool,
    }
    let config: Config = serde_json::from_str(text).map_err(|error| error.to_string())?;
    let megabytes = if config.maxsize == 0 { 100 } else { config.maxsize };
    settings.logging.rotation = Rotation {
        max_bytes: megabytes.saturating_mul(1 << 20),
        max_backups: Some(config.maxbackups).filter(|count| *count > 0),
    };
    if config.maxage > 0 || config.compress {
        settings.moot.push("maxage and compress of the log rotation have no effect".to_owned());
    }
    Ok(())
}
