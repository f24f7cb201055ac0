//! `cp`: copies files and trees.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Place as Installed, Result, Spec, Status, tree};
use rustix::fs::FileType;

use crate::copying::{Copier, Existing, Follow, Place, Preserve, Sparse, Style};

/// The `cp` applet, which copies files and directory trees.
pub(crate) const CP: Applet = Applet::new(
    "cp",
    cp,
    "[-arRdPLHpfinlsuvxTb] SOURCE... {DEST | -t DIRECTORY}\n\n\
     Copy files\n\n\
     \t-a\tArchive: same as -dR --preserve=all\n\
     \t-r, -R\tRecurse\n\
     \t-d\tPreserve symlinks and hard links\n\
     \t-P\tDo not follow symlinks (default with -R)\n\
     \t-L\tFollow all symlinks\n\
     \t-H\tFollow symlinks on the command line\n\
     \t-p\tPreserve mode, ownership and timestamps\n\
     \t--preserve[=LIST]\tPreserve mode, ownership, timestamps, links, xattr or all\n\
     \t--no-preserve=LIST\tDo not preserve these attributes\n\
     \t-f\tRemove destinations that cannot be opened\n\
     \t-i\tPrompt before overwriting\n\
     \t-n\tNever overwrite\n\
     \t-l, -s\tCreate hard links or symlinks instead of copies\n\
     \t-u\tCopy only if the source is newer\n\
     \t-x\tStay on one file system\n\
     \t-v\tVerbose\n\
     \t-t DIR\tTarget directory\n\
     \t-T\tTreat DEST as a file, not a directory\n\
     \t-b, -S SUFFIX\tBack up overwritten files (default suffix ~)\n\
     \t--parents\tRecreate the path of SOURCE under DEST\n\
     \t--remove-destination\tRemove each destination before copying\n\
     \t--sparse=WHEN\tCreate sparse files: auto, always or never\n\
     \t--reflink[=WHEN]\tUse copy-on-write clones: auto\n\
     \t--attributes-only\tCopy attributes, but no data",
)
.at(Installed::Bin);

const OPTIONS: Spec = Spec::new(
    "arRdPLHpfinlsuvxTt:bS:",
    "archive:a recursive:r no-dereference:P dereference:L preserve=? no-preserve= force:f \
     interactive:i no-clobber:n link:l symbolic-link:s update:u verbose:v one-file-system:x \
     no-target-directory:T target-directory=:t backup=?:b suffix=:S parents remove-destination \
     sparse= reflink=? attributes-only strip-trailing-slashes",
);
const OPT_PRESERVE: char = OPTIONS.long_only("preserve");
const OPT_NO_PRESERVE: char = OPTIONS.long_only("no-preserve");
const OPT_PARENTS: char = OPTIONS.long_only("parents");
const OPT_REMOVE_DESTINATION: char = OPTIONS.long_only("remove-destination");
const OPT_SPARSE: char = OPTIONS.long_only("sparse");
const OPT_REFLINK: char = OPTIONS.long_only("reflink");
const OPT_ATTRIBUTES_ONLY: char = OPTIONS.long_only("attributes-only");
const OPT_STRIP_TRAILING_SLASHES: char = OPTIONS.long_only("strip-trailing-slashes");

const ALL: Preserve =
    Preserve { mode: true, owner: true, times: true, links: true, attributes: true };

fn cp(cx: &mut Context<'_>) -> Result<Status> {
    let mut style = Style::default();
    let mut follow = None;
    let mut target = None;
    let mut no_directory = false;
    let mut parents = false;
    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'a' => {
                style.recursive = true;
                style.preserve = ALL;
                follow = Some(Follow::None);
            }
            'r' | 'R' => style.recursive = true,
            'd' => {
                style.preserve.links = true;
                follow = Some(Follow::None);
            }
            'P' => follow = Some(Follow::None),
            'L' => follow = Some(Follow::All),
            'H' => follow = Some(Follow::Named),
            'p' => set_preserved(&mut style.preserve, "mode,ownership,timestamps", true)?,
            OPT_PRESERVE => match arguments.optional_value() {
                Some(list) => set_preserved(&mut style.preserve, &list.to_string_lossy(), true)?,
                None => set_preserved(&mut style.preserve, "mode,ownership,timestamps", true)?,
            },
            OPT_NO_PRESERVE => set_preserved(&mut style.preserve, &arguments.text()?, false)?,
            'f' => style.force = true,
            'i' => style.existing = Existing::Ask,
            'n' => style.existing = Existing::Keep,
            'l' => style.hard_links = true,
            's' => style.symbolic_links = true,
            'u' => style.update = true,
            'v' => style.verbose = true,
            'x' => style.one_system = true,
            'T' => no_directory = true,
            't' => target = Some(arguments.value()),
            'b' => {
                simple_backup(arguments.optional_value())?;
                style.backup.get_or_insert_with(|| "~".into());
            }
            'S' => style.backup = Some(arguments.text()?),
            OPT_PARENTS => parents = true,
            OPT_REMOVE_DESTINATION => style.remove_first = true,
            OPT_SPARSE => {
                style.sparse = match arguments.text()?.as_str() {
                    "auto" => Sparse::Auto,
                    "always" => Sparse::Always,
                    "never" => Sparse::Never,
                    other => {
                        return Err(Error::message(format!(
                            "bad --sparse={other}: expected auto, always or never"
                        )));
                    }
                }
            }
            OPT_REFLINK => match arguments.optional_value() {
                Some(when) if when == "auto" => {}
                _ => {
                    return Err(Error::message("only --reflink=auto is supported"));
                }
            },
            OPT_ATTRIBUTES_ONLY => style.attributes_only = true,
            // Accepted for compatibility; no effect.
            OPT_STRIP_TRAILING_SLASHES => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }

    style.follow = follow.unwrap_or(if style.recursive { Follow::None } else { Follow::All });
    let mut operands = arguments.operands();
    let target = target_of(cx, &mut operands, target, no_directory)?;
    if parents && !target.into {
        return Err(Error::usage("with --parents, the destination must be a directory"));
    }

    let mut copier = Copier::new(style);
    for source in &operands {
        let path =
            if parents { make_parents(cx, source, &target.path)? } else { target.below(source) };
        let dir = cx.dir;
        let from = Place { dir, name: source, path: source };
        let to = Place { dir, name: &path, path: &path };
        copier.copy(cx, from, to)?;
    }
    Ok(cx.status())
}

