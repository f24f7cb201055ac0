//! An engine of an ordinary user: it is root in a user namespace, and so is all that it runs.
//!
//! The namespaces live as long as a process is in them. No file and no process is there to hold
//! them: when an engine is killed, its containers' supervisors do, and the next engine enters the
//! namespaces that those are in. If nothing runs there is nothing to come back to, and it makes
//! new ones.

use crate::error::{Error, ErrorKind, Result};
use isopod_runtime::host::subordinate;
use isopod_sys::clone::{self, NEW_MOUNT, NEW_USER};
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use std::os::fd::AsFd;
use std::path::Path;

/// Makes the caller root of the user's own namespaces. To be called before any thread exists;
/// `exec_root` is where engines of this user keep what they run.
pub fn enter(exec_root: &Path) -> Result<()> {
    let running = super::supervision::supervisors(&exec_root.join("containers"));
    if running.into_iter().any(|pid| join(pid, NEW_USER | NEW_MOUNT)) {
        return Ok(());
    }
    // Supervisors that were killed leave their containers' processes, which have mounts of their own.
    let containers = isopod_runtime::Runtime::new(exec_root.join("runtime")).list();
    let inits = containers.unwrap_or_default().into_iter();
    let mut inits = inits.filter_map(|(_, container)| container.ok()?.init().ok()?);
    if !inits.any(|pid| join(pid, NEW_USER)) {
        let (uids, gids) = subordinate::mappings().map_err(|missing| {
            let message = format!("{missing}: as root, run '{}'", missing.remedy());
            Error::new(ErrorKind::Forbidden, message)
        })?;
        let entered = isopod_runtime::user_namespace(&uids, &gids).map_err(forbidden)?;
        clone::enter_namespaces(entered.as_fd(), NEW_USER).map_err(forbidden)?;
    }
    clone::unshare(NEW_MOUNT).map_err(forbidden)
}

/// Gives the caller root's rights over the files of the user's subordinate IDs. Unlike in
/// [`enter`], every ID keeps its number. To be called before any thread exists.
pub fn enter_with_host_ids() -> Result<()> {
    let (mut uids, mut gids) = subordinate::mappings()
        .map_err(|missing| Error::new(ErrorKind::Forbidden, missing.to_string()))?;
    for range in uids.iter_mut().chain(&mut gids) {
        range.container_id = range.host_id;
    }

    let entered = isopod_runtime::user_namespace(&uids, &gids).map_err(forbidden)?;
    clone::enter_namespaces(entered.as_fd(), NEW_USER).map_err(forbidden)
}

/// Enters namespaces of a process; `false` if it is gone.
fn join(pid: i32, kinds: u64) -> bool {
    let process = Pid::from_raw(pid).and_then(|pid| pidfd_open(pid, PidfdFlags::empty()).ok());
    process.is_some_and(|process| clone::enter_namespaces(process.as_fd(), kinds).is_ok())
}

fn forbidden(cause: impl std::error::Error + Send + Sync + 'static) -> Error {
    let message = match subordinate::restriction_remedy() {
        Some(remedy) => {
            format!("user namespaces are restricted to root: as root, run '{remedy}'")
        }
        None => "cannot create a user namespace; this needs newuidmap and newgidmap (Debian: apt install uidmap)".to_owned(),
    };
    Error::new(ErrorKind::Forbidden, message).because(cause)
}
