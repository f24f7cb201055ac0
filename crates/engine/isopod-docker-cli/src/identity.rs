//! The versions that the command line reports.
//!
//! Installers run `docker --version` and `docker compose version`, and stop below a minimum. So
//! under the name `docker` the command line reports the versions that it implements, and under any
//! other its own.

use std::sync::atomic::{AtomicBool, Ordering};

use isopod_base::version;
use isopod_docker_types::SERVER_VERSION;

/// The release of Docker Compose whose files, flags and labels `compose` follows.
const COMPOSE_VERSION: &str = "5.0.0";

static IS_DOCKER: AtomicBool = AtomicBool::new(false);

/// Records the name that the program was called by.
pub fn set_program_name(name: &str) {
    IS_DOCKER.store(name == "docker", Ordering::Relaxed);
}

fn is_docker() -> bool {
    IS_DOCKER.load(Ordering::Relaxed)
}

/// Returns the client's version for `version` and `info`.
pub(crate) fn client_version() -> &'static str {
    if is_docker() { SERVER_VERSION } else { version::current() }
}

/// Returns the line for `--version`. Scripts take the third word of Docker's, or its first three
/// numbers with dots, so only the commit follows.
pub fn version_line() -> String {
    if is_docker() {
        format!("Docker version {SERVER_VERSION}, build {}", version::commit())
    } else {
        version::line("isopod")
    }
}

/// Returns the number for `compose version --short`.
pub fn compose_version() -> &'static str {
    if is_docker() { COMPOSE_VERSION } else { version::current() }
}

/// Returns the version as `compose version` prints it in text and JSON: Compose's has a `v`.
pub fn compose_tag() -> String {
    let prefix = if is_docker() { "v" } else { "" };
    format!("{prefix}{}", compose_version())
}

/// Returns the line for `compose version`.
pub fn compose_version_line() -> String {
    let product = if is_docker() { "Docker Compose" } else { "isopod compose" };
    format!("{product} version {}", compose_tag())
}
