//! The QEMU launcher: accelerators, firmware, disks, networks and QMP.
//!
//! It describes and starts machines, without root. It knows nothing of boxes or of image builds.
//!
//! ```no_run
//! use isopod_vm::{Accelerator, Architecture, Console, Disk, Forward, Machine, Nic, Uefi};
//!
//! let architecture = Architecture::HOST;
//! let mut machine = Machine::new(architecture, Accelerator::detect(architecture));
//! machine.uefi = Some(Uefi::find(architecture)?);
//! machine.disks.push(Disk::cdrom("system.iso"));
//! machine.nics.push(Nic::user(vec![Forward::tcp(2222, 22)]));
//! machine.console = Console::Terminal;
//! machine.command()?.status()?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod accelerator;
mod architecture;
mod arguments;
mod device;
mod error;
mod firmware;
mod machine;
mod qmp;
mod switch;

pub use accelerator::Accelerator;
pub use architecture::Architecture;
pub use device::{Console, Disk, DiskBus, DiskFormat, Forward, Network, Nic, Protocol};
pub use error::Error;
pub use firmware::Uefi;
pub use machine::{Kernel, Machine};
pub use qmp::Qmp;
pub use switch::Switch;
