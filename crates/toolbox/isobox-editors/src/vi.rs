//! `vi`: the screen editor.

mod colon;
mod command;
mod editor;
mod files;
mod insert;
mod motion;
mod operator;
mod registers;
mod search;
mod settings;
mod substitute;
#[cfg(test)]
mod tests;
mod text;
mod view;

use std::ffi::{OsStr, OsString};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::process::Stdio;

use isobox_applet::{Applet, Context, Error, Result, Spec, Status, program, write_all};
use rustix::fs::{AtFlags, MemfdFlags, Mode, OFlags, SeekFrom};
use rustix::process::Signal;

use crate::keyboard::{Key, Keyboard};
use editor::{Editor, Outside, Stop};
use view::View;

/// The `vi` applet, which edits files on the full screen.
pub(crate) const VI: Applet = Applet::new(
    "vi",
    vi,
    "[-R] [-c COMMAND]... [FILE]...\n\n\
     Visual text editor\n\n\
     \t-c COMMAND\tRun the ex COMMAND at startup ($EXINIT and ~/.exrc are also read)\n\
     \t-R\tRead-only",
);

const OPTIONS: Spec = Spec::new("RHc:", "readonly:R cmd=:c");

fn vi(cx: &mut Context<'_>) -> Result<Status> {
    let mut readonly = false;
    let mut commands = Vec::new();
    let mut words = std::mem::take(&mut cx.args);
    // `+12` and `+/text` are older ways to say -c.
    for word in &mut words {
        if let Some(command) = word.as_bytes().strip_prefix(b"+") {
            let command = if command.is_empty() { b"$" } else { command };
            *word = OsStr::from_bytes(&[b"-c", command].concat()).to_owned();
        }
    }
    cx.args = words;
    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'R' => readonly = true,
            'c' => commands.push(arguments.value().into_encoded_bytes()),
            // Accepted for compatibility; no effect.
            'H' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let files: Vec<Vec<u8>> =
        arguments.operands().into_iter().map(OsString::into_encoded_bytes).collect();
    let first = files.first().cloned();
    let start = start_commands(cx);
    let utf8 = cx.utf8();
    let keyboard = Keyboard::stdin(cx)?;
    let mut screen = Screen { cx, keyboard, shown: View::default(), failed: None };
    screen.put(b"\x1b[?1049h");
    let mut editor = Editor::new(&mut screen, files, utf8);
    let outcome = begin(&mut editor, start, first, readonly, commands);
    if !matches!(outcome, Err(Stop::Quit)) {
        if let Err(Stop::Fail(why)) = outcome {
            editor.message = Some(why);
        }
        editor.run();
    }
    screen.close()
}

/// Returns the commands of `$EXINIT`, or else of `~/.exrc`.
fn start_commands(cx: &Context<'_>) -> Option<Vec<u8>> {
    if let Some(commands) = cx.variables.get("EXINIT") {
        return Some(commands.into_encoded_bytes());
    }
    let mut name = cx.variables.get("HOME")?;
    name.push("/.exrc");
    let mut commands = Vec::new();
    cx.open_file(&name).ok()?.read_to_end(&mut commands).ok()?;
    Some(commands)
}

fn begin(
    editor: &mut Editor<'_>,
    start: Option<Vec<u8>>,
    file: Option<Vec<u8>>,
    readonly: bool,
    commands: Vec<Vec<u8>>,
) -> editor::Outcome {
    editor.source(&start.unwrap_or_default())?;
    editor.settings.readonly |= readonly;
    if let Some(file) = file {
        editor.open(&file)?;
    }
    for command in commands {
        editor.colon(&command)?;
    }
    Ok(())
}

/// The terminal, and the files and commands behind it.
struct Screen<'c, 'a> {
    cx: &'c mut Context<'a>,
    keyboard: Keyboard<'a>,
    /// The terminal's current content. Only rows that differ are written.
    shown: View,
    /// The error that ended the output.
    failed: Option<Error>,
}

impl Screen<'_, '_> {
    fn put(&mut self, bytes: &[u8]) {
        let outcome = self.cx.stdout.put(bytes).and_then(|()| self.cx.stdout.flush());
        if let Err(error) = outcome {
            self.failed.get_or_insert(error);
        }
    }

    fn close(mut self) -> Result<Status> {
        self.put(b"\x1b[?1049l");
        match self.failed {
            Some(error) => Err(error),
            None => Ok(Status::SUCCESS),
        }
    }

    fn shell(&mut self, command: &[u8]) -> std::process::Command {
        let words = ["sh".into(), "-c".into(), OsString::from(OsStr::from_bytes(command))];
        let words = if command.is_empty() { &words[..1] } else { &words };
        program::command(self.cx, words, None)
    }
}

