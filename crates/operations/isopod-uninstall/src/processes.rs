//! Processes as `/proc` shows them, and stopping them.

use std::fmt;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use crate::files::{entries, resolve};

/// The time that a killed process may take, for example to write its dirty pages.
const KILL_TIMEOUT: Duration = Duration::from_secs(60);

/// A process that has not ended.
#[derive(Clone)]
pub(crate) struct Process {
    pub(crate) pid: i32,
    pub(crate) parent: i32,
    /// Its start time in clock ticks, which tells it from a later process with the same ID.
    pub(crate) start_ticks: u64,
    /// The part of isopod that it runs, or nothing for another program.
    pub(crate) part: String,
    /// The name of its program.
    pub(crate) name: String,
    /// The words after the part. They may hold secrets, and are never printed.
    pub(crate) arguments: Vec<String>,
}

impl Process {
    /// Lists all processes but this one.
    pub(crate) fn all() -> Vec<Self> {
        let directories = entries(Path::new("/proc"));
        let pids = directories.iter().filter_map(|path| path.file_name()?.to_str()?.parse().ok());
        let others = pids.filter(|pid| *pid != std::process::id().cast_signed());
        let mut all = Vec::from_iter(others.filter_map(Self::read));

        let parts = Vec::from_iter(all.iter().filter(|it| !it.part.is_empty()).cloned());
        for process in &mut all {
            if process.is_renamed_parent(&parts) {
                process.part = process.arguments.remove(0);
            }
        }
        all
    }

    /// Returns whether it is a copy of isopod under another name, which only its children show.
    fn is_renamed_parent(&self, parts: &[Self]) -> bool {
        let mut children = parts.iter().filter(|part| part.parent == self.pid);
        self.part.is_empty()
            && !self.arguments.is_empty()
            && children.any(|child| is_same_file(&child.file("exe"), &self.file("exe")))
    }

    pub(crate) fn read(pid: i32) -> Option<Self> {
        let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        let (head, tail) = stat.rsplit_once(") ")?;
        // These are the fields from the third on: see proc_pid_stat(5).
        let fields = Vec::from_iter(tail.split(' '));
        fields.first().filter(|state| **state != "Z")?;

        let line = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
        let line = String::from_utf8_lossy(&line);
        let mut words = line.split_terminator('\0').map(str::to_owned);
        let program = words.next().unwrap_or_default();
        let part = match Path::new(&program).file_name() {
            _ if !is_isopod(pid, &program) => None,
            Some(name) if name == "dockerd" => Some("engine".to_owned()),
            _ => words.next(),
        };

        Some(Self {
            pid,
            parent: fields.get(1)?.parse().ok()?,
            start_ticks: fields.get(19)?.parse().ok()?,
            part: part.unwrap_or_default(),
            name: head.split_once('(')?.1.to_owned(),
            arguments: words.collect(),
        })
    }

