//! `chmod`, `chown`, `chgrp`: permissions and owners of files and trees.

use std::ffi::{OsStr, OsString};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;

use isobox_applet::mode::{self, ModeChange};
use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, tree, users};
use rustix::fs::{AtFlags, FileType, Gid, Mode, OFlags, Stat, Uid};
use rustix::io::Errno;

/// The `chmod` applet, which changes permission bits.
pub(crate) const CHMOD: Applet = Applet::new(
    "chmod",
    chmod,
    "[-Rcvf] {MODE[,MODE]... | --reference FILE} FILE...\n\n\
     Change permissions; MODE is octal or [ugoa]{+|-|=}[rwxXst]\n\n\
     \t-R\tRecurse\n\
     \t-c\tReport changed files\n\
     \t-v\tReport every file\n\
     \t-f\tSuppress error messages",
)
.at(Place::Bin);

const OWNER_USAGE: &str = "[-RhLHPcvf] {OWNER | --reference FILE} FILE...\n\n\
    Change the owner (USER, USER:GROUP, USER: or :GROUP; chgrp: GROUP) of files\n\n\
    \t-R\tRecurse\n\
    \t-h\tChange symlinks, not their targets\n\
    \t-H\tWith -R, follow symlinks on the command line\n\
    \t-L\tWith -R, follow all symlinks\n\
    \t-P\tWith -R, do not follow symlinks (default)\n\
    \t-c\tReport changed files\n\
    \t-v\tReport every file\n\
    \t-f\tSuppress error messages\n\
    \t--from OWNER\tChange only files owned by OWNER";

/// The `chown` applet, which changes the owner and group of files.
pub(crate) const CHOWN: Applet = Applet::new("chown", chown, OWNER_USAGE).at(Place::Bin);

/// The `chgrp` applet, which changes the group of files.
pub(crate) const CHGRP: Applet = Applet::new("chgrp", chgrp, OWNER_USAGE).at(Place::Bin);

const MODE_OPTIONS: Spec = Spec::new(
    "RcvfrwxXstugoa,+=",
    "recursive:R changes:c verbose:v quiet:f silent:f reference= preserve-root no-preserve-root",
);
const OPT_REFERENCE: char = MODE_OPTIONS.long_only("reference");
const OPT_PRESERVE_ROOT: char = MODE_OPTIONS.long_only("preserve-root");
const OPT_NO_PRESERVE_ROOT: char = MODE_OPTIONS.long_only("no-preserve-root");

const OWNER_OPTIONS: Spec = Spec::new(
    "RhLHPcvf",
    "recursive:R no-dereference:h dereference changes:c verbose:v quiet:f silent:f reference= \
     from= preserve-root no-preserve-root",
);
const OPT_DEREFERENCE: char = OWNER_OPTIONS.long_only("dereference");
const OPT_FROM: char = OWNER_OPTIONS.long_only("from");

/// The symlinks that a recursive change follows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Follow {
    /// `-P`
    None,
    /// `-H`: those on the command line.
    Named,
    /// `-L`
    All,
}

/// The change to make, and the options that govern the walk.
struct Job {
    change: Change,
    recursive: bool,
    follow: Follow,
    /// `-h`: change symlinks themselves, not their targets.
    no_dereference: bool,
    /// `-c`: report the files that changed.
    report_changes: bool,
    verbose: bool,
    quiet: bool,
    preserve_root: bool,
    umask: u32,
}

enum Change {
    Mode(ModeChange),
    /// New IDs, for the files whose user and group match `from`. `None` stands for no change, or
    /// any ID.
    Owner {
        uid: Option<u32>,
        gid: Option<u32>,
        from: (Option<u32>, Option<u32>),
    },
}

/// The attribute that a file has got.
enum NewValue {
    Mode(u32),
    /// The user and the group.
    Owner(u32, u32),
}

