//! `lspci`, `lsusb`, `lsscsi`: what hangs on the machine's buses, by sysfs.

use std::path::{Path, PathBuf};

use isobox_applet::{Applet, Context, Error, Result, Spec, Status};

/// The `lspci` applet, which lists PCI devices.
pub(crate) const LSPCI: Applet = Applet::new(
    "lspci",
    lspci,
    "[-mkn]\n\n\
     List PCI devices\n\n\
     \t-m\tMachine-readable output\n\
     \t-k\tShow kernel drivers",
);
/// The `lsusb` applet, which lists USB devices.
pub(crate) const LSUSB: Applet = Applet::new("lsusb", lsusb, "\n\nList USB devices");
/// The `lsscsi` applet, which lists SCSI devices.
pub(crate) const LSSCSI: Applet = Applet::new("lsscsi", lsscsi, "\n\nList SCSI devices");

const LSPCI_SPEC: Spec = Spec::new("mknv", "");
const NONE: Spec = Spec::new("v", "");

/// A directory of sysfs with a file for each fact.
struct Node(PathBuf);

impl Node {
    fn text(&self, file: &str) -> String {
        let bytes = std::fs::read(self.0.join(file)).unwrap_or_default();
        String::from_utf8_lossy(&bytes).trim().to_owned()
    }

    /// A number such as `0x8086`, as the digits behind the prefix.
    fn hex(&self, file: &str) -> String {
        let text = self.text(file);
        text.strip_prefix("0x").unwrap_or(&text).to_owned()
    }

    fn driver(&self) -> Option<String> {
        let link = std::fs::read_link(self.0.join("driver")).ok()?;
        Some(link.file_name()?.to_string_lossy().into_owned())
    }

    fn name(&self) -> String {
        self.0.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }
}

/// The devices of a bus, by name.
fn nodes(bus: &str) -> Result<Vec<Node>> {
    let path = Path::new("/sys/bus").join(bus).join("devices");
    let entries = std::fs::read_dir(&path).map_err(|error| Error::path(&path, error))?;
    let mut paths: Vec<PathBuf> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
    isobox_applet::order::sort(&mut paths);
    Ok(paths.into_iter().map(Node).collect())
}

fn lspci(cx: &mut Context<'_>) -> Result<Status> {
    let mut machine = false;
    let mut drivers = false;
    let mut arguments = cx.parse(&LSPCI_SPEC);
    while let Some(option) = arguments.next()? {
        machine |= option == 'm';
        drivers |= option == 'k';
    }
    arguments.operands_between(0, 0)?;
    for node in nodes("pci")? {
        let slot = node.name();
        // The domain is left out where there is only one.
        let slot = slot.strip_prefix("0000:").unwrap_or(&slot);
        let class = node.hex("class");
        let class = class.get(..4).unwrap_or(&class);
        let vendor = node.hex("vendor");
        let device = node.hex("device");
        let driver = node.driver().filter(|_| drivers);
        if machine {
            let own_vendor = node.hex("subsystem_vendor");
            let own_device = node.hex("subsystem_device");
            write!(
                cx.stdout,
                "{slot} \"Class {class}\" \"{vendor}\" \"{device}\" \"{own_vendor}\" \"{own_device}\""
            )?;
            if let Some(driver) = driver {
                write!(cx.stdout, " \"{driver}\"")?;
            }
        } else {
            write!(cx.stdout, "{slot} Class {class}: {vendor}:{device}")?;
            if let Some(driver) = driver {
                write!(cx.stdout, " {driver}")?;
            }
        }
        cx.stdout.put(b"\n")?;
    }
    Ok(Status::SUCCESS)
}

fn plain(cx: &mut Context<'_>) -> Result<()> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    arguments.operands_between(0, 0).map(|_| ())
}

fn lsusb(cx: &mut Context<'_>) -> Result<Status> {
    plain(cx)?;
    // A machine without the bus has no devices on it.
    for node in nodes("usb").unwrap_or_default() {
        let bus = node.text("busnum");
        let device = node.text("devnum");
        if device.is_empty() {
            // An interface of a device.
            continue;
        }
        let id = format!("{}:{}", node.text("idVendor"), node.text("idProduct"));
        let words = [node.text("manufacturer"), node.text("product")].join(" ");
        let line = format!("Bus {bus:0>3} Device {device:0>3}: ID {id} {}", words.trim());
        writeln!(cx.stdout, "{}", line.trim_end())?;
    }
    Ok(Status::SUCCESS)
}

fn lsscsi(cx: &mut Context<'_>) -> Result<Status> {
    const KINDS: [&str; 15] = [
        "disk", "tape", "printer", "process", "worm", "cd/dvd", "scanner", "optical", "mediumx",
        "comms", "(0xa)", "(0xb)", "storage", "enclosu", "sim dsk",
    ];
    plain(cx)?;
    for node in nodes("scsi").unwrap_or_default() {
        let Ok(kind) = node.text("type").parse::<usize>() else { continue };
        let kind = KINDS.get(kind).copied().unwrap_or("(unknown)");
        writeln!(
            cx.stdout,
            "[{}]\t{kind}\t{}\t{}\t{}",
            node.name(),
            node.text("vendor"),
            node.text("model"),
            node.text("rev"),
        )?;
    }
    Ok(Status::SUCCESS)
}
