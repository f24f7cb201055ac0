//! Commands that are not part of the shell: programs, and applets of this binary.
//!
//! An applet is executed like any other program, so it gets its own process name, command line,
//! environment and descriptors. Only applets that never block run in the shell's process.

use std::ffi::{CString, OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Output, ShellUse};
use isopod_sys::spawn::{self, Setup, Strings};

use crate::builtins::Args;
use crate::hash::{Lookup, own_executable};
use crate::names::{self, Name};
use crate::shell::{Run, Shell};

impl Shell {
    /// Runs a program or an applet. With `tail`, it may replace the shell.
    pub(crate) fn program(&mut self, args: Args<'_>, tail: bool, path: Option<&[u8]>) -> Run {
        let name = args.get(0);
        let found = match path {
            Some(path) => self.hash.search(name, path, self.registry),
            None => {
                let path = self.variable(names::PATH).unwrap_or_default();
                self.hash.find(name, &path, self.registry)
            }
        };

        match found {
            Lookup::Program(path) => self.start_program(&path, args, tail),
            Lookup::Applet(applet, _) if applet.shell == ShellUse::InProcess => {
                self.applet_here(applet, args)
            }
            Lookup::Applet(_, path) => {
                self.start_program(&path.unwrap_or_else(own_executable), args, tail)
            }
            Lookup::Denied => {
                self.warn_program(name, b"Permission denied");
                // An empty name leads to a directory, and is yet no name.
                Ok(if name.is_empty() { 127 } else { 126 })
            }
            Lookup::Missing => {
                self.warn_program(name, b"not found");
                Ok(127)
            }
        }
    }

    fn warn_program(&mut self, name: &[u8], why: &[u8]) {
        self.warn(&[name, b": ", why].concat());
    }

    /// Returns whether a program may replace the shell, which then has nothing left to do.
    pub(crate) fn may_give_way(&self) -> bool {
        self.contained == 0
            && !self.interactive
            && !self.traps.has_commands()
            && !self.options.monitor()
    }

    fn start_program(&mut self, path: &CString, args: Args<'_>, tail: bool) -> Run {
        let strings = arguments(args);
        if tail && self.may_give_way() {
            let error = self.become_program(path, &strings);
            return self.program_failed(args, path, &error);
        }

        let pump = match self.files.pipes_for_captures() {
            Ok(pump) => pump,
            Err(error) => {
                return self
                    .fail(format!("can't create a pipe: {}", crate::shell::errno_text(error)));
            }
        };
        let outcome = self.spawn(path, &strings, &self.files.actions(), 0);
        match outcome {
            Ok(pid) => {
                self.files.pump(pump);
                self.wait_foreground(&[pid])
            }
            Err(error) => {
                self.files.pump(pump);
                self.program_failed(args, path, &error)
            }
        }
    }

    /// Starts a program; in job control it begins or joins (`group`) a process group.
    pub(crate) fn spawn(
        &mut self,
        path: &CString,
        args: &Strings,
        actions: &[(i32, i32)],
        group: i32,
    ) -> std::io::Result<i32> {
        let monitor = self.options.monitor() && !self.subshell;
        let default = self.traps.caught_mask();
        let setup = Setup {
            descriptors: actions,
            group: monitor.then_some(group),
            terminal: if monitor { self.jobs.terminal() } else { None },
            default,
            ignore: 0,
        };
        let environment = self.vars.environment(&self.names);
        spawn::spawn(path, args, environment, setup)
    }

    /// Replaces the shell with a program. Returns only the error of a failure.
    pub(crate) fn become_program(&mut self, path: &CString, args: &Strings) -> std::io::Error {
        let actions = self.files.actions();
        let setup =
            Setup { descriptors: &actions, default: self.traps.caught_mask(), ..Setup::default() };
        let environment = self.vars.environment(&self.names);
        spawn::exec(path, args, environment, setup)
    }

