//! `unzip`: lists, tests and extracts ZIP archives.

use std::ffi::{OsStr, OsString};
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;

use isobox_applet::glob::{self, Flags};
use isobox_applet::time::Civil;
use isobox_applet::{Applet, Context, Error, Input, Result, Spec, Status, copy};
use isopod_archive::path::clean;
use isopod_archive::{Existing, Extractor, FromReader, Policy, Resolve, Root};
use isopod_tar::{Entry, Kind};
use rustix::fs::{AtFlags, Mode, OFlags};

use super::format::{File, Member};
use crate::codec::{Codec, InflateReader, corrupt};
use crate::extract;

/// The `unzip` applet, which lists and extracts ZIP archives.
pub(crate) const UNZIP: Applet = Applet::new(
    "unzip",
    unzip,
    "[-lvtpnojqK] [-d DIR] FILE[.zip] [PATTERN]... [-x PATTERN...]\n\n\
     List or extract a ZIP archive (-: standard input)\n\n\
     \t-l\tList\n\
     \t-v\tList verbosely\n\
     \t-t\tTest integrity\n\
     \t-p\tExtract to standard output\n\
     \t-n\tNever overwrite files\n\
     \t-o\tOverwrite files without prompting\n\
     \t-j\tDiscard directory paths\n\
     \t-K\tKeep setuid, setgid and sticky bits\n\
     \t-q\tQuiet\n\
     \t-d DIR\tExtract into DIR\n\
     \t-x\tExclude files that match the PATTERNs that follow",
);

const SPEC: Spec = Spec::new("lvtpnojqKd:x", "");

/// The longest target of a link.
const LINK_BYTES: u64 = 4096;

/// The operation on the selected members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Task {
    #[default]
    Unpack,
    List,
    Details,
    Test,
    Print,
}

/// The policy for existing files.
#[derive(Debug, Clone, Copy, Default)]
enum Overwrite {
    #[default]
    Ask,
    Always,
    Never,
}

/// The options of `unzip`.
#[derive(Debug, Default)]
struct Options {
    task: Task,
    overwrite: Overwrite,
    junk_paths: bool,
    quiet: u8,
    keep_bits: bool,
    directory: Option<OsString>,
    wanted: Vec<OsString>,
    excluded: Vec<OsString>,
}

fn unzip(cx: &mut Context<'_>) -> Result<Status> {
    let mut options = Options::default();
    let mut exclusions = usize::MAX;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'l' => options.task = Task::List,
            'v' => options.task = Task::Details,
            't' => options.task = Task::Test,
            'p' => options.task = Task::Print,
            'n' => options.overwrite = Overwrite::Never,
            'o' => options.overwrite = Overwrite::Always,
            'j' => options.junk_paths = true,
            'q' => options.quiet += 1,
            'K' => options.keep_bits = true,
            'd' => options.directory = Some(arguments.value()),
            'x' => exclusions = exclusions.min(arguments.operands_so_far()),
            _ => return Err(arguments.unhandled(option)),
        }
    }

    // The operands are the archive, the patterns to select, and after `-x` those to exclude.
    let mut operands = arguments.operands_between(1, usize::MAX)?;
    options.excluded = operands.split_off(exclusions.min(operands.len()).max(1));
    options.wanted = operands.split_off(1);

    let (name, input) = open(cx, &operands[0])?;
    let fail = |error: io::Error| Error::path(&name, error);
    let input = positioned(cx, input).map_err(fail)?;
    let file = File::new(input.as_fd()).map_err(fail)?;
    let members = file.directory().map_err(fail)?;
    check_overlaps(&members).map_err(fail)?;

    if options.task != Task::Print && options.quiet == 0 {
        cx.stdout.put(&[b"Archive:  ", name.as_bytes(), b"\n"].concat())?;
    }
    let members: Vec<&Member> =
        members.iter().filter(|member| options.wants(&member.name)).collect();
    match options.task {
        Task::List | Task::Details => list(cx, &members, &options)?,
        _ => Unzipper::new(cx, options)?.all(cx, file, &members)?,
    }
    Ok(cx.status())
}

/// Opens the archive, and tries the suffixes `.zip` and `.ZIP` if that fails. `-` is standard
/// input.
fn open<'a>(cx: &Context<'a>, name: &OsStr) -> Result<(OsString, Input<'a>)> {
    if name == "-" {
        return Ok((name.to_owned(), Input::from(cx.stdin)));
    }

    let first = match cx.open_file(name) {
        Ok(input) => return Ok((name.to_owned(), input)),
        Err(error) => error,
    };
    for ending in [".zip", ".ZIP"] {
        let mut longer = name.to_owned();
        longer.push(ending);
        if let Ok(input) = cx.open_file(&longer) {
            return Ok((longer, input));
        }
    }
    Err(first)
}

