//! An applet's context: arguments, streams, environment and directory.

use std::ffi::{OsStr, OsString};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::fs::{Mode, OFlags};

use crate::arguments::Arguments;
use crate::spec::Spec;
use crate::{Applet, Error, Input, Output, Reason, Registry, Result, Status};

/// A set of environment variables: the process's own, or a shell's.
pub trait Variables {
    /// Returns the value of a variable.
    fn get(&self, name: &str) -> Option<OsString>;
    /// Returns all variables that a new program would inherit.
    fn all(&self) -> Vec<(OsString, OsString)>;
}

/// The environment of this process.
#[derive(Debug, Clone, Copy)]
pub struct ProcessVariables;

impl Variables for ProcessVariables {
    fn get(&self, name: &str) -> Option<OsString> {
        std::env::var_os(name)
    }

    fn all(&self) -> Vec<(OsString, OsString)> {
        std::env::vars_os().collect()
    }
}

/// A fixed list of variables.
pub(crate) struct Fixed(pub(crate) Vec<(OsString, OsString)>);

impl Variables for Fixed {
    fn get(&self, name: &str) -> Option<OsString> {
        self.0.iter().find(|(key, _)| key == name).map(|(_, value)| value.clone())
    }

    fn all(&self) -> Vec<(OsString, OsString)> {
        self.0.clone()
    }
}

/// A callback for each file that a command line names.
type EachInput<'f, 'a> = dyn FnMut(&mut Context<'a>, &mut Input<'a>, &OsStr) -> Result<()> + 'f;

/// One run of an applet.
pub struct Context<'a> {
    /// The applet that runs.
    pub applet: &'static Applet,
    /// The arguments, without the applet's name.
    pub args: Vec<OsString>,
    /// Standard input.
    pub stdin: BorrowedFd<'a>,
    /// Standard output.
    pub stdout: Output<'a>,
    /// Standard error, written without a buffer.
    pub stderr: BorrowedFd<'a>,
    /// The environment.
    pub variables: &'a dyn Variables,
    /// The directory that relative names start from.
    pub dir: BorrowedFd<'a>,
    /// The applets of this binary, for applets that start others.
    pub registry: Registry,
    /// Whether an error was reported, so that the exit status must be a failure.
    pub failed: bool,
}

impl std::fmt::Debug for Context<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Context")
            .field("applet", &self.applet.name)
            .field("args", &self.args)
            .finish_non_exhaustive()
    }
}

impl<'a> Context<'a> {
    /// Takes the arguments out of the context, and returns a parser for them.
    pub fn parse(&mut self, spec: &'static Spec) -> Arguments {
        let posixly_correct = self.variables.get("POSIXLY_CORRECT").is_some();
        Arguments::new(spec, std::mem::take(&mut self.args), posixly_correct)
    }

    /// Writes to standard error. A failure is ignored, as there is nowhere left to report it.
    pub fn write_stderr(&self, bytes: &[u8]) {
        crate::output::write_all(self.stderr, bytes).ok();
    }

    /// Flushes standard output before a message, a prompt or another program writes, so that the
    /// output stays in order. A failure is ignored: the caller's own work or error comes first.
    pub fn flush_before_handover(&mut self) {
        self.stdout.flush().ok();
    }

    /// Prints `applet: message` on standard error, after any pending standard output.
    pub fn warn(&mut self, error: &Error) {
        self.flush_before_handover();

        let mut line = self.applet.name.as_bytes().to_vec();
        line.extend_from_slice(b": ");
        line.extend_from_slice(&error.text());
        line.push(b'\n');
        self.write_stderr(&line);
    }

    /// Prints an error like [`Context::warn`], and makes the exit status a failure.
    pub fn report(&mut self, error: &Error) {
        self.warn(error);
        self.failed = true;
    }

    /// Reports a failed `outcome` and returns `None`, so that the applet can go on to its next
    /// operand. Write errors on standard output, usage errors and silent exits stay fatal.
    pub fn attempt<T>(&mut self, outcome: Result<T>) -> Result<Option<T>> {
        match outcome {
            Ok(value) => Ok(Some(value)),
            Err(error) => self.pass_or_report(error).map(|()| None),
        }
    }