fn shown(error: &Error) -> String {
    String::from_utf8_lossy(&error.text()).into_owned()
}

fn errno_shown(errno: rustix::io::Errno) -> String {
    errno.to_string()
}

impl Outside for Screen<'_, '_> {
    fn size(&self) -> (usize, usize) {
        self.keyboard.size(self.cx)
    }

    fn is_ready(&self) -> bool {
        self.keyboard.is_ready()
    }

    fn show(&mut self, view: View) {
        let mut output = Vec::new();
        if view.rows.len() != self.shown.rows.len() {
            output.extend_from_slice(b"\x1b[2J");
            self.shown.rows.clear();
        }
        for (index, row) in view.rows.iter().enumerate() {
            if self.shown.rows.get(index) != Some(row) {
                output.extend_from_slice(format!("\x1b[{};1H\x1b[K", index + 1).as_bytes());
                output.extend_from_slice(row);
            }
        }
        let (row, column) = view.cursor;
        output.extend_from_slice(format!("\x1b[{};{}H", row + 1, column + 1).as_bytes());
        self.shown = view;
        self.put(&output);
    }

    fn key(&mut self) -> Option<Key> {
        if self.failed.is_some() { None } else { self.keyboard.key() }
    }

    fn read(&mut self, name: &[u8]) -> std::result::Result<Option<Vec<u8>>, String> {
        let name = OsStr::from_bytes(name);
        let mut file = match self.cx.open_file(name) {
            Ok(file) => file,
            Err(error) if error.is_missing_file() => return Ok(None),
            Err(error) => return Err(shown(&error)),
        };
        let mut bytes = Vec::new();
        match file.read_to_end(&mut bytes) {
            Ok(()) => Ok(Some(bytes)),
            Err(error) => Err(shown(&Error::path(name, error))),
        }
    }

    fn write(
        &mut self,
        name: &[u8],
        bytes: &[u8],
        append: bool,
    ) -> std::result::Result<(), String> {
        let name = OsStr::from_bytes(name);
        if !append {
            return crate::save::save(self.cx, name, bytes).map_err(|error| shown(&error));
        }
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::APPEND;
        let file = self.cx.open_with(name, flags, Mode::from_raw_mode(0o666));
        let written = file.and_then(|file| {
            write_all(file.as_fd(), bytes).map_err(|error| Error::path(name, error))
        });
        written.map_err(|error| shown(&error))
    }

    fn exists(&mut self, name: &[u8]) -> bool {
        rustix::fs::statat(self.cx.dir, OsStr::from_bytes(name), AtFlags::empty()).is_ok()
    }

    fn run(&mut self, command: &[u8]) -> std::result::Result<(), String> {
        self.put(b"\x1b[?1049l");
        self.keyboard.leave();
        let outcome = self.shell(command).status().map_err(|error| error.to_string());
        if !command.is_empty() {
            self.put(b"\r\n[Hit return to continue]");
        }
        self.keyboard.enter().ok();
        while !command.is_empty()
            && !matches!(self.keyboard.key(), None | Some(Key::Byte(b'\r' | b'\n')))
        {}
        self.put(b"\x1b[?1049h");
        self.shown = View::default();
        outcome.map(|_| ())
    }

    fn filter(&mut self, command: &[u8], input: &[u8]) -> std::result::Result<Vec<u8>, String> {
        // A command may write before it has read all: what it reads lies ready in memory.
        let file = rustix::fs::memfd_create("text", MemfdFlags::CLOEXEC).map_err(errno_shown)?;
        write_all(file.as_fd(), input).map_err(|error| error.to_string())?;
        rustix::fs::seek(&file, SeekFrom::Start(0)).map_err(errno_shown)?;
        let mut command = self.shell(command);
        command.stdin(Stdio::from(file)).stdout(Stdio::piped()).stderr(Stdio::piped());
        let output = command.output().map_err(|error| error.to_string())?;
        if !output.status.success() && output.stdout.is_empty() {
            let why = String::from_utf8_lossy(output.stderr.trim_ascii()).into_owned();
            return Err(if why.is_empty() { format!("{}", output.status) } else { why });
        }
        Ok(output.stdout)
    }

    fn suspend(&mut self) {
        self.put(b"\x1b[?1049l");
        self.keyboard.leave();
        rustix::process::kill_process(rustix::process::getpid(), Signal::TSTP).ok();
        self.keyboard.enter().ok();
        self.put(b"\x1b[?1049h");
        self.shown = View::default();
    }
}