/// Makes the input seekable, since the central directory is at the end. A pipe is copied to an
/// anonymous file.
fn positioned<'a>(cx: &Context<'_>, input: Input<'a>) -> io::Result<Input<'a>> {
    if rustix::fs::tell(input.as_fd()).is_ok() {
        return Ok(input);
    }

    let place = cx.variables.get("TMPDIR").unwrap_or_else(|| "/tmp".into());
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    let kept = rustix::fs::open(&place, flags, Mode::from_raw_mode(0o600))
        .or_else(|_| rustix::fs::memfd_create("archive", rustix::fs::MemfdFlags::CLOEXEC))?;
    match copy::copy(input.as_fd(), kept.as_fd(), u64::MAX) {
        Ok(_) => Ok(Input::from(kept)),
        Err(copy::Failure::Read(error) | copy::Failure::Write(error)) => Err(error),
    }
}

/// Refuses members that share their data, which is how ZIP bombs multiply it.
fn check_overlaps(members: &[Member]) -> io::Result<()> {
    let mut places: Vec<(u64, u64)> =
        members.iter().map(|member| (member.offset, member.packed)).collect();
    isobox_applet::order::sort(&mut places);
    for pair in places.windows(2) {
        if pair[0].0.saturating_add(pair[0].1) > pair[1].0 {
            return Err(corrupt(format!("members overlap at byte {}", pair[1].0)));
        }
    }
    Ok(())
}

impl Options {
    fn wants(&self, name: &[u8]) -> bool {
        let matches =
            |pattern: &OsString| glob::matches(pattern.as_bytes(), name, Flags::default());
        (self.wanted.is_empty() || self.wanted.iter().any(matches))
            && !self.excluded.iter().any(matches)
    }
}

/// Prints the table of `-l` or `-v`.
fn list(cx: &mut Context<'_>, members: &[&Member], options: &Options) -> Result<()> {
    let details = options.task == Task::Details;
    if options.quiet == 0 {
        cx.stdout.put(if details {
            b" Length   Method    Size  Cmpr    Date    Time   CRC-32   Name\n\
            --------  ------  ------- ---- ---------- ----- --------  ----\n"
        } else {
            b"  Length      Date    Time    Name\n\
            ---------  ---------- -----   ----\n"
        })?;
    }

    let mut count = 0_u64;
    let mut size = 0_u64;
    let mut packed = 0_u64;
    for member in members {
        count += 1;
        size = size.saturating_add(member.size);
        packed = packed.saturating_add(member.packed);

        let date = Civil::local(member.mtime, 0).format("%m-%d-%Y %H:%M");
        if details {
            let method = method_name(member.method);
            let ratio = ratio(member.size, member.packed);
            write!(
                cx.stdout,
                "{:>8}  {method:<6} {:>8} {ratio:>3}% {date} {:08x}  ",
                member.size, member.packed, member.crc
            )?;
        } else {
            write!(cx.stdout, "{:>9}  {date}   ", member.size)?;
        }
        cx.stdout.put(&[&member.name[..], b"\n"].concat())?;
    }

    if options.quiet > 0 {
        return Ok(());
    }
    if details {
        let ratio = ratio(size, packed);
        writeln!(
            cx.stdout,
            "--------          ------- ----                            ----\n\
            {size:>8}         {packed:>8} {ratio:>3}%                            {count} files"
        )
    } else {
        writeln!(
            cx.stdout,
            " --------                     -------\n{size:>9}                     {count} files"
        )
    }
}

/// Returns the share that compression saved, in percent.
fn ratio(size: u64, packed: u64) -> i64 {
    if size == 0 {
        return 0;
    }
    let saved = (i128::from(size) - i128::from(packed)) * 100 / i128::from(size);
    saved as i64
}

fn method_name(method: u16) -> String {
    match method {
        0 => "Stored".to_owned(),
        8 => "Defl:N".to_owned(),
        12 => "BZip2".to_owned(),
        93 => "Zstd".to_owned(),
        95 => "XZ".to_owned(),
        other => format!("Unk:{other:03}"),
    }
}

/// The state of extracting, testing or printing. Only extraction has an extractor and a root.
struct Unzipper {
    options: Options,
    extractor: Option<Extractor>,
    root: Option<std::os::fd::OwnedFd>,
}

