//! `run`: boots a built system under QEMU.

use std::io::IsTerminal;
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};

use isopod_assemble::{Error, Format};
use isopod_base::files::FileError;
use isopod_command::{Operands, Parsed, boolean, list, text};
use isopod_vm::{
    Accelerator, Architecture, Console, Disk, DiskFormat, Forward, Kernel, Machine, Nic, Protocol,
    Uefi,
};

use crate::{Command, NO_LETTER, parse_size};

pub(crate) static RUN: Command = Command {
    names: &["run"],
    usage: "[qemu] [OPTIONS] PATH",
    summary: "Boot a built system under QEMU",
    details: "PATH is an output file, or the prefix of the output files. The terminal is the serial console, and Ctrl-A X ends QEMU. A reboot ends it too.",
    examples: &[
        ("run --publish 8080:80 web", "Boot web-kernel, with its port 80 at 127.0.0.1:8080"),
        ("run web-efi.qcow2", "Boot a disk through UEFI"),
    ],
    flags: &[&[
        text("cpus", NO_LETTER, "Number of CPUs").named("N").default("1"),
        text("mem", NO_LETTER, "Memory in MiB").named("SIZE").default("1024"),
        list(
            "publish",
            'p',
            "Forward a port: [IP:]HOST:GUEST[/udp]; the IP is 127.0.0.1 by default",
        )
        .named("PORTS"),
        list("disk", NO_LETTER, "Attach a disk: [file=]PATH[,size=SIZE][,format=raw|qcow2]")
            .named("DISK"),
        text("networking", NO_LETTER, "Network mode: user or none").named("MODE").default("user"),
        text("accel", NO_LETTER, "Accelerator: kvm or tcg (default: KVM if it works)")
            .named("NAME"),
        text("arch", NO_LETTER, "Architecture of the system").named("ARCH"),
        text("append", NO_LETTER, "Add to the command line of a directly booted kernel")
            .named("TEXT"),
        boolean("gui", NO_LETTER, "Open a display window"),
        boolean("uefi", NO_LETTER, "With a prefix, boot its UEFI disk"),
        boolean("bios", NO_LETTER, "Boot this ISO or disk with a BIOS, not with UEFI"),
        boolean("iso", NO_LETTER, "With a prefix, boot its ISO"),
        boolean("squashfs", NO_LETTER, "With a prefix, boot its SquashFS root"),
        boolean("kernel", NO_LETTER, "With a prefix, boot its kernel and initramfs"),
    ]],
    operands: Operands::Between(1, 2),
    run: |(), flags| run(&flags),
    ..Command::DEFAULT
};

fn invalid(flag: &str, value: &str) -> Error {
    Error::Input(format!("invalid --{flag} {value:?}; see isopod assemble run --help"))
}

fn run(flags: &Parsed) -> Result<(), Error> {
    let path = match flags.operands.as_slice() {
        [backend, _] if backend != "qemu" => {
            return Err(Error::Input(format!("the backend {backend} is not supported; use qemu")));
        }
        operands => &operands[operands.len() - 1],
    };
    let architecture = flags.get("arch").map_or(Ok(Architecture::HOST), |name| {
        Architecture::parse(name).ok_or_else(|| invalid("arch", name))
    })?;
    let accelerator = match flags.get("accel") {
        None | Some("kvm:tcg") => Accelerator::detect(architecture),
        Some("kvm") => Accelerator::Kvm,
        Some("tcg") => Accelerator::Tcg,
        Some(other) => return Err(invalid("accel", other)),
    };
    let mut machine = Machine::new(architecture, accelerator);
    machine.cpus = flags
        .get("cpus")
        .unwrap_or("1")
        .parse()
        .map_err(|_| invalid("cpus", &flags.text("cpus")))?;
    machine.memory_mib = parse_size(flags.get("mem").unwrap_or("1024"))? >> 20;
    machine.console =
        if std::io::stdin().is_terminal() { Console::Terminal } else { Console::Stdio };
    (machine.window, machine.exit_on_reboot) = (flags.on("gui"), true);
    let forwards = flags
        .list("publish")
        .iter()
        .map(|text| forward(text).ok_or_else(|| invalid("publish", text)));
    match flags.get("networking").unwrap_or("user") {
        "user" | "default" => machine.nics.push(Nic::user(forwards.collect::<Result<_, _>>()?)),
        "none" if !flags.given("publish") => {}
        other => return Err(invalid("networking", other)),
    }
    attach_system(&mut machine, path, flags)?;
    for text in flags.list("disk") {
        machine.disks.push(disk(text)?);
    }
    Err(machine.command().map_err(Error::other)?.exec().into())
}