impl NewValue {
    /// Returns the line of `-v` and `-c`.
    fn describe(&self, path: &OsStr, changed: bool) -> Vec<u8> {
        let (start, end) = match *self {
            Self::Mode(mode) => {
                let verb = if changed { "changed to" } else { "retained as" };
                ("mode of '", format!("' {verb} {mode:04o} ({})\n", &mode::text(mode)[1..]))
            }
            Self::Owner(uid, gid) => ("changed ownership of '", format!("' to {uid}:{gid}\n")),
        };
        [start.as_bytes(), path.as_bytes(), end.as_bytes()].concat()
    }
}

/// Returns a job with default options that changes nothing.
fn default_job() -> Job {
    Job {
        change: Change::Owner { uid: None, gid: None, from: (None, None) },
        recursive: false,
        follow: Follow::None,
        no_dereference: false,
        report_changes: false,
        verbose: false,
        quiet: false,
        preserve_root: false,
        umask: 0,
    }
}

fn stat_of(cx: &Context<'_>, name: &OsStr) -> Result<Stat> {
    rustix::fs::statat(cx.dir, name, AtFlags::empty()).map_err(|errno| Error::path(name, errno))
}

fn chmod(cx: &mut Context<'_>) -> Result<Status> {
    let mut job = default_job();

    // A word such as `-w` or `-x` is a mode, so take it out before the options are parsed.
    let mut dash_mode = None;
    let mut words = Vec::new();
    let mut options_ended = false;
    for word in std::mem::take(&mut cx.args) {
        let bytes = word.as_bytes();
        options_ended |= bytes == b"--";
        let is_mode = dash_mode.is_none()
            && !options_ended
            && bytes.len() > 1
            && bytes[0] == b'-'
            && bytes[1] != b'-'
            && b"rwxXstugoa,+=01234567".contains(&bytes[1]);
        if is_mode { dash_mode = Some(word) } else { words.push(word) }
    }
    cx.args = words;

    let mut reference = None;
    let mut arguments = cx.parse(&MODE_OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'R' => job.recursive = true,
            'c' => job.report_changes = true,
            'v' => job.verbose = true,
            'f' => job.quiet = true,
            OPT_REFERENCE => reference = Some(arguments.value()),
            OPT_PRESERVE_ROOT => job.preserve_root = true,
            OPT_NO_PRESERVE_ROOT => job.preserve_root = false,
            letter => return Err(Error::usage(format!("invalid option -- '{letter}'"))),
        }
    }

    let mut operands = arguments.operands();
    let change = match (reference, dash_mode) {
        (Some(reference), _) => {
            ModeChange::parse(&format!("{:o}", stat_of(cx, &reference)?.st_mode & 0o7777))
        }
        (None, Some(mode)) => ModeChange::parse(&mode.to_string_lossy()),
        (None, None) => {
            if operands.is_empty() {
                return Err(Error::usage("missing operand"));
            }
            let text = operands.remove(0);
            let change = ModeChange::parse(&text.to_string_lossy());
            Some(change.ok_or_else(|| Error::about("invalid mode", text))?)
        }
    };
    job.change = Change::Mode(change.ok_or_else(|| Error::message("invalid mode"))?);
    job.umask = isobox_applet::mode::umask();

    run(cx, &job, operands)
}

fn chown(cx: &mut Context<'_>) -> Result<Status> {
    owner(cx, false)
}

fn chgrp(cx: &mut Context<'_>) -> Result<Status> {
    owner(cx, true)
}

