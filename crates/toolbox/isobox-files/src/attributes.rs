//! `setfattr`, `getfattr`, `lsattr`, `chattr`: attributes beyond permissions.

use std::ffi::{OsStr, OsString};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, tree};
use rustix::fs::{FileType, IFlags, Mode, OFlags, XattrFlags};

/// The `setfattr` applet, which sets or removes extended attributes.
pub(crate) const SETFATTR: Applet = Applet::new(
    "setfattr",
    setfattr,
    "[-h] {-n NAME [-v VALUE] | -x NAME} FILE...\n\n\
     Set or remove extended attributes\n\n\
     \t-n NAME\tAttribute name, such as user.note\n\
     \t-v VALUE\tAttribute value; 0x... is hexadecimal\n\
     \t-x NAME\tRemove the attribute\n\
     \t-h\tDo not follow symlinks",
);

/// The `getfattr` applet, which prints extended attributes.
pub(crate) const GETFATTR: Applet = Applet::new(
    "getfattr",
    getfattr,
    "[-hd] [-n NAME] [-m -] [--only-values] [-e text|hex] FILE...\n\n\
     Print extended attributes\n\n\
     \t-d\tDump names and values\n\
     \t-n NAME\tDump only this attribute\n\
     \t-m -\tInclude all namespaces, not only user\n\
     \t-e F\tValue encoding: text or hex\n\
     \t--only-values\tPrint values only\n\
     \t-h\tDo not follow symlinks",
);

/// The `lsattr` applet, which lists inode flags.
pub(crate) const LSATTR: Applet = Applet::new(
    "lsattr",
    lsattr,
    "[-Rad] [FILE]...\n\n\
     List file attributes\n\n\
     \t-R\tRecurse\n\
     \t-a\tInclude hidden files\n\
     \t-d\tList directories themselves, not their contents",
)
.at(Place::Bin);

/// The `chattr` applet, which changes inode flags.
pub(crate) const CHATTR: Applet = Applet::new(
    "chattr",
    chattr,
    "[-R] {+|-|=}FLAGS FILE...\n\n\
     Change file attributes: a append only, i immutable, A no atime updates, c compress,\n\
     d no dump, s secure deletion, S synchronous, D synchronous directory, t no tail \
     merging,\n\
     T top of hierarchy, j data journaling, u undeletable, C no copy-on-write, P project \
     hierarchy\n\n\
     \t-R\tRecurse",
)
.at(Place::Bin);

const SETFATTR_OPTIONS: Spec = Spec::new("hn:v:x:", "name=:n value=:v remove=:x no-dereference:h");
const GETFATTR_OPTIONS: Spec = Spec::new(
    "hdn:m:e:",
    "name=:n dump:d match=:m encoding=:e no-dereference:h only-values absolute-names",
);
const OPT_ONLY_VALUES: char = GETFATTR_OPTIONS.long_only("only-values");
const OPT_ABSOLUTE_NAMES: char = GETFATTR_OPTIONS.long_only("absolute-names");

const LSATTR_OPTIONS: Spec = Spec::new("Rad", "");

/// Returns a path that names `name` in the context's directory, for the xattr calls, which have no
/// `*at` form.
fn path_of(cx: &Context<'_>, name: &OsStr) -> std::path::PathBuf {
    use std::os::fd::AsRawFd;
    if cx.dir.as_raw_fd() == rustix::fs::CWD.as_raw_fd() || name.as_bytes().starts_with(b"/") {
        return name.into();
    }
    std::path::Path::new(&format!("/proc/self/fd/{}", cx.dir.as_raw_fd())).join(name)
}

