//! `switch_root`, `run-init`, `pivot_root`: another file system becomes the root.

use std::ffi::{OsStr, OsString};
use std::os::fd::{AsFd, BorrowedFd};

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, program, tree};
use rustix::fs::{AtFlags, FileType, OFlags};
use rustix::process::{chdir, chroot};

/// The `switch_root` applet, which leaves the initramfs for the real root.
pub(crate) const SWITCH_ROOT: Applet = Applet::new(
    "switch_root",
    switch_root,
    "[-c CONSOLE] NEW_ROOT NEW_INIT [ARGUMENT]...\n\n\
     Delete the initramfs, make NEW_ROOT the root and execute NEW_INIT.\n\
     Must run as PID 1. NEW_ROOT must be a mount point.\n\n\
     \t-c DEV\tReopen standard input, output and error on DEV in the new root",
)
.at(Place::Sbin);
/// The `run-init` applet, which leaves the initramfs for the real root.
pub(crate) const RUN_INIT: Applet = Applet::new(
    "run-init",
    switch_root,
    "[-n] [-c CONSOLE] NEW_ROOT NEW_INIT [ARGUMENT]...\n\n\
     Delete the initramfs, make NEW_ROOT the root and execute NEW_INIT\n\n\
     \t-c DEV\tReopen standard input, output and error on DEV in the new root\n\
     \t-n\tDry run",
)
.at(Place::Sbin);

const SWITCH_SPEC: Spec = Spec::new("+c:n", "");

/// Kinds of file systems that are nothing but memory, as `statfs` tells them.
const RAMFS: i64 = 0x8584_58f6;
const TMPFS: i64 = 0x0102_1994;

fn switch_root(cx: &mut Context<'_>) -> Result<Status> {
    let mut console = None;
    let mut dry = false;
    let mut arguments = cx.parse(&SWITCH_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'c' => console = Some(arguments.value()),
            'n' => dry = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let mut words = arguments.operands_between(2, usize::MAX)?;
    let new_root = words.remove(0);
    let device = |path: &OsStr| {
        let status = rustix::fs::stat(path).map_err(|errno| Error::path(path, errno));
        status.map(|status| status.st_dev)
    };
    let root_device = device(OsStr::new("/"))?;
    chdir(&new_root)
        .map_err(|errno| Error::doing("can't change directory to", &new_root, errno))?;
    if device(OsStr::new("."))? == root_device {
        let new_root = new_root.display();
        return Err(Error::message(format!("'{new_root}' must be a mountpoint")));
    }
    // Everything below the old root is deleted: nothing but an initial RAM disk may be there.
    if !dry && !rustix::process::getpid().is_init() {
        return Err(Error::message("PID must be 1"));
    }
    let is_init = std::fs::symlink_metadata("/init").is_ok_and(|found| found.is_file());
    if !is_init {
        return Err(Error::message("'/init' is not a regular file"));
    }
    let kind = rustix::fs::statfs("/").map_err(|errno| Error::path("/", errno))?.f_type;
    if ![RAMFS, TMPFS].contains(&kind) {
        return Err(Error::message("root filesystem is not ramfs/tmpfs"));
    }
    if dry {
        return Ok(Status::SUCCESS);
    }
    if let Ok(old) = tree::open(rustix::fs::CWD, OsStr::new("/"), true) {
        delete_below(old.as_fd(), root_device);
    }
    rustix::mount::mount_move(".", "/")
        .map_err(|errno| Error::doing("can't move", &new_root, errno))?;
    chroot(".")
        .and_then(|()| chdir("/"))
        .map_err(|errno| Error::doing("can't change root directory to", &new_root, errno))?;
    if let Some(console) = console {
        take_console(cx, &console);
    }
    Err(program::execute(cx, &words, None))
}

/// Deletes what is in a directory, but for other file systems. What cannot go is only lost memory.
fn delete_below(directory: BorrowedFd<'_>, device: u64) {
    for entry in tree::entries(directory).unwrap_or_default() {
        let is_here = rustix::fs::statat(directory, &entry.name, AtFlags::SYMLINK_NOFOLLOW)
            .is_ok_and(|status| status.st_dev == device);
        if !is_here {
            continue;
        }
        let mut flags = AtFlags::empty();
        if entry.kind == FileType::Directory {
            if let Ok(below) = tree::open(directory, &entry.name, false) {
                delete_below(below.as_fd(), device);
            }
            flags = AtFlags::REMOVEDIR;
        }
        // A file that stays only wastes memory, and must not stop the boot.
        rustix::fs::unlinkat(directory, &entry.name, flags).ok();
    }
}

fn take_console(cx: &mut Context<'_>, path: &OsString) {
    match cx.open_with(path, OFlags::RDWR, rustix::fs::Mode::empty()) {
        Ok(console) => {
            // A stream that cannot be redirected stays as it is, and the boot goes on.
            rustix::stdio::dup2_stdin(&console).ok();
            rustix::stdio::dup2_stdout(&console).ok();
            rustix::stdio::dup2_stderr(&console).ok();
        }
        Err(error) => cx.warn(&error),
    }
}

/// The `nuke` applet, which removes directory trees.
pub(crate) const NUKE: Applet =
    Applet::new("nuke", nuke, "DIR...\n\nRemove DIRs recursively").at(Place::Bin);

fn nuke(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    for path in arguments.operands() {
        if let Ok(directory) = tree::open(cx.dir, &path, false) {
            let device = rustix::fs::fstat(&directory).map_or(0, |status| status.st_dev);
            delete_below(directory.as_fd(), device);
            drop(directory);
            rustix::fs::unlinkat(cx.dir, &path, AtFlags::REMOVEDIR)
        } else {
            rustix::fs::unlinkat(cx.dir, &path, AtFlags::empty())
        }
        .unwrap_or_else(|errno| cx.report(&Error::path(&path, errno)));
    }
    Ok(cx.status())
}

/// The `pivot_root` applet, which calls `pivot_root(2)`.
pub(crate) const PIVOT_ROOT: Applet = Applet::new(
    "pivot_root",
    pivot_root,
    "NEW_ROOT PUT_OLD\n\n\
     Make NEW_ROOT the root mount and move the old one to PUT_OLD",
)
.at(Place::Sbin);

const NONE: Spec = Spec::new("", "");

fn pivot_root(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    let words = arguments.operands_between(2, 2)?;
    rustix::process::pivot_root(&words[0], &words[1])
        .map_err(|errno| Error::path("pivot_root", errno))?;
    Ok(Status::SUCCESS)
}