impl Unzipper {
    fn new(cx: &Context<'_>, options: Options) -> Result<Self> {
        if options.task != Task::Unpack {
            return Ok(Self { options, extractor: None, root: None });
        }

        let name = options.directory.as_deref().unwrap_or(OsStr::new("."));
        match rustix::fs::mkdirat(cx.dir, name, Mode::from_raw_mode(0o777)) {
            Ok(()) | Err(rustix::io::Errno::EXIST) => {}
            Err(errno) => return Err(Error::doing("can't create directory", name, errno)),
        }

        let open = || cx.open_with(name, OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty());
        let policy = Policy {
            existing: Existing::Replace,
            permissions: options.keep_bits,
            times: true,
            ..extract::base_policy()
        };
        let extractor = Extractor::new(Root::new(open()?, Resolve::InRoot), policy);
        let root = open()?;
        Ok(Self { options, extractor: Some(extractor), root: Some(root) })
    }

    /// Processes each member. One that fails is reported, and the rest go on.
    fn all(mut self, cx: &mut Context<'_>, file: File<'_>, members: &[&Member]) -> Result<()> {
        let mut failures = 0_u64;
        for member in members {
            let name = OsStr::from_bytes(&member.name);
            let outcome = self.process(cx, file, member).map_err(|error| error.on(name));
            failures += u64::from(cx.attempt(outcome)?.is_none());
        }

        if let Some(extractor) = self.extractor {
            extract::finish(cx, extractor);
        }
        if self.options.task == Task::Test && self.options.quiet < 2 {
            match failures {
                0 => cx.stdout.put(b"No errors detected.\n")?,
                failures => writeln!(cx.stdout, "{failures} members are damaged.")?,
            }
        }
        Ok(())
    }

    /// Tests, prints or extracts one member.
    fn process(&mut self, cx: &mut Context<'_>, file: File<'_>, member: &Member) -> Result<()> {
        if member.encrypted {
            let phrase = [&member.name[..], b": encrypted, which is not supported"].concat();
            return Err(Error::bytes(phrase));
        }

        let mut checked = Checked::new(contents(file, member)?, member);
        let is_directory = member.name.ends_with(b"/");
        if self.options.task != Task::Unpack {
            let tests = self.options.task == Task::Test;
            if tests && self.options.quiet == 0 {
                cx.stdout.put(&[b"    testing: ", &member.name[..], b"\n"].concat())?;
            }
            let mut buffer = vec![0; 128 << 10];
            loop {
                match checked.read(&mut buffer).map_err(Error::read)? {
                    0 => return Ok(()),
                    _ if tests => {}
                    count => cx.stdout.put(&buffer[..count])?,
                }
            }
        }

        if self.options.junk_paths && is_directory {
            return Ok(());
        }
        let name = match self.options.junk_paths {
            true => member.name.rsplit(|&byte| byte == b'/').next().unwrap_or_default(),
            false => &member.name[..],
        };
        let refused = || Error::bytes([b"name with '..' skipped: ", &member.name[..]].concat());
        let path = clean(name).ok_or_else(refused)?;

        let mut entry = describe(member, path, is_directory);

        // A symlink's data is its target.
        if entry.kind == Kind::Symlink {
            if member.size > LINK_BYTES {
                return Err(Error::read(corrupt("the target of a link is too long")));
            }
            checked.read_to_end(&mut entry.link).map_err(Error::read)?;
        }
        self.unpack(cx, member, entry, &mut checked)
    }

    /// Writes one member, after asking about an existing file.
    fn unpack(
        &mut self,
        cx: &mut Context<'_>,
        member: &Member,
        mut entry: Entry,
        data: &mut dyn Read,
    ) -> Result<()> {
        let (Some(extractor), Some(root)) = (&mut self.extractor, &self.root) else {
            return Ok(());
        };

        if entry.kind != Kind::Directory && exists(root, &entry.path) {
            match answer(cx, &mut self.options, &entry.path) {
                Answer::Skip => return Ok(()),
                Answer::Replace => {}
                Answer::Rename(path) => {
                    let refused = || Error::bytes([b"unsafe file name: ", &path[..]].concat());
                    entry.path =
                        clean(&path).filter(|path| !path.is_empty()).ok_or_else(refused)?;
                }
            }
        }

        let is_there = entry.kind == Kind::Directory && exists(root, &entry.path);
        if self.options.quiet == 0 && !is_there {
            let verb: &[u8] = match entry.kind {
                Kind::Directory => b"   creating: ",
                Kind::Symlink => b"    linking: ",
                _ => b"  inflating: ",
            };
            let mut line = [verb, &member.name].concat();
            if entry.kind == Kind::Symlink {
                line.extend_from_slice(b" -> ");
                line.extend_from_slice(&entry.link);
            }
            line.push(b'\n');
            cx.stdout.put(&line)?;
        }

        extract::entry(cx, extractor, &entry, &mut FromReader::new(data))
    }
}

