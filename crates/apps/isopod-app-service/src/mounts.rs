//! Keeps a release from exchanging a service's data for an empty directory.

use std::path::Path;

use isopod_transaction::review::Mount;

use crate::error::Error;

/// The paths of a host that are mounted for their sockets, devices or settings.
const HOST_PATHS: [&str; 7] =
    ["/dev", "/etc/localtime", "/etc/timezone", "/proc", "/run", "/sys", "/var/run"];

/// Reports whether a writable bind mount of this path may hold an application's data.
#[must_use]
pub fn is_data_path(path: &Path) -> bool {
    path.parent().is_some() && !HOST_PATHS.iter().any(|host_path| path.starts_with(host_path))
}

/// Compares the mounts that run with those of a new release.
///
/// # Errors
/// A service would find an empty directory where it has data now.
pub fn check_mounts(application: &str, running: &[Mount], planned: &[Mount]) -> Result<(), Error> {
    for new in planned.iter().filter(|mount| !mount.has_data) {
        let is_replaced = |old: &&Mount| {
            old.service == new.service && old.target == new.target && old.source != new.source
        };
        if let Some(old) = running.iter().filter(is_replaced).find(|old| old.has_data) {
            return Err(Error::DataLeftBehind {
                application: application.to_owned(),
                service: new.service.clone(),
                target: new.target.display().to_string(),
                old: old.source.clone(),
                new: new.source.clone(),
            });
        }
    }
    Ok(())
}
