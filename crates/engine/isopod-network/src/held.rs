//! Processes that outlive the engine, each known by a file that it holds locked.
//!
//! The lock goes to the process with the open file, which is its standard input: the kernel lets go
//! of it when the process ends, however that happens.

use crate::error::{Error, Result};
use rustix::fs::{FlockOperation, flock};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::Command;

/// Whether the process of this file runs.
pub(crate) fn is_running(file: &Path) -> bool {
    File::open(file).is_ok_and(|file| flock(&file, FlockOperation::NonBlockingLockShared).is_err())
}

/// Starts a process in a session of its own.
pub(crate) fn start(file: &Path, command: &mut Command) -> Result<()> {
    let failed = |what: &str| Error::system(format!("{what} {}", file.display()));
    let mut options = File::options();
    let options = options.write(true).create(true).truncate(false);
    let mut held = options.open(file).map_err(failed("open"))?;
    flock(&held, FlockOperation::NonBlockingLockExclusive)
        .map_err(|errno| failed("lock")(errno.into()))?;
    held.set_len(0).map_err(failed("empty"))?;
    command.stdin(held.try_clone().map_err(failed("open"))?).current_dir("/");
    let program = command.get_program().to_string_lossy().into_owned();
    let child = isopod_sys::session::detached(command)
        .spawn()
        .map_err(Error::system(format!("start {program}")))?;
    write!(held, "{}", child.id()).map_err(failed("write"))
}

/// Asks the process to end in its own time, and frees its file for another.
pub(crate) fn release(file: &Path) {
    if let Some(pid) = running_pid(file) {
        // It may have ended meanwhile.
        let _ = kill_process(pid, Signal::TERM);
        std::thread::spawn(move || waitid(WaitId::Pid(pid), WaitIdOptions::EXITED));
    }
    // There is no file if no process was ever started, here or in `end`.
    let _ = std::fs::remove_file(file);
}

/// Returns the process of this file, if it runs.
pub(crate) fn running_pid(file: &Path) -> Option<Pid> {
    let pid = std::fs::read_to_string(file).ok()?.trim().parse().ok()?;
    Pid::from_raw(pid).filter(|_| is_running(file))
}

/// Ends the process and waits until it is gone.
pub(crate) fn end(file: &Path) {
    if let Some(pid) = running_pid(file) {
        // It may have ended meanwhile.
        let _ = kill_process(pid, Signal::KILL);
        // One that an earlier engine started is not ours to reap.
        let _ = waitid(WaitId::Pid(pid), WaitIdOptions::EXITED);
        if let Ok(file) = File::open(file) {
            // This only waits until its lock is gone.
            let _ = flock(&file, FlockOperation::LockShared);
        }
    }
    let _ = std::fs::remove_file(file);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_known_by_its_file() {
        let file = std::env::temp_dir().join(format!("isopod-held-{}", std::process::id()));
        assert!(!is_running(&file));
        start(&file, Command::new("sleep").arg("100")).expect("starts");
        assert!(is_running(&file));
        assert!(start(&file, Command::new("sleep").arg("100")).is_err(), "one at a time");
        end(&file);
        assert!(!is_running(&file) && !file.exists());
    }
}
