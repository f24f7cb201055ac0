//! Starting the engine on a host that systemd manages.
//!
//! An engine that stayed in the cgroup of the command that started it would share the limits of
//! that login session or service, and be killed with it.

use std::path::Path;

use isopod_cgroups::{ServiceManager, SystemdError};

use crate::Endpoint;

/// Starts the installed `isopod.service`, if that is the engine of `socket`. Returns whether
/// systemd now listens there.
pub(crate) fn start_service(socket: &Path) -> bool {
    if has_custom_directories() || Endpoint::default_socket() != Endpoint::Unix(socket.to_owned()) {
        return false;
    }
    let Ok(mut manager) = connect() else { return false };
    match manager.start_unit("isopod.service") {
        // A connection waits in the socket's backlog until a slow engine is ready.
        Ok(()) | Err(SystemdError::Timeout { .. }) => true,
        // The caller starts an engine itself, and so can show why that fails. That includes a
        // socket that could not be stopped.
        Err(_) => {
            let _ = manager.stop_unit("isopod.socket");
            false
        }
    }
}

/// Moves the calling process into a scope of its own. Without systemd it stays where it is.
pub(crate) fn enter_own_scope() -> Result<(), SystemdError> {
    let Ok(mut manager) = connect() else { return Ok(()) };
    // Supervisors keep the scope of an earlier engine alive, so each has a new name.
    let scope = format!("isopod-engine-{}.scope", &isopod_base::id::full()[..12]);
    manager.enter_scope(&scope, "isopod container engine, started on first use")
}

/// Returns whether the caller's environment moves the engine's files. The service does not see
/// that environment, and would come up without the caller's images and containers.
fn has_custom_directories() -> bool {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let is_moved = |name, default| {
        let default = variable("HOME").map(|home| Path::new(&home).join(default));
        variable(name).is_some_and(|value| Some(Path::new(&value)) != default.as_deref())
    };
    let has_moved_home =
        is_moved("XDG_DATA_HOME", ".local/share") || is_moved("XDG_CONFIG_HOME", ".config");
    variable("ISOPOD_DATA_ROOT").or(variable("ISOPOD_EXEC_ROOT")).is_some()
        || (has_moved_home && !rustix::process::geteuid().is_root())
}

fn connect() -> Result<ServiceManager, SystemdError> {
    ServiceManager::connect(!rustix::process::geteuid().is_root())
}
