//! `ar`: archives of object files, and of Debian packages.

mod format;
mod replace;

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use isobox_applet::time::Civil;
use isobox_applet::{Applet, Context, Error, Input, Result, Spec, Status, mode, write_all};
use isopod_archive::{Extractor, Policy, Resolve, Root, Source};
use isopod_tar::{Entry, Kind};
use rustix::fs::{Mode, OFlags};

pub(crate) use format::{MAGIC, Member, Reader, header};

use crate::extract;

/// The `ar` applet, which creates, lists and extracts `ar` archives.
pub(crate) const AR: Applet = Applet::new(
    "ar",
    ar,
    "p|t|x|r|q|d[ovcuDU] ARCHIVE [FILE]...\n\n\
     Create, list, extract or modify ar archives\n\n\
     \tp\tPrint members\n\
     \tt\tList\n\
     \tx\tExtract\n\
     \tr\tReplace or add FILEs\n\
     \tq\tAppend FILEs\n\
     \td\tDelete members\n\
     \to\tRestore modification times\n\
     \tv\tVerbose\n\
     \tc\tDo not warn when creating the archive\n\
     \tu\tReplace only older members\n\
     \tD\tDeterministic: store zero timestamps and owners (default)\n\
     \tU\tStore actual timestamps and owners",
);

const SPEC: Spec = Spec::new("ptxrqdovcuDUS", "");

/// The operation that the first word selects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Print,
    List,
    Unpack,
    Replace,
    Append,
    Delete,
}

/// The options of `ar`.
#[derive(Debug, Default)]
struct Options {
    action: Option<Action>,
    times: bool,
    verbose: bool,
    quiet_create: bool,
    /// `u`: replace only members that are older than their files.
    newer: bool,
    /// `U`: store real timestamps and owners rather than zeros.
    owners: bool,
    names: Vec<OsString>,
}

fn ar(cx: &mut Context<'_>) -> Result<Status> {
    // The first word needs no dash.
    if let Some(first) = cx.args.first_mut()
        && !first.as_bytes().starts_with(b"-")
    {
        let mut dashed = OsString::from("-");
        dashed.push(&*first);
        *first = dashed;
    }

    let mut options = Options::default();
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        let action = match option {
            'p' => Action::Print,
            't' => Action::List,
            'x' => Action::Unpack,
            'r' => Action::Replace,
            'q' => Action::Append,
            'd' => Action::Delete,
            other => {
                match other {
                    'o' => options.times = true,
                    'v' => options.verbose = true,
                    'c' => options.quiet_create = true,
                    'u' => options.newer = true,
                    'U' => options.owners = true,
                    'D' => options.owners = false,
                    // No symbol index is ever written.
                    'S' => {}
                    _ => return Err(arguments.unhandled(other)),
                }
                continue;
            }
        };
        if options.action.replace(action).is_some_and(|other| other != action) {
            return Err(Error::usage("only one of p, t, x, r, q, d may be given"));
        }
    }

    let mut operands = arguments.operands_between(1, usize::MAX)?;
    options.names = operands.split_off(1);
    let archive = operands.remove(0);

    match options.action {
        None => return Err(Error::usage("one of p, t, x, r, q, d is needed")),
        Some(Action::Print | Action::List | Action::Unpack) => read(cx, &options, &archive)?,
        Some(_) => replace::change(cx, &options, &archive)?,
    }
    Ok(cx.status())
}

/// Prints, lists or extracts the selected members.
fn read(cx: &mut Context<'_>, options: &Options, archive: &OsString) -> Result<()> {
    let mut reader = Reader::new(cx.open_file(archive)?);
    let mut found = vec![false; options.names.len()];
    let mut extractor = None;

    while let Some(member) = reader.next().map_err(|error| Error::path(archive, error))? {
        if !is_selected(&options.names, &member.name, &mut found) {
            continue;
        }
        match options.action {
            Some(Action::List) => list(cx, options, &member)?,
            Some(Action::Print) => {
                if options.verbose {
                    cx.stdout.put(&[b"\n<", &member.name[..], b">\n\n"].concat())?;
                }
                print(cx, &mut reader).map_err(|error| error.on(archive))?;
            }
            _ => {
                if options.verbose {
                    cx.stdout.put(&[b"x - ", &member.name[..], b"\n"].concat())?;
                }
                let extractor = match &mut extractor {
                    Some(extractor) => extractor,
                    none => none.insert(new_extractor(cx, options)?),
                };
                let outcome = unpack(cx, extractor, &member, &mut reader);
                cx.attempt(outcome.map_err(|error| error.on(archive)))?;
            }
        }
    }

    if let Some(extractor) = extractor {
        extract::finish(cx, extractor);
    }
    for (name, found) in options.names.iter().zip(found) {
        if !found {
            cx.report(&Error::bytes([name.as_bytes(), b": not found in archive"].concat()));
        }
    }
    Ok(())
}

/// Returns whether a member is selected, and marks its name as found.
fn is_selected(names: &[OsString], member: &[u8], found: &mut [bool]) -> bool {
    let position = names.iter().position(|name| file_name(name.as_bytes()) == member);
    if let Some(position) = position {
        found[position] = true;
    }
    names.is_empty() || position.is_some()
}

/// Returns a path's last component, since members have no directories.
fn file_name(path: &[u8]) -> &[u8] {
    path.rsplit(|&byte| byte == b'/').next().unwrap_or(path)
}

/// Prints a member's line for `t`.
fn list(cx: &mut Context<'_>, options: &Options, member: &Member) -> Result<()> {
    if options.verbose {
        let permissions = mode::text(member.mode & 0o7777 | 0o100_000);
        let time = Civil::local(member.mtime, 0).format("%b %e %H:%M %Y");
        let uid = member.uid;
        let gid = member.gid;
        let size = member.size;
        write!(cx.stdout, "{} {uid}/{gid} {size:>6} {time} ", &permissions[1..])?;
    }
    cx.stdout.put(&[&member.name[..], b"\n"].concat())
}

/// Copies the current member to standard output.
fn print(cx: &mut Context<'_>, reader: &mut Reader<Input<'_>>) -> Result<()> {
    loop {
        let chunk = reader.chunk(u64::MAX).map_err(Error::read)?;
        if chunk.is_empty() {
            return Ok(());
        }
        cx.stdout.flush()?;
        write_all(cx.stdout.fd(), chunk).map_err(Error::output)?;
    }
}

fn new_extractor(cx: &Context<'_>, options: &Options) -> Result<Extractor> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY;
    let root = cx.open_with(".".as_ref(), flags, Mode::empty())?;
    let policy = Policy { times: options.times, ..extract::base_policy() };
    Ok(Extractor::new(Root::new(root, Resolve::InRoot), policy))
}

/// Extracts one member into the current directory.
fn unpack(
    cx: &mut Context<'_>,
    extractor: &mut Extractor,
    member: &Member,
    reader: &mut Reader<Input<'_>>,
) -> Result<()> {
    if member.name.is_empty() || member.name.contains(&b'/') || member.name == b".." {
        let phrase = [b"unsafe file name: ", &member.name[..]].concat();
        return Err(Error::bytes(phrase));
    }

    let entry = Entry {
        size: member.size,
        stored: member.size,
        mtime: (member.mtime, 0),
        ..Entry::plain(&member.name, Kind::File, member.mode & 0o7777)
    };
    extract::entry(cx, extractor, &entry, reader)
}