fn setfattr(cx: &mut Context<'_>) -> Result<Status> {
    let mut link = false;
    let mut name = None;
    let mut value = Vec::new();
    let mut remove = None;
    let mut arguments = cx.parse(&SETFATTR_OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'h' => link = true,
            'n' => name = Some(arguments.value()),
            'v' => value = decode_value(arguments.value().as_bytes())?,
            'x' => remove = Some(arguments.value()),
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let operands = arguments.operands_between(1, usize::MAX)?;

    for file in &operands {
        let path = path_of(cx, file);
        let outcome = match (&name, &remove) {
            (Some(name), None) if link => {
                rustix::fs::lsetxattr(&path, name, &value, XattrFlags::empty())
            }
            (Some(name), None) => rustix::fs::setxattr(&path, name, &value, XattrFlags::empty()),
            (None, Some(name)) if link => rustix::fs::lremovexattr(&path, name),
            (None, Some(name)) => rustix::fs::removexattr(&path, name),
            _ => return Err(Error::usage("expected -n NAME or -x NAME")),
        };
        if let Err(errno) = outcome {
            cx.report(&Error::path(file, errno));
        }
    }
    Ok(cx.status())
}

/// Decodes the argument of `-v`: hexadecimal after `0x`, and otherwise text with optional quotes.
fn decode_value(text: &[u8]) -> Result<Vec<u8>> {
    let bad = || Error::about("invalid value", OsStr::from_bytes(text));
    if let Some(digits) = text.strip_prefix(b"0x").or_else(|| text.strip_prefix(b"0X")) {
        let digits = std::str::from_utf8(digits).map_err(|_| bad())?;
        return isopod_base::hex::decode(digits).ok_or_else(bad);
    }

    if text.starts_with(b"0s") || text.starts_with(b"0S") {
        return Err(Error::message(
            "base64 values are not supported: use 0x and hexadecimal digits",
        ));
    }

    let text = text.strip_prefix(b"\"").and_then(|text| text.strip_suffix(b"\"")).unwrap_or(text);
    Ok(text.to_vec())
}

fn getfattr(cx: &mut Context<'_>) -> Result<Status> {
    let mut link = false;
    let mut dump = false;
    let mut only = None;
    let mut all = false;
    let mut hex = false;
    let mut values = false;
    let mut arguments = cx.parse(&GETFATTR_OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'h' => link = true,
            'd' => dump = true,
            'n' => (only, dump) = (Some(arguments.value()), true),
            'm' => {
                if arguments.value() != "-" {
                    return Err(Error::message("only '-m -' is supported"));
                }
                all = true;
            }
            'e' => match arguments.text()?.as_str() {
                "text" => hex = false,
                "hex" => hex = true,
                other => {
                    return Err(Error::message(format!(
                        "unknown encoding '{other}': expected text or hex"
                    )));
                }
            },
            OPT_ONLY_VALUES => (values, dump) = (true, true),
            // Accepted for compatibility; no effect.
            OPT_ABSOLUTE_NAMES => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    for file in arguments.operands_between(1, usize::MAX)? {
        let path = path_of(cx, &file);
        // Linux limits both a list of names and a value to 64 KiB.
        let mut buffer = vec![0; 64 * 1024];
        let listed = match &only {
            Some(name) => Ok(vec![name.as_bytes().to_vec()]),
            None => if link {
                rustix::fs::llistxattr(&path, &mut buffer[..])
            } else {
                rustix::fs::listxattr(&path, &mut buffer[..])
            }
            .map(|length| {
                let mut names: Vec<Vec<u8>> = buffer[..length]
                    .split(|&byte| byte == 0)
                    .filter(|name| !name.is_empty() && (all || name.starts_with(b"user.")))
                    .map(<[u8]>::to_vec)
                    .collect();
                isobox_applet::order::sort(&mut names);
                names
            }),
        };

        let names = match listed {
            Ok(names) => names,
            Err(errno) => {
                cx.report(&Error::path(&file, errno));
                continue;
            }
        };
        if names.is_empty() {
            continue;
        }

        let mut text = Vec::new();
        for name in &names {
            let mut value = vec![0; 64 * 1024];
            let got = if link {
                rustix::fs::lgetxattr(&path, name.as_slice(), &mut value[..])
            } else {
                rustix::fs::getxattr(&path, name.as_slice(), &mut value[..])
            };
            match got {
                Ok(length) => value.truncate(length),
                Err(errno) => {
                    let whole = [file.as_bytes(), b": ", name].concat();
                    cx.report(&Error::path(OsStr::from_bytes(&whole), errno));
                    continue;
                }
            }

            if values {
                text.extend(value);
                continue;
            }
            text.extend_from_slice(name);
            if dump && !value.is_empty() {
                text.push(b'=');
                text.extend(encode_value(&value, hex));
            }
            text.push(b'\n');
        }

        if text.is_empty() {
            continue;
        }
        if !values {
            cx.stdout.put(&[b"# file: ", file.as_bytes(), b"\n"].concat())?;
            text.push(b'\n');
        }
        cx.stdout.put(&text)?;
    }
    Ok(cx.status())
}

/// Formats a value as quoted text if it is printable, and otherwise in hexadecimal.
fn encode_value(value: &[u8], hex: bool) -> Vec<u8> {
    if hex || !value.iter().all(|byte| matches!(byte, b' '..=b'~')) {
        return format!("0x{}", isopod_base::hex::encode(value)).into_bytes();
    }

    let mut text = b"\"".to_vec();
    for &byte in value {
        if matches!(byte, b'"' | b'\\') {
            text.push(b'\\');
        }
        text.push(byte);
    }
    text.push(b'"');
    text
}

/// The inode flags of `linux/fs.h` with their letters, in the order in which they are shown.
const FLAGS: [(u8, u32); 18] = [
    (b's', 0x1),
    (b'u', 0x2),
    (b'S', 0x8),
    (b'D', 0x1_0000),
    (b'i', 0x10),
    (b'a', 0x20),
    (b'd', 0x40),
    (b'A', 0x80),
    (b'c', 0x4),
    (b'E', 0x800),
    (b'j', 0x4000),
    (b'I', 0x1000),
    (b't', 0x8000),
    (b'T', 0x2_0000),
    (b'e', 0x8_0000),
    (b'C', 0x80_0000),
    (b'V', 0x10_0000),
    (b'P', 0x2000_0000),
];

/// Opens a file without following a symlink, and reads its inode flags.
fn flags_of(
    dir: BorrowedFd<'_>,
    name: &OsStr,
) -> Result<(std::os::fd::OwnedFd, IFlags), rustix::io::Errno> {
    let flags =
        OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC | OFlags::NOCTTY;
    let file = rustix::fs::openat(dir, name, flags, Mode::empty())?;
    let found = rustix::fs::ioctl_getflags(&file)?;
    Ok((file, found))
}

fn lsattr(cx: &mut Context<'_>) -> Result<Status> {
    let mut recursive = false;
    let mut all = false;
    let mut directories = false;
    let mut arguments = cx.parse(&LSATTR_OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'R' => recursive = true,
            'a' => all = true,
            'd' => directories = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let mut operands = arguments.operands();
    if operands.is_empty() {
        operands.push(".".into());
    }

    for name in &operands {
        let dir = cx.dir;
        match rustix::fs::statat(dir, name, rustix::fs::AtFlags::SYMLINK_NOFOLLOW) {
            Err(errno) => cx.report(&Error::path(name, errno)),
            Ok(stat) if FileType::from_raw_mode(stat.st_mode).is_dir() && !directories => {
                list_below(cx, dir, name, name, recursive, all)?;
            }
            Ok(_) => list_one(cx, dir, name, name)?,
        }
    }
    Ok(cx.status())
}

/// Prints the flags of one file.
fn list_one(cx: &mut Context<'_>, dir: BorrowedFd<'_>, name: &OsStr, path: &OsStr) -> Result<()> {
    match flags_of(dir, name) {
        Ok((_, found)) => {
            let mut text: Vec<u8> = FLAGS
                .iter()
                .map(|(letter, bit)| if found.bits() & bit != 0 { *letter } else { b'-' })
                .collect();
            text.push(b' ');
            text.extend_from_slice(path.as_bytes());
            text.push(b'\n');
            cx.stdout.put(&text)
        }
        Err(errno) => {
            cx.report(&Error::doing("reading flags of", path, errno));
            Ok(())
        }
    }
}

/// Prints the flags of a directory's entries.
fn list_below(
    cx: &mut Context<'_>,
    parent: BorrowedFd<'_>,
    name: &OsStr,
    path: &OsStr,
    recursive: bool,
    all: bool,
) -> Result<()> {
    let (directory, mut entries) =
        match tree::open(parent, name, false).and_then(|dir| Ok((tree::entries(&dir)?, dir))) {
            Ok((entries, directory)) => (directory, entries),
            Err(errno) => {
                cx.report(&Error::path(path, errno));
                return Ok(());
            }
        };

    isobox_applet::order::sort_by(&mut entries, |a, b| a.name.cmp(&b.name));
    for entry in entries.iter().filter(|entry| all || !entry.name.as_bytes().starts_with(b".")) {
        let below = tree::join(path, &entry.name);
        // Opening a device could have side effects, so only files and directories are asked.
        if entry.kind.is_file() || entry.kind.is_dir() {
            list_one(cx, directory.as_fd(), &entry.name, &below)?;
        }
        if recursive && entry.kind.is_dir() {
            cx.stdout.put(&[b"\n", below.as_bytes(), b":\n"].concat())?;
            list_below(cx, directory.as_fd(), &entry.name, &below, recursive, all)?;
            cx.stdout.put(b"\n")?;
        }
    }
    Ok(())
}

fn chattr(cx: &mut Context<'_>) -> Result<Status> {
    let mut words = std::mem::take(&mut cx.args);
    let mut recursive = false;
    let mut add = 0;
    let mut remove = 0;
    let mut exact = None;

    // `-i` removes a flag here, so the arguments cannot be parsed as options.
    while let Some(word) = words.first() {
        let bytes = word.as_bytes();
        if bytes == b"-R" {
            recursive = true;
        } else if bytes == b"--" {
            words.remove(0);
            break;
        } else if let Some((&sign @ (b'+' | b'-' | b'='), letters)) = bytes.split_first() {
            let mut bits = 0;
            for letter in letters {
                let known = FLAGS.iter().find(|(known, _)| known == letter).map(|(_, bit)| *bit);
                bits |= known.ok_or_else(|| {
                    Error::usage(format!("unknown flag '{}'", char::from(*letter)))
                })?;
            }
            match sign {
                b'+' => add |= bits,
                b'-' => remove |= bits,
                _ => exact = Some(exact.unwrap_or(0) | bits),
            }
        } else {
            break;
        }
        words.remove(0);
    }

    if words.is_empty() || add | remove == 0 && exact.is_none() {
        return Err(Error::usage("expected flags and files"));
    }

    for name in &words {
        let dir = cx.dir;
        change(cx, dir, name, name, recursive, FlagChange { add, remove, exact })?;
    }
    Ok(cx.status())
}

/// The flags that `chattr` was given after `+`, `-` and `=`.
#[derive(Clone, Copy)]
struct FlagChange {
    add: u32,
    remove: u32,
    exact: Option<u32>,
}

/// Changes the flags of a file and, if `recursive`, of everything below it.
fn change(
    cx: &mut Context<'_>,
    dir: BorrowedFd<'_>,
    name: &OsStr,
    path: &OsStr,
    recursive: bool,
    flags: FlagChange,
) -> Result<()> {
    let FlagChange { add, remove, exact } = flags;
    let outcome = flags_of(dir, name).and_then(|(file, found)| {
        let bits = (exact.unwrap_or(found.bits()) | add) & !remove;
        rustix::fs::ioctl_setflags(&file, IFlags::from_bits_retain(bits))?;
        rustix::fs::fstat(&file).map(|stat| FileType::from_raw_mode(stat.st_mode))
    });

    let kind = match outcome {
        Ok(kind) => kind,
        Err(errno) => {
            cx.report(&Error::doing("setting flags of", path, errno));
            return Ok(());
        }
    };
    if !recursive || !kind.is_dir() {
        return Ok(());
    }

    match tree::open(dir, name, false).and_then(|inner| Ok((tree::entries(&inner)?, inner))) {
        Ok((entries, inner)) => {
            for entry in entries.iter().filter(|entry| entry.kind.is_file() || entry.kind.is_dir())
            {
                let below: OsString = tree::join(path, &entry.name);
                change(cx, inner.as_fd(), &entry.name, &below, recursive, flags)?;
            }
        }
        Err(errno) => cx.report(&Error::path(path, errno)),
    }
    Ok(())
}
