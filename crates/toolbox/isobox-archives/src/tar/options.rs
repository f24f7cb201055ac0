//! The command line of `tar`, in its old form (`tar xzf FILE`) as well.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use isobox_applet::mode::ModeChange;
use isobox_applet::{Arguments, Context, Error, Result, Spec, dates, number, time, users};
use isopod_archive::Existing;
use isopod_tar::Format;

use super::names::Excluded;
use super::transform::Transform;
use crate::codec::Codec;

/// The requested operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Create,
    Extract,
    List,
    Append,
    Update,
}

/// An operand, and how many of the directories it comes after.
#[derive(Debug)]
pub(crate) struct Operand {
    pub(super) name: OsString,
    pub(super) directories: usize,
}

/// Everything that was asked for.
#[derive(Debug)]
pub(crate) struct Options {
    pub(crate) action: Action,
    pub(crate) archive: Option<OsString>,
    pub(crate) codec: Option<Codec>,
    pub(crate) level: Option<i32>,
    pub(crate) format: Option<Format>,
    pub(crate) record_blocks: u64,
    pub(crate) verbose: u8,
    pub(crate) operands: Vec<Operand>,
    pub(crate) directories: Vec<OsString>,
    pub(crate) excluded: Excluded,
    pub(crate) wildcards: bool,
    pub(crate) transforms: Vec<Transform>,
    pub(crate) show_transformed: bool,
    pub(crate) strip: usize,
    pub(crate) absolute: bool,
    pub(crate) recursive: bool,
    pub(crate) xattrs: bool,
    pub(crate) numeric_owner: bool,
    pub(crate) ignore_zeros: bool,
    // Unpacking.
    pub(crate) to_stdout: bool,
    pub(crate) existing: Existing,
    pub(crate) same_owner: Option<bool>,
    pub(crate) same_permissions: Option<bool>,
    pub(crate) touch: bool,
    pub(crate) keep_directories: bool,
    // Packing.
    pub(crate) dereference: bool,
    pub(crate) hard_dereference: bool,
    pub(crate) one_file_system: bool,
    pub(crate) sparse: bool,
    pub(crate) sorted: bool,
    pub(crate) owner: Option<(String, u32)>,
    pub(crate) group: Option<(String, u32)>,
    pub(crate) mode: Option<ModeChange>,
    pub(crate) mtime: Option<(i64, u32)>,
    pub(crate) clamp_mtime: bool,
}

const SPEC: Spec = Spec::new(
    "cxtruf:C:zjJavpPOkmT:X:hoSb:BiUH:I:",
    "create:c extract:x get:x list:t append:r update:u file=:f directory=:C gzip:z gunzip:z \
     ungzip:z bzip2:j xz:J lzma zstd auto-compress:a verbose:v same-permissions:p \
     preserve-permissions:p no-same-permissions absolute-names:P to-stdout:O keep-old-files:k \
     skip-old-files keep-newer-files overwrite unlink-first:U touch:m same-owner no-same-owner:o \
     numeric-owner files-from=:T null exclude= exclude-from=:X exclude-vcs anchored no-anchored \
     wildcards no-wildcards strip-components= transform|xform= recursion no-recursion \
     dereference:h hard-dereference one-file-system sparse:S xattrs no-xattrs ignore-zeros:i \
     read-full-records:B no-unquote:B blocking-factor=:b format=:H owner= group= mode= mtime= \
     clamp-mtime sort= keep-directory-symlink no-overwrite-dir use-compress-program=:I \
     full-time:B show-transformed-names|show-stored-names",
);
const OPT_LZMA: char = SPEC.long_only("lzma");
const OPT_ZSTD: char = SPEC.long_only("zstd");
const OPT_NO_SAME_PERMISSIONS: char = SPEC.long_only("no-same-permissions");
const OPT_SKIP_OLD_FILES: char = SPEC.long_only("skip-old-files");
const OPT_KEEP_NEWER_FILES: char = SPEC.long_only("keep-newer-files");
const OPT_OVERWRITE: char = SPEC.long_only("overwrite");
const OPT_SAME_OWNER: char = SPEC.long_only("same-owner");
const OPT_NUMERIC_OWNER: char = SPEC.long_only("numeric-owner");
const OPT_NULL: char = SPEC.long_only("null");
const OPT_EXCLUDE: char = SPEC.long_only("exclude");
const OPT_EXCLUDE_VCS: char = SPEC.long_only("exclude-vcs");
const OPT_ANCHORED: char = SPEC.long_only("anchored");
const OPT_NO_ANCHORED: char = SPEC.long_only("no-anchored");
const OPT_WILDCARDS: char = SPEC.long_only("wildcards");
const OPT_NO_WILDCARDS: char = SPEC.long_only("no-wildcards");
const OPT_STRIP_COMPONENTS: char = SPEC.long_only("strip-components");
const OPT_TRANSFORM: char = SPEC.long_only("transform");
const OPT_RECURSION: char = SPEC.long_only("recursion");
const OPT_NO_RECURSION: char = SPEC.long_only("no-recursion");
const OPT_HARD_DEREFERENCE: char = SPEC.long_only("hard-dereference");
const OPT_ONE_FILE_SYSTEM: char = SPEC.long_only("one-file-system");
const OPT_XATTRS: char = SPEC.long_only("xattrs");
const OPT_NO_XATTRS: char = SPEC.long_only("no-xattrs");
const OPT_OWNER: char = SPEC.long_only("owner");
const OPT_GROUP: char = SPEC.long_only("group");
const OPT_MODE: char = SPEC.long_only("mode");
const OPT_MTIME: char = SPEC.long_only("mtime");
const OPT_CLAMP_MTIME: char = SPEC.long_only("clamp-mtime");
const OPT_SORT: char = SPEC.long_only("sort");
const OPT_KEEP_DIRECTORY_SYMLINK: char = SPEC.long_only("keep-directory-symlink");
const OPT_NO_OVERWRITE_DIR: char = SPEC.long_only("no-overwrite-dir");
const OPT_SHOW_TRANSFORMED_NAMES: char = SPEC.long_only("show-transformed-names");

