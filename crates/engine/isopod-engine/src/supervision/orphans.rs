//! Supervisors that are of no use any more, and orphans of those that were killed.

use isopod_supervisor::file;
use rustix::fs::{FlockOperation, flock};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use std::path::Path;
use std::time::Duration;

/// Ends a supervisor that cannot be reached, or has nothing to supervise. It is known by the lock
/// that it holds. Blocks until it is gone.
pub(crate) fn end_supervisor(directory: &Path) {
    let path = directory.join(file::LOCK);
    let Ok(lock) = std::fs::File::open(&path) else {
        return;
    };
    for _ in 0..200 {
        if flock(&lock, FlockOperation::NonBlockingLockExclusive).is_ok() {
            return;
        }
        if let Some(pid) = noted_pid(&path).and_then(Pid::from_raw) {
            // It may have exited already. The lock tells.
            let _ = kill_process(pid, Signal::KILL);
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    tracing::warn!(path = %path.display(), "a killed supervisor still holds its lock");
}

/// Process ids of the supervisors that run, `directory` being that of all run-time directories.
pub(crate) fn supervisors(directory: &Path) -> Vec<i32> {
    let containers = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let running = containers.filter_map(|container| {
        let path = container.path().join(file::LOCK);
        let lock = std::fs::File::open(&path).ok()?;
        let is_held = flock(&lock, FlockOperation::NonBlockingLockShared).is_err();
        is_held.then(|| noted_pid(&path))?
    });
    running.collect()
}

fn noted_pid(lock: &Path) -> Option<i32> {
    std::fs::read_to_string(lock).ok()?.trim().parse().ok()
}

/// Reaps children that the engine got from supervisors which died: containers' first processes
/// and those of exec sessions.
pub(crate) fn reap_orphans(orphans: &[i32]) {
    for &pid in orphans {
        if let Some(pid) = Pid::from_raw(pid) {
            // Somebody else's child, or alive still: either is fine.
            let _ = waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOHANG);
        }
    }
}
