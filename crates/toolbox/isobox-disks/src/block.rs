//! `blockdev`, `blkdiscard`, `fstrim`, `fsfreeze`, `partprobe`, `freeramdisk`, `fdflush`, `eject`,
//! `volname`: single requests to disks and file systems.

use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::fs::{FileExt, FileTypeExt, OpenOptionsExt};

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number};
use isopod_sys::requests::{self, Exchange, command, exchange};

/// The `blockdev` applet, which queries and sets the properties of block devices.
pub(crate) const BLOCKDEV: Applet = Applet::new(
    "blockdev",
    blockdev,
    "OPTION... DEVICE...\n\n\
     Get or set block device parameters\n\n\
     \t--setro, --setrw\tSet read-only, read-write\n\
     \t--getro\n\
     \t--getss, --getpbsz\tGet the logical, physical sector size\n\
     \t--getbsz, --setbsz BYTES\tGet or set the block size\n\
     \t--getiomin, --getioopt\tGet the minimum, optimal I/O size\n\
     \t--getsz\tGet the size in 512-byte sectors\n\
     \t--getsize64\tGet the size in bytes\n\
     \t--getra, --setra SECTORS\tGet or set readahead\n\
     \t--flushbufs\tFlush buffers\n\
     \t--rereadpt\tReread the partition table",
)
.at(Place::Sbin);

const BLOCKDEV_SPEC: Spec = Spec::new(
    "qv",
    "setro setrw getro getss getpbsz getbsz setbsz= getiomin getioopt getsz|getsize getsize64 \
     getra setra= flushbufs rereadpt",
);
const OPT_SETRO: char = BLOCKDEV_SPEC.long_only("setro");
const OPT_SETRW: char = BLOCKDEV_SPEC.long_only("setrw");
const OPT_GETRO: char = BLOCKDEV_SPEC.long_only("getro");
const OPT_GETSS: char = BLOCKDEV_SPEC.long_only("getss");
const OPT_GETPBSZ: char = BLOCKDEV_SPEC.long_only("getpbsz");
const OPT_GETBSZ: char = BLOCKDEV_SPEC.long_only("getbsz");
const OPT_SETBSZ: char = BLOCKDEV_SPEC.long_only("setbsz");
const OPT_GETIOMIN: char = BLOCKDEV_SPEC.long_only("getiomin");
const OPT_GETIOOPT: char = BLOCKDEV_SPEC.long_only("getioopt");
const OPT_GETSZ: char = BLOCKDEV_SPEC.long_only("getsz");
const OPT_GETSIZE64: char = BLOCKDEV_SPEC.long_only("getsize64");
const OPT_GETRA: char = BLOCKDEV_SPEC.long_only("getra");
const OPT_SETRA: char = BLOCKDEV_SPEC.long_only("setra");
const OPT_FLUSHBUFS: char = BLOCKDEV_SPEC.long_only("flushbufs");
const OPT_REREADPT: char = BLOCKDEV_SPEC.long_only("rereadpt");

fn blockdev(cx: &mut Context<'_>) -> Result<Status> {
    let mut actions = Vec::new();
    let mut arguments = cx.parse(&BLOCKDEV_SPEC);
    while let Some(option) = arguments.next()? {
        let value = match option {
            OPT_SETBSZ | OPT_SETRA => number::unsigned(&arguments.value())?,
            'q' | 'v' => continue,
            _ => 0,
        };
        actions.push((option, value));
    }
    let devices = arguments.operands_between(1, usize::MAX)?;
    if actions.is_empty() {
        return Err(Error::usage("no action given"));
    }
    for device in &devices {
        let file = File::open(device).map_err(|error| Error::doing("can't open", device, error))?;
        for (action, value) in &actions {
            let shown = ask(&file, *action, *value).map_err(|error| Error::path(device, error))?;
            if let Some(shown) = shown {
                writeln!(cx.stdout, "{shown}")?;
            }
        }
    }
    Ok(Status::SUCCESS)
}