    fn file(&self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.pid).into()
    }

    /// Returns the values of a long flag.
    pub(crate) fn flag(&self, name: &str) -> Vec<String> {
        let value =
            |(index, word): (usize, &String)| match word.strip_prefix("--")?.strip_prefix(name)? {
                "" => self.arguments.get(index + 1).cloned(),
                rest => rest.strip_prefix('=').map(str::to_owned),
            };
        self.arguments.iter().enumerate().filter_map(value).collect()
    }

    pub(crate) fn variable(&self, name: &str) -> Option<String> {
        let environment = fs::read(self.file("environ")).ok()?;
        let environment = String::from_utf8_lossy(&environment);
        let mut pairs = environment.split('\0').filter_map(|entry| entry.split_once('='));
        pairs.find(|(key, _)| *key == name).map(|(_, value)| value.to_owned())
    }

    /// Resolves a path that it was given.
    pub(crate) fn path(&self, text: &str) -> PathBuf {
        resolve(&fs::read_link(self.file("cwd")).unwrap_or_default().join(text))
    }

    /// Returns the exec root of a supervisor, whose last argument is `EXEC_ROOT/containers/ID`.
    pub(crate) fn exec_root(&self) -> Option<PathBuf> {
        let directory = self.arguments.last().filter(|_| self.part == "supervisor")?;
        Some(resolve(Path::new(directory).parent()?.parent()?))
    }

    /// Returns whether a path means the same to it as to us. In a container it does not.
    pub(crate) fn sees(&self, path: &Path) -> bool {
        // A directory that was deleted by hand is judged by its parent.
        let Some(existing) = path.ancestors().find(|path| path.exists()) else { return false };
        let theirs = self.file("root").join(existing.strip_prefix("/").unwrap_or(existing));
        is_same_file(existing, &theirs)
    }

    pub(crate) fn open_files(&self) -> Vec<PathBuf> {
        entries(&self.file("fd")).iter().filter_map(|fd| fs::read_link(fd).ok()).collect()
    }

    pub(crate) fn standard_input(&self) -> Option<PathBuf> {
        fs::read_link(self.file("fd/0")).ok()
    }

    /// Returns whether it has a file open directly in a directory.
    pub(crate) fn has_open(&self, directory: &Path) -> bool {
        self.open_files().iter().any(|file| file.parent() == Some(directory))
            && self.sees(directory)
    }

    /// Returns whether one of its arguments is a path below a directory.
    pub(crate) fn names_file_in(&self, directory: &Path) -> bool {
        let values =
            self.arguments.iter().map(|word| word.split_once('=').map_or(&**word, |it| it.1));
        let mut paths = values.filter(|value| value.starts_with('/')).map(Path::new);
        paths.any(|path| resolve(path).starts_with(directory)) && self.sees(directory)
    }

    /// Returns whether it is in the caller's namespace of a kind, such as `net`.
    pub(crate) fn shares(&self, kind: &str) -> bool {
        is_same_file(&self.file("ns").join(kind), &Path::new("/proc/self/ns").join(kind))
    }

    pub(crate) fn is_callers(&self) -> bool {
        let user = rustix::process::geteuid().as_raw();
        fs::metadata(self.file("")).is_ok_and(|directory| directory.uid() == user)
    }

    /// Returns whether the caller's systemd runs it in a unit.
    pub(crate) fn is_own_service(&self, unit: &str) -> bool {
        let groups = fs::read_to_string(self.file("cgroup")).unwrap_or_default();
        let is_in_unit = groups.lines().any(|line| line.ends_with(&format!("/{unit}")));
        is_in_unit && self.is_callers() && self.shares("pid")
    }

    /// Sends a signal, unless the process has ended.
    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        match self.open()?.map(|pidfd| pidfd_send_signal(pidfd, signal)) {
            None | Some(Ok(()) | Err(Errno::SRCH)) => Ok(()),
            Some(Err(error)) => Err(error.into()),
        }
    }

    /// Waits for its end, and returns whether that came in time.
    pub(crate) fn wait(&self, timeout: Duration) -> Result<bool> {
        let Some(pidfd) = self.open()? else { return Ok(true) };
        let timeout = Timespec::try_from(timeout)?;
        let wait = || poll(&mut [PollFd::new(&pidfd, PollFlags::IN)], Some(&timeout));
        Ok(rustix::io::retry_on_intr(wait)? > 0)
    }

    /// Sends SIGTERM, and SIGKILL after the grace period.
    pub(crate) fn stop(&self, grace_period: Duration) -> Result<()> {
        self.signal(Signal::TERM)?;
        if !self.wait(grace_period)? {
            self.signal(Signal::KILL)?;
            ensure!(self.wait(KILL_TIMEOUT)?, "it survives SIGKILL, so a disk or a mount hangs");
        }
        Ok(())
    }

    fn open(&self) -> Result<Option<rustix::fd::OwnedFd>> {
        let Some(pid) = Pid::from_raw(self.pid) else { return Ok(None) };
        let pidfd = match pidfd_open(pid, PidfdFlags::empty()) {
            Err(Errno::SRCH | Errno::INVAL | Errno::NOENT) => return Ok(None),
            opened => opened?,
        };
        // The descriptor is opened first, so that the ID cannot be reused after this check.
        let is_another = Self::read(self.pid).is_some_and(|it| it.start_ticks != self.start_ticks);
        Ok((!is_another).then_some(pidfd))
    }
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.part.as_str() {
            "" => write!(f, "{} (process {})", self.name, self.pid),
            part => write!(f, "isopod {part} (process {})", self.pid),
        }
    }
}

/// Returns whether a process runs isopod: by the name of its file, or that which isopod gives its
/// children.
fn is_isopod(pid: i32, program: &str) -> bool {
    let link = PathBuf::from(format!("/proc/{pid}/exe"));
    let is_named = |file: PathBuf| {
        file.file_name().is_some_and(|name| name == "isopod" || name == "isopod (deleted)")
    };
    is_named(program.into())
        || fs::read_link(&link).is_ok_and(is_named)
        || is_same_file(&link, Path::new("/proc/self/exe"))
}

fn is_same_file(one: &Path, other: &Path) -> bool {
    let identity = |path: &Path| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
    identity(one).is_some_and(|one| Some(one) == identity(other))
}
