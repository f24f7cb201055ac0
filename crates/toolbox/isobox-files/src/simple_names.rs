//! `dirname`, `link`, `unlink`, `readlink`, `realpath`, `pathchk`: names of files.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, canonical};
use rustix::fs::AtFlags;

/// The `dirname` applet, which prints a path without its last component.
pub(crate) const DIRNAME: Applet = Applet::new(
    "dirname",
    dirname,
    "[-z] NAME...\n\n\
     Strip the last component from each NAME\n\n\
     \t-z\tEnd lines with NUL",
)
.in_process();

/// The `link` applet, which calls `link(2)`.
pub(crate) const LINK: Applet =
    Applet::new("link", link, "FILE NEW\n\nMake NEW a hard link to FILE").at(Place::Bin);

/// The `unlink` applet, which calls `unlink(2)`.
pub(crate) const UNLINK: Applet =
    Applet::new("unlink", unlink, "FILE\n\nRemove FILE with unlink(2)");

/// The `readlink` applet, which prints a symlink's target.
pub(crate) const READLINK: Applet = Applet::new(
    "readlink",
    readlink,
    "[-fnvzemqs] FILE...\n\n\
     Print the target of a symlink\n\n\
     \t-f\tCanonicalize; the last component may be missing\n\
     \t-e\tCanonicalize; all components must exist\n\
     \t-m\tCanonicalize; components may be missing\n\
     \t-n\tNo trailing newline\n\
     \t-v\tReport errors\n\
     \t-z\tEnd lines with NUL",
);

/// The `realpath` applet, which prints canonical paths.
pub(crate) const REALPATH: Applet = Applet::new(
    "realpath",
    realpath,
    "[-emsqz] [--relative-to DIR] FILE...\n\n\
     Print canonical absolute paths\n\n\
     \t-e\tAll components must exist\n\
     \t-m\tComponents may be missing\n\
     \t-s\tDo not resolve symlinks\n\
     \t-q\tQuiet\n\
     \t--relative-to DIR\tPrint paths relative to DIR\n\
     \t--relative-base DIR\tPrint paths under DIR relative to it\n\
     \t-z\tEnd lines with NUL",
);

/// The `pathchk` applet, which checks that paths are valid or portable.
pub(crate) const PATHCHK: Applet = Applet::new(
    "pathchk",
    pathchk,
    "[-pP] NAME...\n\n\
     Check that file names are valid and portable\n\n\
     \t-p\tCheck against POSIX limits\n\
     \t-P\tReject empty names and components with a leading -",
)
.in_process()
.at(Place::UsrBin);

const DIRNAME_OPTIONS: Spec = Spec::new("z", "zero:z");
const NO_OPTIONS: Spec = Spec::new("", "");
const READLINK_OPTIONS: Spec = Spec::new(
    "fnvzemqs",
    "canonicalize:f canonicalize-existing:e canonicalize-missing:m no-newline:n verbose:v quiet:q \
     silent:q zero:z",
);
const REALPATH_OPTIONS: Spec = Spec::new(
    "emsqzLP",
    "canonicalize-existing:e canonicalize-missing:m logical:L physical:P strip:s no-symlinks:s \
     quiet:q zero:z relative-to= relative-base=",
);
const OPT_RELATIVE_TO: char = REALPATH_OPTIONS.long_only("relative-to");
const OPT_RELATIVE_BASE: char = REALPATH_OPTIONS.long_only("relative-base");

const PATHCHK_OPTIONS: Spec = Spec::new("pP", "portability");
const OPT_PORTABILITY: char = PATHCHK_OPTIONS.long_only("portability");

fn dirname(cx: &mut Context<'_>) -> Result<Status> {
    let mut end = b'\n';
    let mut arguments = cx.parse(&DIRNAME_OPTIONS);
    while arguments.next()?.is_some() {
        end = 0;
    }

    for operand in arguments.operands_between(1, usize::MAX)? {
        cx.stdout.put(parent(operand.as_bytes()))?;
        cx.stdout.put_byte(end)?;
    }
    Ok(cx.status())
}

/// Returns the directory part of a path, as POSIX defines it for `dirname`.
fn parent(path: &[u8]) -> &[u8] {
    let trim = |path: &[u8]| path.iter().rposition(|&byte| byte != b'/').map_or(0, |at| at + 1);
    let end = trim(path);
    match path[..end].iter().rposition(|&byte| byte == b'/') {
        _ if end == 0 && !path.is_empty() => b"/",
        None => b".",
        Some(slash) => match trim(&path[..slash]) {
            0 => b"/",
            end => &path[..end],
        },
    }
}

fn link(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NO_OPTIONS);
    arguments.skip_options()?;
    let names = arguments.operands_between(2, 2)?;
    rustix::fs::linkat(cx.dir, &names[0], cx.dir, &names[1], AtFlags::empty())
        .map_err(|errno| Error::doing("can't create hard link", &names[1], errno))?;
    Ok(cx.status())
}

fn unlink(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NO_OPTIONS);
    arguments.skip_options()?;
    let names = arguments.operands_between(1, 1)?;
    rustix::fs::unlinkat(cx.dir, &names[0], AtFlags::empty())
        .map_err(|errno| Error::doing("can't remove", &names[0], errno))?;
    Ok(cx.status())
}

