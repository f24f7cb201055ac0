//! `losetup`: files as block devices.

use std::ffi::{OsStr, OsString};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number};
use isopod_sys::loop_device::{self, LoopDevice, Setup};
use isopod_sys::requests;

use crate::{devices, table};

/// The `losetup` applet, which manages loop devices.
pub(crate) const LOSETUP: Applet = Applet::new(
    "losetup",
    losetup,
    "[-rP] [-o OFFSET] {-f [--show] | DEVICE} FILE\n   \
     or: losetup -d DEVICE... | -D | -c DEVICE\n   \
     or: losetup [-a] [-l] [-j FILE] [-f] [DEVICE]\n\n\
     Set up, list or detach loop devices\n\n\
     \t-f\tUse the first free device; without FILE, print its name\n\
     \t--show\tPrint the device name after setup\n\
     \t-o OFFSET\tStart at OFFSET in FILE\n\
     \t--sizelimit BYTES\tLimit the device to BYTES\n\
     \t-b BYTES\tLogical sector size\n\
     \t-L\tReuse a device with the same part of FILE, and refuse an overlap\n\
     \t-r\tRead-only\n\
     \t-P\tScan for partitions\n\
     \t--direct-io\tOpen FILE with O_DIRECT\n\
     \t-d\tDetach DEVICEs\n\
     \t-D\tDetach all\n\
     \t-c\tReread the size of the backing file\n\
     \t-a\tList all used devices\n\
     \t-j FILE\tList the devices backed by FILE\n\
     \t-l\tTable output",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new(
    "afrPo:b:dDcj:lLnvO:",
    "all:a find:f show read-only:r partscan:P offset=:o sizelimit= sector-size=:b direct-io=? \
     detach:d detach-all:D set-capacity:c associated=:j list:l noheadings:n output=:O verbose:v \
     nooverlap:L",
);
const OPT_SHOW: char = SPEC.long_only("show");
const OPT_SIZELIMIT: char = SPEC.long_only("sizelimit");
const OPT_DIRECT_IO: char = SPEC.long_only("direct-io");

fn losetup(cx: &mut Context<'_>) -> Result<Status> {
    let mut setup = Setup::default();
    let mut action = None;
    let mut find = false;
    let mut show = false;
    let mut refuses_overlap = false;
    let mut of_file = None;
    let mut as_table = false;
    let mut header = true;
    let mut columns = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'f' => find = true,
            OPT_SHOW => show = true,
            'r' => setup.flags |= loop_device::READ_ONLY,
            'P' => setup.flags |= loop_device::PARTITIONS,
            OPT_DIRECT_IO if arguments.optional_value().is_none_or(|value| value != "off") => {
                setup.flags |= loop_device::DIRECT_IO;
            }
            'o' => setup.offset = number::size(&arguments.value())?,
            OPT_SIZELIMIT => setup.size_limit = number::size(&arguments.value())?,
            'b' => {
                let text = arguments.value();
                let bytes = u32::try_from(number::size(&text)?);
                setup.sector_bytes = bytes.map_err(|_| number::invalid(&text))?;
            }
            'j' => of_file = Some(table::real(&arguments.value())),
            'l' => as_table = true,
            'n' => header = false,
            'O' => (as_table, columns) = (true, Some(arguments.text()?)),
            'd' | 'D' | 'c' | 'a' => action = Some(option),
            'L' => refuses_overlap = true,
            // Accepted for compatibility; no effect.
            'v' | OPT_DIRECT_IO => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let mut operands = arguments.operands();
    match action {
        Some('d' | 'c') => {
            if operands.is_empty() {
                return Err(Error::usage("no device given"));
            }
            let request =
                if action == Some('d') { &requests::LOOP_DETACH } else { &requests::LOOP_RESIZE };
            for device in &operands {
                let outcome = send(device, request);
                cx.attempt(outcome)?;
            }
            return Ok(cx.status());
        }
        Some('D') => {
            for device in in_use() {
                let outcome = send(&device.path, &requests::LOOP_DETACH);
                cx.attempt(outcome)?;
            }
            return Ok(cx.status());
        }
        _ => {}
    }
    let device = match (find, operands.len()) {
        (true, 0) => {
            let free =
                loop_device::free().map_err(|error| Error::path("/dev/loop-control", error))?;
            writeln!(cx.stdout, "{}", free.display())?;
            return Ok(Status::SUCCESS);
        }
        (true, 1) => None,
        (false, 2) => Some(operands.remove(0)),
        (false, 0 | 1) => {
            let mut found = in_use();
            found.retain(|device| of_file.as_ref().is_none_or(|file| device.file == *file));
            if let Some(one) = operands.first() {
                found.retain(|device| device.path == *one);
                if found.is_empty() {
                    return Err(Error::path(one, rustix::io::Errno::NXIO));
                }
            }
            return list(cx, &found, as_table, header, columns.as_deref());
        }
        _ => return Err(Error::usage("too many arguments")),
    };

    let file = &operands[0];
    let overlap = refuses_overlap.then(|| overlapping(file, &setup)).flatten();
    let path = match overlap {
        None => attach(device.as_deref(), file, setup)?.path().as_os_str().to_owned(),
        Some(used) if device.is_none() && can_reuse(&used.setup, &setup) => used.path,
        Some(_) => {
            let file = file.display();
            return Err(Error::message(format!("{file}: overlapping loop device exists")));
        }
    };
    if show {
        writeln!(cx.stdout, "{}", path.display())?;
    }
    Ok(Status::SUCCESS)
}

/// Returns a device that already has some of these bytes of a file.
fn overlapping(file: &OsStr, setup: &Setup) -> Option<Used> {
    let end = |setup: &Setup| match setup.size_limit {
        0 => u64::MAX,
        limit => setup.offset.saturating_add(limit),
    };
    let file = table::real(file);
    in_use().into_iter().find(|used| {
        used.file == file && used.setup.offset < end(setup) && setup.offset < end(&used.setup)
    })
}

/// Returns whether a device has exactly the requested bytes, and is writable if it must be.
fn can_reuse(existing: &Setup, requested: &Setup) -> bool {
    let is_writable = |setup: &Setup| setup.flags & loop_device::READ_ONLY == 0;
    existing.offset == requested.offset
        && existing.size_limit == requested.size_limit
        && (is_writable(existing) || !is_writable(requested))
}

fn attach(device: Option<&OsStr>, path: &OsStr, mut setup: Setup) -> Result<LoopDevice> {
    let open = |writable| std::fs::File::options().read(true).write(writable).open(path);
    let file = open(setup.flags & loop_device::READ_ONLY == 0).or_else(|error| {
        setup.flags |= loop_device::READ_ONLY;
        open(false).map_err(|_| error)
    });
    let file = file.map_err(|error| Error::path(path, error))?;
    setup.name = table::real(path).as_bytes().to_vec();
    match device {
        Some(device) => LoopDevice::attach_at(device.as_ref(), file.as_fd(), &setup)
            .map_err(|error| Error::path(device, error)),
        None => {
            LoopDevice::attach_part(file.as_fd(), &setup).map_err(|error| Error::path(path, error))
        }
    }
}

fn send(device: &OsStr, request: &requests::Command) -> Result<()> {
    let file = std::fs::File::open(device).map_err(|error| Error::path(device, error))?;
    requests::command(&file, request, 0).map_err(|error| Error::path(device, error))?;
    Ok(())
}

/// A device in use.
struct Used {
    path: OsString,
    file: OsString,
    setup: Setup,
    sector_bytes: u64,
}

fn in_use() -> Vec<Used> {
    devices::all()
        .into_iter()
        .filter(|device| device.name.starts_with("loop") && device.text("partition").is_none())
        .filter_map(|device| {
            let file = device.text("loop/backing_file")?;
            let flag = |name: &str, flag| if device.number(name) == 1 { flag } else { 0 };
            Some(Used {
                path: device.path().into(),
                file: file.into(),
                setup: Setup {
                    offset: device.number("loop/offset"),
                    size_limit: device.number("loop/sizelimit"),
                    flags: flag("ro", loop_device::READ_ONLY)
                        | flag("loop/autoclear", loop_device::AUTOCLEAR)
                        | flag("loop/partscan", loop_device::PARTITIONS)
                        | flag("loop/dio", loop_device::DIRECT_IO),
                    ..Setup::default()
                },
                sector_bytes: device.number("queue/logical_block_size"),
            })
        })
        .collect()
}

/// Returns the loop devices that are backed by `file`.
pub(crate) fn devices_of(file: &OsStr) -> Vec<OsString> {
    in_use().into_iter().filter(|device| device.file == file).map(|device| device.path).collect()
}

const COLUMNS: &str = "NAME,SIZELIMIT,OFFSET,AUTOCLEAR,RO,BACK-FILE,DIO,LOG-SEC";

fn list(
    cx: &mut Context<'_>,
    found: &[Used],
    as_table: bool,
    header: bool,
    columns: Option<&str>,
) -> Result<Status> {
    if !as_table {
        for device in found {
            cx.stdout.put(device.path.as_bytes())?;
            write!(cx.stdout, ": {} ", device.setup.offset)?;
            cx.stdout.put(&[device.file.as_bytes(), b"\n"].concat())?;
        }
        return Ok(Status::SUCCESS);
    }
    let names: Vec<String> =
        columns.unwrap_or(COLUMNS).split(',').map(str::to_ascii_uppercase).collect();
    let mut rows = Vec::new();
    for device in found {
        let flag = |flag| u8::from(device.setup.flags & flag != 0).to_string();
        let row: Option<Vec<String>> = names
            .iter()
            .map(|name| {
                Some(match name.as_str() {
                    "NAME" => device.path.display().to_string(),
                    "SIZELIMIT" => device.setup.size_limit.to_string(),
                    "OFFSET" => device.setup.offset.to_string(),
                    "AUTOCLEAR" => flag(loop_device::AUTOCLEAR),
                    "PARTSCAN" => flag(loop_device::PARTITIONS),
                    "RO" => flag(loop_device::READ_ONLY),
                    "BACK-FILE" => device.file.display().to_string(),
                    "DIO" => flag(loop_device::DIRECT_IO),
                    "LOG-SEC" => device.sector_bytes.to_string(),
                    _ => return None,
                })
            })
            .collect();
        rows.push(row.ok_or_else(|| Error::usage(format!("columns are {COLUMNS},PARTSCAN")))?);
    }
    if !rows.is_empty() {
        let right = |name: &str| !matches!(name, "NAME" | "BACK-FILE");
        crate::columns::put(cx, &names, &rows, header, &right)?;
    }
    Ok(Status::SUCCESS)
}
