//! `mkswap`, `swapon`, `swapoff`.

use std::ffi::{CString, OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number};
use isopod_sys::swap;

use crate::formatting::{Record, Target, operands};
use crate::table::{self, Entry};
use crate::{tags, uuid};

/// The `mkswap` applet, which formats a swap area.
pub(crate) const MKSWAP: Applet = Applet::new(
    "mkswap",
    mkswap,
    "[-L LABEL] [-U UUID] DEVICE [KIB]\n\n\
     Create a swap area\n\n\
     \t-L LABEL\tVolume label\n\
     \t-U UUID\tFile system UUID (default: random)",
)
.at(Place::Sbin);

const MKSWAP_SPEC: Spec = Spec::new("L:U:fcp:v::", "label=:L uuid=:U force:f pagesize=:p");

fn mkswap(cx: &mut Context<'_>) -> Result<Status> {
    let mut label = OsString::new();
    let mut id = uuid::random();
    let mut force = false;
    let mut page = rustix::param::page_size() as u64;
    let mut arguments = cx.parse(&MKSWAP_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'L' => label = arguments.value(),
            'U' => {
                let text = arguments.text()?;
                id = uuid::parse(&text)
                    .ok_or_else(|| Error::message(format!("bad UUID '{text}'")))?;
            }
            'f' => force = true,
            'p' => page = number::size(&arguments.value())?.clamp(4096, 1 << 16),
            // Accepted for compatibility; no effect.
            'c' | 'v' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let (path, kib) = operands(arguments)?;
    let target = Target::open(&path, kib.as_deref(), force)?;
    let pages = target.bytes / page;
    if pages < 10 {
        return Err(target.too_small());
    }
    let mut head = Record::new(page as usize);
    head.u32s(&[(1024, 1), (1028, (pages - 1).min(u64::from(u32::MAX)))]);
    head.put(1036, &id);
    head.put(1052, &label.as_bytes()[..label.len().min(16)]);
    head.put(page as usize - 10, b"SWAPSPACE2");
    target.write(0, &head.0)?;
    target.finish()?;
    writeln!(cx.stdout, "Setting up swapspace version 1, size = {} bytes", (pages - 1) * page)?;
    let id = uuid::text(&id);
    match label.is_empty() {
        true => writeln!(cx.stdout, "UUID={id}")?,
        false => writeln!(cx.stdout, "LABEL={}, UUID={id}", label.display())?,
    }
    Ok(Status::SUCCESS)
}

/// The `resume` applet, which resumes from hibernation.
pub(crate) const RESUME: Applet = Applet::new(
    "resume",
    resume,
    "DEVICE [OFFSET]\n\nResume from a hibernation image on DEVICE, if there is one",
)
.at(Place::Bin);

const NONE: Spec = Spec::new("", "");

fn resume(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    let words = arguments.operands_between(1, 2)?;
    let device = tags::device(&words[0])?;
    let number = rustix::fs::stat(&device).map_err(|errno| Error::path(&device, errno))?.st_rdev;
    let write = |file: &str, text: String| {
        let path = format!("/sys/power/{file}");
        std::fs::write(&path, text).map_err(|error| Error::path(&path, error))
    };
    if let Some(offset) = words.get(1) {
        write("resume_offset", number::unsigned(offset)?.to_string())?;
    }
    // Does not return if it succeeds: the other machine goes on.
    write("resume", format!("{}:{}", rustix::fs::major(number), rustix::fs::minor(number)))?;
    Ok(Status::SUCCESS)
}

/// The `swapon` applet, which enables swap areas.
pub(crate) const SWAPON: Applet = Applet::new(
    "swapon",
    swapon,
    "[-aesv] [-p PRIORITY] [-d[POLICY]] [DEVICE]...\n\n\
     Enable swap on DEVICEs, or list swap areas\n\n\
     \t-a\tEnable all swap entries of /etc/fstab\n\
     \t-e\tIgnore missing devices\n\
     \t-p N\tPriority; the highest is used first\n\
     \t-d\tDiscard at activation (-donce), freed pages (-dpages), or both\n\
     \t-s\tList swap areas",
)
.at(Place::Sbin);
/// The `swapoff` applet, which disables swap areas.
pub(crate) const SWAPOFF: Applet = Applet::new(
    "swapoff",
    swapoff,
    "[-a] [DEVICE]...\n\n\
        Disable swap on DEVICEs\n\n\
        \t-a\tDisable all swap areas",
)
.at(Place::Sbin);

const SWAP_SPEC: Spec =
    Spec::new("aesvp:d::", "all:a ifexists:e summary:s show:s verbose:v priority=:p discard=?:d");

const PREFER: i32 = 0x8000;
const DISCARD: i32 = 0x1_0000;

fn discard(policy: &str) -> Result<i32> {
    Ok(match policy {
        "" => DISCARD,
        "once" => DISCARD | 0x2_0000,
        "pages" => DISCARD | 0x4_0000,
        other => return Err(Error::usage(format!("unknown policy '{other}'"))),
    })
}

fn priority(text: &str) -> Result<i32> {
    let value = text.parse::<i32>().ok().filter(|value| (-1..0x8000).contains(value));
    let value = value.ok_or_else(|| number::invalid(text.as_ref()))?;
    // The kernel's own choice is to take less and less.
    Ok(if value < 0 { 0 } else { PREFER | value })
}

fn swapon(cx: &mut Context<'_>) -> Result<Status> {
    let mut all = false;
    let mut skip_missing = false;
    let mut show = false;
    let mut verbose = false;
    let mut flags = 0;
    let mut arguments = cx.parse(&SWAP_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'a' => all = true,
            'e' => skip_missing = true,
            's' => show = true,
            'v' => verbose = true,
            'p' => flags |= priority(&arguments.text()?)?,
            'd' => flags |= discard(&arguments.text()?)?,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let operands = arguments.operands();
    if show || !all && operands.is_empty() {
        let path = "/proc/swaps";
        let text = std::fs::read(path).map_err(|error| Error::path(path, error))?;
        cx.stdout.put(&text)?;
        return Ok(Status::SUCCESS);
    }
    let mut wanted: Vec<(OsString, i32, bool)> =
        operands.into_iter().map(|device| (device, flags, skip_missing)).collect();
    if all {
        let active = active();
        for entry in table::read(table::WANTED)? {
            if entry.kind != "swap" || entry.has_option("noauto") {
                continue;
            }
            let own = options(&entry)?;
            let source = tags::device(&entry.source).unwrap_or_else(|_| entry.source.clone());
            if !active.contains(&table::real(&source)) {
                wanted.push((source, flags | own, skip_missing || entry.has_option("nofail")));
            }
        }
    }
    for (device, flags, may_be_missing) in wanted {
        let device = match tags::device(&device) {
            Err(_) if may_be_missing => continue,
            other => match cx.attempt(other)? {
                Some(device) => device,
                None => continue,
            },
        };
        if may_be_missing && !std::path::Path::new(&device).exists() {
            continue;
        }
        if verbose {
            writeln!(cx.stdout, "swapon {}", device.display())?;
        }
        let outcome = call(&device, |path| swap::start(path, flags));
        cx.attempt(outcome)?;
    }
    Ok(cx.status())
}

fn options(entry: &Entry) -> Result<i32> {
    let mut flags = 0;
    for option in entry.options.split(',') {
        match option.split_once('=').unwrap_or((option, "")) {
            ("pri", value) => flags |= priority(value)?,
            ("discard", value) => flags |= discard(value)?,
            _ => {}
        }
    }
    Ok(flags)
}

/// The active swap areas.
fn active() -> Vec<OsString> {
    let text = std::fs::read_to_string("/proc/swaps").unwrap_or_default();
    let first = |line: &str| line.split_ascii_whitespace().next().map(OsString::from);
    text.lines().skip(1).filter_map(first).collect()
}

fn swapoff(cx: &mut Context<'_>) -> Result<Status> {
    let mut all = false;
    let mut arguments = cx.parse(&SWAP_SPEC);
    while let Some(option) = arguments.next()? {
        all |= option == 'a';
    }
    let mut devices = arguments.operands_between(usize::from(!all), usize::MAX)?;
    if all {
        devices.extend(active());
    }
    for device in devices {
        let outcome = tags::device(&device).and_then(|device| call(&device, swap::stop));
        cx.attempt(outcome)?;
    }
    Ok(cx.status())
}

fn call(device: &OsStr, action: impl Fn(&std::ffi::CStr) -> std::io::Result<()>) -> Result<()> {
    let path = CString::new(device.as_bytes())
        .map_err(|_| Error::usage("a file name contains a NUL byte"))?;
    action(&path).map_err(|error| Error::path(device, error))
}
