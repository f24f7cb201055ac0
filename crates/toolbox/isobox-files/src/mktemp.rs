//! `mktemp`: creates files and directories with unpredictable names.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

/// The `mktemp` applet, which creates a file or directory with a unique name.
pub(crate) const MKTEMP: Applet = Applet::new(
    "mktemp",
    mktemp,
    "[-dqut] [-p DIR] [--suffix SUF] [TEMPLATE]\n\n\
     Create a private temporary file and print its name. TEMPLATE (default tmp.XXXXXXXXXX)\n\
     must contain at least three consecutive X\n\n\
     \t-d\tCreate a directory\n\
     \t-q\tQuiet\n\
     \t-u\tPrint a name without creating anything (unsafe)\n\
     \t-p DIR\tCreate it in DIR\n\
     \t-t\tCreate it in $TMPDIR or /tmp\n\
     \t--suffix SUF\tAppend SUF to TEMPLATE",
)
.at(Place::Bin)
.in_process();

const OPTIONS: Spec = Spec::new("dqutp:", "directory:d quiet:q dry-run:u tmpdir=? suffix=");
const OPT_TMPDIR: char = OPTIONS.long_only("tmpdir");
const OPT_SUFFIX: char = OPTIONS.long_only("suffix");

fn mktemp(cx: &mut Context<'_>) -> Result<Status> {
    let mut directory = false;
    let mut quiet = false;
    let mut dry = false;
    let mut in_base = false;
    let mut base = None;
    let mut suffix = OsString::new();
    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'd' => directory = true,
            'q' => quiet = true,
            'u' => dry = true,
            't' => in_base = true,
            'p' | OPT_TMPDIR => {
                base = arguments.optional_value();
                in_base = true;
            }
            OPT_SUFFIX => suffix = arguments.value(),
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let operands = arguments.operands_between(0, 1)?;
    let template = operands.first().cloned().unwrap_or_else(|| {
        in_base = true;
        "tmp.XXXXXXXXXX".into()
    });

    let mut path = OsString::new();
    if in_base {
        let default = || cx.variables.get("TMPDIR").filter(|dir| !dir.is_empty());
        path =
            base.filter(|base| !base.is_empty()).or_else(default).unwrap_or_else(|| "/tmp".into());
        path.push("/");
    }
    path.push(&template);

    match make(cx, &path, &suffix, directory, dry) {
        Ok(name) => {
            cx.stdout.put(name.as_bytes())?;
            cx.stdout.put(b"\n")?;
            Ok(cx.status())
        }
        Err(_) if quiet => Err(Error::silent(1)),
        Err(error) => Err(error),
    }
}

/// Replaces the template's last run of `X` with random letters until the name is unused, and
/// creates it unless `dry`.
fn make(
    cx: &Context<'_>,
    path: &OsStr,
    suffix: &OsStr,
    directory: bool,
    dry: bool,
) -> Result<OsString> {
    let mut bytes = path.as_bytes().to_vec();
    let mut end = bytes.len();
    if suffix.is_empty() {
        // The X may be followed by a suffix.
        end = memchr::memrchr(b'X', &bytes).map_or(0, |at| at + 1);
    }

    let start = bytes[..end].iter().rposition(|&byte| byte != b'X').map_or(0, |at| at + 1);
    if end - start < 3 || bytes[end..].contains(&b'/') || suffix.as_bytes().contains(&b'/') {
        return Err(Error::about("too few X in template", path));
    }
    bytes.extend_from_slice(suffix.as_bytes());

    for _ in 0..1000 {
        fill_randomly(&mut bytes[start..end]);
        let name = OsStr::from_bytes(&bytes);
        let outcome = if dry {
            match rustix::fs::statat(cx.dir, name, rustix::fs::AtFlags::SYMLINK_NOFOLLOW) {
                Err(Errno::NOENT) => Ok(()),
                Err(errno) => Err(errno),
                Ok(_) => Err(Errno::EXIST),
            }
        } else if directory {
            rustix::fs::mkdirat(cx.dir, name, Mode::RWXU)
        } else {
            let flags =
                OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC | OFlags::NOFOLLOW;
            rustix::fs::openat(cx.dir, name, flags, Mode::RUSR | Mode::WUSR).map(drop)
        };
        match outcome {
            Ok(()) => return Ok(name.to_owned()),
            Err(Errno::EXIST) => {}
            Err(errno) => return Err(Error::path(path, errno)),
        }
    }
    Err(Error::path(path, Errno::EXIST))
}

/// Fills `target` with random letters and digits.
fn fill_randomly(target: &mut [u8]) {
    const ALPHABET: &[u8; 62] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
    for letter in target {
        let mut byte = [255];
        // 248 is a multiple of 62: all letters are equally likely.
        while byte[0] >= 248 {
            if rustix::rand::getrandom(&mut byte[..], rustix::rand::GetRandomFlags::empty())
                .is_err()
            {
                byte[0] = 0;
            }
        }
        *letter = ALPHABET[usize::from(byte[0] % 62)];
    }
}
