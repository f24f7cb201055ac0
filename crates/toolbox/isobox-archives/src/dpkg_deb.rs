//! `dpkg-deb`: looks into Debian packages, unpacks and makes them.

use std::ffi::{OsStr, OsString};
use std::io::{self, BufReader, Read};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Input, Result, Spec, Status, time, tree, write_all};
use isopod_tar::{Entry, Kind, Limits};
use rustix::fs::{AtFlags, Mode};

use crate::ar;
use crate::codec::{Codec, MAGIC_BYTES, corrupt};
use crate::stream::copy_out;
use crate::tar;

/// The `dpkg-deb` applet, which inspects and builds Debian packages.
pub(crate) const DPKG_DEB: Applet = Applet::new(
    "dpkg-deb",
    dpkg_deb,
    "-c|-x|-X|-e|-f|-I|-W|-b [-Z TYPE] [-z LEVEL] PACKAGE|DIR [ARGUMENT]...\n\n\
     Inspect, extract or build Debian packages\n\n\
     \t-c PACKAGE\tList files\n\
     \t-x PACKAGE DIR\tExtract files (-X: verbosely)\n\
     \t-e PACKAGE [DIR]\tExtract control files (default DIR: DEBIAN)\n\
     \t-f PACKAGE [FIELD]...\tShow fields of the control file\n\
     \t-I PACKAGE [FILE]...\tShow package information or control files\n\
     \t-W PACKAGE\tShow name and version\n\
     \t--fsys-tarfile PACKAGE\tWrite the data archive to standard output\n\
     \t--ctrl-tarfile PACKAGE\tWrite the control archive to standard output\n\
     \t-b DIR [PACKAGE|DIR]\tBuild a package from DIR, with control files in DIR/DEBIAN\n\
     \t-Z TYPE\tCompression: xz (default), gzip, zstd, none\n\
     \t-z LEVEL\tCompression level\n\
     \t--root-owner-group\tSet the owner of all files to root:root",
);

const SPEC: Spec = Spec::new(
    "cxXefIWbZ:z:",
    "contents:c extract:x vextract:X control:e field:f info:I show:W build:b fsys-tarfile \
     ctrl-tarfile root-owner-group",
);
const OPT_FSYS_TARFILE: char = SPEC.long_only("fsys-tarfile");
const OPT_CTRL_TARFILE: char = SPEC.long_only("ctrl-tarfile");
const OPT_ROOT_OWNER_GROUP: char = SPEC.long_only("root-owner-group");

/// The largest control file that is read.
const CONTROL_BYTES: u64 = 4 << 20;

struct Building {
    codec: Option<Codec>,
    level: Option<i32>,
    root_owner: bool,
}

pub(crate) fn dpkg_deb(cx: &mut Context<'_>) -> Result<Status> {
    let mut action = None;
    let mut building = Building { codec: Some(Codec::Xz), level: None, root_owner: false };
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'Z' => {
                building.codec = match arguments.text()?.as_str() {
                    "xz" => Some(Codec::Xz),
                    "gzip" => Some(Codec::Gzip),
                    "zstd" => Some(Codec::Zstd),
                    "none" => None,
                    other => {
                        return Err(Error::message(format!(
                            "unknown compression '{other}': expected xz, gzip, zstd or none"
                        )));
                    }
                };
            }
            'z' => {
                let level = isobox_applet::number::unsigned(&arguments.value())?;
                building.level = Some(i32::try_from(level).unwrap_or(i32::MAX));
            }
            OPT_ROOT_OWNER_GROUP => building.root_owner = true,
            other if action.is_some_and(|action| action != other) => {
                return Err(Error::usage("only one action may be given"));
            }
            other => action = Some(other),
        }
    }
    let Some(action) = action else {
        return Err(Error::usage("one of -c, -x, -X, -e, -f, -I, -W, -b is needed"));
    };
    let most = match action {
        'f' | 'I' => usize::MAX,
        'x' | 'X' | 'e' | 'b' => 2,
        _ => 1,
    };
    let least = if matches!(action, 'x' | 'X') { 2 } else { 1 };
    let operands = arguments.operands_between(least, most)?;
    let package = &operands[0];
    let rest = &operands[1..];
    match action {
        'c' => files(cx, package, tar::Options { verbose: 1, ..tar::Options::list() })?,
        'x' | 'X' => {
            let verbose = u8::from(action == 'X');
            let options = tar::Options { verbose, ..tar::Options::extract() };
            unpack(cx, package, "data.tar", &rest[0], options)?;
        }
        'e' => {
            let usual = OsString::from("DEBIAN");
            let directory = rest.first().unwrap_or(&usual);
            unpack(cx, package, "control.tar", directory, tar::Options::extract())?;
        }
        'f' => {
            let control = control_file(cx, package, "control")?;
            show_fields(cx, &control, rest)?;
        }
        'W' => {
            let control = control_file(cx, package, "control")?;
            let [name, version] = ["Package", "Version"].map(|name| field(&control, name));
            let line = [name.unwrap_or_default(), version.unwrap_or_default()].join(&b'\t');
            cx.stdout.put(&[&line[..], b"\n"].concat())?;
        }
        'I' if rest.is_empty() => information(cx, package)?,
        'I' => {
            for name in rest {
                let text = control_file(cx, package, &name.to_string_lossy())?;
                cx.stdout.put(&text)?;
            }
        }
        OPT_FSYS_TARFILE | OPT_CTRL_TARFILE => {
            let prefix = if action == OPT_FSYS_TARFILE { "data.tar" } else { "control.tar" };
            let mut found = Part::open(cx, package, prefix)?;
            let mut archive = found.archive().map_err(|error| Error::path(package, error))?;
            copy_out(cx, &mut archive, package)?;
        }
        _ => build(cx, package, rest.first(), &building)?,
    }
    Ok(cx.status())
}

