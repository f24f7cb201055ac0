//! Keeps a server's or an agent's child processes running.
//!
//! A child locks its pid file for as long as it lives. All outlive a killed server, and the one with
//! DNS and Ingress also a terminated one. The next server adopts a child if its binary and arguments
//! are the same.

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
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::handover::HeldPorts;

const RESTART_MIN: Duration = Duration::from_millis(100);
const RESTART_MAX: Duration = Duration::from_secs(30);
const PID_FILE_POLL: Duration = Duration::from_secs(5);
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// A process of this binary.
pub(crate) struct Child {
    /// Its part's name.
    pub(crate) name: &'static str,
    pub(crate) pid_file: PathBuf,
    /// Its flags, or `None` if it must not run.
    pub(crate) arguments: Option<Vec<OsString>>,
    /// Whether pods or their clients depend on it, so that it stays as the pods do.
    pub(crate) serves_pods: bool,
    /// The directory in which it offers its listening sockets to a successor.
    pub(crate) handover_directory: Option<PathBuf>,
}

/// The tasks that watch the children.
pub(crate) struct Supervisor {
    tasks: JoinSet<()>,
    stop: watch::Sender<Stop>,
    interrupts: unix::Signal,
}

/// The extent of a stop.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stop {
    /// Sites and names stay available, as they do when k3s stops.
    KeepServing,
    /// After Ctrl-C, nothing is left to write to the terminal or to hold the ports.
    Everything,
}

impl Supervisor {
    pub(crate) fn start(children: Vec<Child>) -> Result<Self> {
        let interrupts = unix::signal(SignalKind::interrupt())?;
        let stop = watch::Sender::new(Stop::KeepServing);
        let mut tasks = JoinSet::new();
        for child in children {
            tasks.spawn(keep_running(child, stop.subscribe()));
        }
        Ok(Self { tasks, stop, interrupts })
    }

    /// Stops the children. Pods keep running, and so does the child that serves them, unless this
    /// process got SIGINT.
    pub(crate) async fn stop(mut self) {
        let was_interrupted =
            tokio::time::timeout(Duration::ZERO, self.interrupts.recv()).await.is_ok();
        self.stop.send_replace(if was_interrupted { Stop::Everything } else { Stop::KeepServing });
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

/// Pends until a locked pid file is deleted or replaced, as with its data directory. No supervisor
/// can find the process after that.
pub(crate) async fn await_loss(path: &Path, locked: &File) {
    let inode = locked.metadata().map(|file| file.ino()).ok();
    loop {
        tokio::time::sleep(PID_FILE_POLL).await;
        match std::fs::metadata(path) {
            Ok(found) if Some(found.ino()) != inode => return,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return,
            _ => {}
        }
    }
}

/// Stops the add-ons whose pid file is in a folder, and returns whether they ran.
pub(crate) async fn stop_addons(folder: &Path) -> bool {
    let Some(mut process) = Process::holding(&folder.join("kube-network.pid")) else {
        return false;
    };
    process.stop().await;
    true
}

/// Stops the add-ons that a stopped server or agent has left in another folder, as when an agent
/// becomes a server. Two of them would overwrite each other's rules.
async fn stop_abandoned_addons(own_pid_file: &Path) {
    let processes = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let pid_files = Vec::from_iter(processes.filter_map(|entry| addons_pid_file(&entry.path())));

    for pid_file in pid_files.iter().filter(|file| *file != own_pid_file) {
        let Some(folder) = pid_file.parent() else { continue };
        if !is_held(&folder.join("supervisor.pid")) && stop_addons(folder).await {
            tracing::info!(folder = %folder.display(), "stopped the add-ons of an earlier node");
        }
    }
}

/// Returns the pid file of the process at `/proc/PID`, if it runs a node's add-ons on this host.
fn addons_pid_file(process: &Path) -> Option<PathBuf> {
    let line = std::fs::read_to_string(process.join("cmdline")).ok()?;
    let words = Vec::from_iter(line.split('\0'));
    let ["isopod", "kube-network", pid_flag, ..] = words[..] else { return None };

    let is_shared = |kind: &str| {
        let namespace = |process: &Path| std::fs::read_link(process.join("ns").join(kind)).ok();
        namespace(process) == namespace(Path::new("/proc/self"))
    };
    let is_root = std::fs::metadata(process).ok()?.uid() == 0;
    let is_here = is_root && is_shared("net") && is_shared("mnt");
    let has_node = words.contains(&"--disable-agent=false");
    pid_flag.strip_prefix("--pid-file=").filter(|_| is_here && has_node).map(PathBuf::from)
}

/// Returns whether a process holds a pid file.
pub(crate) fn is_held(pid_file: &Path) -> bool {
    let is_locked = |file: File| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock));
    File::open(pid_file).is_ok_and(is_locked)
}

async fn keep_running(child: Child, mut is_stopping: watch::Receiver<Stop>) {
    if child.serves_pods {
        stop_abandoned_addons(&child.pid_file).await;
    }

    let mut backoff = Backoff::new(RESTART_MIN, RESTART_MAX, 0);
    loop {
        let began = Instant::now();
        match child.adopt_or_start().await {
            Ok(None) => return,
            Ok(Some(mut process)) => tokio::select! {
                () = process.ended() => tracing::warn!("{} ended; starting it again", child.name),
                _ = is_stopping.changed() => {
                    if child.serves_pods && *is_stopping.borrow() == Stop::KeepServing {
                        return tracing::info!(
                            "cluster DNS and Ingress keep running; `isopod cluster stop-addons` stops them"
                        );
                    }
                    return process.stop().await;
                }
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
        if let Some(running) = Process::holding(&self.pid_file) {
            if words.as_deref().is_some_and(|words| running.is_running(words)) {
                return Ok(Some(running));
            }
            self.retire(running).await;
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

    /// Stops an outdated process. Its ports stay open here until its successor asks for them.
    async fn retire(&self, mut running: Process) {
        let Some(directory) = self.handover_directory.as_ref().filter(|_| self.arguments.is_some())
        else {
            return running.stop().await;
        };
        let held = HeldPorts::take(running.pid.as_raw_pid().unsigned_abs(), directory).await;
        running.stop().await;
        held.offer(directory);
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

    /// Returns the process that holds a pid file.
    fn holding(pid_file: &Path) -> Option<Self> {
        let pid = std::fs::read_to_string(pid_file).ok()?.trim().parse().ok()?;
        let process = Self::open(Pid::from_raw(pid)?).ok()?;
        // The lock is tested after the pidfd is open, so the ID cannot have been reused.
        is_held(pid_file).then_some(process)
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
        // This fails only while the async runtime shuts down.
        self.pidfd.readable().await.ok();
        // An adopted process is a child too if this one has re-executed itself.
        waitpid(Some(self.pid), WaitOptions::NOHANG).ok();
    }

    async fn stop(&mut self) {
        // A signal fails if the process has already exited, which `ended` then sees.
        pidfd_send_signal(&self.pidfd, Signal::TERM).ok();
        if tokio::time::timeout(STOP_TIMEOUT, self.ended()).await.is_err() {
            pidfd_send_signal(&self.pidfd, Signal::KILL).ok();
            self.ended().await;
        }
    }
}
