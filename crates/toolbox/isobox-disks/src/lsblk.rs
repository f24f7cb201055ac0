//! `lsblk`: block devices, as a tree; `rdev`: that of the root.

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number};

use crate::devices::{self, Device};
use crate::table::{self, Entry};
use crate::{columns, probe};

/// The `lsblk` applet, which lists block devices.
pub(crate) const LSBLK: Applet = Applet::new(
    "lsblk",
    lsblk,
    "[-abdflnpr] [-o COLUMN,...] [DEVICE]...\n\n\
     List block devices\n\n\
     \t-a\tInclude empty devices\n\
     \t-b\tSizes in bytes\n\
     \t-d\tOmit partitions and holders\n\
     \t-e LIST\tLeave out devices with these major numbers\n\
     \t-I LIST\tList only devices with these major numbers\n\
     \t-f\tShow file system information\n\
     \t-l\tList format\n\
     \t-n\tNo header\n\
     \t-p\tPrint full device paths\n\
     \t-r\tRaw format\n\
     \t-o\tColumns: NAME MAJ:MIN RM SIZE RO TYPE MOUNTPOINTS FSTYPE LABEL UUID PARTLABEL \
     PARTUUID\n\
     \t\tMODEL SERIAL KNAME PKNAME PATH TRAN",
)
.at(Place::Bin);

const SPEC: Spec = Spec::new(
    "abdflnpro:me:I:",
    "all:a bytes:b nodeps:d fs:f list:l noheadings:n paths:p raw:r output=:o exclude=:e \
     include=:I",
);

#[derive(Default)]
struct Settings {
    all: bool,
    bytes: bool,
    alone: bool,
    flat: bool,
    paths: bool,
    names: Vec<String>,
    /// The major numbers of the devices to leave out.
    excluded: Vec<u64>,
    /// The major numbers of the only devices to list, unless it is empty.
    included: Vec<u64>,
}

fn lsblk(cx: &mut Context<'_>) -> Result<Status> {
    let mut settings = Settings::default();
    let mut wanted = "NAME,MAJ:MIN,RM,SIZE,RO,TYPE,MOUNTPOINTS".to_owned();
    let mut header = true;
    let mut raw = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'a' => settings.all = true,
            'b' => settings.bytes = true,
            'd' => settings.alone = true,
            'f' => wanted = "NAME,FSTYPE,LABEL,UUID,MOUNTPOINTS".to_owned(),
            'l' => settings.flat = true,
            'n' => header = false,
            'p' => settings.paths = true,
            'r' => (raw, settings.flat) = (true, true),
            'o' => wanted = arguments.text()?,
            'e' => settings.excluded.extend(major_numbers(&arguments.text()?)?),
            'I' => settings.included.extend(major_numbers(&arguments.text()?)?),
            // Accepted for compatibility; no effect.
            'm' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    settings.names = wanted.split(',').map(str::to_ascii_uppercase).collect();
    let mounted = table::mounted();
    let mut rows = Vec::new();
    let operands = arguments.operands();
    if operands.is_empty() {
        // Whatever lies on another device is shown below that one.
        for device in devices::all() {
            let is_top = device.text("partition").is_none() && device.list("slaves").is_empty();
            if is_top && settings.lists(&device) {
                settings.add(&device, "", "", &mounted, &mut rows)?;
            }
        }
    }
    for operand in &operands {
        match devices::of_path(operand) {
            Some(device) => settings.add(&device, "", "", &mounted, &mut rows)?,
            None => {
                cx.report(&Error::message(format!("{}: not a block device", operand.display())))
            }
        }
    }
    if rows.is_empty() {
        return Ok(cx.status());
    }
    if raw {
        for row in header.then_some(&settings.names).into_iter().chain(&rows) {
            let cells: Vec<String> = row.iter().map(|cell| cell.replace(' ', "\\x20")).collect();
            writeln!(cx.stdout, "{}", cells.join(" ").trim_end())?;
        }
    } else {
        let right = |name: &str| matches!(name, "SIZE" | "RM" | "RO" | "MAJ:MIN");
        columns::put(cx, &settings.names, &rows, header, &right)?;
    }
    Ok(cx.status())
}

fn major_numbers(list: &str) -> Result<Vec<u64>> {
    list.split(',').map(|major| number::unsigned(major.as_ref())).collect()
}

impl Settings {
    /// Returns whether a device at the top of the tree is listed.
    fn lists(&self, device: &Device) -> bool {
        let numbers = device.text("dev").unwrap_or_default();
        let major = numbers.split(':').next().and_then(|major| major.parse().ok());
        let is_among = |majors: &[u64]| major.is_some_and(|major| majors.contains(&major));

        let is_selected = match (&self.included[..], &self.excluded[..]) {
            ([], []) => self.all || !device.name.starts_with("ram"),
            ([], excluded) => !is_among(excluded),
            (included, _) => is_among(included),
        };
        is_selected && (self.all || device.bytes() > 0)
    }

