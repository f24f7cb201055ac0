//! Translation of a machine's description to QEMU's command line.

use std::ffi::OsString;
use std::path::Path;

use crate::{
    Accelerator, Architecture, Console, Disk, DiskBus, DiskFormat, Error, Machine, Network, Nic,
    Protocol,
};

#[derive(Default)]
struct Arguments(Vec<OsString>);

impl Arguments {
    fn add(&mut self, option: &str, value: impl Into<OsString>) {
        self.0.extend([option.into(), value.into()]);
    }
}

pub(crate) fn build(machine: &Machine) -> Result<Vec<OsString>, Error> {
    let mut out = Arguments(vec!["-nodefaults".into(), "-no-user-config".into()]);
    add_board(&mut out, machine);
    add_boot(&mut out, machine)?;
    // NICs come first, so that no other device takes a slot that one of them asks for.
    for (index, nic) in machine.nics.iter().enumerate() {
        add_nic(&mut out, index, nic)?;
    }
    add_disks(&mut out, machine)?;
    // Without it an emulated guest can wait for minutes before it has entropy.
    out.add("-device", "virtio-rng-pci");
    for (name, file) in &machine.fw_cfg {
        out.add("-fw_cfg", format!("name={},file={}", name.replace(',', ",,"), escape(file)?));
    }
    add_control(&mut out, machine)?;
    out.0.extend(machine.extra_arguments.iter().cloned());
    Ok(out.0)
}

fn add_board(out: &mut Arguments, machine: &Machine) {
    let board = match machine.architecture {
        Architecture::X86_64 => "q35",
        Architecture::Aarch64 => "virt,gic-version=max",
    };
    if machine.shared_memory {
        let size = machine.memory_mib;
        out.add("-object", format!("memory-backend-memfd,id=ram,size={size}M,share=on"));
        out.add("-M", format!("{board},memory-backend=ram"));
    } else {
        out.add("-M", board);
    }
    let (accelerator, cpu) = match (machine.accelerator, machine.architecture) {
        (Accelerator::Kvm, _) => ("kvm", "host"),
        // Five-level paging and `rep movsb`, which a guest prefers if it has them, emulate slowly.
        (Accelerator::Tcg, Architecture::X86_64) => ("tcg", "max,la57=off,erms=off,fsrm=off"),
        // The architected algorithm for pointer authentication is very slow to emulate.
        (Accelerator::Tcg, Architecture::Aarch64) => ("tcg", "max,pauth-impdef=on"),
    };
    out.add("-accel", accelerator);
    out.add("-cpu", machine.cpu_model.as_deref().unwrap_or(cpu));
    out.add("-smp", machine.cpus.to_string());
    out.add("-m", machine.memory_mib.to_string());
}

fn add_boot(out: &mut Arguments, machine: &Machine) -> Result<(), Error> {
    if let Some(uefi) = &machine.uefi {
        if let Some(variables) = &uefi.variables {
            let code = escape(&uefi.code)?;
            out.add("-drive", format!("if=pflash,format=raw,readonly=on,file={code}"));
            out.add("-drive", format!("if=pflash,{}", drive_options(variables)?));
        } else {
            out.add("-bios", &uefi.code);
        }
    }
    if let Some(kernel) = &machine.kernel {
        out.add("-kernel", &kernel.image);
        if let Some(initrd) = &kernel.initrd {
            out.add("-initrd", initrd);
        }
        out.add("-append", &kernel.cmdline);
    } else if machine.uefi.is_none() && machine.architecture == Architecture::Aarch64 {
        return Err(Error::Invalid("an aarch64 machine needs a kernel or UEFI firmware".into()));
    }
    Ok(())
}

