//! The engine's process on its host: what it must not inherit, and why it is being stopped.

use isopod_cgroups::ServiceManager;
use isopod_runtime::host::apparmor::{self, Support};
use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The open-file limit is not raised past this: containers inherit it, and some programs size
/// their tables by it.
const OPEN_FILES_MAX: u64 = 1 << 20;

/// The file that isopod-init creates before it stops the units for a reboot or a power-off.
const SHUTDOWN_FLAG: &str = "/run/isopod/shutting-down";

/// Replaces the caller's umask and soft limit of open files.
pub(super) fn reset_inherited_settings() {
    rustix::process::umask(Mode::from_raw_mode(0o022));
    let limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.map_or(OPEN_FILES_MAX, |hard| hard.min(OPEN_FILES_MAX));
    if limit.current.is_some_and(|soft| soft < wanted) {
        // Any process may raise its soft limit up to the hard one.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), ..limit });
    }
}

/// Logs what weakens containers on this host without keeping them from running.
pub(super) fn log_warnings() {
    if apparmor::support() == Support::NoParser {
        tracing::warn!(
            "AppArmor is enabled, but without apparmor_parser containers run unconfined"
        );
    }
}

/// Returns whether isopod-init or systemd is stopping everything, as opposed to the engine alone.
pub(super) async fn is_shutting_down(rootless: bool) -> bool {
    if std::path::Path::new(SHUTDOWN_FLAG).exists() {
        return true;
    }

    let is_stopping = move || ServiceManager::connect(rootless)?.is_stopping();
    matches!(tokio::task::spawn_blocking(is_stopping).await, Ok(Ok(true)))
}
