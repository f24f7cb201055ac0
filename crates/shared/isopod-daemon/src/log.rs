//! Set-up of the process's log. If the process already has a logger, that one stays.

mod file;
mod json;
mod level;
pub mod request;

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::sync::Mutex;

pub use file::Rotation;
pub use level::Level;
pub use level::{Levels, inherited_level, pass_level_to, watch_levels};
pub use tracing::level_filters::LevelFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{fmt, reload};

/// The form of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Text for people.
    Text,
    /// One JSON document per line, with `level`, `ts` and `msg`.
    Json,
}

/// A destination of log lines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Standard error.
    Stderr,
    /// Standard output.
    Stdout,
    /// A file that is appended to.
    File(PathBuf, Option<Rotation>),
}

/// A log file cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("cannot open the log file {}", path.display())]
pub struct OpenError {
    path: PathBuf,
    source: io::Error,
}

/// Reads a level by the names of dockerd and etcd.
pub fn parse_level(name: &str) -> Option<LevelFilter> {
    Some(match &*name.to_ascii_lowercase() {
        "trace" => LevelFilter::TRACE,
        "debug" => LevelFilter::DEBUG,
        "info" => LevelFilter::INFO,
        "warn" | "warning" => LevelFilter::WARN,
        "error" | "dpanic" | "panic" | "fatal" => LevelFilter::ERROR,
        _ => return None,
    })
}

/// Logs text to standard error, in colour if `colour` is set and that is a terminal.
pub fn to_stderr(level: LevelFilter, colour: bool) -> Level {
    install(level, Format::Text, colour && io::stderr().is_terminal(), vec![Box::new(io::stderr())])
}

/// Logs text to an open file, for a process whose standard error is another's to read.
pub fn to_file(level: LevelFilter, file: File) -> Level {
    install(level, Format::Text, false, vec![Box::new(file)])
}

/// Logs to every one of `outputs`.
pub fn start(level: LevelFilter, format: Format, outputs: &[Output]) -> Result<Level, OpenError> {
    let open = |output: &Output| -> Result<Writer, OpenError> {
        Ok(match output {
            Output::Stderr => Box::new(io::stderr()),
            Output::Stdout => Box::new(io::stdout()),
            Output::File(path, rotation) => Box::new(
                file::LogFile::open(path, *rotation)
                    .map_err(|source| OpenError { path: path.clone(), source })?,
            ),
        })
    };
    Ok(install(level, format, false, outputs.iter().map(open).collect::<Result<_, _>>()?))
}

type Writer = Box<dyn Write + Send>;

fn install(level: LevelFilter, format: Format, colour: bool, writers: Vec<Writer>) -> Level {
    let (filter, handle) = reload::Layer::new(level::Filter(level));
    let span_fields = (format == Format::Json).then_some(json::SpanFields);
    let registry = tracing_subscriber::registry().with(filter).with(span_fields);
    let lines = fmt::layer().with_writer(Mutex::new(Tee(writers))).with_ansi(colour);

    // Fails only if the process has a logger, which then stays.
    let _ = match format {
        Format::Text => registry.with(lines.with_target(level >= LevelFilter::DEBUG)).try_init(),
        Format::Json => registry.with(lines.event_format(json::Lines)).try_init(),
    };
    Level::new(handle, level)
}

/// Writes each line to every output. One that fails does not hold up the others.
struct Tee(Vec<Writer>);

impl Write for Tee {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        for writer in &mut self.0 {
            // There is nowhere left to report that the log cannot be written.
            let _ = writer.write_all(line);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.iter_mut().try_for_each(Write::flush)
    }
}