/// Returns the format to boot and its main file.
fn detect(path: &str, flags: &Parsed) -> Result<(Format, PathBuf), Error> {
    let is_allowed = |format: Format| match format {
        Format::Tar | Format::Docker => false,
        _ if flags.on("iso") => format == Format::Iso,
        _ if flags.on("uefi") => matches!(format, Format::Raw | Format::Qcow2 | Format::Uki),
        _ if flags.on("squashfs") => matches!(format, Format::KernelRoot(_)),
        _ => !flags.on("kernel") || format == Format::KernelInitrd,
    };
    let mut candidates = Format::ALL.into_iter().filter(|(format, ..)| is_allowed(*format)).map(
        |(format, _, suffix)| {
            (
                format,
                PathBuf::from(format!("{}{suffix}", path.strip_suffix(suffix).unwrap_or(path))),
            )
        },
    );
    let by_extension = match Path::new(path).extension().and_then(|extension| extension.to_str()) {
        Some("iso") => Format::Iso,
        Some("qcow2") => Format::Qcow2,
        _ => Format::Raw,
    };
    let found = candidates
        .find(|(_, file)| file.is_file())
        .or(Path::new(path).is_file().then(|| (by_extension, path.into())));
    found.ok_or_else(|| {
        Error::Input(format!(
            "there is no bootable system at {path}; create one with isopod assemble build"
        ))
    })
}

/// Returns the disk for a file that boots with a BIOS. Most names do not tell, so `--bios` does.
fn bios_disk(path: &str, flags: &Parsed) -> Option<Disk> {
    let disk = |format| Some(Disk::new(path, format));
    match path.rsplit_once('.').map(|(_, extension)| extension) {
        Some("vhd") => disk(DiskFormat::Vhd),
        Some("vmdk") => disk(DiskFormat::Vmdk),
        _ if !flags.on("bios") && !path.ends_with("-bios.img") => None,
        Some("iso") => Some(Disk::cdrom(path)),
        Some("qcow2") => disk(DiskFormat::Qcow2),
        _ => disk(DiskFormat::Raw),
    }
}

fn attach_system(machine: &mut Machine, path: &str, flags: &Parsed) -> Result<(), Error> {
    if let Some(disk) = bios_disk(path, flags) {
        machine.disks.push(disk);
        return Ok(());
    }

    let (format, file) = detect(path, flags)?;
    let name = file.to_string_lossy().into_owned();
    let sibling = |suffix: &str| {
        PathBuf::from(format!("{}-{suffix}", name.rsplit_once('-').map_or("", |(base, _)| base)))
    };
    let direct = |initrd: PathBuf, root: &str| -> Result<_, Error> {
        let cmdline = crate::build::read_text(&sibling("cmdline"))?;
        let accelerator = machine.accelerator.kernel_arguments(machine.architecture);
        let cmdline = format!("{root}{} {accelerator} {}", cmdline.trim(), flags.text("append"));
        Ok(Some(Kernel {
            image: sibling("kernel"),
            initrd: Some(initrd).filter(|path| path.exists()),
            cmdline,
        }))
    };
    match format {
        Format::KernelRoot(_) => {
            machine.kernel = direct(sibling("early-initrd.img"), "root=/dev/vda ")?;
            machine.disks.push(Disk::new(file, DiskFormat::Raw).discarding_writes());
        }
        Format::Iso => machine.disks.push(Disk::cdrom(file)),
        Format::Raw => machine.disks.push(Disk::new(file, DiskFormat::Raw)),
        Format::Qcow2 => machine.disks.push(Disk::new(file, DiskFormat::Qcow2)),
        Format::Uki => {
            machine.kernel = Some(Kernel { image: file, initrd: None, cmdline: String::new() })
        }
        _ => machine.kernel = direct(file, "")?,
    }
    if matches!(format, Format::Iso | Format::Raw | Format::Qcow2 | Format::Uki) {
        machine.uefi = Some(Uefi::find(machine.architecture).map_err(Error::other)?);
    }
    Ok(())
}

fn forward(text: &str) -> Option<Forward> {
    let (ports, protocol) = match text.split_once('/') {
        Some((ports, "udp")) => (ports, Protocol::Udp),
        _ => (text.trim_end_matches("/tcp"), Protocol::Tcp),
    };
    let (host, guest) = ports.rsplit_once(':')?;
    let host = host.parse().or_else(|_| format!("{}:{host}", Ipv4Addr::LOCALHOST).parse()).ok()?;
    Some(Forward { protocol, host, guest_port: guest.parse().ok()? })
}

/// Parses `--disk`, and creates a missing raw disk of the given size.
fn disk(text: &str) -> Result<Disk, Error> {
    let mut path = Path::new("disk.img");
    let mut size = None;
    let mut format = DiskFormat::Raw;
    for part in text.split(',') {
        match part.split_once('=').unwrap_or(("file", part)) {
            ("file", value) => path = value.as_ref(),
            ("size", value) => size = Some(parse_size(value)?),
            ("format", "raw") => format = DiskFormat::Raw,
            ("format", "qcow2") => format = DiskFormat::Qcow2,
            _ => return Err(invalid("disk", text)),
        }
    }
    if let Some(size) = size.filter(|_| !path.exists()) {
        let mut file = std::fs::File::create_new(path).map_err(FileError::at("create", path))?;
        match format {
            DiskFormat::Qcow2 => isopod_boot_image::write_qcow2(
                &isopod_boot_image::SparseImage::new(size),
                &mut file,
            )?,
            _ => file.set_len(size)?,
        }
    }
    Ok(Disk::new(path, format))
}
