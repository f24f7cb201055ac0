//! `mv`: renames files, or copies and removes them where that is not enough.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Place as Installed, Result, Spec, Status};
use rustix::fs::{Access, AtFlags, FileType, RenameFlags};
use rustix::io::Errno;

use crate::copying::{Copier, Existing, Follow, Place, Preserve, Style};
use crate::cp::target_of;

/// The `mv` applet, which renames files, or moves them across file systems.
pub(crate) const MV: Applet = Applet::new(
    "mv",
    mv,
    "[-finuvTb] SOURCE... {DEST | -t DIRECTORY}\n\n\
     Rename or move files\n\n\
     \t-f\tDo not prompt before overwriting\n\
     \t-i\tPrompt before overwriting\n\
     \t-n\tNever overwrite\n\
     \t-u\tCopy only if the source is newer\n\
     \t-v\tVerbose\n\
     \t-t DIR\tTarget directory\n\
     \t-T\tTreat DEST as a file, not a directory\n\
     \t-b, -S SUFFIX\tBack up overwritten files (default suffix ~)",
)
.at(Installed::Bin);

const OPTIONS: Spec = Spec::new(
    "finuvTt:bS:",
    "force:f interactive:i no-clobber:n update:u verbose:v no-target-directory:T \
     target-directory=:t backup=?:b suffix=:S strip-trailing-slashes",
);
const OPT_STRIP_TRAILING_SLASHES: char = OPTIONS.long_only("strip-trailing-slashes");

/// The policy for an existing target. The last of `-f`, `-i` and `-n` wins.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Overwrite {
    /// Ask only about a write-protected file, and only on a terminal.
    #[default]
    UnlessProtected,
    Always,
    Ask,
    Never,
}

/// The options of `mv`.
#[derive(Default)]
struct MoveOptions {
    overwrite: Overwrite,
    update: bool,
    verbose: bool,
    backup: Option<String>,
    terminal: bool,
}

fn mv(cx: &mut Context<'_>) -> Result<Status> {
    let mut style = MoveOptions::default();
    let mut target = None;
    let mut no_directory = false;
    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'f' => style.overwrite = Overwrite::Always,
            'i' => style.overwrite = Overwrite::Ask,
            'n' => style.overwrite = Overwrite::Never,
            'u' => style.update = true,
            'v' => style.verbose = true,
            'T' => no_directory = true,
            't' => target = Some(arguments.value()),
            'b' => {
                crate::cp::simple_backup(arguments.optional_value())?;
                style.backup.get_or_insert_with(|| "~".into());
            }
            'S' => style.backup = Some(arguments.text()?),
            // Accepted for compatibility; no effect.
            OPT_STRIP_TRAILING_SLASHES => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let mut operands = arguments.operands();
    let target = target_of(cx, &mut operands, target, no_directory)?;
    style.terminal = cx.stdin_is_terminal();

    for source in &operands {
        let to = target.below(source);
        let outcome = move_one(cx, source, &to, &style);
        cx.attempt(outcome)?;
    }
    Ok(cx.status())
}

