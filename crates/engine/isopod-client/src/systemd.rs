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
    let has_own_roots = ["ISOPOD_DATA_ROOT", "ISOPOD_EXEC_ROOT"]
        .iter()
        .any(|name| std::env::var_os(name).is_some_and(|value| !value.is_empty()));
    if has_own_roots || Endpoint::default_socket() != Endpoint::Unix(socket.to_owned()) {
        return false;
    }
    let Ok(mut manager) = connect() else { return false };
    match manager.start_unit("isopod.service") {
        // A connection waits in the socket's backlog until a slow engine is ready.
        Ok(()) | Err(SystemdError::Timeout { .. }) => true,
        // The caller starts an engine itself, and so can show why that fails.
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

fn connect() -> Result<ServiceManager, SystemdError> {
    ServiceManager::connect(!rustix::process::geteuid().is_root())
}
