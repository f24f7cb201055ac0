//! Runs cases, two at a time, each in a directory of its own.

use std::ffi::OsStr;
use std::io::Read;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use isopod_testkit::program;
use tempfile::TempDir;

use crate::cases::Case;
use crate::dialogue;

/// The time after which a case counts as hung and is killed.
pub(crate) const TIMEOUT: Duration = isopod_testkit::HANG;

/// The implementation under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Peer {
    Isobox,
    Busybox,
    Gnu,
}

impl Peer {
    pub(crate) fn from_environment() -> Self {
        match std::env::var("ISOBOX_PEER").as_deref() {
            Err(_) | Ok("" | "isobox") => Self::Isobox,
            Ok("busybox") => Self::Busybox,
            Ok("gnu") => Self::Gnu,
            Ok(other) => panic!("ISOBOX_PEER={other}: expected isobox, busybox or gnu"),
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Isobox => "isobox",
            Self::Busybox => "busybox",
            Self::Gnu => "gnu",
        }
    }
}

/// The host's `unshare`. The path is absolute so that the applet under test is not used.
const UNSHARE: &str = "/usr/bin/unshare";

/// The directory of the links to the shell, among the links to the tools.
const SHELL_LINKS: &str = "shell-links";

/// A directory of links to the tools under test.
pub(crate) struct Tools {
    pub(crate) peer: Peer,
    pub(crate) directory: TempDir,
    pub(crate) applets: Vec<String>,
    /// Whether mount namespaces can be created. That needs root, and some containers forbid it.
    has_namespaces: bool,
}

impl Tools {
    pub(crate) fn install(peer: Peer) -> Self {
        let directory = TempDir::new().expect("a temporary directory");
        let binary = match peer {
            Peer::Isobox => {
                // A case's machine hides /var and /home, where the checkout may be.
                let folder = directory.path().join("program");
                std::fs::create_dir(&folder).expect("a directory");
                let copy = folder.join("isobox");
                let built = program("ISOBOX_BIN", env!("CARGO_BIN_EXE_isobox"));
                std::fs::copy(built, &copy).expect("a copy of the binary");
                Some(copy)
            }
            Peer::Busybox => Some(PathBuf::from("/bin/busybox")),
            Peer::Gnu => None,
        };
        let mut applets = Vec::new();
        if let Some(binary) = &binary {
            let list = Command::new(binary).arg("--list").output().expect("the binary runs");
            applets = String::from_utf8_lossy(&list.stdout).lines().map(str::to_owned).collect();
            for applet in applets.iter().filter(|name| name.as_str() != "sh") {
                symlink(binary, directory.path().join(applet)).expect("a link");
            }
        }
        // Cases of the shell run under it, and find it by its name.
        let shell = binary.unwrap_or_else(|| PathBuf::from("/bin/dash"));
        let links = directory.path().join(SHELL_LINKS);
        std::fs::create_dir(&links).expect("a directory");
        for name in ["sh", "ash"] {
            symlink(&shell, links.join(name)).expect("a link");
        }
        let has_namespaces = rustix::process::geteuid().is_root()
            && Command::new(UNSHARE)
                .args(["--mount", "true"])
                .stderr(Stdio::null())
                .status()
                .is_ok_and(|status| status.success());
        Self { peer, directory, applets, has_namespaces }
    }

    /// Returns a command that runs a script in the shell under test.
    fn script(&self, script: &str, directory: &Path) -> Command {
        let links = self.directory.path().join(SHELL_LINKS);
        let mut command = case_command(links.join("ash"), &links, directory);
        command.arg0("ash").args(["-c", script]);
        command
    }

    /// Returns a command that runs a script in the host's shell, with these tools first in `PATH`.
    /// It gets a mount namespace if possible, so that a faulty tool cannot change the host's mounts.
    pub(crate) fn shell(&self, script: &str, directory: &Path) -> Command {
        let program = if self.has_namespaces { UNSHARE } else { "/bin/sh" };
        let mut command = case_command(program, self.directory.path(), directory);
        if self.has_namespaces {
            command.args(["--mount", "/bin/sh"]);
        }
        command.args(["-c", script]);
        command
    }
}

/// Returns a command with the fixed environment of all cases, and with `links` first in `PATH`.
fn case_command(program: impl AsRef<OsStr>, links: &Path, directory: &Path) -> Command {
    let mut command = isolated_command(program, directory);
    command
        .env("PATH", format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", links.display()))
        .env("LC_ALL", "C")
        .env("TZ", "UTC0")
        .env("HOME", directory)
        .env("CASES", concat!(env!("CARGO_MANIFEST_DIR"), "/tests"));
    command
}

/// Returns a command without variables or input, in a process group that a timeout can kill.
fn isolated_command(program: impl AsRef<OsStr>, directory: &Path) -> Command {
    let mut command = Command::new(program);
    command.current_dir(directory).env_clear().stdin(Stdio::null()).process_group(0);
    command
}

/// The outcome of a case.
pub(crate) enum Outcome {
    Passed,
    Excepted(String),
    Failed(String),
}

/// Runs the cases, and returns their names and outcomes in the same order.
pub(crate) fn run_all(tools: &Tools, cases: Vec<Case>) -> Vec<(String, Outcome)> {
    let next = Mutex::new(cases.iter().enumerate());
    let report = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                loop {
                    let Some((index, case)) = next.lock().expect("no panic").next() else { break };
                    let outcome = run(tools, case);
                    report.lock().expect("no panic").push((index, case.name(), outcome));
                }
            });
        }
    });
    let mut report = report.into_inner().expect("no panic");
    report.sort_by_key(|(index, ..)| *index);
    report.into_iter().map(|(_, name, outcome)| (name, outcome)).collect()
}