/// A member of the package whose data come next.
struct Part<'a> {
    reader: ar::Reader<Input<'a>>,
    size: u64,
}

impl<'a> Part<'a> {
    /// The member whose name begins so.
    fn open(cx: &Context<'a>, package: &OsStr, prefix: &str) -> Result<Self> {
        let fail = |error: io::Error| Error::path(package, error);
        let mut reader = ar::Reader::new(cx.open_file(package)?);
        let mut first = true;
        while let Some(member) = reader.next().map_err(fail)? {
            if std::mem::take(&mut first) && member.name != b"debian-binary" {
                return Err(fail(corrupt(
                    "not a Debian package: the first member is not debian-binary",
                )));
            }
            let rest = member.name.strip_prefix(prefix.as_bytes());
            if rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(b".")) {
                return Ok(Self { reader, size: member.size });
            }
        }
        Err(fail(corrupt(format!("the package has no {prefix}"))))
    }

    /// The archive that the member is, decompressed.
    fn archive(&mut self) -> io::Result<Box<dyn Read + '_>> {
        let mut input = BufReader::with_capacity(128 << 10, self.reader.data());
        let mut magic = Vec::new();
        input.by_ref().take(MAGIC_BYTES as u64).read_to_end(&mut magic)?;
        let codec = Codec::detect(&magic);
        let whole = io::Cursor::new(magic).chain(input);
        match codec {
            Some(codec) => codec.reader(whole),
            None => Ok(Box::new(whole)),
        }
    }
}

fn files(cx: &mut Context<'_>, package: &OsStr, options: tar::Options) -> Result<()> {
    part(cx, package, "data.tar", options)
}

fn part(cx: &mut Context<'_>, package: &OsStr, prefix: &str, options: tar::Options) -> Result<()> {
    let mut found = Part::open(cx, package, prefix)?;
    let archive = found.archive().map_err(|error| Error::path(package, error))?;
    let options = tar::Options { archive: Some(package.to_owned()), ..options };
    tar::read_stream(cx, &options, tar::Archive::Packed(archive), true)
}

/// Unpacks one of the archives in the package.
pub(crate) fn unpack(
    cx: &mut Context<'_>,
    package: &OsStr,
    prefix: &str,
    directory: &OsString,
    options: tar::Options,
) -> Result<()> {
    match rustix::fs::mkdirat(cx.dir, directory, Mode::from_raw_mode(0o777)) {
        Ok(()) | Err(rustix::io::Errno::EXIST) => {}
        Err(errno) => return Err(Error::doing("can't create directory", directory, errno)),
    }
    let directories = vec![directory.clone()];
    part(cx, package, prefix, tar::Options { directories, ..options })
}

/// A control file: a fact or a script.
pub(crate) struct ControlFile {
    pub(crate) name: Vec<u8>,
    pub(crate) mode: u32,
    pub(crate) text: Vec<u8>,
}

/// All control files.
pub(crate) fn control_files(cx: &Context<'_>, package: &OsStr) -> Result<Vec<ControlFile>> {
    let mut files = Vec::new();
    each_entry(cx, package, "control.tar", &mut |entry, reader| {
        if entry.kind != Kind::File {
            return Ok(());
        }
        let name = entry.path.strip_prefix(b"./").unwrap_or(&entry.path).to_vec();
        if entry.size > CONTROL_BYTES || name.contains(&b'/') {
            return Err(isopod_tar::Error::Io(corrupt("a control file that cannot be one")));
        }
        let mut text = Vec::new();
        loop {
            let chunk = reader.data()?;
            if chunk.is_empty() {
                break;
            }
            text.extend_from_slice(chunk);
        }
        files.push(ControlFile { name, mode: entry.mode, text });
        Ok(())
    })?;
    Ok(files)
}