/// Moves one file or tree.
fn move_one(cx: &mut Context<'_>, from: &OsStr, to: &OsStr, style: &MoveOptions) -> Result<()> {
    let source = rustix::fs::statat(cx.dir, from, AtFlags::SYMLINK_NOFOLLOW)
        .map_err(|errno| Error::doing("can't rename", from, errno))?;
    let target = rustix::fs::statat(cx.dir, to, AtFlags::SYMLINK_NOFOLLOW).ok();
    let no_clobber = style.overwrite == Overwrite::Never;

    if let Some(target) = &target {
        if (source.st_dev, source.st_ino) == (target.st_dev, target.st_ino)
            && (from == to || source.st_nlink == 1)
        {
            return Err(Error::bytes(
                [b"'", from.as_bytes(), b"' and '", to.as_bytes(), b"' are the same file"].concat(),
            ));
        }

        let newer =
            (source.st_mtime, source.st_mtime_nsec) > (target.st_mtime, target.st_mtime_nsec);
        if no_clobber || style.update && !newer {
            return Ok(());
        }

        let from_dir = is_dir(source.st_mode);
        let to_dir = is_dir(target.st_mode);
        if to_dir && !from_dir {
            return Err(Error::bytes(
                [b"cannot overwrite directory '", to.as_bytes(), b"' with non-directory"].concat(),
            ));
        }
        if from_dir && !to_dir && style.backup.is_none() {
            return Err(Error::bytes(
                [b"cannot overwrite non-directory '", to.as_bytes(), b"' with directory"].concat(),
            ));
        }

        let protected = style.overwrite != Overwrite::Always
            && style.terminal
            && !FileType::from_raw_mode(target.st_mode).is_symlink()
            && rustix::fs::accessat(cx.dir, to, Access::WRITE_OK, AtFlags::EACCESS).is_err();
        if style.overwrite == Overwrite::Ask || protected {
            let question = [b"mv: overwrite '", to.as_bytes(), b"'? "].concat();
            if !cx.ask(&question) {
                return Ok(());
            }
        }

        if let Some(suffix) = &style.backup {
            let mut name = to.to_owned();
            name.push(suffix);
            rustix::fs::renameat(cx.dir, to, cx.dir, &name)
                .map_err(|errno| Error::doing("can't back up", to, errno))?;
        }
    }

    // With `-n`, even a target that appeared since the check above must survive.
    let outcome = if no_clobber {
        rustix::fs::renameat_with(cx.dir, from, cx.dir, to, RenameFlags::NOREPLACE)
    } else {
        rustix::fs::renameat(cx.dir, from, cx.dir, to)
    };
    match outcome {
        Ok(()) => {}
        Err(Errno::EXIST) if no_clobber => return Ok(()),
        Err(Errno::XDEV) => {
            if !move_across(cx, from, to, target.is_some() && style.backup.is_none())? {
                return Ok(());
            }
        }
        Err(Errno::INVAL) => {
            return Err(Error::bytes(
                [
                    b"cannot move '",
                    from.as_bytes(),
                    b"' to a subdirectory of itself, '",
                    to.as_bytes(),
                    b"'",
                ]
                .concat(),
            ));
        }
        Err(errno) => return Err(Error::doing("can't rename", from, errno)),
    }

    if style.verbose {
        cx.stdout.put(&[b"'", from.as_bytes(), b"' -> '", to.as_bytes(), b"'\n"].concat())?;
    }
    Ok(())
}

fn is_dir(mode: u32) -> bool {
    FileType::from_raw_mode(mode).is_dir()
}

/// Moves between file systems: copies with all attributes, and then removes the source. The source
/// stays if any part of the copy failed.
fn move_across(cx: &mut Context<'_>, from: &OsStr, to: &OsStr, exists: bool) -> Result<bool> {
    let dir = cx.dir;
    if exists {
        let kind = rustix::fs::statat(dir, to, AtFlags::SYMLINK_NOFOLLOW)
            .map_err(|errno| Error::doing("can't stat", to, errno))?;
        let flags = if is_dir(kind.st_mode) { AtFlags::REMOVEDIR } else { AtFlags::empty() };
        rustix::fs::unlinkat(dir, to, flags)
            .map_err(|errno| Error::doing("can't remove", to, errno))?;
    }

    let preserve = Preserve { mode: true, owner: true, times: true, links: true, attributes: true };
    let style = Style {
        recursive: true,
        follow: Follow::None,
        preserve,
        existing: Existing::Overwrite,
        ..Style::default()
    };
    let copied = Copier::new(style).copy(
        cx,
        Place { dir, name: from, path: from },
        Place { dir, name: to, path: to },
    )?;

    if !copied {
        return Ok(false);
    }
    crate::rm::remove_quietly(cx, from)
}