/// Returns a command for `program` with the working directory and the variables of `original`.
fn with_environment_of(original: &Command, program: &str, arguments: &[&str]) -> Command {
    let directory = original.get_current_dir().expect("every case has a directory");
    let mut command = isolated_command(program, directory);
    command.args(arguments);
    for (name, value) in original.get_envs() {
        command.env(name, value.expect("no variable is removed"));
    }
    command
}

fn run(tools: &Tools, case: &Case) -> Outcome {
    let exception = case.exceptions.iter().find(|(peer, _)| peer == tools.peer.name());
    if let Some((_, reason)) = exception {
        return Outcome::Excepted(reason.clone());
    }

    // A skipped case returns `Passed`, like a `#[test]` that skips itself. `cargo xtask test`
    // subtracts the reported skips from the passes (xtask/src/test/report.rs).
    if case.needs_root && !rustix::process::geteuid().is_root() {
        isopod_testkit::skip(&case.name(), "it needs root");
        return Outcome::Passed;
    }
    if let Some(missing) = case.needs.iter().find(|need| isopod_testkit::peer(need).is_none()) {
        isopod_testkit::skip(&case.name(), &format!("{missing} is not installed"));
        return Outcome::Passed;
    }
    let directory = TempDir::new().expect("a temporary directory");
    let mut command = if case.applet == "sh" {
        tools.script(&case.script, directory.path())
    } else {
        tools.shell(&case.script, directory.path())
    };
    if case.machine {
        let arguments = ["--fork", "--kill-child", "--pid", "--mount", "--ipc", "--uts", "--net"];
        command = with_environment_of(&command, UNSHARE, &arguments);
        command.args(["--mount-proc", "/bin/sh", "-c", include_str!("machine.sh"), "sh"]);
        command.arg(&case.script);
    } else if case.terminal {
        let mut setsid = with_environment_of(&command, "/usr/bin/setsid", &["--ctty", "--wait"]);
        setsid.arg(command.get_program()).args(command.get_args());
        command = setsid;
    }
    let (output, errors, status) = if case.terminal {
        let (shown, status) = dialogue::hold(command, &case.answers);
        (shown, String::new(), status)
    } else {
        finish(command)
    };
    let mut why = String::new();
    if output != case.output {
        why.push_str(&format!(
            "  expected output:\n{}  output:\n{}",
            indent(&case.output),
            indent(&output)
        ));
    }
    if status != case.status {
        why.push_str(&format!("  expected status {}, got {status}\n", case.status));
    }
    if let Some(expected) = &case.errors
        && tools.peer == Peer::Isobox
        && errors != *expected
    {
        why.push_str(&format!("  expected errors:\n{}", indent(expected)));
    }
    if why.is_empty() {
        return Outcome::Passed;
    }
    Outcome::Failed(format!(
        "  command:\n{}{why}  errors:\n{}",
        indent(&case.script),
        indent(&errors)
    ))
}

fn indent(text: &str) -> String {
    text.lines().map(|line| format!("    {line}\n")).collect()
}

/// Runs a command to its end, or kills its process group after the time limit.
pub(crate) fn finish(mut command: Command) -> (String, String, i32) {
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("a shell");
    let group = rustix::process::Pid::from_child(&child);
    let mut stdout = child.stdout.take().expect("piped");
    let mut stderr = child.stderr.take().expect("piped");
    let (done, waiting) = std::sync::mpsc::channel::<()>();
    let killer = std::thread::spawn(move || {
        let deadline = Instant::now() + TIMEOUT;
        if waiting.recv_timeout(deadline - Instant::now())
            == Err(std::sync::mpsc::RecvTimeoutError::Timeout)
        {
            rustix::process::kill_process_group(group, rustix::process::Signal::KILL).ok();
        }
    });
    let errors = std::thread::spawn(move || {
        let mut bytes = Vec::new();
        stderr.read_to_end(&mut bytes).ok();
        bytes
    });
    let mut output = Vec::new();
    stdout.read_to_end(&mut output).ok();
    let errors = errors.join().expect("no panic");
    let status = child.wait().expect("a child to wait for");
    drop(done);
    killer.join().expect("no panic");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (text(&output), text(&errors), status.code().unwrap_or(-1))
}
