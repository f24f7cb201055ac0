//! Stays beside an engine that was started on first use, and restarts it if a signal ends it:
//! restart policies, health checks and names go on without waiting for somebody's next command.
//!
//! A process of its own with one thread, which needs no memory to speak of. An engine that a
//! person or a service manager starts has none: there it is theirs to restart it.

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use isopod_base::Backoff;
use rustix::fs::FlockOperation;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::start::{beside, open_lock};

/// The minimum uptime of the engine for its next start not to be delayed.
const STEADY: Duration = Duration::from_secs(10);

/// The first and the longest pause before another start of an engine that keeps dying.
const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(10));

/// Starts of an engine that keeps dying.
const ATTEMPTS: u32 = 20;

/// The timeout for a new engine's first response.
const READY: Duration = Duration::from_secs(30);

/// The open-file limit of the packaged service.
const OPEN_FILES: u64 = 1 << 20;

/// `isopod engine-keeper SOCKET`: runs an engine there. Returns the exit code of an engine that
/// ended by itself.
pub fn keeper_main(arguments: Vec<OsString>) -> i32 {
    let Some(socket) = arguments.get(1).map(PathBuf::from) else {
        say("engine-keeper is started by isopod itself; see isopod engine --help");
        return 125;
    };
    leave_callers_limits();
    match keep(&socket) {
        Ok(code) => code,
        Err(error) => {
            say(&format!("run the engine at {}: {error}", socket.display()));
            1
        }
    }
}

/// Leaves the cgroup and, where permitted, the hard open-file limit of the command that happened
/// to come first.
fn leave_callers_limits() {
    if let Err(error) = crate::systemd::enter_own_scope() {
        say(&format!("the engine stays in its caller's cgroup: {}", isopod_base::chain(&error)));
    }
    let limit = getrlimit(Resource::Nofile);
    if limit.maximum.is_some_and(|hard| hard < OPEN_FILES) {
        // Needs CAP_SYS_RESOURCE. The engine raises its soft limit itself.
        let _ = setrlimit(Resource::Nofile, Rlimit { maximum: Some(OPEN_FILES), ..limit });
    }
}

fn keep(socket: &Path) -> io::Result<i32> {
    // By its path, so that a binary that was replaced meanwhile is what is started next.
    let program = std::env::current_exe()?;
    let mut engine = spawn(&program, socket)?;
    let mut backoff = Backoff::without_jitter(PAUSES.0, PAUSES.1);
    let mut attempts = 0;
    loop {
        let started = Instant::now();
        let status = engine.wait()?;
        let Some(signal) = status.signal() else { return Ok(status.code().unwrap_or(1)) };
        if started.elapsed() >= STEADY {
            backoff.reset();
            attempts = 0;
        }
        attempts += 1;
        if attempts > ATTEMPTS {
            say(&format!(
                "the engine was killed {ATTEMPTS} times in a row, last by signal {signal}: giving up"
            ));
            return Ok(128 + signal);
        }
        say(&format!("the engine was killed by signal {signal}: restarting it"));
        std::thread::sleep(backoff.next_wait());

        let lock = open_lock(&beside(socket, "start.lock"))?;
        rustix::fs::flock(&lock, FlockOperation::LockExclusive)?;
        if UnixStream::connect(socket).is_ok() {
            // A command was first; its engine has a watchdog of its own.
            return Ok(0);
        }
        engine = spawn(&program, socket)?;
        await_ready(socket, &mut engine)?;
    }
}

fn spawn(program: &Path, socket: &Path) -> io::Result<Child> {
    let present = if program.is_file() { program } else { Path::new("/proc/self/exe") };
    let host = format!("unix://{}", socket.display());
    Command::new(present).args(["engine", "--host", &host]).spawn()
}

/// Until the engine answers or has ended: as long as that, nobody else starts one.
fn await_ready(socket: &Path, engine: &mut Child) -> io::Result<()> {
    let begin = Instant::now();
    while begin.elapsed() < READY
        && UnixStream::connect(socket).is_err()
        && engine.try_wait()?.is_none()
    {
        std::thread::sleep(Duration::from_millis(5));
    }
    Ok(())
}

/// A line in the engine's log, which is this process's standard error.
fn say(text: &str) {
    // A closed standard error leaves nowhere to report that.
    let _ = writeln!(io::stderr(), "isopod: {text}");
}