    /// The non-generic part of [`Context::attempt`].
    fn pass_or_report(&mut self, error: Error) -> Result<()> {
        if matches!(error.reason(), Reason::Output(_) | Reason::Usage(_) | Reason::Silent(_)) {
            return Err(error);
        }
        self.report(&error);
        Ok(())
    }

    /// Returns success, unless an error was reported.
    #[must_use]
    pub fn status(&self) -> Status {
        if self.failed { Status::new(self.applet.failure) } else { Status::SUCCESS }
    }

    /// Opens a file for reading; `-` is standard input.
    pub fn open(&self, path: &OsStr) -> Result<Input<'a>> {
        if path == "-" {
            return Ok(Input::from(self.stdin));
        }
        self.open_file(path)
    }

    /// Opens a file for reading; `-` is a name like any other.
    pub fn open_file(&self, path: &OsStr) -> Result<Input<'a>> {
        let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOCTTY;
        Ok(Input::from(self.open_with(path, flags, Mode::empty())?))
    }

    /// Opens a file relative to the context's directory.
    pub fn open_with(&self, path: &OsStr, flags: OFlags, mode: Mode) -> Result<OwnedFd> {
        loop {
            match rustix::fs::openat(self.dir, path, flags | OFlags::CLOEXEC, mode) {
                Err(rustix::io::Errno::INTR) => {}
                outcome => return outcome.map_err(|errno| Error::path(path, errno)),
            }
        }
    }

    /// Creates or truncates a file for writing.
    pub fn create(&self, path: &OsStr) -> Result<OwnedFd> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC;
        self.open_with(path, flags, Mode::from_raw_mode(0o666))
    }

    /// Opens each operand in turn and calls `each` with it; without operands, with standard input.
    /// A file that cannot be opened or read is reported and skipped.
    pub fn each_input(
        &mut self,
        operands: &[OsString],
        mut each: impl FnMut(&mut Self, &mut Input<'a>, &OsStr) -> Result<()>,
    ) -> Result<()> {
        self.each_opened(operands, &mut each)
    }

    /// The non-generic part of [`Context::each_input`].
    fn each_opened(&mut self, operands: &[OsString], each: &mut EachInput<'_, 'a>) -> Result<()> {
        let stdin = [OsString::from("-")];
        let operands = if operands.is_empty() { &stdin[..] } else { operands };

        for operand in operands {
            let outcome = match self.open(operand) {
                Ok(mut input) => each(self, &mut input, operand),
                Err(error) => Err(error),
            };
            self.attempt(outcome)?;
        }
        Ok(())
    }

    /// Prompts on standard error, and returns whether the answer begins with `y`.
    pub fn ask(&mut self, question: &[u8]) -> bool {
        self.flush_before_handover();
        self.write_stderr(question);

        // Read byte by byte, because the input after this line belongs to whoever reads next.
        let mut first = None;
        let mut byte = [0];
        while matches!(crate::read(self.stdin, &mut byte), Ok(1)) && byte[0] != b'\n' {
            first.get_or_insert(byte[0]);
        }
        matches!(first, Some(b'y' | b'Y'))
    }

    /// Returns whether the locale's name selects UTF-8. Otherwise, characters are bytes.
    #[must_use]
    pub fn utf8(&self) -> bool {
        // POSIX gives the variables this precedence, and treats an empty one as unset.
        let locale = ["LC_ALL", "LC_CTYPE", "LANG"]
            .iter()
            .filter_map(|name| self.variables.get(name))
            .find(|value| !value.is_empty());
        locale.is_some_and(|locale| {
            let locale = locale.to_string_lossy().to_ascii_lowercase();
            locale.ends_with("utf-8") || locale.ends_with("utf8")
        })
    }

    /// Whether standard input is a terminal.
    #[must_use]
    pub fn stdin_is_terminal(&self) -> bool {
        rustix::termios::isatty(self.stdin.as_fd())
    }
}