/// Directories and files of version control, for `--exclude-vcs`.
const VERSION_CONTROL: &[&str] = &[
    "CVS",
    ".cvsignore",
    "RCS",
    "SCCS",
    ".svn",
    ".git",
    ".gitignore",
    ".gitattributes",
    ".gitmodules",
    ".arch-ids",
    "{arch}",
    "=RELEASE-ID",
    "=meta-update",
    "=update",
    ".bzr",
    ".bzrignore",
    ".bzrtags",
    ".hg",
    ".hgignore",
    ".hgtags",
    "_darcs",
];

/// Reads the command line.
pub(super) fn parse(cx: &mut Context<'_>) -> Result<Options> {
    cx.args = expand_old(std::mem::take(&mut cx.args))?;
    let mut reading = Reading {
        options: defaults(Action::List),
        action: None,
        auto: false,
        lists: Vec::new(),
        null: false,
        places: Vec::new(),
    };
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        reading.option(cx, option, &mut arguments)?;
    }
    reading.finish(cx, arguments.operands())
}

impl Options {
    /// Returns the options for listing an archive.
    pub(crate) fn list() -> Self {
        defaults(Action::List)
    }

    /// Returns the options for extracting an archive.
    pub(crate) fn extract() -> Self {
        defaults(Action::Extract)
    }

    /// Returns the options for archiving one operand, which comes after all directories.
    pub(crate) fn create(name: OsString) -> Self {
        Self {
            operands: vec![Operand { name, directories: usize::MAX }],
            ..defaults(Action::Create)
        }
    }
}

fn defaults(action: Action) -> Options {
    Options {
        action,
        archive: None,
        codec: None,
        level: None,
        format: None,
        record_blocks: 20,
        verbose: 0,
        operands: Vec::new(),
        directories: Vec::new(),
        excluded: Excluded::default(),
        wildcards: true,
        transforms: Vec::new(),
        show_transformed: false,
        strip: 0,
        absolute: false,
        recursive: true,
        xattrs: false,
        numeric_owner: false,
        ignore_zeros: false,
        to_stdout: false,
        existing: Existing::Replace,
        same_owner: None,
        same_permissions: None,
        touch: false,
        keep_directories: false,
        dereference: false,
        hard_dereference: false,
        one_file_system: false,
        sparse: false,
        sorted: true,
        owner: None,
        group: None,
        mode: None,
        mtime: None,
        clamp_mtime: false,
    }
}

/// Options as they are read.
struct Reading {
    options: Options,
    action: Option<Action>,
    auto: bool,
    null: bool,
    /// Files with names, and how many operands and directories stand before them.
    lists: Vec<(OsString, usize, usize)>,
    /// The number of operands before each directory.
    places: Vec<usize>,
}

