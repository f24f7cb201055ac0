//! `mkdir` and `rmdir`.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use isobox_applet::mode::{ModeChange, umask};
use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};
use rustix::fs::{AtFlags, Mode};
use rustix::io::Errno;

/// The `mkdir` applet, which creates directories.
pub(crate) const MKDIR: Applet = Applet::new(
    "mkdir",
    mkdir,
    "[-pv] [-m MODE] DIRECTORY...\n\n\
     Create directories\n\n\
     \t-m MODE\tPermissions\n\
     \t-p\tCreate parents as needed; no error if the directory exists\n\
     \t-v\tVerbose",
)
.at(Place::Bin)
.in_process();

/// The `rmdir` applet, which removes empty directories.
pub(crate) const RMDIR: Applet = Applet::new(
    "rmdir",
    rmdir,
    "[-pv] DIRECTORY...\n\n\
     Remove empty directories\n\n\
     \t-p\tAlso remove parent directories\n\
     \t-v\tVerbose\n\
     \t--ignore-fail-on-non-empty\tIgnore directories that are not empty",
)
.at(Place::Bin)
.in_process();

const MKDIR_OPTIONS: Spec = Spec::new("m:pv", "mode=:m parents:p verbose:v");
const RMDIR_OPTIONS: Spec = Spec::new("pv", "parents:p verbose:v ignore-fail-on-non-empty");
const OPT_IGNORE_FAIL_ON_NON_EMPTY: char = RMDIR_OPTIONS.long_only("ignore-fail-on-non-empty");

fn mkdir(cx: &mut Context<'_>) -> Result<Status> {
    let mut parents = false;
    let mut verbose = false;
    let mut mode = None;
    let mut arguments = cx.parse(&MKDIR_OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'm' => {
                let text = arguments.text()?;
                let change = ModeChange::parse(&text)
                    .ok_or_else(|| Error::message(format!("invalid mode '{text}'")))?;
                mode = Some(change.apply(0o777, true, umask()));
            }
            'p' => parents = true,
            'v' => verbose = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }

    for name in arguments.operands_between(1, usize::MAX)? {
        let outcome = make(cx, &name, parents, verbose, mode);
        cx.attempt(outcome)?;
    }
    Ok(cx.status())
}

/// Creates one directory. With `parents`, it may exist already.
fn make(
    cx: &mut Context<'_>,
    name: &OsStr,
    parents: bool,
    verbose: bool,
    mode: Option<u32>,
) -> Result<()> {
    if parents {
        make_parents(cx, name, verbose)?;
    }

    let fail = |errno: Errno| Error::doing("can't create directory", name, errno);
    match rustix::fs::mkdirat(cx.dir, name, Mode::from_raw_mode(mode.unwrap_or(0o777) & 0o777)) {
        Ok(()) => {
            // `mkdir(2)` applies the umask and drops the set-ID bits, but `-m` must hold exactly.
            if let Some(mode) = mode {
                rustix::fs::chmodat(cx.dir, name, Mode::from_raw_mode(mode), AtFlags::empty())
                    .map_err(fail)?;
            }
            print_created(cx, name, verbose)
        }
        Err(errno) => {
            let exists = parents
                && rustix::fs::statat(cx.dir, name, AtFlags::empty()).is_ok_and(|status| {
                    rustix::fs::FileType::from_raw_mode(status.st_mode).is_dir()
                });
            if exists { Ok(()) } else { Err(fail(errno)) }
        }
    }
}

/// Creates the missing directories above `name`.
fn make_parents(cx: &mut Context<'_>, name: &OsStr, verbose: bool) -> Result<()> {
    let bytes = name.as_bytes();
    for end in memchr::memchr_iter(b'/', bytes) {
        // A parent ends at a slash that has a name before it and another after it.
        let has_more = bytes[end..].iter().any(|&byte| byte != b'/');
        if end == 0 || bytes[end - 1] == b'/' || !has_more {
            continue;
        }

        let parent = OsStr::from_bytes(&bytes[..end]);
        match rustix::fs::mkdirat(cx.dir, parent, Mode::from_raw_mode(0o777)) {
            Ok(()) => {}
            Err(Errno::EXIST) => continue,
            // A parent that is read-only or another user's may well exist.
            Err(_) if rustix::fs::statat(cx.dir, parent, AtFlags::empty()).is_ok() => continue,
            Err(errno) => return Err(Error::doing("can't create directory", parent, errno)),
        }

        // POSIX gives parents `u+wx` whatever the umask, so that the next level can be made.
        let masked = 0o777 & !umask();
        if masked & 0o300 != 0o300 {
            let mode = Mode::from_raw_mode(masked | 0o300);
            rustix::fs::chmodat(cx.dir, parent, mode, AtFlags::empty())
                .map_err(|errno| Error::doing("can't create directory", name, errno))?;
        }
        print_created(cx, parent, verbose)?;
    }
    Ok(())
}

/// Prints the line of `-v`.
fn print_created(cx: &mut Context<'_>, name: &OsStr, verbose: bool) -> Result<()> {
    if !verbose {
        return Ok(());
    }
    cx.stdout.put(b"created directory: '")?;
    cx.stdout.put(name.as_bytes())?;
    cx.stdout.put(b"'\n")
}

fn rmdir(cx: &mut Context<'_>) -> Result<Status> {
    let mut parents = false;
    let mut verbose = false;
    let mut ignore_non_empty = false;
    let mut arguments = cx.parse(&RMDIR_OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'p' => parents = true,
            'v' => verbose = true,
            OPT_IGNORE_FAIL_ON_NON_EMPTY => ignore_non_empty = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }

    for name in arguments.operands_between(1, usize::MAX)? {
        let mut path = name.as_bytes();
        loop {
            let part = OsStr::from_bytes(path);
            if verbose {
                cx.stdout.put(b"rmdir: removing directory, '")?;
                cx.stdout.put(path)?;
                cx.stdout.put(b"'\n")?;
            }

            if let Err(errno) = rustix::fs::unlinkat(cx.dir, part, AtFlags::REMOVEDIR) {
                // POSIX allows either error for a directory that is not empty.
                if !(ignore_non_empty && matches!(errno, Errno::NOTEMPTY | Errno::EXIST)) {
                    cx.report(&Error::path(quoted(part), errno));
                }
                break;
            }

            // With `-p`, continue with the parent: drop the last name and the slashes around it.
            let trimmed = path.trim_ascii_end();
            let end = trimmed.iter().rposition(|&byte| byte != b'/').map_or(0, |at| at + 1);
            let Some(slash) = memchr::memrchr(b'/', &path[..end]) else { break };
            let parent =
                path[..slash].iter().rposition(|&byte| byte != b'/').map_or(0, |at| at + 1);
            if !parents || parent == 0 {
                break;
            }
            path = &path[..parent];
        }
    }
    Ok(cx.status())
}

fn quoted(name: &OsStr) -> std::ffi::OsString {
    let mut text = std::ffi::OsString::from("'");
    text.push(name);
    text.push("'");
    text
}
