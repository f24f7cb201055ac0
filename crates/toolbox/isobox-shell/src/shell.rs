//! The shell's state, its error messages, and the unwinding of `break`, `return` and `exit`.

use std::borrow::Cow;
use std::rc::Rc;

use isobox_applet::Registry;

use crate::ast::Function;
use crate::expand::Fields;
use crate::files::{Files, Target};
use crate::hash::Hash;
use crate::jobs::Jobs;
use crate::names::{self, Name, Names};
use crate::options::Options;
use crate::parse::Aliases;
use crate::traps::Traps;
use crate::vars::{Positional, ReadOnly, Vars};

/// The reason that commands end early.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Escape {
    /// Out of this many loops.
    Break(u32),
    /// To the next iteration of the loop this many levels out.
    Continue(u32),
    /// Out of the function or sourced file, with this status.
    Return(i32),
    /// Out of the shell or subshell, with this status.
    Exit(i32),
    /// An error, already reported: ends a script, or the current command of an interactive shell.
    Abort(i32),
}

/// An exit status, or why there is none.
pub(crate) type Run<T = i32> = Result<T, Escape>;

/// A shell.
#[derive(Debug)]
pub(crate) struct Shell {
    pub names: Names,
    pub vars: Vars,
    /// The defined functions, by the index of their `Name`.
    pub(crate) functions: Vec<Option<Rc<Function>>>,
    pub(crate) aliases: Aliases,
    pub(crate) options: Options,
    pub(crate) positional: Positional,
    /// `$0`
    pub(crate) arg0: Vec<u8>,
    /// The name by which the shell was called, without directories.
    pub(crate) applet: Vec<u8>,
    /// The name of the running script, for error messages.
    pub(crate) script_name: Option<Vec<u8>>,
    /// The name of the running builtin, for error messages.
    pub(crate) builtin_name: Option<&'static str>,
    /// `$?`
    pub(crate) status: i32,
    /// The status of the last command substitution of the present command.
    pub(crate) substitution_status: Option<i32>,
    /// `$!`
    pub(crate) last_background: Option<i32>,
    /// `$$`
    pub(crate) pid: i32,
    pub(crate) jobs: Jobs,
    pub(crate) traps: Traps,
    pub(crate) files: Files,
    pub(crate) registry: Registry,
    pub(crate) hash: Hash,
    /// The builtin's output so far.
    pub(crate) out: Vec<u8>,
    /// A failure to write part of `out`, which is reported when the builtin ends.
    pub(crate) output_error: Option<rustix::io::Errno>,
    /// The number of enclosing loops, which limits `break` and `continue`.
    pub(crate) loops: u32,
    pub(crate) functions_running: u32,
    pub(crate) sources_running: u32,
    /// Whether this process is a forked subshell.
    pub(crate) subshell: bool,
    /// The nesting depth of subshells that run without a fork.
    pub(crate) contained: u32,
    /// The working directory to restore when a subshell without a fork ends.
    pub(crate) directory: Option<std::os::fd::OwnedFd>,
    /// The logical working directory.
    pub(crate) pwd: Vec<u8>,
    /// The offset of `getopts` within an argument.
    pub(crate) getopts_offset: usize,
    /// Whether the shell is interactive, so that errors do not end it.
    pub(crate) interactive: bool,
    /// The nesting depth of conditions, within which `set -e` does not apply.
    pub(crate) tested: u32,
    /// The options to restore when the running function returns (`local -`).
    pub(crate) local_options: Option<Options>,
    pub(crate) history: crate::edit::History,
    /// Numbers of the present command's process substitutions, to close after it.
    pub(crate) process_substitutions: Vec<usize>,
    /// Pipe ends that a forked subshell must close.
    pub(crate) close_in_copy: Vec<std::os::fd::RawFd>,
    /// Field lists that are kept for reuse, to save allocations.
    pub(crate) spare_fields: Vec<Fields>,
    /// The text of the command that was read last, for lists of jobs.
    pub(crate) text: Rc<[u8]>,
    /// The variables that arithmetic is evaluating, to detect one that refers to itself.
    pub(crate) arithmetic_stack: Vec<Name>,
    /// The status that `exit` without arguments takes within a trap, and the value of
    /// `functions_running` when the trap began.
    pub(crate) trap_status: Option<(i32, u32)>,
}

impl Shell {
    /// Returns a shell in its initial state.
    #[must_use]
    pub(crate) fn new(registry: Registry, arg0: &[u8]) -> Self {
        // Resolved now: a script may change the directory before it needs the path.
        isobox_applet::program::invocation_path();
        Self {
            names: Names::default(),
            vars: Vars::new(),
            functions: Vec::new(),
            aliases: Aliases::default(),
            options: Options::default(),
            positional: Rc::new(Vec::new()),
            arg0: arg0.to_vec(),
            applet: applet_name(arg0).to_vec(),
            script_name: None,
            builtin_name: None,
            status: 0,
            substitution_status: None,
            last_background: None,
            pid: std::process::id().cast_signed(),
            jobs: Jobs::default(),
            traps: Traps::new(),
            files: Files::new(),
            registry,
            hash: Hash::default(),
            out: Vec::new(),
            output_error: None,
            loops: 0,
            functions_running: 0,
            sources_running: 0,
            subshell: false,
            contained: 0,
            directory: None,
            pwd: Vec::new(),
            getopts_offset: 0,
            interactive: false,
            tested: 0,
            local_options: None,
            history: crate::edit::History::default(),
            process_substitutions: Vec::new(),
            close_in_copy: Vec::new(),
            spare_fields: Vec::new(),
            text: Rc::from(&b""[..]),
            arithmetic_stack: Vec::new(),
            trap_status: None,
        }
    }

