//! Guest architectures, and the QEMU program for each.

use std::fmt;
use std::path::PathBuf;

use crate::Error;

/// A guest's processor architecture.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Architecture {
    /// x86-64, on the `q35` board.
    X86_64,
    /// 64-bit ARM, on the `virt` board.
    Aarch64,
}

impl Architecture {
    /// The host's architecture, or x86-64 on a host that is neither.
    pub const HOST: Self = if cfg!(target_arch = "aarch64") { Self::Aarch64 } else { Self::X86_64 };

    /// Parses the kernel's name (`x86_64`, `aarch64`) or the OCI's (`amd64`, `arm64`).
    pub fn parse(name: &str) -> Option<Self> {
        match name {
            "x86_64" | "amd64" => Some(Self::X86_64),
            "aarch64" | "arm64" => Some(Self::Aarch64),
            _ => None,
        }
    }

    /// Returns the name that OCI images and box catalogs use.
    pub fn oci_name(self) -> &'static str {
        match self {
            Self::X86_64 => "amd64",
            Self::Aarch64 => "arm64",
        }
    }

    /// Returns the first serial port's name, for the kernel's `console=`.
    pub fn serial_device(self) -> &'static str {
        match self {
            Self::X86_64 => "ttyS0",
            Self::Aarch64 => "ttyAMA0",
        }
    }

    /// Returns the name of the QEMU program.
    pub fn program(self) -> &'static str {
        match self {
            Self::X86_64 => "qemu-system-x86_64",
            Self::Aarch64 => "qemu-system-aarch64",
        }
    }

    /// Finds QEMU on `PATH`, or where Red Hat installs it.
    pub fn find_qemu(self) -> Result<PathBuf, Error> {
        let path = std::env::var_os("PATH").unwrap_or_else(|| "/usr/local/bin:/usr/bin".into());
        let red_hat = (self == Self::HOST).then(|| PathBuf::from("/usr/libexec/qemu-kvm"));
        let candidates = std::env::split_paths(&path).map(|folder| folder.join(self.program()));
        candidates.chain(red_hat).find(|file| file.is_file()).ok_or(Error::NotInstalled(self))
    }

    pub(crate) fn debian_package(self) -> &'static str {
        match self {
            Self::X86_64 => "qemu-system-x86",
            Self::Aarch64 => "qemu-system-arm",
        }
    }
}

impl fmt::Display for Architecture {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::X86_64 => "x86_64",
            Self::Aarch64 => "aarch64",
        })
    }
}
