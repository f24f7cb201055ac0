//! `makedevs`: nodes of devices by a table, or a row of them.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number, users};
use rustix::fs::{AtFlags, CWD, FileType, Mode, chmodat, chownat, makedev, mknodat};
use rustix::io::Errno;
use rustix::process::{Gid, Uid};

/// The `makedevs` applet, which creates device nodes.
pub(crate) const MAKEDEVS: Applet = Applet::new(
    "makedevs",
    makedevs,
    "[-d TABLE] ROOT\n   \
     or: makedevs NAME TYPE MAJOR MINOR FIRST LAST [s]\n\n\
     Create files and device nodes under ROOT from TABLE (default: standard input), or \
     NAMEFIRST to NAMELAST\n\n\
     TABLE format: NAME TYPE MODE USER GROUP MAJOR MINOR START STEP COUNT\n\
     TYPE: f existing file, d directory, c character device, b block device, p FIFO; - is \
     an empty field",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new("d:", "");

fn makedevs(cx: &mut Context<'_>) -> Result<Status> {
    let mut table = OsString::from("-");
    let mut arguments = cx.parse(&SPEC);
    while arguments.next()?.is_some() {
        table = arguments.value();
    }
    let words = arguments.operands_between(1, 7)?;
    rustix::process::umask(Mode::empty());
    if words.len() >= 6 {
        return row(cx, &words);
    }
    let [root] = &words[..] else { return Err(Error::usage("")) };
    let shown = if table == "-" { "<stdin>".into() } else { format!("'{}'", table.display()) };
    writeln!(cx.stdout, "rootdir={}\ntable={shown}", root.display())?;
    cx.stdout.flush()?;
    let mut text = Vec::new();
    rustix::process::chdir(root).map_err(|errno| Error::path(root, errno))?;
    cx.open(&table)?.read_to_end(&mut text).map_err(|error| Error::path(&table, error))?;
    for (index, line) in text.split(|&byte| byte == b'\n').enumerate() {
        let line = String::from_utf8_lossy(line);
        let line = line.split('#').next().unwrap_or_default().trim();
        if !line.is_empty() {
            let outcome = entry(line).map_err(|error| {
                let why = String::from_utf8_lossy(&error.text()).into_owned();
                Error::message(format!("line {}: {why}", index + 1))
            });
            cx.attempt(outcome)?;
        }
    }
    Ok(cx.status())
}

/// One line of a table.
fn entry(line: &str) -> Result<()> {
    let words: Vec<&str> = line.split_ascii_whitespace().collect();
    let [name, kind, mode, user, group, numbers @ ..] = &words[..] else {
        return Err(Error::message("expected NAME TYPE MODE USER GROUP and numbers"));
    };
    let name = name.trim_start_matches('/');
    let mode = u32::from_str_radix(mode, 8).map_err(|_| number::invalid(mode.as_ref()))?;
    let (uid, gid) = users::owner(&format!("{user}:{group}")).map_err(Error::message)?;
    let number = |at: usize| match numbers.get(at) {
        None | Some(&"-") => Ok(0),
        Some(text) => text.parse::<u32>().map_err(|_| number::invalid(text.as_ref())),
    };
    let major = number(0)?;
    let minor = number(1)?;
    let start = number(2)?;
    let step = number(3)?;
    let count = number(4)?.min(1 << 16);
    let finish = |path: &str| {
        let uid = uid.map(Uid::from_raw);
        let gid = gid.map(Gid::from_raw);
        // Changing the owner takes the bits away that change users.
        chownat(CWD, path, uid, gid, AtFlags::empty())
            .and_then(|()| chmodat(CWD, path, Mode::from_raw_mode(mode), AtFlags::empty()))
            .map_err(|errno| Error::path(path, errno))
    };
    let kind = match *kind {
        "d" => {
            std::fs::create_dir_all(name).map_err(|error| Error::path(name, error))?;
            return finish(name);
        }
        "f" if Path::new(name).is_file() => return finish(name),
        "f" => return Err(Error::message(format!("regular file '{name}' does not exist"))),
        other => file_type(other)?,
    };
    for index in 0..count.max(1) {
        let path = if count > 1 { format!("{name}{}", start + index) } else { name.to_owned() };
        make(&path, kind, makedev(major, minor + index * step))?;
        finish(&path)?;
    }
    Ok(())
}

fn file_type(letter: &str) -> Result<FileType> {
    Ok(match letter {
        "c" | "u" => FileType::CharacterDevice,
        "b" => FileType::BlockDevice,
        "p" => FileType::Fifo,
        other => return Err(Error::message(format!("unsupported file type {other}"))),
    })
}

fn make(path: &str, kind: FileType, number: u64) -> Result<()> {
    match mknodat(CWD, path, kind, Mode::from_raw_mode(0o660), number) {
        Ok(()) | Err(Errno::EXIST) => Ok(()),
        Err(errno) => Err(Error::doing("can't create", path, errno)),
    }
}

/// `makedevs /dev/hda b 3 0 0 8 s`: hda, hda1 to hda8.
fn row(cx: &mut Context<'_>, words: &[OsString]) -> Result<Status> {
    let name = String::from_utf8_lossy(words[0].as_bytes()).into_owned();
    let letter = words[1].to_string_lossy();
    let kind = if letter == "f" { FileType::Fifo } else { file_type(&letter)? };
    let number = |at: usize| {
        u32::try_from(number::unsigned(&words[at])?).map_err(|_| number::invalid(&words[at]))
    };
    let major = number(2)?;
    let minor = number(3)?;
    let first = number(4)?;
    let last = number(5)?;
    for index in first..=last.min(first.saturating_add(1 << 16)) {
        let is_base = index == first && words.len() > 6;
        let path = if is_base { name.clone() } else { format!("{name}{index}") };
        let outcome = make(&path, kind, makedev(major, minor + index - first));
        cx.attempt(outcome)?;
    }
    Ok(cx.status())
}
