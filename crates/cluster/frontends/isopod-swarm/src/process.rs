//! The member's `isopod server` or `isopod agent`. It outlives this process, and is found again by
//! its pid file.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use isopod_base::Backoff;
use rustix::process::{
    Pid, PidfdFlags, Signal, WaitId, WaitIdOptions, pidfd_open, pidfd_send_signal, waitid,
};
use tokio::io::unix::AsyncFd;

use crate::member::{Member, Paths};

const STOP_TIMEOUT: Duration = Duration::from_secs(15);
const RESTART_MIN: Duration = Duration::from_millis(100);
const RESTART_MAX: Duration = Duration::from_secs(30);
const LOG_CHECK_INTERVAL: Duration = Duration::from_secs(60);
const LOG_LIMIT_BYTES: u64 = 8 << 20;

/// A running process of the cluster.
pub(crate) struct Process {
    pid: Pid,
    pidfd: AsyncFd<OwnedFd>,
}

impl Process {
    /// Starts a member's server or agent.
    pub(crate) fn start(paths: &Paths, member: &Member) -> io::Result<Self> {
        let log = File::options().create(true).append(true).open(log_path(paths))?;
        let mut command = tokio::process::Command::new("/proc/self/exe");
        command.arg0("isopod").args(member.arguments(paths)).process_group(0);
        for name in ["URL", "TOKEN", "TOKEN_FILE", "NODE_NAME"] {
            command.env_remove(format!("ISOPOD_{name}")).env_remove(format!("K3S_{name}"));
        }
        // Other users can read a command line, but not an environment.
        command.envs(member.invitation.iter().map(|it| ("ISOPOD_TOKEN", &it.token)));
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn()?;
        let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let process = Self::open(pid.ok_or(io::ErrorKind::NotFound)?)?;
        tokio::spawn(async move { child.wait().await });
        fs::write(pid_path(paths), process.pid.as_raw_nonzero().to_string())?;
        Ok(process)
    }

    /// Returns the member's server or agent, if it runs.
    fn find(paths: &Paths) -> Option<Self> {
        let flag = format!("--data-dir={}", paths.cluster().display());
        Self::with_argument(fs::read_to_string(pid_path(paths)).ok()?.trim(), &flag)
    }

    /// Returns a process of isopod, if one of its arguments begins with a text.
    fn with_argument(pid: &str, text: &str) -> Option<Self> {
        let process = Self::open(Pid::from_raw(pid.parse().ok()?)?).ok()?;
        let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
        let is_root = fs::metadata(format!("/proc/{pid}")).ok()?.uid() == 0;
        let namespace = |pid: &str| fs::read_link(format!("/proc/{pid}/ns/mnt")).ok();
        // In another mount namespace, such as a container's, the same path is another cluster's.
        let is_ours = is_root && namespace(pid) == namespace("self");
        (is_ours && line.split('\0').any(|word| word.starts_with(text))).then_some(process)
    }

    #[allow(deprecated, reason = "an OwnedFd cannot change, and the replacement is unsafe")]
    fn open(pid: Pid) -> io::Result<Self> {
        Ok(Self { pid, pidfd: AsyncFd::new(pidfd_open(pid, PidfdFlags::empty())?)? })
    }

    /// Returns whether a package upgrade has replaced its binary.
    fn is_outdated(&self) -> bool {
        let binary = fs::metadata(format!("/proc/{}/exe", self.pid.as_raw_nonzero()));
        let own = fs::metadata("/proc/self/exe");
        binary.is_ok_and(|it| it.nlink() == 0 && own.is_ok_and(|own| own.ino() != it.ino()))
    }

    pub(crate) async fn ended(&self) {
        // This fails only while the runtime shuts down.
        self.pidfd.readable().await.ok();
    }

    async fn stop(&self, signal: Signal) {
        // Root can signal any process that has not ended.
        pidfd_send_signal(&self.pidfd, signal).ok();
        if tokio::time::timeout(STOP_TIMEOUT, self.ended()).await.is_err() {
            pidfd_send_signal(&self.pidfd, Signal::KILL).ok();
            self.ended().await;
        }
    }
}

/// Adopts or starts the member's process, and starts it again whenever it ends.
pub(crate) async fn keep_running(paths: Paths, member: Member) {
    let mut backoff = Backoff::new(RESTART_MIN, RESTART_MAX, 0);
    let mut running = Process::find(&paths);
    if let Some(outdated) = running.take_if(|process| process.is_outdated()) {
        outdated.stop(Signal::TERM).await;
    }
    loop {
        let began = Instant::now();
        match running.take().map_or_else(|| Process::start(&paths, &member), Ok) {
            Ok(process) => {
                while tokio::time::timeout(LOG_CHECK_INTERVAL, process.ended()).await.is_err() {
                    if let Err(error) = rotate_log(&log_path(&paths)) {
                        tracing::warn!(%error, "cannot rotate the cluster's log");
                    }
                }
                tracing::warn!("the cluster's process ended: {}", last_words(&paths));
            }
            Err(error) => tracing::error!(%error, "cannot start the cluster's process"),
        }
        if began.elapsed() > RESTART_MAX {
            backoff.reset();
        }
        tokio::time::sleep(backoff.next_wait()).await;
    }
}

/// Stops the member's process with a signal, and then the children that it left behind.
pub(crate) async fn stop_all(paths: &Paths, signal: Signal) {
    // The children would otherwise pass to the engine, which reaps only its own. Failing to
    // adopt or to reap one leaves a zombie at worst.
    rustix::process::set_child_subreaper(Some(rustix::process::getpid())).ok();
    if let Some(process) = Process::find(paths) {
        process.stop(signal).await;
    }
    rustix::process::set_child_subreaper(None).ok();
    // A child that has just started may not have written its pid file yet.
    let flag = format!("--pid-file={}/", paths.cluster().display());
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        if let Some(child) = Process::with_argument(&entry.file_name().to_string_lossy(), &flag) {
            child.stop(signal).await;
            let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG;
            waitid(WaitId::PidFd(child.pidfd.as_fd()), options).ok();
        }
    }
}

/// Returns the last line of the log, which says why the process ended or what it waits for.
pub(crate) fn last_words(paths: &Paths) -> String {
    let log = fs::read(log_path(paths)).unwrap_or_default();
    let log = String::from_utf8_lossy(&log);
    log.lines().next_back().unwrap_or("no output").trim_start_matches("isopod: ").to_owned()
}

fn rotate_log(path: &Path) -> io::Result<()> {
    if fs::metadata(path)?.len() > LOG_LIMIT_BYTES {
        fs::copy(path, path.with_extension("log.1"))?;
        fs::write(path, "")?;
    }
    Ok(())
}

fn log_path(paths: &Paths) -> PathBuf {
    paths.state().join("cluster.log")
}

fn pid_path(paths: &Paths) -> PathBuf {
    paths.runtime().join("cluster.pid")
}
