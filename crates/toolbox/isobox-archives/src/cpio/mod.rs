//! `cpio`: creates, lists and extracts archives, or copies files. The names to archive come from
//! standard input.

mod format;
mod pack;
mod read;

use std::ffi::{OsStr, OsString};
use std::io::BufRead;
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Arguments, Context, Error, Input, Result, Spec, Status, users};

use format::Format;
pub(crate) use format::{finish, next};

/// The `cpio` applet, which creates, lists and extracts cpio archives.
pub(crate) const CPIO: Applet = Applet::new(
    "cpio",
    cpio,
    "-i [-tdmuvf0] [-H FMT] [-F FILE] [-D DIR] [-R USER[:GROUP]] [-E FILE] [PATTERN]...\n   \
     or: cpio -o [-0vL] [-H FMT] [-F FILE] [-D DIR] [-R USER[:GROUP]] <NAMES\n   \
     or: cpio -p [-0dmuvlL] [-R USER[:GROUP]] DIR <NAMES\n\n\
     Extract (-i), list (-t) or create (-o) cpio archives, or copy files (-p)\n\n\
     \t-H FMT\tFormat: newc (default), crc, odc\n\
     \t-F FILE\tUse FILE instead of standard input or output\n\
     \t-D DIR\tChange to DIR first\n\
     \t-d\tCreate leading directories\n\
     \t-m\tRestore modification times\n\
     \t-u\tOverwrite files unconditionally\n\
     \t-f\tSelect files that do not match PATTERNs\n\
     \t-E FILE\tRead more PATTERNs from FILE\n\
     \t-0\tFile names are NUL-terminated\n\
     \t-L\tFollow symlinks\n\
     \t-l\tCreate hard links instead of copying\n\
     \t-R USER\tSet the owner of all files\n\
     \t-v\tVerbose; with -t, long listing\n\
     \t--to-stdout\tExtract to standard output\n\
     \t--renumber-inodes\tNumber inodes from 0 in archive order\n\
     \t--ignore-devno\tStore device number 0\n\
     \t--reproducible\tBoth of the above\n\
     \t--quiet\tDo not print the block count\n\
     \t--absolute-filenames\tAllow extraction to absolute paths\n\
     \t--no-preserve-owner\tDo not restore ownership",
);

const SPEC: Spec = Spec::new(
    "iotpdmuvf0lLH:F:I:O:D:R:E:BC:c",
    "extract:i create:o list:t pass-through:p make-directories:d preserve-modification-time:m \
     unconditional:u verbose:v nonmatching:f null:0 link:l dereference:L format=:H file=:F \
     directory=:D owner=:R pattern-file=:E quiet absolute-filenames no-absolute-filenames \
     no-preserve-owner to-stdout renumber-inodes ignore-devno reproducible|device-independent",
);
const OPT_QUIET: char = SPEC.long_only("quiet");
const OPT_ABSOLUTE_FILENAMES: char = SPEC.long_only("absolute-filenames");
const OPT_NO_ABSOLUTE_FILENAMES: char = SPEC.long_only("no-absolute-filenames");
const OPT_NO_PRESERVE_OWNER: char = SPEC.long_only("no-preserve-owner");
const OPT_TO_STDOUT: char = SPEC.long_only("to-stdout");
const OPT_RENUMBER_INODES: char = SPEC.long_only("renumber-inodes");
const OPT_IGNORE_DEVNO: char = SPEC.long_only("ignore-devno");
const OPT_REPRODUCIBLE: char = SPEC.long_only("reproducible");

/// A user ID and a group ID, each of which may be unset.
type Owner = (Option<u32>, Option<u32>);

/// The options of `cpio`.
#[derive(Debug, Default)]
struct Options {
    extract: bool,
    create: bool,
    list: bool,
    pass: bool,
    make_directories: bool,
    times: bool,
    unconditional: bool,
    verbose: bool,
    nonmatching: bool,
    null: bool,
    link: bool,
    dereference: bool,
    quiet: bool,
    absolute: bool,
    /// `--no-preserve-owner`: extracted files belong to the caller.
    own_files: bool,
    to_stdout: bool,
    renumber_inodes: bool,
    ignore_device: bool,
    format: Format,
    archive: Option<OsString>,
    directory: Option<OsString>,
    owner: Owner,
    /// Owners of single files, by their paths.
    owners: Vec<(Vec<u8>, Owner)>,
    patterns: Vec<OsString>,
}

