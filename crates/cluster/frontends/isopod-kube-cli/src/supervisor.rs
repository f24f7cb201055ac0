//! Keeps a server's or an agent's child processes running.
//!
//! A child locks its pid file for as long as it lives. It outlives a killed server, so that DNS and
//! Ingress keep answering. The next server adopts it if its binary and arguments are the same.

use std::ffi::OsString;
use std::fs::{File, TryLockError};
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use isopod_base::Backoff;
use rustix::process::{
    Pid, PidfdFlags, Signal, WaitOptions, pidfd_open, pidfd_send_signal, waitpid,
};
use tokio::io::unix::AsyncFd;
use tokio::sync::watch;
use tokio::task::JoinSet;

const RESTART_MIN: Duration = Duration::from_millis(100);
const RESTART_MAX: Duration = Duration::from_secs(30);
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// A process of this binary.
pub(crate) struct Child {
    /// Its part's name.
    pub(crate) name: &'static str,
    pub(crate) pid_file: PathBuf,
    /// Its flags, or `None` if it must not run.
    pub(crate) arguments: Option<Vec<OsString>>,
}

/// The tasks that watch the children.
pub(crate) struct Supervisor {
    tasks: JoinSet<()>,
    is_stopping: watch::Sender<bool>,
}

impl Supervisor {
    pub(crate) fn start(children: Vec<Child>) -> Self {
        let (mut tasks, is_stopping) = (JoinSet::new(), watch::Sender::new(false));
        for child in children {
            tasks.spawn(keep_running(child, is_stopping.subscribe()));
        }
        Self { tasks, is_stopping }
    }

    /// Stops the children. Pods keep running.
    pub(crate) async fn stop(self) {
        self.is_stopping.send_replace(true);
        self.tasks.join_all().await;
    }
}

/// Locks a pid file until the result is dropped, and writes this process's ID to it.
pub(crate) fn lock_pid_file(path: &Path) -> Result<File> {
    let context = || format!("cannot lock {}", path.display());
    let mut file = File::options().create(true).append(true).open(path).with_context(context)?;
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => bail!("another process holds {}", path.display()),
        locked => locked.with_context(context)?,
    }
    file.set_len(0)
        .and_then(|()| writeln!(file, "{}", std::process::id()))
        .with_context(context)?;
    Ok(file)
}

async fn keep_running(child: Child, mut is_stopping: watch::Receiver<bool>) {
    let mut backoff = Backoff::new(RESTART_MIN, RESTART_MAX, 0);
    loop {
        let began = Instant::now();
        match child.adopt_or_start().await {
            Ok(None) => return,
            Ok(Some(mut process)) => tokio::select! {
                () = process.ended() => tracing::warn!("{} ended; starting it again", child.name),
                _ = is_stopping.changed() => return process.stop().await,
            },
            Err(error) => tracing::error!("cannot start {}: {error:#}", child.name),
        }
        if began.elapsed() > RESTART_MAX {
            backoff.reset();
        }
        if tokio::time::timeout(backoff.next_wait(), is_stopping.changed()).await.is_ok() {
            return;
        }
    }
}

impl Child {
    async fn adopt_or_start(&self) -> Result<Option<Process>> {
        let mut pid_flag = OsString::from("--pid-file=");
        pid_flag.push(&self.pid_file);
        let words = self
            .arguments
            .as_ref()
            .map(|flags| [&["isopod".into(), self.name.into(), pid_flag], &flags[..]].concat());
        if let Some(mut running) = self.running() {
            if words.as_deref().is_some_and(|words| running.is_running(words)) {
                return Ok(Some(running));
            }
            running.stop().await;
        }
        let Some(words) = words else { return Ok(None) };
        // The path that was started may hold a newer binary by now.
        let mut command = Command::new("/proc/self/exe");
        command.arg0(&words[0]).args(&words[1..]).env_remove("NOTIFY_SOCKET");
        for name in crate::config_file::variables() {
            command.env_remove(name);
        }
        // Ctrl-C reaches only the server, which then stops its children.
        let spawned =
            command.stdin(Stdio::null()).stdout(Stdio::null()).process_group(0).spawn()?;
        Ok(Some(Process::open(Pid::from_child(&spawned))?))
    }

    /// Returns the process that holds the pid file.
    fn running(&self) -> Option<Process> {
        let file = File::open(&self.pid_file).ok()?;
        let pid = std::io::read_to_string(&file).ok()?.trim().parse().ok()?;
        let process = Process::open(Pid::from_raw(pid)?).ok()?;
        // The lock is tested after the pidfd is open, so the ID cannot have been reused.
        matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)).then_some(process)
    }
}

struct Process {
    pid: Pid,
    pidfd: AsyncFd<OwnedFd>,
}

impl Process {
    #[allow(
        deprecated,
        reason = "an OwnedFd cannot change its descriptor, and the replacement is unsafe"
    )]
    fn open(pid: Pid) -> std::io::Result<Self> {
        Ok(Self { pid, pidfd: AsyncFd::new(pidfd_open(pid, PidfdFlags::empty())?)? })
    }

    /// Returns whether it runs this binary with these arguments.
    fn is_running(&self, words: &[OsString]) -> bool {
        let directory = format!("/proc/{}", self.pid.as_raw_nonzero());
        let binary = |directory: &str| {
            std::fs::metadata(format!("{directory}/exe")).ok().map(|file| (file.dev(), file.ino()))
        };
        let expected = words.iter().flat_map(|word| word.as_encoded_bytes().iter().chain(b"\0"));
        let line = std::fs::read(format!("{directory}/cmdline")).unwrap_or_default();
        binary(&directory) == binary("/proc/self") && line.iter().eq(expected)
    }

    async fn ended(&mut self) {
        self.pidfd.readable().await.ok();
        // An adopted process is a child too if this one has re-executed itself.
        waitpid(Some(self.pid), WaitOptions::NOHANG).ok();
    }

    async fn stop(&mut self) {
        pidfd_send_signal(&self.pidfd, Signal::TERM).ok();
        if tokio::time::timeout(STOP_TIMEOUT, self.ended()).await.is_err() {
            pidfd_send_signal(&self.pidfd, Signal::KILL).ok();
            self.ended().await;
        }
    }
}