/// The names of the package's files, each a line that begins with `/`.
pub(crate) fn names(cx: &Context<'_>, package: &OsStr) -> Result<Vec<u8>> {
    let mut names = Vec::new();
    each_entry(cx, package, "data.tar", &mut |entry, _| {
        let path = entry.path.strip_prefix(b".").unwrap_or(&entry.path);
        let path = path.strip_suffix(b"/").unwrap_or(path);
        names.extend_from_slice(if path.is_empty() { b"/." } else { path });
        names.push(b'\n');
        Ok(())
    })?;
    Ok(names)
}

type Entries<'a> = isopod_tar::Reader<tar::Archive<'a>>;
type EachEntry<'a> = dyn FnMut(&Entry, &mut Entries<'_>) -> Result<(), isopod_tar::Error> + 'a;

fn each_entry(
    cx: &Context<'_>,
    package: &OsStr,
    prefix: &str,
    each: &mut EachEntry<'_>,
) -> Result<()> {
    let fail = |error: io::Error| Error::path(package, error);
    let mut found = Part::open(cx, package, prefix)?;
    let archive = tar::Archive::Packed(found.archive().map_err(fail)?);
    let mut reader = isopod_tar::Reader::new(archive, &Limits::default());
    let bad = |error: isopod_tar::Error| fail(io::Error::other(error.to_string()));
    while let Some(entry) = reader.next_entry().map_err(bad)? {
        each(&entry, &mut reader).map_err(bad)?;
    }
    Ok(())
}

/// One of the control files.
fn control_file(cx: &Context<'_>, package: &OsStr, wanted: &str) -> Result<Vec<u8>> {
    let files = control_files(cx, package)?;
    let found = files.into_iter().find(|file| file.name == wanted.as_bytes());
    let missing = || corrupt(format!("the package has no control file '{wanted}'"));
    found.map(|file| file.text).ok_or_else(|| Error::path(package, missing()))
}

/// The lines of a field, which go on where a line begins with a blank, without its name.
pub(crate) fn field(control: &[u8], wanted: &str) -> Option<Vec<u8>> {
    let mut value: Option<Vec<u8>> = None;
    for line in control.split(|&byte| byte == b'\n') {
        if line.starts_with(b" ") || line.starts_with(b"\t") {
            if let Some(value) = &mut value {
                value.push(b'\n');
                value.extend_from_slice(line);
            }
            continue;
        }
        if value.is_some() {
            break;
        }
        let Some(colon) = memchr::memchr(b':', line) else { continue };
        if line[..colon].eq_ignore_ascii_case(wanted.as_bytes()) {
            value = Some(line[colon + 1..].trim_ascii_start().to_vec());
        }
    }
    value
}

/// All of the control file, or the value of a field; several with their names.
fn show_fields(cx: &mut Context<'_>, control: &[u8], wanted: &[OsString]) -> Result<()> {
    if wanted.is_empty() {
        return cx.stdout.put(control);
    }
    for name in wanted {
        let name = name.to_string_lossy();
        let Some(value) = field(control, &name) else { continue };
        if wanted.len() > 1 {
            write!(cx.stdout, "{name}: ")?;
        }
        cx.stdout.put(&[&value[..], b"\n"].concat())?;
    }
    Ok(())
}

fn information(cx: &mut Context<'_>, package: &OsStr) -> Result<()> {
    let part = Part::open(cx, package, "control.tar")?;
    let control_bytes = part.size;
    let status = rustix::fs::statat(cx.dir, package, AtFlags::empty())
        .map_err(|errno| Error::path(package, errno))?;
    write!(
        cx.stdout,
        " new Debian package, version 2.0.\n size {} bytes: control archive={control_bytes} bytes.\n",
        status.st_size
    )?;
    let control = control_file(cx, package, "control")?;
    for line in control.strip_suffix(b"\n").unwrap_or(&control).split(|&byte| byte == b'\n') {
        cx.stdout.put(&[b" ", line, b"\n"].concat())?;
    }
    Ok(())
}

