//! Freezing, thawing and signalling all of a container's processes.

use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::fs::{Mode as FileMode, OFlags};
use rustix::io::Errno;
use rustix::process::{Pid, Signal};

use crate::error::{Error, Result};
use crate::group::Group;
use crate::hierarchy::Mode;
use crate::manager::Manager;
use crate::processes;

/// The timeout for freezing a group.
const FREEZE_TIMEOUT: Duration = Duration::from_secs(10);
/// The least number of attempts to freeze a version 1 group.
const FREEZE_TRIES: u32 = 1000;

/// Whether a container's processes run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FreezerState {
    /// The processes run.
    Thawed,
    /// The processes are frozen.
    Frozen,
}

impl Manager {
    /// Freezes every process of the container, and waits until all have stopped.
    pub fn freeze(&self) -> Result<()> {
        let group = self.freezer().ok_or(Error::NoFreezer)?;
        match self.mode() {
            Mode::V2 => freeze_v2(group),
            Mode::V1 | Mode::Hybrid => freeze_v1(group),
        }
    }

    /// Lets the container's processes run again.
    pub fn thaw(&self) -> Result<()> {
        let group = self.freezer().ok_or(Error::NoFreezer)?;
        match self.mode() {
            Mode::V2 => group.write("cgroup.freeze", "0"),
            Mode::V1 | Mode::Hybrid => group.write("freezer.state", "THAWED"),
        }
    }

    /// Returns the freezer's state. A container without a freezer counts as thawed.
    pub fn freezer_state(&self) -> Result<FreezerState> {
        let Some(group) = self.freezer() else { return Ok(FreezerState::Thawed) };
        let frozen = match self.mode() {
            Mode::V2 => {
                group.read_optional("cgroup.freeze")?.is_some_and(|text| text.trim() == "1")
            }
            Mode::V1 | Mode::Hybrid => is_frozen_v1(group)?,
        };
        Ok(if frozen { FreezerState::Frozen } else { FreezerState::Thawed })
    }

    /// Signals every process in the container's cgroups and their descendants.
    ///
    /// On cgroup v2, `SIGKILL` is one write to `cgroup.kill`. Otherwise the container is frozen
    /// meanwhile, so that no process escapes by forking.
    ///
    /// Cgroups that were only planned are left alone, because they may belong to another container.
    pub fn kill_all(&self, signal: Signal) -> Result<()> {
        if !self.is_made() {
            return Ok(());
        }

        if signal == Signal::KILL {
            let tree = self.group("").filter(|_| self.mode() == Mode::V2).or(self.hybrid_tree());
            match tree.map(|group| group.write("cgroup.kill", "1")) {
                Some(Ok(())) => return Ok(()),
                // Kernels before 5.14 lack the file, a removed group lacks it too.
                Some(Err(error)) if error.is(Errno::NOENT) || error.is(Errno::NODEV) => {}
                Some(Err(error)) if !error.is(Errno::OPNOTSUPP) => return Err(error),
                Some(Err(_)) | None => {}
            }
        }

        // If freezing fails, signalling the processes that can be listed is still better than
        // nothing.
        let was_frozen = self.freezer_state().is_ok_and(|state| state == FreezerState::Frozen);
        let frozen = was_frozen || self.freeze().is_ok();
        let result = self.signal_each(signal);

        // On cgroup v1 a frozen process dies only once thawed, so `SIGKILL` also ends a pause.
        if frozen && (!was_frozen || signal == Signal::KILL) {
            match self.thaw() {
                Err(error) if error.is(Errno::NOENT) || error.is(Errno::NODEV) => {}
                other => other?,
            }
        }
        result
    }

    fn signal_each(&self, signal: Signal) -> Result<()> {
        let Some(group) = self.main() else { return Ok(()) };
        for pid in processes::list(group, true)? {
            let Some(pid) = Pid::from_raw(pid) else { continue };
            match rustix::process::kill_process(pid, signal) {
                Ok(()) | Err(Errno::SRCH) => {}
                Err(errno) => {
                    return Err(Error::Signal {
                        pid: pid.as_raw_nonzero().get(),
                        source: errno.into(),
                    });
                }
            }
        }
        Ok(())
    }

    pub(crate) fn freezer(&self) -> Option<&Group> {
        self.group("freezer")
    }
}

fn is_frozen_v1(group: &Group) -> Result<bool> {
    // `FREEZING` counts as frozen: another caller is still freezing the group, or was killed while
    // it did.
    Ok(group.read_optional("freezer.state")?.is_some_and(|text| text.trim() != "THAWED"))
}

/// Freezes a v1 cgroup.
///
/// A group can stay in `FREEZING` while its processes fork. Retrying alone does not help, but
/// thawing it from time to time does.
fn freeze_v1(group: &Group) -> Result<()> {
    let attempt = || -> Result<()> {
        // On a busy host, a process that is exiting can outlast that many attempts.
        let deadline = Instant::now() + FREEZE_TIMEOUT;
        let mut try_number = 0;
        while try_number < FREEZE_TRIES || Instant::now() < deadline {
            try_number += 1;
            if try_number % 50 == 0 {
                group.write("freezer.state", "THAWED")?;
                std::thread::sleep(Duration::from_millis(10));
            }
            group.write("freezer.state", "FROZEN")?;
            if try_number % 25 == 24 {
                std::thread::sleep(Duration::from_micros(10));
            }
            match group.read("freezer.state")?.trim() {
                "FROZEN" => return Ok(()),
                "FREEZING" => {}
                other => return Err(group.content("freezer.state", other, "FROZEN or FREEZING")),
            }
        }
        Err(Error::Freeze { path: group.path().to_owned(), tries: try_number })
    };

    attempt().inspect_err(|_| {
        // Half frozen is worse than thawed. The first error is the one to report.
        let _ = group.write("freezer.state", "THAWED");
    })
}

/// Freezes a v2 cgroup, and waits until `cgroup.events` confirms it.
fn freeze_v2(group: &Group) -> Result<()> {
    const EVENTS: &str = "cgroup.events";
    group.write("cgroup.freeze", "1")?;

    let path = group.path().join(EVENTS);
    let events = rustix::fs::open(&path, OFlags::RDONLY | OFlags::CLOEXEC, FileMode::empty())
        .map_err(|errno| Error::read(&path, errno))?;
    let deadline = Instant::now() + FREEZE_TIMEOUT;
    loop {
        let mut text = [0_u8; 256];
        let length =
            rustix::io::pread(&events, &mut text, 0).map_err(|errno| Error::read(&path, errno))?;
        if text[..length].split(|b| *b == b'\n').any(|line| line == b"frozen 1") {
            return Ok(());
        }

        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            // Do not leave it half frozen. The timeout is the error to report.
            let _ = group.write("cgroup.freeze", "0");
            return Err(Error::Freeze { path: group.path().to_owned(), tries: 1 });
        }

        // The file reports `POLLPRI` when a value has changed since the last read.
        let timeout = Timespec::try_from(left).expect("seconds fit");
        let mut waited = [PollFd::new(&events, PollFlags::PRI)];
        match rustix::event::poll(&mut waited, Some(&timeout)) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(errno) => return Err(Error::read(&path, errno)),
        }
    }
}
