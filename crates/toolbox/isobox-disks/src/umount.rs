//! `umount`: mounts go away.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};
use isopod_sys::requests;
use rustix::io::Errno;
use rustix::mount::{MountFlags, UnmountFlags, mount_remount, unmount};

use crate::table::{self, Entry};

/// The `umount` applet, which unmounts file systems.
pub(crate) const UMOUNT: Applet = Applet::new(
    "umount",
    umount,
    "[-adflnrRv] [-t TYPE,...] [-O OPTION,...] {SOURCE | DIR}...\n\n\
     Unmount file systems\n\n\
     \t-a\tAll\n\
     \t-l\tLazy unmount: detach now, clean up when no longer busy\n\
     \t-f\tForce, for an unreachable server\n\
     \t-r\tRemount read-only if busy\n\
     \t-d\tDetach the loop device\n\
     \t-R\tUnmount recursively\n\
     \t-t TYPE\tUnmount only these file system types\n\
     \t-O OPT\tUnmount only file systems with option OPT\n\
     \t-v\tVerbose",
)
.at(Place::Bin);

const SPEC: Spec = Spec::new(
    "adflnrRviqct:O:",
    "all:a detach-loop:d force:f lazy:l no-mtab:n read-only:r recursive:R verbose:v \
     internal-only:i quiet:q no-canonicalize:c types=:t test-opts=:O",
);

#[derive(Default)]
struct Settings {
    detach_loop: bool,
    read_only_if_busy: bool,
    verbose: bool,
    quiet: bool,
}

fn umount(cx: &mut Context<'_>) -> Result<Status> {
    let mut settings = Settings::default();
    let mut flags = UnmountFlags::empty();
    let mut all = false;
    let mut recursive = false;
    let mut kind = None;
    let mut chosen = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'a' => all = true,
            'd' => settings.detach_loop = true,
            'f' => flags |= UnmountFlags::FORCE,
            'l' => flags |= UnmountFlags::DETACH,
            'r' => settings.read_only_if_busy = true,
            'R' => recursive = true,
            'v' => settings.verbose = true,
            'q' => settings.quiet = true,
            't' => kind = Some(arguments.text()?),
            'O' => chosen = Some(arguments.text()?),
            // Accepted for compatibility; no effect.
            'n' | 'i' | 'c' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let operands = arguments.operands_between(usize::from(!all), usize::MAX)?;
    let mounted = table::mounted();
    let is_meant = |entry: &&Entry| {
        table::is_chosen(kind.as_deref(), &entry.kind)
            && table::has_options(entry, chosen.as_deref())
    };
    if all && operands.is_empty() {
        // The last first. What the system itself cannot do without stays.
        for entry in mounted.iter().rev().filter(is_meant) {
            if entry.target == "/proc" && kind.is_none() || entry.kind == "rootfs" {
                continue;
            }
            settings.one(cx, &entry.target, Some(entry), flags)?;
        }
        return Ok(cx.status());
    }
    for operand in &operands {
        let Some(entry) = find(operand, &mounted) else {
            settings.one(cx, operand, None, flags)?;
            continue;
        };
        if !is_meant(&entry) {
            continue;
        }
        if recursive || all {
            let below = mounted.iter().rev().filter(|other| {
                let target = std::path::Path::new(&other.target);
                other.target != entry.target && target.starts_with(&entry.target)
            });
            for other in below {
                settings.one(cx, &other.target, Some(other), flags)?;
            }
        }
        settings.one(cx, &entry.target, Some(entry), flags)?;
    }
    Ok(cx.status())
}

/// The last mount on a directory, or else of a device.
fn find<'a>(name: &OsStr, mounted: &'a [Entry]) -> Option<&'a Entry> {
    let real = table::real(name);
    let last = |means: &dyn Fn(&Entry) -> bool| mounted.iter().rev().find(|entry| means(entry));
    last(&|entry| entry.target == real)
        .or_else(|| last(&|entry| entry.target == name))
        .or_else(|| last(&|entry| entry.source == real || entry.source == name))
        .or_else(|| {
            // The kernel names the loop device, people the file.
            let device = crate::losetup::devices_of(&real).into_iter().next()?;
            last(&|entry| entry.source == device)
        })
}

impl Settings {
    fn one(
        &self,
        cx: &mut Context<'_>,
        target: &OsStr,
        entry: Option<&Entry>,
        flags: UnmountFlags,
    ) -> Result<()> {
        let mut outcome = unmount(target, flags);
        if matches!(outcome, Err(Errno::BUSY)) && self.read_only_if_busy {
            outcome = mount_remount(target, MountFlags::RDONLY, c"");
            if outcome.is_ok() {
                let target = target.display();
                cx.warn(&Error::message(format!("{target} busy - remounted read-only")));
                return Ok(());
            }
        }
        if let Err(errno) = outcome {
            if self.quiet && errno == Errno::INVAL {
                cx.failed = true;
                return Ok(());
            }
            let mut phrase = OsString::from("can't unmount ");
            phrase.push(target);
            cx.report(&Error::path(phrase, errno));
            return Ok(());
        }
        if self.verbose {
            cx.stdout.put(&[b"umount: ", target.as_bytes(), b" unmounted\n"].concat())?;
        }
        if self.detach_loop
            && let Some(entry) = entry
            && table::is_loop(&entry.source)
            && let Ok(device) = std::fs::File::open(&entry.source)
        {
            // One that goes by itself is gone already.
            requests::command(&device, &requests::LOOP_DETACH, 0).ok();
        }
        Ok(())
    }
}