/// Runs `chown`, or `chgrp` if `group_only`.
fn owner(cx: &mut Context<'_>, group_only: bool) -> Result<Status> {
    let mut job = default_job();
    let mut reference = None;
    let mut from = (None, None);
    let mut arguments = cx.parse(&OWNER_OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'R' => job.recursive = true,
            'h' => job.no_dereference = true,
            OPT_DEREFERENCE => job.no_dereference = false,
            'L' => job.follow = Follow::All,
            'H' => job.follow = Follow::Named,
            'P' => job.follow = Follow::None,
            'c' => job.report_changes = true,
            'v' => job.verbose = true,
            'f' => job.quiet = true,
            OPT_REFERENCE => reference = Some(arguments.value()),
            OPT_FROM => from = users::owner(&arguments.text()?).map_err(Error::message)?,
            OPT_PRESERVE_ROOT => job.preserve_root = true,
            OPT_NO_PRESERVE_ROOT => job.preserve_root = false,
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let mut operands = arguments.operands();
    let (uid, gid) = match reference {
        Some(reference) => {
            let status = stat_of(cx, &reference)?;
            (if group_only { None } else { Some(status.st_uid) }, Some(status.st_gid))
        }
        None => {
            if operands.is_empty() {
                return Err(Error::usage("missing operand"));
            }
            let text = operands.remove(0);
            let text = text.to_string_lossy();
            if group_only {
                let gid = users::gid_of(&text)
                    .ok_or_else(|| Error::message(format!("unknown group {text}")));
                (None, if text.is_empty() { None } else { Some(gid?) })
            } else {
                // A number without an account has no login group, so BusyBox uses it for both.
                let number = text.strip_suffix(':').and_then(|user| user.parse().ok());
                let both = number.filter(|id| *id != u32::MAX).map(|id| (Some(id), Some(id)));
                users::owner(&text)
                    .or_else(|unknown| both.ok_or(unknown))
                    .map_err(Error::message)?
            }
        }
    };
    job.change = Change::Owner { uid, gid, from };

    run(cx, &job, operands)
}

/// Applies the job to each operand.
fn run(cx: &mut Context<'_>, job: &Job, operands: Vec<OsString>) -> Result<Status> {
    if operands.is_empty() {
        return Err(Error::usage("missing operand"));
    }

    tree::allow_deep_trees();
    for operand in &operands {
        if job.recursive && job.preserve_root && operand.as_bytes().iter().all(|&byte| byte == b'/')
        {
            cx.report(&Error::message(
                "it is dangerous to operate recursively on '/' (use --no-preserve-root to override)",
            ));
            continue;
        }
        let dir = cx.dir;
        visit(cx, job, dir, operand, operand, true)?;
    }
    Ok(cx.status())
}

/// Changes `name` in `parent` and, with `-R`, everything below it. `path` is its name in messages,
/// and `named` is whether it stood on the command line.
fn visit(
    cx: &mut Context<'_>,
    job: &Job,
    parent: BorrowedFd<'_>,
    name: &OsStr,
    path: &OsStr,
    named: bool,
) -> Result<()> {
    let fail = |cx: &mut Context<'_>, errno: Errno| {
        if job.quiet { cx.failed = true } else { cx.report(&Error::path(path, errno)) }
    };

    let owner = matches!(job.change, Change::Owner { .. });

    // Decide whether the walk enters a symlink to a directory.
    let enters = match (job.recursive, job.follow) {
        (false, _) => !job.no_dereference,
        (true, Follow::All) => true,
        (true, Follow::Named) => named,
        (true, Follow::None) => named && !owner,
    };
    // Decide whether the change applies to a symlink's target. `chown -RH` changes the targets of
    // symlinks that it does not enter.
    let follow = enters || owner && job.follow == Follow::Named && !job.no_dereference;

    let flags = if follow { AtFlags::empty() } else { AtFlags::SYMLINK_NOFOLLOW };
    let status = match rustix::fs::statat(parent, name, flags) {
        Ok(status) => status,
        Err(errno) => {
            fail(cx, errno);
            return Ok(());
        }
    };

    let kind = FileType::from_raw_mode(status.st_mode);
    // Symlinks have an owner, but no permissions of their own.
    if !kind.is_symlink() || owner {
        apply(cx, job, parent, name, path, &status, follow)?;
    }

    if !job.recursive || !kind.is_dir() {
        return Ok(());
    }
    let directory = match tree::open(parent, name, enters) {
        Ok(directory) => directory,
        // This is a symlink whose target was changed, but which is not entered.
        Err(Errno::NOTDIR | Errno::LOOP) if follow && !enters => return Ok(()),
        Err(errno) => {
            fail(cx, errno);
            return Ok(());
        }
    };

    match tree::entries(&directory) {
        Ok(entries) => {
            for entry in entries {
                let below = tree::join(path, &entry.name);
                visit(cx, job, directory.as_fd(), &entry.name, &below, false)?;
            }
        }
        Err(errno) => fail(cx, errno),
    }
    Ok(())
}