fn cpio(cx: &mut Context<'_>) -> Result<Status> {
    let options = parse(cx)?;
    match (options.extract || options.list, options.create, options.pass) {
        (true, false, false) => read::read(cx, &options)?,
        (false, true, false) => pack::create(cx, &options)?,
        (false, false, true) => pack::pass(cx, &options)?,
        _ => return Err(Error::usage("one of -i, -t, -o, -p is needed")),
    }
    Ok(cx.status())
}

/// Extracts a package's archive into the root directory. Files not in `owners` belong to root.
pub(crate) fn unpack(
    cx: &mut Context<'_>,
    name: &OsStr,
    input: Box<dyn BufRead + '_>,
    owners: Vec<(Vec<u8>, Owner)>,
) -> Result<()> {
    let options = Options {
        make_directories: true,
        times: true,
        unconditional: true,
        quiet: true,
        archive: Some(name.to_owned()),
        directory: Some("/".into()),
        owner: (Some(0), Some(0)),
        owners,
        ..Options::default()
    };
    read::read_stream(cx, &options, input)
}

fn parse(cx: &mut Context<'_>) -> Result<Options> {
    let mut options = Options::default();
    let mut pattern_files = Vec::new();
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'i' => options.extract = true,
            'o' => options.create = true,
            't' => options.list = true,
            'p' => options.pass = true,
            'd' => options.make_directories = true,
            'm' => options.times = true,
            'u' => options.unconditional = true,
            'v' => options.verbose = true,
            'f' => options.nonmatching = true,
            '0' => options.null = true,
            'l' => options.link = true,
            'L' => options.dereference = true,
            OPT_QUIET => options.quiet = true,
            OPT_ABSOLUTE_FILENAMES => options.absolute = true,
            OPT_NO_ABSOLUTE_FILENAMES => options.absolute = false,
            OPT_NO_PRESERVE_OWNER => options.own_files = true,
            OPT_RENUMBER_INODES => options.renumber_inodes = true,
            OPT_IGNORE_DEVNO => options.ignore_device = true,
            OPT_REPRODUCIBLE => (options.renumber_inodes, options.ignore_device) = (true, true),
            OPT_TO_STDOUT => options.to_stdout = true,
            'c' => options.format = Format::Odc,
            'H' => options.format = format(&mut arguments)?,
            'F' | 'I' | 'O' => options.archive = Some(arguments.value()),
            'D' => options.directory = Some(arguments.value()),
            'R' => options.owner = users::owner(&arguments.text()?).map_err(Error::message)?,
            'E' => pattern_files.push(arguments.value()),
            // The block size matters only to tape drives.
            'B' | 'C' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }

    options.patterns = arguments.operands();
    for file in pattern_files {
        options
            .patterns
            .extend(lines(&mut cx.open(&file)?, b'\n').map_err(|error| error.on(&file))?);
    }
    Ok(options)
}

/// Parses the argument of `-H`.
fn format(arguments: &mut Arguments) -> Result<Format> {
    match arguments.text()?.as_str() {
        "newc" => Ok(Format::Newc),
        "crc" => Ok(Format::Crc),
        "odc" => Ok(Format::Odc),
        other => {
            Err(Error::message(format!("unknown format '{other}': expected newc, crc or odc")))
        }
    }
}

/// Reads a list of names, and skips empty ones.
fn lines(input: &mut Input<'_>, delimiter: u8) -> Result<Vec<OsString>> {
    let mut names = Vec::new();
    while let Some(line) = input.line(delimiter).map_err(Error::read)? {
        let name = line.strip_suffix(&[delimiter]).unwrap_or(line);
        if !name.is_empty() {
            names.push(OsStr::from_bytes(name).to_owned());
        }
    }
    Ok(names)
}

/// Prints the archive's length in blocks of 512 bytes, unless `--quiet` is given.
fn print_blocks(cx: &mut Context<'_>, options: &Options, bytes: u64) -> Result<()> {
    cx.stdout.flush()?;
    if !options.quiet {
        let line = format!("{} blocks\n", bytes.div_ceil(512));
        cx.write_stderr(line.as_bytes());
    }
    Ok(())
}