impl Reading {
    fn option(&mut self, cx: &Context<'_>, option: char, arguments: &mut Arguments) -> Result<()> {
        let options = &mut self.options;
        match option {
            'c' => self.act(Action::Create)?,
            'x' => self.act(Action::Extract)?,
            't' => self.act(Action::List)?,
            'r' => self.act(Action::Append)?,
            'u' => self.act(Action::Update)?,
            'f' => options.archive = Some(arguments.value()).filter(|name| name != "-"),
            'C' => {
                options.directories.push(arguments.value());
                self.places.push(arguments.operands_so_far());
            }
            'z' => options.codec = Some(Codec::Gzip),
            'j' => options.codec = Some(Codec::Bzip2),
            'J' => options.codec = Some(Codec::Xz),
            OPT_LZMA => options.codec = Some(Codec::Lzma),
            OPT_ZSTD => options.codec = Some(Codec::Zstd),
            'I' => {
                let text = arguments.text()?;
                let (codec, level) = Codec::of_program(&text).ok_or_else(|| {
                    Error::message(format!(
                        "'{text}' is not built in: expected gzip, bzip2, xz, lzma or zstd"
                    ))
                })?;
                (options.codec, options.level) = (Some(codec), level);
            }
            'a' => self.auto = true,
            'v' => options.verbose = options.verbose.saturating_add(1),
            'p' => options.same_permissions = Some(true),
            OPT_NO_SAME_PERMISSIONS => options.same_permissions = Some(false),
            'P' => options.absolute = true,
            'O' => options.to_stdout = true,
            'k' => options.existing = Existing::Refuse,
            OPT_SKIP_OLD_FILES => options.existing = Existing::Skip,
            OPT_KEEP_NEWER_FILES => options.existing = Existing::KeepNewer,
            OPT_OVERWRITE => options.existing = Existing::Overwrite,
            'm' => options.touch = true,
            OPT_NO_OVERWRITE_DIR => options.keep_directories = true,
            OPT_SAME_OWNER => options.same_owner = Some(true),
            'o' => options.same_owner = Some(false),
            OPT_NUMERIC_OWNER => options.numeric_owner = true,
            'T' => {
                let operands = arguments.operands_so_far();
                let places = self.places.len();
                self.lists.push((arguments.value(), operands, places));
            }
            OPT_NULL => self.null = true,
            OPT_EXCLUDE => options.excluded.add(arguments.value().as_bytes()),
            'X' => {
                let name = arguments.value();
                for pattern in lines(cx, &name, b'\n')? {
                    options.excluded.add(pattern.as_bytes());
                }
            }
            OPT_EXCLUDE_VCS => {
                VERSION_CONTROL.iter().for_each(|name| options.excluded.add(name.as_bytes()))
            }
            OPT_ANCHORED => options.excluded.anchored = true,
            OPT_NO_ANCHORED => options.excluded.anchored = false,
            OPT_WILDCARDS => options.wildcards = true,
            OPT_NO_WILDCARDS => options.wildcards = false,
            OPT_STRIP_COMPONENTS => {
                let count = number::unsigned(&arguments.value())?;
                options.strip = usize::try_from(count).unwrap_or(usize::MAX);
            }
            OPT_TRANSFORM => {
                options.transforms.extend(Transform::parse(arguments.value().as_bytes())?)
            }
            OPT_SHOW_TRANSFORMED_NAMES => options.show_transformed = true,
            OPT_RECURSION => options.recursive = true,
            OPT_NO_RECURSION => options.recursive = false,
            'h' => options.dereference = true,
            OPT_HARD_DEREFERENCE => options.hard_dereference = true,
            OPT_ONE_FILE_SYSTEM => options.one_file_system = true,
            'S' => options.sparse = true,
            OPT_XATTRS => options.xattrs = true,
            OPT_NO_XATTRS => options.xattrs = false,
            'i' => options.ignore_zeros = true,
            'b' => options.record_blocks = number::unsigned(&arguments.value())?.clamp(1, 1 << 20),
            'H' => options.format = Some(format(&arguments.text()?)?),
            OPT_OWNER => options.owner = Some(owner(&arguments.text()?, users::uid_of, "user")?),
            OPT_GROUP => options.group = Some(owner(&arguments.text()?, users::gid_of, "group")?),
            OPT_MODE => {
                let text = arguments.text()?;
                let change = ModeChange::parse(&text);
                let bad = || Error::message(format!("invalid mode '{text}'"));
                options.mode = Some(change.ok_or_else(bad)?);
            }
            OPT_MTIME => {
                let text = arguments.text()?;
                let moment = dates::parse(&text, time::now(), false);
                let bad = || Error::message(format!("invalid date '{text}'"));
                options.mtime = Some(moment.ok_or_else(bad)?);
            }
            OPT_CLAMP_MTIME => options.clamp_mtime = true,
            OPT_SORT => {
                options.sorted = match arguments.text()?.as_str() {
                    "name" => true,
                    "none" => false,
                    other => {
                        return Err(Error::message(format!(
                            "unknown order '{other}': expected name or none"
                        )));
                    }
                };
            }
            // Files are removed before they are made anyway, links to directories stay, and
            // records are always read whole.
            'B' | 'U' | OPT_KEEP_DIRECTORY_SYMLINK => {}
            _ => return Err(arguments.unhandled(option)),
        }
        Ok(())
    }