    /// Handles a program that was found but could not be executed, and returns its status.
    pub(crate) fn program_failed(
        &mut self,
        args: Args<'_>,
        path: &CString,
        error: &std::io::Error,
    ) -> Run {
        match error.raw_os_error().map(rustix::io::Errno::from_raw_os_error) {
            Some(rustix::io::Errno::NOEXEC) => self.script_without_interpreter(args, path),
            Some(rustix::io::Errno::NOENT | rustix::io::Errno::NOTDIR) => {
                // A cached location may be stale. If the file is still there, what is missing is
                // its interpreter, and another search would only find it again.
                if rustix::fs::stat(path).is_err() && self.hash.forget(args.get(0)) {
                    self.check_stack()?;
                    return self.program(args, false, None);
                }
                self.warn_program(args.get(0), b"not found");
                Ok(127)
            }
            _ => {
                let why = isobox_applet::errno_text(error);
                self.warn_program(args.get(0), why.as_bytes());
                Ok(126)
            }
        }
    }

    /// Runs a file that failed with `ENOEXEC` as a shell script, as POSIX requires.
    fn script_without_interpreter(&mut self, args: Args<'_>, path: &CString) -> Run {
        let mut strings = Strings::new();
        strings.push(&[b"sh"]);
        strings.push(&[path.as_bytes()]);
        for index in 1..args.len() {
            strings.push(&[args.get(index)]);
        }
        strings.seal();

        let own = own_executable();
        let pump = match self.files.pipes_for_captures() {
            Ok(pump) => pump,
            Err(error) => {
                return self
                    .fail(format!("can't create a pipe: {}", crate::shell::errno_text(error)));
            }
        };
        let outcome = self.spawn(&own, &strings, &self.files.actions(), 0);
        self.files.pump(pump);
        match outcome {
            Ok(pid) => self.wait_foreground(&[pid]),
            Err(error) => {
                let why = isobox_applet::errno_text(&error);
                self.warn_program(args.get(0), why.as_bytes());
                Ok(126)
            }
        }
    }

    fn environment_pairs(&mut self) -> Vec<(OsString, OsString)> {
        let exported: Vec<Name> = self.vars.names().collect();
        exported
            .into_iter()
            .filter_map(|name| {
                let variable = self.vars.get(name)?;
                let value = variable.value.as_ref().filter(|_| variable.exported)?;
                let name = OsStr::from_bytes(self.names.text(name)).to_owned();
                Some((name, OsStr::from_bytes(value).to_owned()))
            })
            .collect()
    }

    /// Runs an in-process applet, with the shell's variables and descriptor table.
    fn applet_here(&mut self, applet: &'static Applet, args: Args<'_>) -> Run {
        let mark = self.files.mark();
        let outputs = match self.files.files_for_captures() {
            Ok(outputs) => outputs,
            Err(error) => {
                self.files.restore(mark);
                let why = crate::shell::errno_text(error);
                return self.fail(format!("can't create a temporary file: {why}"));
            }
        };

        let environment = Environment(self.environment_pairs());
        let status = {
            let closed = || isopod_sys::descriptor::numbered(CLOSED);
            let stdin = self.files.descriptor(0).unwrap_or_else(closed);
            let stdout = self.files.descriptor(1).unwrap_or_else(closed);
            let stderr = self.files.descriptor(2).unwrap_or_else(closed);
            let mut cx = Context {
                applet,
                args: (1..args.len())
                    .map(|index| OsStr::from_bytes(args.get(index)).to_owned())
                    .collect(),
                stdin,
                stdout: Output::new(stdout),
                stderr,
                variables: &environment,
                dir: rustix::fs::CWD,
                registry: self.registry,
                failed: false,
            };
            applet.run(&mut cx)
        };

        self.files.restore(mark);
        self.files.collect(outputs);
        Ok(i32::from(status))
    }
}

/// A number that no descriptor has, for streams that are closed.
const CLOSED: i32 = i32::MAX;
/// The search path of `command -p`.
pub(crate) const DEFAULT_PATH: &[u8] =
    b"/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// A program's arguments.
pub(crate) fn arguments(args: Args<'_>) -> Strings {
    let mut strings = Strings::new();
    for index in 0..args.len() {
        strings.push(&[args.get(index)]);
    }
    strings.seal();
    strings
}

struct Environment(Vec<(OsString, OsString)>);

impl isobox_applet::Variables for Environment {
    fn get(&self, name: &str) -> Option<OsString> {
        self.0.iter().find(|(key, _)| key == name).map(|(_, value)| value.clone())
    }

    fn all(&self) -> Vec<(OsString, OsString)> {
        self.0.clone()
    }
}
