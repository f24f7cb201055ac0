//! `touch`: sets the timestamps of files, and creates missing ones.

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, dates};
use rustix::fs::{AtFlags, Mode, OFlags, Timespec, Timestamps};
use rustix::io::Errno;

/// The `touch` applet, which sets timestamps, and creates missing files.
pub(crate) const TOUCH: Applet = Applet::new(
    "touch",
    touch,
    "[-camhf] [-d DATE] [-t STAMP] [-r FILE] FILE...\n\n\
     Update the timestamps of FILEs, creating missing ones\n\n\
     \t-a\tChange only the access time\n\
     \t-m\tChange only the modification time\n\
     \t-c\tDo not create files\n\
     \t-h\tChange symlinks, not their targets\n\
     \t-d DATE\tUse DATE\n\
     \t-t STAMP\tUse [[CC]YY]MMDDhhmm[.ss]\n\
     \t-r FILE\tUse the timestamps of FILE",
)
.at(Place::Bin);

const OPTIONS: Spec =
    Spec::new("camhfd:t:r:", "no-create:c date=:d no-dereference:h reference=:r time=");
const OPT_TIME: char = OPTIONS.long_only("time");

fn touch(cx: &mut Context<'_>) -> Result<Status> {
    let mut create = true;
    let mut access = false;
    let mut modification = false;
    let mut links = false;
    let mut times = None;
    let mut date = None;
    let mut reference = None;
    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'c' => create = false,
            'a' => access = true,
            'm' => modification = true,
            'h' => links = true,
            'd' => date = Some(arguments.text()?),
            't' => {
                let text = arguments.text()?;
                let time = dates::stamp(&text)
                    .ok_or_else(|| Error::message(format!("invalid date '{text}'")))?;
                times = Some([(time, 0); 2]);
            }
            'r' => reference = Some(arguments.value()),
            OPT_TIME => match arguments.text()?.as_str() {
                "access" | "atime" | "use" => access = true,
                "modify" | "mtime" => modification = true,
                other => {
                    return Err(Error::message(format!(
                        "bad --time={other}: expected access or modify"
                    )));
                }
            },
            // Accepted for compatibility; no effect.
            'f' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let operands = arguments.operands_between(1, usize::MAX)?;
    let flags = if links { AtFlags::SYMLINK_NOFOLLOW } else { AtFlags::empty() };

    let mut base = None;
    if let Some(name) = reference {
        let status =
            rustix::fs::statat(cx.dir, &name, flags).map_err(|errno| Error::path(&name, errno))?;
        let nanoseconds = |value: u64| u32::try_from(value).unwrap_or(0);
        times = Some([
            (status.st_atime, nanoseconds(status.st_atime_nsec)),
            (status.st_mtime, nanoseconds(status.st_mtime_nsec)),
        ]);
        base = times;
    }

    // A relative date counts from the reference file's times, if there is one.
    if let Some(text) = date {
        let invalid = || Error::message(format!("invalid date '{text}'"));
        let now = isobox_applet::time::now();
        let of = |from| dates::parse(&text, from, false).ok_or_else(invalid);
        let [a, m] = base.unwrap_or([now; 2]);
        times = Some([of(a)?, of(m)?]);
    }

    if !access && !modification {
        (access, modification) = (true, true);
    }

    // `UTIME_NOW` and `UTIME_OMIT` of utimensat(2).
    const NOW: i64 = (1 << 30) - 1;
    const OMIT: i64 = (1 << 30) - 2;
    let time = |wanted: bool, index: usize| match (wanted, &times) {
        (false, _) => Timespec { tv_sec: 0, tv_nsec: OMIT },
        (true, None) => Timespec { tv_sec: 0, tv_nsec: NOW },
        (true, Some(times)) => Timespec { tv_sec: times[index].0, tv_nsec: times[index].1.into() },
    };
    let stamps =
        Timestamps { last_access: time(access, 0), last_modification: time(modification, 1) };

    for name in &operands {
        if name == "-" {
            if let Err(errno) = rustix::fs::futimens(cx.stdout.fd(), &stamps) {
                cx.report(&Error::path("standard output", errno));
            }
            continue;
        }

        let outcome = match rustix::fs::utimensat(cx.dir, name, &stamps, flags) {
            Err(Errno::NOENT) if create && !links => {
                let open = OFlags::WRONLY | OFlags::CREATE | OFlags::NONBLOCK | OFlags::NOCTTY;
                cx.open_with(name, open, Mode::from_raw_mode(0o666)).and_then(|file| {
                    rustix::fs::futimens(&file, &stamps).map_err(|errno| Error::path(name, errno))
                })
            }
            Err(Errno::NOENT) if !create => Ok(()),
            outcome => outcome.map_err(|errno| Error::path(name, errno)),
        };
        cx.attempt(outcome)?;
    }
    Ok(cx.status())
}