/// Changes one file, and reports it for `-v` and `-c`.
fn apply(
    cx: &mut Context<'_>,
    job: &Job,
    parent: BorrowedFd<'_>,
    name: &OsStr,
    path: &OsStr,
    status: &Stat,
    follow: bool,
) -> Result<()> {
    let (outcome, changed, value) = match &job.change {
        Change::Mode(change) => {
            let before = status.st_mode & 0o7777;
            let after =
                change.apply(before, FileType::from_raw_mode(status.st_mode).is_dir(), job.umask);
            let outcome = set_mode(parent, name, after, follow);
            (outcome, before != after, NewValue::Mode(after))
        }
        Change::Owner { uid, gid, from } => {
            if from.0.is_some_and(|uid| uid != status.st_uid)
                || from.1.is_some_and(|gid| gid != status.st_gid)
            {
                return Ok(());
            }

            let flags = if follow { AtFlags::empty() } else { AtFlags::SYMLINK_NOFOLLOW };
            let outcome = rustix::fs::chownat(
                parent,
                name,
                uid.map(Uid::from_raw),
                gid.map(Gid::from_raw),
                flags,
            );

            let changed = uid.is_some_and(|uid| uid != status.st_uid)
                || gid.is_some_and(|gid| gid != status.st_gid);
            let owner = NewValue::Owner(uid.unwrap_or(status.st_uid), gid.unwrap_or(status.st_gid));
            (outcome, changed, owner)
        }
    };

    match outcome {
        Ok(()) => {
            if job.verbose || job.report_changes && changed {
                cx.stdout.put(&value.describe(path, changed))?;
            }
        }
        Err(_) if job.quiet => cx.failed = true,
        Err(errno) => cx.report(&Error::path(path, errno)),
    }
    Ok(())
}

/// Sets a file's permissions. Unless `follow`, it follows no symlink, for which the file may have
/// been swapped since it was examined.
fn set_mode(parent: BorrowedFd<'_>, name: &OsStr, mode: u32, follow: bool) -> Result<(), Errno> {
    let mode = Mode::from_raw_mode(mode);
    if follow {
        return rustix::fs::chmodat(parent, name, mode, AtFlags::empty());
    }

    // After any failure, the slower way decides: it works on older kernels, and skips a symlink.
    if isopod_sys::file_mode::set_no_follow(parent, name, mode).is_ok() {
        return Ok(());
    }

    // `fchmodat` always follows symlinks, and `fchmod` refuses an `O_PATH` descriptor. The
    // descriptor's link in /proc avoids both problems.
    let file = rustix::fs::openat(
        parent,
        name,
        OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC,
        Mode::empty(),
    )?;
    if FileType::from_raw_mode(rustix::fs::fstat(&file)?.st_mode).is_symlink() {
        return Ok(());
    }

    let link = format!("/proc/self/fd/{}", file.as_raw_fd());
    match rustix::fs::chmodat(rustix::fs::CWD, link, mode, AtFlags::empty()) {
        // Without /proc there is no other way.
        Err(Errno::NOENT) => rustix::fs::chmodat(parent, name, mode, AtFlags::empty()),
        outcome => outcome,
    }
}
