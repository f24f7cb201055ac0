//! `runsvdir`: a `runsv` for every directory in a directory.

use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use isobox_applet::{Applet, Context, Error, Result, Spec, Status};
use isopod_sys::caught;

use crate::daemon::{self, Events};

/// The `runsvdir` applet, which supervises a directory of services.
pub(crate) const RUNSVDIR: Applet = Applet::new(
    "runsvdir",
    runsvdir,
    "[-P] [-s SCRIPT] DIR\n\nKeep one runsv running for every subdirectory\n\n\
    \t-P\tGive every runsv its own session\n\t-s SCRIPT\tAfter handling a signal, run SCRIPT with its number",
);

const SPEC: Spec = Spec::new("Ps:", "");

/// A directory by its place on the disk: names may change.
struct Service {
    inode: (u64, u64),
    pid: Option<i32>,
}

fn runsvdir(cx: &mut Context<'_>) -> Result<Status> {
    let mut sessions = false;
    let mut script = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'P' => sessions = true,
            's' => script = Some(arguments.value()),
            _ => return Err(arguments.unhandled(option)),
        }
    }
    // What follows is a title for `ps` elsewhere.
    let directory = PathBuf::from(arguments.operands_between(1, 2)?.remove(0));
    let events = Events::new()?;
    let first = std::process::id() == 1;
    let mut services: Vec<Service> = Vec::new();
    loop {
        while let Some(ended) = daemon::reap(None, false) {
            for service in services.iter_mut().filter(|one| one.pid == Some(ended.pid)) {
                service.pid = None;
            }
        }
        if let Err(error) = rescan(cx, &directory, sessions, &mut services) {
            cx.warn(&error);
        }
        let pause = if services.iter().any(|service| service.pid.is_none()) { 1 } else { 5 };
        // Not more often than every second, whatever dies in between.
        std::thread::sleep(Duration::from_secs(1));
        let (signal, _) = events.wait(&[], Some(Duration::from_secs(pause)))?;
        let Some(signal) = signal.filter(|signal| {
            matches!(*signal, daemon::TERM | daemon::HUP)
                || first && matches!(*signal, daemon::USR1 | daemon::USR2 | daemon::INT)
        }) else {
            continue;
        };
        if let Some(script) = &script {
            let words = [script.clone(), OsString::from(signal.to_string())];
            let pid = daemon::start(cx, &words, None, &mut |_| Ok(()))?;
            daemon::reap(Some(pid), true);
        }
        if signal == daemon::HUP {
            for pid in services.iter().filter_map(|service| service.pid) {
                // The process may have exited already.
                caught::kill(pid, daemon::TERM).ok();
            }
        }
        if !first {
            return Ok(Status::new(if signal == daemon::HUP { 111 } else { 0 }));
        }
    }
}

fn rescan(
    cx: &mut Context<'_>,
    directory: &Path,
    sessions: bool,
    services: &mut Vec<Service>,
) -> Result<()> {
    let fail = |error| Error::path(directory, error);
    let mut seen = Vec::new();
    for entry in std::fs::read_dir(directory).map_err(fail)? {
        let name = entry.map_err(fail)?.file_name();
        let path = directory.join(&name);
        let Ok(status) = std::fs::metadata(&path) else { continue };
        if name.as_encoded_bytes().starts_with(b".") || !status.is_dir() {
            continue;
        }
        let inode = (status.dev(), status.ino());
        seen.push(inode);
        let known = services.iter().position(|service| service.inode == inode);
        if known.is_some_and(|at| services[at].pid.is_some()) {
            continue;
        }
        let words = [OsString::from("runsv"), name];
        let pid = daemon::start(cx, &words, None, &mut |_| {
            if sessions {
                // This fails only for a process group leader, which a new child is not.
                rustix::process::setsid().ok();
            }
            rustix::process::chdir(directory).map_err(|errno| Error::path(directory, errno))
        })?;
        match known {
            Some(at) => services[at].pid = Some(pid),
            None => services.push(Service { inode, pid: Some(pid) }),
        }
    }
    services.retain(|service| {
        let stays = seen.contains(&service.inode);
        if !stays && let Some(pid) = service.pid {
            // The process may have exited already.
            caught::kill(pid, daemon::TERM).ok();
        }
        stays
    });
    Ok(())
}
