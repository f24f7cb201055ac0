//! Putting a process into its cgroups without the kernel's global lock.
//!
//! Writing a PID to `cgroup.procs` takes a host-wide lock and waits for an RCU grace period, which
//! costs 10 to 20 ms. On cgroup v2, the process is instead cloned into its cgroup
//! (`CLONE_INTO_CGROUP`). On v1 it writes `0` to each `tasks` file while it has one thread, because
//! the kernel skips the lock for the calling thread.

use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::path::PathBuf;

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

use crate::error::{Error, Result};
use crate::group::Group;

/// The open descriptors through which a new process enters its cgroups.
#[derive(Debug, Default)]
pub struct Join {
    tree: Option<OwnedFd>,
    tasks: Vec<(OwnedFd, PathBuf)>,
}

impl Join {
    /// Returns the v2 cgroup for `CLONE_INTO_CGROUP`, if there is one.
    pub fn clone_into(&self) -> Option<BorrowedFd<'_>> {
        self.tree.as_ref().map(OwnedFd::as_fd)
    }

    /// Moves the calling thread into the v1 cgroups. The new process must call this while it has
    /// one thread, so that all its later threads and children inherit them.
    pub fn enter(&self) -> Result<()> {
        for (fd, group) in &self.tasks {
            rustix::io::retry_on_intr(|| rustix::io::write(fd, b"0")).map_err(|errno| {
                Error::Move { path: group.clone(), pid: 0, source: errno.into() }
            })?;
        }
        Ok(())
    }

    /// Returns the descriptors for joining the version 1 groups. A process that is older than the
    /// groups receives them and passes them to [`crate::Manager::join_by`].
    pub fn descriptors(&self) -> Vec<BorrowedFd<'_>> {
        self.tasks.iter().map(|(fd, _)| fd.as_fd()).collect()
    }

    pub(crate) fn from_tasks<'a>(tasks: impl Iterator<Item = (OwnedFd, &'a Group)>) -> Self {
        Self { tree: None, tasks: tasks.map(|(fd, group)| (fd, group.path().into())).collect() }
    }

    pub(crate) fn add_tree(&mut self, group: &Group) -> Result<()> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let fd = rustix::fs::open(group.path(), flags, Mode::empty())
            .map_err(|errno| Error::Open { path: group.path().to_owned(), source: errno.into() })?;
        self.tree = Some(fd);
        Ok(())
    }

    pub(crate) fn add_tasks(&mut self, group: &Group) -> Result<()> {
        let fd = group
            .open_writable("tasks")
            .map_err(|errno| Error::Open { path: group.path().to_owned(), source: errno.into() })?;
        self.tasks.push((fd, group.path().to_owned()));
        Ok(())
    }
}

/// Moves another process through `cgroup.procs`, which is slow. The systemd driver has no choice,
/// because a scope can be created only for a process that already exists.
pub(crate) fn move_process(group: &Group, pid: i32) -> Result<()> {
    let value = pid.to_string();
    let failed = |errno: Errno| Error::Move {
        path: group.path().to_owned(),
        pid,
        source: io::Error::from(errno),
    };
    let fd = group.open_writable("cgroup.procs").map_err(failed)?;

    // The kernel returns `EINVAL` for a task that has not been fully created yet.
    for _ in 0..5 {
        match rustix::io::write(&fd, value.as_bytes()) {
            Ok(_) => return Ok(()),
            Err(Errno::INVAL) => std::thread::sleep(std::time::Duration::from_millis(30)),
            Err(Errno::INTR) => {}
            Err(errno) => return Err(failed(errno)),
        }
    }
    Err(failed(Errno::INVAL))
}