/// Returns whether `path` exists below `root`, without following symlinks out of it.
fn exists(root: &std::os::fd::OwnedFd, path: &[u8]) -> bool {
    let slash = memchr::memrchr(b'/', path);
    let (directory, name) = match slash {
        Some(slash) => (&path[..slash], &path[slash + 1..]),
        None => (&b"."[..], path),
    };
    let flags = OFlags::PATH | OFlags::DIRECTORY;
    isopod_sys::rooted::open(root, directory, flags, rustix::fs::ResolveFlags::empty())
        .and_then(|directory| rustix::fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW))
        .is_ok()
}

/// The user's choice for an existing file.
enum Answer {
    Replace,
    Skip,
    Rename(Vec<u8>),
}

/// Decides about an existing file, by the policy or else by asking.
fn answer(cx: &mut Context<'_>, options: &mut Options, path: &[u8]) -> Answer {
    loop {
        match options.overwrite {
            Overwrite::Always => return Answer::Replace,
            Overwrite::Never => return Answer::Skip,
            Overwrite::Ask => {}
        }

        let question = [b"replace ", path, b"? [y]es, [n]o, [A]ll, [N]one, [r]ename: "].concat();
        let Some(line) = ask(cx, &question) else { return Answer::Skip };
        match line.first() {
            Some(b'y') => return Answer::Replace,
            Some(b'n') => return Answer::Skip,
            Some(b'A') => options.overwrite = Overwrite::Always,
            Some(b'N') => options.overwrite = Overwrite::Never,
            Some(b'r') => match ask(cx, b"new name: ") {
                Some(name) if !name.is_empty() => return Answer::Rename(name),
                _ => return Answer::Skip,
            },
            _ => {}
        }
    }
}

/// Prompts, and reads a line. Returns `None` at the end of the input.
fn ask(cx: &mut Context<'_>, question: &[u8]) -> Option<Vec<u8>> {
    cx.flush_before_handover();
    cx.write_stderr(question);

    let mut line = Vec::new();
    let mut byte = [0];
    loop {
        match isobox_applet::read(cx.stdin, &mut byte) {
            Ok(1) if byte[0] == b'\n' => return Some(line),
            Ok(1) if line.len() < 4096 => line.push(byte[0]),
            Ok(1) => {}
            _ => return (!line.is_empty()).then_some(line),
        }
    }
}

/// Builds an entry from a member's Unix mode, or from defaults if it has none.
fn describe(member: &Member, path: Vec<u8>, is_directory: bool) -> Entry {
    let kind = match member.mode.unwrap_or(0) & 0o170_000 {
        _ if is_directory => Kind::Directory,
        0o120_000 => Kind::Symlink,
        _ => Kind::File,
    };
    let usual = if is_directory { 0o777 } else { 0o666 };
    let permissions = member.mode.map(|mode| mode & 0o7777).filter(|&mode| mode != 0);
    Entry {
        size: member.size,
        stored: member.size,
        mtime: (member.mtime, 0),
        ..Entry::plain(&path, kind, permissions.unwrap_or(usual))
    }
}

/// Returns a reader of a member's decompressed data.
pub(crate) fn contents<'a>(file: File<'a>, member: &Member) -> Result<Box<dyn Read + 'a>> {
    let packed = file.data(member).map_err(Error::read)?;
    Ok(match member.method {
        0 => Box::new(packed),
        8 => Box::new(InflateReader::new(Box::new(packed))),
        12 => Codec::Bzip2.reader(packed).map_err(Error::read)?,
        93 => Codec::Zstd.reader(packed).map_err(Error::read)?,
        95 => Codec::Xz.reader(packed).map_err(Error::read)?,
        other => {
            let text = format!(": compression method {other} is not supported");
            return Err(Error::bytes([&member.name[..], text.as_bytes()].concat()));
        }
    })
}

/// A reader that verifies the length and CRC in the central directory. It never yields more than
/// that length.
struct Checked<'a> {
    input: Box<dyn Read + 'a>,
    crc: flate2::Crc,
    left: u64,
    expected: u32,
    ended: bool,
}

impl<'a> Checked<'a> {
    fn new(input: Box<dyn Read + 'a>, member: &Member) -> Self {
        let crc = flate2::Crc::new();
        Self { input, crc, left: member.size, expected: member.crc, ended: false }
    }
}

impl Read for Checked<'_> {
    fn read(&mut self, target: &mut [u8]) -> io::Result<usize> {
        if self.ended || target.is_empty() {
            return Ok(0);
        }

        let count = self.input.read(target)?;
        if count as u64 > self.left {
            return Err(corrupt("data is longer than its recorded size"));
        }
        self.left -= count as u64;
        self.crc.update(&target[..count]);

        if count == 0 {
            self.ended = true;
            if self.left > 0 {
                return Err(corrupt("data is shorter than its recorded size"));
            }
            if self.crc.sum() != self.expected {
                return Err(corrupt("crc error: corrupt data"));
            }
        }
        Ok(count)
    }
}