fn ask(file: &File, action: char, value: u64) -> std::io::Result<Option<u64>> {
    let small = |request: &Exchange<i32>| {
        exchange(file, request, 0).map(|value| u64::try_from(value).unwrap_or(0))
    };
    let other = |request: &Exchange<u32>| exchange(file, request, 0).map(u64::from);
    let set = |request: &Exchange<i32>, value: u64| {
        exchange(file, request, i32::try_from(value).unwrap_or(i32::MAX)).map(|_| None)
    };
    let answer = match action {
        OPT_SETRO => return set(&requests::SET_READ_ONLY, 1),
        OPT_SETRW => return set(&requests::SET_READ_ONLY, 0),
        OPT_SETBSZ => return set(&requests::SET_BLOCK_BYTES, value),
        OPT_SETRA => return command(file, &requests::SET_READ_AHEAD, value as usize).map(|_| None),
        OPT_FLUSHBUFS => return command(file, &requests::FLUSH_BUFFERS, 0).map(|_| None),
        OPT_REREADPT => return command(file, &requests::READ_PARTITIONS, 0).map(|_| None),
        OPT_GETRO => small(&requests::IS_READ_ONLY),
        OPT_GETSS => small(&requests::SECTOR_BYTES),
        OPT_GETPBSZ => other(&requests::PHYSICAL_SECTOR_BYTES),
        OPT_GETBSZ => small(&requests::BLOCK_BYTES),
        OPT_GETIOMIN => other(&requests::SMALLEST_IO_BYTES),
        OPT_GETIOOPT => other(&requests::BEST_IO_BYTES),
        OPT_GETSZ => exchange(file, &requests::DISK_BYTES, 0).map(|bytes| bytes / 512),
        OPT_GETSIZE64 => exchange(file, &requests::DISK_BYTES, 0),
        OPT_GETRA => exchange(file, &requests::READ_AHEAD, 0),
        _ => return Err(std::io::ErrorKind::Unsupported.into()),
    };
    answer.map(Some)
}

/// The `blkdiscard` applet, which discards a device's blocks.
pub(crate) const BLKDISCARD: Applet = Applet::new(
    "blkdiscard",
    blkdiscard,
    "[-fsvz] [-o OFFSET] [-l LENGTH] DEVICE\n\n\
     Discard sectors of DEVICE. Their data is lost\n\n\
     \t-o OFFSET\tStart at this byte offset\n\
     \t-l LENGTH\tNumber of bytes to discard\n\
     \t-s\tSecure discard\n\
     \t-z\tZero-fill instead of discarding\n\
     \t-f\tForce, even if DEVICE is in use\n\
     \t-v\tVerbose",
)
.at(Place::UsrBin);

const DISCARD_SPEC: Spec =
    Spec::new("fsvzo:l:p:", "force:f secure:s verbose:v zeroout:z offset=:o length=:l step=:p");