    /// Adds a device and all that lies on it. `branch` stands in front of its name, `below` in
    /// front of those below.
    fn add(
        &self,
        device: &Device,
        branch: &str,
        below: &str,
        mounted: &[Entry],
        rows: &mut Vec<Vec<String>>,
    ) -> Result<()> {
        rows.push(self.row(device, branch, mounted)?);
        if self.alone {
            return Ok(());
        }
        let mut children = device.partitions();
        children.extend(device.list("holders").iter().map(|name| Device::new(name)));
        for (index, child) in children.iter().enumerate() {
            let is_last = index + 1 == children.len();
            let (branch, next) = match (self.flat, is_last) {
                (true, _) => ("", ""),
                (_, true) => ("└─", "  "),
                _ => ("├─", "│ "),
            };
            self.add(child, &format!("{below}{branch}"), &format!("{below}{next}"), mounted, rows)?;
        }
        Ok(())
    }

    fn row(&self, device: &Device, branch: &str, mounted: &[Entry]) -> Result<Vec<String>> {
        let path = device.path();
        let found = self
            .names
            .iter()
            .any(|name| matches!(name.as_str(), "FSTYPE" | "LABEL" | "UUID"))
            .then(|| probe::file(path.as_os_str()))
            .flatten()
            .unwrap_or_default();
        let part = || devices::partition(path.as_os_str());
        let text = |file: &str| device.text(file).unwrap_or_default();
        let name = || {
            let name = path.strip_prefix("/dev/mapper").or_else(|_| path.strip_prefix("/dev"));
            if self.paths {
                path.display().to_string()
            } else {
                name.unwrap_or(&path).display().to_string()
            }
        };
        self.names
            .iter()
            .map(|column| {
                Ok(match column.as_str() {
                    "NAME" => format!("{branch}{}", name()),
                    "KNAME" => device.name.clone(),
                    "PATH" => path.display().to_string(),
                    "PKNAME" => device.disk().map(|disk| disk.name).unwrap_or_default(),
                    "MAJ:MIN" => text("dev"),
                    "RM" => {
                        text("removable").replace(' ', "").chars().next().unwrap_or('0').to_string()
                    }
                    "RO" => text("ro"),
                    "SIZE" if self.bytes => device.bytes().to_string(),
                    "SIZE" => number::human(device.bytes(), 1024).replace(".0", ""),
                    "TYPE" => kind(device),
                    "MOUNTPOINT" | "MOUNTPOINTS" => mount_points(device, mounted),
                    "FSTYPE" => found.kind.to_owned(),
                    "LABEL" => found.label.clone(),
                    "UUID" => found.uuid.clone(),
                    "PARTLABEL" => part().map(|part| part.label).unwrap_or_default(),
                    "PARTUUID" => part().map(|part| part.uuid).unwrap_or_default(),
                    "MODEL" => text("device/model"),
                    "SERIAL" => device
                        .text("device/serial")
                        .or_else(|| device.text("serial"))
                        .unwrap_or_default(),
                    "TRAN" => transport(device),
                    _ => return Err(Error::usage(format!("unknown column '{column}'"))),
                })
            })
            .collect()
    }
}

/// The `rdev` applet, which prints the root file system's device.
pub(crate) const RDEV: Applet =
    Applet::new("rdev", rdev, "\n\nShow the device of the root file system").at(Place::UsrSbin);

const NONE: Spec = Spec::new("", "");

fn rdev(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    arguments.operands_between(0, 0)?;
    let number = rustix::fs::stat("/").map_err(|errno| Error::path("/", errno))?.st_dev;
    let name = format!("{}:{}", rustix::fs::major(number), rustix::fs::minor(number));
    let found =
        devices::all().into_iter().find(|device| device.text("dev").as_ref() == Some(&name));
    let Some(device) = found else { return Ok(Status::FAILURE) };
    writeln!(cx.stdout, "{} /", device.path().display())?;
    Ok(Status::SUCCESS)
}

fn kind(device: &Device) -> String {
    if device.text("partition").is_some() {
        return "part".to_owned();
    }
    // Volumes of LVM, encrypted disks and the like say whose they are.
    if let Some(id) = device.text("dm/uuid") {
        return id.split('-').next().unwrap_or("dm").to_ascii_lowercase();
    }
    let name = device.name.trim_end_matches(|letter: char| letter.is_ascii_digit());
    match name {
        "loop" => "loop".to_owned(),
        "sr" => "rom".to_owned(),
        "md" => device.text("md/level").unwrap_or_else(|| "md".to_owned()),
        _ => "disk".to_owned(),
    }
}

fn transport(device: &Device) -> String {
    let link = std::fs::canonicalize(format!("/sys/class/block/{}", device.name));
    let link = link.unwrap_or_default().display().to_string();
    ["usb", "nvme", "virtio", "ata"]
        .into_iter()
        .find(|bus| link.contains(&format!("/{bus}")))
        .unwrap_or_default()
        .to_owned()
}

/// By the device's number, which names and links do not change.
fn mount_points(device: &Device, mounted: &[Entry]) -> String {
    let own = device.path();
    let mut found: Vec<String> = mounted
        .iter()
        .filter(|entry| table::real(&entry.source) == own || entry.source == own)
        .map(|entry| entry.target.display().to_string())
        .collect();
    let swaps = std::fs::read_to_string("/proc/swaps").unwrap_or_default();
    if swaps.lines().any(|line| line.split_ascii_whitespace().next() == own.to_str()) {
        found.push("[SWAP]".to_owned());
    }
    found.dedup();
    found.join(",")
}
