//! Errors of the launcher and of the QMP client.

use std::io;
use std::path::PathBuf;

use crate::Architecture;

/// A failure to start or control a virtual machine.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// QEMU is not on `PATH`.
    #[error("{} is not installed: install QEMU (Debian: {})", .0.program(), .0.debian_package())]
    NotInstalled(Architecture),
    /// No UEFI firmware was found.
    #[error(
        "no UEFI firmware for {0} is installed: install it (Debian: ovmf or qemu-efi-aarch64), \
         or name the file in ISOPOD_UEFI_FIRMWARE"
    )]
    NoFirmware(Architecture),
    /// The machine's description cannot be expressed or is contradictory.
    #[error("{0}")]
    Invalid(String),
    /// A file, socket or program could not be used.
    #[error("cannot {action} {}", path.display())]
    Io {
        /// The failed operation, as a verb.
        action: &'static str,
        /// The file, socket or program.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// QEMU exited during start-up, with this message.
    #[error("QEMU did not start: {0}")]
    Start(String),
    /// QEMU refused a QMP command.
    #[error("QEMU refused {command}: {message}")]
    Refused {
        /// The command's name.
        command: String,
        /// QEMU's description.
        message: String,
    },
}

impl Error {
    pub(crate) fn io(
        action: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { action, path: path.into(), source }
    }
}
