//! A machine's description, and starting QEMU from it.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::{Accelerator, Architecture, Console, Disk, Error, Nic, Uefi, arguments};

/// A kernel that QEMU loads itself, without a boot loader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Kernel {
    /// The kernel image.
    pub image: PathBuf,
    /// The initramfs.
    pub initrd: Option<PathBuf>,
    /// The command line: see also [`Accelerator::kernel_arguments`].
    pub cmdline: String,
}

/// A virtual machine. Start from [`Machine::new`] and set fields.
#[derive(Debug, Clone)]
pub struct Machine {
    /// The guest's architecture.
    pub architecture: Architecture,
    /// KVM or emulation.
    pub accelerator: Accelerator,
    /// QEMU's CPU model. The default is `host` under KVM, else `max`.
    pub cpu_model: Option<String>,
    /// The number of processors. The default is 1.
    pub cpus: u32,
    /// The size of memory. The default is 1024.
    pub memory_mib: u64,
    /// Whether memory is a memfd, as vhost-user devices require.
    pub shared_memory: bool,
    /// UEFI firmware. Without it x86 uses its BIOS, and ARM needs `kernel`.
    pub uefi: Option<Uefi>,
    /// A kernel to boot instead of the disks.
    pub kernel: Option<Kernel>,
    /// Disks and CDs, in boot order.
    pub disks: Vec<Disk>,
    /// Network cards. The default is none.
    pub nics: Vec<Nic>,
    /// Files for the guest's fw_cfg, by name, such as `opt/com.coreos/config`.
    pub fw_cfg: Vec<(String, PathBuf)>,
    /// The serial console. The default is [`Console::Stdio`].
    pub console: Console,
    /// A VGA card and a window for it. The default is neither.
    pub window: bool,
    /// A socket for [`Qmp`](crate::Qmp).
    pub qmp: Option<PathBuf>,
    /// A file for QEMU's process id. QEMU locks it, and removes it on a clean exit.
    pub pid_file: Option<PathBuf>,
    /// Whether QEMU exits when the guest reboots.
    pub exit_on_reboot: bool,
    /// Further arguments for QEMU.
    pub extra_arguments: Vec<OsString>,
}

impl Machine {
    /// Describes a machine without disks or networks.
    pub fn new(architecture: Architecture, accelerator: Accelerator) -> Self {
        Self {
            architecture,
            accelerator,
            cpu_model: None,
            cpus: 1,
            memory_mib: 1024,
            shared_memory: false,
            uefi: None,
            kernel: None,
            disks: Vec::new(),
            nics: Vec::new(),
            fw_cfg: Vec::new(),
            console: Console::Stdio,
            window: false,
            qmp: None,
            pid_file: None,
            exit_on_reboot: false,
            extra_arguments: Vec::new(),
        }
    }

    /// Returns QEMU's arguments, without the program's name.
    pub fn arguments(&self) -> Result<Vec<OsString>, Error> {
        arguments::build(self)
    }

    /// Returns the command that runs the machine in the foreground.
    pub fn command(&self) -> Result<Command, Error> {
        let mut command = Command::new(self.architecture.find_qemu()?);
        command.args(self.arguments()?);
        Ok(command)
    }

    /// Starts the machine as a daemon, and returns once its sockets listen.
    pub fn daemonize(&self) -> Result<(), Error> {
        if !matches!(self.console, Console::File(_)) {
            return Err(Error::Invalid("a daemonized machine needs a file as its console".into()));
        }
        let mut command = self.command()?;
        command.arg("-daemonize").stdin(Stdio::null());
        let output = command.output().map_err(Error::io("run", command.get_program()))?;
        if output.status.success() {
            return Ok(());
        }
        let message = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        Err(Error::Start(if message.is_empty() { output.status.to_string() } else { message }))
    }
}
