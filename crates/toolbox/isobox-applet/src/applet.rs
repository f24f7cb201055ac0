//! The [`Applet`] type, and the code that runs one and reports its errors.

use std::ffi::OsString;
use std::os::fd::AsFd;

use crate::context::Fixed;
use crate::{Context, Error, Output, Reason, Registry, Result};

/// The toolbox's version.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The first line of every usage text. It names BusyBox because scripts look for that word to
/// learn which dialect the tools speak.
#[must_use]
pub fn banner() -> String {
    format!("isobox v{VERSION} (BusyBox compatible) multi-call binary.\n")
}

/// An exit status. It is as wide as an [`Error`], so that an applet returns either in registers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Status(usize);

impl Status {
    /// Exit status 0.
    pub const SUCCESS: Self = Self(0);
    /// Exit status 1.
    pub const FAILURE: Self = Self(1);

    /// Creates a status from an exit code.
    #[must_use]
    pub const fn new(code: u8) -> Self {
        Self(code as usize)
    }

    /// Returns the process's exit code.
    #[must_use]
    pub const fn code(self) -> u8 {
        self.0 as u8
    }

    /// Returns [`Status::FAILURE`] if `failed`, and otherwise [`Status::SUCCESS`].
    #[must_use]
    pub const fn failed_if(failed: bool) -> Self {
        if failed { Self::FAILURE } else { Self::SUCCESS }
    }
}

/// The way a shell may run an applet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShellUse {
    /// As a function call in the shell's process. The applet must never block, and must leave the
    /// process unchanged.
    InProcess,
    /// In a process of its own, executed like any other program.
    Fork,
}

/// The directory in which `--install` without an argument puts an applet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// `/bin`
    Bin,
    /// `/sbin`
    Sbin,
    /// `/usr/bin`
    UsrBin,
    /// `/usr/sbin`
    UsrSbin,
}

impl Place {
    /// The directory, relative to the root.
    #[must_use]
    pub const fn directory(self) -> &'static str {
        match self {
            Self::Bin => "bin",
            Self::Sbin => "sbin",
            Self::UsrBin => "usr/bin",
            Self::UsrSbin => "usr/sbin",
        }
    }
}

/// An applet's entry point.
pub type Run = fn(&mut Context<'_>) -> Result<Status>;

/// A command of the toolbox.
#[derive(Debug, Clone, Copy)]
pub struct Applet {
    /// The command name.
    pub name: &'static str,
    /// The usage text after the name: the synopsis, an empty line, a sentence, and the options,
    /// each on a line that begins with a tab.
    pub usage: &'static str,
    /// The entry point.
    pub function: Run,
    /// The way a shell may run it.
    pub shell: ShellUse,
    /// The installation directory.
    pub place: Place,
    /// The exit status after a usage error or a fatal error.
    pub failure: u8,
    /// Whether the applet handles `--help` itself. For `echo` and `test` it is an ordinary
    /// argument.
    pub own_help: bool,
    /// Whether the applet keeps the privileges of a set-user-ID binary. All others drop them.
    pub privileged: bool,
}

impl Applet {
    /// Creates an applet that runs in its own process, is installed in `/usr/bin`, and fails with
    /// status 1.
    #[must_use]
    pub const fn new(name: &'static str, function: Run, usage: &'static str) -> Self {
        Self {
            name,
            usage,
            function,
            shell: ShellUse::Fork,
            place: Place::UsrBin,
            failure: 1,
            own_help: false,
            privileged: false,
        }
    }

    /// Lets a shell call the applet in its own process: see [`ShellUse::InProcess`].
    #[must_use]
    pub const fn in_process(mut self) -> Self {
        self.shell = ShellUse::InProcess;
        self
    }

    /// Sets the installation directory.
    #[must_use]
    pub const fn at(mut self, place: Place) -> Self {
        self.place = place;
        self
    }

    /// Sets the exit status for usage errors and fatal errors.
    #[must_use]
    pub const fn fails_with(mut self, status: u8) -> Self {
        self.failure = status;
        self
    }

    /// Passes `--help` to the applet like any other argument.
    #[must_use]
    pub const fn with_own_help(mut self) -> Self {
        self.own_help = true;
        self
    }

    /// Keeps the privileges of a set-user-ID binary.
    #[must_use]
    pub const fn privileged(mut self) -> Self {
        self.privileged = true;
        self
    }

    /// Returns the same applet under another name.
    #[must_use]
    pub const fn named(mut self, name: &'static str) -> Self {
        self.name = name;
        self
    }

    /// The usage text, as `--help` prints it.
    #[must_use]
    pub fn usage_text(&self, registry: Registry) -> String {
        format!("{}\nUsage: {} {}\n", banner(), self.name, registry.usage(self))
    }

    /// Runs the applet in this process, reports the error that ends it, and flushes its output.
    pub fn run(&'static self, cx: &mut Context<'_>) -> u8 {
        cx.applet = self;
        if !self.own_help && cx.args.len() == 1 && cx.args[0] == "--help" {
            cx.write_stderr(self.usage_text(cx.registry).as_bytes());
            return 0;
        }

        let status = match (self.function)(cx) {
            Ok(status) => status.code(),
            Err(error) => self.explain(cx, &error),
        };

        // A failed flush is always reported, but does not replace the status of an earlier failure.
        match cx.stdout.flush() {
            Ok(()) => status,
            Err(error) => {
                let failed = self.explain(cx, &error);
                if status == 0 { failed } else { status }
            }
        }
    }

    /// Prints a fatal error, and returns the exit status for it.
    fn explain(&self, cx: &mut Context<'_>, error: &Error) -> u8 {
        match error.reason() {
            Reason::Silent(status) => return *status,
            Reason::Status(_, status) => {
                cx.warn(error);
                return *status;
            }
            Reason::Usage(message) => {
                if !message.is_empty() {
                    cx.warn(error);
                }
                cx.flush_before_handover();
                cx.write_stderr(self.usage_text(cx.registry).as_bytes());
            }
            _ => cx.warn(error),
        }
        self.failure
    }
}

/// Runs an applet on `input` in an empty environment, and returns its standard output and exit
/// status. It is meant for tests and examples.
///
/// # Panics
/// Without a file system to keep the streams in.
#[must_use]
pub fn capture(applet: &'static Applet, arguments: &[&str], input: &[u8]) -> (Vec<u8>, u8) {
    use rustix::fs::{MemfdFlags, memfd_create, seek};

    let file = || memfd_create("stream", MemfdFlags::CLOEXEC).expect("memory for a stream");
    let stdin = file();
    let stdout = file();
    crate::output::write_all(stdin.as_fd(), input).expect("room for the input");
    seek(&stdin, rustix::fs::SeekFrom::Start(0)).expect("a file in memory can be rewound");

    let variables = Fixed(Vec::new());
    let mut cx = Context {
        applet,
        args: arguments.iter().map(OsString::from).collect(),
        stdin: stdin.as_fd(),
        stdout: Output::new(stdout.as_fd()),
        stderr: rustix::stdio::stderr(),
        variables: &variables,
        dir: rustix::fs::CWD,
        registry: Registry::EMPTY,
        failed: false,
    };
    let status = applet.run(&mut cx);

    seek(&stdout, rustix::fs::SeekFrom::Start(0)).expect("a file in memory can be rewound");
    let mut output = Vec::new();
    crate::Input::from(stdout).read_to_end(&mut output).expect("a file in memory can be read");
    (output, status)
}