fn add_disks(out: &mut Arguments, machine: &Machine) -> Result<(), Error> {
    if machine.disks.iter().any(|disk| matches!(disk.bus, DiskBus::Scsi | DiskBus::Cdrom)) {
        out.add("-device", "virtio-scsi-pci,id=scsi");
    }
    let mut sata_ports = 0..6;
    for (index, disk) in machine.disks.iter().enumerate() {
        let device = match disk.bus {
            DiskBus::Virtio => "virtio-blk-pci".to_owned(),
            DiskBus::Scsi => "scsi-hd,bus=scsi.0".to_owned(),
            DiskBus::Cdrom => "scsi-cd,bus=scsi.0".to_owned(),
            DiskBus::Nvme => format!("nvme,serial=disk{index}"),
            DiskBus::Sata => match sata_ports.next() {
                Some(port) => format!("ide-hd,bus=ide.{port}"),
                None => return Err(Error::Invalid("a machine has at most 6 SATA disks".into())),
            },
        };
        out.add("-drive", format!("if=none,id=disk{index},{}", drive_options(disk)?));
        // Index 0 belongs to a directly booted kernel.
        out.add("-device", format!("{device},drive=disk{index},bootindex={}", index + 1));
    }
    Ok(())
}

fn drive_options(disk: &Disk) -> Result<String, Error> {
    let format = match disk.format {
        DiskFormat::Raw => "raw",
        DiskFormat::Qcow2 => "qcow2",
        DiskFormat::Vmdk => "vmdk",
        DiskFormat::Vhd => "vpc",
    };
    let access = match (disk.read_only, disk.discard_writes) {
        (true, _) => "readonly=on",
        (false, true) => "snapshot=on",
        (false, false) => "discard=unmap",
    };
    Ok(format!("format={format},{access},file={}", escape(&disk.path)?))
}

fn add_nic(out: &mut Arguments, index: usize, nic: &Nic) -> Result<(), Error> {
    let backend = match &nic.network {
        Network::User { forwards, restricted } => {
            let mut options = format!("user{}", if *restricted { ",restrict=on" } else { "" });
            for forward in forwards {
                let protocol = if forward.protocol == Protocol::Udp { "udp" } else { "tcp" };
                options += &format!(",hostfwd={protocol}:{}-:{}", forward.host, forward.guest_port);
            }
            options
        }
        Network::Link { port, switch } => format!(
            "dgram,local.type=unix,local.path={},remote.type=unix,remote.path={}",
            escape(port)?,
            escape(switch)?
        ),
    };
    out.add("-netdev", format!("{backend},id=net{index}"));
    let mac = nic.mac.as_ref().map(|mac| format!(",mac={mac}")).unwrap_or_default();
    let slot = nic.slot.map(|slot| format!(",addr={slot:#x}")).unwrap_or_default();
    // The PXE ROMs are a package of their own, and only slow the boot.
    out.add("-device", format!("{},netdev=net{index},romfile={mac}{slot}", nic.model));
    Ok(())
}

fn add_control(out: &mut Arguments, machine: &Machine) -> Result<(), Error> {
    if machine.window {
        out.add("-device", "VGA");
    } else {
        out.add("-display", "none");
    }
    match &machine.console {
        Console::Stdio => out.add("-serial", "stdio"),
        Console::Terminal => out.add("-serial", "mon:stdio"),
        Console::File(path) => {
            out.add("-chardev", format!("file,id=console,path={}", escape(path)?));
            out.add("-serial", "chardev:console");
        }
    }
    if let Some(path) = &machine.qmp {
        out.add("-chardev", format!("socket,id=qmp,server=on,wait=off,path={}", escape(path)?));
        out.add("-mon", "chardev=qmp,mode=control");
    }
    if let Some(path) = &machine.pid_file {
        out.add("-pidfile", path);
    }
    if machine.exit_on_reboot {
        out.0.push("-no-reboot".into());
    }
    Ok(())
}

/// Returns a path as an option's value: absolute, so that a colon does not name a protocol and a
/// daemon's change of directory does not matter, and with commas doubled.
fn escape(path: &Path) -> Result<String, Error> {
    let absolute = std::path::absolute(path).map_err(Error::io("resolve", path))?;
    let invalid = || Error::Invalid(format!("the path {} is not UTF-8", path.display()));
    Ok(absolute.to_str().ok_or_else(invalid)?.replace(',', ",,"))
}
