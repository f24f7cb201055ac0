//! Programs of others that tests run against.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Where Debian puts daemons and docker's plugins, whether or not `PATH` of a user names it.
const ALSO: &[&str] = &["/usr/local/sbin", "/usr/sbin", "/sbin", "/usr/libexec/docker/cli-plugins"];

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

fn is_executable(file: &Path) -> bool {
    file.metadata().is_ok_and(|meta| meta.is_file() && meta.permissions().mode() & 0o111 != 0)
}

/// Whether the test runs as root.
pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}