    fn act(&mut self, action: Action) -> Result<()> {
        if self.action.is_some_and(|other| other != action) {
            return Err(Error::usage("only one of c, x, t, r, u may be given"));
        }
        self.action = Some(action);
        Ok(())
    }

    fn finish(self, cx: &Context<'_>, words: Vec<OsString>) -> Result<Options> {
        let mut options = self.options;
        options.action =
            self.action.ok_or_else(|| Error::usage("one of c, x, t, r, u is needed"))?;
        let packs = !matches!(options.action, Action::Extract | Action::List);
        if self.auto && packs {
            options.codec = options
                .archive
                .as_ref()
                .and_then(|name| Codec::of_name(name.as_bytes()))
                .or(options.codec);
        }
        for (index, name) in words.into_iter().enumerate() {
            let directories = self.places.iter().filter(|&&place| place <= index).count();
            options.operands.push(Operand { name, directories });
        }
        // A list of names may be empty, as in the usual way to an archive of nothing.
        if options.action == Action::Create && options.operands.is_empty() && self.lists.is_empty()
        {
            return Err(Error::usage("refusing to create an empty archive"));
        }
        // The last first, so that the places of the others stay.
        for (list, place, directories) in self.lists.into_iter().rev() {
            let names = lines(cx, &list, if self.null { 0 } else { b'\n' })?;
            let operands = names.into_iter().map(|name| Operand { name, directories });
            options.operands.splice(place..place, operands);
        }
        Ok(options)
    }
}

/// The lines of a file of names or patterns; empty ones say nothing.
fn lines(cx: &Context<'_>, name: &OsStr, delimiter: u8) -> Result<Vec<OsString>> {
    let mut bytes = Vec::new();
    let mut input = cx.open(name)?;
    input.read_to_end(&mut bytes).map_err(|error| Error::path(name, error))?;
    Ok(bytes
        .split(|&byte| byte == delimiter)
        .filter(|line| !line.is_empty())
        .map(|line| OsStr::from_bytes(line).to_owned())
        .collect())
}

fn format(text: &str) -> Result<Format> {
    match text {
        "gnu" | "oldgnu" => Ok(Format::Gnu),
        "pax" | "posix" => Ok(Format::Pax),
        "ustar" => Ok(Format::Ustar),
        "v7" => Ok(Format::V7),
        other => {
            Err(Error::message(format!("unknown format '{other}': expected gnu, pax, ustar or v7")))
        }
    }
}

/// `NAME`, `NAME:NUMBER` or `NUMBER`: what the archive is to say.
fn owner(text: &str, find: fn(&str) -> Option<u32>, what: &str) -> Result<(String, u32)> {
    let bad = || Error::message(format!("unknown {what} '{text}'"));
    if let Some((name, number)) = text.split_once(':') {
        return Ok((name.to_owned(), number.parse().map_err(|_| bad())?));
    }
    let id = find(text).ok_or_else(bad)?;
    let is_number = text.trim_start_matches('+').bytes().all(|byte| byte.is_ascii_digit());
    Ok((if is_number { String::new() } else { text.to_owned() }, id))
}

/// `tar xfz FILE` as `tar -x -f FILE -z`: the letters' arguments follow in order.
fn expand_old(words: Vec<OsString>) -> Result<Vec<OsString>> {
    let Some(first) = words.first().and_then(|word| word.to_str()) else { return Ok(words) };
    if first.starts_with('-') || first.is_empty() {
        return Ok(words);
    }
    let mut expanded = Vec::with_capacity(words.len() + first.len());
    let mut rest = words.iter().skip(1).cloned();
    for letter in first.chars() {
        expanded.push(OsString::from(format!("-{letter}")));
        if "fCTXbHI".contains(letter) {
            let missing = || Error::usage(format!("option requires an argument -- '{letter}'"));
            expanded.push(rest.next().ok_or_else(missing)?);
        }
    }
    expanded.extend(rest);
    Ok(expanded)
}
