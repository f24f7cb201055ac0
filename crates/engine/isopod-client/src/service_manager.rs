//! The service manager that starts isopod's units at boot, if a machine has one.

use std::path::Path;

/// The directory that sd_booted(3) tests.
const SYSTEMD_MARK: &str = "/run/systemd/system";
/// The engine's unit under the host OS's init. The init alone would be the wrong test, because other
/// systems run it too, and have no `systemctl`.
const HOST_OS_MARK: &str = "/run/isopod/units/docker.service.json";

/// A process 1 that runs isopod's units, and that `systemctl` and `journalctl` talk to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceManager {
    /// systemd.
    Systemd,
    /// The init of the container host OS.
    HostOs,
}

impl ServiceManager {
    /// Returns the manager of this machine. A mark that cannot be examined counts as missing, as it
    /// does for [`Self::shell_test`], with which this must agree.
    pub fn detect() -> Option<Self> {
        if Path::new(HOST_OS_MARK).exists() {
            return Some(Self::HostOs);
        }
        Path::new(SYSTEMD_MARK).is_dir().then_some(Self::Systemd)
    }

    /// Returns a shell command that succeeds on a machine where [`Self::detect`] finds a manager.
    pub fn shell_test() -> String {
        format!("{{ [ -e {HOST_OS_MARK} ] || [ -d {SYSTEMD_MARK} ]; }}")
    }
}
