//! The argument of `isopod-init listen`, which is the process of a socket unit.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// Holds a directory for each service, with a Unix socket for each socket unit that activates it.
pub const HANDOVER_DIRECTORY: &str = "/run/isopod/sockets";

/// The most addresses of one unit.
pub const MAX_ADDRESSES: usize = 64;

/// The settings of a socket unit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct SocketUnit {
    /// The unit's name.
    pub name: String,
    /// The service that gets the sockets.
    pub service: String,
    /// The sockets' name in `LISTEN_FDNAMES`, if it is not the unit's.
    pub descriptor_name: Option<String>,
    /// The sockets, in the order in which they are passed.
    pub listen: Vec<(SocketKind, Address)>,
    /// The mode of sockets in the file system. The default is 0666.
    pub mode: Option<u32>,
    /// Their owner, by name or id.
    pub user: Option<String>,
    /// Their group, by name or id. The default is the owner's.
    pub group: Option<String>,
    /// Whether IPv6 sockets refuse IPv4.
    pub ipv6_only: bool,
    /// Whether an address can be bound that the machine does not have yet.
    pub free_bind: bool,
}

/// The type of a socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SocketKind {
    /// `SOCK_STREAM`.
    Stream,
    /// `SOCK_DGRAM`.
    Datagram,
}

/// The address of a socket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Address {
    /// A port on all addresses, of IPv6 too if the kernel has it.
    Port(u16),
    /// A port on one address.
    Inet(SocketAddr),
    /// A Unix socket.
    Path(PathBuf),
}

impl SocketUnit {
    /// Returns the path at which the service's runner gets the sockets. It exists once all are bound.
    #[must_use]
    pub fn handover_path(&self) -> PathBuf {
        [HANDOVER_DIRECTORY, &self.service, &self.name].iter().collect()
    }

    /// Returns the command that serves the unit.
    #[must_use]
    pub fn command(&self) -> crate::Command {
        let json = serde_json::to_string(self).unwrap_or_default();
        crate::Command::new(["/sbin/isopod-init", "listen", &json])
    }
}

impl std::fmt::Display for Address {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Port(port) => write!(formatter, "port {port}"),
            Self::Inet(address) => address.fmt(formatter),
            Self::Path(path) => path.display().fmt(formatter),
        }
    }
}