    /// Writes `name: message` to standard error, as ash does.
    pub(crate) fn warn(&mut self, message: &[u8]) {
        self.flush_early();
        let mut line = self.arg0.clone();
        line.extend_from_slice(b": ");
        let command = self.builtin_name.map(str::as_bytes).or(self.script_name.as_deref());
        if let Some(command) = command {
            if command != self.arg0 {
                line.extend_from_slice(command);
                line.extend_from_slice(b": ");
            }
            if !self.interactive {
                line.extend_from_slice(format!("line {}: ", self.vars.line).as_bytes());
            }
        }
        line.extend_from_slice(message);
        line.push(b'\n');
        self.write_error(&line);
    }

    /// Writes `applet: message` to standard error, without a line number.
    pub(crate) fn warn_plain(&mut self, message: &[u8]) {
        self.flush_early();
        let line = [&self.applet[..], b": ", message, b"\n"].concat();
        self.write_error(&line);
    }

    /// Writes to standard error.
    pub(crate) fn write_error(&mut self, bytes: &[u8]) {
        match self.files.target(2) {
            Target::Descriptor(_) => {
                if let Some(fd) = self.files.descriptor(2) {
                    // A failure on standard error has nowhere to be reported.
                    crate::files::write_all(fd, bytes).ok();
                }
            }
            Target::Capture(index) => self.files.captures[index].extend_from_slice(bytes),
            Target::Closed => {}
        }
    }

    /// Reports an error that ends the script.
    pub(crate) fn fail<T>(&mut self, message: impl AsRef<[u8]>) -> Run<T> {
        self.warn(message.as_ref());
        self.status = 2;
        Err(Escape::Abort(2))
    }

    /// Reports an attempt to change a read-only variable, which ends the script.
    pub(crate) fn read_only<T>(&mut self, error: &ReadOnly) -> Run<T> {
        let text = [&self.names.text(error.0)[..], b": is read only"].concat();
        self.fail(text)
    }

    /// Sets a variable. If it is read-only, the script ends.
    pub(crate) fn assign(&mut self, name: Name, value: &[u8]) -> Run<()> {
        match self.vars.set(name, value) {
            Ok(()) => {
                self.assigned(name);
                Ok(())
            }
            Err(error) => self.read_only(&error),
        }
    }

    /// Updates the state that depends on special variables.
    #[inline]
    pub(crate) fn assigned(&mut self, name: Name) {
        match name {
            names::PATH => self.hash.clear(),
            names::OPTIND => self.getopts_offset = 0,
            _ => {}
        }
    }

    /// Returns a copy of a variable's value.
    pub(crate) fn variable(&mut self, name: Name) -> Option<Vec<u8>> {
        self.vars.value(name).map(<[u8]>::to_vec)
    }

    /// Writes to the standard output of the running builtin.
    #[inline]
    pub(crate) fn put(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
        if self.out.len() > OUT_BYTES {
            self.flush_early();
        }
    }

    /// Flushes while the builtin still runs, and keeps a failure for its exit status.
    fn flush_early(&mut self) {
        if let Err(errno) = self.flush() {
            self.output_error = Some(errno);
        }
    }

    /// Writes the builtin's buffered output.
    pub(crate) fn flush(&mut self) -> Result<(), rustix::io::Errno> {
        if self.out.is_empty() {
            return Ok(());
        }
        let outcome = match self.files.target(1) {
            Target::Capture(index) => {
                self.files.captures[index].extend_from_slice(&self.out);
                Ok(())
            }
            Target::Closed => Err(rustix::io::Errno::BADF),
            Target::Descriptor(_) => match self.files.descriptor(1) {
                Some(fd) => crate::files::write_all(fd, &self.out),
                None => Err(rustix::io::Errno::BADF),
            },
        };
        self.out.clear();
        outcome
    }

    pub(crate) fn function(&self, name: Name) -> Option<Rc<Function>> {
        self.functions.get(name.index()).and_then(Clone::clone)
    }

    /// Ends the script if the stack is nearly used up.
    #[inline]
    pub(crate) fn check_stack(&mut self) -> Run<()> {
        if !isobox_applet::stack::is_low() {
            return Ok(());
        }
        let in_function = self.functions_running > 0;
        self.fail(if in_function { "function nesting too deep" } else { "nesting too deep" })
    }

    /// Returns the value of `$?`, `$#`, `$$`, `$!`, `$-` or `$0`, or `None` if it is unset.
    pub(crate) fn special(&self, which: u8) -> Option<Cow<'_, [u8]>> {
        Some(match which {
            b'?' => number(i64::from(self.status)),
            b'#' => number(self.positional.len() as i64),
            b'$' => number(i64::from(self.pid)),
            b'!' => match self.last_background {
                Some(pid) => number(i64::from(pid)),
                None => return None,
            },
            b'-' => Cow::Owned(self.options.letters()),
            b'0' => Cow::Borrowed(&self.arg0),
            _ => return None,
        })
    }
}

/// The size above which a builtin's output is flushed before it ends.
const OUT_BYTES: usize = 64 * 1024;

/// Returns `arg0` without its directories, and without the `-` that marks a login shell.
fn applet_name(arg0: &[u8]) -> &[u8] {
    let name = arg0.rsplit(|&byte| byte == b'/').next().unwrap_or_default();
    name.strip_prefix(b"-").unwrap_or(name)
}

fn number(value: i64) -> Cow<'static, [u8]> {
    Cow::Owned(crate::vars::decimal(value, &mut [0; 20]).to_vec())
}

/// Returns an error's text, as `strerror` gives it.
pub(crate) fn errno_text(error: rustix::io::Errno) -> String {
    isobox_applet::errno_text(&std::io::Error::from(error))
}
