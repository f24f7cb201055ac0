//! Extracting (`-i`) and listing (`-t`).

use std::collections::HashMap;
use std::ffi::OsStr;
use std::io::{self, BufRead};
use std::os::unix::ffi::OsStrExt;

use isobox_applet::glob::{self, Flags};
use isobox_applet::{Context, Error, Input, Reason, Result};
use isopod_archive::path::clean;
use isopod_archive::{Existing, Extractor, Parents, Policy, Root, Source};
use isopod_tar::{Entry, Kind};
use rustix::fs::{Mode, OFlags};

use super::format::{self, Member};
use super::{Options, print_blocks};
use crate::extract;
use crate::listing;
use crate::stream::Stream;

/// Hard links that came without their data, by device and inode.
type Waiting = Vec<((u64, u64), Entry)>;

/// Lists or extracts the selected members.
pub(super) fn read(cx: &mut Context<'_>, options: &Options) -> Result<()> {
    let input = match &options.archive {
        Some(name) => cx.open_file(name)?,
        None => Input::from(cx.stdin),
    };
    read_stream(cx, options, Box::new(input))
}

/// Like [`read`], for an archive that is open already.
pub(super) fn read_stream(
    cx: &mut Context<'_>,
    options: &Options,
    input: Box<dyn BufRead + '_>,
) -> Result<()> {
    let mut stream = Stream::new(input);
    let mut extractor = if options.list || options.to_stdout {
        None
    } else {
        Some(extractor(cx, options, options.directory.as_deref().unwrap_or(OsStr::new(".")))?)
    };

    // An archive may store a file's data with any of its names. `linked` has the name that got the
    // data, and `waiting` the others.
    let mut linked: HashMap<(u64, u64), Vec<u8>> = HashMap::new();
    let mut waiting: Waiting = Vec::new();
    let outcome = loop {
        let mut member = match format::next(&mut stream) {
            Ok(Some(member)) => member,
            Ok(None) => break Ok(()),
            Err(error) => break Err(Error::read(error)),
        };

        if is_selected(options, &member.entry.path) {
            member.entry.uid = options.owner.0.unwrap_or(member.entry.uid);
            member.entry.gid = options.owner.1.unwrap_or(member.entry.gid);
            let done = match &mut extractor {
                None if options.list => list(cx, options, &member.entry),
                None => print(cx, &mut stream),
                Some(extractor) => extract_member(
                    cx,
                    options,
                    extractor,
                    &mut stream,
                    &mut member,
                    &mut linked,
                    &mut waiting,
                ),
            };

            // A damaged archive is fatal; a member that cannot be written is only reported.
            match done {
                Err(error) if matches!(error.reason(), Reason::Read(_)) => break Err(error),
                other => cx.attempt(other)?,
            };
        }

        if let Err(error) = format::finish(&mut stream, &member) {
            break Err(Error::read(error));
        }
    };

    // Create the waiting links. If none of a file's names had data, the file is empty.
    if let Some(mut extractor) = extractor {
        for (inode, mut entry) in waiting {
            if let Some(first) = linked.get(&inode) {
                entry.kind = Kind::HardLink;
                entry.link.clone_from(first);
            } else {
                linked.insert(inode, entry.path.clone());
            }
            let made = extract::entry(cx, &mut extractor, &entry, &mut Stream::new(&b""[..]));
            cx.attempt(made)?;
        }
        extract::finish(cx, extractor);
    }

    let name = options.archive.as_deref().unwrap_or(OsStr::new("standard input"));
    outcome.map_err(|error: Error| error.on(name))?;
    print_blocks(cx, options, stream.offset)
}

/// Copies the data of the current member to standard output.
fn print(cx: &mut Context<'_>, data: &mut dyn Source) -> Result<()> {
    loop {
        match data.chunk(u64::MAX).map_err(Error::read)? {
            [] => return Ok(()),
            chunk => cx.stdout.put(chunk)?,
        }
    }
}

/// Creates an extractor into the directory `name`.
pub(super) fn extractor(cx: &Context<'_>, options: &Options, name: &OsStr) -> Result<Extractor> {
    let root = cx.open_with(name, OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty())?;
    let given = options.owner != (None, None);
    let policy = Policy {
        existing: if options.unconditional { Existing::Replace } else { Existing::KeepNewer },
        owner: extract::owner(given || !options.own_files && rustix::process::geteuid().is_root()),
        permissions: true,
        times: options.times,
        delay_symlinks: !options.absolute,
        parents: if options.make_directories { Parents::Create } else { Parents::Refuse },
        ..extract::base_policy()
    };
    Ok(Extractor::new(Root::new(root, extract::resolve(options.absolute)), policy))
}

fn is_selected(options: &Options, path: &[u8]) -> bool {
    let matches =
        |pattern: &std::ffi::OsString| glob::matches(pattern.as_bytes(), path, Flags::default());
    options.patterns.is_empty() || options.patterns.iter().any(matches) != options.nonmatching
}

fn list(cx: &mut Context<'_>, options: &Options, entry: &Entry) -> Result<()> {
    let line = if options.verbose {
        listing::line(entry, true)
    } else {
        [&entry.path[..], b"\n"].concat()
    };
    cx.stdout.put(&line)
}

/// Extracts one member, and verifies its checksum.
fn extract_member(
    cx: &mut Context<'_>,
    options: &Options,
    extractor: &mut Extractor,
    stream: &mut Stream<Box<dyn BufRead + '_>>,
    member: &mut Member,
    linked: &mut HashMap<(u64, u64), Vec<u8>>,
    waiting: &mut Waiting,
) -> Result<()> {
    if options.verbose {
        cx.stdout.put(&[&member.entry.path[..], b"\n"].concat())?;
    }

    let entry = &mut member.entry;
    if !options.absolute {
        let refused = || Error::bytes([b"name with '..' skipped: ", &entry.path[..]].concat());
        entry.path = clean(&entry.path).ok_or_else(refused)?;
    }
    if let Some((_, owner)) = options.owners.iter().find(|(path, _)| *path == entry.path) {
        (entry.uid, entry.gid) = (owner.0.unwrap_or(0), owner.1.unwrap_or(0));
    }

    let is_hard_linked = member.links > 1 && entry.kind == Kind::File;
    if is_hard_linked && entry.size == 0 {
        waiting.push((member.inode, entry.clone()));
        return Ok(());
    }
    if is_hard_linked {
        // Some writers store the data with every name.
        if let Some(first) = linked.get(&member.inode) {
            entry.kind = Kind::HardLink;
            entry.link.clone_from(first);
        } else {
            linked.insert(member.inode, entry.path.clone());
        }
    }

    let mut data = Summed { stream, sum: 0 };
    extract::entry(cx, extractor, entry, &mut data)?;
    if let Some(expected) = member.checksum.filter(|_| entry.kind == Kind::File)
        && data.sum != expected
    {
        let text = format!(": checksum is {:#x}, expected {expected:#x}", data.sum);
        return Err(Error::bytes([&entry.path[..], text.as_bytes()].concat()));
    }
    Ok(())
}

/// A source that sums the bytes that pass through it.
struct Summed<'a, 'i> {
    stream: &'a mut Stream<Box<dyn BufRead + 'i>>,
    sum: u32,
}

impl Source for Summed<'_, '_> {
    fn chunk(&mut self, limit: u64) -> io::Result<&[u8]> {
        let chunk = self.stream.chunk(limit)?;
        self.sum = super::pack::sum(self.sum, chunk);
        Ok(chunk)
    }
}