/// Makes a package of a directory.
fn build(
    cx: &mut Context<'_>,
    directory: &OsString,
    target: Option<&OsString>,
    building: &Building,
) -> Result<()> {
    let control_name =
        tree::join(&tree::join(directory, OsStr::new("DEBIAN")), OsStr::new("control"));
    let mut control = Vec::new();
    let mut input = cx.open_file(&control_name)?;
    input.read_to_end(&mut control).map_err(|error| Error::path(&control_name, error))?;
    let [name, version, architecture] = ["Package", "Version", "Architecture"].map(|name| {
        field(&control, name).filter(|value| !value.is_empty()).ok_or_else(|| {
            Error::bytes([control_name.as_bytes(), b": no field ", name.as_bytes()].concat())
        })
    });
    let name = [name?, version?, architecture?].join(&b'_');
    let target = target_name(cx, directory, target, &name);
    let file = cx.create(&target)?;
    let made = write_package(cx, directory, &file, &target, building);
    if made.is_err() || cx.failed {
        // The failed build is the error to report, not this clean-up.
        rustix::fs::unlinkat(cx.dir, &target, AtFlags::empty()).ok();
        return made;
    }
    let said = [b"dpkg-deb: building package in '", target.as_bytes(), b"'.\n"].concat();
    cx.stdout.put(&said)
}

/// `DIR.deb`, or the package's own name in a directory.
fn target_name(
    cx: &Context<'_>,
    directory: &OsStr,
    target: Option<&OsString>,
    package: &[u8],
) -> OsString {
    let Some(target) = target else {
        let bytes = directory.as_bytes();
        let mut name = OsStr::from_bytes(bytes.strip_suffix(b"/").unwrap_or(bytes)).to_owned();
        name.push(".deb");
        return name;
    };
    let is_directory = rustix::fs::statat(cx.dir, target, AtFlags::empty())
        .is_ok_and(|status| rustix::fs::FileType::from_raw_mode(status.st_mode).is_dir());
    if !is_directory {
        return target.clone();
    }
    // An epoch is no part of a file's name, and its colon none of a path.
    let clean: Vec<u8> = package.iter().copied().filter(|&byte| byte != b'/').collect();
    let mut name = OsStr::from_bytes(&clean).to_owned();
    name.push(".deb");
    tree::join(target, &name)
}

fn write_package(
    cx: &mut Context<'_>,
    directory: &OsString,
    file: &OwnedFd,
    target: &OsStr,
    building: &Building,
) -> Result<()> {
    let epoch = cx.variables.get("SOURCE_DATE_EPOCH");
    let epoch = epoch.and_then(|text| text.to_str()?.parse().ok());
    let now = epoch.unwrap_or_else(|| time::now().0);
    let put =
        |bytes: &[u8]| write_all(file.as_fd(), bytes).map_err(|error| Error::path(target, error));
    put(ar::MAGIC)?;
    put(&member_header(b"debian-binary", 4, now)?)?;
    put(b"2.0\n")?;
    let ending = match building.codec {
        None => "",
        Some(Codec::Gzip) => ".gz",
        Some(Codec::Zstd) => ".zst",
        Some(_) => ".xz",
    };
    let inner = tree::join(directory, OsStr::new("DEBIAN"));
    for (name, from) in [("control.tar", &inner), ("data.tar", directory)] {
        let mut options = tar::Options {
            directories: vec![from.clone()],
            codec: building.codec,
            level: building.level,
            ..tar::Options::create(OsString::from("."))
        };
        options.archive = Some(target.to_owned());
        if building.root_owner || name == "control.tar" {
            options.owner = Some(("root".to_owned(), 0));
            options.group = Some(("root".to_owned(), 0));
        }
        if name == "data.tar" {
            options.excluded.anchored = true;
            options.excluded.add(b"./DEBIAN");
        }
        let name = format!("{name}{ending}");
        member(cx, file.as_fd(), target, name.as_bytes(), now, &options)?;
    }
    Ok(())
}

/// One archive as a member: its header is written when its length is known.
fn member(
    cx: &mut Context<'_>,
    file: BorrowedFd<'_>,
    target: &OsStr,
    name: &[u8],
    mtime: i64,
    options: &tar::Options,
) -> Result<()> {
    let fail = |error: io::Error| Error::path(target, error);
    let position = || rustix::fs::tell(file).map_err(|errno| fail(errno.into()));
    let at = position()?;
    write_all(file, &member_header(name, 0, mtime)?).map_err(fail)?;
    let begin = position()?;
    tar::pack_into(cx, options, file)?;
    let size = position()? - begin;
    let header = member_header(name, size, mtime)?;
    if rustix::io::pwrite(file, &header, at).map_err(|errno| fail(errno.into()))? != header.len() {
        return Err(fail(io::ErrorKind::WriteZero.into()));
    }
    if size % 2 == 1 {
        write_all(file, b"\n").map_err(fail)?;
    }
    Ok(())
}

fn member_header(name: &[u8], size: u64, mtime: i64) -> Result<[u8; 60]> {
    let member = ar::Member { name: name.to_vec(), mtime, uid: 0, gid: 0, mode: 0o100_644, size };
    ar::header(name, &member).map_err(Error::message)
}
