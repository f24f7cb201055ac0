//! Settings of the hardware watchdog, which init reads at each reload.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// A [`Watchdog`] as JSON, for the init of the same release. Without it the watchdog is off.
pub const WATCHDOG_SETTINGS: &str = "/run/isopod/watchdog.json";

/// A watchdog that resets the machine when process 1 stops running.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Watchdog {
    /// The device.
    pub device: PathBuf,
    /// The time without a keepalive after which it resets the machine.
    pub timeout_s: u32,
    /// The time that a reboot may take once all units have stopped. 0 sets no limit.
    pub reboot_timeout_s: u32,
}