/// Checks the argument of `--backup`. Of GNU's methods, only the simple one is supported.
pub(crate) fn simple_backup(control: Option<OsString>) -> Result<()> {
    match control {
        None => Ok(()),
        Some(control) if control == "simple" || control == "never" => Ok(()),
        Some(control) => Err(Error::about("only simple backups are supported, not", control)),
    }
}

/// Turns the attributes in a comma-separated list on or off.
fn set_preserved(preserve: &mut Preserve, list: &str, wanted: bool) -> Result<()> {
    for part in list.split(',') {
        match part {
            "mode" => preserve.mode = wanted,
            "ownership" => preserve.owner = wanted,
            "timestamps" => preserve.times = wanted,
            "links" => preserve.links = wanted,
            "xattr" | "context" => preserve.attributes = wanted,
            "all" => *preserve = if wanted { ALL } else { Preserve::default() },
            _ => {
                return Err(Error::message(format!(
                    "cannot preserve '{part}': expected mode, ownership, timestamps, links, xattr or all"
                )));
            }
        }
    }
    Ok(())
}

/// The destination operand.
pub(crate) struct Target {
    pub(crate) path: OsString,
    /// Whether `path` is a directory to copy into, rather than the new name.
    pub(crate) into: bool,
}

impl Target {
    /// Returns the destination path of `source`.
    pub(crate) fn below(&self, source: &OsStr) -> OsString {
        if !self.into {
            return self.path.clone();
        }
        let bytes = source.as_bytes();
        let end =
            bytes.iter().rposition(|&byte| byte != b'/').map_or(bytes.len().min(1), |at| at + 1);
        let name = &bytes[..end];
        let start = memchr::memrchr(b'/', &name[..end.saturating_sub(1)]).map_or(0, |at| at + 1);
        match &name[start..] {
            // `cp -r dir/. target` copies what is in the directory.
            b"." | b".." | b"/" => self.path.clone(),
            last => tree::join(&self.path, OsStr::from_bytes(last)),
        }
    }
}

/// Takes the destination from the operands, unless `-t` named it.
pub(crate) fn target_of(
    cx: &Context<'_>,
    operands: &mut Vec<OsString>,
    given: Option<OsString>,
    no_directory: bool,
) -> Result<Target> {
    let is_directory = |path: &OsStr| {
        rustix::fs::statat(cx.dir, path, rustix::fs::AtFlags::empty())
            .map(|status| FileType::from_raw_mode(status.st_mode).is_dir())
    };

    if let Some(path) = given {
        if no_directory {
            return Err(Error::usage("-t and -T are mutually exclusive"));
        }
        if operands.is_empty() {
            return Err(Error::usage("missing file operand"));
        }
        return match is_directory(&path) {
            Ok(true) => Ok(Target { path, into: true }),
            Ok(false) => Err(Error::path(path, rustix::io::Errno::NOTDIR)),
            Err(errno) => Err(Error::path(path, errno)),
        };
    }

    if operands.len() < 2 {
        return Err(Error::usage(if operands.is_empty() {
            "missing file operand"
        } else {
            "missing destination"
        }));
    }
    let path = operands.pop().unwrap_or_default();
    if no_directory {
        return match operands.len() {
            1 => Ok(Target { path, into: false }),
            _ => Err(Error::usage("-T takes two operands")),
        };
    }

    let into = is_directory(&path);
    if operands.len() > 1 && !matches!(into, Ok(true)) {
        return Err(match into {
            Err(errno) => Error::doing("target", path, errno),
            Ok(_) => Error::doing("target", path, rustix::io::Errno::NOTDIR),
        });
    }
    Ok(Target { path, into: into.unwrap_or(false) })
}

/// Creates the directories of `source` below `target`, for `--parents`, and returns the copy's
/// path.
fn make_parents(cx: &Context<'_>, source: &OsStr, target: &OsStr) -> Result<OsString> {
    let bytes = source.as_bytes();
    let start = bytes.iter().position(|&byte| byte != b'/').unwrap_or(bytes.len());
    let path = tree::join(target, OsStr::from_bytes(&bytes[start..]));
    let from = path.len() - (bytes.len() - start);

    for slash in memchr::memchr_iter(b'/', path.as_bytes()).filter(|&at| at > from) {
        let part = OsStr::from_bytes(&path.as_bytes()[..slash]);
        match rustix::fs::mkdirat(cx.dir, part, rustix::fs::Mode::from_raw_mode(0o777)) {
            Ok(()) | Err(rustix::io::Errno::EXIST) => {}
            Err(errno) => return Err(Error::doing("can't create directory", part, errno)),
        }
    }
    Ok(path)
}
