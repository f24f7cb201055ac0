//! The units that isopod-init runs, and the protocol of its control socket.
//!
//! ```
//! use isopod_init_config::{Command, Kind, NETWORK_UNIT, Unit};
//!
//! let mut unit = Unit::new("hello", Kind::Oneshot);
//! unit.start.push(Command::new(["/bin/echo", "hello"]));
//! unit.after.push(NETWORK_UNIT.into());
//! assert_eq!(Unit::from_json(unit.to_json().as_bytes()).unwrap(), unit);
//! ```
//!
//! Init mounts the root read-only, and a tmpfs on each of `/run`, `/tmp` and `/var`. It writes
//! name servers to [`RESOLV_CONF`], which `/etc/resolv.conf` links to.

mod control;
pub mod extended;
pub mod journal;
pub mod network;
pub mod nftables;
pub mod pattern;
pub mod socket;
pub mod sudoers;
mod unit;
pub mod watchdog;

pub use control::{Client, ControlError, Request, Response, State, UnitStatus};
pub use unit::{
    Command, Condition, HealthCheck, KillMode, Kind, Mount, Output, Probe, Restart, UNIT_VERSION,
    Unit, UnitError,
};

/// The directory of the image's units.
pub const SYSTEM_UNITS: &str = "/etc/isopod/units";

/// The directory of generated units. They replace system units of the same name.
pub const RUNTIME_UNITS: &str = "/run/isopod/units";

/// The control socket, which only root may use.
pub const CONTROL_SOCKET: &str = "/run/isopod/init.sock";

/// The resolver configuration that DHCP writes.
pub const RESOLV_CONF: &str = "/run/resolvconf/resolv.conf";

/// The built-in unit that runs DHCP. It has started once an interface has an address, when there
/// is no interface, or after 15 seconds.
pub const NETWORK_UNIT: &str = "network";

/// The built-in unit that finishes once every onboot container has run.
pub const ONBOOT_UNIT: &str = "onboot";

/// The file in which an initramfs records the root's data and hash partitions, one path a line.
pub const ROOT_DEVICES: &str = "/run/isopod/root-devices";

/// The file that exists once init has begun to shut down. The engine then stops its containers.
pub const SHUTDOWN_FLAG: &str = "/run/isopod/shutting-down";

/// The unit of the host's container engine.
pub const ENGINE_UNIT: &str = "docker.service";
