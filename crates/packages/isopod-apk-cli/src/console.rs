//! Standard output and error, the log file, and the progress bar.

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::sync::{Mutex, MutexGuard};

use isopod_apk_db::{Level, Reporter};
use isopod_base::lock;

use crate::arguments::Arguments;

/// The width of output that does not go to a terminal.
const DEFAULT_COLUMNS: usize = 50;
const BUFFER_BYTES: usize = 64 << 10;

#[derive(Debug, Default)]
pub(crate) struct Console(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The number of `--verbose` less that of `--quiet`.
    loudness: i32,
    /// Whether standard output carries a document, so that messages go to standard error.
    is_structured: bool,
    pending: Vec<u8>,
    write_error: Option<io::Error>,
    log: Option<File>,
    has_bar: bool,
    progress_fd: Option<i32>,
    /// The percentage that was last shown.
    percent: Option<u64>,
    is_bar_visible: bool,
}

impl Console {
    pub(crate) fn configure(&self, arguments: &Arguments) {
        let mut state = self.state();
        state.loudness =
            arguments.values("verbose").count() as i32 - arguments.values("quiet").count() as i32;
        let is_smart =
            io::stdout().is_terminal() && std::env::var("TERM").is_ok_and(|term| term != "dumb");
        state.has_bar = arguments.state("progress").unwrap_or(is_smart && state.loudness >= 0);
        state.progress_fd = arguments
            .value("progress-fd")
            .and_then(|fd| fd.parse().ok())
            .filter(|&fd| isopod_sys::descriptor::is_inherited(fd));
    }

    /// Returns 0 with `--quiet`, 1 by default and 2 with `--verbose`.
    pub(crate) fn verbosity(&self) -> i32 {
        self.state().loudness + 1
    }

    /// Keeps messages and the progress bar off standard output.
    pub(crate) fn reserve_stdout(&self) {
        let mut state = self.state();
        (state.is_structured, state.has_bar) = (true, false);
    }

    pub(crate) fn set_log(&self, log: File) {
        self.state().log = Some(log);
    }

    pub(crate) fn write(&self, bytes: &[u8]) {
        let mut state = self.state();
        state.pending.extend_from_slice(bytes);
        if state.pending.len() > BUFFER_BYTES {
            state.flush();
        }
    }

    pub(crate) fn line(&self, text: impl std::fmt::Display) {
        self.write(format!("{text}\n").as_bytes());
    }

    pub(crate) fn info(&self, text: impl AsRef<str>) {
        self.report(Level::Info, text.as_ref());
    }

    pub(crate) fn error(&self, text: impl AsRef<str>) {
        self.report(Level::Error, text.as_ref());
    }

    pub(crate) fn warning(&self, text: impl AsRef<str>) {
        self.report(Level::Warning, text.as_ref());
    }

    /// Asks a question; an empty answer is yes.
    pub(crate) fn confirm(&self, question: &str) -> bool {
        self.write(format!("{question} [Y/n]? ").as_bytes());
        self.state().flush();
        let mut answer = String::new();
        io::stdin().read_line(&mut answer).is_ok_and(|count| count > 0)
            && matches!(answer.trim(), "" | "y" | "Y" | "yes")
    }

    /// Writes what is pending; returns whether all output was written or its reader has left.
    pub(crate) fn finish(&self) -> bool {
        let mut state = self.state();
        state.flush();
        let error =
            state.write_error.take().filter(|error| error.kind() != io::ErrorKind::BrokenPipe);
        drop(state);
        error
            .inspect(|error| {
                self.error(format!("write error: {}", isopod_apk_format::io_text(error)))
            })
            .is_none()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }
}

impl State {
    fn flush(&mut self) {
        if std::mem::take(&mut self.is_bar_visible) {
            self.pending.splice(..0, *b"\r\x1b[K");
            self.percent = None;
        }
        let mut stdout = io::stdout().lock();
        if let Err(error) = stdout.write_all(&self.pending).and_then(|()| stdout.flush()) {
            self.write_error = Some(error);
        }
        self.pending.clear();
    }
}

impl Reporter for Console {
    fn report(&self, level: Level, text: &str) {
        let (prefix, least_loudness, to_stderr) = match level {
            Level::Error => ("ERROR: ", i32::MIN, true),
            Level::Warning => ("WARNING: ", -1, true),
            Level::Info => ("", 0, false),
            Level::Debug => ("", 1, false),
            Level::Stdout => ("", i32::MIN, false),
            Level::Stderr => ("", i32::MIN, true),
        };
        let line = format!("{prefix}{text}\n");
        let mut state = self.state();
        if let Some(log) = state.log.as_mut().filter(|_| level != Level::Debug) {
            // Write errors are dropped, because a full log or a closed terminal must not interrupt
            // a transaction.
            let _ = log.write_all(line.as_bytes());
        }
        if state.loudness < least_loudness {
            return;
        }
        if to_stderr || state.is_structured {
            state.flush();
            let _ = io::stderr().write_all(line.as_bytes());
        } else {
            state.pending.extend_from_slice(line.as_bytes());
            state.flush();
        }
    }

    fn progress(&self, done: u64, total: u64) {
        let percent = (u128::from(done) * 100 / u128::from(total.max(1))) as u64;
        let mut state = self.state();
        if state.percent.replace(percent) == Some(percent) {
            return;
        }
        if let Some(fd) = state.progress_fd {
            // The reader of the progress may have gone.
            let _ = rustix::io::write(
                isopod_sys::descriptor::numbered(fd),
                format!("{done}/{total}\n").as_bytes(),
            );
        }
        if state.has_bar {
            let width = columns().saturating_sub(8);
            let bar =
                format!("\r{percent:3}% [{:width$}]", "#".repeat(width * percent as usize / 100));
            state.is_bar_visible = false;
            state.pending.extend_from_slice(bar.as_bytes());
            state.flush();
            state.is_bar_visible = true;
        }
    }
}

pub(crate) fn columns() -> usize {
    let size = rustix::termios::tcgetwinsize(io::stdout());
    size.map_or(DEFAULT_COLUMNS, |size| usize::from(size.ws_col).max(DEFAULT_COLUMNS))
}

/// Returns `first` followed by `words`, in lines of about `width` that continue at column `indent`.
pub(crate) fn wrap(
    first: &str,
    indent: usize,
    width: usize,
    words: impl IntoIterator<Item = impl AsRef<str>>,
) -> String {
    let mut text = first.to_owned();
    let mut column = first.len();
    for (index, word) in words.into_iter().enumerate() {
        let word = word.as_ref();
        if index > 0 && column + word.len() >= width {
            text += &format!("\n{:1$}", "", indent - 1);
            column = indent - 1;
        }
        text += &format!(" {word}");
        column += word.len() + 1;
    }
    text
}

/// Returns a size as apk prints it; `precise` adds a decimal from MiB on.
pub(crate) fn size_text(bytes: u64, precise: bool) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let unit =
        (0..UNITS.len()).find(|unit| bytes >> (10 * unit) < 10_000).unwrap_or(UNITS.len() - 1);
    let whole = bytes >> (10 * unit);
    match precise && unit >= 2 {
        true => format!("{:.1} {}", bytes as f64 / (1u64 << (10 * unit)) as f64, UNITS[unit]),
        false => format!("{whole} {}", UNITS[unit]),
    }
}