fn readlink(cx: &mut Context<'_>) -> Result<Status> {
    let mut need = None;
    let mut newline = true;
    let mut verbose = false;
    let mut end = b'\n';
    let mut arguments = cx.parse(&READLINK_OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'f' => need = Some(canonical::Need::Parent),
            'e' => need = Some(canonical::Need::All),
            'm' => need = Some(canonical::Need::Nothing),
            'n' => newline = false,
            'v' => verbose = true,
            'z' => end = 0,
            'q' | 's' => verbose = false,
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let operands = arguments.operands_between(1, usize::MAX)?;
    // `-n` would run several results together.
    newline |= operands.len() > 1;
    for operand in &operands {
        let found = match need {
            Some(need) => canonical::resolve(cx, operand, need, true),
            None => rustix::fs::readlinkat(cx.dir, operand, Vec::new())
                .map(|link| OsString::from_vec(link.into_bytes())),
        };
        match found {
            Ok(path) => {
                cx.stdout.put(path.as_bytes())?;
                if newline {
                    cx.stdout.put_byte(end)?;
                }
            }
            Err(errno) => {
                if verbose {
                    cx.warn(&Error::path(operand, errno));
                }
                cx.failed = true;
            }
        }
    }
    Ok(cx.status())
}

fn realpath(cx: &mut Context<'_>) -> Result<Status> {
    let mut need = canonical::Need::Parent;
    let mut follow = true;
    let mut quiet = false;
    let mut end = b'\n';
    let mut relative_to = None;
    let mut base = None;
    let mut arguments = cx.parse(&REALPATH_OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'e' => need = canonical::Need::All,
            'm' => need = canonical::Need::Nothing,
            's' => follow = false,
            'L' => {
                return Err(Error::message(
                    "-L is not supported: symlinks are resolved before '..'",
                ));
            }
            'q' => quiet = true,
            'z' => end = 0,
            OPT_RELATIVE_TO => relative_to = Some(arguments.value()),
            OPT_RELATIVE_BASE => base = Some(arguments.value()),
            'P' => follow = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let operands = arguments.operands_between(1, usize::MAX)?;
    let absolute = |cx: &Context<'_>, path: &OsStr| {
        canonical::resolve(cx, path, need, follow).map_err(|errno| Error::path(path, errno))
    };
    let base = base.map(|path| absolute(cx, &path)).transpose()?;
    let relative_to =
        relative_to.map(|path| absolute(cx, &path)).transpose()?.or_else(|| base.clone());

    for operand in &operands {
        match absolute(cx, operand) {
            Ok(path) => {
                let below =
                    base.as_ref().is_none_or(|base| std::path::Path::new(&path).starts_with(base));
                let shown = match &relative_to {
                    Some(from) if below => relative_path(&path, from),
                    _ => path,
                };
                cx.stdout.put(shown.as_bytes())?;
                cx.stdout.put_byte(end)?;
            }
            Err(_) if quiet => cx.failed = true,
            Err(error) => cx.report(&error),
        }
    }
    Ok(cx.status())
}

/// Returns `path` relative to the directory `from`. Both must be canonical.
pub(crate) fn relative_path(path: &OsStr, from: &OsStr) -> OsString {
    let parts = |path: &OsStr| -> Vec<OsString> {
        std::path::Path::new(path)
            .components()
            .skip(1)
            .map(|part| part.as_os_str().to_owned())
            .collect()
    };

    let path = parts(path);
    let from = parts(from);
    let shared = path.iter().zip(&from).take_while(|(a, b)| a == b).count();
    let up = std::iter::repeat_n(OsString::from(".."), from.len() - shared);
    let parts: Vec<OsString> = up.chain(path.into_iter().skip(shared)).collect();
    if parts.is_empty() { ".".into() } else { parts.join(OsStr::new("/")) }
}

fn pathchk(cx: &mut Context<'_>) -> Result<Status> {
    let mut portable = false;
    let mut strict = false;
    let mut arguments = cx.parse(&PATHCHK_OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'p' => portable = true,
            'P' => strict = true,
            OPT_PORTABILITY => (portable, strict) = (true, true),
            _ => return Err(arguments.unhandled(option)),
        }
    }

    for name in arguments.operands_between(1, usize::MAX)? {
        if let Some(why) = find_problem(cx, &name, portable, strict) {
            let mut text = why.into_bytes();
            text.extend_from_slice(b" '");
            text.extend_from_slice(name.as_bytes());
            text.push(b'\'');
            cx.report(&Error::bytes(text));
        }
    }
    Ok(cx.status())
}

/// Returns the first problem that `pathchk` finds with a name.
fn find_problem(cx: &Context<'_>, name: &OsStr, portable: bool, strict: bool) -> Option<String> {
    let bytes = name.as_bytes();
    let mut parts = bytes.split(|&byte| byte == b'/').filter(|part| !part.is_empty());
    if bytes.is_empty() {
        return Some("empty file name".into());
    }
    if strict && parts.clone().any(|part| part.starts_with(b"-")) {
        return Some("leading '-' in a component of file name".into());
    }

    // POSIX's minimum limits, or else Linux's.
    let (longest_path, longest_part) = if portable { (255, 14) } else { (4095, 255) };
    if portable
        && let Some(&odd) =
            bytes.iter().find(|byte| !byte.is_ascii_alphanumeric() && !b"._-/".contains(byte))
    {
        return Some(format!("nonportable character '{}' in file name", char::from(odd)));
    }
    if bytes.len() > longest_path {
        return Some(format!(
            "limit {longest_path} exceeded by length {} of file name",
            bytes.len()
        ));
    }
    if let Some(long) = parts.find(|part| part.len() > longest_part) {
        return Some(format!(
            "limit {longest_part} exceeded by length {} of file name component",
            long.len()
        ));
    }

    if !portable
        && let Err(errno) = rustix::fs::statat(cx.dir, name, AtFlags::SYMLINK_NOFOLLOW)
        && errno != rustix::io::Errno::NOENT
    {
        return Some(format!("{}:", isobox_applet::errno_text(&errno.into())));
    }
    None
}
