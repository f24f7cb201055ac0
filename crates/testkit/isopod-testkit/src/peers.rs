//! Programs of others that tests run against.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The directories in which Debian puts daemons and Docker's plugins, whether or not a user's
/// `PATH` names them.
const ALSO: &[&str] = &["/usr/local/sbin", "/usr/sbin", "/sbin", "/usr/libexec/docker/cli-plugins"];

/// From 1.31 on, kubectl has `wait --for create` and prefers WebSocket for all streams.
const KUBECTL_MINOR_MIN: u32 = 31;

/// Finds an installed program by its name.
pub fn peer(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain(ALSO.iter().map(PathBuf::from))
        .map(|dir| dir.join(name))
        .find(|file| is_executable(file))
}

/// Major and minor version of an installed program, from what it says to `--version`.
pub fn peer_version(name: &str) -> Option<[u32; 2]> {
    let output = std::process::Command::new(peer(name)?).arg("--version").output().ok()?;
    String::from_utf8_lossy(&output.stdout).split_whitespace().find_map(|word| {
        let mut numbers = word.trim_start_matches('v').split('.').map(|number| number.parse().ok());
        Some([numbers.next()??, numbers.next()??])
    })
}

/// Returns the program to link as `kubectl`: the one that `KUBECTL_BIN` names, Kubernetes' own if
/// a recent one is installed, or else `isopod`, which is kubectl under that name.
pub fn kubectl() -> PathBuf {
    let installed =
        || peer("kubectl").filter(|path| kubectl_minor(path) >= Some(KUBECTL_MINOR_MIN));
    std::env::var_os("KUBECTL_BIN")
        .map(PathBuf::from)
        .or_else(installed)
        .unwrap_or_else(crate::isopod)
}

fn kubectl_minor(program: &Path) -> Option<u32> {
    let mut command = std::process::Command::new(program);
    let output = command.args(["version", "--client", "--output=json"]).output().ok()?;
    let version: serde_json::Value = serde_json::from_slice(&output.stdout).ok()?;
    version["clientVersion"]["minor"].as_str()?.trim_end_matches('+').parse().ok()
}

fn is_executable(file: &Path) -> bool {
    file.metadata().is_ok_and(|meta| meta.is_file() && meta.permissions().mode() & 0o111 != 0)
}

/// Whether the test runs as root.
pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}