fn blkdiscard(cx: &mut Context<'_>) -> Result<Status> {
    let mut request = &requests::DISCARD;
    let mut offset = 0;
    let mut length = None;
    let mut force = false;
    let mut verbose = false;
    let mut arguments = cx.parse(&DISCARD_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'f' => force = true,
            'v' => verbose = true,
            's' => request = &requests::DISCARD_SECURELY,
            'z' => request = &requests::ZERO_OUT,
            'o' => offset = number::size(&arguments.value())?,
            'l' => length = Some(number::size(&arguments.value())?),
            // Accepted for compatibility; no effect.
            'p' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let device = &arguments.operands_between(1, 1)?[0];
    // Who opens a disk for himself is refused while it is mounted.
    let flags = if force { 0 } else { rustix::fs::OFlags::EXCL.bits().cast_signed() };
    let file = File::options()
        .read(true)
        .write(true)
        .custom_flags(flags)
        .open(device)
        .map_err(|error| Error::doing("can't open", device, error))?;
    let fail = |error| Error::path(device, error);
    if !file.metadata().map_err(fail)?.file_type().is_block_device() {
        return Err(Error::message(format!("{}: not a block device", device.display())));
    }
    let size = exchange(&file, &requests::DISK_BYTES, 0).map_err(fail)?;
    let length = length.unwrap_or(u64::MAX).min(size.saturating_sub(offset));
    exchange(&file, request, [offset, length]).map_err(fail)?;
    if verbose {
        writeln!(
            cx.stdout,
            "{}: Discarded {length} bytes from the offset {offset}",
            device.display()
        )?;
    }
    Ok(Status::SUCCESS)
}

/// The `fstrim` applet, which discards a file system's unused blocks.
pub(crate) const FSTRIM: Applet = Applet::new(
    "fstrim",
    fstrim,
    "[-av] [-o OFFSET] [-l LENGTH] [-m LEAST] [DIR]\n\n\
     Discard unused blocks of a mounted file system\n\n\
     \t-a\tTrim all mounted file systems\n\
     \t-o OFFSET\tStart at this byte offset\n\
     \t-l LENGTH\tNumber of bytes to discard\n\
     \t-m BYTES\tMinimum extent length\n\
     \t-v\tVerbose",
)
.at(Place::Sbin);

const TRIM_SPEC: Spec =
    Spec::new("avAo:l:m:", "all:a fstab:A verbose:v offset=:o length=:l minimum=:m");

fn fstrim(cx: &mut Context<'_>) -> Result<Status> {
    let mut all = false;
    let mut verbose = false;
    let mut range = [0, u64::MAX, 0];
    let mut arguments = cx.parse(&TRIM_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'v' => verbose = true,
            'o' => range[0] = number::size(&arguments.value())?,
            'l' => range[1] = number::size(&arguments.value())?,
            'm' => range[2] = number::size(&arguments.value())?,
            'a' | 'A' => all = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let mut targets = arguments.operands_between(usize::from(!all), usize::from(!all))?;
    if all {
        let mut sources = Vec::new();
        for entry in crate::table::mounted() {
            let is_new = !sources.contains(&entry.source);
            if is_new
                && entry.source.as_encoded_bytes().starts_with(b"/dev/")
                && !entry.has_option("ro")
            {
                sources.push(entry.source);
                targets.push(entry.target);
            }
        }
    }
    for target in &targets {
        let outcome = File::open(target).and_then(|file| exchange(&file, &requests::TRIM, range));
        match outcome {
            Ok([_, bytes, _]) if verbose => {
                writeln!(cx.stdout, "{}: {bytes} bytes trimmed", target.display())?;
            }
            Ok(_) => {}
            // Many disks have no use for it.
            Err(error) if all && error.kind() == std::io::ErrorKind::Unsupported => {}
            Err(error) => cx.report(&Error::path(target, error)),
        }
    }
    Ok(cx.status())
}

/// The `fsfreeze` applet, which suspends or resumes writes to a file system.
pub(crate) const FSFREEZE: Applet = Applet::new(
    "fsfreeze",
    fsfreeze,
    "--[un]freeze DIR\n\nSuspend or resume writes to a file system",
)
.at(Place::UsrSbin);

const FREEZE_SPEC: Spec = Spec::new("fu", "freeze:f unfreeze:u");

fn fsfreeze(cx: &mut Context<'_>) -> Result<Status> {
    let mut request = None;
    let mut arguments = cx.parse(&FREEZE_SPEC);
    while let Some(option) = arguments.next()? {
        request = Some(if option == 'f' { &requests::FREEZE } else { &requests::THAW });
    }
    let target = &arguments.operands_between(1, 1)?[0];
    let request = request.ok_or_else(|| Error::usage("--freeze or --unfreeze is required"))?;
    File::open(target)
        .and_then(|file| exchange(&file, request, 0))
        .map_err(|error| Error::path(target, error))?;
    Ok(Status::SUCCESS)
}

/// The `partprobe` applet, which makes the kernel reread partition tables.
pub(crate) const PARTPROBE: Applet = Applet::new(
    "partprobe",
    partprobe,
    "DEVICE...\n\nMake the kernel reread the partition tables of DEVICEs",
)
.at(Place::UsrSbin);
/// The `freeramdisk` applet, which frees a RAM disk.
pub(crate) const FREERAMDISK: Applet =
    Applet::new("freeramdisk", freeramdisk, "DEVICE\n\nFree the memory of an unused RAM disk")
        .at(Place::Sbin);
/// The `fdflush` applet, which forces the detection of a floppy disk change.
pub(crate) const FDFLUSH: Applet =
    Applet::new("fdflush", fdflush, "DEVICE\n\nForce a drive to detect a disk change")
        .at(Place::Bin);

const NONE: Spec = Spec::new("", "");

fn send_to_all(cx: &mut Context<'_>, request: &requests::Command, most: usize) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    for device in arguments.operands_between(1, most)? {
        let outcome = open_drive(&device)
            .and_then(|file| command(&file, request, 0))
            .map_err(|error| Error::path(&device, error));
        cx.attempt(outcome)?;
    }
    Ok(cx.status())
}

/// Without waiting for a disk in the drive.
fn open_drive(device: &OsStr) -> std::io::Result<File> {
    let flags = rustix::fs::OFlags::NONBLOCK.bits().cast_signed();
    File::options().read(true).custom_flags(flags).open(device)
}

fn partprobe(cx: &mut Context<'_>) -> Result<Status> {
    send_to_all(cx, &requests::READ_PARTITIONS, usize::MAX)
}

fn freeramdisk(cx: &mut Context<'_>) -> Result<Status> {
    send_to_all(cx, &requests::FLUSH_BUFFERS, 1)
}

fn fdflush(cx: &mut Context<'_>) -> Result<Status> {
    send_to_all(cx, &requests::FLUSH_FLOPPY, 1)
}

/// The `eject` applet, which ejects removable media.
pub(crate) const EJECT: Applet = Applet::new(
    "eject",
    eject,
    "[-tT] [DEVICE]\n\n\
     Eject the medium in DEVICE (default /dev/cdrom)\n\n\
     \t-t\tClose the tray\n\
     \t-T\tToggle the tray",
);

const EJECT_SPEC: Spec = Spec::new("tTs", "trayclose:t traytoggle:T");

fn eject(cx: &mut Context<'_>) -> Result<Status> {
    const IS_OPEN: i32 = 2;
    let mut action = 'e';
    let mut arguments = cx.parse(&EJECT_SPEC);
    while let Some(option) = arguments.next()? {
        action = option;
    }
    let device = arguments.operands_between(0, 1)?.pop().unwrap_or_else(|| "/dev/cdrom".into());
    let fail = |error| Error::path(&device, error);
    let drive = open_drive(&device).map_err(fail)?;
    let closes = match action {
        't' => true,
        'T' => command(&drive, &requests::DRIVE_STATUS, 0).map_err(fail)? == IS_OPEN,
        _ => false,
    };
    if closes {
        command(&drive, &requests::CLOSE_TRAY, 0).map_err(fail)?;
    } else {
        // Some drives keep their door locked after a disk was mounted.
        command(&drive, &requests::LOCK_DOOR, 0).ok();
        command(&drive, &requests::EJECT, 0).map_err(fail)?;
    }
    Ok(Status::SUCCESS)
}

/// The `volname` applet, which prints a CD's volume name.
pub(crate) const VOLNAME: Applet = Applet::new(
    "volname",
    volname,
    "[DEVICE]\n\nPrint the ISO 9660 volume name (default device: /dev/cdrom)",
);

fn volname(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    let device = arguments.operands_between(0, 1)?.pop().unwrap_or_else(|| "/dev/cdrom".into());
    let mut name = [0; 32];
    File::open(&device)
        .and_then(|file| file.read_exact_at(&mut name, 32_808))
        .map_err(|error| Error::path(&device, error))?;
    cx.stdout.put(&name)?;
    cx.stdout.put(b"\n")?;
    Ok(Status::SUCCESS)
}
